//! A copy never affects its original (see `docs/internals/recovery.md`).
//!
//! Each seed runs an [`original`] with backups and tiered storage on real processes. Restored, cloned and empty
//! deployments start beside it with its configuration, and receive random admin [`commands`]. The original keeps
//! writing and making backups. Its spans, members and objects are checked after every step, and its backups are
//! restored at the end. A seed fixes the steps, but not their timing.
//!
//! [`procedures`] runs the manual's restore procedures against the same original.

mod commands;
mod config;
mod original;
mod procedures;
mod traces;

use self::config::{Peers, Source};
use self::original::{FIRST_BACKUP, Original};
use crate::rng::SimRng;
use crate::seeds::run_seeds;
use std::path::PathBuf;
use tests::deployment::{Deployment, Topology};

/// Only a `vtsingle` by default. `make test-long` runs more seeds.
const DEFAULT_SEEDS: u64 = 1;
const STEPS: u64 = 30;

#[test]
fn copies_never_affect_their_original() {
    run_seeds(DEFAULT_SEEDS, run);
}

fn run(seed: u64) -> String {
    let mut rng = SimRng::new(seed, 0);
    let topology = if seed.is_multiple_of(2) {
        Topology::Cluster
    } else {
        Topology::Single
    };
    let mut original = Original::start(topology);
    if seed.is_multiple_of(3) {
        // The original and its restored copies then come from the same backup.
        original.replace_by_restore();
    }
    let volumes = original.clone_volumes();
    if rng.below(2) == 0 {
        original.back_up("after-cloning");
    }
    original.erase_one_trace();
    let baseline = original.baseline();

    let copies = start_copies(&original, volumes, &mut rng);
    let mut accepted_commands = 0;
    for step in 0..STEPS {
        let (kind, copy) = rng.choose(&copies);
        let command = commands::random_command(&mut rng, &original, copy);
        let output = copy.vtctl_on(rng.below(copy.storage().len() as u64) as usize, &command);
        println!("seed {seed}, {kind}: vtctl {command}: {}", output.status);
        assert_ne!(output.status.code(), Some(2), "invalid command: {output:?}");
        accepted_commands += u32::from(output.status.success());
        // A copy may reject these spans, but must not pass them on to the original.
        let _ = traces::send_trace(copy, 0, 0, u128::from(u64::MAX - step));
        original.write(0);
        if step == STEPS / 2 {
            original.back_up("beside-copies");
        }
        original.check(&baseline);
    }
    assert!(accepted_commands > 0, "no copy accepted any command");
    // The copies keep running, so that the commands' background work takes effect.
    original.check_backups();
    drop(copies);
    original.check(&baseline);
    format!("{topology:?}, {accepted_commands} of {STEPS} commands accepted")
}

/// Returns the copies with their descriptions. Those that clash with the original may exit or never become ready.
fn start_copies(original: &Original, volumes: Vec<PathBuf>, rng: &mut SimRng) -> Vec<(String, Deployment)> {
    let peer_choices = [
        Peers::Own,
        Peers::Unset,
        Peers::Other(original.deployment.storage_addrs()),
    ];
    let backup = || Source::Backup(FIRST_BACKUP.to_owned());
    let third = match rng.below(3) {
        // An empty node with the original's peers is not a copy: that is how a node is added.
        0 => (Source::Empty, Peers::Own),
        _ => (backup(), rng.choose(&peer_choices[1..]).clone()),
    };
    let clone = (Source::Volumes(volumes), rng.choose(&peer_choices).clone());
    let start = |(source, peers): (Source, Peers)| {
        let mut copy = original.config.spawn(&source, &peers);
        let forms_own_cluster = peers == Peers::Own && !matches!(source, Source::Volumes(_));
        if forms_own_cluster || original.config.topology == Topology::Single {
            copy.wait_until_ready();
        }
        (format!("{source:?} with peers {peers:?}"), copy)
    };
    // The clone starts last, so that commands reach it before it can know that it is one.
    [(backup(), Peers::Own), third, clone].map(start).into()
}
