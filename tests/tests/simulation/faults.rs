//! The fault schedule, which depends only on the seed.

use super::rng::SimRng;
use super::scenario::{Scenario, ZONES};
use std::time::Duration;

/// A temporary fault.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Fault {
    /// The hosts lose power.
    Crash(Vec<String>),
    /// The storage node shuts down gracefully.
    Stop(String),
    /// A network partition between two groups of hosts.
    Partition(Vec<String>, Vec<String>),
    /// Messages from the first host to the second are dropped.
    OneWayPartition(String, String),
    /// Messages between two hosts are held back.
    HoldMessages(String, String),
    /// Some messages are lost on all links.
    MessageLoss,
    /// Messages take up to this long, so they are reordered.
    HighLatency(Duration),
    /// The storage node's clock is off by this many days.
    ClockSkew(String, i64),
    /// The storage node's Raft disk rejects writes. The process exits, and is restarted when the disk works again.
    FullDisk(String),
    /// The storage node's machine is rolled back to its state at the start of the fault. This can also hit the leader.
    Rollback(String),
    /// The storage node responds this much later.
    SlowNode(String, Duration),
    /// Other programs take the storage node's free space, so it rejects spans but keeps running.
    NoFreeSpace(String),
    /// The storage node finds that one of its blocks is unreadable.
    CorruptBlock(String),
}

/// A fault with its start and end, relative to the start of the workload.
#[derive(Clone, Debug)]
pub struct ScheduledFault {
    pub from: Duration,
    pub until: Duration,
    pub fault: Fault,
}

/// Returns the faults of a seed. All of them end within some seconds after `length`.
pub fn schedule_faults(
    scenario: Scenario,
    storage: &[String],
    clients: &[String],
    length: Duration,
) -> Vec<ScheduledFault> {
    let mut rng = SimRng::new(scenario.seed, 1);
    let mut from = rng.millis(500, 2_000);
    let mut schedule = Vec::new();
    while from < length {
        let fault = random_fault(&mut rng, storage, clients);
        let duration = match rng.below(3) {
            0 => rng.millis(100, 800),
            1 => rng.millis(800, 3_000),
            _ => rng.millis(3_000, 8_000),
        };
        // A long loss of quorum leaves operations on the other nodes waiting until they become possible again.
        let duration = match &fault {
            Fault::Crash(hosts) if hosts.len() == 2 => duration + rng.millis(0, 10_000),
            // Nodes report their log position twice a second, and a real rollback goes back further than one second.
            Fault::Rollback(_) => duration + Duration::from_secs(2),
            _ => duration,
        };
        let until = from + duration;
        schedule.push(ScheduledFault { from, until, fault });
        from += rng.millis(300, 5_000);
    }
    schedule.extend(lasting_faults(scenario, storage, length));
    schedule
}

/// Returns faults to which the cluster reacts only after a while. They overlap with the short ones.
fn lasting_faults(scenario: Scenario, storage: &[String], length: Duration) -> Vec<ScheduledFault> {
    let mut rng = SimRng::new(scenario.seed, 2);
    let node = rng.choose(storage).clone();
    let fault = match rng.below(3) {
        0 => Fault::NoFreeSpace(node),
        _ => Fault::SlowNode(node, rng.millis(300, 900)),
    };
    let mut faults = vec![ScheduledFault {
        from: rng.millis(0, 15_000),
        until: length - rng.millis(0, 10_000),
        fault,
    }];
    if scenario.doubles() {
        let zone = storage.iter().skip(rng.below(ZONES as u64) as usize).step_by(ZONES);
        faults.push(ScheduledFault {
            from: length - rng.millis(2_000, 10_000),
            until: length + rng.millis(0, 8_000),
            fault: Fault::Crash(zone.cloned().collect()),
        });
    }
    let from = rng.millis(5_000, 40_000).min(length);
    faults.push(ScheduledFault {
        from,
        until: from,
        fault: Fault::CorruptBlock(rng.choose(storage).clone()),
    });
    faults
}

fn random_fault(rng: &mut SimRng, storage: &[String], clients: &[String]) -> Fault {
    let node = rng.choose(storage).clone();
    let rest: Vec<String> = storage.iter().filter(|other| **other != node).cloned().collect();
    let other = rng.choose(&rest).clone();
    let client = rng.choose(clients).clone();
    match rng.below(18) {
        0 | 1 => Fault::Crash(vec![node]),
        2 => Fault::Stop(node),
        3 => Fault::Crash(vec![node, other]),
        4 => Fault::Crash(storage.to_vec()),
        5 => Fault::Crash(vec![client]),
        6 => Fault::Partition(vec![node], [rest, clients.to_vec()].concat()),
        // A minority partition that includes a client.
        7 | 8 => {
            let others: Vec<String> = clients.iter().filter(|other| **other != client).cloned().collect();
            Fault::Partition(vec![node, client], [rest, others].concat())
        }
        9 => Fault::Partition(vec![node], vec![other]),
        10 => Fault::OneWayPartition(node, if rng.below(2) == 0 { other } else { client }),
        11 => Fault::HoldMessages(node, if rng.below(2) == 0 { other } else { client }),
        12 => Fault::MessageLoss,
        13 => Fault::ClockSkew(node, *rng.choose(&[-400, -9, 1, 2, 9, 30, 4_000])),
        14 => Fault::ClockSkew(node, 10),
        15 => Fault::FullDisk(node),
        16 => Fault::Rollback(node),
        _ => Fault::HighLatency(rng.millis(100, 900)),
    }
}
