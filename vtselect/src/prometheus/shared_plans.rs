//! Answers calls that ask the same at the same time at once: Grafana's service graph is eight queries over the same edges. Each call
//! still sees every span that was acknowledged before it came: it joins others that wait, and never a plan that has begun. So eight are
//! answered by two plans, of which the second finds in storage what the first one has computed.

use super::error::ApiError;
use common::query::Groups;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;

/// The plans that are asked now, by their text, each with the number of calls that ask it.
#[derive(Default)]
pub(super) struct SharedPlans(Mutex<HashMap<String, (usize, Arc<SharedPlan>)>>);

/// What came of a plan.
#[derive(Default)]
pub(super) struct Answered {
    pub(super) groups: Groups,
    /// Why something is left out, if anything is
    pub(super) partial_cause: Option<String>,
    /// Some numbers are those of a sample
    pub(super) estimated: bool,
    /// Some are of a thinned day
    pub(super) thinned: bool,
}

/// A plan that some calls ask.
#[derive(Default)]
struct SharedPlan {
    /// Held by the call whose answer others wait for
    turn: tokio::sync::Mutex<()>,
    /// What waits for the next turn
    next: Mutex<Arc<Batch>>,
}

/// Calls that get one answer.
#[derive(Default)]
struct Batch(Mutex<Option<Arc<Answered>>>);

impl SharedPlans {
    /// The answer to the plan of this text, which `ask` gets, unless another call does so from now on.
    ///
    /// # Errors
    /// That of `ask`. Others then ask for themselves.
    pub(super) async fn ask(
        &self,
        plan: String,
        ask: impl Future<Output = Result<Answered, ApiError>>,
    ) -> Result<Arc<Answered>, ApiError> {
        let call = WaitingCall::new(self, plan);
        let batch = call.plan.next.lock().clone();
        let _turn = call.plan.turn.lock().await;
        if let Some(answer) = batch.0.lock().clone() {
            return Ok(answer);
        }
        // Who comes from now on may know of newer spans.
        *call.plan.next.lock() = Arc::default();
        let answer = Arc::new(ask.await?);
        *batch.0.lock() = Some(answer.clone());
        Ok(answer)
    }
}

/// A call that asks a plan. The last one that leaves takes the plan with it.
struct WaitingCall<'t> {
    all: &'t SharedPlans,
    text: String,
    plan: Arc<SharedPlan>,
}

impl<'t> WaitingCall<'t> {
    fn new(all: &'t SharedPlans, text: String) -> Self {
        let mut plans = all.0.lock();
        let (calls, plan) = plans.entry(text.clone()).or_default();
        *calls += 1;
        let plan = plan.clone();
        Self { all, text, plan }
    }
}

impl Drop for WaitingCall<'_> {
    fn drop(&mut self) {
        let mut plans = self.all.0.lock();
        if let Some((calls, _)) = plans.get_mut(&self.text) {
            *calls -= 1;
            if *calls == 0 {
                plans.remove(&self.text);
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

    /// Calls that ask the same.
    #[derive(Clone)]
    struct Calls {
        shared_plans: Arc<SharedPlans>,
        asked: Arc<AtomicUsize>,
        answers: Arc<Semaphore>,
    }

    impl Calls {
        fn new() -> Self {
            Self {
                shared_plans: Arc::default(),
                asked: Arc::default(),
                answers: Arc::new(Semaphore::new(0)),
            }
        }

        fn call(&self) -> JoinHandle<Arc<Answered>> {
            let calls = self.clone();
            tokio::spawn(async move {
                let ask = async {
                    calls.asked.fetch_add(1, Ordering::Relaxed);
                    calls.answers.acquire().await.unwrap().forget();
                    Ok(Answered::default())
                };
                calls.shared_plans.ask("plan".to_owned(), ask).await.unwrap()
            })
        }

        /// Waits until so many calls are there.
        async fn are(&self, wanted: usize) {
            while self.shared_plans.0.lock().get("plan").map_or(0, |(calls, _)| *calls) != wanted {
                yield_now().await;
            }
        }

        async fn have_asked(&self) {
            while self.asked.load(Ordering::Relaxed) == 0 {
                yield_now().await;
            }
        }
    }

    #[tokio::test]
    async fn calls_that_wait_get_one_answer_and_no_earlier_one() {
        let calls = Calls::new();
        let first = calls.call();
        calls.have_asked().await;
        let others: Vec<_> = (0..7).map(|_| calls.call()).collect();
        calls.are(8).await;
        calls.answers.add_permits(8);
        first.await.unwrap();
        for other in others {
            other.await.unwrap();
        }
        assert_eq!(calls.asked.load(Ordering::Relaxed), 2);
        assert!(calls.shared_plans.0.lock().is_empty());
    }

    #[tokio::test]
    async fn a_call_that_leaves_takes_nothing_from_those_that_wait() {
        let calls = Calls::new();
        let first = calls.call();
        calls.have_asked().await;
        let (second, third) = (calls.call(), calls.call());
        calls.are(3).await;
        second.abort();
        calls.are(2).await;
        let fourth = calls.call();
        calls.are(3).await;
        calls.answers.add_permits(8);
        first.await.unwrap();
        assert!(Arc::ptr_eq(&third.await.unwrap(), &fourth.await.unwrap()));
        assert_eq!(calls.asked.load(Ordering::Relaxed), 2);
        assert!(calls.shared_plans.0.lock().is_empty());
    }

    #[tokio::test]
    async fn calls_ask_for_themselves_when_the_one_at_work_leaves() {
        let calls = Calls::new();
        let first = calls.call();
        calls.have_asked().await;
        let second = calls.call();
        calls.are(2).await;
        first.abort();
        calls.answers.add_permits(1);
        second.await.unwrap();
        assert!(calls.shared_plans.0.lock().is_empty());
    }
}
