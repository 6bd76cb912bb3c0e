//! `vtctl backup`: coordinates backups. The storage nodes do all reads and writes of the backup location.

mod arguments;
mod output;
mod take_over;
mod task;

pub(crate) use arguments::BackupAction;
pub(crate) use take_over::{create_first, take_over_if_any};

use super::connection::NodeHttpClient;
use super::requests::{self, NodeRequestError};
use super::snapshots::{self, MemberAddress, SnapshotCommandError};
use arguments::ExpiryArguments;
use common_base::error_code::ErrorCode;
use common_model::time::UnixNanos;
use common_plan::query::scalar::format_rfc3339_seconds;
use common_server::api::backups::{
    BackupCommitRequest, BackupDeleteRequest, BackupDeleteResult, BackupInfo, BackupListResult, BackupNameRequest,
    BackupUploadRequest, BackupUploadResult, BackupVerifyResult,
};
use futures::future::{join_all, try_join_all};
use hyper::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::time::Duration;
use task::run_task;

const FLUSH_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum number of default names that a backup tries.
const MAX_DEFAULT_NAMES: u32 = 5;

#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupCommandError {
    #[error(transparent)]
    Request(#[from] NodeRequestError),
    #[error(transparent)]
    Snapshots(#[from] SnapshotCommandError),
    #[error("{addr}: {message}")]
    Task {
        addr: String,
        code: Option<ErrorCode>,
        message: String,
    },
    #[error("unexpected response from the storage node: {0}")]
    InvalidResponse(#[from] serde_json::Error),
    #[error("{0}Nothing was changed. Run again with --yes to apply it.")]
    NotConfirmed(String),
}

/// The result of a command.
pub(crate) struct BackupOutcome {
    text: String,
    json: Value,
    /// Set if the command fails although it has a result to print.
    pub(crate) failure: Option<String>,
}

impl BackupOutcome {
    fn new(text: String, result: &impl Serialize) -> Self {
        Self {
            text,
            json: json!(result),
            failure: None,
        }
    }

    pub(crate) fn print(&self, as_json: bool, out: &mut impl Write) -> io::Result<()> {
        if as_json {
            writeln!(out, "{}", self.json)
        } else {
            write!(out, "{}", self.text)
        }
    }
}

pub(crate) async fn run(
    client: &NodeHttpClient,
    addrs: &[String],
    action: &BackupAction,
    is_confirmed: bool,
) -> Result<BackupOutcome, BackupCommandError> {
    let command = BackupCommand { client, addrs };
    match action {
        BackupAction::Create {
            name,
            policy,
            accept_loss,
        } => command.create(name.as_deref(), policy, *accept_loss).await,
        BackupAction::List => {
            let list: BackupListResult = command.run_on_any_node("list", &json!({})).await?;
            Ok(BackupOutcome::new(output::describe_list(&list), &list))
        }
        BackupAction::Verify { name } => command.verify(name.clone()).await,
        BackupAction::TakeOver { deployment } => command.take_over(deployment.clone(), is_confirmed).await,
        BackupAction::Delete { name, policy } => {
            let request = BackupDeleteRequest {
                name: name.clone(),
                dry_run: !is_confirmed,
                ..policy.to_request()
            };
            command.delete(&request).await
        }
    }
}

/// Returns the current time in the basic format of ISO 8601, which sorts chronologically.
fn default_name() -> String {
    format_rfc3339_seconds(UnixNanos::now().0.cast_signed()).replace(['-', ':'], "")
}

struct BackupCommand<'c> {
    client: &'c NodeHttpClient,
    addrs: &'c [String],
}

impl BackupCommand<'_> {
    /// Runs a task on the first node that accepts a connection.
    async fn run_on_any_node<T: DeserializeOwned>(
        &self,
        operation: &str,
        request: &impl Serialize,
    ) -> Result<T, BackupCommandError> {
        let mut outcome = Err(NodeRequestError::NoAddress.into());
        for addr in self.addrs {
            outcome = run_task(self.client, addr, operation, request).await;
            if !matches!(
                outcome,
                Err(BackupCommandError::Request(NodeRequestError::Unreachable { .. }))
            ) {
                break;
            }
        }
        outcome
    }

    /// Begins a backup, and returns its name.
    async fn begin(&self, name: Option<&str>) -> Result<String, BackupCommandError> {
        let mut attempts = 1;
        loop {
            let request = BackupNameRequest {
                name: name.map_or_else(default_name, str::to_owned),
            };
            match self.run_on_any_node::<BackupInfo>("begin", &request).await {
                // A copy of this deployment has the same schedule, and may have taken the name of this second.
                Err(BackupCommandError::Task {
                    code: Some(ErrorCode::BackupConflict),
                    ..
                }) if name.is_none() && attempts < MAX_DEFAULT_NAMES => attempts += 1,
                begun => return begun.map(|backup| backup.name),
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    /// Creates a backup, and deletes none.
    async fn back_up(&self, name: Option<&str>, accept_loss: bool) -> Result<BackupInfo, BackupCommandError> {
        let members = snapshots::list_members(self.client, self.addrs).await?;
        let name = self.begin(name).await?;
        self.flush(&members).await;
        let snapshot = snapshots::create_for_backup(self.client, &members).await?;
        let manifests = self.upload(&members, &name, snapshot).await?;
        let request = BackupCommitRequest {
            name,
            manifests,
            accept_loss,
        };
        self.run_on_any_node("commit", &request).await
    }

    async fn create(
        &self,
        name: Option<&str>,
        policy: &ExpiryArguments,
        accept_loss: bool,
    ) -> Result<BackupOutcome, BackupCommandError> {
        let backup = self.back_up(name, accept_loss).await?;
        let mut outcome = BackupOutcome::new(output::describe_created(&backup), &backup);
        match self
            .run_on_any_node::<BackupDeleteResult>("delete", &policy.to_request())
            .await
        {
            Ok(expiry) => {
                outcome.text += &output::describe_deleted(&expiry, false);
                outcome.json["expiry"] = json!(expiry);
            }
            Err(error) => {
                outcome.failure = Some(format!(
                    "the backup is complete, but deleting expired backups failed: {error}"
                ));
            }
        }
        Ok(outcome)
    }

    /// Moves recent spans from the WAL into blocks. Otherwise this backup would upload them in the WAL, where they are
    /// larger, and the next one again in blocks. The backup is correct either way, so failures are ignored.
    async fn flush(&self, members: &[MemberAddress]) {
        let flush = async |member: &MemberAddress| {
            let addr = self.client.member_addr(&member.addr);
            requests::send(
                self.client,
                &addr,
                Method::POST,
                "/internal/force_flush",
                "",
                FLUSH_TIMEOUT,
            )
            .await
        };
        join_all(members.iter().map(flush)).await;
    }

    /// Uploads the snapshot of each member, and returns the names of their manifests.
    async fn upload(
        &self,
        members: &[MemberAddress],
        name: &str,
        snapshot: String,
    ) -> Result<Vec<String>, BackupCommandError> {
        let name = name.to_owned();
        let request = BackupUploadRequest { name, snapshot };
        let upload = async |member: &MemberAddress| {
            let addr = self.client.member_addr(&member.addr);
            let uploaded = run_task::<BackupUploadResult>(self.client, &addr, "upload", &request).await;
            uploaded.map(|result| result.manifest)
        };
        let manifests = try_join_all(members.iter().map(upload)).await;
        if manifests.is_err() {
            // This also ends the uploads that are still running.
            snapshots::delete_quietly(self.client, members, &request.snapshot).await;
        }
        manifests
    }

    async fn verify(&self, name: String) -> Result<BackupOutcome, BackupCommandError> {
        let result: BackupVerifyResult = self.run_on_any_node("verify", &BackupNameRequest { name }).await?;
        let mut outcome = BackupOutcome::new(output::describe_verified(&result), &result);
        if !result.problems.is_empty() {
            outcome.failure = Some(format!("backup {} cannot be restored as it is", result.name));
        }
        Ok(outcome)
    }

    async fn delete(&self, request: &BackupDeleteRequest) -> Result<BackupOutcome, BackupCommandError> {
        let result: BackupDeleteResult = self.run_on_any_node("delete", request).await?;
        let mut text = output::describe_deleted(&result, request.dry_run);
        if result.deleted.is_empty() {
            text.insert_str(0, "No backup has expired.\n");
        }
        if request.dry_run {
            return Err(BackupCommandError::NotConfirmed(text));
        }
        Ok(BackupOutcome::new(text, &result))
    }
}
