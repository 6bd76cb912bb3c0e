//! The steps of a history, and their generation from a seed.

use super::deployment::{Replication, Settings};
use super::traffic::{Burst, SERVICES};
use tests::contract_suite::Random;

const HOUR: u64 = 3_600;

/// In seconds. They lie on both sides of the distances within which stores look for the other spans of a trace.
const DELAYS: [u64; 8] = [5, 90, 540, 660, 1_800, 3 * HOUR, 26 * HOUR, 50 * HOUR];

/// No span takes this long to arrive.
const LAST_ARRIVAL_SECS: u64 = 120 * HOUR;

#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// Starts traces for a minute. Their spans arrive in this step or in later ones.
    Traffic(Burst),
    Wait {
        secs: u64,
    },
    /// Sends some of the stored spans again.
    Retry {
        percent: u64,
    },
    /// Sends later records of some of the stored spans.
    Update {
        percent: u64,
    },
    Flush,
    Merge,
    /// Records which blocks share traces. Searches then read these instead of the index.
    RecordNeighbors,
    /// Runs one round of the background job on each node.
    BuildRollups,
    /// Fails unless queries take spans and calls from rollups.
    ExpectRollups,
    /// Compares all plans over the last five minutes.
    CompareRecent,
    /// Restarts a node without a flush.
    Restart {
        node: usize,
    },
    /// Shortens the retention to the current day and this many earlier ones.
    Trash {
        earlier_days: u32,
    },
    Restore,
    Cluster(ClusterStep),
}

#[derive(Clone, Copy, Debug)]
pub enum ClusterStep {
    Join,
    Drain {
        node: usize,
    },
    /// Ends all drains. These nodes may still store spans that have moved away.
    Rejoin,
    /// Copies a few spans of each transfer.
    CopySome,
    /// Copies the rest. Queries do not read the copies yet.
    CopyAll,
    CompleteTransfers,
    AnnounceReaders,
    SwitchReaders,
    /// Repeats the steps above until all spans are on their owners.
    Rebalance,
    /// Rewrites the blocks that have spans of other nodes.
    Reclaim,
    /// Runs a round of verification, which merges the records that a span has under different epochs.
    Verify,
}

#[derive(Debug)]
pub struct History {
    pub seed: u64,
    pub settings: Settings,
    /// When the first trace starts.
    pub secs_before_midnight: u64,
    pub steps: Vec<Step>,
}

impl History {
    pub fn random(seed: u64) -> Self {
        let random = &mut Random::new(seed);
        let is_cluster = seed % 3 != 2;
        let replication = *random.pick(&[Replication::One, Replication::One, Replication::Two]);
        let settings = Settings {
            replication: is_cluster.then_some(replication),
            has_small_limits: random.chance(70),
            max_trace_hours: *random.pick(&[1, 24, 24, 0]),
        };
        let mut steps = vec![
            Step::Traffic(random_burst(random, settings)),
            Step::Flush,
            Step::BuildRollups,
            Step::ExpectRollups,
        ];
        for _ in 0..if is_cluster { 6 } else { 9 } {
            for step in random_episode(random, settings) {
                steps.push(step);
                if random.chance(20) {
                    steps.push(random_step(random, settings));
                }
            }
        }
        steps.extend(ending(is_cluster));
        Self {
            seed,
            settings,
            secs_before_midnight: *random.pick(&[30, 900, 12 * HOUR]),
            steps,
        }
    }

    /// Returns a history of a cluster with one replica and the default limits.
    pub fn scripted(mut steps: Vec<Step>) -> Self {
        steps.extend([Step::Flush, Step::BuildRollups, Step::ExpectRollups]);
        Self {
            seed: 0,
            settings: Settings {
                replication: Some(Replication::One),
                has_small_limits: false,
                max_trace_hours: 24,
            },
            secs_before_midnight: 12 * HOUR,
            steps,
        }
    }
}

/// The new node builds rollups of the consumers while their producers are on other nodes. It then has the producers for
/// a while before queries see them there.
pub fn join_while_messages_wait(secs: u64) -> Vec<Step> {
    let burst = Burst {
        queue_wait_secs: secs,
        ..Burst::punctual(48)
    };
    vec![
        Step::Traffic(burst),
        Step::Flush,
        Step::Cluster(ClusterStep::Join),
        Step::Wait { secs },
        Step::Flush,
        Step::BuildRollups,
        Step::Cluster(ClusterStep::CopyAll),
        Step::BuildRollups,
        Step::Cluster(ClusterStep::Rebalance),
    ]
}

/// Rollups are built of blocks with superseded rows, and a rewrite drops these rows while their successors are in heads.
pub fn reclaim_after_updates() -> Vec<Step> {
    vec![
        Step::Traffic(Burst::punctual(48)),
        Step::Flush,
        Step::Cluster(ClusterStep::Join),
        Step::Cluster(ClusterStep::Rebalance),
        Step::Update { percent: 20 },
        Step::BuildRollups,
        Step::Cluster(ClusterStep::Reclaim),
    ]
}

/// Producers fail after a join, so they have records on both sides of it. These start far from the consumers: earlier,
/// or later if their clock is ahead.
pub fn update_distant_producers(queue_wait_secs: u64, clock_ahead_secs: u64) -> Vec<Step> {
    let burst = Burst {
        queue_wait_secs,
        clock_ahead: Some(("orders", clock_ahead_secs)),
        ..Burst::punctual(96)
    };
    vec![
        Step::Traffic(burst),
        Step::Flush,
        Step::Cluster(ClusterStep::Join),
        Step::Update { percent: 100 },
        Step::Wait { secs: queue_wait_secs },
        Step::CompareRecent,
        Step::Cluster(ClusterStep::Rebalance),
        Step::CompareRecent,
        Step::Cluster(ClusterStep::Verify),
        Step::CompareRecent,
    ]
}

/// Returns steps that depend on each other, and that independent choices would rarely put in this order.
fn random_episode(random: &mut Random, settings: Settings) -> Vec<Step> {
    let secs = *random.pick(&DELAYS);
    let traffic = Step::Traffic(random_burst(random, settings));
    match random.below(if settings.is_cluster() { 11 } else { 6 }) {
        0 => vec![traffic, Step::Flush, Step::BuildRollups],
        1 => vec![traffic, Step::Flush, Step::RecordNeighbors, Step::BuildRollups],
        2 => vec![Step::Wait { secs }, Step::Flush, Step::BuildRollups],
        3 => vec![
            Step::Update { percent: 10 },
            Step::BuildRollups,
            Step::Merge,
            Step::Flush,
        ],
        4 => vec![
            Step::Wait { secs: 26 * HOUR },
            Step::Trash { earlier_days: 0 },
            traffic,
            Step::Flush,
            Step::BuildRollups,
            Step::Restore,
        ],
        5 => Vec::from_iter((0..4).map(|_| random_step(random, settings))),
        6 | 7 => join_while_messages_wait(secs),
        8 => reclaim_after_updates(),
        _ => {
            let node = random.next_u64() as u8 as usize;
            let change = *random.pick(&[ClusterStep::Join, ClusterStep::Drain { node }]);
            vec![
                Step::Cluster(change),
                Step::Cluster(ClusterStep::CopySome),
                *random.pick(&[
                    traffic,
                    Step::Wait { secs },
                    Step::Retry { percent: 10 },
                    Step::Update { percent: 10 },
                ]),
                Step::Flush,
                Step::Cluster(ClusterStep::CompleteTransfers),
                Step::Cluster(ClusterStep::AnnounceReaders),
                Step::BuildRollups,
                Step::Cluster(ClusterStep::SwitchReaders),
            ]
        }
    }
}

fn random_step(random: &mut Random, settings: Settings) -> Step {
    let node = random.next_u64() as u8 as usize;
    let percent = *random.pick(&[2, 10, 40]);
    if settings.is_cluster() && random.chance(40) {
        return Step::Cluster(*random.pick(&[
            ClusterStep::Join,
            ClusterStep::Drain { node },
            ClusterStep::Rejoin,
            ClusterStep::CopySome,
            ClusterStep::CompleteTransfers,
            ClusterStep::AnnounceReaders,
            ClusterStep::SwitchReaders,
            ClusterStep::Reclaim,
            ClusterStep::Verify,
        ]));
    }
    let traffic = Step::Traffic(random_burst(random, settings));
    let secs = *random.pick(&DELAYS);
    let earlier_days = random.below(2) as u32;
    *random.pick(&[
        traffic,
        Step::Wait { secs },
        Step::Retry { percent },
        Step::Update { percent },
        Step::Flush,
        Step::Merge,
        Step::RecordNeighbors,
        Step::BuildRollups,
        Step::Restart { node },
        Step::Restart { node },
        Step::Trash { earlier_days },
        Step::Restore,
    ])
}

fn random_burst(random: &mut Random, settings: Settings) -> Burst {
    // A span may start at most `--storage.maxTraceDuration` before its root, and the errors of two clocks add up.
    let mut skews = DELAYS.to_vec();
    skews.retain(|secs| settings.max_trace_hours == 0 || 2 * secs < settings.max_trace_hours * HOUR);
    let mut delay = |percent, choices: &[u64]| {
        let delay = (*random.pick(&SERVICES), *random.pick(choices));
        random.chance(percent).then_some(delay)
    };
    let export_delay = delay(60, &DELAYS);
    let clock_ahead = delay(25, &skews);
    let clock_behind = delay(25, &skews);
    Burst {
        traces: 16 + random.below(24),
        queue_wait_secs: *random.pick(&DELAYS),
        export_delay,
        clock_ahead,
        clock_behind,
        continues_job: random.chance(70),
    }
}

/// Lets all spans arrive and all background work finish.
fn ending(is_cluster: bool) -> impl Iterator<Item = Step> {
    let steps = [
        Step::Restore,
        Step::Cluster(ClusterStep::Rebalance),
        Step::Wait {
            secs: LAST_ARRIVAL_SECS,
        },
        Step::Cluster(ClusterStep::Verify),
        Step::Flush,
        Step::BuildRollups,
        // This round merges the rollups of the last one.
        Step::BuildRollups,
        Step::ExpectRollups,
    ];
    let is_possible = move |step: &Step| is_cluster || !matches!(step, Step::Cluster(_));
    steps.into_iter().filter(is_possible)
}
