//! Requests that take longer than their senders wait. They count as overload, like those that time out in a queue.
//!
//! Dropping a request ends its waits and its remaining slices. Parts that are already queued for storage nodes are still
//! sent, and a retry is deduplicated against them.

use super::AdmissionController;
use crate::error::InsertError;
use axum::http::HeaderMap;
use metrics::Counter;
use std::time::Duration;
use tokio::time::Instant;

/// The response is sent this fraction of the timeout early, so that it arrives in time.
const RESPONSE_MARGIN_DIVISOR: u32 = 10;
/// A sender that leaves sooner than this has not timed out: it has probably exited.
const MIN_SENDER_TIMEOUT: Duration = Duration::from_secs(1);

/// Parses `grpc-timeout`, which is a number followed by a unit. Returns `None` if it is absent or invalid.
pub(crate) fn grpc_timeout(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get("grpc-timeout")?.to_str().ok()?;
    let (count, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let unit = match unit {
        "H" => Duration::from_secs(3_600),
        "M" => Duration::from_secs(60),
        "S" => Duration::from_secs(1),
        "m" => Duration::from_millis(1),
        "u" => Duration::from_micros(1),
        "n" => Duration::from_nanos(1),
        _ => return None,
    };
    unit.checked_mul(count.parse().ok()?)
}

/// Counts a request that is dropped before it has a response, which happens when its sender disconnects.
struct AbandonmentGuard<'a> {
    /// `None` once the request has a response.
    counter: Option<&'a Counter>,
    started: Instant,
}

impl Drop for AbandonmentGuard<'_> {
    fn drop(&mut self) {
        if let Some(counter) = self.counter
            && self.started.elapsed() >= MIN_SENDER_TIMEOUT
        {
            counter.increment(1);
        }
    }
}

impl AdmissionController {
    /// Runs a request for as long as its sender waits. If the sender has stated a timeout, it is told to retry shortly
    /// before that ends.
    pub(crate) async fn while_sender_waits<T>(
        &self,
        timeout: Option<Duration>,
        request: impl Future<Output = Result<T, InsertError>>,
    ) -> Result<T, InsertError> {
        let mut guard = AbandonmentGuard {
            counter: Some(&self.queue.limit_timeout),
            started: Instant::now(),
        };
        let outcome = match timeout {
            None => request.await,
            Some(timeout) => {
                let timed = tokio::time::timeout(timeout - timeout / RESPONSE_MARGIN_DIVISOR, request).await;
                timed.unwrap_or_else(|_| {
                    Err(self
                        .queue
                        .reject(&format!("not stored within the sender's timeout of {timeout:.1?}")))
                })
            }
        };
        guard.counter = None;
        outcome
    }
}
