//! One request of any query API, from its turn to its end. However it ends, it ends here: its plans are cancelled unless it was
//! answered, and it is logged if it was slow.

use super::admission::Turn;
use super::keepers::Keepers;
use crate::genai::Prices;
use common::contract::{AnswerStream, CancelOnDrop, PartialMark, QueryContext, QueryError, SpanSource, collect};
use common::ids::{TenantId, TraceId};
use common::query::{Answer, Plan, ScanStats};
use common::running::AtWork;
use common::schedule::WorkPool;
use futures::TryStreamExt as _;
use metrics::counter;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Runs the plans of one request, which share its turn, its deadline and its memory. Keep it until the answer is written, and say
/// [`Self::answered`] then: dropped without that, it has failed or lost its client.
pub struct QuerySession {
    pub(super) source: Arc<dyn SpanSource>,
    pub(super) pool: Arc<WorkPool>,
    pub(super) tenant: TenantId,
    pub(super) hides_scans: bool,
    pub(super) context: QueryContext,
    pub(super) at_work: Arc<AtWork>,
    /// It is logged if it takes longer; never where this is zero
    pub(super) slow: Duration,
    pub(super) prices: Arc<Prices>,
    pub(super) keepers: Option<Arc<Keepers>>,
    pub(super) turn: Option<Turn>,
    pub(super) is_answered: AtomicBool,
}

impl Drop for QuerySession {
    fn drop(&mut self) {
        let failed = !*self.is_answered.get_mut();
        if failed {
            self.context.cancel();
        }
        if self.is_partial() {
            counter!("vt_partial_responses_total").increment(1);
        }
        // Without a turn it was refused, which is counted apart, or it is endless, and so long by its nature.
        if self.turn.is_some() && !self.slow.is_zero() && self.context.elapsed() > self.slow {
            counter!("vt_slow_queries_total").increment(1);
            self.at_work.log_as_slow(failed);
        }
    }
}

/// The answer without its numbers on what was scanned, if these are hidden.
fn shown(mut answer: Answer, hides_scans: bool) -> Answer {
    match &mut answer {
        _ if !hides_scans => {}
        Answer::Traces { stats, .. }
        | Answer::Calls { stats, .. }
        | Answer::Rows { stats, .. }
        | Answer::Groups { stats, .. }
        | Answer::Columns { stats, .. }
        | Answer::Summaries { stats, .. } => *stats = ScanStats::default(),
        Answer::Services(_) | Answer::Operations(_) | Answer::AttributeNames(_) => {}
    }
    answer
}

impl QuerySession {
    /// Whether answers come without their [`ScanStats`]. Tenants share blocks: that a filter does not rule one out would tell who may
    /// see only some tenants that another one has the value.
    pub fn hides_scans(&self) -> bool {
        self.hides_scans
    }

    /// The limits that all plans of the request share.
    pub fn context(&self) -> &QueryContext {
        &self.context
    }

    /// The prices of models when the request began. All of its plans compute with them.
    pub fn prices(&self) -> Arc<Prices> {
        self.prices.clone()
    }

    /// See [`Keepers::why_missing`].
    pub async fn why_missing(&self, trace: TraceId) -> Option<String> {
        self.keepers.as_ref()?.why_missing(trace).await
    }

    /// Whether what was answered so far leaves something out that could not be reached.
    pub fn is_partial(&self) -> bool {
        self.context.is_partial()
    }

    /// Whether the result is partial so far, and why.
    pub fn partial(&self) -> &PartialMark {
        self.context.partial()
    }

    /// The parts of the answer to one plan. Dropping them ends this plan only.
    pub async fn parts(&self, mut plan: Plan) -> Result<AnswerStream, QueryError> {
        self.prices.apply(&mut plan);
        let parts = self.source.query(plan, self.context.part()).await;
        let parts = parts.inspect_err(|error| self.at_work.log_failure(error))?;
        let (at_work, hides_scans) = (self.at_work.clone(), self.hides_scans);
        let parts = parts.map_ok(move |part| shown(part, hides_scans));
        Ok(Box::pin(parts.inspect_err(move |error| at_work.log_failure(error))))
    }

    /// The whole answer to one plan.
    pub async fn whole(&self, mut plan: Plan) -> Result<Answer, QueryError> {
        self.prices.apply(&mut plan);
        let answer = tokio::select! {
            answer = collect(&*self.source, plan, self.context.part()) => answer,
            ended = self.context.ended() => Err(ended),
        };
        let answer = answer.map(|answer| shown(answer, self.hides_scans));
        answer.inspect_err(|error| self.at_work.log_failure(error))
    }

    /// Does what takes long, such as computing with an answer, on the threads that queries share. See [`common::schedule`] on
    /// how it is written.
    ///
    /// # Errors
    /// That of `work`, and once the request is cancelled or late.
    pub async fn work<T, E>(&self, work: impl FnOnce(&QueryContext) -> Result<T, E> + Send + 'static) -> Result<T, E>
    where
        T: Send + 'static,
        E: From<QueryError> + Send + 'static,
    {
        let context = self.context.clone();
        let done = self.pool.done(self.tenant, &self.context, move || work(&context));
        tokio::select! {
            biased;
            done = done => done?,
            // The client need not wait until the work has noticed it.
            ended = self.context.ended() => Err(ended.into()),
        }
    }

    /// Notes that the request has its answer.
    pub fn answered(&self) {
        self.is_answered.store(true, Ordering::Relaxed);
    }

    /// For a session that is handed to a thread, which keeps it although the client has gone: what waits for the client holds this
    /// in its place.
    pub fn cancel_with_client(&self) -> CancelOnDrop {
        self.context.cancel_on_drop()
    }
}
