//! What a query has taken so far.

use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// CPU time and waiting of a query, all of its parts together.
#[derive(Debug, Default)]
pub struct Usage {
    cpu: AtomicU64,
    is_urgent: AtomicBool,
    waits: [AtomicU64; WaitFor::ALL.len()],
    /// Who pays for its CPU time, and how much of that others have paid before
    payer: Mutex<Option<(Box<dyn Payer>, Duration)>>,
}

/// Keeps account of the CPU time of queries.
pub trait Payer: std::fmt::Debug + Send + Sync {
    fn pay(&self, cpu: Duration);
}

/// Only now is all of its time known: also that for what was done with the answers.
impl Drop for Usage {
    fn drop(&mut self) {
        let cpu = self.cpu();
        if let Some((payer, paid)) = self.payer.get_mut() {
            payer.pay(cpu.saturating_sub(*paid));
        }
    }
}

/// What a query waits for before or while it is worked on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WaitFor {
    /// To be admitted, among as many queries as may run
    Place,
    /// A thread, while these work on other queries
    Thread,
    /// The client, which takes the answer slowly
    Client,
    /// Memory, while older queries hold it
    Memory,
}

impl WaitFor {
    pub const ALL: [Self; 4] = [Self::Place, Self::Thread, Self::Client, Self::Memory];

    /// The word for it in metrics and answers.
    pub fn name(self) -> &'static str {
        match self {
            Self::Place => "place",
            Self::Thread => "thread",
            Self::Client => "client",
            Self::Memory => "memory",
        }
    }
}

/// An urgent query may use so many times the CPU time of others before they go first.
const URGENT: u32 = 8;

impl Usage {
    /// CPU time on threads that queries share.
    pub fn cpu(&self) -> Duration {
        Duration::from_nanos(self.cpu.load(Ordering::Relaxed))
    }

    /// Somebody waits for the answer, who can do nothing else.
    pub fn set_urgent(&self) {
        self.is_urgent.store(true, Ordering::Relaxed);
    }

    /// The CPU time that decides whose turn it is.
    pub fn counted(&self) -> Duration {
        match self.is_urgent.load(Ordering::Relaxed) {
            true => self.cpu() / URGENT,
            false => self.cpu(),
        }
    }

    /// Has `payer` pay for all CPU time from now on, until another one does. The first also pays for what came before.
    pub fn charge_to(&self, payer: Box<dyn Payer>) {
        let (mut current, cpu) = (self.payer.lock(), self.cpu());
        let paid = current.take().map(|(former, paid)| {
            former.pay(cpu.saturating_sub(paid));
            cpu
        });
        *current = Some((payer, paid.unwrap_or_default()));
    }

    pub fn add_cpu(&self, time: Duration) {
        add(&self.cpu, time);
    }

    pub fn waited(&self, what: WaitFor) -> Duration {
        let waits = self.waits.get(what as usize);
        Duration::from_nanos(waits.map_or(0, |wait| wait.load(Ordering::Relaxed)))
    }

    pub fn add_wait(&self, what: WaitFor, time: Duration) {
        if let Some(wait) = self.waits.get(what as usize) {
            add(wait, time);
        }
    }
}

fn add(sum: &AtomicU64, time: Duration) {
    let nanos = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
    sum.fetch_add(nanos, Ordering::Relaxed);
}
