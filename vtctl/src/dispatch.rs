//! Translates a command to the request that it needs: a read, or an admin request with its confirmation. Does no I/O.

use super::alert_preview::AlertPreviewArguments;
use super::archive::ArchiveArguments;
use super::backup::BackupAction;
use super::bucket::BucketAction;
use super::commands::{CliCommand, QueryAction, SnapshotAction, TransferAction};
use super::downsampling::DownsamplingArguments;
use super::erase::EraseArguments;
use super::export::ExportArguments;
use super::import::ImportArguments;
use super::login::LoginArguments;
use super::mask::MaskAction;
use super::routing::NodeApi;
use super::snapshots::SnapshotOperation;
use super::usage::UsageArguments;
use super::verdict::VerdictArguments;
use clap_complete::Shell;
use common_model::ids::TenantId;
use common_server::api::membership::{DrainRequest, NodeSelector};
use common_server::api::queries::CancelQueryRequest;
use common_server::api::tiering::ReopenRequest;
use serde::Serialize;
use serde_json::{Value, json};
use std::time::Duration;

/// The work that a command has to do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum CliRequest {
    /// `GET` of a JSON endpoint.
    GetJson(&'static str),
    /// `GET` of any path. The response is printed unchanged.
    Get(String),
    /// `POST` of the standard input to any path.
    Post(String),
    Admin(AdminPost),
    /// Sent to all members.
    Snapshots {
        action: SnapshotOperation,
        /// Printed instead of running the action, unless `--yes` is given.
        warning: Option<String>,
    },
    /// Several requests to all members. May take hours.
    Backup(BackupAction),
    /// Sent to a storage node or a vtsingle. May take minutes.
    Bucket(BucketAction),
    /// Sent to a storage node. May take hours.
    Verify,
    /// Repeated for up to this time.
    PrepareStop(Duration),
    /// Several requests to a storage node or a vtsingle. May take minutes.
    TakeOver,
    /// Changes nothing, and at most reads spans.
    Mask(MaskAction),
    /// Several requests to a vtselect or a vtsingle.
    Erase(Box<EraseArguments>),
    /// Sent to a vtselect or a vtsingle.
    Archive(ArchiveArguments),
    /// Several requests to a vtselect or a vtsingle.
    Export(ExportArguments),
    /// Several requests to a vtinsert or a vtsingle.
    Import(Box<ImportArguments>),
    /// Several requests to a vtselect or a vtsingle.
    Downsampling(DownsamplingArguments),
    /// Sent to a vtselect or a vtsingle.
    Usage(Box<UsageArguments>),
    /// Sent to a vtselect or a vtsingle.
    Verdict(Box<VerdictArguments>),
    /// Sent to a vtselect or a vtsingle.
    PreviewAlerts(Box<AlertPreviewArguments>),
    /// Sent to a vtselect or a vtsingle, and to its identity provider.
    Login(LoginArguments),
    /// Contacts only the identity provider.
    Logout,
    /// Contacts at most the identity provider.
    Token,
    /// Contacts no node.
    Completions(Shell),
}

impl CliRequest {
    /// Returns the API that serves the request. `None` if it needs no node, or must go to exactly the node that
    /// `--addr` names.
    pub(crate) fn api(&self) -> Option<NodeApi> {
        match self {
            Self::GetJson(path) | Self::Admin(AdminPost { path, .. }) if path.starts_with("/internal/queries") => {
                Some(NodeApi::RunningQueries)
            }
            Self::GetJson(_)
            | Self::Admin(_)
            | Self::Snapshots { .. }
            | Self::Backup(_)
            | Self::Bucket(_)
            | Self::TakeOver
            | Self::Verify => Some(NodeApi::Storage),
            Self::Mask(MaskAction::Try { .. })
            | Self::Erase(_)
            | Self::Archive(_)
            | Self::Export(_)
            | Self::Downsampling(_)
            | Self::Usage(_)
            | Self::PreviewAlerts(_)
            | Self::Verdict(_) => Some(NodeApi::Select),
            Self::Import(_) => Some(NodeApi::Insert),
            Self::Mask(MaskAction::Text { .. }) | Self::Get(_) | Self::Post(_) | Self::Completions(_) => None,
            Self::Login(_) | Self::Logout | Self::Token | Self::PrepareStop(_) => None,
        }
    }
}

/// An admin request: a `POST` of a JSON body to a path.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct AdminPost {
    pub(crate) path: &'static str,
    pub(crate) body: String,
    /// Set if the change is hard to undo. Without `--yes`, this body is sent instead, and the response describes the effect.
    pub(crate) dry_run_body: Option<String>,
}

/// Translates a command to its request. `default_name` is used for a new snapshot without a name. `tenant` is the id of
/// the command's tenant.
pub(crate) fn to_request(command: &CliCommand, tenant: Option<TenantId>, default_name: &str) -> CliRequest {
    match command {
        CliCommand::Status => CliRequest::GetJson("/cluster/status"),
        CliCommand::Members => CliRequest::GetJson("/cluster/members"),
        CliCommand::Slots => CliRequest::GetJson("/cluster/slots"),
        CliCommand::Verify => CliRequest::Verify,
        CliCommand::PrepareStop { wait } => CliRequest::PrepareStop(wait.as_duration()),
        CliCommand::TakeOver => CliRequest::TakeOver,
        CliCommand::Raft => CliRequest::GetJson("/cluster/raft"),
        CliCommand::Settings { change: None } => CliRequest::GetJson("/cluster/settings"),
        CliCommand::Settings { change: Some(body) } => needing_confirmation("/cluster/settings", body),
        CliCommand::Tenants { changes, .. } => match tenant {
            None => CliRequest::GetJson("/cluster/tenants"),
            Some(id) => {
                let tenant = ("tenant".to_owned(), id.to_string());
                let body: Value = changes.iter().cloned().chain([tenant]).collect();
                needing_confirmation("/cluster/tenants", &body)
            }
        },
        CliCommand::Transfers { action } => match action {
            None => CliRequest::GetJson("/cluster/transfers"),
            Some(TransferAction::Pause) => immediate("/cluster/transfers/pause", String::new()),
            Some(TransferAction::Resume) => immediate("/cluster/transfers/resume", String::new()),
            Some(TransferAction::KeepHistory) => immediate("/cluster/transfers/keep_history", String::new()),
            Some(TransferAction::MoveHistory) => immediate("/cluster/transfers/move_history", String::new()),
            Some(TransferAction::Reclaim) => immediate("/cluster/transfers/reclaim", String::new()),
        },
        CliCommand::CancelDrain { node } => {
            let body = NodeSelector { node: node.clone() };
            immediate("/cluster/join", json!(body).to_string())
        }
        CliCommand::Drain { node, other_nodes } => {
            let body = DrainRequest {
                node: node.clone(),
                other_nodes: other_nodes.clone(),
                dry_run: false,
            };
            needing_confirmation("/cluster/drain", &body)
        }
        CliCommand::Remove { node } => needing_confirmation("/cluster/remove", &json!({ "node": node })),
        CliCommand::Repair { node } => needing_confirmation("/cluster/repair", &json!({ "node": node })),
        CliCommand::Bucket { action: None } => CliRequest::GetJson("/cluster/bucket"),
        CliCommand::Bucket { action: Some(action) } => CliRequest::Bucket(action.clone()),
        CliCommand::UnsafeForceRecovery => needing_confirmation("/cluster/repair", &json!({ "majority": true })),
        CliCommand::DiscardLostSpans => needing_confirmation("/cluster/repair", &json!({ "accept_loss": true })),
        CliCommand::DiscardTrash => needing_confirmation("/cluster/settings", &json!({ "bin": "empty" })),
        CliCommand::Reopen { day, until } => {
            let body = ReopenRequest {
                from: day.map(|day| day.to_string()),
                until: until.map(|day| day.to_string()),
                dry_run: false,
            };
            needing_confirmation("/cluster/reopen", &body)
        }
        CliCommand::Queries { action } => match action {
            None => CliRequest::GetJson("/internal/queries"),
            Some(QueryAction::End { id }) => {
                let body = CancelQueryRequest { id: *id };
                immediate("/internal/queries/end", json!(body).to_string())
            }
        },
        CliCommand::Backup { action } => CliRequest::Backup(action.clone()),
        CliCommand::Snapshot { action } => snapshot(action, default_name),
        CliCommand::Erase(arguments) => CliRequest::Erase(arguments.clone()),
        CliCommand::Archive(arguments) => CliRequest::Archive(arguments.clone()),
        CliCommand::Export(arguments) => CliRequest::Export(arguments.clone()),
        CliCommand::Import(arguments) => CliRequest::Import(arguments.clone()),
        CliCommand::Downsampling(arguments) => CliRequest::Downsampling(arguments.clone()),
        CliCommand::Usage(arguments) => CliRequest::Usage(arguments.clone()),
        CliCommand::PreviewAlerts(arguments) => CliRequest::PreviewAlerts(arguments.clone()),
        CliCommand::Verdict(arguments) => CliRequest::Verdict(arguments.clone()),
        CliCommand::Mask { action } => CliRequest::Mask(action.clone()),
        CliCommand::Get { path } => CliRequest::Get(path.clone()),
        CliCommand::Post { path } => CliRequest::Post(path.clone()),
        CliCommand::Login(arguments) => CliRequest::Login(arguments.clone()),
        CliCommand::Logout => CliRequest::Logout,
        CliCommand::Token => CliRequest::Token,
        CliCommand::Completions { shell } => CliRequest::Completions(*shell),
    }
}

fn immediate(path: &'static str, body: String) -> CliRequest {
    CliRequest::Admin(AdminPost {
        path,
        body,
        dry_run_body: None,
    })
}

fn needing_confirmation(path: &'static str, body: &impl Serialize) -> CliRequest {
    let body = json!(body);
    let mut dry_run_body = body.clone();
    dry_run_body["dry_run"] = json!(true);
    CliRequest::Admin(AdminPost {
        path,
        body: body.to_string(),
        dry_run_body: Some(dry_run_body.to_string()),
    })
}

fn snapshot(action: &SnapshotAction, default_name: &str) -> CliRequest {
    let (snapshot_action, warning) = match action {
        SnapshotAction::Create { name } => (
            SnapshotOperation::Create(name.as_deref().unwrap_or(default_name).to_owned()),
            None,
        ),
        SnapshotAction::List => (SnapshotOperation::List, None),
        SnapshotAction::Delete { name } => {
            let warning = format!(
                "Snapshot {name} will be deleted on all storage nodes. Copy it elsewhere first if you need it as a backup."
            );
            (SnapshotOperation::Delete(name.clone()), Some(warning))
        }
    };
    CliRequest::Snapshots {
        action: snapshot_action,
        warning,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::tests::parse_line;

    fn request_for(line: &str) -> CliRequest {
        to_request(&parse_line(line).unwrap().command, None, "now")
    }

    fn admin_post_for(line: &str) -> AdminPost {
        match request_for(line) {
            CliRequest::Admin(post) => post,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn plain_requests_need_no_confirmation() {
        for word in ["status", "members", "slots", "settings", "transfers", "raft"] {
            assert!(matches!(request_for(word), CliRequest::GetJson(path) if path == format!("/cluster/{word}")));
        }
        assert_eq!(request_for("queries"), CliRequest::GetJson("/internal/queries"));
        assert_eq!(request_for("get /metrics"), CliRequest::Get("/metrics".to_owned()));
        assert_eq!(
            request_for("post /v1/traces"),
            CliRequest::Post("/v1/traces".to_owned())
        );
    }

    #[test]
    fn irreversible_commands_need_confirmation() {
        for (line, path, body) in [
            (
                "drain a b",
                "/cluster/drain",
                r#"{"dry_run":false,"node":"a","other_nodes":["b"]}"#,
            ),
            (
                "drain a\"b",
                "/cluster/drain",
                r#"{"dry_run":false,"node":"a\"b","other_nodes":[]}"#,
            ),
            ("remove n1:1", "/cluster/remove", r#"{"node":"n1:1"}"#),
            ("repair n1:1", "/cluster/repair", r#"{"node":"n1:1"}"#),
            ("discard-lost-spans", "/cluster/repair", r#"{"accept_loss":true}"#),
            ("unsafe-force-recovery", "/cluster/repair", r#"{"majority":true}"#),
            ("discard-trash", "/cluster/settings", r#"{"bin":"empty"}"#),
            (
                "reopen 2026-12-01",
                "/cluster/reopen",
                r#"{"dry_run":false,"from":"2026-12-01","until":null}"#,
            ),
            (
                "settings replication_factor=3",
                "/cluster/settings",
                r#"{"replication_factor":3}"#,
            ),
            ("settings retention=3d", "/cluster/settings", r#"{"retention":"3d"}"#),
        ] {
            let post = admin_post_for(line);
            assert_eq!((post.path, post.body.as_str()), (path, body));
            assert!(post.dry_run_body.is_some(), "{line}");
        }
    }

    #[test]
    fn other_admin_requests_are_sent_immediately() {
        for (line, path, body) in [
            ("cancel-drain n1:1", "/cluster/join", r#"{"node":"n1:1"}"#),
            ("transfers pause", "/cluster/transfers/pause", ""),
            ("transfers resume", "/cluster/transfers/resume", ""),
            ("transfers keep-history", "/cluster/transfers/keep_history", ""),
            ("transfers move-history", "/cluster/transfers/move_history", ""),
            ("transfers reclaim", "/cluster/transfers/reclaim", ""),
            ("queries end 7", "/internal/queries/end", r#"{"id":7}"#),
        ] {
            let body = body.to_owned();
            let dry_run_body = None;
            assert_eq!(
                admin_post_for(line),
                AdminPost {
                    path,
                    body,
                    dry_run_body
                }
            );
        }
    }

    /// Only the node can validate a setting.
    #[test]
    fn settings_are_previewed_by_a_dry_run() {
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
            assert_eq!(admin_post_for(line).dry_run_body.as_deref(), Some(body));
        }
    }

    #[test]
    fn snapshots_get_a_default_name_and_deletion_needs_confirmation() {
        let parse = |line| match request_for(line) {
            CliRequest::Snapshots { action, warning } => (action, warning.is_some()),
            other => panic!("{other:?}"),
        };
        let create = |name: &str| SnapshotOperation::Create(name.to_owned());
        assert_eq!(parse("snapshot create"), (create("now"), false));
        assert_eq!(parse("snapshot create monday"), (create("monday"), false));
        assert_eq!(parse("snapshot list"), (SnapshotOperation::List, false));
        assert_eq!(
            parse("snapshot delete monday"),
            (SnapshotOperation::Delete("monday".to_owned()), true)
        );
    }
}
