//! The steps of a run, as a pure function of its seed.

use crate::rng::SimRng;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub const TENANTS: [u32; 3] = [0, 1, 2];
/// The ages of the partitions that receive traces, in days.
pub const AGES: [u32; 6] = [0, 2, 3, 4, 5, 6];
/// The retention and `--bucket.after` at the start. No partition is that old.
pub const INITIAL_DAYS: u32 = 8;
/// Number of users per tenant. Every trace belongs to a user, and an erasure removes all traces of one user.
const USERS: u32 = 8;

#[derive(Clone, Debug)]
pub enum Step {
    /// One export with a trace for each of these users
    Ingest {
        tenant: u32,
        age: u32,
        users: Vec<u32>,
    },
    /// One node writes its head to blocks
    Flush {
        node: usize,
    },
    SetRules {
        full_days: u32,
    },
    /// Lowers `--bucket.after` and restarts all nodes. This simulates the passing of days.
    Tier {
        after_days: u32,
        rolling: bool,
    },
    Erase {
        tenant: u32,
        user: u32,
    },
    /// Shortens a tenant's retention, or the default retention if `tenant` is `None`.
    ShortenRetention {
        tenant: Option<u32>,
        days: u32,
    },
    Fault(Fault),
    /// Starts the node that is down, and ends the bucket outage
    Heal,
    /// Lets background work advance, so that the next step meets it in another state. No check depends on it
    Pause(Duration),
    /// Heals, and waits until everything that was requested has taken effect
    Settle,
    Backup,
    /// Loses all nodes and restores the backup
    Restore,
    TakeOver,
}

/// Nodes are chosen modulo the size of the cluster.
#[derive(Clone, Copy, Debug)]
pub enum Fault {
    Kill { node: usize },
    KillLeader,
    Restart { node: usize },
    ReplaceDisk { node: usize },
    Join,
    BucketOutage,
}

#[derive(Debug)]
pub struct ScenarioPlan {
    /// If false, the first [`Step::Tier`] adds the bucket.
    pub starts_with_bucket: bool,
    pub slots: u16,
    /// The sampling rate of the retention rules
    pub one_in: u32,
    pub steps: Vec<Step>,
}

/// The settings that a restore reverts. Steps only lower them, so that only the restore can bring a trace back.
#[derive(Clone)]
struct RestorableSettings {
    full_days: u32,
    retention: BTreeMap<Option<u32>, u32>,
}

struct Planner {
    rng: SimRng,
    steps: Vec<Step>,
    settings: RestorableSettings,
    after_days: u32,
    /// These users send no more traces
    erased: BTreeSet<(u32, u32)>,
    has_joined: bool,
}

/// A function that adds steps to the plan.
type StepGenerator = fn(&mut Planner);

/// Drawn at random, in addition to the steps that every seed has.
const RANDOM_STEPS: [StepGenerator; 12] = [
    Planner::ingest,
    Planner::ingest,
    Planner::flush,
    Planner::set_rules,
    Planner::erase,
    Planner::shorten_retention,
    Planner::fault,
    Planner::fault,
    Planner::heal,
    Planner::pause,
    Planner::pause,
    Planner::settle,
];

impl ScenarioPlan {
    pub fn from_seed(seed: u64) -> Self {
        let mut planner = Planner {
            rng: SimRng::new(seed, 100),
            steps: Vec::new(),
            settings: RestorableSettings {
                full_days: 6,
                retention: BTreeMap::from([(None, INITIAL_DAYS)]),
            },
            after_days: 6,
            erased: BTreeSet::new(),
            has_joined: false,
        };
        // Every seed has each operation at least once before the loss, on either side of the backup.
        let mut before_backup: Vec<StepGenerator> = vec![Planner::ingest, Planner::fault];
        let mut after_backup: Vec<StepGenerator> = vec![Planner::ingest, Planner::fault];
        let operations: [StepGenerator; 4] = [
            Planner::set_rules,
            Planner::erase,
            Planner::shorten_retention,
            Planner::tier,
        ];
        for operation in operations {
            if planner.one_in(2) {
                before_backup.push(operation);
            } else {
                after_backup.push(operation);
            }
        }
        planner.shuffle_in(before_backup, 3);
        planner.backup();
        let settings_in_backup = planner.settings.clone();

        // The bucket often gets a fuller version of a partition than the backup has.
        let age = planner.oldest_writable_age();
        let moves_fuller_partition = age >= 2 && !planner.one_in(3);
        if moves_fuller_partition {
            planner.ingest_at(age);
        }
        planner.shuffle_in(after_backup, 2);
        if moves_fuller_partition && planner.after_days >= age {
            planner.after_days = age;
            planner.tier();
        }
        if planner.one_in(3) {
            planner.pause();
        } else {
            planner.settle();
        }

        planner.steps.push(Step::Restore);
        planner.settings = settings_in_backup;
        if planner.one_in(2) {
            planner.erase();
            planner.pause();
        }
        planner.steps.push(Step::TakeOver);
        planner.shuffle_in(vec![Planner::erase, Planner::shorten_retention, Planner::set_rules], 2);
        planner.settle();
        Self {
            starts_with_bucket: !planner.one_in(4),
            // Unoptimized binaries spend most of their time on the 1,024 slots of production, so only a few seeds use
            // that many.
            slots: if seed.is_multiple_of(25) { 1_024 } else { 16 },
            one_in: *planner.rng.choose(&[2, 3, 4]),
            steps: planner.steps,
        }
    }
}

/// The users of the initial traces of a tenant and partition.
pub fn all_users() -> Vec<u32> {
    (0..USERS).collect()
}

impl Planner {
    fn one_in(&mut self, n: u64) -> bool {
        self.rng.below(n) == 0
    }

    fn below(&mut self, bound: u32) -> u32 {
        self.rng.below(bound.into()) as u32
    }

    /// Lowers `days` by one to three, but not below `minimum`.
    fn lowered(&mut self, days: u32, minimum: u32) -> u32 {
        days.saturating_sub(1 + self.below(3)).max(minimum)
    }

    /// Adds the given steps and `extra` random ones, in random order.
    fn shuffle_in(&mut self, mut choices: Vec<StepGenerator>, extra: usize) {
        choices.extend((0..extra).map(|_| *self.rng.choose(&RANDOM_STEPS)));
        while !choices.is_empty() {
            let index = self.rng.below(choices.len() as u64) as usize;
            choices.swap_remove(index)(self);
        }
    }

    /// Returns the age of the oldest writable partition of tenants with the default retention.
    fn oldest_writable_age(&self) -> u32 {
        let retention = self.settings.retention[&None];
        self.after_days.min(self.settings.full_days - 1).min(retention)
    }

    fn ingest(&mut self) {
        // Mostly young partitions: old ones soon become read-only.
        let age = *self.rng.choose(&AGES).min(self.rng.choose(&AGES));
        self.ingest_at(age);
    }

    fn ingest_at(&mut self, age: u32) {
        let tenant = *self.rng.choose(&TENANTS);
        let mut users = all_users();
        users.retain(|user| !self.erased.contains(&(tenant, *user)));
        self.steps.push(Step::Ingest { tenant, age, users });
    }

    fn flush(&mut self) {
        let node = self.below(12) as usize;
        self.steps.push(Step::Flush { node });
    }

    fn set_rules(&mut self) {
        let full_days = self.lowered(self.settings.full_days, 2);
        self.settings.full_days = full_days;
        self.steps.push(Step::SetRules { full_days });
    }

    fn tier(&mut self) {
        self.after_days = self.lowered(self.after_days, 1);
        let step = Step::Tier {
            after_days: self.after_days,
            rolling: self.one_in(2),
        };
        self.steps.push(step);
    }

    fn erase(&mut self) {
        let earlier: Vec<(u32, u32)> = self.erased.iter().copied().collect();
        // An erasure is repeated after a restore, which may have brought its traces back.
        let (tenant, user) = if !earlier.is_empty() && self.one_in(4) {
            *self.rng.choose(&earlier)
        } else {
            (*self.rng.choose(&TENANTS), self.below(USERS))
        };
        self.erased.insert((tenant, user));
        self.steps.push(Step::Erase { tenant, user });
    }

    fn shorten_retention(&mut self) {
        let tenant = *self.rng.choose(&[None, Some(1), Some(1), Some(2), Some(2)]);
        let retention = &self.settings.retention;
        let current = *retention.get(&tenant).unwrap_or(&retention[&None]);
        let days = self.lowered(current.min(6), 2);
        self.settings.retention.insert(tenant, days);
        self.steps.push(Step::ShortenRetention { tenant, days });
    }

    fn fault(&mut self) {
        let node = self.below(12) as usize;
        let fault = match self.below(8) {
            0 | 1 => Fault::Kill { node },
            2 => Fault::Restart { node },
            3 => Fault::ReplaceDisk { node },
            4 if !self.has_joined => Fault::Join,
            4 | 5 => Fault::KillLeader,
            _ => Fault::BucketOutage,
        };
        self.has_joined |= matches!(fault, Fault::Join);
        self.steps.push(Step::Fault(fault));
    }

    fn backup(&mut self) {
        // The backup is taken after partitions have moved, while they move, or at a random point.
        match self.below(4) {
            0 => {
                self.tier();
                self.settle();
            }
            1 => {
                self.tier();
                self.pause();
            }
            _ => {}
        }
        if self.one_in(3) {
            // The backup starts the node again, and so runs while the node receives its hints.
            let node = self.below(12) as usize;
            self.steps.push(Step::Fault(Fault::Kill { node }));
            self.ingest_at(0);
        }
        self.steps.push(Step::Backup);
    }

    fn heal(&mut self) {
        self.steps.push(Step::Heal);
    }

    fn pause(&mut self) {
        self.steps.push(Step::Pause(self.rng.millis(100, 3_000)));
    }

    fn settle(&mut self) {
        self.steps.push(Step::Settle);
    }
}
