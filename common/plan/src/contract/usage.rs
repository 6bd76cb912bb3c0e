//! Accounting of a query's CPU time and wait times.

use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// CPU time and wait times of a query, including all of its child contexts.
#[derive(Debug, Default)]
pub struct QueryUsage {
    cpu: AtomicU64,
    is_urgent: AtomicBool,
    waits: [AtomicU64; QueryWaitReason::ALL.len()],
    /// The account that is charged for the CPU time, and the CPU time already charged to earlier accounts.
    account: Mutex<Option<(Box<dyn CpuChargeTarget>, Duration)>>,
}

/// An account that the CPU time of queries is charged to.
pub trait CpuChargeTarget: std::fmt::Debug + Send + Sync {
    fn charge(&self, cpu: Duration);
}

/// Charges the remaining CPU time. The total is only known at this point, because it includes the time spent on
/// processing the results.
impl Drop for QueryUsage {
    fn drop(&mut self) {
        let cpu = self.cpu();
        if let Some((account, charged)) = self.account.get_mut() {
            account.charge(cpu.saturating_sub(*charged));
        }
    }
}

/// The resource that a query waits for, before or during execution.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum QueryWaitReason {
    /// Admission under the limit on concurrent queries.
    Admission,
    /// A worker thread, while all of them run other queries.
    Thread,
    /// A client that reads the result slowly.
    Client,
    /// Memory held by older queries.
    Memory,
}

impl QueryWaitReason {
    pub const ALL: [Self; 4] = [Self::Admission, Self::Thread, Self::Client, Self::Memory];

    /// The name used in metrics and responses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Admission => "place",
            Self::Thread => "thread",
            Self::Client => "client",
            Self::Memory => "memory",
        }
    }
}

/// The CPU time of an urgent query is divided by this for scheduling, so it may use this many times more than other
/// queries before they take precedence.
const URGENT_CPU_DIVISOR: u32 = 8;

impl QueryUsage {
    /// CPU time used on the shared query threads.
    pub fn cpu(&self) -> Duration {
        Duration::from_nanos(self.cpu.load(Ordering::Relaxed))
    }

    /// Raises the query's priority, because a caller is blocked on its result.
    pub fn set_urgent(&self) {
        self.is_urgent.store(true, Ordering::Relaxed);
    }

    /// The CPU time that the scheduler uses to prioritize the query.
    pub fn scheduling_cpu(&self) -> Duration {
        if self.is_urgent.load(Ordering::Relaxed) {
            self.cpu() / URGENT_CPU_DIVISOR
        } else {
            self.cpu()
        }
    }

    /// Charges all further CPU time to `account`, until another account is set. The first account is also charged for
    /// the time used before this call.
    pub fn charge_to(&self, account: Box<dyn CpuChargeTarget>) {
        let (mut current, cpu) = (self.account.lock(), self.cpu());
        let charged = current.take().map(|(previous, charged)| {
            previous.charge(cpu.saturating_sub(charged));
            cpu
        });
        *current = Some((account, charged.unwrap_or_default()));
    }

    pub fn add_cpu(&self, time: Duration) {
        add(&self.cpu, time);
    }

    pub fn waited(&self, reason: QueryWaitReason) -> Duration {
        let waits = self.waits.get(reason as usize);
        Duration::from_nanos(waits.map_or(0, |wait| wait.load(Ordering::Relaxed)))
    }

    pub fn add_wait(&self, reason: QueryWaitReason, time: Duration) {
        if let Some(wait) = self.waits.get(reason as usize) {
            add(wait, time);
        }
    }
}

fn add(sum: &AtomicU64, time: Duration) {
    let nanos = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
    sum.fetch_add(nanos, Ordering::Relaxed);
}
