//! Memory accounting for a single query, and for all queries of a process together.

use super::QueryError;
use super::memory_queue::{MemoryAccount, MemoryQueue, MemoryQueuePosition};
use metrics::Gauge;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// A limit on the total memory of all queries. Small queries can always reserve more. Under memory pressure, large
/// queries wait for the oldest of them or are rejected, rather than whichever query happens to reserve next.
#[derive(Debug)]
pub struct QueryMemoryPool {
    limit: usize,
    per_query: usize,
    /// Bytes that every query may hold regardless of other queries.
    guaranteed: usize,
    used: AtomicUsize,
    usage_gauge: Gauge,
    queue: MemoryQueue,
    /// While this returns true, queries are rejected instead of waiting.
    is_process_full: fn() -> bool,
    /// While this returns true, only the oldest large query continues.
    is_process_exhausted: fn() -> bool,
    /// Name of the flag that sets the limit.
    flag: &'static str,
}

/// A query may always hold the per-query limit divided by this, regardless of other queries. The guarantee is lower if
/// the concurrency limit is very high.
const GUARANTEED_SHARE_DIVISOR: usize = 16;

/// A query that holds at most the total limit divided by this never waits.
const NO_WAIT_SHARE_DIVISOR: usize = 256;

/// A query that holds at most the total limit divided by this continues even if the process has exhausted its memory.
const NO_SHEDDING_SHARE_DIVISOR: usize = 64;

impl QueryMemoryPool {
    /// Creates a pool of `limit` bytes for up to `max_queries` concurrent queries, each of which may hold `per_query`
    /// bytes. `flag` names the flag that sets the limit.
    ///
    /// A `limit` of 0 selects a default: enough for several large queries, and more of them on machines with more CPUs.
    /// If `share_bytes` (the queries' share of the memory budget) is given, the default is capped at it, and one query
    /// at half of it. The cap exists because a container often sees all CPUs of its host, but rarely gets all of its
    /// memory.
    pub fn new(
        limit: usize,
        per_query: usize,
        max_queries: usize,
        flag: &'static str,
        share_bytes: Option<u64>,
    ) -> Self {
        let (limit, per_query) = match limit {
            0 => {
                let cpus = std::thread::available_parallelism().map_or(2, usize::from);
                default_limits(share_bytes, per_query, cpus)
            }
            limit => (limit, per_query),
        };
        Self {
            limit,
            per_query,
            // The guarantees of all queries together must not exceed the limit.
            guaranteed: (per_query / GUARANTEED_SHARE_DIVISOR).min(limit / max_queries.max(1)),
            used: AtomicUsize::new(0),
            usage_gauge: Gauge::noop(),
            queue: MemoryQueue::new(),
            is_process_full: || false,
            is_process_exhausted: || false,
            flag,
        }
    }

    /// Rejects a query that would have to wait while `is_process_full` returns true. A query holds more memory than is
    /// accounted, such as the rows it was processing, and would keep all of it while waiting.
    pub fn with_process_full_check(self, is_process_full: fn() -> bool) -> Self {
        Self {
            is_process_full,
            ..self
        }
    }

    /// Stops all large queries but the oldest while `is_process_exhausted` returns true, even if the pool has memory
    /// left. Their unaccounted memory grows with their number.
    pub fn with_load_shedding(self, is_process_exhausted: fn() -> bool) -> Self {
        Self {
            is_process_exhausted,
            ..self
        }
    }

    /// Keeps `usage_gauge` at the number of bytes that all queries hold.
    pub fn with_usage_gauge(self, usage_gauge: Gauge) -> Self {
        Self { usage_gauge, ..self }
    }

    /// Maximum number of bytes that all queries together may hold.
    pub fn limit(&self) -> usize {
        self.limit
    }

    /// Maximum number of bytes that one query may hold.
    pub fn per_query(&self) -> usize {
        self.per_query
    }

    /// Number of bytes that all queries currently hold.
    pub fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    /// Number of bytes set aside for the first query in the queue.
    fn reserved_for_first(&self) -> usize {
        self.per_query.min(self.limit / 2)
    }

    /// True if a query is so small that it never waits.
    fn is_small(&self, query_bytes: usize) -> bool {
        query_bytes <= self.guaranteed.max(self.limit / NO_WAIT_SHARE_DIVISOR)
    }

    /// True if a query that holds `query_bytes` of `total_bytes` may grow alongside the first query in the queue. It
    /// must leave twice its own size free, so smaller queries start waiting later.
    fn may_grow(&self, query_bytes: usize, total_bytes: usize) -> bool {
        let remaining = (self.limit - self.reserved_for_first()).saturating_sub(total_bytes);
        self.is_small(query_bytes) || query_bytes <= remaining / 2
    }

    fn sheds(&self, query_bytes: usize) -> bool {
        query_bytes > self.limit / NO_SHEDDING_SHARE_DIVISOR && (self.is_process_exhausted)()
    }

    /// True if a query may keep the `query_bytes` that it holds. Memory is accounted after it has been allocated, and
    /// some queries cannot wait, so the total can exceed the limit even though queries wait.
    fn allows(&self, account: &MemoryAccount, query_bytes: usize, total_bytes: usize) -> bool {
        if total_bytes <= self.limit || query_bytes <= self.guaranteed {
            return true;
        }
        match self.queue.position(account) {
            MemoryQueuePosition::First => query_bytes <= self.reserved_for_first(),
            MemoryQueuePosition::Behind {
                first_query_bytes: first_holds,
            } => total_bytes.saturating_sub(first_holds) <= self.limit,
        }
    }

    fn overloaded_error(&self) -> QueryError {
        QueryError::Overloaded(format!(
            "large queries are using all {} bytes of query memory; see {} and --memory.allowedBytes",
            self.limit, self.flag
        ))
    }
}

/// Returns the default total limit and per-query limit.
fn default_limits(share_bytes: Option<u64>, per_query: usize, cpus: usize) -> (usize, usize) {
    let share = share_bytes.map_or(usize::MAX, |bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
    let total_bytes = per_query.saturating_mul(cpus.clamp(4, 16)).min(share);
    (total_bytes, per_query.min(total_bytes / 2))
}

/// The memory budget of one query. Dropping it releases everything that is still reserved.
#[derive(Debug)]
pub(super) struct QueryMemory {
    pub(super) limit: usize,
    account: Arc<MemoryAccount>,
    pool: Option<Arc<QueryMemoryPool>>,
    /// True if the query has grown under memory pressure and has not been allowed to continue since.
    grew_under_pressure: AtomicBool,
    is_queued: AtomicBool,
}

impl QueryMemory {
    /// Creates a budget that takes its memory from `pool`, if one is given.
    pub(super) fn new(limit: usize, pool: Option<Arc<QueryMemoryPool>>) -> Self {
        let account = pool.as_ref().map(|pool| pool.queue.new_account());
        Self {
            limit,
            account: account.unwrap_or_else(|| MemoryAccount::new(0)),
            pool,
            grew_under_pressure: AtomicBool::new(false),
            is_queued: AtomicBool::new(false),
        }
    }

    pub(super) fn used(&self) -> usize {
        self.account.used.load(Ordering::Relaxed)
    }

    /// Reserves `bytes` without waiting. A rejected reservation is accounted too, and must be released.
    pub(super) fn reserve(&self, bytes: usize, activity: &'static str) -> Result<(), QueryError> {
        let add = |sum: &AtomicUsize| sum.fetch_add(bytes, Ordering::Relaxed).saturating_add(bytes);
        let query_bytes = add(&self.account.used);
        let pool = self.pool.as_ref().map(|pool| {
            pool.usage_gauge.increment(bytes as f64);
            (pool, add(&pool.used))
        });
        if query_bytes > self.limit {
            return Err(QueryError::OverBudget {
                limit_bytes: self.limit,
                what: activity.into(),
            });
        }
        let Some((pool, total_bytes)) = pool else { return Ok(()) };
        if !pool.may_grow(query_bytes, total_bytes) {
            self.grew_under_pressure.store(true, Ordering::Relaxed);
        }
        if pool.allows(&self.account, query_bytes, total_bytes) {
            Ok(())
        } else {
            Err(pool.overloaded_error())
        }
    }

    pub(super) fn release(&self, bytes: usize) {
        let subtract = |used: usize| Some(used.saturating_sub(bytes));
        let before = self
            .account
            .used
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, subtract);
        if let (Some(pool), Ok(before)) = (&self.pool, before) {
            pool.used.fetch_sub(before.min(bytes), Ordering::Relaxed);
            pool.usage_gauge.decrement(before.min(bytes) as f64);
        }
    }

    /// True if the query must wait before it reserves more. A query that has grown under memory pressure joins the
    /// queue here.
    pub(super) fn must_wait(&self) -> bool {
        let grew_under_pressure = self.grew_under_pressure.load(Ordering::Relaxed);
        let Some(pool) = &self.pool else { return false };
        let is_shed = pool.sheds(self.used());
        if !grew_under_pressure && !is_shed {
            return false;
        }
        if self.is_queued.swap(true, Ordering::Relaxed) {
            pool.queue.record_activity(&self.account)
        } else {
            pool.queue.join(&self.account)
        }
        let must_wait = match pool.queue.position(&self.account) {
            MemoryQueuePosition::First => false,
            MemoryQueuePosition::Behind {
                first_query_bytes: first_holds,
            } => is_shed || !pool.may_grow(self.used(), pool.used().saturating_sub(first_holds)),
        };
        if !must_wait {
            self.grew_under_pressure.store(false, Ordering::Relaxed);
        }
        must_wait
    }

    /// Blocks while the query [must wait](Self::must_wait) and `keep_waiting` returns true. Fails as soon as the
    /// process is full.
    pub(super) fn wait(&self, keep_waiting: impl Fn() -> Result<bool, QueryError>) -> Result<(), QueryError> {
        let Some(pool) = &self.pool else { return Ok(()) };
        while self.must_wait() {
            if !keep_waiting()? || (pool.is_process_full)() {
                return Err(pool.overloaded_error());
            }
            pool.queue.pause();
        }
        Ok(())
    }

    /// True if the query cannot grow alongside the first query in the queue, or will be unable to once it is no longer
    /// small.
    pub(super) fn is_under_pressure(&self) -> bool {
        self.pool.as_ref().is_some_and(|pool| {
            let query_bytes = self.used().max(pool.limit / NO_WAIT_SHARE_DIVISOR).max(pool.guaranteed);
            !pool.may_grow(query_bytes.saturating_add(1), pool.used())
                && pool.queue.position(&self.account) != MemoryQueuePosition::First
        })
    }

    /// Records that the query is making progress. This keeps its position in the queue, unless it has become small.
    pub(super) fn record_activity(&self) {
        if let Some(pool) = &self.pool
            && self.is_queued.load(Ordering::Relaxed)
            && !pool.is_small(self.used())
        {
            pool.queue.record_activity(&self.account);
        }
    }
}

impl Drop for QueryMemory {
    fn drop(&mut self) {
        self.release(usize::MAX);
        if let Some(pool) = &self.pool
            && *self.is_queued.get_mut()
        {
            pool.queue.leave(&self.account);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_pressure_rejects_large_queries_but_not_small_ones() {
        let pool = Arc::new(QueryMemoryPool::new(100, 160, 3, "--memory", None));
        let query = || QueryMemory::new(90, Some(pool.clone()));
        let first = query();
        let second = query();
        let small = query();
        assert!(first.reserve(80, "a").is_ok() && second.reserve(20, "b").is_ok());
        let error = second.reserve(5, "b").unwrap_err();
        assert!(error.to_string().contains("--memory"), "{error}");
        assert!(small.reserve(10, "c").is_ok());
        assert!(matches!(first.reserve(20, "a"), Err(QueryError::OverBudget { .. })));
        drop(first);
        assert_eq!(pool.used(), 35);
        assert!(second.reserve(60, "b").is_ok());
        drop((second, small));
        assert_eq!(pool.used(), 0);
    }

    /// Three queries, oldest first, that may each hold 400 bytes of a 1,000-byte pool.
    fn three_queries() -> [QueryMemory; 3] {
        let pool = Arc::new(QueryMemoryPool::new(1_000, 400, 1_000, "--memory", None));
        [(); 3].map(|()| QueryMemory::new(400, Some(pool.clone())))
    }

    fn waits_after(query: &QueryMemory, bytes: usize) -> bool {
        query.reserve(bytes, "a test").unwrap();
        query.must_wait()
    }

    #[test]
    fn oldest_and_small_queries_continue_while_large_ones_wait() {
        let [oldest, next, small] = three_queries();
        assert!(!waits_after(&next, 200), "enough memory is free");
        assert!(!waits_after(&oldest, 300));
        assert!(waits_after(&next, 100));
        assert!(!waits_after(&small, 50));
        assert!(!waits_after(&oldest, 100));
        assert!(next.is_under_pressure() && !oldest.is_under_pressure());
        let error = next.wait(|| Ok(false)).unwrap_err();
        assert!(error.to_string().contains("--memory"), "{error}");
        drop(oldest);
        assert!(!next.must_wait());
    }

    #[test]
    fn oldest_query_gets_its_share_regardless_of_other_reservations() {
        let [oldest, second, third] = three_queries();
        assert!(!waits_after(&oldest, 300));
        assert!(waits_after(&second, 400) && waits_after(&third, 400));
        assert!(!waits_after(&oldest, 100));
    }

    #[test]
    fn queries_are_rejected_instead_of_waiting_when_the_process_is_full() {
        let pool = Arc::new(QueryMemoryPool::new(1_000, 400, 1_000, "--memory", None).with_process_full_check(|| true));
        let [oldest, next] = [(); 2].map(|()| QueryMemory::new(400, Some(pool.clone())));
        assert!(!waits_after(&oldest, 300) && waits_after(&next, 300));
        assert!(matches!(next.wait(|| Ok(true)), Err(QueryError::Overloaded(_))));
    }

    #[test]
    fn waiting_query_is_rejected_when_the_process_becomes_full() {
        static IS_FULL: AtomicBool = AtomicBool::new(false);
        let pool = QueryMemoryPool::new(1_000, 400, 1_000, "--memory", None);
        let pool = Arc::new(pool.with_process_full_check(|| IS_FULL.load(Ordering::Relaxed)));
        let [oldest, next] = [(); 2].map(|()| QueryMemory::new(400, Some(pool.clone())));
        assert!(!waits_after(&oldest, 300) && waits_after(&next, 300));
        let outcome = next.wait(|| {
            IS_FULL.store(true, Ordering::Relaxed);
            Ok(true)
        });
        assert!(matches!(outcome, Err(QueryError::Overloaded(_))));
    }

    #[test]
    fn an_exhausted_process_stops_all_large_queries_but_the_oldest() {
        let pool = QueryMemoryPool::new(1_000, 400, 1_000, "--memory", None).with_process_full_check(|| true);
        let pool = Arc::new(pool.with_load_shedding(|| true));
        let [oldest, next, small] = [(); 3].map(|()| QueryMemory::new(400, Some(pool.clone())));
        assert!(!waits_after(&oldest, 20) && !waits_after(&small, 15));
        assert!(waits_after(&next, 20), "the pool itself is nearly empty");
        assert!(matches!(next.wait(|| Ok(true)), Err(QueryError::Overloaded(_))));
    }

    #[test]
    fn stalled_query_does_not_block_others() {
        let [stalled, next, last] = three_queries();
        assert!(!waits_after(&stalled, 300));
        assert!(waits_after(&next, 300));
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
        next.wait(|| Ok(std::time::Instant::now() < deadline)).unwrap();
        assert!(waits_after(&last, 300), "only one query replaces the stalled one");
    }

    #[test]
    fn guaranteed_memory_of_all_queries_fits_within_the_limit() {
        let guaranteed = |limit, queries| QueryMemoryPool::new(limit, 160, queries, "", None).guaranteed;
        assert_eq!(
            (guaranteed(100, 3), guaranteed(100, 50), guaranteed(100, 1_000)),
            (10, 2, 0)
        );
        assert_eq!(guaranteed(100, usize::MAX), 0);
    }

    #[test]
    fn default_limit_is_at_most_the_share_of_the_budget() {
        const MIB: usize = 1 << 20;
        let limits_mib = |share_mib: Option<u64>, cpus| {
            let (total_bytes, per_query) = default_limits(share_mib.map(|mib| mib << 20), 512 * MIB, cpus);
            (total_bytes / MIB, per_query / MIB)
        };
        assert_eq!(limits_mib(None, 1), (2_048, 512));
        assert_eq!(limits_mib(None, 64), (8_192, 512));
        assert_eq!(limits_mib(Some(64 << 10), 8), (4_096, 512));
        assert_eq!(limits_mib(Some(512), 2), (512, 256));
        assert_eq!(limits_mib(Some(512), 16), (512, 256));
        assert_eq!(limits_mib(Some(0), 16), (0, 0));
    }
}
