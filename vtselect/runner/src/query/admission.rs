//! Admission control: limits the number of concurrent queries. A long-running query moves to a separate pool of permits
//! if that has capacity, which frees its original permit for other queries. Tenants take turns in both pools.

use common_base::fair_semaphore::{FairPermits, FairSemaphore};
use common_model::ids::TenantId;
use common_plan::contract::{QueryContext, QueryError, QueryWaitReason};
use common_server::tenancy::TenantQueryPermit;
use metrics::{counter, gauge};
use std::time::Duration;
use tokio::task::AbortHandle;
use tokio::time::Instant;

/// Queries that run longer than this count against the limit for long queries.
const LONG_QUERY_THRESHOLD: Duration = Duration::from_secs(2);

/// Two equally sized pools of concurrency permits: one for new queries and one for long-running queries.
pub(super) struct QueryAdmission {
    permits: FairSemaphore<TenantId>,
    long_query_permits: FairSemaphore<TenantId>,
    max_wait: Duration,
}

impl QueryAdmission {
    /// Each pool has `max_concurrent` permits. A query waits at most `max_wait` for one.
    pub(super) fn new(max_concurrent: usize, max_wait: Duration) -> Self {
        gauge!("vt_concurrent_select_capacity").set(max_concurrent as f64);
        Self {
            permits: FairSemaphore::new(max_concurrent),
            long_query_permits: FairSemaphore::new(max_concurrent),
            max_wait,
        }
    }

    /// Returns how long a query may wait for a permit.
    pub(super) fn queue_timeout(&self, context: &QueryContext) -> Duration {
        self.max_wait.min(context.remaining())
    }

    /// Waits for a permit until `deadline`. `tenant_permits` are those under the concurrency limits of its tenants.
    pub(super) async fn acquire(
        &self,
        tenant: TenantId,
        context: &QueryContext,
        tenant_permits: Vec<TenantQueryPermit>,
        deadline: Instant,
    ) -> Result<AdmissionPermit, QueryError> {
        let mut permit = self.permits.new_request(tenant);
        if !permit.try_add(1) {
            self.wait(&mut permit, context, deadline).await?;
        }
        gauge!("vt_concurrent_select_current").increment(1.0);
        let long_query_permits = self.long_query_permits.clone();
        let holder = tokio::spawn(async move {
            tokio::time::sleep(LONG_QUERY_THRESHOLD).await;
            // If the pool for long queries is full, keep the original permit, so that new queries wait.
            let _long_query_permit = long_query_permits.acquire(tenant).await;
            drop(permit);
            std::future::pending::<()>().await;
        });
        Ok(AdmissionPermit {
            holder_task: holder.abort_handle(),
            _tenant_permits: tenant_permits,
        })
    }

    async fn wait(
        &self,
        permit: &mut FairPermits<TenantId>,
        context: &QueryContext,
        deadline: Instant,
    ) -> Result<(), QueryError> {
        counter!("vt_concurrent_select_limit_reached_total").increment(1);
        let started = Instant::now();
        let outcome = tokio::time::timeout_at(deadline, permit.add(1)).await;
        context.usage().add_wait(QueryWaitReason::Admission, started.elapsed());
        match outcome {
            Ok(()) => Ok(()),
            Err(_) => {
                counter!("vt_concurrent_select_limit_timeout_total").increment(1);
                let waited = self.max_wait.min(context.timeout());
                Err(QueryError::Overloaded(format!(
                    "the query timed out after {waited:?} in the queue; see --search.maxConcurrentRequests and --search.maxQueueDuration"
                )))
            }
        }
    }
}

/// Permission for one query to run. Dropping it releases the concurrency permits.
pub struct AdmissionPermit {
    /// The task that holds the semaphore permit.
    holder_task: AbortHandle,
    _tenant_permits: Vec<TenantQueryPermit>,
}

impl Drop for AdmissionPermit {
    fn drop(&mut self) {
        self.holder_task.abort();
        gauge!("vt_concurrent_select_current").decrement(1.0);
    }
}
