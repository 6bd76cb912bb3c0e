//! Sends queued requests, oldest first and one at a time, so that the samples of a series stay in order.

use super::error::RemoteWriteError;
use super::queue::RemoteWriteQueue;
use super::rules::RemoteWriteRules;
use crate::http_client::{HttpEndpoint, PostOutcome, parse_http_url};
use bytes::Bytes;
use common_base::backoff::Backoff;
use common_base::reload::HotReloaded;
use metrics::counter;
use std::sync::Arc;
use std::time::Duration;

/// Timeout of one HTTP request.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Initial and maximum backoff after a failure.
const INITIAL_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(60);

/// Sends the requests in the queue to the remote write server.
pub(super) struct RemoteWriteSender {
    endpoint: HttpEndpoint,
    rules: HotReloaded<RemoteWriteRules>,
    queue: Arc<RemoteWriteQueue>,
}

impl RemoteWriteSender {
    /// Creates a sender for `url`.
    ///
    /// # Errors
    /// Fails if the URL is invalid or does not use HTTP or HTTPS.
    pub(super) fn new(
        url: &str,
        rules: impl Into<HotReloaded<RemoteWriteRules>>,
        queue: Arc<RemoteWriteQueue>,
    ) -> Result<Self, RemoteWriteError> {
        Ok(Self {
            endpoint: HttpEndpoint::new(parse_http_url(url)?, "--remoteWrite.url", REQUEST_TIMEOUT)?,
            rules: rules.into(),
            queue,
        })
    }

    /// Sends requests until the process exits.
    pub(super) async fn run(self) {
        loop {
            if let Err(error) = self.send_oldest().await {
                tracing::error!(%error, "cannot read the remote write queue");
                tokio::time::sleep(MAX_BACKOFF).await;
            }
        }
    }

    /// Sends the oldest request, and retries until it is accepted, rejected or no longer queued.
    async fn send_oldest(&self) -> std::io::Result<()> {
        let (name, request) = self.queue.peek_oldest().await?;
        let request = Bytes::from(request);
        let mut backoff = Backoff::new(INITIAL_BACKOFF, MAX_BACKOFF);
        while self.queue.contains(&name) {
            match self.send(request.clone()).await {
                PostOutcome::Accepted => {
                    counter!("vt_remote_write_requests_total", "outcome" => "taken").increment(1);
                    return self.queue.remove(&name);
                }
                PostOutcome::Rejected(error) => {
                    counter!("vt_remote_write_requests_total", "outcome" => "refused").increment(1);
                    counter!("vt_remote_write_dropped_requests_total").increment(1);
                    tracing::error!(%error, url = self.endpoint.redacted_url(), "the remote write server rejected samples; dropping them");
                    return self.queue.remove(&name);
                }
                PostOutcome::Retry(error, retry_after) => {
                    counter!("vt_remote_write_requests_total", "outcome" => "failed").increment(1);
                    if backoff.delay() == INITIAL_BACKOFF {
                        tracing::warn!(%error, url = self.endpoint.redacted_url(), "cannot send remote write samples; they stay in the queue");
                    }
                    tokio::time::sleep(backoff.next_delay().max(retry_after)).await;
                }
            }
        }
        Ok(())
    }

    /// Sends a request once.
    pub(super) async fn send(&self, body: Bytes) -> PostOutcome {
        let fixed = [
            ("Content-Type", "application/x-protobuf"),
            ("Content-Encoding", "snappy"),
            ("X-Prometheus-Remote-Write-Version", "0.1.0"),
        ];
        let mut headers = Vec::from(fixed.map(|(name, value)| (name.to_owned(), value.to_owned())));
        headers.extend(self.rules.load().headers.clone());
        self.endpoint.post(&headers, body).await
    }
}
