//! Thread-local state of the query that the calling thread is running, and the functions that query code calls to
//! cooperate with the scheduler.

use super::pool::{QueryThreadPoolInner, ScheduledAction};
use super::queue::{self, SchedulableTask};
use super::task_group::GroupMember;
use crate::contract::{QueryContext, QueryError, QueryWaitReason};
use common_model::ids::TenantId;
use rustix::time::{ClockId, clock_gettime};
use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::Thread;
use std::time::{Duration, Instant};

thread_local! {
    /// `None` on threads of other pools and of the async runtime.
    static CURRENT_TASK: RefCell<Option<RunningQueryTask>> = const { RefCell::new(None) };
}

/// Yields to other queries if the thread's time slice of a few milliseconds has ended, or if the query must wait for
/// memory. Call this in every loop that may run longer than that, without holding a lock; see [the module
/// documentation](super).
///
/// # Errors
/// Fails if the query was cancelled, timed out, or gave up waiting for memory. Never fails on a thread that is not
/// running a query.
pub fn maybe_yield() -> Result<(), QueryError> {
    CURRENT_TASK.with_borrow_mut(|task| match task {
        Some(task) => task.maybe_yield(),
        None => Ok(()),
    })
}

/// Reserves `bytes` of the query's memory until the enclosing [`with_memory_scope`] ends. Call this while a column is
/// being read, not afterwards, because by then other threads have read their columns too. It blocks under memory
/// pressure, so no lock may be held.
///
/// # Errors
/// Fails if the query exceeds its memory budget. Never fails on a thread that is not running a query.
pub fn reserve_memory(bytes: usize, activity: &'static str) -> Result<(), QueryError> {
    CURRENT_TASK.with_borrow_mut(|task| match task {
        Some(task) => {
            task.wait_for_room(bytes)?;
            // A rejected reservation is accounted too, until it is released.
            task.reserved += bytes;
            task.owner.context.reserve(bytes, activity)?;
            task.wait_for_memory()
        }
        None => Ok(()),
    })
}

/// Blocks until the other tasks of the calling [`TaskGroup`](super::TaskGroup) leave room for `bytes`, on top of what
/// this task has from [`reserve_memory`]. It reserves nothing. No lock may be held.
///
/// # Errors
/// Fails if the query ends while it waits. Never waits outside of a group.
pub fn wait_for_room(bytes: usize) -> Result<(), QueryError> {
    CURRENT_TASK.with_borrow_mut(|task| match task {
        Some(task) => task.wait_for_room(bytes),
        None => Ok(()),
    })
}

/// Runs `work` as a task of a group. A task may have a group of its own, which replaces the outer one meanwhile.
pub(super) fn run_as_member<T>(member: GroupMember, work: impl FnOnce() -> T) -> T {
    let outer = CURRENT_TASK.with_borrow_mut(|task| {
        let task = task.as_mut()?;
        task.membership.replace(Membership {
            member,
            reserved_before: task.reserved,
        })
    });
    let outcome = work();
    CURRENT_TASK.with_borrow_mut(|task| {
        if let Some(task) = task {
            task.membership = outer;
        }
    });
    outcome
}

/// The place of a thread in a group of tasks.
struct Membership {
    member: GroupMember,
    /// What the thread had reserved before the task began.
    reserved_before: usize,
}

/// Runs `work`, and then releases the memory that it reserved with [`reserve_memory`]. The returned value must be
/// accounted separately.
pub fn with_memory_scope<T>(work: impl FnOnce() -> T) -> T {
    let reserved = || CURRENT_TASK.with_borrow(|task| task.as_ref().map_or(0, |task| task.reserved));
    let _scope = MemoryScopeGuard {
        reserved_before: reserved(),
    };
    work()
}

/// On drop, releases the memory reserved since the guard was created.
struct MemoryScopeGuard {
    reserved_before: usize,
}

impl Drop for MemoryScopeGuard {
    fn drop(&mut self) {
        CURRENT_TASK.with_borrow_mut(|task| {
            if let Some(task) = task {
                task.release_memory_above(self.reserved_before);
            }
        });
    }
}

/// Runs the blocking call `wait`, and frees the thread's concurrency slot for other queries in the meantime.
pub fn while_blocked<T>(wait: impl FnOnce() -> T) -> T {
    let Some(mut task) = CURRENT_TASK.with_borrow_mut(Option::take) else {
        return wait();
    };
    task.release_slot();
    let _resume = ResumeGuard(Some(task));
    wait()
}

/// On drop, reacquires a concurrency slot and resumes the task.
struct ResumeGuard(Option<RunningQueryTask>);

impl Drop for ResumeGuard {
    fn drop(&mut self) {
        if let Some(mut task) = self.0.take() {
            task.acquire_slot();
            CURRENT_TASK.set(Some(task));
        }
    }
}

/// The query and tenant that a job belongs to.
#[derive(Clone)]
pub(super) struct QueryJobOwner {
    pub(super) tenant: TenantId,
    pub(super) context: QueryContext,
    /// True for a helper thread. Only the first thread's wait times count as those of the query.
    pub(super) is_helper: bool,
    /// True once the job has started. From then on the query cannot finish without it, so it is no longer optional.
    pub(super) has_started: bool,
    /// True while a job that has given up waiting for memory waits for a thread.
    pub(super) is_rejected: bool,
}

impl SchedulableTask for QueryJobOwner {
    fn tenant(&self) -> TenantId {
        self.tenant
    }

    fn started(&self) -> Instant {
        self.context.started()
    }

    fn cpu_used(&self) -> Duration {
        // A query that has failed runs first, because it only needs to exit and holds memory until then.
        if self.is_rejected || self.context.check().is_err() {
            return Duration::ZERO;
        }
        self.context.usage().scheduling_cpu()
    }

    fn is_optional(&self) -> bool {
        self.is_helper && !self.has_started
    }
}

/// The state of a thread that is running a job of a query.
struct RunningQueryTask {
    pool: Arc<QueryThreadPoolInner>,
    owner: QueryJobOwner,
    waker: Arc<ThreadWaker>,
    /// End of the current time slice.
    slice_end: Instant,
    /// The thread's CPU clock at the last charge.
    charged: Duration,
    /// Number of bytes reserved with [`reserve_memory`].
    reserved: usize,
    membership: Option<Membership>,
}

/// Runs `job` on the calling thread on behalf of `owner`.
pub(super) fn run_job(pool: &Arc<QueryThreadPoolInner>, owner: QueryJobOwner, job: impl FnOnce()) {
    let mut task = RunningQueryTask {
        pool: pool.clone(),
        owner: QueryJobOwner {
            has_started: true,
            ..owner
        },
        waker: Arc::new(ThreadWaker::for_current_thread()),
        slice_end: Instant::now(),
        charged: thread_cpu_time(),
        reserved: 0,
        membership: None,
    };
    task.begin_slice();
    CURRENT_TASK.set(Some(task));
    let _finish = FinishGuard;
    job();
}

/// On drop, releases the task's memory and concurrency slot.
struct FinishGuard;

impl Drop for FinishGuard {
    fn drop(&mut self) {
        if let Some(mut task) = CURRENT_TASK.take() {
            task.release_memory_above(0);
            task.release_slot();
        }
    }
}

/// Returns the owner of the calling thread's job, for spawning helpers.
pub(super) fn current_owner() -> Option<QueryJobOwner> {
    CURRENT_TASK.with_borrow(|task| task.as_ref().map(|task| task.owner.clone()))
}

impl RunningQueryTask {
    fn maybe_yield(&mut self) -> Result<(), QueryError> {
        self.owner.context.check()?;
        self.wait_for_memory()?;
        if Instant::now() < self.slice_end {
            return Ok(());
        }
        let used = self.end_slice();
        let mut state = self.pool.state.lock();
        state.queue.charge(&self.owner, used);
        let others_wait = state.queue.is_contended();
        if others_wait {
            state.queue.leave(&self.owner);
            self.pool.enqueue(&mut state, self.owner.clone(), self.resume_action());
        }
        drop(state);
        if others_wait {
            self.wait_until_scheduled();
        }
        self.begin_slice();
        self.owner.context.check()
    }

    /// Frees the concurrency slot for as long as the query must wait for memory.
    fn wait_for_memory(&mut self) -> Result<(), QueryError> {
        if !self.owner.context.must_wait_for_memory() {
            return Ok(());
        }
        self.release_slot();
        let wait_start = Instant::now();
        let outcome = self.owner.context.wait_for_memory();
        if !self.owner.is_helper {
            self.owner
                .context
                .usage()
                .add_wait(QueryWaitReason::Memory, wait_start.elapsed());
        }
        self.owner.is_rejected = outcome.is_err();
        self.acquire_slot();
        self.owner.is_rejected = false;
        outcome
    }

    /// Frees the concurrency slot for as long as the other tasks of the group leave no room for `additional` bytes.
    fn wait_for_room(&mut self, additional: usize) -> Result<(), QueryError> {
        let Some(membership) = self.membership.take() else {
            return Ok(());
        };
        let held = self.reserved.saturating_sub(membership.reserved_before);
        let bytes = held.saturating_add(additional);
        let mut outcome = Ok(());
        if !membership.member.try_grow(bytes, additional) {
            self.release_slot();
            outcome = membership.member.wait_to_grow(bytes, additional);
            self.acquire_slot();
        }
        self.membership = Some(membership);
        outcome
    }

    /// Releases all reserved memory in excess of `keep_bytes`.
    fn release_memory_above(&mut self, keep_bytes: usize) {
        let excess = self.reserved.saturating_sub(keep_bytes);
        self.reserved -= excess;
        self.owner.context.release(excess);
    }

    /// Frees the concurrency slot for other queries.
    fn release_slot(&mut self) {
        let used = self.end_slice();
        let mut state = self.pool.state.lock();
        state.queue.charge(&self.owner, used);
        state.queue.leave(&self.owner);
        self.pool.dispatch(&mut state);
    }

    /// Waits for a concurrency slot.
    fn acquire_slot(&mut self) {
        let mut state = self.pool.state.lock();
        self.pool.enqueue(&mut state, self.owner.clone(), self.resume_action());
        drop(state);
        self.wait_until_scheduled();
        self.begin_slice();
        self.charged = thread_cpu_time();
    }

    fn begin_slice(&mut self) {
        self.owner.context.record_activity();
        self.slice_end = Instant::now() + queue::time_slice(self.owner.context.usage().scheduling_cpu());
    }

    fn resume_action(&self) -> ScheduledAction {
        ScheduledAction::Resume(self.waker.clone())
    }

    fn wait_until_scheduled(&self) {
        if self.waker.take_wakeup() {
            return;
        }
        let wait_start = Instant::now();
        self.waker.wait();
        self.owner.record_thread_wait(wait_start.elapsed());
    }

    /// Returns the CPU time that the thread has used since the last call, and sleeps accordingly if the pool is
    /// throttled.
    fn end_slice(&mut self) -> Duration {
        let now = thread_cpu_time();
        let used = now.saturating_sub(self.charged);
        self.charged = now;
        self.owner.context.usage().add_cpu(used);
        if let Some(throttle) = &self.pool.throttle {
            throttle.after_time_slice(used);
        }
        used
    }
}

impl QueryJobOwner {
    /// Records time spent waiting for a thread.
    pub(super) fn record_thread_wait(&self, time: Duration) {
        if !self.is_helper {
            self.context.usage().add_wait(QueryWaitReason::Thread, time);
        }
    }
}

/// Wakes a parked thread when it is scheduled again.
pub(super) struct ThreadWaker {
    thread: Thread,
    is_woken: AtomicBool,
}

impl ThreadWaker {
    fn for_current_thread() -> Self {
        Self {
            thread: std::thread::current(),
            is_woken: AtomicBool::new(false),
        }
    }

    pub(super) fn wake(&self) {
        self.is_woken.store(true, Ordering::Release);
        self.thread.unpark();
    }

    fn take_wakeup(&self) -> bool {
        self.is_woken.swap(false, Ordering::Acquire)
    }

    fn wait(&self) {
        while !self.take_wakeup() {
            std::thread::park();
        }
    }
}

/// Returns the CPU time that the calling thread has used.
fn thread_cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    let seconds = u64::try_from(time.tv_sec).unwrap_or_default();
    Duration::new(seconds, u32::try_from(time.tv_nsec).unwrap_or_default())
}
