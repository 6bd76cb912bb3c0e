//! Creates, lists and deletes snapshots on all members of a cluster concurrently.

use super::connection::NodeHttpClient;
use super::requests::{self, NodeRequestError};
use common_model::time::UnixNanos;
use common_plan::query::scalar::format_rfc3339_seconds;
use common_server::api::backups::BACKUP_SNAPSHOT_PREFIX;
use common_server::api::snapshots::{SnapshotCreatedResponse, SnapshotInfo, SnapshotListResponse};
use futures::future::join_all;
use hyper::Method;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Timeout of a request to one member, which has to sync its disk.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(120);

/// Maximum number of attempts if the cluster state changes while the snapshots are being created. During
/// rebalancing, it changes several times in a row whenever a transfer ends.
const MAX_ATTEMPTS: usize = 20;

/// An operation on the snapshots of all members.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum SnapshotOperation {
    Create(String),
    List,
    Delete(String),
}

/// One request to a member.
#[derive(Clone, Copy, Debug)]
enum SnapshotCall<'a> {
    Prepare { name: &'a str, backup_id: &'a str },
    Create { name: &'a str, backup_id: &'a str },
    List,
    Delete { name: &'a str },
}

impl SnapshotCall<'_> {
    fn path(self) -> String {
        let action = match self {
            Self::Prepare { name, backup_id } => format!("prepare?name={name}&backup_id={backup_id}"),
            Self::Create { name, backup_id } => format!("create?name={name}&backup_id={backup_id}"),
            Self::List => "list".to_owned(),
            Self::Delete { name } => format!("delete?name={name}"),
        };
        format!("/internal/snapshot/{action}")
    }

    fn timeout(self) -> Duration {
        match self {
            // Keep this short: the other members deliver no hints while they wait.
            Self::Prepare { .. } => requests::DEFAULT_TIMEOUT,
            _ => SNAPSHOT_TIMEOUT,
        }
    }
}

/// Result of an operation, for the command's output.
#[derive(Serialize, Debug)]
#[serde(untagged)]
pub(crate) enum SnapshotOutput {
    Done(SnapshotReport),
    Listed(ClusterSnapshotList),
}

/// Result of creating or deleting a snapshot, per member.
#[derive(Serialize, Debug)]
pub(crate) struct SnapshotReport {
    snapshot: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    backup_id: Option<String>,
    members: Vec<MemberSnapshotResult>,
    /// Addresses of the members that stayed at an old state version during all attempts.
    #[serde(skip)]
    lagging: Vec<String>,
}

#[derive(Serialize, Debug)]
struct MemberSnapshotResult {
    id: String,
    addr: String,
    done: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// The snapshots of all members.
#[derive(Serialize, Debug)]
pub(crate) struct ClusterSnapshotList {
    snapshots: Vec<ClusterSnapshotEntry>,
    /// Members that returned no list.
    unknown: Vec<UnlistedMember>,
}

/// All snapshots with one name, across the members.
#[derive(Serialize, PartialEq, Debug)]
struct ClusterSnapshotEntry {
    name: String,
    made: String,
    /// Number of members that have the snapshot.
    members: usize,
    /// Addresses of the members that lack it, except those that joined later.
    missing: Vec<String>,
    versions: BTreeSet<u64>,
    backup_ids: BTreeSet<String>,
    /// True if all nodes that were members at its creation have it, with the same state version and backup id, so that
    /// the cluster can be restored from it.
    complete: bool,
}

#[derive(Serialize, PartialEq, Debug)]
struct UnlistedMember {
    id: String,
    addr: String,
    error: String,
}

/// The part of `/cluster/members` that is needed here.
#[derive(Deserialize)]
struct MemberListReply {
    members: Vec<MemberAddress>,
}

#[derive(Deserialize, Clone)]
pub(crate) struct MemberAddress {
    id: String,
    pub(crate) addr: String,
}

/// Error of a snapshot operation as a whole.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotCommandError {
    #[error(transparent)]
    Request(#[from] NodeRequestError),
    #[error("unexpected response from the storage node: {0}")]
    InvalidResponse(#[from] serde_json::Error),
    #[error("cannot create a snapshot on every storage node: {0}")]
    MemberFailed(String),
    #[error(
        "the storage nodes had different versions of the cluster state in {MAX_ATTEMPTS} attempts. Check `vtctl status`. \
         If many small transfers are running, retry, or run `vtctl transfers pause` first"
    )]
    VersionsDiffer,
}

/// Gets the members from the first node of `addrs` that responds, and runs the operation on each of them.
///
/// # Errors
/// Fails if the members cannot be determined. Failures of individual members are reported in the output.
pub(crate) async fn execute(
    client: &NodeHttpClient,
    addrs: &[String],
    operation: &SnapshotOperation,
) -> Result<SnapshotOutput, SnapshotCommandError> {
    let members = list_members(client, addrs).await?;
    let send = async |members: &[MemberAddress], call: SnapshotCall<'_>| send_to_all(client, members, call).await;
    Ok(match operation {
        SnapshotOperation::Create(name) => SnapshotOutput::Done(create(name, &members, send).await?),
        SnapshotOperation::Delete(name) => SnapshotOutput::Done(build_deletion_report(
            name,
            send(&members, SnapshotCall::Delete { name }).await,
        )),
        SnapshotOperation::List => SnapshotOutput::Listed(build_list(send(&members, SnapshotCall::List).await)),
    })
}

/// Returns all storage nodes, as the first node of `addrs` that responds knows them.
pub(crate) async fn list_members(
    client: &NodeHttpClient,
    addrs: &[String],
) -> Result<Vec<MemberAddress>, SnapshotCommandError> {
    match requests::get(client, addrs, "/cluster/members").await {
        Ok(members) => Ok(serde_json::from_str::<MemberListReply>(&members)?.members),
        // A vtsingle has no member list, and is the only node.
        Err(NodeRequestError::Rejected { status: 404, addr, .. }) => Ok(vec![MemberAddress {
            id: "vtsingle".to_owned(),
            addr,
        }]),
        Err(error) => Err(error.into()),
    }
}

/// Creates the snapshots from which a backup is uploaded, and returns their name. Leaves none behind if it fails.
pub(crate) async fn create_for_backup(
    client: &NodeHttpClient,
    members: &[MemberAddress],
) -> Result<String, SnapshotCommandError> {
    let id = random_backup_id();
    let name = format!("{BACKUP_SNAPSHOT_PREFIX}{id}");
    let send = async |members: &[MemberAddress], call: SnapshotCall<'_>| send_to_all(client, members, call).await;
    let report = create(&name, members, send).await?;
    let error = match report.members.iter().find_map(|member| member.error.clone()) {
        Some(error) => SnapshotCommandError::MemberFailed(error),
        None if report.has_single_version() => return Ok(name),
        None => SnapshotCommandError::VersionsDiffer,
    };
    delete_quietly(client, members, &name).await;
    Err(error)
}

/// Deletes a snapshot on those members that have it and respond.
pub(crate) async fn delete_quietly(client: &NodeHttpClient, members: &[MemberAddress], name: &str) {
    send_to_all(client, members, SnapshotCall::Delete { name }).await;
}

/// Creates the snapshots. If a cluster command is applied between the snapshots of two members, they are deleted and
/// created again, so that a nightly backup does not fail.
async fn create(
    name: &str,
    members: &[MemberAddress],
    send: impl AsyncFn(&[MemberAddress], SnapshotCall<'_>) -> MemberResponses,
) -> Result<SnapshotReport, SnapshotCommandError> {
    let mut report = create_once(name, members, &send).await?;
    let first_versions: Vec<Option<u64>> = report.members.iter().map(|member| member.version).collect();
    for _ in 1..MAX_ATTEMPTS {
        // A member rejects a name that already exists. So if none has failed, only the snapshots just created are
        // deleted here.
        if report.failed_count() > 0 || report.has_single_version() {
            break;
        }
        send(members, SnapshotCall::Delete { name }).await;
        report = create_once(name, members, &send).await?;
    }
    let newest = report.members.iter().filter_map(|member| member.version).max();
    let with_first = report.members.iter().zip(first_versions);
    let lagging = with_first.filter(|(member, first)| member.version == *first && member.version < newest);
    report.lagging = lagging.map(|(member, _)| member.addr.clone()).collect();
    Ok(report)
}

/// Prepares all members before any of them creates its snapshot, so that no hint is missing from all snapshots.
async fn create_once(
    name: &str,
    members: &[MemberAddress],
    send: &impl AsyncFn(&[MemberAddress], SnapshotCall<'_>) -> MemberResponses,
) -> Result<SnapshotReport, SnapshotCommandError> {
    let id = random_backup_id();
    let prepared = send(members, SnapshotCall::Prepare { name, backup_id: &id }).await;
    let (ready, mut responses): (MemberResponses, MemberResponses) =
        prepared.into_iter().partition(|(_, response)| response.is_ok());
    let ready: Vec<MemberAddress> = ready.into_iter().map(|(member, _)| member).collect();
    responses.extend(send(&ready, SnapshotCall::Create { name, backup_id: &id }).await);
    responses.sort_by_key(|(responder, _)| members.iter().position(|member| member.id == responder.id));
    Ok(SnapshotReport {
        backup_id: Some(id),
        ..build_report(name, responses)
    })
}

fn random_backup_id() -> String {
    format!("{:016x}", rand::random::<u64>())
}

async fn send_to_all(client: &NodeHttpClient, members: &[MemberAddress], call: SnapshotCall<'_>) -> MemberResponses {
    let path = call.path();
    let send = |member: &MemberAddress| {
        let path = &path;
        let addr = client.member_addr(&member.addr);
        async move { requests::send(client, &addr, Method::POST, path, "", call.timeout()).await }
    };
    let results = join_all(members.iter().map(send)).await;
    let mut responses: MemberResponses = members.iter().cloned().zip(results).collect();
    for (member, response) in &mut responses {
        // This member stores the admin token at a path that does not exist on this host. A local member has the same
        // token, which is known by now.
        if client.has_token() && matches!(response, Err(NodeRequestError::Rejected { status: 401, .. })) {
            *response = send(member).await;
        }
    }
    responses
}

type MemberResponses = Vec<(MemberAddress, Result<String, NodeRequestError>)>;

fn build_report(name: &str, responses: MemberResponses) -> SnapshotReport {
    let member = |(member, response): (MemberAddress, Result<String, NodeRequestError>)| {
        let (version, error) = match response {
            Ok(body) => (
                serde_json::from_str(&body)
                    .ok()
                    .and_then(|reply: SnapshotCreatedResponse| reply.snapshot.version),
                None,
            ),
            Err(error) => (None, Some(error.to_string())),
        };
        MemberSnapshotResult {
            id: member.id,
            addr: member.addr,
            done: error.is_none(),
            version,
            error,
        }
    };
    SnapshotReport {
        snapshot: name.to_owned(),
        backup_id: None,
        members: responses.into_iter().map(member).collect(),
        lagging: Vec::new(),
    }
}

/// A member that does not have the snapshot, such as one that joined later, counts as done. If no member has deleted
/// it, the name is probably wrong, and the errors remain.
fn build_deletion_report(name: &str, mut responses: MemberResponses) -> SnapshotReport {
    if responses.iter().any(|(_, response)| response.is_ok()) {
        for (_, response) in &mut responses {
            if matches!(response, Err(NodeRequestError::Rejected { status: 404, .. })) {
                *response = Ok(String::new());
            }
        }
    }
    build_report(name, responses)
}

fn build_list(responses: MemberResponses) -> ClusterSnapshotList {
    let mut unknown = Vec::new();
    let mut responding: Vec<MemberAddress> = Vec::new();
    let mut by_name: BTreeMap<String, Vec<(String, SnapshotInfo)>> = BTreeMap::new();
    for (member, response) in responses {
        let records = response
            .map_err(|error| error.to_string())
            .and_then(|body| serde_json::from_str::<SnapshotListResponse>(&body).map_err(|error| error.to_string()));
        match records {
            Ok(SnapshotListResponse { snapshots }) => {
                responding.push(member.clone());
                for record in snapshots {
                    let holders = by_name.entry(record.name.clone()).or_default();
                    holders.push((member.addr.clone(), record));
                }
            }
            Err(error) => unknown.push(UnlistedMember {
                id: member.id,
                addr: member.addr,
                error,
            }),
        }
    }
    let all_responded = unknown.is_empty();
    let to_entry = |(name, holders): (String, Vec<(String, SnapshotInfo)>)| {
        build_entry(name, &holders, &responding, all_responded)
    };
    ClusterSnapshotList {
        snapshots: by_name.into_iter().map(to_entry).collect(),
        unknown,
    }
}

fn build_entry(
    name: String,
    holders: &[(String, SnapshotInfo)],
    responding: &[MemberAddress],
    all_responded: bool,
) -> ClusterSnapshotEntry {
    // If the snapshots do not record the members, all current ones must have their snapshots.
    let recorded_ids = holders.iter().find_map(|(_, record)| record.members.as_ref());
    let expected: Vec<&MemberAddress> = responding
        .iter()
        .filter(|member| recorded_ids.is_none_or(|ids| ids.contains(&member.id)))
        .collect();
    // The snapshot of a member that has been removed cannot be checked.
    let all_checked = all_responded && recorded_ids.is_none_or(|ids| ids.len() == expected.len());
    let missing: Vec<String> = expected
        .iter()
        .map(|member| member.addr.clone())
        .filter(|addr| !holders.iter().any(|(holder, _)| holder == addr))
        .collect();
    let versions: BTreeSet<u64> = holders.iter().filter_map(|(_, record)| record.version).collect();
    let backup_ids: BTreeSet<Option<&String>> = holders.iter().map(|(_, record)| record.backup_id.as_ref()).collect();
    let first = holders.iter().map(|(_, record)| record.made_unix_ms).min().unwrap_or(0);
    ClusterSnapshotEntry {
        name,
        made: format_rfc3339_seconds(UnixNanos::from_millis(first).0.cast_signed()),
        members: holders.len(),
        complete: all_checked && missing.is_empty() && versions.len() <= 1 && backup_ids.len() <= 1,
        backup_ids: backup_ids.into_iter().flatten().cloned().collect(),
        missing,
        versions,
    }
}

impl SnapshotOutput {
    /// Returns an error message if the operation did not fully succeed.
    pub(crate) fn failure(&self, operation: &SnapshotOperation) -> Option<String> {
        match (self, operation) {
            (Self::Listed(listed), _) if listed.unknown.is_empty() => None,
            (Self::Listed(listed), _) => Some(format!(
                "{} storage nodes did not return their list of snapshots",
                listed.unknown.len()
            )),
            (Self::Done(done), SnapshotOperation::Create(_)) => done.failure("created").or_else(|| done.mismatch()),
            (Self::Done(done), _) => done.failure("deleted"),
        }
    }
}

impl SnapshotReport {
    fn failed_count(&self) -> usize {
        self.members.iter().filter(|member| !member.done).count()
    }

    fn has_single_version(&self) -> bool {
        self.members.windows(2).all(|pair| pair[0].version == pair[1].version)
    }

    /// Returns the reason why the snapshots cannot be restored together, if any.
    fn mismatch(&self) -> Option<String> {
        if self.has_single_version() {
            return None;
        }
        let cause = if self.lagging.is_empty() {
            format!("the cluster state changed during each of {MAX_ATTEMPTS} attempts")
        } else {
            format!(
                "{} did not receive the latest cluster state during {MAX_ATTEMPTS} attempts (check the connection to the other \
                 storage nodes)",
                self.lagging.join(", ")
            )
        };
        Some(format!(
            "{cause}, so the snapshots cannot be restored together. Run `vtctl snapshot delete {} --yes`, then create a new one",
            self.snapshot
        ))
    }

    fn failure(&self, verb: &str) -> Option<String> {
        let all = self.members.len();
        let failed = self.failed_count();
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

    fn member(id: &str) -> MemberAddress {
        MemberAddress {
            id: id.to_owned(),
            addr: format!("{id}:1"),
        }
    }

    fn unreachable(addr: &str) -> Result<String, NodeRequestError> {
        Err(NodeRequestError::Unreachable {
            addr: addr.to_owned(),
            error: "refused".to_owned(),
        })
    }

    fn created(version: u64) -> Result<String, NodeRequestError> {
        Ok(format!(
            r#"{{"snapshot":{{"format":1,"name":"monday","made_unix_ms":0,"cluster":"c","node":"n","version":{version}}}}}"#
        ))
    }

    fn failure(responses: MemberResponses) -> Option<String> {
        let operation = SnapshotOperation::Create("monday".to_owned());
        SnapshotOutput::Done(build_report("monday", responses)).failure(&operation)
    }

    #[test]
    fn snapshot_succeeds_if_all_members_create_it_at_one_version() {
        assert_eq!(
            failure(vec![(member("a"), created(7)), (member("b"), created(7))]),
            None
        );
        let changed = failure(vec![(member("a"), created(7)), (member("b"), created(8))]).unwrap();
        assert!(changed.contains("cannot be restored together"), "{changed}");
        let incomplete = failure(vec![(member("a"), created(7)), (member("b"), unreachable("b:1"))]).unwrap();
        assert_eq!(incomplete, "snapshot monday was not created on 1 of 2 storage nodes");
    }

    type MockResponse = Result<String, NodeRequestError>;

    fn prepared() -> MockResponse {
        Ok(r#"{"prepared":"monday"}"#.to_owned())
    }

    /// Creates a snapshot on two members. The first is always at version 7. The second responds to `prepare` as given,
    /// and to `create` with the elements of `creates` in order. Also returns all requests, each prefixed with its
    /// member's id.
    fn create_with(prepare: fn() -> MockResponse, creates: Vec<MockResponse>) -> (SnapshotReport, Vec<String>) {
        let creates = RefCell::new(creates.into_iter());
        let requests = RefCell::new(Vec::new());
        let send = async |members: &[MemberAddress], call: SnapshotCall<'_>| -> MemberResponses {
            let response = |member: &MemberAddress| {
                let path = call.path().replace("/internal/snapshot/", "");
                requests.borrow_mut().push(format!("{} {path}", member.id));
                let response = match (call, member.id.as_str()) {
                    (SnapshotCall::Prepare { .. }, "b") => prepare(),
                    (SnapshotCall::Prepare { .. }, _) => prepared(),
                    (SnapshotCall::Create { .. }, "b") => {
                        creates.borrow_mut().next().expect("no more attempts than answers")
                    }
                    _ => created(7),
                };
                (member.clone(), response)
            };
            members.iter().map(response).collect()
        };
        let done = futures::executor::block_on(create("monday", &[member("a"), member("b")], send));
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
        let (done, requests) = create_with(prepared, vec![created(7)]);
        let id = done.backup_id.unwrap();
        let expected = ["a prepare", "b prepare", "a create", "b create"];
        assert_eq!(
            requests,
            expected.map(|call| format!("{call}?name=monday&backup_id={id}"))
        );
        assert_ne!(create_with(prepared, vec![created(7)]).0.backup_id, Some(id));
    }

    #[test]
    fn a_member_that_was_not_prepared_fails_the_backup() {
        let (done, _) = create_with(|| unreachable("b:1"), Vec::new());
        assert_eq!(
            done.failure("created").unwrap(),
            "snapshot monday was not created on 1 of 2 storage nodes"
        );
    }

    #[test]
    fn snapshots_with_different_versions_are_recreated() {
        let (done, requests) = create_with(prepared, vec![created(6), created(8), created(7)]);
        assert!(done.has_single_version() && deletions(&requests) == 2, "{requests:?}");
        let (done, requests) = create_with(prepared, (1..7).cycle().take(MAX_ATTEMPTS).map(created).collect());
        assert_eq!(deletions(&requests), MAX_ATTEMPTS - 1);
        assert!(done.mismatch().unwrap().starts_with("the cluster state changed"));
        // The member may have failed because it has an earlier snapshot with that name.
        let (done, requests) = create_with(prepared, vec![unreachable("b:1")]);
        assert_eq!((done.failed_count(), deletions(&requests)), (1, 0));
    }

    #[test]
    fn a_member_that_is_cut_off_from_its_peers_is_named() {
        let (done, _) = create_with(prepared, (0..MAX_ATTEMPTS).map(|_| created(6)).collect());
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
            build_list(vec![(member("a"), list(ids[0])), (member("b"), list(ids[1]))]).snapshots[0].complete
        };
        assert!(is_complete([Some("1"), Some("1")]));
        assert!(!is_complete([Some("1"), Some("2")]));
        assert!(!is_complete([Some("1"), None]));
    }

    #[test]
    fn snapshot_is_complete_if_the_members_at_its_creation_have_it() {
        let record = serde_json::json!({ "name": "x", "made_unix_ms": 0, "version": 1, "members": ["a", "b"] });
        let with = |id: &str| {
            (
                member(id),
                Ok(serde_json::json!({ "snapshots": [&record] }).to_string()),
            )
        };
        let without = |id: &str| (member(id), Ok(r#"{"snapshots":[]}"#.to_owned()));
        let joined = build_list(vec![with("a"), with("b"), without("c")]).snapshots;
        assert!(joined[0].complete && joined[0].missing.is_empty());
        let deleted = build_list(vec![with("a"), without("b"), without("c")]).snapshots;
        assert!(!deleted[0].complete);
        assert_eq!(deleted[0].missing, ["b:1"]);
        let replaced = build_list(vec![with("a"), without("c")]).snapshots;
        assert!(!replaced[0].complete);
    }

    #[test]
    fn list_shows_which_snapshots_can_be_restored() {
        let record =
            |name: &str, version: u64| format!(r#"{{"name":"{name}","made_unix_ms":1000,"version":{version}}}"#);
        let list = |records: &[String]| Ok(format!(r#"{{"snapshots":[{}]}}"#, records.join(",")));
        let responses = || {
            vec![
                (member("a"), list(&[record("x", 1), record("y", 1), record("z", 1)])),
                (member("b"), list(&[record("x", 1), record("y", 2)])),
            ]
        };
        let all = build_list(responses());
        let complete: Vec<_> = all.snapshots.iter().map(|l| (l.name.as_str(), l.complete)).collect();
        assert_eq!(complete, [("x", true), ("y", false), ("z", false)]);
        assert_eq!(all.snapshots[2].missing, ["b:1"]);
        assert_eq!(all.snapshots[0].made, "1970-01-01T00:00:01Z");
        let mut responses = responses();
        responses.push((member("c"), unreachable("c:1")));
        let some = build_list(responses);
        assert!(some.snapshots.iter().all(|listing| !listing.complete));
        assert_eq!(some.unknown.len(), 1);
        assert!(SnapshotOutput::Listed(some).failure(&SnapshotOperation::List).is_some());
    }

    #[test]
    fn deletion_succeeds_if_other_members_do_not_have_the_snapshot() {
        let not_found = || -> MockResponse {
            Err(NodeRequestError::Rejected {
                addr: "b:1".to_owned(),
                status: 404,
                code: None,
                message: "there is no snapshot monday".to_owned(),
                advice: "",
            })
        };
        let failed_count = |first: MockResponse, second: MockResponse| {
            build_deletion_report("monday", vec![(member("a"), first), (member("b"), second)]).failed_count()
        };
        assert_eq!(failed_count(Ok(String::new()), not_found()), 0);
        assert_eq!(failed_count(Ok(String::new()), unreachable("b:1")), 1);
        assert_eq!(failed_count(not_found(), not_found()), 2);
    }
}
