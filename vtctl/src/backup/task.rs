//! Starts a backup task on a node, and polls it until it ends.

use super::BackupCommandError;
use crate::connection::NodeHttpClient;
use crate::escaped_output::print_status;
use crate::requests::{self, DEFAULT_TIMEOUT, NodeRequestError};
use crate::usage::format_size;
use common_base::error_code::ErrorCode;
use common_server::api::backups::{BackupTaskId, BackupTaskStatus};
use hyper::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::time::{Duration, Instant};

const TASK_PATH: &str = "/internal/backup/task";
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// How long failing polls are retried. A node cancels a task that has not been polled for a minute.
const POLL_RETRY_PERIOD: Duration = Duration::from_secs(45);
const POLL_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Runs `/internal/backup/OPERATION` on the node at `addr`, and returns the task's result.
pub(super) async fn run_task<T: DeserializeOwned>(
    client: &NodeHttpClient,
    addr: &str,
    operation: &str,
    request: &impl Serialize,
) -> Result<T, BackupCommandError> {
    let path = format!("/internal/backup/{operation}");
    let body = serde_json::to_string(request)?;
    let response = requests::send(client, addr, Method::POST, &path, &body, DEFAULT_TIMEOUT).await?;
    let task: BackupTaskId = serde_json::from_str(&response)?;
    let mut reported_at = Instant::now();
    loop {
        let status = poll(client, addr, &task).await?;
        if let Some(message) = status.error {
            let addr = addr.to_owned();
            let code = status
                .error_code
                .as_deref()
                .and_then(|code| code.parse::<ErrorCode>().ok());
            return Err(BackupCommandError::Task { addr, code, message });
        }
        if let Some(result) = status.result {
            return Ok(serde_json::from_value(result)?);
        }
        if reported_at.elapsed() >= PROGRESS_INTERVAL {
            reported_at = Instant::now();
            let progress = match status.total_bytes {
                0 if operation == "upload" => "counting spans, or waiting for the backup location".to_owned(),
                0 if operation == "take-over" => "waiting for a lease to expire, or for the backup location".to_owned(),
                0 => "waiting for the backup location".to_owned(),
                total => format!("{} of {}", format_size(status.done_bytes), format_size(total)),
            };
            print_status(&format!("{addr}: {operation}: {progress}"));
        }
    }
}

/// Returns the task's status. The node delays its response while the task is running.
async fn poll(
    client: &NodeHttpClient,
    addr: &str,
    task: &BackupTaskId,
) -> Result<BackupTaskStatus, BackupCommandError> {
    let body = serde_json::to_string(task)?;
    let started = Instant::now();
    loop {
        match requests::send(client, addr, Method::POST, TASK_PATH, &body, DEFAULT_TIMEOUT).await {
            Ok(status) => return Ok(serde_json::from_str(&status)?),
            Err(error @ NodeRequestError::Rejected { status: 400..500, .. }) => return Err(error.into()),
            Err(error) if started.elapsed() >= POLL_RETRY_PERIOD => return Err(error.into()),
            Err(_) => tokio::time::sleep(POLL_RETRY_DELAY).await,
        }
    }
}
