//! Cuts the power at random moments under load: of a single node, and of any set of a cluster's storage nodes. With
//! default settings, every acknowledged span must be stored exactly once afterward.
//!
//! `VT_CRASH_ROUNDS` sets the number of cuts. A failed run prints its seed; `VT_CRASH_SEED` repeats it with the same
//! requests and nodes, and as far as possible the same timing.

use crate::{assert_log_is_clean, rounds, seed};
use std::thread;
use std::time::Duration;
use tests::cluster::{Cluster, ClusterLayout, acquire_cluster_permit};
use tests::load::{self, Random, Workload};
use tests::power_cut::VolatileDisks;
use tests::process::{Server, ServerOptions};

const LANES: u8 = 3;

/// Small heads, so that flushes and merges are in progress at many cuts.
const BUSY_STORE: [&str; 2] = ["--storage.flushInterval=1s", "--storage.maxHeadBytes=1MiB"];

#[test]
fn a_single_node_keeps_acknowledged_spans() {
    let seed = seed();
    let mut random = Random::new(seed);
    let disks = VolatileDisks::create();
    let options = BUSY_STORE.into_iter().fold(single_node(&disks), ServerOptions::flag);
    let mut server = options.start();
    let mut loads = Vec::new();
    for round in 1..=rounds(4) {
        let load = Workload::new(seed, round, &[0, 0, 0, 1]).light();
        cut_under_load(&disks, &mut server, &load, &mut random);
        load.check(&server);
        load.resend(&server, &mut random);
        // A false report of a loss would degrade backups and raise an alert.
        assert_log_is_clean(&server);
        loads.push(load);
    }
    disks.cut_power([&mut server]);
    server.start_again();
    loads.iter().for_each(|load| load.check(&server));
}

/// Also shows that the other tests can fail.
#[test]
fn syncing_at_intervals_loses_acknowledged_spans() {
    let seed = seed();
    let mut random = Random::new(seed);
    let disks = VolatileDisks::create();
    let mut server = single_node(&disks).flag("--storage.walSync=interval").start();
    // A cut may happen to follow a sync.
    let has_lost_spans = (1..=20).any(|round| {
        let load = Workload::new(seed, round, &[0]).light();
        cut_under_load(&disks, &mut server, &load, &mut random);
        load.missing_spans(&server) > 0
    });
    assert!(has_lost_spans);
    server.wait_for_log("may be missing from the WAL");
}

#[test]
fn snapshots_stay_created_and_deleted() {
    let disks = VolatileDisks::create();
    let mut server = single_node(&disks).start();
    let load = Workload::new(seed(), 1, &[0]).light();
    load.run(0, &server.url(""), 5);
    let mut request_and_cut = |path: &str| {
        let (status, body) = server.admin_request(path, "", b"");
        assert_eq!(status, 200, "{body}");
        disks.cut_power([&mut server]);
        server.start_again();
        server.data_dir().join("snapshots/first")
    };

    let snapshot = request_and_cut("/internal/snapshot/create?name=first");
    let restored = ServerOptions::default()
        .flag(format!("--storage.restoreFrom={}", snapshot.display()))
        .start();
    assert_eq!(load.missing_spans(&restored), 0);

    assert!(!request_and_cut("/internal/snapshot/delete?name=first").exists());
}

#[test]
fn a_cluster_keeps_acknowledged_spans() {
    let _turn = acquire_cluster_permit();
    let seed = seed();
    let mut random = Random::new(seed);
    let disks = VolatileDisks::create();
    let layout = ClusterLayout {
        data_dirs: (0..3).map(|_| disks.add_disk()).collect(),
        storage_flags: BUSY_STORE.map(String::from).into(),
        storage_env: disks.environment(),
        ..ClusterLayout::default()
    };
    let mut cluster = layout.start();
    let mut loads = Vec::new();
    // Each round waits for elections and leases, so there are fewer than on a single node.
    for round in 1..=rounds(4).div_ceil(4) {
        let load = Workload::new(seed, round, &[0]).light();
        let url = cluster.insert[0].url("");
        thread::scope(|scope| {
            for lane in 0..LANES {
                let (load, url) = (&load, &url);
                scope.spawn(move || load.run_through_outages(lane, url));
            }
            let _stop = load.stop_on_drop();
            cut_storage_nodes(&disks, &mut cluster, &load, &mut random, round == 1);
        });
        cluster.wait_in_sync();
        // A request without a response may be on only some of its replicas.
        load.resend(&cluster.insert[0], &mut random);
        load.check(&cluster.select[0]);
        loads.push(load);
    }
    // So no replica lacks a span that a query has found on the other one.
    cluster.wait_for_equal_digests();
    loads.iter().for_each(|load| load.check(&cluster.select[0]));
}

fn single_node(disks: &VolatileDisks) -> ServerOptions {
    let options = ServerOptions::default()
        .data_dir(disks.add_disk())
        .flag(format!("--search.maxTraces={}", load::MAX_TRACES))
        // On a busy machine, slow query warnings would fail the check for a clean log.
        .flag("--search.logSlowQueryDuration=0");
    let variables = disks.environment().into_iter();
    variables.fold(options, |options, (name, value)| options.env(name, value))
}

fn wait_for_a_random_moment(load: &Workload, random: &mut Random) {
    load.wait_for_more(1 + random.below(60) as usize);
    // This sleep only randomizes the moment; it does not wait for anything.
    thread::sleep(Duration::from_micros(random.below(20_000)));
}

/// Cuts the power of a single node while it receives spans, flushes and merges, and starts it again.
fn cut_under_load(disks: &VolatileDisks, server: &mut Server, load: &Workload, random: &mut Random) {
    let url = &server.url("");
    thread::scope(|scope| {
        for lane in 0..LANES {
            scope.spawn(move || load.run(lane, url, u16::MAX));
        }
        scope.spawn(move || load.run_flushes_and_merges(url, 200));
        let _stop = load.stop_on_drop();
        wait_for_a_random_moment(load, random);
        load.expect_exit();
        disks.cut_power([&mut *server]);
    });
    server.start_again();
}

/// Cuts the power of a random set of nodes, or with `all_nodes` of all, and starts them again. In half of the cases, one
/// of them fails earlier, so that the others have hints for it.
fn cut_storage_nodes(
    disks: &VolatileDisks,
    cluster: &mut Cluster,
    load: &Workload,
    random: &mut Random,
    all_nodes: bool,
) {
    let mut nodes: Vec<&mut Server> = cluster.storage.iter_mut().collect();
    let first = nodes.swap_remove(random.below(3) as usize);
    nodes.retain(|_| all_nodes || random.below(3) > 0);
    wait_for_a_random_moment(load, random);
    if random.below(2) == 0 {
        disks.cut_power([&mut *first]);
        wait_for_a_random_moment(load, random);
        disks.cut_power(nodes.iter_mut().map(|node| &mut **node));
        nodes.push(first);
    } else {
        nodes.push(first);
        disks.cut_power(nodes.iter_mut().map(|node| &mut **node));
    }
    thread::scope(|scope| {
        for node in nodes {
            scope.spawn(|| node.start_again());
        }
    });
    load.wait_for_more(10);
}
