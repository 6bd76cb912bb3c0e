//! The run queue, which decides which query runs next. It uses no threads and no clock, so that its policy can be
//! tested.

use common_model::ids::TenantId;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Queries that have used less CPU time than this are light: they do not have to wait for a heavy query to yield.
const LIGHT_QUERY_CPU_LIMIT: Duration = Duration::from_millis(50);

/// CPU time bounds of the priority levels. Queries that have used less run before those that have used more, and
/// queries on the same level run round-robin.
const PRIORITY_LEVELS: [Duration; 8] = [
    Duration::from_millis(1),
    Duration::from_millis(2),
    Duration::from_millis(5),
    Duration::from_millis(10),
    Duration::from_millis(20),
    LIGHT_QUERY_CPU_LIMIT,
    Duration::from_millis(200),
    Duration::from_secs(1),
];

/// Number of a tenant's heavy queries that run round-robin. Later ones mostly wait until one of these finishes. If all
/// ran at once, none would finish within its time limit.
const MAX_ACTIVE_HEAVY_QUERIES: usize = 4;

/// One in this many time slices goes to the entry that has waited longest, to prevent starvation.
const FIFO_SLICE_INTERVAL: u32 = 4;

/// How long a thread runs a query before it yields to others.
const TIME_SLICE: Duration = Duration::from_millis(5);

/// The length of a query's first time slices. When hundreds of queries arrive at once, the short ones finish before the
/// others continue.
const INITIAL_TIME_SLICE: Duration = Duration::from_millis(1);

/// Returns the time slice for a query that has used `used` CPU time.
pub(super) fn time_slice(used: Duration) -> Duration {
    if used < TIME_SLICE {
        INITIAL_TIME_SLICE
    } else {
        TIME_SLICE
    }
}

/// A task that competes for a thread.
pub(super) trait SchedulableTask: Clone {
    fn tenant(&self) -> TenantId;

    /// The arrival time of the task's query.
    fn started(&self) -> Instant;

    /// The CPU time that the task's query has used so far.
    fn cpu_used(&self) -> Duration;

    /// True if the task has not started and would only speed up a query that other threads are running. A query uses
    /// more total CPU time on two threads than on one, so such a task starts only if nothing else needs the thread.
    fn is_optional(&self) -> bool;
}

/// The running and waiting tasks. Each waiting task has an action of type `T` that starts it.
pub(super) struct RunQueue<C, T> {
    threads: usize,
    running: usize,
    tenants: BTreeMap<TenantId, TenantRunQueue<C, T>>,
}

/// The tasks and the CPU time of one tenant.
struct TenantRunQueue<C, T> {
    /// CPU time of the tenant's queries, starting from the lowest value among the active tenants when it became active.
    used: Duration,
    running: Vec<C>,
    /// In arrival order.
    waiting: Vec<(C, T)>,
    slices: u32,
}

impl<C: SchedulableTask, T> RunQueue<C, T> {
    pub(super) fn new(threads: usize) -> Self {
        Self {
            threads,
            running: 0,
            tenants: BTreeMap::new(),
        }
    }

    /// Adds `task` to the queue.
    pub(super) fn push(&mut self, task: C, action: T) {
        let active = self.tenants.values().filter(|tenant| tenant.is_active());
        let min_used = active.map(|tenant| tenant.used).min().unwrap_or_default();
        let tenant = self.tenants.entry(task.tenant()).or_default();
        if !tenant.is_active() {
            // A tenant does not accumulate credit while it has no queries.
            tenant.used = tenant.used.max(min_used);
        }
        tenant.waiting.push((task, action));
    }

    /// Returns the next task to start, if any. Normally one task runs per thread. While heavy tasks run, up to the same
    /// number of light tasks may start in addition, and the OS shares the CPUs until a heavy one yields. Light tasks do
    /// not start on top of other light ones: those finish soon, and threads that preempt each other waste CPU time.
    pub(super) fn next(&mut self) -> Option<(C, T)> {
        let only_light = self.running >= self.threads;
        if only_light && (self.running >= 2 * self.threads || self.running_light_count() >= self.threads) {
            return None;
        }
        let others_wait = self.tenants.values().any(TenantRunQueue::has_required_waiting);
        if only_light && !others_wait {
            return None;
        }
        let may_start = |task: &C| (!only_light || is_light(task)) && !(others_wait && task.is_optional());
        let has_startable = |tenant: &&mut TenantRunQueue<C, T>| tenant.waiting.iter().any(|(task, _)| may_start(task));
        let tenants = self.tenants.values_mut().filter(has_startable);
        let tenant = tenants.min_by_key(|tenant| tenant.used + TIME_SLICE * tenant.running.len() as u32)?;
        let index = if only_light {
            tenant.first_by(|task| (task.is_optional(), priority_level(task)))
        } else {
            tenant.pick_next()
        };
        let (task, action) = tenant.waiting.remove(index);
        tenant.running.push(task.clone());
        self.running += 1;
        Some((task, action))
    }

    /// Charges the CPU time that a running task has used since it started, or since the last call.
    pub(super) fn charge(&mut self, task: &C, used: Duration) {
        if let Some(tenant) = self.tenants.get_mut(&task.tenant()) {
            tenant.used += used;
        }
    }

    /// Removes a task from the running set.
    pub(super) fn leave(&mut self, task: &C) {
        let Some(tenant) = self.tenants.get_mut(&task.tenant()) else {
            return;
        };
        let same = |other: &C| other.started() == task.started();
        if let Some(index) = tenant.running.iter().position(same) {
            tenant.running.swap_remove(index);
            self.running -= 1;
        }
        if !tenant.is_active() {
            self.remove_idle_tenants();
        }
    }

    /// True if a running task should yield when its time slice ends.
    pub(super) fn is_contended(&self) -> bool {
        self.running > self.threads || self.tenants.values().any(TenantRunQueue::has_required_waiting)
    }

    fn running_light_count(&self) -> usize {
        let running = self.tenants.values().flat_map(|tenant| &tenant.running);
        running.filter(|task| is_light(*task)).count()
    }

    /// Removes idle tenants once the active tenants have used at least as much CPU time.
    fn remove_idle_tenants(&mut self) {
        let active = self.tenants.values().filter(|tenant| tenant.is_active());
        let min_used = active.map(|tenant| tenant.used).min();
        self.tenants
            .retain(|_, tenant| tenant.is_active() || min_used.is_some_and(|min_used| tenant.used > min_used));
    }
}

impl<C, T> Default for TenantRunQueue<C, T> {
    fn default() -> Self {
        Self {
            used: Duration::ZERO,
            running: Vec::new(),
            waiting: Vec::new(),
            slices: 0,
        }
    }
}

impl<C: SchedulableTask, T> TenantRunQueue<C, T> {
    fn is_active(&self) -> bool {
        !self.running.is_empty() || !self.waiting.is_empty()
    }

    /// True if a task that is not optional is waiting.
    fn has_required_waiting(&self) -> bool {
        self.waiting.iter().any(|(task, _)| !task.is_optional())
    }

    /// Returns the index of the waiting task that runs next.
    fn pick_next(&mut self) -> usize {
        self.slices = self.slices.wrapping_add(1);
        if self.slices.is_multiple_of(FIFO_SLICE_INTERVAL) {
            return self.first_by(SchedulableTask::is_optional);
        }
        let cutoff = self.heavy_arrival_cutoff();
        let rank = |task: &C| match priority_level(task) {
            level if level == PRIORITY_LEVELS.len() && cutoff.is_some_and(|cutoff| task.started() > cutoff) => {
                level + 1
            }
            level => level,
        };
        self.first_by(|task| (task.is_optional(), rank(task)))
    }

    /// Returns the index of the first waiting task with the lowest rank.
    fn first_by<R: Ord>(&self, rank: impl Fn(&C) -> R) -> usize {
        let ranked = self.waiting.iter().map(|(task, _)| rank(task)).enumerate();
        ranked.min_by(|(_, a), (_, b)| a.cmp(b)).map_or(0, |(index, _)| index)
    }

    /// Returns the arrival time of the newest heavy query that is admitted to the round-robin, if that set is full.
    fn heavy_arrival_cutoff(&self) -> Option<Instant> {
        let all = self.running.iter().chain(self.waiting.iter().map(|(task, _)| task));
        let mut heavy: Vec<Instant> = all
            .filter(|task| priority_level(*task) == PRIORITY_LEVELS.len())
            .map(SchedulableTask::started)
            .collect();
        heavy.sort_unstable();
        heavy.dedup();
        heavy.get(MAX_ACTIVE_HEAVY_QUERIES - 1).copied()
    }
}

fn is_light(task: &impl SchedulableTask) -> bool {
    task.cpu_used() < LIGHT_QUERY_CPU_LIMIT
}

fn priority_level(task: &impl SchedulableTask) -> usize {
    let used = task.cpu_used();
    PRIORITY_LEVELS.iter().take_while(|bound| used >= **bound).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use std::rc::Rc;

    /// A query whose CPU time is set manually.
    #[derive(Clone)]
    struct FakeTask {
        name: &'static str,
        tenant: TenantId,
        started: Instant,
        used: Rc<Cell<Duration>>,
        is_optional: bool,
    }

    impl SchedulableTask for FakeTask {
        fn tenant(&self) -> TenantId {
            self.tenant
        }

        fn started(&self) -> Instant {
            self.started
        }

        fn cpu_used(&self) -> Duration {
            self.used.get()
        }

        fn is_optional(&self) -> bool {
            self.is_optional
        }
    }

    /// Simulates queries that never finish.
    struct QueueFixture {
        queue: RunQueue<FakeTask, ()>,
        epoch: Instant,
        submitted: u32,
    }

    impl QueueFixture {
        fn new(threads: usize) -> Self {
            Self {
                queue: RunQueue::new(threads),
                epoch: Instant::now(),
                submitted: 0,
            }
        }

        fn submit(&mut self, tenant: u32, name: &'static str, used: u64) -> FakeTask {
            self.submitted += 1;
            let task = FakeTask {
                name,
                tenant: TenantId::new(tenant, 0),
                started: self.epoch + Duration::from_secs(self.submitted.into()),
                used: Rc::new(Cell::new(Duration::from_millis(used))),
                is_optional: false,
            };
            self.queue.push(task.clone(), ());
            task
        }

        /// Runs the next task for one time slice, and queues it again.
        fn run_slice(&mut self) -> &'static str {
            let (task, ()) = self.queue.next().unwrap();
            task.used.set(task.used.get() + TIME_SLICE);
            self.queue.charge(&task, TIME_SLICE);
            self.queue.leave(&task);
            self.queue.push(task.clone(), ());
            task.name
        }

        /// Runs `slices` time slices and returns how many each name got.
        fn shares(&mut self, slices: usize) -> BTreeMap<&'static str, usize> {
            let mut shares = BTreeMap::new();
            for _ in 0..slices {
                *shares.entry(self.run_slice()).or_default() += 1;
            }
            shares
        }
    }

    #[test]
    fn light_queries_run_first_and_heavy_ones_do_not_starve() {
        let mut fixture = QueueFixture::new(1);
        fixture.submit(0, "heavy", 5_000);
        assert_eq!(fixture.shares(10), [("heavy", 10)].into());
        fixture.submit(0, "light", 0);
        // The light query is preferred until it reaches the priority level of the other one.
        let order: Vec<_> = (0..8).map(|_| fixture.run_slice()).collect();
        assert_eq!(order.iter().filter(|name| **name == "light").count(), 6, "{order:?}");
        assert_eq!(order[0], "light");
        // After this, "light" has used a second of CPU time.
        fixture.shares(400);
        let shares = fixture.shares(100);
        assert_eq!(shares, [("heavy", 50), ("light", 50)].into());
    }

    #[test]
    fn queries_on_the_same_level_run_in_arrival_order() {
        let mut fixture = QueueFixture::new(1);
        for (name, used) in [("heavy", 2_000), ("first", 18), ("second", 11), ("new", 0)] {
            fixture.submit(0, name, used);
        }
        let started: Vec<_> = std::iter::from_fn(|| {
            let (task, ()) = fixture.queue.next()?;
            assert!(
                fixture.queue.next().is_none(),
                "another task started concurrently with {}",
                task.name
            );
            fixture.queue.leave(&task);
            Some(task.name)
        })
        .collect();
        assert_eq!(started, ["new", "first", "second", "heavy"]);
    }

    #[test]
    fn only_a_few_heavy_queries_run_round_robin() {
        let mut fixture = QueueFixture::new(1);
        for name in ["a", "b", "c", "d", "late", "later"] {
            fixture.submit(0, name, 2_000);
        }
        let shares = fixture.shares(1_200);
        for name in ["a", "b", "c", "d"] {
            assert!((220..=230).contains(&shares[name]), "{shares:?}");
        }
        for name in ["late", "later"] {
            assert!((145..=155).contains(&shares[name]), "{shares:?}");
        }
    }

    #[test]
    fn helper_starts_only_when_no_other_task_is_waiting() {
        let mut fixture = QueueFixture::new(2);
        let light = fixture.submit(0, "light", 0);
        let help = FakeTask {
            name: "help",
            is_optional: true,
            ..light
        };
        fixture.queue.push(help, ());
        fixture.submit(1, "heavy", 2_000);
        fixture.submit(1, "another", 2_000);
        let mut started = Vec::new();
        while let Some((task, ())) = fixture.queue.next() {
            started.push(task);
        }
        assert_eq!(started.len(), 2);
        assert!(started.iter().all(|task| task.name != "help"));
        fixture.queue.leave(&started[0]);
        assert_ne!(
            fixture.queue.next().unwrap().0.name,
            "help",
            "one of the others still waits"
        );
        fixture.queue.leave(&started[1]);
        assert_eq!(fixture.queue.next().unwrap().0.name, "help");
    }

    #[test]
    fn tenants_get_equal_shares_regardless_of_query_count() {
        let mut fixture = QueueFixture::new(1);
        for _ in 0..20 {
            fixture.submit(1, "many", 0);
        }
        fixture.submit(2, "one", 9_000);
        assert_eq!(fixture.shares(200), [("many", 100), ("one", 100)].into());
        // A tenant that arrives later has no accumulated credit.
        fixture.submit(3, "new", 9_000);
        assert_eq!(fixture.shares(300), [("many", 100), ("new", 100), ("one", 100)].into());
    }

    #[test]
    fn light_query_starts_before_running_heavy_ones_yield() {
        let mut fixture = QueueFixture::new(2);
        for name in ["a", "b", "c"] {
            fixture.submit(0, name, 2_000);
        }
        let (first, ()) = fixture.queue.next().unwrap();
        assert!(fixture.queue.next().is_some() && fixture.queue.next().is_none());
        fixture.submit(0, "light", 0);
        let (light, ()) = fixture.queue.next().unwrap();
        assert_eq!(light.name, "light");
        // The first task that yields is not replaced, because the number of running tasks then equals the number of
        // threads.
        fixture.queue.leave(&first);
        assert!(fixture.queue.next().is_none());
        fixture.queue.leave(&light);
        assert!(fixture.queue.next().is_some());
    }

    #[test]
    fn idle_tenants_are_removed() {
        let mut fixture = QueueFixture::new(2);
        for tenant in 0..10 {
            fixture.submit(tenant, "x", 0);
            let (task, ()) = fixture.queue.next().unwrap();
            fixture.queue.charge(&task, TIME_SLICE);
            fixture.queue.leave(&task);
        }
        assert!(fixture.queue.tenants.is_empty() && !fixture.queue.is_contended());
    }
}
