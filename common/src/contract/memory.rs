//! The memory that a query holds, and what all queries of a process hold together.

use super::QueryError;
use super::memory_queue::{Holder, MemoryQueue, Position};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// A bound on what queries hold together. Those that hold little always get more: where memory runs short, large queries
/// wait for the oldest of them, or are refused, and not whoever comes next.
#[derive(Debug)]
pub struct SharedMemory {
    limit: usize,
    per_query: usize,
    /// What each query may hold in any case
    free: usize,
    used: AtomicUsize,
    queue: MemoryQueue,
    /// Then no further query waits
    is_process_full: fn() -> bool,
    /// The flag that sets the limit
    flag: &'static str,
}

/// A query may always hold this part of what the largest may, however much others hold; less where very many may run.
const SMALL: usize = 16;

/// A query that holds no more than this part of what all may hold does not wait.
const NEVER_WAITING: usize = 256;

impl SharedMemory {
    /// `limit` bytes for all queries, of which `queries` run at a time, and each may hold `per_query`. `flag` is what operators
    /// set the limit by.
    ///
    /// 0: as much as some large queries need, more of them where there are more CPUs. But no more than half of `room`, which is
    /// what the process has for queries and caches, if that is known, and half of that for one query: a container often has all
    /// CPUs of its host, and seldom its memory.
    pub fn new(limit: usize, per_query: usize, queries: usize, flag: &'static str, room: Option<u64>) -> Self {
        let (limit, per_query) = match limit {
            0 => {
                let cpus = std::thread::available_parallelism().map_or(2, usize::from);
                shares(room, per_query, cpus)
            }
            limit => (limit, per_query),
        };
        Self {
            limit,
            per_query,
            // What all queries may hold in any case is no more than the limit.
            free: (per_query / SMALL).min(limit / queries.max(1)),
            used: AtomicUsize::new(0),
            queue: MemoryQueue::new(),
            is_process_full: || false,
            flag,
        }
    }

    /// The same, where a query that would have to wait is refused while `is_process_full`. It holds more than is counted, such as
    /// the rows that it was working on, and would keep all of that while it waits.
    pub fn waiting_unless(self, is_process_full: fn() -> bool) -> Self {
        Self {
            is_process_full,
            ..self
        }
    }

    /// The most that all queries may hold.
    pub fn limit(&self) -> usize {
        self.limit
    }

    /// The most that one query may hold.
    pub fn per_query(&self) -> usize {
        self.per_query
    }

    /// The bytes that queries hold now.
    pub fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    /// What is kept free for the first query in the queue.
    fn kept_for_first(&self) -> usize {
        self.per_query.min(self.limit / 2)
    }

    /// Whether a query is so small that it waits for nobody.
    fn is_small(&self, own: usize) -> bool {
        own <= self.free.max(self.limit / NEVER_WAITING)
    }

    /// Whether a query that holds `own` of `all` may grow beside the first one. It leaves twice as much as it has, so the smaller a
    /// query is, the later it has to wait.
    fn has_room(&self, own: usize, all: usize) -> bool {
        let left = (self.limit - self.kept_for_first()).saturating_sub(all);
        self.is_small(own) || own <= left / 2
    }

    /// Whether a query that holds `own` may keep it. Memory is counted when it has been taken: so there can be too much although
    /// queries wait, and some cannot wait.
    fn allows(&self, holder: &Holder, own: usize, all: usize) -> bool {
        if all <= self.limit || own <= self.free {
            return true;
        }
        match self.queue.position(holder) {
            Position::First => own <= self.kept_for_first(),
            Position::Behind { first_holds } => all.saturating_sub(first_holds) <= self.limit,
        }
    }

    fn refusal(&self) -> QueryError {
        QueryError::Overloaded(format!(
            "large queries are using all {} bytes of query memory; see {}",
            self.limit, self.flag
        ))
    }
}

/// What all queries may hold, and what one of them.
fn shares(room: Option<u64>, per_query: usize, cpus: usize) -> (usize, usize) {
    let half = room.map_or(usize::MAX, |room| usize::try_from(room / 2).unwrap_or(usize::MAX));
    let all = per_query.saturating_mul(cpus.clamp(4, 16)).min(half);
    (all, per_query.min(all / 2))
}

/// The memory of one query. What it still holds is given back when this is dropped.
#[derive(Debug)]
pub(super) struct Memory {
    pub(super) limit: usize,
    holder: Arc<Holder>,
    shared: Option<Arc<SharedMemory>>,
    /// It has grown while memory was short, and has not been told to go on since
    has_outgrown: AtomicBool,
    is_queued: AtomicBool,
}

impl Memory {
    /// Takes it from `shared`, if that is given.
    pub(super) fn new(limit: usize, shared: Option<Arc<SharedMemory>>) -> Self {
        let holder = shared.as_ref().map(|shared| shared.queue.holder());
        Self {
            limit,
            holder: holder.unwrap_or_else(|| Holder::new(0)),
            shared,
            has_outgrown: AtomicBool::new(false),
            is_queued: AtomicBool::new(false),
        }
    }

    pub(super) fn used(&self) -> usize {
        self.holder.used.load(Ordering::Relaxed)
    }

    /// Takes `bytes` more, without waiting. What is refused counts as well, and is to be released.
    pub(super) fn reserve(&self, bytes: usize, what: &'static str) -> Result<(), QueryError> {
        let add = |sum: &AtomicUsize| sum.fetch_add(bytes, Ordering::Relaxed).saturating_add(bytes);
        let own = add(&self.holder.used);
        let shared = self.shared.as_ref().map(|shared| (shared, add(&shared.used)));
        if own > self.limit {
            return Err(QueryError::OverBudget {
                limit_bytes: self.limit,
                what: what.into(),
            });
        }
        let Some((shared, all)) = shared else { return Ok(()) };
        if !shared.has_room(own, all) {
            self.has_outgrown.store(true, Ordering::Relaxed);
        }
        match shared.allows(&self.holder, own, all) {
            true => Ok(()),
            false => Err(shared.refusal()),
        }
    }

    pub(super) fn release(&self, bytes: usize) {
        let less = |used: usize| Some(used.saturating_sub(bytes));
        let before = self
            .holder
            .used
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, less);
        if let (Some(shared), Ok(before)) = (&self.shared, before) {
            shared.used.fetch_sub(before.min(bytes), Ordering::Relaxed);
        }
    }

    /// Whether the query has to wait before it takes more. It joins the queue if it has grown while memory was short.
    pub(super) fn must_wait(&self) -> bool {
        let has_outgrown = self.has_outgrown.load(Ordering::Relaxed);
        let Some(shared) = self.shared.as_ref().filter(|_| has_outgrown) else {
            return false;
        };
        match self.is_queued.swap(true, Ordering::Relaxed) {
            true => shared.queue.note_activity(&self.holder),
            false => shared.queue.join(&self.holder),
        }
        let must_wait = match shared.queue.position(&self.holder) {
            Position::First => false,
            Position::Behind { first_holds } => {
                !shared.has_room(self.used(), shared.used().saturating_sub(first_holds))
            }
        };
        if !must_wait {
            self.has_outgrown.store(false, Ordering::Relaxed);
        }
        must_wait
    }

    /// Blocks while the query [must wait](Self::must_wait), as long as `has_patience` says so.
    pub(super) fn wait(&self, has_patience: impl Fn() -> Result<bool, QueryError>) -> Result<(), QueryError> {
        let Some(shared) = &self.shared else { return Ok(()) };
        if (shared.is_process_full)() {
            return Err(shared.refusal());
        }
        while self.must_wait() {
            if !has_patience()? {
                return Err(shared.refusal());
            }
            shared.queue.pause();
        }
        Ok(())
    }

    /// Whether the query has no room to grow beside the first one in the queue, or will have none once it is no longer small.
    pub(super) fn is_short(&self) -> bool {
        self.shared.as_ref().is_some_and(|shared| {
            let own = self.used().max(shared.limit / NEVER_WAITING).max(shared.free);
            !shared.has_room(own.saturating_add(1), shared.used())
                && shared.queue.position(&self.holder) != Position::First
        })
    }

    /// The query is worked on. It keeps its place in the queue by this, as long as it holds much.
    pub(super) fn note_work(&self) {
        if let Some(shared) = &self.shared
            && self.is_queued.load(Ordering::Relaxed)
            && !shared.is_small(self.used())
        {
            shared.queue.note_activity(&self.holder);
        }
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        self.release(usize::MAX);
        if let Some(shared) = &self.shared
            && *self.is_queued.get_mut()
        {
            shared.queue.leave(&self.holder);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_queries_are_refused_where_memory_runs_short_and_small_ones_are_not() {
        let shared = Arc::new(SharedMemory::new(100, 160, 3, "--memory", None));
        let query = || Memory::new(90, Some(shared.clone()));
        let (first, second, small) = (query(), query(), query());
        assert!(first.reserve(80, "a").is_ok() && second.reserve(20, "b").is_ok());
        let refused = second.reserve(5, "b").unwrap_err();
        assert!(refused.to_string().contains("--memory"), "{refused}");
        assert!(small.reserve(10, "c").is_ok());
        assert!(matches!(first.reserve(20, "a"), Err(QueryError::OverBudget { .. })));
        drop(first);
        assert_eq!(shared.used(), 35);
        assert!(second.reserve(60, "b").is_ok());
        drop((second, small));
        assert_eq!(shared.used(), 0);
    }

    /// Three queries, the oldest first, that may hold 400 of 1,000 bytes each.
    fn three() -> [Memory; 3] {
        let shared = Arc::new(SharedMemory::new(1_000, 400, 1_000, "--memory", None));
        [(); 3].map(|()| Memory::new(400, Some(shared.clone())))
    }

    fn waits_after(query: &Memory, bytes: usize) -> bool {
        query.reserve(bytes, "a test").unwrap();
        query.must_wait()
    }

    #[test]
    fn the_oldest_query_goes_on_while_larger_ones_wait_and_smaller_ones_pass() {
        let [oldest, next, small] = three();
        assert!(!waits_after(&next, 200), "there is room");
        assert!(!waits_after(&oldest, 300));
        assert!(waits_after(&next, 100));
        assert!(!waits_after(&small, 50));
        assert!(!waits_after(&oldest, 100));
        assert!(next.is_short() && !oldest.is_short());
        let refused = next.wait(|| Ok(false)).unwrap_err();
        assert!(refused.to_string().contains("--memory"), "{refused}");
        drop(oldest);
        assert!(!next.must_wait());
    }

    #[test]
    fn the_oldest_query_gets_its_share_whatever_others_have_taken() {
        let [oldest, second, third] = three();
        assert!(!waits_after(&oldest, 300));
        assert!(waits_after(&second, 400) && waits_after(&third, 400));
        assert!(!waits_after(&oldest, 100));
    }

    #[test]
    fn nobody_waits_in_a_process_that_is_full() {
        let shared = Arc::new(SharedMemory::new(1_000, 400, 1_000, "--memory", None).waiting_unless(|| true));
        let [oldest, next] = [(); 2].map(|()| Memory::new(400, Some(shared.clone())));
        assert!(!waits_after(&oldest, 300) && waits_after(&next, 300));
        assert!(matches!(next.wait(|| Ok(true)), Err(QueryError::Overloaded(_))));
    }

    #[test]
    fn a_query_that_does_nothing_holds_nobody_up() {
        let [stalled, next, last] = three();
        assert!(!waits_after(&stalled, 300));
        assert!(waits_after(&next, 300));
        let until = std::time::Instant::now() + std::time::Duration::from_secs(60);
        next.wait(|| Ok(std::time::Instant::now() < until)).unwrap();
        assert!(waits_after(&last, 300), "one takes its place, not all");
    }

    #[test]
    fn what_all_queries_may_hold_in_any_case_is_within_the_limit() {
        let always = |limit, queries| SharedMemory::new(limit, 160, queries, "", None).free;
        assert_eq!((always(100, 3), always(100, 50), always(100, 1_000)), (10, 2, 0));
        assert_eq!(always(100, usize::MAX), 0);
    }

    #[test]
    fn queries_have_half_of_the_room_however_many_cpus_there_are() {
        const MIB: usize = 1 << 20;
        let of = |room: Option<u64>, cpus| {
            let (all, each) = shares(room.map(|mib| mib << 20), 512 * MIB, cpus);
            (all / MIB, each / MIB)
        };
        assert_eq!(of(None, 1), (2_048, 512));
        assert_eq!(of(None, 64), (8_192, 512));
        assert_eq!(of(Some(64 << 10), 8), (4_096, 512));
        assert_eq!(of(Some(1_024), 2), (512, 256));
        assert_eq!(of(Some(1_024), 16), (512, 256));
        assert_eq!(of(Some(0), 16), (0, 0));
    }
}
