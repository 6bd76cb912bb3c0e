//! Runs the tasks of one query in parallel on the query pool. The calling thread runs tasks too, so the query makes
//! progress even when all other threads are busy; threads that become free join as helpers. Each thread yields to other
//! queries between tasks, and a long task must also yield by itself ([`common_plan::schedule`]).
//!
//! The query's memory limit decides how many tasks run at once ([`TaskGroup`]).

use super::query::LeafQuery;
use common_plan::schedule::{QueryThreadPool, TaskGroup, maybe_yield, while_blocked};
use parking_lot::{Condvar, Mutex};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use vtstorage_disk::error::StorageError;

/// Runs the task with the given index. Returning `Break` means that no further task needs to start.
type FanOutTask = dyn Fn(usize) -> Result<ControlFlow<()>, StorageError> + Send + Sync;

struct FanOutState {
    /// Cleared at the end, because the closure's captures must not outlive the `for_each` call.
    work: Mutex<Option<Arc<FanOutTask>>>,
    group: Arc<TaskGroup>,
    task_count: usize,
    next_index: AtomicUsize,
    stopped: AtomicBool,
    helpers: Mutex<FanOutHelpers>,
    helper_finished: Condvar,
}

#[derive(Default)]
struct FanOutHelpers {
    active: usize,
    error: Option<StorageError>,
}

/// Calls `work` for each index in `0..task_count` on up to `threads` threads, starting the tasks in ascending order.
/// Returns once all started tasks have finished. After an error no further task starts, and the first error is
/// returned. Must be called on a pool thread.
pub(super) fn for_each(
    pool: &QueryThreadPool,
    threads: usize,
    task_count: usize,
    work: impl Fn(usize) -> Result<ControlFlow<()>, StorageError> + Send + Sync + 'static,
) -> Result<(), StorageError> {
    let work: Arc<FanOutTask> = Arc::new(work);
    let shared = Arc::new(FanOutState {
        work: Mutex::new(Some(work.clone())),
        group: TaskGroup::for_current_query(),
        task_count,
        next_index: AtomicUsize::new(0),
        stopped: AtomicBool::new(false),
        helpers: Mutex::default(),
        helper_finished: Condvar::new(),
    });
    for _ in 1..threads.min(task_count).min(shared.group.max_threads()) {
        let shared = shared.clone();
        pool.spawn_helper(move || shared.run_helper());
    }
    let outcome = shared.run_tasks(&*work);
    shared.work.lock().take();
    match shared.join_helpers() {
        Some(error) => Err(error),
        // The query may have ended during the last task, or there was none.
        None => outcome.and_then(|()| Ok(maybe_yield()?)),
    }
}

/// Each batch of [`for_each_in_order`] is this many times as large as the previous one.
const BATCH_GROWTH_FACTOR: usize = 16;

/// Like [`for_each`], for items of which usually only the first few are needed. They are taken in growing batches. The
/// first item runs alone, because its result often makes the others unnecessary.
pub(super) fn for_each_in_order<I: Send + Sync + 'static>(
    pool: &QueryThreadPool,
    mut items: impl Iterator<Item = I>,
    work: impl Fn(&I) -> Result<ControlFlow<()>, StorageError> + Send + Sync + 'static,
) -> Result<(), StorageError> {
    let shared = Arc::new((work, AtomicBool::new(false)));
    let mut batch_size: usize = 1;
    while !shared.1.load(Ordering::Relaxed) {
        let batch: Vec<I> = items.by_ref().take(batch_size).collect();
        if batch.is_empty() {
            break;
        }
        let shared = shared.clone();
        for_each(pool, pool.threads(), batch.len(), move |index| {
            let (work, is_done) = &*shared;
            let flow = work(&batch[index])?;
            is_done.fetch_or(flow.is_break(), Ordering::Relaxed);
            Ok(flow)
        })?;
        batch_size = batch_size.saturating_mul(BATCH_GROWTH_FACTOR);
    }
    Ok(())
}

/// Applies `work` to all items on the threads of the query's pool. The results are in the order of the items.
pub(super) fn map_in_parallel<I: Send + 'static, T: Send + 'static>(
    query: &LeafQuery,
    items: Vec<I>,
    work: impl Fn(I) -> Result<T, StorageError> + Send + Sync + 'static,
) -> Result<Vec<T>, StorageError> {
    let count = items.len();
    let queue = Mutex::new(items.into_iter().enumerate());
    let results = Arc::new(Mutex::new(Vec::with_capacity(count)));
    let shared = results.clone();
    for_each(&query.pool, query.pool.threads(), count, move |_| {
        let next = queue.lock().next();
        if let Some((index, item)) = next {
            let result = work(item)?;
            shared.lock().push((index, result));
        }
        Ok(ControlFlow::Continue(()))
    })?;
    let mut results = std::mem::take(&mut *results.lock());
    results.sort_unstable_by_key(|(index, _)| *index);
    Ok(results.into_iter().map(|(_, result)| result).collect())
}

impl FanOutState {
    fn run_helper(&self) {
        let work = {
            // Registers while `work` is locked, so the thread that clears `work` sees every helper that still holds it.
            let work = self.work.lock();
            let Some(work) = work.clone() else { return };
            self.helpers.lock().active += 1;
            work
        };
        let outcome = self.run_tasks(&*work);
        drop(work);
        let mut helpers = self.helpers.lock();
        helpers.active -= 1;
        if let Err(error) = outcome {
            helpers.error.get_or_insert(error);
        }
        self.helper_finished.notify_all();
    }

    /// Waits for all helpers to finish, and returns their first error.
    fn join_helpers(&self) -> Option<StorageError> {
        if self.helpers.lock().active > 0 {
            while_blocked(|| {
                self.helper_finished
                    .wait_while(&mut self.helpers.lock(), |helpers| helpers.active > 0)
            });
        }
        self.helpers.lock().error.take()
    }

    fn run_tasks(&self, work: &FanOutTask) -> Result<(), StorageError> {
        while self.has_tasks() {
            let outcome = maybe_yield().and_then(|()| self.group.run(|| self.run_next_task(work)));
            outcome.inspect_err(|_| self.stopped.store(true, Ordering::Relaxed))??;
        }
        Ok(())
    }

    fn has_tasks(&self) -> bool {
        !self.stopped.load(Ordering::Relaxed) && self.next_index.load(Ordering::Relaxed) < self.task_count
    }

    /// Picks the task only now, because the others may have finished the work while this thread waited for room.
    fn run_next_task(&self, work: &FanOutTask) -> Result<(), StorageError> {
        if self.stopped.load(Ordering::Relaxed) {
            return Ok(());
        }
        let index = self.next_index.fetch_add(1, Ordering::Relaxed);
        if index >= self.task_count {
            return Ok(());
        }
        let outcome = work(index);
        if !matches!(outcome, Ok(ControlFlow::Continue(()))) {
            self.stopped.store(true, Ordering::Relaxed);
        }
        outcome.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::ids::TenantId;
    use common_plan::contract::QueryContext;
    use common_plan::schedule::reserve_memory;
    use std::sync::mpsc;
    use std::time::Duration;

    /// Runs `for_each` on a dedicated pool.
    fn run(
        threads: usize,
        task_count: usize,
        work: impl Fn(usize) -> Result<ControlFlow<()>, StorageError> + Send + Sync + 'static,
    ) -> Result<(), StorageError> {
        run_query(&QueryContext::unlimited(), threads, task_count, work)
    }

    fn run_query(
        context: &QueryContext,
        threads: usize,
        task_count: usize,
        work: impl Fn(usize) -> Result<ControlFlow<()>, StorageError> + Send + Sync + 'static,
    ) -> Result<(), StorageError> {
        let pool = Arc::new(QueryThreadPool::new("test", threads).unwrap());
        let (sender, receiver) = mpsc::channel();
        let inner = pool.clone();
        pool.spawn(TenantId::default(), context, move || {
            sender
                .send(for_each(&inner, inner.threads(), task_count, work))
                .unwrap()
        });
        receiver.recv().unwrap()
    }

    #[test]
    fn every_task_runs_once() {
        for threads in [1, 3] {
            let done: Arc<Vec<AtomicUsize>> = Arc::new((0..100).map(|_| AtomicUsize::new(0)).collect());
            let counts = done.clone();
            run(threads, 100, move |index| {
                counts[index].fetch_add(1, Ordering::Relaxed);
                Ok(ControlFlow::Continue(()))
            })
            .unwrap();
            assert!(done.iter().all(|count| count.load(Ordering::Relaxed) == 1));
        }
    }

    #[test]
    fn no_task_starts_after_a_break_or_an_error() {
        let started = Arc::new(AtomicUsize::new(0));
        let counter = started.clone();
        run(1, 100, move |index| {
            counter.fetch_add(1, Ordering::Relaxed);
            Ok(if index == 4 {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            })
        })
        .unwrap();
        assert_eq!(started.load(Ordering::Relaxed), 5);
        let counter = started.clone();
        let failed = run(2, 100, move |_| {
            counter.fetch_add(1, Ordering::Relaxed);
            Err(StorageError::corrupt("test", "stop"))
        });
        assert!(matches!(failed, Err(StorageError::Corrupt { .. })));
        assert!(started.load(Ordering::Relaxed) <= 5 + 2);
    }

    const MIB: usize = 1 << 20;

    #[test]
    fn tasks_that_fit_into_memory_one_by_one_succeed_on_any_number_of_threads() {
        for threads in [2, 16, 64] {
            let context = QueryContext::new(Duration::from_secs(600), 52 * MIB);
            run_query(&context, threads, 200, |_| {
                for _ in 0..8 {
                    reserve_memory(5 * MIB, "reading a page")?;
                    std::thread::yield_now();
                }
                Ok(ControlFlow::Continue(()))
            })
            .unwrap();
            assert_eq!(context.memory_used(), 0);
        }
    }

    #[test]
    fn large_tasks_run_at_the_same_time_if_the_memory_limit_allows_it() {
        let context = QueryContext::new(Duration::from_secs(600), 512 * MIB);
        let barrier = std::sync::Barrier::new(4);
        run_query(&context, 4, 4, move |_| {
            reserve_memory(40 * MIB, "reading a block")?;
            barrier.wait();
            Ok(ControlFlow::Continue(()))
        })
        .unwrap();
    }

    #[test]
    fn two_threads_work_at_the_same_time() {
        // Each task waits for the other one to start.
        let barrier = std::sync::Barrier::new(2);
        run(2, 2, move |_| {
            barrier.wait();
            Ok(ControlFlow::Continue(()))
        })
        .unwrap();
    }
}
