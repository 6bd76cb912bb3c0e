//! Retries of requests that fail for a reason that may pass. Each attempt includes three quick retries of the HTTP client.

use super::Client;
use crate::bucket::error::BucketError;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const FIRST_PAUSE: Duration = Duration::from_millis(200);
const LONGEST_PAUSE: Duration = Duration::from_secs(4);

/// A transfer is reported as failing once one of its requests has been retried for this long.
const REPORT_AFTER: Duration = Duration::from_secs(3);

/// For how long a client retries a request.
#[derive(Clone, Copy, Debug)]
pub(in crate::bucket) enum Retries {
    /// One attempt, for health checks
    None,
    /// For `--bucket.timeout`, or for this long if that is shorter
    Query(Duration),
    /// For `--bucket.retryPeriod`: a request that is given up makes the whole transfer start again
    Transfer,
}

/// What the requests of all clones of a client have found.
#[derive(Default)]
pub(super) struct Health {
    /// When the current series of failures began, and its latest error. Any response ends the series
    failing: Mutex<Option<(Instant, BucketError)>>,
    /// The latest error of a transfer that is still retrying. Other requests may succeed meanwhile
    retrying: Mutex<Option<BucketError>>,
}

impl Health {
    pub(super) fn record<T>(&self, outcome: &Result<T, BucketError>) {
        let mut failing = self.failing.lock();
        *failing = match outcome {
            Err(error @ BucketError::Request { .. }) => {
                let since = failing.as_ref().map_or_else(Instant::now, |(since, _)| *since);
                Some((since, error.clone()))
            }
            _ => None,
        };
    }

    fn failing_for(&self) -> Duration {
        let failing = self.failing.lock();
        failing.as_ref().map_or(Duration::ZERO, |(since, _)| since.elapsed())
    }
}

/// Reports a transfer's error until it is dropped.
struct RetryReport<'h>(&'h Health);

impl Drop for RetryReport<'_> {
    fn drop(&mut self) {
        *self.0.retrying.lock() = None;
    }
}

impl Client {
    /// The same client with another retry policy.
    pub(in crate::bucket) fn with_retries(&self, retries: Retries) -> Self {
        Self {
            retries,
            ..self.clone()
        }
    }

    /// The error of the latest request, if it failed.
    pub(in crate::bucket) fn last_error(&self) -> Option<BucketError> {
        self.health.failing.lock().as_ref().map(|(_, error)| error.clone())
    }

    /// The error of a transfer that has been retrying for some seconds.
    pub(in crate::bucket) fn retried_error(&self) -> Option<BucketError> {
        self.health.retrying.lock().clone()
    }

    /// Repeats an attempt by the client's policy. The attempt must be idempotent.
    pub(super) async fn retried<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, BucketError>
    where
        F: Future<Output = Result<T, BucketError>>,
    {
        let started = Instant::now();
        let mut pause = FIRST_PAUSE;
        let mut report = None;
        let mut outcome = attempt().await;
        loop {
            let error = match outcome {
                Err(error) if error.is_transient() => error,
                outcome => return outcome,
            };
            let time_left = self.time_left(started.elapsed());
            if time_left <= pause {
                return Err(error);
            }
            let is_transfer = matches!(self.retries, Retries::Transfer);
            if is_transfer && started.elapsed() >= REPORT_AFTER {
                *self.health.retrying.lock() = Some(error.clone());
                report.get_or_insert_with(|| {
                    tracing::warn!(%error, "a request to the bucket keeps failing; retrying for --bucket.retryPeriod");
                    RetryReport(&self.health)
                });
            }
            sleep(pause).await;
            outcome = if is_transfer {
                // Never abandoned: a write must not reach the bucket after its caller has cleaned up.
                attempt().await
            } else {
                timeout(time_left - pause, attempt()).await.unwrap_or(Err(error))
            };
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }

    fn time_left(&self, elapsed: Duration) -> Duration {
        match self.retries {
            Retries::None => Duration::ZERO,
            Retries::Transfer => self.retry_period.saturating_sub(elapsed),
            // During an outage only the first queries wait. Later ones would only hold the places of queries that can succeed.
            Retries::Query(limit) => {
                let waited = elapsed.max(self.health.failing_for());
                limit.min(self.timeout).saturating_sub(waited)
            }
        }
    }
}
