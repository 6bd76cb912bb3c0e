//! Lets the memory limit of a query decide how many of its parallel tasks run at once.
//!
//! What a task needs is known only while it reads. So the oldest task always continues, and the others start or grow
//! only while each of them has room to become as large as the largest task so far. A query therefore needs room for
//! one task, however many threads it has.

use super::work;
use crate::contract::{QueryContext, QueryError};
use parking_lot::{Condvar, Mutex};
use std::sync::Arc;
use std::time::Duration;

/// Covers what a thread allocates before it can account for it, such as a page of long strings.
const BYTES_PER_THREAD: usize = 8 << 20;

/// The room that is left for the oldest task to grow: the long strings of a full block.
const BYTES_FOR_OLDEST_TASK: usize = 40 << 20;

/// Nothing wakes a waiting task when its query is cancelled, or when a consumer frees memory.
const RECHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The tasks into which a query has divided one step of its work. No task may wait for another one.
pub struct TaskGroup {
    context: QueryContext,
    tasks: Mutex<RunningTasks>,
    task_ended: Condvar,
}

#[derive(Default)]
struct RunningTasks {
    /// Oldest first.
    claims: Vec<TaskClaim>,
    next_id: u64,
    /// The most that any task has needed, including those that have ended.
    largest_bytes: usize,
}

struct TaskClaim {
    id: u64,
    /// The most that the task has been granted.
    bytes: usize,
}

impl RunningTasks {
    /// Lets a task have `bytes`, unless the tasks beside the oldest one could then need more than `spare_bytes`.
    fn try_grant(&mut self, id: u64, bytes: usize, spare_bytes: usize) -> bool {
        self.largest_bytes = self.largest_bytes.max(bytes);
        let Some(rank) = self.claims.iter().position(|claim| claim.id == id) else {
            return true;
        };
        let younger_bytes: usize = self.claims.iter().skip(rank + 1).map(|claim| claim.bytes).sum();
        let needed_bytes = rank.saturating_mul(self.largest_bytes).saturating_add(younger_bytes);
        if rank > 0 && needed_bytes > spare_bytes {
            return false;
        }
        if let Some(claim) = self.claims.get_mut(rank) {
            claim.bytes = claim.bytes.max(bytes);
        }
        true
    }
}

impl TaskGroup {
    /// Creates a group for the query that the calling thread is running.
    pub fn for_current_query() -> Arc<Self> {
        Arc::new(Self {
            context: work::current_owner().map_or_else(QueryContext::unlimited, |owner| owner.context),
            tasks: Mutex::default(),
            task_ended: Condvar::new(),
        })
    }

    /// Returns the number of threads that the memory limit allows.
    pub fn max_threads(&self) -> usize {
        (self.context.memory_limit() / BYTES_PER_THREAD).max(2)
    }

    /// Waits until there is room for another task, and runs it in its own [memory scope](super::with_memory_scope).
    ///
    /// # Errors
    /// Fails if the query ends while it waits.
    pub fn run<T>(self: &Arc<Self>, task: impl FnOnce() -> T) -> Result<T, QueryError> {
        let mut tasks = self.tasks.lock();
        let id = tasks.next_id;
        tasks.next_id += 1;
        tasks.claims.push(TaskClaim { id, bytes: 0 });
        drop(tasks);
        let member = GroupMember {
            group: self.clone(),
            id,
        };
        work::run_as_member(member, || {
            work::wait_for_room(0)?;
            Ok(work::with_memory_scope(task))
        })
    }
}

/// A running task. Dropping it leaves the group.
pub(super) struct GroupMember {
    group: Arc<TaskGroup>,
    id: u64,
}

impl GroupMember {
    /// True if the task may have `bytes` in total. `additional` of them are not reserved yet.
    pub(super) fn try_grow(&self, bytes: usize, additional: usize) -> bool {
        let spare_bytes = self.spare_bytes(additional);
        self.group.tasks.lock().try_grant(self.id, bytes, spare_bytes)
    }

    /// Blocks until [`Self::try_grow`] succeeds or the query ends.
    pub(super) fn wait_to_grow(&self, bytes: usize, additional: usize) -> Result<(), QueryError> {
        let mut tasks = self.group.tasks.lock();
        while !tasks.try_grant(self.id, bytes, self.spare_bytes(additional)) {
            self.group.context.check()?;
            self.group.task_ended.wait_for(&mut tasks, RECHECK_INTERVAL);
        }
        Ok(())
    }

    /// What the tasks already hold counts as used too, so those beside the oldest one get about half of the rest. The
    /// other half is left for the result.
    fn spare_bytes(&self, additional: usize) -> usize {
        let context = &self.group.context;
        let limit = context.memory_limit();
        let for_oldest = BYTES_FOR_OLDEST_TASK.min(limit / 4 * 3);
        (limit - for_oldest).saturating_sub(context.memory_used().saturating_add(additional))
    }
}

impl Drop for GroupMember {
    fn drop(&mut self) {
        self.group.tasks.lock().claims.retain(|claim| claim.id != self.id);
        self.group.task_ended.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn running(count: u64) -> RunningTasks {
        RunningTasks {
            claims: (0..count).map(|id| TaskClaim { id, bytes: 0 }).collect(),
            ..RunningTasks::default()
        }
    }

    #[test]
    fn as_many_tasks_start_as_have_room_to_become_the_largest() {
        let mut tasks = running(4);
        assert!(tasks.try_grant(3, 0, 0), "tasks that need nothing never wait");
        assert!(tasks.try_grant(0, 40, 0), "the oldest task never waits");
        let may_start = [1, 2, 3].map(|id| tasks.try_grant(id, 0, 100));
        assert_eq!(may_start, [true, true, false]);
    }

    #[test]
    fn what_younger_tasks_hold_is_not_granted_again() {
        let mut tasks = running(3);
        assert!(tasks.try_grant(2, 30, 100));
        assert!(tasks.try_grant(1, 70, 100));
        assert!(!tasks.try_grant(1, 71, 100));
        tasks.claims.remove(0);
        assert!(tasks.try_grant(1, 71, 100));
    }
}
