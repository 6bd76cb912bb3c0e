//! What the arguments come to: a question, or an order with what it will do. Pure.

use super::What;
use super::snapshots::SnapshotOrder;
use serde_json::{Value, json};

/// What is sent to a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Request {
    /// `GET` of a path
    Question(&'static str),
    /// The same of any path, whatever kind of text is there
    Get(String),
    /// `POST` of the standard input to any path
    Post(String),
    Order(Order),
    /// To all members
    Snapshots {
        order: SnapshotOrder,
        /// As of an [`Order`]
        warning: Option<String>,
    },
}

/// `POST` of a JSON body to a path.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Order {
    pub(crate) path: &'static str,
    pub(crate) body: String,
    /// What it will do, where that is not undone as easily: it is carried out with `--yes` only
    pub(crate) warning: Option<Warning>,
}

/// What an order will do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Warning {
    /// The node tells when it gets this body at the order's path: the text is its answer's `effect`
    pub(crate) question: String,
    /// What an order of this kind does in general, for nodes of an earlier release, which cannot tell. `None` where that is too
    /// little to decide by
    pub(crate) in_general: Option<String>,
}

impl Warning {
    /// Of an order with this body.
    fn of(body: &Value, in_general: Option<String>) -> Self {
        let mut question = body.clone();
        question["dry_run"] = json!(true);
        Self {
            question: question.to_string(),
            in_general,
        }
    }
}

/// Arguments that make no sense together.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct BadArguments(String);

/// Makes a request of the first argument and those that may follow. A snapshot that shall be made and has no name is called
/// `unnamed`.
///
/// # Errors
/// Says what is expected.
pub(crate) fn request(what: What, arguments: &[&str], unnamed: &str) -> Result<Request, BadArguments> {
    match what {
        What::Snapshot => return snapshot(arguments, unnamed),
        What::Queries => return queries(arguments),
        _ => {}
    }
    let argument = match arguments {
        [] => None,
        [argument] => Some(*argument),
        [_, more, ..] => return Err(BadArguments(format!("{more:?} is one argument too many"))),
    };
    let question = match (what, argument) {
        (What::Status, None) => "/cluster/status",
        (What::Members, None) => "/cluster/members",
        (What::Slots, None) => "/cluster/slots",
        (What::Settings, None) => "/cluster/settings",
        (What::Transfers, None) => "/cluster/transfers",
        (What::Raft, None) => "/cluster/raft",
        (What::Get, Some(path)) if path.starts_with('/') => return Ok(Request::Get(path.to_owned())),
        (What::Post, Some(path)) if path.starts_with('/') => return Ok(Request::Post(path.to_owned())),
        _ => return order(what, argument).map(Request::Order),
    };
    Ok(Request::Question(question))
}

fn snapshot(arguments: &[&str], unnamed: &str) -> Result<Request, BadArguments> {
    let (order, warning) = match arguments {
        ["create"] => (SnapshotOrder::Create(unnamed.to_owned()), None),
        ["create", name] => (SnapshotOrder::Create(named(name)?), None),
        ["list"] => (SnapshotOrder::List, None),
        ["delete", name] => {
            let warning = format!(
                "Snapshot {name} will be deleted on all members. Copy it elsewhere first if you need it as a backup."
            );
            (SnapshotOrder::Delete(named(name)?), Some(warning))
        }
        _ => return Err(BadArguments("expected create [NAME], list, or delete NAME".to_owned())),
    };
    Ok(Request::Snapshots { order, warning })
}

fn queries(arguments: &[&str]) -> Result<Request, BadArguments> {
    let expected = || BadArguments("expected nothing more, or end ID, where the list of queries has the ID".to_owned());
    match arguments {
        [] => Ok(Request::Question("/internal/queries")),
        ["end", id] => {
            let id: u64 = id.parse().map_err(|_| expected())?;
            Ok(Request::Order(Order {
                path: "/internal/queries/end",
                body: json!({ "id": id }).to_string(),
                warning: None,
            }))
        }
        _ => Err(expected()),
    }
}

/// A name, as nodes take it, and as it may stand in a path.
fn named(name: &str) -> Result<String, BadArguments> {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    match !name.is_empty() && name.bytes().all(fits) {
        true => Ok(name.to_owned()),
        false => Err(BadArguments(format!(
            "{name:?} cannot be the name of a snapshot: use letters, digits, '-' and '_'"
        ))),
    }
}

fn order(what: What, argument: Option<&str>) -> Result<Order, BadArguments> {
    let expected = |what: &str| BadArguments(format!("expected {what}"));
    let node = || argument.ok_or_else(|| expected("the id or address of a node"));
    let about = |node: &str| json!({ "node": node });
    let (path, body, warning) = match what {
        What::Status | What::Members | What::Slots | What::Raft | What::Snapshot | What::Queries => {
            return Err(expected("nothing more: the node that is asked is named by --addr"));
        }
        What::Transfers => match argument {
            Some("pause") => ("/cluster/transfers/pause", Value::Null, None),
            Some("resume") => ("/cluster/transfers/resume", Value::Null, None),
            _ => return Err(expected("pause or resume")),
        },
        What::Settings => return setting(argument.unwrap_or_default()),
        What::Get | What::Post => return Err(expected("a path, such as /metrics")),
        What::Join => ("/cluster/join", about(node()?), None),
        What::Drain => {
            let node = node()?;
            let warning = format!(
                "Node {node} will receive no new spans. All its spans will move to the other nodes, which need enough disk \
                 space for them. Then the node leaves the cluster. `vtctl join {node}` stops this."
            );
            ("/cluster/drain", about(node), Some(warning))
        }
        What::Remove => {
            let node = node()?;
            let warning = format!(
                "Node {node} will be removed from the cluster for good. If it still holds spans, it is drained first. Writes that \
                 it stores for other nodes are lost."
            );
            ("/cluster/remove", about(node), Some(warning))
        }
        What::Repair => {
            let what = argument.ok_or_else(|| expected("a node that is away, majority, or accept-loss"))?;
            return Ok(repair(what));
        }
    };
    Ok(Order {
        path,
        warning: warning.map(|warning| Warning::of(&body, Some(warning))),
        // What needs no body is sent none.
        body: if body.is_null() {
            String::new()
        } else {
            body.to_string()
        },
    })
}

fn setting(argument: &str) -> Result<Order, BadArguments> {
    let expected = || {
        BadArguments(
            "expected replication_factor=COPIES, retention=PERIOD (such as 30d), today=DAY or kept_from=DAY (such as \
             2026-12-20); or, where a node asks for it, max_disk_usage_percent=PERCENT or max_disk_space_usage_bytes=SIZE"
                .to_owned(),
        )
    };
    let (name, value) = match argument.split_once('=').ok_or_else(expected)? {
        (name @ "replication_factor", factor) => {
            let factor: u8 = factor.parse().map_err(|_| expected())?;
            (name, json!(factor))
        }
        (name @ "max_disk_usage_percent", percent) => {
            let percent: u8 = percent.parse().map_err(|_| expected())?;
            (name, json!(percent))
        }
        (name @ ("retention" | "today" | "kept_from" | "max_disk_space_usage_bytes"), value) => (name, json!(value)),
        _ => return Err(expected()),
    };
    let body = json!({ name: value });
    Ok(Order {
        path: "/cluster/settings",
        warning: Some(Warning::of(&body, None)),
        body: body.to_string(),
    })
}

fn repair(argument: &str) -> Order {
    let (body, in_general) = match argument {
        "majority" => (json!({ "majority": true }), None),
        "accept-loss" => (
            json!({ "accept_loss": true }),
            Some(
                "Spans that no node has any more will be given up: answers without them will count as complete."
                    .to_owned(),
            ),
        ),
        node => (
            json!({ "node": node }),
            Some(format!(
                "The cluster will no longer wait for node {node}: the other nodes will make new copies of its spans at once, \
                 not only after --cluster.repairAfter."
            )),
        ),
    };
    Order {
        path: "/cluster/repair",
        warning: Some(Warning::of(&body, in_general)),
        body: body.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ordered(what: What, argument: &str) -> Order {
        match request(what, &[argument], "now") {
            Ok(Request::Order(order)) => order,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn what_is_shown_needs_no_more() {
        assert_eq!(
            request(What::Transfers, &[], "now"),
            Ok(Request::Question("/cluster/transfers"))
        );
        assert_eq!(
            request(What::Settings, &[], "now"),
            Ok(Request::Question("/cluster/settings"))
        );
        for what in [What::Status, What::Members, What::Slots, What::Raft] {
            assert!(request(what, &["x"], "now").is_err());
        }
        assert_eq!(
            request(What::Get, &["/metrics"], "now"),
            Ok(Request::Get("/metrics".to_owned()))
        );
        for wrong in [&[][..], &["metrics"], &["/metrics", "/flags"]] {
            assert!(request(What::Get, wrong, "now").is_err(), "{wrong:?}");
            assert!(request(What::Post, wrong, "now").is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn what_cannot_be_undone_is_explained() {
        for (what, argument) in [
            (What::Drain, "n1:1"),
            (What::Remove, "n1:1"),
            (What::Repair, "n1:1"),
            (What::Repair, "accept-loss"),
            (What::Repair, "majority"),
            (What::Settings, "replication_factor=3"),
            (What::Settings, "retention=3d"),
        ] {
            assert!(ordered(what, argument).warning.is_some(), "{what:?}");
        }
        for (what, argument) in [
            (What::Join, "n1:1"),
            (What::Transfers, "pause"),
            (What::Transfers, "resume"),
        ] {
            assert_eq!(ordered(what, argument).warning, None);
        }
        assert_eq!(ordered(What::Drain, "a\"b").body, r#"{"node":"a\"b"}"#);
        assert_eq!(ordered(What::Transfers, "pause").body, "");
    }

    /// Nodes know what they refuse. Those of the first release refuse `dry_run` itself, and carry out nothing.
    #[test]
    fn the_node_says_what_a_setting_does() {
        for (argument, body) in [
            ("replication_factor=17", r#"{"dry_run":true,"replication_factor":17}"#),
            ("kept_from=2030-01-01", r#"{"dry_run":true,"kept_from":"2030-01-01"}"#),
        ] {
            let warning = ordered(What::Settings, argument).warning;
            let question = body.to_owned();
            let in_general = None;
            assert_eq!(warning, Some(Warning { question, in_general }));
        }
        assert_eq!(
            ordered(What::Settings, "replication_factor=3").body,
            r#"{"replication_factor":3}"#
        );
    }

    #[test]
    fn snapshots_have_names_and_are_not_deleted_by_mistake() {
        let made = |arguments: &[&str]| match request(What::Snapshot, arguments, "now") {
            Ok(Request::Snapshots { order, warning }) => Some((order, warning.is_some())),
            _ => None,
        };
        let create = |name: &str| SnapshotOrder::Create(name.to_owned());
        assert_eq!(made(&["create"]), Some((create("now"), false)));
        assert_eq!(made(&["create", "monday"]), Some((create("monday"), false)));
        assert_eq!(made(&["list"]), Some((SnapshotOrder::List, false)));
        let deleted = made(&["delete", "monday"]);
        assert_eq!(deleted, Some((SnapshotOrder::Delete("monday".to_owned()), true)));
        for wrong in [
            &["delete"][..],
            &["list", "x"],
            &["create", "a&b"],
            &["create", ""],
            &[],
            &["make"],
        ] {
            assert_eq!(made(wrong), None, "{wrong:?}");
        }
    }

    #[test]
    fn queries_are_shown_and_ended_by_their_id() {
        let asked = |arguments: &[&str]| request(What::Queries, arguments, "now");
        assert_eq!(asked(&[]), Ok(Request::Question("/internal/queries")));
        let end = Order {
            path: "/internal/queries/end",
            body: r#"{"id":7}"#.to_owned(),
            warning: None,
        };
        assert_eq!(asked(&["end", "7"]), Ok(Request::Order(end)));
        for wrong in [&["end"][..], &["7"], &["end", "x"], &["end", "7", "8"]] {
            assert!(asked(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn other_arguments_are_refused() {
        for (what, argument) in [
            (What::Drain, &[][..]),
            (What::Drain, &["a:1", "b:1"]),
            (What::Repair, &[]),
            (What::Transfers, &["stop"]),
            (What::Settings, &["replication_factor=x"]),
            (What::Settings, &["slots=5"]),
            (What::Settings, &["retention"]),
        ] {
            assert!(request(what, argument, "now").is_err(), "{what:?} {argument:?}");
        }
    }
}
