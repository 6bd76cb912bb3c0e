//! The first part of the dry run of `vtctl take-over`: waits for a restore, and reports its outcome on every node.

use crate::connection::NodeHttpClient;
use crate::escaped_output::print_status;
use crate::requests::{self, DEFAULT_TIMEOUT, NodeRequestError};
use futures::future::join_all;
use serde::Deserialize;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const STATUS_PATH: &str = "/cluster/status";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long a node may refuse connections, because `systemctl start` returns before it listens.
const STARTUP_LIMIT: Duration = Duration::from_secs(3);
/// How long a node may stay silent. It listens during the download, but responds only afterwards.
const DOWNLOAD_LIMIT: Duration = Duration::from_secs(24 * 3_600);
/// How long a node that has responded may wait for the others. One of them may be gone for good.
const CLUSTER_LIMIT: Duration = Duration::from_secs(600);

const CHANGES_TO_REPEAT: &str = "Before the takeover, repeat what you did after the backup, if anything: changes to \
    retention, quotas and downsampling rules, erasures by a filter, and withdrawals of erasures.";

#[derive(Debug, thiserror::Error)]
enum RestoreCheckError {
    #[error(transparent)]
    Request(#[from] NodeRequestError),
    #[error("unexpected response: {0}")]
    InvalidResponse(#[from] serde_json::Error),
}

/// The relevant fields in the status of a `vtsingle` or a storage node.
#[derive(Default, Deserialize)]
#[serde(default)]
struct NodeStatus {
    restore: Option<String>,
    /// Only a `vtsingle` has it.
    healthy: Option<bool>,
    fully_replicated: Option<bool>,
    lost_slots: Option<usize>,
    reasons: Vec<String>,
    warnings: Vec<String>,
}

#[derive(Deserialize)]
struct MemberList {
    members: Vec<ListedMember>,
}

#[derive(Deserialize)]
struct ListedMember {
    addr: String,
    live: bool,
}

impl NodeStatus {
    /// Rebalancing does not count, because the backup may have been made while it was paused.
    fn has_all_replicas(&self) -> bool {
        self.fully_replicated == Some(true)
    }

    /// True if waiting may improve the result of a restore.
    fn is_settling(&self) -> bool {
        let is_restored_cluster = self.restore.is_some() && self.healthy.is_none();
        is_restored_cluster && !self.has_all_replicas() && self.lost_slots.unwrap_or(0) == 0
    }

    fn describe_restore(&self) -> &str {
        self.restore.as_deref().unwrap_or("has no record of a restore")
    }

    fn describe_health(&self) -> String {
        let reasons = self.reasons.join("; ");
        match self.healthy {
            Some(true) => "The node is healthy.".to_owned(),
            Some(false) => format!("Warning: the node is not healthy: {reasons}"),
            None if self.has_all_replicas() => "Every span has all its replicas.".to_owned(),
            None => format!("Warning: the cluster is not in sync: {reasons}"),
        }
    }
}

/// Returns the report. It never fails, so that the rest of the dry run does not depend on the status.
pub(crate) async fn run(client: &NodeHttpClient, addrs: &[String]) -> String {
    let checked = async {
        let status = wait_for_restore(client, addrs).await?;
        describe_deployment(client, addrs, &status).await
    };
    match checked.await {
        Ok(lines) => lines.join("\n"),
        Err(error) => format!("Warning: cannot check the restore: {error}"),
    }
}

async fn fetch_status(client: &NodeHttpClient, addrs: &[String]) -> Result<NodeStatus, RestoreCheckError> {
    Ok(serde_json::from_str(&requests::get(client, addrs, STATUS_PATH).await?)?)
}

/// Returns the status once the restore has finished, or the last outcome once waiting is pointless.
async fn wait_for_restore(client: &NodeHttpClient, addrs: &[String]) -> Result<NodeStatus, RestoreCheckError> {
    let started = Instant::now();
    let mut first_response = None;
    let mut reported = String::new();
    loop {
        let sent = Instant::now();
        let outcome = fetch_status(client, addrs).await;
        let mut may_wait_for_cluster = || first_response.get_or_insert(sent).elapsed() < CLUSTER_LIMIT;
        let reason = match &outcome {
            Ok(status) if status.is_settling() && may_wait_for_cluster() => {
                format!("the cluster is not in sync: {}", status.reasons.join("; "))
            }
            Err(RestoreCheckError::Request(NodeRequestError::Rejected {
                status: 503, message, ..
            })) if may_wait_for_cluster() => message.clone(),
            Err(RestoreCheckError::Request(
                NodeRequestError::Unreachable { addr, .. } | NodeRequestError::NoResponse { addr, .. },
            )) => {
                // A node whose restore has failed exits, so requests fail before their timeout.
                let has_timed_out = sent.elapsed() >= DEFAULT_TIMEOUT;
                let limit = if has_timed_out { DOWNLOAD_LIMIT } else { STARTUP_LIMIT };
                if started.elapsed() >= limit {
                    return outcome;
                }
                if has_timed_out {
                    format!("{addr} does not respond yet. If it is downloading a backup, its log shows the progress")
                } else {
                    format!("cannot connect to {addr} yet")
                }
            }
            _ => return outcome,
        };
        if reason != reported {
            print_status(&format!("Waiting: {reason}"));
            reported = reason;
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn describe_deployment(
    client: &NodeHttpClient,
    addrs: &[String],
    status: &NodeStatus,
) -> Result<Vec<String>, RestoreCheckError> {
    let mut lines = Vec::new();
    if status.healthy.is_some() {
        lines.push(format!("This node: {}", status.describe_restore()));
    } else {
        let list: MemberList = serde_json::from_str(&requests::get(client, addrs, "/cluster/members").await?)?;
        let members = list.members.iter();
        let described = join_all(members.map(|member| describe_member(client, member, &status.warnings))).await;
        lines.extend(described.into_iter().flatten());
    }
    lines.push(status.describe_health());
    lines.extend(status.warnings.iter().map(|warning| format!("Warning: {warning}")));
    if status.restore.is_some() {
        lines.push(CHANGES_TO_REPEAT.to_owned());
    }
    Ok(lines)
}

/// Returns the outcome of a member's restore, and its warnings that are not among `known_warnings`.
async fn describe_member(client: &NodeHttpClient, member: &ListedMember, known_warnings: &[String]) -> Vec<String> {
    let addr = &member.addr;
    // A member that has not run since the restore still has an address of the original.
    if !member.live {
        return vec![format!("Warning: {addr} is not running")];
    }
    let status = match fetch_status(client, &[client.member_addr(addr)]).await {
        Ok(status) => status,
        Err(error) => return vec![format!("Warning: cannot check the restore of {addr}: {error}")],
    };
    let mut lines = vec![format!("{addr}: {}", status.describe_restore())];
    let warnings = status
        .warnings
        .iter()
        .filter(|warning| !known_warnings.contains(warning));
    lines.extend(warnings.map(|warning| format!("Warning: {addr}: {warning}")));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn parse(status: Value) -> NodeStatus {
        serde_json::from_value(status).unwrap()
    }

    #[test]
    fn only_a_restored_cluster_that_can_get_in_sync_is_awaited() {
        assert!(parse(json!({"restore": "r", "fully_replicated": null, "lost_slots": null})).is_settling());
        assert!(parse(json!({"restore": "r", "fully_replicated": false, "lost_slots": 0})).is_settling());
        for settled in [
            json!({"restore": "r", "fully_replicated": true, "in_sync": false}),
            json!({"restore": "r", "fully_replicated": false, "lost_slots": 3}),
            json!({"restore": "r", "healthy": false}),
            json!({"fully_replicated": false}),
        ] {
            assert!(!parse(settled.clone()).is_settling(), "{settled}");
        }
    }

    #[test]
    fn faults_are_reported_with_their_reasons() {
        for faulty in [
            json!({"healthy": false, "reasons": ["a", "b"]}),
            json!({"fully_replicated": false, "reasons": ["a", "b"]}),
        ] {
            let line = parse(faulty).describe_health();
            assert!(line.starts_with("Warning: ") && line.ends_with("a; b"), "{line}");
        }
    }
}
