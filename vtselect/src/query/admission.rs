//! The places of queries that run. One that takes long gives its place to others, as long as few do.

use common::contract::{QueryContext, QueryError, WaitFor};
use common::tenancy::QueryPlace;
use metrics::{counter, gauge};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::AbortHandle;
use tokio::time::Instant;

/// Queries that run for longer are counted apart.
const LONG: Duration = Duration::from_secs(2);

/// As many places for queries as for those among them that take long.
pub(super) struct Admission {
    all: Arc<Semaphore>,
    long: Arc<Semaphore>,
    max_wait: Duration,
}

impl Admission {
    /// `most` of each kind. Who comes waits for a place for `max_wait` at most.
    pub(super) fn new(most: usize, max_wait: Duration) -> Self {
        let most = most.min(Semaphore::MAX_PERMITS);
        gauge!("vt_concurrent_select_capacity").set(most as f64);
        Self {
            all: Arc::new(Semaphore::new(most)),
            long: Arc::new(Semaphore::new(most)),
            max_wait,
        }
    }

    /// How long a query waits for its place.
    pub(super) fn patience(&self, query: &QueryContext) -> Duration {
        self.max_wait.min(query.remaining())
    }

    /// Waits for a place, at most `until` then. `tenants` is that among the queries of its tenant.
    pub(super) async fn take(
        &self,
        query: &QueryContext,
        tenants: Option<QueryPlace>,
        until: Instant,
    ) -> Result<Turn, QueryError> {
        let place = match self.all.clone().try_acquire_owned() {
            Ok(place) => place,
            Err(_) => self.wait(query, until).await?,
        };
        gauge!("vt_concurrent_select_current").increment(1.0);
        let long = self.long.clone();
        let leaving = tokio::spawn(async move {
            tokio::time::sleep(LONG).await;
            // Where too many take long, others wait.
            if let Ok(_long) = long.acquire_owned().await {
                drop(place);
                std::future::pending::<()>().await;
            }
        });
        Ok(Turn {
            place: leaving.abort_handle(),
            _tenants: tenants,
        })
    }

    async fn wait(&self, query: &QueryContext, until: Instant) -> Result<OwnedSemaphorePermit, QueryError> {
        counter!("vt_concurrent_select_limit_reached_total").increment(1);
        let since = Instant::now();
        let place = tokio::time::timeout_at(until, self.all.clone().acquire_owned()).await;
        query.usage().add_wait(WaitFor::Place, since.elapsed());
        match place {
            Ok(Ok(place)) => Ok(place),
            _ => {
                counter!("vt_concurrent_select_limit_timeout_total").increment(1);
                let most = self.max_wait.min(query.timeout());
                Err(QueryError::Overloaded(format!(
                    "the query timed out after {most:?} in the queue; see --search.maxConcurrentRequests and --search.maxQueueDuration"
                )))
            }
        }
    }
}

/// A query's place among the running ones.
pub struct Turn {
    /// The task that has it
    place: AbortHandle,
    _tenants: Option<QueryPlace>,
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.place.abort();
        gauge!("vt_concurrent_select_current").decrement(1.0);
    }
}
