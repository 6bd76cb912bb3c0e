//! The query that the calling thread works on.

use super::pool::{PoolInner, Start};
use super::queue::{self, Claim};
use crate::contract::{QueryContext, QueryError, WaitFor};
use crate::ids::TenantId;
use rustix::time::{ClockId, clock_gettime};
use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::Thread;
use std::time::{Duration, Instant};

thread_local! {
    /// Threads of other pools, and those of the async runtime, have none.
    static WORK: RefCell<Option<Work>> = const { RefCell::new(None) };
}

/// Lets others go on, if the thread has worked on its query for some milliseconds, or the query has to wait for memory. To be
/// called in every loop that may run for longer, and without holding a lock; see [the module](super).
///
/// # Errors
/// Once the query is cancelled or late, or has waited for memory in vain. On a thread that works on no query there is none.
pub fn give_way() -> Result<(), QueryError> {
    WORK.with_borrow_mut(|work| match work {
        Some(work) => work.give_way(),
        None => Ok(()),
    })
}

/// Counts `bytes` more that the query holds for what the thread does, until that [`part`] of its work is over. To be called while a
/// column is read, and not when all of it is there: by then other threads have read theirs, too. It waits where memory is short, so
/// no lock may be held.
///
/// # Errors
/// When the query may not hold as much. On a thread that works on no query there is none.
pub fn hold(bytes: usize, what: &'static str) -> Result<(), QueryError> {
    WORK.with_borrow_mut(|work| match work {
        Some(work) => {
            // What is refused counts as well, until it is given back.
            work.held += bytes;
            work.owner.context.reserve(bytes, what)?;
            work.wait_for_memory()
        }
        None => Ok(()),
    })
}

/// Does a part of the work on a query, and then gives back what was taken by [`hold`] for it. What comes out of it has to be
/// counted by itself.
pub fn part<T>(work: impl FnOnce() -> T) -> T {
    let held = || WORK.with_borrow(|work| work.as_ref().map_or(0, |work| work.held));
    let _part = Part { before: held() };
    work()
}

/// Gives back what was taken since it was made.
struct Part {
    before: usize,
}

impl Drop for Part {
    fn drop(&mut self) {
        WORK.with_borrow_mut(|work| {
            if let Some(work) = work {
                work.give_back(self.before);
            }
        });
    }
}

/// Waits for something else than a turn, and leaves the thread's place to others in the meantime.
pub fn idle<T>(wait: impl FnOnce() -> T) -> T {
    let Some(mut work) = WORK.with_borrow_mut(Option::take) else {
        return wait();
    };
    work.leave();
    let _back = Back(Some(work));
    wait()
}

/// Goes on with the work when dropped.
struct Back(Option<Work>);

impl Drop for Back {
    fn drop(&mut self) {
        if let Some(mut work) = self.0.take() {
            work.come_back();
            WORK.set(Some(work));
        }
    }
}

/// Whose work something is.
#[derive(Clone)]
pub(super) struct Owner {
    pub(super) tenant: TenantId,
    pub(super) context: QueryContext,
    /// Not the query's first thread, whose waiting is the query's
    pub(super) helps: bool,
    /// It has begun. Then the query is not done before it is, and it is no longer to be spared
    pub(super) has_begun: bool,
}

impl Claim for Owner {
    fn tenant(&self) -> TenantId {
        self.tenant
    }

    fn started(&self) -> Instant {
        self.context.started()
    }

    fn used(&self) -> Duration {
        match self.context.check() {
            Ok(()) => self.context.usage().counted(),
            // One that is cancelled or late goes first: it only has to end, and holds memory until then.
            Err(_) => Duration::ZERO,
        }
    }

    fn can_be_spared(&self) -> bool {
        self.helps && !self.has_begun
    }
}

/// A thread at work on a query.
struct Work {
    pool: Arc<PoolInner>,
    owner: Owner,
    turn: Arc<Turn>,
    /// When its piece is over
    until: Instant,
    /// What the thread had used up to what is charged already
    charged: Duration,
    /// Bytes that were taken by [`hold`]
    held: usize,
}

/// Works on `job` as its owner's.
pub(super) fn work_on(pool: &Arc<PoolInner>, owner: Owner, job: impl FnOnce()) {
    let mut work = Work {
        pool: pool.clone(),
        owner: Owner {
            has_begun: true,
            ..owner
        },
        turn: Arc::new(Turn::of_this_thread()),
        until: Instant::now(),
        charged: cpu_of_this_thread(),
        held: 0,
    };
    work.begin_piece();
    WORK.set(Some(work));
    let _done = Done;
    job();
}

/// Ends the work when dropped.
struct Done;

impl Drop for Done {
    fn drop(&mut self) {
        if let Some(mut work) = WORK.take() {
            work.give_back(0);
            work.leave();
        }
    }
}

/// What the thread works for, for those that help with it.
pub(super) fn owner() -> Option<Owner> {
    WORK.with_borrow(|work| work.as_ref().map(|work| work.owner.clone()))
}

impl Work {
    fn give_way(&mut self) -> Result<(), QueryError> {
        self.owner.context.check()?;
        self.wait_for_memory()?;
        if Instant::now() < self.until {
            return Ok(());
        }
        let used = self.end_piece();
        let mut state = self.pool.state.lock();
        state.queue.charge(&self.owner, used);
        let others_wait = state.queue.is_contended();
        if others_wait {
            state.queue.leave(&self.owner);
            self.pool.wait(&mut state, self.owner.clone(), self.start());
        }
        drop(state);
        if others_wait {
            self.wait();
        }
        self.begin_piece();
        self.owner.context.check()
    }

    /// Leaves the place to others for as long as the query may take no more memory.
    fn wait_for_memory(&mut self) -> Result<(), QueryError> {
        if !self.owner.context.must_wait_for_memory() {
            return Ok(());
        }
        self.leave();
        let since = Instant::now();
        let outcome = self.owner.context.wait_for_memory();
        if !self.owner.helps {
            self.owner.context.usage().add_wait(WaitFor::Memory, since.elapsed());
        }
        self.come_back();
        outcome
    }

    /// Holds no more than `before` any longer.
    fn give_back(&mut self, before: usize) {
        let more = self.held.saturating_sub(before);
        self.held -= more;
        self.owner.context.release(more);
    }

    /// Leaves the place to others.
    fn leave(&mut self) {
        let used = self.end_piece();
        let mut state = self.pool.state.lock();
        state.queue.charge(&self.owner, used);
        state.queue.leave(&self.owner);
        self.pool.begin(&mut state);
    }

    /// Waits for a place.
    fn come_back(&mut self) {
        let mut state = self.pool.state.lock();
        self.pool.wait(&mut state, self.owner.clone(), self.start());
        drop(state);
        self.wait();
        self.begin_piece();
        self.charged = cpu_of_this_thread();
    }

    fn begin_piece(&mut self) {
        self.owner.context.note_work();
        self.until = Instant::now() + queue::piece(self.owner.context.usage().counted());
    }

    fn start(&self) -> Start {
        Start::GoOn(self.turn.clone())
    }

    fn wait(&self) {
        if self.turn.has_come() {
            return;
        }
        let since = Instant::now();
        self.turn.wait();
        self.owner.waited(since.elapsed());
    }

    /// Gives what the thread has used since the last call, and rests for it where the pool is restrained.
    fn end_piece(&mut self) -> Duration {
        let now = cpu_of_this_thread();
        let used = now.saturating_sub(self.charged);
        self.charged = now;
        self.owner.context.usage().add_cpu(used);
        if let Some(restraint) = &self.pool.restraint {
            restraint.rest(used);
        }
        used
    }
}

impl Owner {
    /// Notes that it waited for a thread.
    pub(super) fn waited(&self, time: Duration) {
        if !self.helps {
            self.context.usage().add_wait(WaitFor::Thread, time);
        }
    }
}

/// Tells a thread that it may go on.
pub(super) struct Turn {
    thread: Thread,
    come: AtomicBool,
}

impl Turn {
    fn of_this_thread() -> Self {
        Self {
            thread: std::thread::current(),
            come: AtomicBool::new(false),
        }
    }

    pub(super) fn comes(&self) {
        self.come.store(true, Ordering::Release);
        self.thread.unpark();
    }

    fn has_come(&self) -> bool {
        self.come.swap(false, Ordering::Acquire)
    }

    fn wait(&self) {
        while !self.has_come() {
            std::thread::park();
        }
    }
}

/// The CPU time that the calling thread has used.
fn cpu_of_this_thread() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    let seconds = u64::try_from(time.tv_sec).unwrap_or_default();
    Duration::new(seconds, u32::try_from(time.tv_nsec).unwrap_or_default())
}
