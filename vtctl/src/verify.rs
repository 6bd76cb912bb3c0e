//! `vtctl verify`: starts a comparison of all replicas, and waits for its result.

use crate::CliError;
use crate::connection::NodeHttpClient;
use crate::escaped_output::print_status;
use crate::requests::{self, NodeRequestError};
use common_server::api::verification::{VerificationInfo, VerifyResponse};
use serde::Deserialize;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A comparison can take hours, so the command outlasts a restart of the node that it asks.
const MAX_SILENCE: Duration = Duration::from_secs(120);

#[derive(Deserialize)]
struct StatusWithVerification {
    verification: VerificationInfo,
}

/// Returns the result of a round that began after the call. Prints the progress to the standard error.
pub(crate) async fn run(client: &NodeHttpClient, addrs: &[String]) -> Result<VerificationInfo, CliError> {
    let requested: VerifyResponse = serde_json::from_str(&requests::post(client, addrs, "/cluster/verify", "").await?)?;
    let mut printed = None;
    let mut last_response = Instant::now();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let body = match requests::get(client, addrs, "/cluster/status").await {
            Ok(body) => body,
            Err(error @ NodeRequestError::Rejected { status: 400..500, .. }) => return Err(error.into()),
            Err(_) if last_response.elapsed() < MAX_SILENCE => continue,
            Err(error) => return Err(error.into()),
        };
        last_response = Instant::now();
        let info = serde_json::from_str::<StatusWithVerification>(&body)?.verification;
        if info.round >= requested.round {
            // Any progress is that of the next round.
            return Ok(VerificationInfo { progress: None, ..info });
        }
        if let Some(progress) = info.progress.filter(|progress| Some(progress) != printed.as_ref()) {
            print_status(&progress);
            printed = Some(progress);
        }
    }
}

/// Describes what is still wrong after a round, if anything.
pub(crate) fn failure(info: &VerificationInfo) -> Option<&'static str> {
    if !info.differing_days.is_empty() {
        Some("some replicas still differ: see VtReplicasDiffer in docs/runbooks.md")
    } else if info.slots_with_duplicates > 0 {
        Some("some spans are stored twice until rebalancing has ended: `vtctl transfers` shows its progress")
    } else {
        None
    }
}
