//! `vtctl prepare-stop`: asks a storage node for the permission to stop it, until it is granted.

use crate::CliError;
use crate::connection::NodeHttpClient;
use crate::escaped_output::print_status;
use crate::requests::{self, NodeRequestError};
use std::time::{Duration, Instant};

/// Nodes that ask at the same moment may all be refused, so each waits for a random time. Its limit grows with the wait,
/// in case there are many.
const MIN_DELAY_LIMIT: Duration = Duration::from_secs(2);
const MAX_DELAY_LIMIT: Duration = Duration::from_secs(20);

/// Returns the node's response. Prints the reasons for waiting to the standard error.
pub(crate) async fn run(client: &NodeHttpClient, addrs: &[String], wait: Duration) -> Result<String, CliError> {
    if addrs.len() > 1 {
        return Err(CliError::NeedsOneNode);
    }
    let started = Instant::now();
    let mut printed = String::new();
    loop {
        let reason = match requests::post(client, addrs, "/cluster/prepare_stop", "").await {
            Err(NodeRequestError::Rejected {
                status: 503, message, ..
            }) if started.elapsed() < wait => message,
            Err(NodeRequestError::OutcomeUnknown(error)) if started.elapsed() < wait => error.to_string(),
            outcome => return Ok(outcome?),
        };
        if reason != printed {
            print_status(&format!("Waiting: {reason}"));
            printed = reason;
        }
        let limit = (started.elapsed() / 4).clamp(MIN_DELAY_LIMIT, MAX_DELAY_LIMIT);
        let delay = rand::random::<u64>() % limit.as_millis() as u64;
        tokio::time::sleep(Duration::from_millis(delay)).await;
    }
}
