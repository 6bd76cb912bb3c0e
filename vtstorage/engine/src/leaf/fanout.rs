//! Runs the tasks of one query in parallel on the query pool. The calling thread runs tasks too, so the query makes
//! progress even when all other threads are busy; threads that become free join as helpers. Each thread yields to other
//! queries between tasks, and a long task must also yield by itself ([`common_plan::schedule`]).

use super::query::LeafQuery;
use common_plan::schedule::{QueryThreadPool, maybe_yield, while_blocked, with_memory_scope};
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
        task_count,
        next_index: AtomicUsize::new(0),
        stopped: AtomicBool::new(false),
        helpers: Mutex::default(),
        helper_finished: Condvar::new(),
    });
    for _ in 1..threads.min(task_count) {
        let shared = shared.clone();
        pool.spawn_helper(move || shared.run_helper());
    }
    let outcome = shared.run_tasks(&*work);
    shared.work.lock().take();
    match shared.join_helpers() {
        Some(error) => Err(error),
        None => outcome,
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
        while !self.stopped.load(Ordering::Relaxed) {
            if let Err(error) = maybe_yield() {
                self.stopped.store(true, Ordering::Relaxed);
                return Err(error.into());
            }
            let index = self.next_index.fetch_add(1, Ordering::Relaxed);
            if index >= self.task_count {
                break;
            }
            match with_memory_scope(|| work(index)) {
                Ok(ControlFlow::Continue(())) => {}
                Ok(ControlFlow::Break(())) => self.stopped.store(true, Ordering::Relaxed),
                Err(error) => {
                    self.stopped.store(true, Ordering::Relaxed);
                    return Err(error);
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::ids::TenantId;
    use common_plan::contract::QueryContext;
    use std::sync::mpsc;

    /// Runs `for_each` on a dedicated pool.
    fn run(
        threads: usize,
        task_count: usize,
        work: impl Fn(usize) -> Result<ControlFlow<()>, StorageError> + Send + Sync + 'static,
    ) -> Result<(), StorageError> {
        let pool = Arc::new(QueryThreadPool::new("test", threads).unwrap());
        let (sender, receiver) = mpsc::channel();
        let inner = pool.clone();
        pool.spawn(TenantId::default(), &QueryContext::unlimited(), move || {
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
