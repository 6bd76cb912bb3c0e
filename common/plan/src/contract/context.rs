//! Per-query state: deadline, cancellation, memory budget, and the caveats of the result.

use super::memory::QueryMemory;
use super::{
    CostMeter, Estimate, PlanHints, PlanOptions, QueryCaveats, QueryError, QueryMemoryPool, QueryUsage,
    RollupRowCounter, TraceSizeLimit,
};
use common_model::span::sampling::{SamplingRules, SamplingSigns, SamplingWeight};
use common_model::span::{Span, weight};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// A search returns a trace of up to this size whole, so that one trace cannot make the response unusable.
const MAX_SEARCH_TRACE_BYTES: usize = 24 << 20;

/// The state behind a `QueryContext`.
#[derive(Debug)]
struct QueryContextInner {
    started: Instant,
    timeout: Duration,
    /// True once the deadline no longer applies.
    is_streaming: AtomicBool,
    cancelled: AtomicBool,
    /// Set if the server has stopped the query to relieve an overload.
    overload_reason: OnceLock<&'static str>,
    /// Notified when the query is cancelled.
    on_cancel: Notify,
    memory: QueryMemory,
    /// Cluster state version that the query started with; 0 if it is not set.
    first_version: AtomicU64,
    caveats: QueryCaveats,
    rollup_rows: RollupRowCounter,
    usage: QueryUsage,
    cost: CostMeter,
    /// The parent of a child context. It accounts the memory, and cancelling it cancels its children.
    parent: Option<QueryContext>,
    /// True for an [auxiliary](QueryContext::auxiliary) child.
    is_auxiliary: bool,
}

impl QueryContextInner {
    fn new(started: Instant, timeout: Duration, memory: QueryMemory) -> Self {
        Self {
            started,
            timeout,
            is_streaming: AtomicBool::new(false),
            cancelled: AtomicBool::new(false),
            overload_reason: OnceLock::new(),
            on_cancel: Notify::new(),
            memory,
            first_version: AtomicU64::new(0),
            caveats: QueryCaveats::default(),
            rollup_rows: RollupRowCounter::default(),
            usage: QueryUsage::default(),
            cost: CostMeter::default(),
            parent: None,
            is_auxiliary: false,
        }
    }

    fn check(&self) -> Result<(), QueryError> {
        if let Some(reason) = self.overload_reason.get() {
            Err(QueryError::Overloaded((*reason).to_owned()))
        } else if self.cancelled.load(Ordering::Relaxed) {
            Err(QueryError::Cancelled)
        } else if self.started.elapsed() > self.timeout {
            Err(QueryError::DeadlineExceeded(self.timeout))
        } else {
            Ok(())
        }
    }
}

/// The limits and state shared by all work on one query, and the options of one of its plans. Cheap to clone.
#[derive(Clone, Debug)]
pub struct QueryContext {
    inner: Arc<QueryContextInner>,
    scope: Option<Arc<MemoryScope>>,
    options: PlanOptions,
}

/// The memory that was reserved through a [scoped](QueryContext::scoped) context and not released yet.
#[derive(Debug)]
struct MemoryScope {
    outer: QueryContext,
    bytes: AtomicUsize,
}

impl MemoryScope {
    fn reserve(&self, bytes: usize, activity: &'static str) -> Result<(), QueryError> {
        // A rejected reservation counts against the query too, so it is recorded first.
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.outer.reserve(bytes, activity)
    }

    fn release(&self, bytes: usize) {
        let subtract = |held: usize| Some(held.saturating_sub(bytes));
        if let Ok(held) = self.bytes.fetch_update(Ordering::Relaxed, Ordering::Relaxed, subtract) {
            self.outer.release(held.min(bytes));
        }
    }
}

impl Drop for MemoryScope {
    fn drop(&mut self) {
        self.release(usize::MAX);
    }
}

impl QueryContext {
    /// Creates a context for a query that must finish within `timeout` and hold at most `memory_limit` bytes at a time.
    pub fn new(timeout: Duration, memory_limit: usize) -> Self {
        let memory = QueryMemory::new(memory_limit, None);
        Self::from_limits(timeout, memory)
    }

    /// Like `new`, but takes memory from the pool shared by all queries. The limit is the smaller of `memory_limit` and
    /// the pool's per-query limit.
    pub fn with_memory_pool(timeout: Duration, memory_limit: usize, pool: Arc<QueryMemoryPool>) -> Self {
        let memory = QueryMemory::new(memory_limit.min(pool.per_query()), Some(pool));
        Self::from_limits(timeout, memory)
    }

    fn from_limits(timeout: Duration, memory: QueryMemory) -> Self {
        Self {
            inner: Arc::new(QueryContextInner::new(Instant::now(), timeout, memory)),
            scope: None,
            options: PlanOptions::default(),
        }
    }

    /// Returns a context for the same query with other options. Its clones, children and scopes inherit them.
    #[must_use]
    pub fn with_options(&self, options: PlanOptions) -> Self {
        Self {
            options,
            ..self.clone()
        }
    }

    /// Like [`Self::with_options`], but replaces only the hints.
    #[must_use]
    pub fn with_hints(&self, hints: PlanHints) -> Self {
        self.with_options(PlanOptions {
            hints,
            ..self.options()
        })
    }

    pub fn options(&self) -> PlanOptions {
        self.options.clone()
    }

    /// Creates a child context, for example for one of several plans. It shares the deadline and memory of its parent,
    /// is cancelled with it, and can also be cancelled on its own.
    pub fn child(&self) -> Self {
        self.new_child(false)
    }

    /// Creates a child for plans whose data is not part of the result. It has its own caveats in place of the root
    /// query's, so these plans mark the result neither as partial nor as an estimate.
    pub fn auxiliary(&self) -> Self {
        self.new_child(true)
    }

    fn new_child(&self, is_auxiliary: bool) -> Self {
        let inner = QueryContextInner {
            parent: Some(self.clone()),
            is_auxiliary,
            ..QueryContextInner::new(
                self.inner.started,
                self.inner.timeout,
                QueryMemory::new(self.inner.memory.limit, None),
            )
        };
        Self {
            inner: Arc::new(inner),
            scope: self.scope.clone(),
            options: self.options(),
        }
    }

    /// Returns a context for the same query that acts as a memory guard: everything reserved through it, its clones and
    /// its children is released when the last of them is dropped. It never releases more than was reserved through it.
    #[must_use]
    pub fn scoped(&self) -> Self {
        let scope = MemoryScope {
            outer: self.clone(),
            bytes: AtomicUsize::new(0),
        };
        Self {
            inner: self.inner.clone(),
            scope: Some(Arc::new(scope)),
            options: self.options(),
        }
    }

    /// Creates a context for work without client limits, such as tests and maintenance.
    pub fn unlimited() -> Self {
        Self::new(Duration::from_secs(24 * 3600), usize::MAX)
    }

    /// Returns an error if the query was cancelled or has passed its deadline. Call this between blocks.
    pub fn check(&self) -> Result<(), QueryError> {
        if let Some(parent) = &self.inner.parent {
            parent.check()?;
        }
        match self.inner.check() {
            Err(QueryError::DeadlineExceeded(_)) if self.root().is_streaming.load(Ordering::Relaxed) => Ok(()),
            outcome => outcome,
        }
    }

    /// Ends the deadline of [`Self::check`], because the result is complete and the client sets the pace from now on.
    /// The caller must limit the time of the download.
    pub fn begin_streaming(&self) {
        self.root().is_streaming.store(true, Ordering::Relaxed);
    }

    /// The time left until the deadline.
    pub fn remaining(&self) -> Duration {
        self.inner.timeout.saturating_sub(self.inner.started.elapsed())
    }

    /// The time at which the query arrived.
    pub fn started(&self) -> Instant {
        self.inner.started
    }

    pub fn elapsed(&self) -> Duration {
        self.inner.started.elapsed()
    }

    /// Cancels the query. A query that has already passed its deadline keeps reporting a timeout, so that cancelling it
    /// for that reason is not attributed to the client.
    pub fn cancel(&self) {
        if self.inner.started.elapsed() <= self.inner.timeout {
            self.inner.cancelled.store(true, Ordering::Relaxed);
        }
        self.inner.on_cancel.notify_waiters();
    }

    /// Like [`Self::cancel`], but the query fails with a retryable error.
    pub fn stop_for_overload(&self, reason: &'static str) {
        self.inner.overload_reason.get_or_init(|| reason);
        self.inner.on_cancel.notify_waiters();
    }

    /// Waits until the root query is cancelled or times out, and returns the corresponding error.
    pub async fn ended(&self) -> QueryError {
        let root = self.root();
        let mut notified = std::pin::pin!(root.on_cancel.notified());
        // From here on, a cancellation wakes this future. The check below detects an earlier one.
        notified.as_mut().enable();
        if let Err(error) = root.check() {
            return error;
        }
        let remaining = root.timeout.saturating_sub(root.started.elapsed());
        match tokio::time::timeout(remaining, notified).await {
            Ok(()) => root.check().err().unwrap_or(QueryError::Cancelled),
            Err(_) => QueryError::DeadlineExceeded(root.timeout),
        }
    }

    /// Maximum number of bytes that the query may hold at a time.
    pub fn memory_limit(&self) -> usize {
        self.inner.memory.limit
    }

    /// The query's total time limit.
    pub fn timeout(&self) -> Duration {
        self.inner.timeout
    }

    /// Reserves `bytes` of memory; `activity` names the work in the error message. Never blocks: under memory pressure,
    /// the query's threads wait the next time they [yield](crate::schedule::maybe_yield).
    pub fn reserve(&self, bytes: usize, activity: &'static str) -> Result<(), QueryError> {
        match &self.scope {
            Some(scope) => scope.reserve(bytes, activity),
            None => self.root().memory.reserve(bytes, activity),
        }
    }

    /// Releases memory reserved with [`Self::reserve`].
    pub fn release(&self, bytes: usize) {
        match &self.scope {
            Some(scope) => scope.release(bytes),
            None => self.root().memory.release(bytes),
        }
    }

    /// True if the query has grown under memory pressure and has to let older queries go first.
    pub(crate) fn must_wait_for_memory(&self) -> bool {
        self.root().memory.must_wait()
    }

    /// Blocks until the query may reserve more memory. Gives up shortly before the deadline, so that the client sees
    /// the real cause instead of a timeout.
    pub(crate) fn wait_for_memory(&self) -> Result<(), QueryError> {
        let keep_waiting = || self.check().map(|()| self.remaining() > self.timeout() / 20);
        self.root().memory.wait(keep_waiting)
    }

    /// True if additional threads would need memory that the query is not going to get.
    pub(crate) fn is_short_of_memory(&self) -> bool {
        self.root().memory.is_under_pressure()
    }

    /// Records that the query is making progress, so that queries waiting for its memory do not treat it as stalled.
    pub(crate) fn record_activity(&self) {
        self.root().memory.record_activity();
    }

    /// Number of bytes that the root query currently holds.
    pub fn memory_used(&self) -> usize {
        self.root().memory.used()
    }

    /// CPU time and wait times of the root query so far.
    pub fn usage(&self) -> &QueryUsage {
        &self.root().usage
    }

    /// Object storage requests of the root query so far, and their cost.
    pub fn cost(&self) -> &CostMeter {
        &self.root().cost
    }

    pub fn is_partial_allowed(&self) -> bool {
        self.options.partial_allowed
    }

    /// See [`PlanOptions::trace_limit`]. An erasure always sees whole traces.
    pub fn trace_limit(&self) -> Option<TraceSizeLimit> {
        self.options.trace_limit.filter(|_| !self.options.for_erasure)
    }

    /// Returns a context whose trace limit, if it has one, leaves most of the memory to other traces.
    #[must_use]
    pub fn for_many_traces(&self) -> Self {
        self.with_max_trace_bytes(self.memory_limit() / 4)
    }

    /// Like [`Self::for_many_traces`], for the traces that a search returns.
    #[must_use]
    pub fn for_trace_search(&self) -> Self {
        self.for_many_traces().with_max_trace_bytes(MAX_SEARCH_TRACE_BYTES)
    }

    fn with_max_trace_bytes(&self, bytes: usize) -> Self {
        let mut options = self.options();
        if let Some(limit) = &mut options.trace_limit {
            limit.bytes = limit.bytes.min(bytes);
        }
        self.with_options(options)
    }

    pub fn is_for_erasure(&self) -> bool {
        self.options.for_erasure
    }

    /// Records the cluster state version that the query starts with, unless one is already set. All queried nodes use
    /// that version to decide which partitions to read from object storage, so no partition is read both from there and
    /// from a disk.
    pub fn init_first_version(&self, version: u64) {
        let first = &self.root().first_version;
        let _ = first.compare_exchange(0, version, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// The version recorded by [`Self::init_first_version`], if any.
    pub fn first_version(&self) -> Option<u64> {
        Some(self.root().first_version.load(Ordering::Relaxed)).filter(|version| *version > 0)
    }

    /// Marks the result as partial. Call this before the next part of the result is sent.
    pub fn mark_partial(&self) {
        self.caveats().mark_partial();
    }

    /// True if the parts sent so far omit data. Once the result has ended, this applies to the entire result.
    pub fn is_partial(&self) -> bool {
        self.caveats().is_partial()
    }

    /// The caveats of the result that this context contributes to.
    pub fn caveats(&self) -> &QueryCaveats {
        match &self.inner.parent {
            Some(parent) if !self.inner.is_auxiliary => parent.caveats(),
            _ => &self.inner.caveats,
        }
    }

    pub fn extrapolates(&self) -> bool {
        self.options.sampling.is_some()
    }

    /// Returns `None` if the query applies no sampling weights.
    pub fn sampling_rules(&self) -> Option<&SamplingRules> {
        self.options.sampling.as_ref()
    }

    /// See [`PlanOptions::unapplied_sampling`]. Returns `None` once a sampled span was reported, because one is enough.
    pub fn unapplied_sampling_rules(&self) -> Option<&SamplingRules> {
        let rules = self.options.unapplied_sampling.as_ref()?;
        let is_reported = self
            .caveats()
            .sampling_signs()
            .contains(SamplingSigns::NOT_EXTRAPOLATED);
        (!is_reported && !self.extrapolates()).then_some(rules)
    }

    /// Returns the sampling weight of `span` in this query, without counting it.
    pub fn sampling_weight(&self, span: &Span) -> SamplingWeight {
        match (self.sampling_rules(), self.unapplied_sampling_rules()) {
            (Some(rules), _) => rules.weigh(span),
            (None, Some(rules)) if rules.weigh(span).weight > 1 => SamplingWeight {
                weight: 1,
                signs: SamplingSigns::NOT_EXTRAPOLATED,
            },
            (None, _) => SamplingWeight::ONE,
        }
    }

    /// Returns the number of times that this query counts `span`, and adds the caveats that apply.
    pub fn weigh(&self, span: &Span) -> u32 {
        self.apply_weights(span.weight(), self.sampling_weight(span))
    }

    /// Like [`Self::weigh`], for a span with these weights.
    pub fn apply_weights(&self, downsampling: u32, sampling: SamplingWeight) -> u32 {
        self.caveats().add_estimate_if(Estimate::Downsampled, downsampling > 1);
        self.caveats().add_estimate_if(Estimate::Sampled, sampling.weight > 1);
        self.caveats().add_sampling_signs(sampling.signs);
        self.caveats().record_weight(sampling);
        weight::combine(downsampling, sampling.weight)
    }

    pub fn counts_rows(&self) -> bool {
        self.options.hints.counts_rows
    }

    pub fn is_names_only(&self) -> bool {
        self.options.hints.names_only
    }

    pub fn picks_exemplars(&self) -> bool {
        self.options.hints.picks_exemplars
    }

    pub fn has_exclusive_traces(&self) -> bool {
        self.options.hints.has_exclusive_traces
    }

    /// The number of spans and calls that the root query has taken from rollups so far.
    pub fn rollup_rows(&self) -> &RollupRowCounter {
        &self.root().rollup_rows
    }

    pub fn enough_groups(&self) -> Option<usize> {
        Some(self.options.hints.enough_groups).filter(|groups| *groups > 0)
    }

    /// Returns the state of the outermost ancestor, or of this context if it has no parent.
    fn root(&self) -> &QueryContextInner {
        let mut inner = &*self.inner;
        while let Some(parent) = &inner.parent {
            inner = &parent.inner;
        }
        inner
    }

    /// Returns a guard that cancels the query when it is dropped. The result stream holds it.
    pub fn cancel_on_drop(&self) -> CancelOnDrop {
        CancelOnDrop(self.clone())
    }
}

/// Cancels its query when dropped.
#[derive(Debug)]
pub struct CancelOnDrop(QueryContext);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partial_child_makes_the_root_partial() {
        let root = QueryContext::unlimited().with_options(PlanOptions {
            partial_allowed: true,
            ..PlanOptions::default()
        });
        let first = root.child();
        let second = root.child().child();
        assert!(second.is_partial_allowed() && !first.is_partial());
        second.mark_partial();
        assert!(root.is_partial() && first.is_partial());
    }

    #[test]
    fn hints_apply_to_one_plan_and_keep_the_options_of_its_request() {
        let request = QueryContext::unlimited().with_options(PlanOptions {
            for_erasure: true,
            ..PlanOptions::default()
        });
        let plan = request.child().with_hints(PlanHints {
            enough_groups: 7,
            ..PlanHints::default()
        });
        let part = plan.scoped().child();
        assert!(part.is_for_erasure());
        assert_eq!(part.enough_groups(), Some(7));
        assert_eq!(request.child().enough_groups(), None);
        request.cancel();
        assert!(part.check().is_err());
    }

    #[tokio::test]
    async fn streaming_outlasts_the_deadline() {
        let context = QueryContext::new(Duration::ZERO, 0);
        context.ended().await;
        assert!(matches!(context.check(), Err(QueryError::DeadlineExceeded(_))));
        context.begin_streaming();
        assert!(context.check().is_ok() && context.child().check().is_ok());
    }

    #[tokio::test]
    async fn timed_out_query_still_reports_a_timeout_after_cancel() {
        let query = QueryContext::new(Duration::from_millis(1), 0);
        let first = query.ended().await;
        query.cancel();
        let next = query.ended().await;
        for error in [first, next, query.check().unwrap_err()] {
            assert!(matches!(error, QueryError::DeadlineExceeded(_)), "{error}");
        }
    }

    #[test]
    fn a_scope_releases_its_own_reservations_and_no_others() {
        let query = QueryContext::new(Duration::from_secs(60), 100);
        query.reserve(10, "outside").unwrap();
        let scope = query.scoped();
        let nested = scope.child().scoped();
        scope.reserve(20, "in the scope").unwrap();
        assert!(nested.reserve(90, "too much").is_err());
        assert_eq!(query.memory_used(), 120);
        drop(nested);
        assert_eq!(query.memory_used(), 30);
        scope.release(25);
        assert_eq!(query.memory_used(), 10);
        scope.child().reserve(5, "in a part").unwrap();
        drop(scope);
        assert_eq!(query.memory_used(), 10);
    }

    #[test]
    fn child_is_cancelled_separately_or_with_its_parent_and_shares_its_memory() {
        let parent = QueryContext::new(Duration::from_secs(60), 100);
        let first = parent.child();
        let second = parent.child();
        drop(first.cancel_on_drop());
        assert!(first.check().is_err() && second.check().is_ok() && parent.check().is_ok());
        assert!(first.reserve(60, "a").is_ok() && second.reserve(60, "b").is_err());
        parent.release(120);
        assert!(second.reserve(90, "c").is_ok());
        parent.cancel();
        assert!(second.check().is_err());
    }
}
