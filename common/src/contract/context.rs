//! The limits of one query: deadline, cancellation, memory; and whether its answer may be, or is, short.

use super::memory::Memory;
use super::{CostMeter, PartialMark, QueryError, SharedMemory, Usage};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

#[derive(Debug)]
struct Limits {
    started: Instant,
    timeout: Duration,
    cancelled: AtomicBool,
    /// Told when it is cancelled
    end: Notify,
    memory: Memory,
    partial_allowed: AtomicBool,
    for_erasure: AtomicBool,
    /// 0 where there is none
    first_version: AtomicU64,
    partial: PartialMark,
    estimated: AtomicBool,
    thinned: ThinnedMark,
    counts_rows: AtomicBool,
    names_only: AtomicBool,
    /// 0 where all groups are needed
    enough_groups: AtomicU64,
    weights_forbidden: AtomicBool,
    usage: Usage,
    cost: CostMeter,
    /// What this is a part of: it holds the memory, and ends its parts
    whole: Option<QueryContext>,
}

impl Limits {
    fn new(started: Instant, timeout: Duration, memory: Memory) -> Self {
        Self {
            started,
            timeout,
            cancelled: AtomicBool::new(false),
            end: Notify::new(),
            memory,
            partial_allowed: AtomicBool::new(false),
            for_erasure: AtomicBool::new(false),
            first_version: AtomicU64::new(0),
            partial: PartialMark::default(),
            estimated: AtomicBool::new(false),
            thinned: ThinnedMark::default(),
            counts_rows: AtomicBool::new(false),
            names_only: AtomicBool::new(false),
            enough_groups: AtomicU64::new(0),
            weights_forbidden: AtomicBool::new(false),
            usage: Usage::default(),
            cost: CostMeter::default(),
            whole: None,
        }
    }

    fn check(&self) -> Result<(), QueryError> {
        if self.cancelled.load(Ordering::Relaxed) {
            Err(QueryError::Cancelled)
        } else if self.started.elapsed() > self.timeout {
            Err(QueryError::DeadlineExceeded(self.timeout))
        } else {
            Ok(())
        }
    }
}

/// Says that a query has counted spans of a thinned day, so that its numbers are estimates. Cheap to clone, and it keeps none of the
/// query's memory.
#[derive(Clone, Debug, Default)]
pub struct ThinnedMark(Arc<AtomicBool>);

impl ThinnedMark {
    /// To be called before the numbers are handed over.
    pub fn set_if(&self, is_thinned: bool) {
        // Threads call it for each span: they only write once.
        if is_thinned && !self.is_set() {
            self.0.store(true, Ordering::Release);
        }
    }

    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

/// Shared by everything that works on one query. Cheap to clone.
#[derive(Clone, Debug)]
pub struct QueryContext(Arc<Limits>, Option<Arc<MemoryScope>>);

/// The memory that was reserved through a [scoped](QueryContext::scoped) context and not released yet.
#[derive(Debug)]
struct MemoryScope {
    outer: QueryContext,
    bytes: AtomicUsize,
}

impl MemoryScope {
    fn reserve(&self, bytes: usize, what: &'static str) -> Result<(), QueryError> {
        // A rejected reservation counts against the query too, so it is recorded first.
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.outer.reserve(bytes, what)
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
    /// A query that must finish within `timeout` and hold at most `memory_limit` bytes at a time.
    pub fn new(timeout: Duration, memory_limit: usize) -> Self {
        let memory = Memory::new(memory_limit, None);
        Self(Arc::new(Limits::new(Instant::now(), timeout, memory)), None)
    }

    /// The same with memory that is taken from what all queries share, at most `memory_limit` of it and what one query may.
    pub fn sharing(timeout: Duration, memory_limit: usize, shared: Arc<SharedMemory>) -> Self {
        let memory = Memory::new(memory_limit.min(shared.per_query()), Some(shared));
        Self(Arc::new(Limits::new(Instant::now(), timeout, memory)), None)
    }

    /// A part of the query, such as one of several plans: it has the deadline and the memory of the whole, ends with it,
    /// and can be cancelled alone.
    pub fn part(&self) -> Self {
        let limits = Limits {
            whole: Some(self.clone()),
            ..Limits::new(self.0.started, self.0.timeout, Memory::new(self.0.memory.limit, None))
        };
        Self(Arc::new(limits), self.1.clone())
    }

    /// The same query, as a guard for memory: everything that is reserved through the returned context, its clones and its parts is
    /// released when the last of them is dropped. It never releases more than was reserved through it.
    #[must_use]
    pub fn scoped(&self) -> Self {
        let scope = MemoryScope {
            outer: self.clone(),
            bytes: AtomicUsize::new(0),
        };
        Self(self.0.clone(), Some(Arc::new(scope)))
    }

    /// For work that no client limits (tests, maintenance).
    pub fn unlimited() -> Self {
        Self::new(Duration::from_secs(24 * 3600), usize::MAX)
    }

    /// An error once the query is cancelled or late: to be asked between blocks.
    pub fn check(&self) -> Result<(), QueryError> {
        if let Some(whole) = &self.0.whole {
            whole.check()?;
        }
        self.0.check()
    }

    /// The time left until the deadline.
    pub fn remaining(&self) -> Duration {
        self.0.timeout.saturating_sub(self.0.started.elapsed())
    }

    /// When the query came.
    pub fn started(&self) -> Instant {
        self.0.started
    }

    pub fn elapsed(&self) -> Duration {
        self.0.started.elapsed()
    }

    /// Ends the query. One that is late stays late: whoever ends it for that reason does not make it the client's doing.
    pub fn cancel(&self) {
        if self.0.started.elapsed() <= self.0.timeout {
            self.0.cancelled.store(true, Ordering::Relaxed);
        }
        self.0.end.notify_waiters();
    }

    /// Waits until the whole query is cancelled or late, and says which.
    pub async fn ended(&self) -> QueryError {
        let whole = self.whole();
        let mut told = std::pin::pin!(whole.end.notified());
        // From here on a cancellation wakes it. One that came before is found by the check.
        told.as_mut().enable();
        if let Err(error) = whole.check() {
            return error;
        }
        let left = whole.timeout.saturating_sub(whole.started.elapsed());
        match tokio::time::timeout(left, told).await {
            Ok(()) => whole.check().err().unwrap_or(QueryError::Cancelled),
            Err(_) => QueryError::DeadlineExceeded(whole.timeout),
        }
    }

    /// The most bytes that the query may hold at a time.
    pub fn memory_limit(&self) -> usize {
        self.0.memory.limit
    }

    /// The whole time that the query has.
    pub fn timeout(&self) -> Duration {
        self.0.timeout
    }

    /// Accounts `bytes` more; `what` names the work for the error. It never waits: where memory is short, the query's threads do
    /// when they [give way](crate::schedule::give_way) next.
    pub fn reserve(&self, bytes: usize, what: &'static str) -> Result<(), QueryError> {
        match &self.1 {
            Some(scope) => scope.reserve(bytes, what),
            None => self.whole().memory.reserve(bytes, what),
        }
    }

    /// Gives back what [`Self::reserve`] took.
    pub fn release(&self, bytes: usize) {
        match &self.1 {
            Some(scope) => scope.release(bytes),
            None => self.whole().memory.release(bytes),
        }
    }

    /// Whether the query has grown while memory is short, so that older ones go first.
    pub(crate) fn must_wait_for_memory(&self) -> bool {
        self.whole().memory.must_wait()
    }

    /// Blocks until the query may take more memory. It gives up shortly before its deadline, so that its client learns the cause.
    pub(crate) fn wait_for_memory(&self) -> Result<(), QueryError> {
        let has_patience = || self.check().map(|()| self.remaining() > self.timeout() / 20);
        self.whole().memory.wait(has_patience)
    }

    /// Whether further threads would take memory that the query is not going to get.
    pub(crate) fn is_short_of_memory(&self) -> bool {
        self.whole().memory.is_short()
    }

    /// Says that the query is worked on, so that those that wait for its memory do not pass it over.
    pub(crate) fn note_work(&self) {
        self.whole().memory.note_work();
    }

    /// The bytes that the whole query holds now.
    pub fn memory_used(&self) -> usize {
        self.whole().memory.used()
    }

    /// What the whole query has taken so far.
    pub fn usage(&self) -> &Usage {
        &self.whole().usage
    }

    /// What the whole query has asked of a bucket so far.
    pub fn cost(&self) -> &CostMeter {
        &self.whole().cost
    }

    /// Whether the answer may leave out what cannot be reached; otherwise that is [`QueryError::Unavailable`]. Not
    /// allowed at first.
    pub fn allow_partial(&self, allowed: bool) {
        self.whole().partial_allowed.store(allowed, Ordering::Relaxed);
    }

    pub fn is_partial_allowed(&self) -> bool {
        self.whole().partial_allowed.load(Ordering::Relaxed)
    }

    /// The query looks for what is to be erased. So it sees days in the bin, too, and its filter is shown to nobody.
    pub fn set_for_erasure(&self) {
        self.whole().for_erasure.store(true, Ordering::Relaxed);
    }

    pub fn is_for_erasure(&self) -> bool {
        self.whole().for_erasure.load(Ordering::Relaxed)
    }

    /// Notes the version of a cluster's state that the query begins under, unless it has begun before. All nodes that are asked take from
    /// that one which days they read from the bucket, so that no day is read both there and from a disk.
    pub fn begin_under(&self, version: u64) {
        let first = &self.whole().first_version;
        let _ = first.compare_exchange(0, version, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// See [`Self::begin_under`].
    pub fn first_version(&self) -> Option<u64> {
        Some(self.whole().first_version.load(Ordering::Relaxed)).filter(|version| *version > 0)
    }

    /// Notes that the answer leaves something out. To be called before the part that follows is handed over.
    pub fn mark_partial(&self) {
        self.partial().set();
    }

    /// Whether what was handed over so far leaves something out; of the whole answer, once it has ended.
    pub fn is_partial(&self) -> bool {
        self.partial().is_set()
    }

    /// Whether the result of the whole query is partial, and why.
    pub fn partial(&self) -> &PartialMark {
        &self.whole().partial
    }

    /// Of the whole query.
    pub fn thinned(&self) -> &ThinnedMark {
        &self.whole().thinned
    }

    /// Who asks is going to count the rows or groups that it gets, which a store cannot tell by the plan.
    pub fn set_counts_rows(&self) {
        self.whole().counts_rows.store(true, Ordering::Relaxed);
    }

    pub fn counts_rows(&self) -> bool {
        self.whole().counts_rows.load(Ordering::Relaxed)
    }

    /// The caller uses only the attribute names of [`Shape::Columns`](crate::query::Shape::Columns) results. A store may then return
    /// any positive counts, omit the index of events and links, and omit all other columns except the trace id, which says that a span
    /// matched. It is a hint: a store that ignores it, as those of earlier releases do, returns the same names.
    pub fn set_names_only(&self) {
        self.whole().names_only.store(true, Ordering::Relaxed);
    }

    pub fn is_names_only(&self) -> bool {
        self.whole().names_only.load(Ordering::Relaxed)
    }

    /// The caller needs only a sample of [`Shape::Aggregate`](crate::query::Shape::Aggregate) results that have more than `groups`
    /// groups. A store may then read the newest spans first and stop once it has more. Results with fewer groups stay exact. It is a
    /// hint, and 0 withdraws it.
    pub fn set_enough_groups(&self, groups: usize) {
        self.whole().enough_groups.store(groups as u64, Ordering::Relaxed);
    }

    pub fn enough_groups(&self) -> Option<usize> {
        let groups = self.whole().enough_groups.load(Ordering::Relaxed);
        usize::try_from(groups).ok().filter(|groups| *groups > 0)
    }

    /// Who asks is of a release that would count a span as one, whatever it stands for.
    pub fn forbid_weights(&self) {
        self.whole().weights_forbidden.store(true, Ordering::Relaxed);
    }

    pub fn are_weights_forbidden(&self) -> bool {
        self.whole().weights_forbidden.load(Ordering::Relaxed)
    }

    /// Notes that some numbers of the answer are estimated from a sample that the query took, to stay within its limits.
    pub fn mark_estimated(&self) {
        self.whole().estimated.store(true, Ordering::Release);
    }

    pub fn is_estimated(&self) -> bool {
        self.whole().estimated.load(Ordering::Acquire)
    }

    /// What this is a part of in the end.
    fn whole(&self) -> &Limits {
        let mut limits = &*self.0;
        while let Some(whole) = &limits.whole {
            limits = &whole.0;
        }
        limits
    }

    /// A guard that cancels the query when it is dropped: held by the answer's stream.
    pub fn cancel_on_drop(&self) -> CancelOnDrop {
        CancelOnDrop(Some(self.clone()))
    }
}

/// Cancels its query when dropped.
#[derive(Debug)]
pub struct CancelOnDrop(Option<QueryContext>);

impl CancelOnDrop {
    /// The query goes on.
    pub fn never(mut self) {
        self.0 = None;
    }
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        if let Some(query) = &self.0 {
            query.cancel();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_that_is_short_makes_the_whole_short() {
        let whole = QueryContext::unlimited();
        let (first, second) = (whole.part(), whole.part().part());
        whole.allow_partial(true);
        assert!(second.is_partial_allowed() && !first.is_partial());
        second.mark_partial();
        assert!(whole.is_partial() && first.is_partial());
    }

    #[tokio::test]
    async fn a_late_query_is_late_for_all_who_wait_though_one_of_them_ends_it() {
        let query = QueryContext::new(Duration::from_millis(1), 0);
        let first = query.ended().await;
        query.cancel();
        let next = query.ended().await;
        for end in [first, next, query.check().unwrap_err()] {
            assert!(matches!(end, QueryError::DeadlineExceeded(_)), "{end}");
        }
    }

    #[test]
    fn a_scope_releases_its_own_reservations_and_no_others() {
        let query = QueryContext::new(Duration::from_secs(60), 100);
        query.reserve(10, "outside").unwrap();
        let scope = query.scoped();
        let nested = scope.part().scoped();
        scope.reserve(20, "in the scope").unwrap();
        assert!(nested.reserve(90, "too much").is_err());
        assert_eq!(query.memory_used(), 120);
        drop(nested);
        assert_eq!(query.memory_used(), 30);
        scope.release(25);
        assert_eq!(query.memory_used(), 10);
        scope.part().reserve(5, "in a part").unwrap();
        drop(scope);
        assert_eq!(query.memory_used(), 10);
    }

    #[test]
    fn a_part_ends_alone_or_with_the_whole_and_shares_its_memory() {
        let whole = QueryContext::new(Duration::from_secs(60), 100);
        let (first, second) = (whole.part(), whole.part());
        drop(first.cancel_on_drop());
        assert!(first.check().is_err() && second.check().is_ok() && whole.check().is_ok());
        assert!(first.reserve(60, "a").is_ok() && second.reserve(60, "b").is_err());
        whole.release(120);
        assert!(second.reserve(90, "c").is_ok());
        whole.cancel();
        assert!(second.check().is_err());
    }
}
