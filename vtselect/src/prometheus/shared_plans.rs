//! Coalesces concurrent requests for the same plan. Grafana's service graph, for example, sends eight queries over the
//! same edges.
//!
//! Each request still sees every span that was acknowledged before it arrived, because it only joins other waiting
//! requests and never a plan that has already started. Eight requests are therefore served by two executions, of which
//! the second reuses what storage cached for the first.

use super::error::PromApiError;
use common_plan::contract::QueryCaveats;
use common_plan::query::AggregateGroups;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;

/// The plans in flight, keyed by their text, each with the number of requests that wait for it.
#[derive(Default)]
pub(super) struct SharedPlans(Mutex<HashMap<String, (usize, Arc<SharedPlan>)>>);

/// The result of a shared plan.
#[derive(Default)]
pub(super) struct SharedPlanResult {
    pub(super) groups: AggregateGroups,
    pub(super) caveats: QueryCaveats,
}

/// A plan that one or more requests wait for.
#[derive(Default)]
struct SharedPlan {
    /// Held by the request that is executing the plan.
    execution_lock: tokio::sync::Mutex<()>,
    /// The batch of requests that wait for the next execution.
    next_batch: Mutex<Arc<SharedPlanBatch>>,
}

/// The result slot of the requests that share one execution.
#[derive(Default)]
struct SharedPlanBatch(Mutex<Option<Arc<SharedPlanResult>>>);

impl SharedPlans {
    /// Returns the result of the plan with the key `plan`. Awaits `execute`, unless another request starts the same
    /// plan after this call began.
    ///
    /// # Errors
    /// Returns the error of `execute`. The other waiting requests then execute the plan themselves.
    pub(super) async fn get_or_execute(
        &self,
        plan: String,
        execute: impl Future<Output = Result<SharedPlanResult, PromApiError>>,
    ) -> Result<Arc<SharedPlanResult>, PromApiError> {
        let waiter = SharedPlanWaiter::new(self, plan);
        let batch = waiter.plan.next_batch.lock().clone();
        let _guard = waiter.plan.execution_lock.lock().await;
        if let Some(result) = batch.0.lock().clone() {
            return Ok(result);
        }
        // Requests that arrive from now on may expect newer spans, so they form a new batch.
        *waiter.plan.next_batch.lock() = Arc::default();
        let result = Arc::new(execute.await?);
        *batch.0.lock() = Some(result.clone());
        Ok(result)
    }
}

/// Registers a request as waiting for a plan. Dropping the last waiter removes the plan.
struct SharedPlanWaiter<'t> {
    registry: &'t SharedPlans,
    key: String,
    plan: Arc<SharedPlan>,
}

impl<'t> SharedPlanWaiter<'t> {
    fn new(registry: &'t SharedPlans, key: String) -> Self {
        let mut plans = registry.0.lock();
        let (waiters, plan) = plans.entry(key.clone()).or_default();
        *waiters += 1;
        let plan = plan.clone();
        Self { registry, key, plan }
    }
}

impl Drop for SharedPlanWaiter<'_> {
    fn drop(&mut self) {
        let mut plans = self.registry.0.lock();
        if let Some((waiters, _)) = plans.get_mut(&self.key) {
            *waiters -= 1;
            if *waiters == 0 {
                plans.remove(&self.key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use tokio::sync::Semaphore;
    use tokio::task::{JoinHandle, yield_now};

    /// Issues requests for the same plan.
    #[derive(Clone)]
    struct SharedPlanFixture {
        shared_plans: Arc<SharedPlans>,
        executions: Arc<AtomicUsize>,
        completions: Arc<Semaphore>,
    }

    impl SharedPlanFixture {
        fn new() -> Self {
            Self {
                shared_plans: Arc::default(),
                executions: Arc::default(),
                completions: Arc::new(Semaphore::new(0)),
            }
        }

        fn spawn_request(&self) -> JoinHandle<Arc<SharedPlanResult>> {
            let fixture = self.clone();
            tokio::spawn(async move {
                let execute = async {
                    fixture.executions.fetch_add(1, Ordering::Relaxed);
                    fixture.completions.acquire().await.unwrap().forget();
                    Ok(SharedPlanResult::default())
                };
                fixture
                    .shared_plans
                    .get_or_execute("plan".to_owned(), execute)
                    .await
                    .unwrap()
            })
        }

        /// Waits until exactly `expected` requests are registered.
        async fn wait_for_waiters(&self, expected: usize) {
            while self
                .shared_plans
                .0
                .lock()
                .get("plan")
                .map_or(0, |(waiters, _)| *waiters)
                != expected
            {
                yield_now().await;
            }
        }

        async fn wait_for_execution(&self) {
            while self.executions.load(Ordering::Relaxed) == 0 {
                yield_now().await;
            }
        }
    }

    #[tokio::test]
    async fn waiting_requests_share_one_new_execution() {
        let fixture = SharedPlanFixture::new();
        let first = fixture.spawn_request();
        fixture.wait_for_execution().await;
        let others: Vec<_> = (0..7).map(|_| fixture.spawn_request()).collect();
        fixture.wait_for_waiters(8).await;
        fixture.completions.add_permits(8);
        first.await.unwrap();
        for other in others {
            other.await.unwrap();
        }
        assert_eq!(fixture.executions.load(Ordering::Relaxed), 2);
        assert!(fixture.shared_plans.0.lock().is_empty());
    }

    #[tokio::test]
    async fn canceled_waiter_does_not_affect_other_waiters() {
        let fixture = SharedPlanFixture::new();
        let first = fixture.spawn_request();
        fixture.wait_for_execution().await;
        let second = fixture.spawn_request();
        let third = fixture.spawn_request();
        fixture.wait_for_waiters(3).await;
        second.abort();
        fixture.wait_for_waiters(2).await;
        let fourth = fixture.spawn_request();
        fixture.wait_for_waiters(3).await;
        fixture.completions.add_permits(8);
        first.await.unwrap();
        assert!(Arc::ptr_eq(&third.await.unwrap(), &fourth.await.unwrap()));
        assert_eq!(fixture.executions.load(Ordering::Relaxed), 2);
        assert!(fixture.shared_plans.0.lock().is_empty());
    }

    #[tokio::test]
    async fn waiter_executes_the_plan_if_the_executor_is_canceled() {
        let fixture = SharedPlanFixture::new();
        let first = fixture.spawn_request();
        fixture.wait_for_execution().await;
        let second = fixture.spawn_request();
        fixture.wait_for_waiters(2).await;
        first.abort();
        fixture.completions.add_permits(1);
        second.await.unwrap();
        assert!(fixture.shared_plans.0.lock().is_empty());
    }
}
