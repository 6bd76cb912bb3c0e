//! The thread pool for queries. A thread that yields keeps its stack and parks while another thread runs in its place,
//! so there are more threads than are running at any time.

use super::queue::RunQueue;
use super::work::{self, QueryJobOwner, ThreadWaker};
use crate::contract::{QueryContext, QueryError};
use common_model::ids::TenantId;
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

type QueryJob = Box<dyn FnOnce() + Send>;

/// A pool of threads that queries share in time slices. Dropping it runs the queued jobs to completion.
pub struct QueryThreadPool {
    shared: Arc<QueryThreadPoolInner>,
    threads: usize,
}

/// Throttles the threads of a pool, to leave CPU time for more urgent work outside of it.
pub trait PoolThrottle: Send + Sync + 'static {
    /// Called by each thread before its first job.
    fn on_thread_start(&self);

    /// Called by a thread after each time slice, with the CPU time that the slice used. While the thread sleeps here,
    /// it keeps its concurrency slot.
    fn after_time_slice(&self, cpu_time: Duration);
}

pub(super) struct QueryThreadPoolInner {
    name: String,
    pub(super) throttle: Option<Arc<dyn PoolThrottle>>,
    /// Maximum number of idle threads that are kept alive.
    max_idle_threads: usize,
    pub(super) state: Mutex<QueryThreadPoolState>,
    changed: Condvar,
}

pub(super) struct QueryThreadPoolState {
    pub(super) queue: RunQueue<QueryJobOwner, ScheduledAction>,
    /// Jobs that have been scheduled but not yet picked up by a thread.
    ready: VecDeque<(QueryJobOwner, QueryJob)>,
    /// Number of threads waiting for a ready job.
    idle_threads: usize,
    threads: Vec<JoinHandle<()>>,
    closed: bool,
}

/// The action to take when a queue entry is scheduled: start a new job, or resume a parked thread.
pub(super) enum ScheduledAction {
    Job(QueryJob, Instant),
    Resume(Arc<ThreadWaker>),
}

impl fmt::Debug for QueryThreadPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueryThreadPool")
            .field("threads", &self.threads)
            .finish_non_exhaustive()
    }
}

impl QueryThreadPool {
    /// Creates a pool in which `threads` threads (at least one) run at a time. Light queries may run in addition to
    /// them.
    ///
    /// # Errors
    /// Fails if a thread cannot be spawned.
    pub fn new(name: &str, threads: usize) -> std::io::Result<Self> {
        Self::start(name, threads, None)
    }

    fn start(name: &str, threads: usize, throttle: Option<Arc<dyn PoolThrottle>>) -> std::io::Result<Self> {
        let threads = threads.max(1);
        let shared = Arc::new(QueryThreadPoolInner {
            name: name.into(),
            throttle,
            max_idle_threads: 4 * threads,
            state: Mutex::new(QueryThreadPoolState {
                queue: RunQueue::new(threads),
                ready: VecDeque::new(),
                idle_threads: 0,
                threads: Vec::new(),
                closed: false,
            }),
            changed: Condvar::new(),
        });
        let pool = Self { shared, threads };
        for _ in 0..threads {
            pool.shared.add_thread(&mut pool.shared.state.lock())?;
        }
        Ok(pool)
    }

    /// Like [`Self::new`], but throttled, for low-priority queries.
    ///
    /// # Errors
    /// Fails if a thread cannot be spawned.
    pub fn throttled(name: &str, threads: usize, throttle: Arc<dyn PoolThrottle>) -> std::io::Result<Self> {
        Self::start(name, threads, Some(throttle))
    }

    /// Number of threads that run at a time.
    pub fn threads(&self) -> usize {
        self.threads
    }

    /// Queues `job` as work on `query` for `tenant`. See [the module documentation](super) for the rules that jobs must
    /// follow. The caller must limit the number of queries.
    pub fn spawn(&self, tenant: TenantId, query: &QueryContext, job: impl FnOnce() + Send + 'static) {
        let owner = QueryJobOwner {
            tenant,
            context: query.clone(),
            is_helper: false,
            has_started: false,
            is_rejected: false,
        };
        self.enqueue_job(owner, Box::new(job));
    }

    /// Like [`Self::spawn`], but waits for the result of the work.
    ///
    /// # Errors
    /// Fails if the work ended without a result.
    pub async fn execute<T: Send + 'static>(
        &self,
        tenant: TenantId,
        query: &QueryContext,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, QueryError> {
        let (sender, outcome) = oneshot::channel();
        // The receiver may have been dropped.
        self.spawn(tenant, query, move || drop(sender.send(work())));
        let aborted = |_| QueryError::Storage("query execution ended unexpectedly".to_owned());
        outcome.await.map_err(aborted)
    }

    /// Runs `job` on another thread for the calling thread's query, when a thread is spare and there is enough memory.
    /// Does nothing if the calling thread is not running a query.
    pub fn spawn_helper(&self, job: impl FnOnce() + Send + 'static) {
        if let Some(owner) = work::current_owner() {
            let owner = QueryJobOwner {
                is_helper: true,
                has_started: false,
                ..owner
            };
            let query = owner.context.clone();
            let helper_job = move || {
                if !query.is_short_of_memory() {
                    job();
                }
            };
            self.enqueue_job(owner, Box::new(helper_job));
        }
    }

    fn enqueue_job(&self, owner: QueryJobOwner, job: QueryJob) {
        let action = ScheduledAction::Job(job, Instant::now());
        self.shared.enqueue(&mut self.shared.state.lock(), owner, action);
    }

    /// Waits for all jobs, and ends the threads.
    pub fn close(&self) {
        self.shared.state.lock().closed = true;
        self.shared.changed.notify_all();
        let current_thread = std::thread::current().id();
        // Jobs that are still queued may spawn more threads.
        super::while_blocked(|| {
            loop {
                let threads = std::mem::take(&mut self.shared.state.lock().threads);
                if threads.is_empty() {
                    break;
                }
                for thread in threads {
                    // A job may hold the last handle to the pool, and a thread cannot join itself.
                    if thread.thread().id() != current_thread {
                        let _ = thread.join();
                    }
                }
            }
        });
    }
}

impl QueryThreadPoolInner {
    /// Adds an entry to the run queue, and starts everything that can run.
    pub(super) fn enqueue(
        self: &Arc<Self>,
        state: &mut QueryThreadPoolState,
        owner: QueryJobOwner,
        action: ScheduledAction,
    ) {
        state.queue.push(owner, action);
        self.dispatch(state);
    }

    /// Starts or resumes all entries that the run queue schedules.
    pub(super) fn dispatch(self: &Arc<Self>, state: &mut QueryThreadPoolState) {
        while let Some((owner, action)) = state.queue.next() {
            match action {
                ScheduledAction::Resume(waker) => waker.wake(),
                ScheduledAction::Job(job, queued_at) => {
                    owner.record_thread_wait(queued_at.elapsed());
                    state.ready.push_back((owner, job));
                    if state.ready.len() <= state.idle_threads {
                        self.changed.notify_one();
                    } else if let Err(error) = self.add_thread(state) {
                        // An existing thread will pick up the job later.
                        tracing::warn!(%error, "cannot start another query thread");
                    }
                }
            }
        }
    }

    fn add_thread(self: &Arc<Self>, state: &mut QueryThreadPoolState) -> std::io::Result<()> {
        let shared = self.clone();
        let thread = std::thread::Builder::new().name(self.name.clone());
        state.threads.retain(|thread| !thread.is_finished());
        state.threads.push(thread.spawn(move || shared.worker_loop())?);
        Ok(())
    }

    fn worker_loop(self: Arc<Self>) {
        if let Some(throttle) = &self.throttle {
            throttle.on_thread_start();
        }
        while let Some((owner, job)) = self.next_job() {
            work::run_job(&self, owner, job);
        }
    }

    fn next_job(&self) -> Option<(QueryJobOwner, QueryJob)> {
        let mut state = self.state.lock();
        loop {
            if let Some(job) = state.ready.pop_front() {
                return Some(job);
            }
            if state.closed || state.idle_threads >= self.max_idle_threads {
                return None;
            }
            state.idle_threads += 1;
            self.changed.wait(&mut state);
            state.idle_threads -= 1;
        }
    }
}

impl Drop for QueryThreadPool {
    fn drop(&mut self) {
        self.close();
    }
}

#[cfg(test)]
mod tests;
