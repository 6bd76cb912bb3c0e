//! What a command comes to: a question, or an order with what it will do. Pure.

use super::bucket::BucketAction;
use super::commands::{Command, QueryAction, SnapshotAction, TransferAction};
use super::erase::EraseArguments;
use super::export::ExportArguments;
use super::mask::MaskAction;
use super::retention::RetentionArguments;
use super::routing::NodeApi;
use super::snapshots::SnapshotOrder;
use super::usage::UsageArguments;
use clap_complete::Shell;
use common::ids::TenantId;
use serde_json::{Value, json};

/// What is to be done.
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
    /// To a storage node or a vtsingle, which may take minutes
    Bucket(BucketAction),
    /// Reads spans at most
    Mask(MaskAction),
    /// To a vtselect or a vtsingle, in several steps
    Erase(Box<EraseArguments>),
    /// The same
    Export(ExportArguments),
    /// The same
    Retention(RetentionArguments),
    /// Of a vtselect or a vtsingle
    Usage(Box<UsageArguments>),
    /// Asks no node
    Completions(Shell),
}

impl Request {
    /// `None` if it needs no node, or must go to exactly the one that `--addr` names.
    pub(crate) fn api(&self) -> Option<NodeApi> {
        match self {
            Self::Question(path) | Self::Order(Order { path, .. }) if path.starts_with("/internal/queries") => {
                Some(NodeApi::RunningQueries)
            }
            Self::Question(_) | Self::Order(_) | Self::Snapshots { .. } | Self::Bucket(_) => Some(NodeApi::Storage),
            Self::Mask(MaskAction::Try { .. })
            | Self::Erase(_)
            | Self::Export(_)
            | Self::Retention(_)
            | Self::Usage(_) => Some(NodeApi::Select),
            Self::Mask(MaskAction::Text { .. }) | Self::Get(_) | Self::Post(_) | Self::Completions(_) => None,
        }
    }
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

/// What a command comes to. A snapshot that shall be made and has no name is called `unnamed`. `tenant` is the id of the
/// command's tenant.
pub(crate) fn request(command: &Command, tenant: Option<TenantId>, unnamed: &str) -> Request {
    match command {
        Command::Status => Request::Question("/cluster/status"),
        Command::Members => Request::Question("/cluster/members"),
        Command::Slots => Request::Question("/cluster/slots"),
        Command::Raft => Request::Question("/cluster/raft"),
        Command::Settings { change: None } => Request::Question("/cluster/settings"),
        Command::Settings { change: Some(body) } => with_yes("/cluster/settings", body, None),
        Command::Tenants { changes, .. } => match tenant {
            None => Request::Question("/cluster/tenants"),
            Some(id) => {
                let tenant = ("tenant".to_owned(), id.to_string());
                with_yes(
                    "/cluster/tenants",
                    &changes.iter().cloned().chain([tenant]).collect(),
                    None,
                )
            }
        },
        Command::Transfers { action } => match action {
            None => Request::Question("/cluster/transfers"),
            Some(TransferAction::Pause) => at_once("/cluster/transfers/pause", String::new()),
            Some(TransferAction::Resume) => at_once("/cluster/transfers/resume", String::new()),
        },
        Command::CancelDrain { node } => at_once("/cluster/join", json!({ "node": node }).to_string()),
        Command::Drain { node } => drain(node),
        Command::Remove { node } => remove(node),
        Command::Repair { node } => repair(node),
        Command::Bucket { action: None } => Request::Question("/cluster/bucket"),
        Command::Bucket { action: Some(action) } => Request::Bucket(action.clone()),
        Command::UnsafeForceRecovery => with_yes("/cluster/repair", &json!({ "majority": true }), None),
        Command::DiscardLostSpans => discard_lost_spans(),
        Command::DiscardTrash => with_yes("/cluster/settings", &json!({ "bin": "empty" }), None),
        Command::Reopen { day, until } => {
            let body = json!({
                "from": day.map(|day| day.to_string()),
                "until": until.map(|day| day.to_string()),
            });
            with_yes("/cluster/reopen", &body, None)
        }
        Command::Queries { action } => match action {
            None => Request::Question("/internal/queries"),
            Some(QueryAction::End { id }) => at_once("/internal/queries/end", json!({ "id": id }).to_string()),
        },
        Command::Snapshot { action } => snapshot(action, unnamed),
        Command::Erase(asked) => Request::Erase(asked.clone()),
        Command::Export(wanted) => Request::Export(wanted.clone()),
        Command::Downsampling(asked) => Request::Retention(asked.clone()),
        Command::Usage(asked) => Request::Usage(asked.clone()),
        Command::Mask { action } => Request::Mask(action.clone()),
        Command::Get { path } => Request::Get(path.clone()),
        Command::Post { path } => Request::Post(path.clone()),
        Command::Completions { shell } => Request::Completions(*shell),
    }
}

fn at_once(path: &'static str, body: String) -> Request {
    let warning = None;
    Request::Order(Order { path, body, warning })
}

fn with_yes(path: &'static str, body: &Value, in_general: Option<String>) -> Request {
    Request::Order(Order {
        path,
        body: body.to_string(),
        warning: Some(Warning::of(body, in_general)),
    })
}

fn drain(node: &str) -> Request {
    let in_general = format!(
        "Node {node} will receive no new spans. All its spans will move to the other nodes, which need enough disk \
         space for them. Then the node leaves the cluster. `vtctl cancel-drain {node}` stops this."
    );
    with_yes("/cluster/drain", &json!({ "node": node }), Some(in_general))
}

fn remove(node: &str) -> Request {
    let in_general = format!(
        "Node {node} will be removed from the cluster permanently. If it still holds spans, it is drained first. Writes that \
         it stores for other nodes are lost."
    );
    with_yes("/cluster/remove", &json!({ "node": node }), Some(in_general))
}

fn discard_lost_spans() -> Request {
    let in_general =
        "Spans of which all replicas are lost will be discarded. Results without them will count as complete.";
    with_yes(
        "/cluster/repair",
        &json!({ "accept_loss": true }),
        Some(in_general.to_owned()),
    )
}

fn repair(node: &str) -> Request {
    let in_general = format!(
        "The cluster will no longer wait for node {node}: the other nodes will create new replicas of its spans now, \
         without waiting for --cluster.repairAfter."
    );
    with_yes("/cluster/repair", &json!({ "node": node }), Some(in_general))
}

fn snapshot(action: &SnapshotAction, unnamed: &str) -> Request {
    let (order, warning) = match action {
        SnapshotAction::Create { name } => (
            SnapshotOrder::Create(name.as_deref().unwrap_or(unnamed).to_owned()),
            None,
        ),
        SnapshotAction::List => (SnapshotOrder::List, None),
        SnapshotAction::Delete { name } => {
            let warning = format!(
                "Snapshot {name} will be deleted on all storage nodes. Copy it elsewhere first if you need it as a backup."
            );
            (SnapshotOrder::Delete(name.clone()), Some(warning))
        }
    };
    Request::Snapshots { order, warning }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::tests::typed;

    fn requested(line: &str) -> Request {
        request(&typed(line).unwrap().command, None, "now")
    }

    fn ordered(line: &str) -> Order {
        match requested(line) {
            Request::Order(order) => order,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn what_is_shown_needs_no_more() {
        for word in ["status", "members", "slots", "settings", "transfers", "raft"] {
            assert!(matches!(requested(word), Request::Question(path) if path == format!("/cluster/{word}")));
        }
        assert_eq!(requested("queries"), Request::Question("/internal/queries"));
        assert_eq!(requested("get /metrics"), Request::Get("/metrics".to_owned()));
        assert_eq!(requested("post /v1/traces"), Request::Post("/v1/traces".to_owned()));
    }

    #[test]
    fn what_cannot_be_undone_needs_a_yes() {
        for (line, path, body) in [
            ("drain a\"b", "/cluster/drain", r#"{"node":"a\"b"}"#),
            ("remove n1:1", "/cluster/remove", r#"{"node":"n1:1"}"#),
            ("repair n1:1", "/cluster/repair", r#"{"node":"n1:1"}"#),
            ("discard-lost-spans", "/cluster/repair", r#"{"accept_loss":true}"#),
            ("unsafe-force-recovery", "/cluster/repair", r#"{"majority":true}"#),
            ("discard-trash", "/cluster/settings", r#"{"bin":"empty"}"#),
            (
                "reopen 2026-12-01",
                "/cluster/reopen",
                r#"{"from":"2026-12-01","until":null}"#,
            ),
            (
                "settings replication_factor=3",
                "/cluster/settings",
                r#"{"replication_factor":3}"#,
            ),
            ("settings retention=3d", "/cluster/settings", r#"{"retention":"3d"}"#),
        ] {
            let order = ordered(line);
            assert_eq!((order.path, order.body.as_str()), (path, body));
            assert!(order.warning.is_some(), "{line}");
        }
    }

    #[test]
    fn other_orders_are_given_at_once() {
        for (line, path, body) in [
            ("cancel-drain n1:1", "/cluster/join", r#"{"node":"n1:1"}"#),
            ("transfers pause", "/cluster/transfers/pause", ""),
            ("transfers resume", "/cluster/transfers/resume", ""),
            ("queries end 7", "/internal/queries/end", r#"{"id":7}"#),
        ] {
            let (body, warning) = (body.to_owned(), None);
            assert_eq!(ordered(line), Order { path, body, warning });
        }
    }

    /// Nodes know what they refuse. Those of the first release refuse `dry_run` itself, and carry out nothing.
    #[test]
    fn the_node_says_what_a_setting_does() {
        for (line, body) in [
            (
                "settings replication_factor=17",
                r#"{"dry_run":true,"replication_factor":17}"#,
            ),
            (
                "settings kept_from=2030-01-01",
                r#"{"dry_run":true,"kept_from":"2030-01-01"}"#,
            ),
        ] {
            let (question, in_general) = (body.to_owned(), None);
            assert_eq!(ordered(line).warning, Some(Warning { question, in_general }));
        }
    }

    #[test]
    fn snapshots_have_names_and_are_not_deleted_by_mistake() {
        let made = |line| match requested(line) {
            Request::Snapshots { order, warning } => (order, warning.is_some()),
            other => panic!("{other:?}"),
        };
        let create = |name: &str| SnapshotOrder::Create(name.to_owned());
        assert_eq!(made("snapshot create"), (create("now"), false));
        assert_eq!(made("snapshot create monday"), (create("monday"), false));
        assert_eq!(made("snapshot list"), (SnapshotOrder::List, false));
        assert_eq!(
            made("snapshot delete monday"),
            (SnapshotOrder::Delete("monday".to_owned()), true)
        );
    }
}
