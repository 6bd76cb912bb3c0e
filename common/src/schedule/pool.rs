//! The threads of queries. One that gives way keeps what it has begun and waits; others go on in its place. So there are more
//! threads than work at a time.

use super::queue::RunQueue;
use super::work::{self, Owner, Turn};
use crate::contract::{QueryContext, QueryError};
use crate::ids::TenantId;
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

type Job = Box<dyn FnOnce() + Send>;

/// Threads that queries share by turns. Dropping it finishes the jobs that wait.
pub struct WorkPool {
    shared: Arc<PoolInner>,
    threads: usize,
}

/// How the threads of a pool leave the CPUs to more urgent work outside of it.
pub trait Restraint: Send + Sync + 'static {
    /// Called by each thread before its first job.
    fn begin_thread(&self);

    /// Called by a thread after each piece of work, with the CPU time of that. While it sleeps here, no other one takes its place.
    fn rest(&self, worked: Duration);
}

pub(super) struct PoolInner {
    name: String,
    pub(super) restraint: Option<Arc<dyn Restraint>>,
    /// Threads that are kept when they have nothing to do
    kept: usize,
    pub(super) state: Mutex<State>,
    changed: Condvar,
}

pub(super) struct State {
    pub(super) queue: RunQueue<Owner, Start>,
    /// Whose turn has come, and which no thread has taken yet
    ready: VecDeque<(Owner, Job)>,
    /// Threads that wait for these
    idle: usize,
    threads: Vec<JoinHandle<()>>,
    closed: bool,
}

/// What begins when a turn comes.
pub(super) enum Start {
    Job(Job, Instant),
    GoOn(Arc<Turn>),
}

impl fmt::Debug for WorkPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WorkPool")
            .field("threads", &self.threads)
            .finish_non_exhaustive()
    }
}

impl WorkPool {
    /// A pool in which `threads` threads (at least one) work at a time, and light queries beside them.
    ///
    /// # Errors
    /// When the system has no thread.
    pub fn new(name: &str, threads: usize) -> std::io::Result<Self> {
        Self::start(name, threads, None)
    }

    fn start(name: &str, threads: usize, restraint: Option<Arc<dyn Restraint>>) -> std::io::Result<Self> {
        let threads = threads.max(1);
        let shared = Arc::new(PoolInner {
            name: name.into(),
            restraint,
            kept: 4 * threads,
            state: Mutex::new(State {
                queue: RunQueue::new(threads),
                ready: VecDeque::new(),
                idle: 0,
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

    /// As [`Self::new`] with a thread for each CPU.
    ///
    /// # Errors
    /// When the system has no thread.
    pub fn on_all_cpus(name: &str) -> std::io::Result<Self> {
        Self::new(name, cpus())
    }

    /// As [`Self::on_all_cpus`], for queries that can wait.
    ///
    /// # Errors
    /// When the system has no thread.
    pub fn restrained(name: &str, restraint: Arc<dyn Restraint>) -> std::io::Result<Self> {
        Self::start(name, cpus(), Some(restraint))
    }

    /// The number of threads that work at a time.
    pub fn threads(&self) -> usize {
        self.threads
    }

    /// Does `job`, which is work on this query of `tenant`, when its turn comes. See [the module](super) on how it is written.
    /// Whoever calls bounds the number of queries.
    pub fn run(&self, tenant: TenantId, query: &QueryContext, job: impl FnOnce() + Send + 'static) {
        let owner = Owner {
            tenant,
            context: query.clone(),
            helps: false,
            has_begun: false,
        };
        self.queue(owner, Box::new(job));
    }

    /// As [`Self::run`], and waits for what comes of it.
    ///
    /// # Errors
    /// When the work broke off without an outcome.
    pub async fn done<T: Send + 'static>(
        &self,
        tenant: TenantId,
        query: &QueryContext,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, QueryError> {
        let (sender, outcome) = oneshot::channel();
        // Whoever waited may have gone.
        self.run(tenant, query, move || drop(sender.send(work())));
        let broken = |_| QueryError::Storage("query execution ended unexpectedly".to_owned());
        outcome.await.map_err(broken)
    }

    /// Has another thread do `job` for the query that the calling thread works on, when there is one to spare and memory for it.
    /// Called elsewhere, it does nothing.
    pub fn help(&self, job: impl FnOnce() + Send + 'static) {
        if let Some(owner) = work::owner() {
            let owner = Owner {
                helps: true,
                has_begun: false,
                ..owner
            };
            let query = owner.context.clone();
            let help = move || {
                if !query.is_short_of_memory() {
                    job();
                }
            };
            self.queue(owner, Box::new(help));
        }
    }

    fn queue(&self, owner: Owner, job: Job) {
        let start = Start::Job(job, Instant::now());
        self.shared.wait(&mut self.shared.state.lock(), owner, start);
    }
}

fn cpus() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

impl PoolInner {
    /// Queues something.
    pub(super) fn wait(self: &Arc<Self>, state: &mut State, owner: Owner, start: Start) {
        state.queue.wait(owner, start);
        self.begin(state);
    }

    /// Begins everything whose turn has come.
    pub(super) fn begin(self: &Arc<Self>, state: &mut State) {
        while let Some((owner, start)) = state.queue.next() {
            match start {
                Start::GoOn(turn) => turn.comes(),
                Start::Job(job, since) => {
                    owner.waited(since.elapsed());
                    state.ready.push_back((owner, job));
                    if state.ready.len() <= state.idle {
                        self.changed.notify_one();
                    } else if let Err(error) = self.add_thread(state) {
                        // One of those that are there takes the job later.
                        tracing::warn!(%error, "cannot start another query thread");
                    }
                }
            }
        }
    }

    fn add_thread(self: &Arc<Self>, state: &mut State) -> std::io::Result<()> {
        let shared = self.clone();
        let thread = std::thread::Builder::new().name(self.name.clone());
        state.threads.retain(|thread| !thread.is_finished());
        state.threads.push(thread.spawn(move || shared.work())?);
        Ok(())
    }

    fn work(self: Arc<Self>) {
        if let Some(restraint) = &self.restraint {
            restraint.begin_thread();
        }
        while let Some((owner, job)) = self.next() {
            work::work_on(&self, owner, job);
        }
    }

    fn next(&self) -> Option<(Owner, Job)> {
        let mut state = self.state.lock();
        loop {
            if let Some(job) = state.ready.pop_front() {
                return Some(job);
            }
            if state.closed || state.idle >= self.kept {
                return None;
            }
            state.idle += 1;
            self.changed.wait(&mut state);
            state.idle -= 1;
        }
    }
}

impl Drop for WorkPool {
    fn drop(&mut self) {
        self.shared.state.lock().closed = true;
        self.shared.changed.notify_all();
        let this = std::thread::current().id();
        // Jobs that still wait may start further threads.
        super::idle(|| {
            loop {
                let threads = std::mem::take(&mut self.shared.state.lock().threads);
                if threads.is_empty() {
                    break;
                }
                for thread in threads {
                    // A job may hold the last handle of the pool.
                    if thread.thread().id() != this {
                        let _ = thread.join();
                    }
                }
            }
        });
    }
}

#[cfg(test)]
mod tests;
