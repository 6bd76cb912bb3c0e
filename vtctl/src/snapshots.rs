//! Snapshots of all members of a cluster: made, listed and deleted on each of them at a time.

use super::ask::{self, AskError};
use super::connection::Caller;
use futures::future::join_all;
use hyper::Method;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read as _};
use std::time::{Duration, UNIX_EPOCH};

/// How long a member may take: it syncs its disk.
const PATIENCE: Duration = Duration::from_secs(120);

/// How often snapshots are made before it is given up, where the cluster changes each time.
const ATTEMPTS: usize = 5;

/// What to do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum SnapshotOrder {
    Create(String),
    List,
    Delete(String),
}

/// One request to a member.
#[derive(Clone, Copy, Debug)]
enum SnapshotCall<'a> {
    Prepare { name: &'a str, backup_id: &'a str },
    Create { name: &'a str, backup_id: Option<&'a str> },
    List,
    Delete { name: &'a str },
}

impl SnapshotCall<'_> {
    fn path(self) -> String {
        let action = match self {
            Self::Prepare { name, backup_id } => format!("prepare?name={name}&backup_id={backup_id}"),
            Self::Create {
                name,
                backup_id: Some(backup_id),
            } => format!("create?name={name}&backup_id={backup_id}"),
            Self::Create { name, backup_id: None } => format!("create?name={name}"),
            Self::List => "list".to_owned(),
            Self::Delete { name } => format!("delete?name={name}"),
        };
        format!("/internal/snapshot/{action}")
    }

    fn timeout(self) -> Duration {
        match self {
            // The other members deliver no hints while they wait.
            Self::Prepare { .. } => ask::PATIENCE,
            _ => PATIENCE,
        }
    }
}

/// What came of it, to be shown.
#[derive(Serialize, Debug)]
#[serde(untagged)]
pub(crate) enum Outcome {
    Done(Done),
    Listed(Listed),
}

/// What each member did.
#[derive(Serialize, Debug)]
pub(crate) struct Done {
    snapshot: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    backup_id: Option<String>,
    members: Vec<MemberDone>,
    /// Addresses of members that stayed at an old version during all attempts
    #[serde(skip)]
    lagging: Vec<String>,
}

#[derive(Serialize, Debug)]
struct MemberDone {
    id: String,
    addr: String,
    done: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// What is there.
#[derive(Serialize, Debug)]
pub(crate) struct Listed {
    snapshots: Vec<Listing>,
    /// Members that gave no list
    unknown: Vec<Unknown>,
}

/// A name, and what members have under it.
#[derive(Serialize, PartialEq, Debug)]
struct Listing {
    name: String,
    made: String,
    /// The members that have it
    members: usize,
    /// Addresses of the others
    missing: Vec<String>,
    versions: BTreeSet<u64>,
    backup_ids: BTreeSet<String>,
    /// Each member has it, of one version and one backup: the cluster can be restored from it
    complete: bool,
}

#[derive(Serialize, PartialEq, Debug)]
struct Unknown {
    id: String,
    addr: String,
    error: String,
}

#[derive(Deserialize)]
struct Members {
    members: Vec<Member>,
}

#[derive(Deserialize, Clone)]
struct Member {
    id: String,
    addr: String,
}

#[derive(Deserialize)]
struct Made {
    snapshot: Record,
}

#[derive(Deserialize)]
struct Records {
    snapshots: Vec<Record>,
}

#[derive(Deserialize, Clone)]
struct Record {
    name: String,
    made_unix_ms: u64,
    version: Option<u64>,
    backup_id: Option<String>,
}

/// Why nothing was begun.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotError {
    #[error(transparent)]
    Ask(#[from] AskError),
    #[error("unexpected response from the storage node: {0}")]
    Strange(#[from] serde_json::Error),
    #[error("cannot generate a random backup id: {0}")]
    Random(io::Error),
}

/// Asks the first node of `addrs` that answers for the members, and has each of them carry out the order.
///
/// # Errors
/// When the members are not known. What single members cannot do is in the outcome.
pub(crate) async fn carry_out(
    caller: &Caller,
    addrs: &[String],
    order: &SnapshotOrder,
) -> Result<Outcome, SnapshotError> {
    let members = match ask::ask(caller, addrs, "/cluster/members").await {
        Ok(members) => serde_json::from_str::<Members>(&members)?.members,
        // A vtsingle is all there is.
        Err(AskError::Refused { status: 404, addr, .. }) => vec![Member {
            id: "vtsingle".to_owned(),
            addr,
        }],
        Err(error) => return Err(error.into()),
    };
    let tell = async |members: &[Member], call: SnapshotCall<'_>| tell_all(caller, members, call).await;
    Ok(match order {
        SnapshotOrder::Create(name) => Outcome::Done(create(name, &members, tell).await?),
        SnapshotOrder::Delete(name) => Outcome::Done(done(name, tell(&members, SnapshotCall::Delete { name }).await)),
        SnapshotOrder::List => Outcome::Listed(listed(tell(&members, SnapshotCall::List).await)),
    })
}

/// A command that takes effect between the snapshots of two members is no reason for a nightly backup to fail: they are made again.
async fn create(
    name: &str,
    members: &[Member],
    tell: impl AsyncFn(&[Member], SnapshotCall<'_>) -> Answers,
) -> Result<Done, SnapshotError> {
    let mut made = attempt(name, members, &tell).await?;
    let first_versions: Vec<Option<u64>> = made.members.iter().map(|member| member.version).collect();
    for _ in 1..ATTEMPTS {
        // A member refuses a name that it has. So if none has refused, what is deleted here was made a moment ago.
        if made.failed() > 0 || made.is_of_one_version() {
            break;
        }
        tell(members, SnapshotCall::Delete { name }).await;
        made = attempt(name, members, &tell).await?;
    }
    let newest = made.members.iter().filter_map(|member| member.version).max();
    let with_first = made.members.iter().zip(first_versions);
    let lagging = with_first.filter(|(member, first)| member.version == *first && member.version < newest);
    made.lagging = lagging.map(|(member, _)| member.addr.clone()).collect();
    Ok(made)
}

/// Prepares all members before any of them makes its snapshot, so that no hint is missing from all snapshots.
async fn attempt(
    name: &str,
    members: &[Member],
    tell: &impl AsyncFn(&[Member], SnapshotCall<'_>) -> Answers,
) -> Result<Done, SnapshotError> {
    let id = random_backup_id().map_err(SnapshotError::Random)?;
    let prepared = tell(members, SnapshotCall::Prepare { name, backup_id: &id }).await;
    if prepared.iter().any(|(_, answer)| cannot_prepare(answer)) {
        // A restore would reject a backup in which only some snapshots have the id.
        return Ok(done(
            name,
            tell(members, SnapshotCall::Create { name, backup_id: None }).await,
        ));
    }
    let (ready, mut answers): (Answers, Answers) = prepared.into_iter().partition(|(_, answer)| answer.is_ok());
    let ready: Vec<Member> = ready.into_iter().map(|(member, _)| member).collect();
    answers.extend(
        tell(
            &ready,
            SnapshotCall::Create {
                name,
                backup_id: Some(&id),
            },
        )
        .await,
    );
    answers.sort_by_key(|(answering, _)| members.iter().position(|member| member.id == answering.id));
    Ok(Done {
        backup_id: Some(id),
        ..done(name, answers)
    })
}

/// True if the member runs an earlier release, which lacks the route. Its gRPC server may answer unknown paths with an empty 200.
fn cannot_prepare(answer: &Result<String, AskError>) -> bool {
    match answer {
        Ok(body) => body.is_empty(),
        Err(error) => matches!(error, AskError::Refused { status: 404, .. }),
    }
}

fn random_backup_id() -> io::Result<String> {
    let mut bytes = [0; 8];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(format!("{:016x}", u64::from_be_bytes(bytes)))
}

async fn tell_all(caller: &Caller, members: &[Member], call: SnapshotCall<'_>) -> Answers {
    let path = call.path();
    let tell = |member: &Member| {
        let (path, addr) = (&path, caller.addr_of_member(&member.addr));
        async move { ask::of(caller, &addr, Method::POST, path, "", call.timeout()).await }
    };
    let told = join_all(members.iter().map(tell)).await;
    let mut answers: Answers = members.iter().cloned().zip(told).collect();
    for (member, answer) in &mut answers {
        // Its token lies in another place than on this host. That of a member here is the same, and known by now.
        if caller.has_token() && matches!(answer, Err(AskError::Refused { status: 401, .. })) {
            *answer = tell(member).await;
        }
    }
    answers
}

type Answers = Vec<(Member, Result<String, AskError>)>;

fn done(name: &str, answers: Answers) -> Done {
    let member = |(member, answer): (Member, Result<String, AskError>)| {
        let (version, error) = match answer {
            Ok(body) => (
                serde_json::from_str(&body)
                    .ok()
                    .and_then(|made: Made| made.snapshot.version),
                None,
            ),
            Err(error) => (None, Some(error.to_string())),
        };
        MemberDone {
            id: member.id,
            addr: member.addr,
            done: error.is_none(),
            version,
            error,
        }
    };
    Done {
        snapshot: name.to_owned(),
        backup_id: None,
        members: answers.into_iter().map(member).collect(),
        lagging: Vec::new(),
    }
}

fn listed(answers: Answers) -> Listed {
    let mut unknown = Vec::new();
    let mut known: Vec<String> = Vec::new();
    let mut by_name: BTreeMap<String, Vec<(String, Record)>> = BTreeMap::new();
    for (member, answer) in answers {
        let records = answer
            .map_err(|error| error.to_string())
            .and_then(|body| serde_json::from_str::<Records>(&body).map_err(|error| error.to_string()));
        match records {
            Ok(Records { snapshots }) => {
                known.push(member.addr.clone());
                for record in snapshots {
                    let held = by_name.entry(record.name.clone()).or_default();
                    held.push((member.addr.clone(), record));
                }
            }
            Err(error) => unknown.push(Unknown {
                id: member.id,
                addr: member.addr,
                error,
            }),
        }
    }
    let all_known = unknown.is_empty();
    let listing = |(name, held): (String, Vec<(String, Record)>)| listing(name, &held, &known, all_known);
    Listed {
        snapshots: by_name.into_iter().map(listing).collect(),
        unknown,
    }
}

fn listing(name: String, held: &[(String, Record)], known: &[String], all_known: bool) -> Listing {
    let has = |addr: &&String| held.iter().any(|(holder, _)| holder == *addr);
    let missing: Vec<String> = known.iter().filter(|addr| !has(addr)).cloned().collect();
    let versions: BTreeSet<u64> = held.iter().filter_map(|(_, record)| record.version).collect();
    let backup_ids: BTreeSet<Option<&String>> = held.iter().map(|(_, record)| record.backup_id.as_ref()).collect();
    let first = held.iter().map(|(_, record)| record.made_unix_ms).min().unwrap_or(0);
    Listing {
        name,
        made: humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(first)).to_string(),
        members: held.len(),
        complete: all_known && missing.is_empty() && versions.len() <= 1 && backup_ids.len() <= 1,
        backup_ids: backup_ids.into_iter().flatten().cloned().collect(),
        missing,
        versions,
    }
}

impl Outcome {
    /// What was not as it should be, if anything.
    pub(crate) fn fault(&self, order: &SnapshotOrder) -> Option<String> {
        match (self, order) {
            (Self::Listed(listed), _) if listed.unknown.is_empty() => None,
            (Self::Listed(listed), _) => Some(format!(
                "{} storage nodes did not return their list of snapshots",
                listed.unknown.len()
            )),
            (Self::Done(done), SnapshotOrder::Create(_)) => done.fault("created").or_else(|| done.mismatch()),
            (Self::Done(done), _) => done.fault("deleted"),
        }
    }
}

impl Done {
    fn failed(&self) -> usize {
        self.members.iter().filter(|member| !member.done).count()
    }

    fn is_of_one_version(&self) -> bool {
        self.members.windows(2).all(|pair| pair[0].version == pair[1].version)
    }

    /// Why the snapshots cannot be restored together, if they cannot.
    fn mismatch(&self) -> Option<String> {
        if self.is_of_one_version() {
            return None;
        }
        let cause = if self.lagging.is_empty() {
            format!("the cluster state changed during each of {ATTEMPTS} attempts")
        } else {
            format!(
                "{} did not receive the latest cluster state during {ATTEMPTS} attempts (check the connection to the other \
                 storage nodes)",
                self.lagging.join(", ")
            )
        };
        Some(format!(
            "{cause}, so the snapshots cannot be restored together. Run `vtctl snapshot delete {} --yes`, then create a new one",
            self.snapshot
        ))
    }

    fn fault(&self, verb: &str) -> Option<String> {
        let (all, failed) = (self.members.len(), self.failed());
        (failed > 0).then(|| {
            format!(
                "snapshot {} was not {verb} on {failed} of {all} storage nodes",
                self.snapshot
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;

    fn member(id: &str) -> Member {
        Member {
            id: id.to_owned(),
            addr: format!("{id}:1"),
        }
    }

    fn away(addr: &str) -> Result<String, AskError> {
        Err(AskError::Unreachable {
            addr: addr.to_owned(),
            error: "refused".to_owned(),
        })
    }

    fn made(version: u64) -> Result<String, AskError> {
        Ok(format!(
            r#"{{"snapshot":{{"format":1,"name":"monday","made_unix_ms":0,"cluster":"c","node":"n","version":{version}}}}}"#
        ))
    }

    fn fault(answers: Answers) -> Option<String> {
        let order = SnapshotOrder::Create("monday".to_owned());
        Outcome::Done(done("monday", answers)).fault(&order)
    }

    #[test]
    fn a_snapshot_is_good_when_all_members_made_it_of_one_version() {
        assert_eq!(fault(vec![(member("a"), made(7)), (member("b"), made(7))]), None);
        let changed = fault(vec![(member("a"), made(7)), (member("b"), made(8))]).unwrap();
        assert!(changed.contains("cannot be restored together"), "{changed}");
        let lacking = fault(vec![(member("a"), made(7)), (member("b"), away("b:1"))]).unwrap();
        assert_eq!(lacking, "snapshot monday was not created on 1 of 2 storage nodes");
    }

    type Answer = Result<String, AskError>;

    fn prepared() -> Answer {
        Ok(r#"{"prepared":"monday"}"#.to_owned())
    }

    /// Makes a snapshot of two members. The first is always at version 7; the second answers `prepare` as given, and `create`
    /// with `creates`, one by one. Also returns all requests, each after the id of its member.
    fn create_with(prepare: fn() -> Answer, creates: Vec<Answer>) -> (Done, Vec<String>) {
        let creates = RefCell::new(creates.into_iter());
        let requests = RefCell::new(Vec::new());
        let tell = async |members: &[Member], call: SnapshotCall<'_>| -> Answers {
            let answer = |member: &Member| {
                let path = call.path().replace("/internal/snapshot/", "");
                requests.borrow_mut().push(format!("{} {path}", member.id));
                let answer = match (call, member.id.as_str()) {
                    (SnapshotCall::Prepare { .. }, "b") => prepare(),
                    (SnapshotCall::Prepare { .. }, _) => prepared(),
                    (SnapshotCall::Create { .. }, "b") => {
                        creates.borrow_mut().next().expect("no more attempts than answers")
                    }
                    _ => made(7),
                };
                (member.clone(), answer)
            };
            members.iter().map(answer).collect()
        };
        let done = futures::executor::block_on(create("monday", &[member("a"), member("b")], tell));
        (done.unwrap(), requests.into_inner())
    }

    fn deletions(requests: &[String]) -> usize {
        requests
            .iter()
            .filter(|request| request.starts_with("a delete"))
            .count()
    }

    #[test]
    fn all_members_are_prepared_before_the_first_snapshot() {
        let (done, requests) = create_with(prepared, vec![made(7)]);
        let id = done.backup_id.unwrap();
        let expected = ["a prepare", "b prepare", "a create", "b create"];
        assert_eq!(
            requests,
            expected.map(|call| format!("{call}?name=monday&backup_id={id}"))
        );
        assert_ne!(create_with(prepared, vec![made(7)]).0.backup_id, Some(id));
    }

    #[test]
    fn no_snapshot_gets_a_backup_id_while_a_member_runs_an_earlier_release() {
        let not_found: fn() -> Answer = || {
            Err(AskError::Refused {
                addr: "b:1".to_owned(),
                status: 404,
                text: String::new(),
            })
        };
        for earlier_release in [not_found, || Ok(String::new())] {
            let (done, requests) = create_with(earlier_release, vec![made(7)]);
            assert_eq!(requests[2..], ["a create?name=monday", "b create?name=monday"]);
            assert_eq!((done.failed(), done.backup_id), (0, None));
        }
    }

    #[test]
    fn a_member_that_was_not_prepared_fails_the_backup() {
        let (done, _) = create_with(|| away("b:1"), Vec::new());
        assert_eq!(
            done.fault("created").unwrap(),
            "snapshot monday was not created on 1 of 2 storage nodes"
        );
    }

    #[test]
    fn snapshots_that_do_not_fit_together_are_made_again() {
        let (done, requests) = create_with(prepared, vec![made(6), made(8), made(7)]);
        assert!(done.is_of_one_version() && deletions(&requests) == 2, "{requests:?}");
        let (done, requests) = create_with(prepared, (1..).take(ATTEMPTS).map(made).collect());
        assert_eq!(deletions(&requests), ATTEMPTS - 1);
        assert!(done.mismatch().unwrap().starts_with("the cluster state changed"));
        // The member may have refused because it has an earlier snapshot of that name.
        let (done, requests) = create_with(prepared, vec![away("b:1")]);
        assert_eq!((done.failed(), deletions(&requests)), (1, 0));
    }

    #[test]
    fn a_member_that_is_cut_off_from_its_peers_is_named() {
        let (done, _) = create_with(prepared, (0..ATTEMPTS).map(|_| made(6)).collect());
        let message = done.mismatch().unwrap();
        assert!(
            message.starts_with("b:1 did not receive the latest cluster state"),
            "{message}"
        );
    }

    #[test]
    fn snapshots_of_different_backups_are_not_listed_as_complete() {
        let is_complete = |ids: [Option<&str>; 2]| {
            let list = |id| {
                let record = serde_json::json!({ "name": "x", "made_unix_ms": 0, "version": 1, "backup_id": id });
                Ok(serde_json::json!({ "snapshots": [record] }).to_string())
            };
            listed(vec![(member("a"), list(ids[0])), (member("b"), list(ids[1]))]).snapshots[0].complete
        };
        assert!(is_complete([Some("1"), Some("1")]));
        assert!(!is_complete([Some("1"), Some("2")]));
        assert!(!is_complete([Some("1"), None]));
    }

    #[test]
    fn lists_say_which_snapshots_can_be_restored() {
        let record =
            |name: &str, version: u64| format!(r#"{{"name":"{name}","made_unix_ms":1000,"version":{version}}}"#);
        let list = |records: &[String]| Ok(format!(r#"{{"snapshots":[{}]}}"#, records.join(",")));
        let answers = || {
            vec![
                (member("a"), list(&[record("x", 1), record("y", 1), record("z", 1)])),
                (member("b"), list(&[record("x", 1), record("y", 2)])),
            ]
        };
        let all = listed(answers());
        let complete: Vec<_> = all.snapshots.iter().map(|l| (l.name.as_str(), l.complete)).collect();
        assert_eq!(complete, [("x", true), ("y", false), ("z", false)]);
        assert_eq!(all.snapshots[2].missing, ["b:1"]);
        assert_eq!(all.snapshots[0].made, "1970-01-01T00:00:01Z");
        let mut answers = answers();
        answers.push((member("c"), away("c:1")));
        let some = listed(answers);
        assert!(some.snapshots.iter().all(|listing| !listing.complete));
        assert_eq!(some.unknown.len(), 1);
        assert!(Outcome::Listed(some).fault(&SnapshotOrder::List).is_some());
    }
}
