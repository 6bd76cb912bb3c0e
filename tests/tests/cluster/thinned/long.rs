//! Nodes stop at each step, lose their disks, are set back, join and are restored, and a trace is erased.

use super::*;
use common::cluster::ThinStage;
use common::date::Date;
use std::time::{Duration, Instant};
use tests::backup::{copy, copy_snapshots};
use tests::process::{Options, PATIENCE, Program};
use tests::vtctl::{vtctl, vtctl_json};
use vtstorage::engine::store::Failpoint;

#[test]
fn both_editions_go_with_moves_and_erasures_and_an_undo_brings_all_back() {
    let (_turn, folder) = (under_load::turn(), tempfile::tempdir().unwrap());
    let layout = layout(folder.path());
    let (mut cluster, mut days) = filled(&layout);
    let (first, second) = (days.first, days.first + 1);
    order(&cluster, &rules());
    days.wait_for(&cluster, &[first, second]);

    // Only the edition that nobody sees has it.
    let thinned = days.expected(&[first, second]);
    let hidden = (0..TRACES).find(|trace| days.day_of(*trace) == first && !thinned.contains_key(trace));
    let (filter, addr) = (
        format!("trace_id:={}", id_of(hidden.unwrap())),
        cluster.select[0].http_addr().to_string(),
    );
    vtctl_json(&[
        "erase", "traces", "--logsql", &filter, "--addr", &addr, "--count", "1", "--yes",
    ]);
    days.erased = hidden;

    cluster.storage[1].kill();
    cluster.storage[1].lose_disk();
    cluster.storage[1].start_again();
    cluster.wait_in_sync();
    cluster.wait_until_moved();
    cluster.join(&layout);
    cluster.wait_in_sync();
    wait_for_editions(&cluster, first, (true, true));
    cluster.wait_until_moved();
    days.wait_for(&cluster, &[first, second]);

    order(&cluster, &KeepOrder::Undo { day: first });
    order(&cluster, &KeepOrder::Confirm { day: second });
    wait_for_editions(&cluster, first, (true, false));
    wait_for_editions(&cluster, second, (false, true));
    days.wait_for(&cluster, &[second]);
    cluster.wait_for_equal_digests();
}

#[test]
fn nodes_stop_at_each_step() {
    let (_turn, folder) = (under_load::turn(), tempfile::tempdir().unwrap());
    let (mut cluster, days) = filled(&layout(folder.path()));
    let both = [days.first, days.first + 1];
    let (making, deleting) = Failpoint::THINNING.split_at(3);
    stop_at(&mut cluster, &days, making, &[rules()]);
    days.wait_for(&cluster, &both);
    stop_at(
        &mut cluster,
        &days,
        deleting,
        &both.map(|day| KeepOrder::Confirm { day }),
    );
    both.iter()
        .for_each(|day| wait_for_editions(&cluster, *day, (false, true)));
    days.wait_for(&cluster, &both);
    cluster.wait_for_equal_digests();
    let keeping = report(&cluster.storage[0]).unwrap().keeping;
    assert!(both.iter().all(|day| keeping.days[day].stage == ThinStage::Final));
}

#[test]
fn a_cluster_takes_over_the_days_of_a_node_of_its_own() {
    let (_turn, folder) = (under_load::turn(), tempfile::tempdir().unwrap());
    let (data, file) = (folder.path().join("data"), folder.path().join("keep.toml"));
    let (first, erased) = (UnixNanos::now().day() - 6, None);
    let days = Days { first, erased };
    let options = Options::of(Program::Single).flag("--retentionPeriod=30d");
    let mut single = options.data_dir(&data).start();
    assert_eq!(single.post_for_text("/v1/traces", &days.request(0..TRACES)).0, 200);
    let text = "keep = [{ name = 'failed', traceql = '{ name = \"failed\" }' }]\nrest = { full = '2d', one_in = 4 }";
    std::fs::write(&file, text).unwrap();
    let addr = single.http_addr().to_string();
    let retention = |words: &[&str]| vtctl(&[&["downsampling", "--yes", "--addr", &addr], words].concat(), &[]);
    let set = retention(&["set", "--force", file.to_str().unwrap()]);
    assert!(set.status.success(), "{set:?}");
    let deadline = Instant::now() + PATIENCE;
    while !retention(&["confirm", &Date(first + 1).to_string()]).status.success() {
        assert!(Instant::now() < deadline, "{}", single.log());
        std::thread::sleep(Duration::from_millis(200));
    }
    single.wait_for_log("deleted the inactive copy");
    assert!(single.stop().success(), "{}", single.log());

    let one = Layout {
        storage: 1,
        data: vec![data],
        ..layout(folder.path())
    };
    let mut cluster = one.clone().start();
    days.wait_for(&cluster, &[first, first + 1]);
    cluster.join(&one);
    cluster.wait_in_sync();
    wait_for_editions(&cluster, first, (true, true));
    wait_for_editions(&cluster, first + 1, (false, true));
    cluster.wait_until_moved();
    order(&cluster, &KeepOrder::Undo { day: first });
    wait_for_editions(&cluster, first, (true, false));
    days.wait_for(&cluster, &[first + 1]);
}

#[test]
fn a_node_is_set_back_to_before_days_were_thinned() {
    let (_turn, folder) = (under_load::turn(), tempfile::tempdir().unwrap());
    let (mut cluster, days) = filled(&layout(folder.path()));
    let (first, second, snapshot) = (days.first, days.first + 1, folder.path().join("snapshot"));
    assert!(cluster.storage[1].stop().success());
    copy(cluster.storage[1].data_dir(), &snapshot);
    cluster.storage[1].start_again();
    order(&cluster, &rules());
    days.wait_for(&cluster, &[first, second]);
    order(&cluster, &KeepOrder::Confirm { day: second });
    wait_for_editions(&cluster, second, (false, true));

    cluster.storage[1].kill();
    cluster.storage[1].lose_disk();
    copy(&snapshot, cluster.storage[1].data_dir());
    cluster.storage[1].start_again();
    cluster.storage[1].wait_for_log("disk rollback detected");
    wait_for_editions(&cluster, first, (true, true));
    wait_for_editions(&cluster, second, (false, true));
    cluster.wait_for_equal_digests();
    days.wait_for(&cluster, &[first, second]);
}

#[test]
fn a_day_of_a_restored_cluster_can_be_undone() {
    let (_turn, folder) = (under_load::turn(), tempfile::tempdir().unwrap());
    let layout = layout(folder.path());
    let (cluster, days) = filled(&layout);
    let (first, second) = (days.first, days.first + 1);
    order(&cluster, &rules());
    days.wait_for(&cluster, &[first, second]);
    let addr = cluster.storage[0].http_addr().to_string();
    vtctl_json(&["snapshot", "create", "monday", "--addr", &addr]);
    let restore_from = copy_snapshots(&cluster, "monday", folder.path());
    drop(cluster);

    let restored = Layout { restore_from, ..layout }.start();
    days.wait_for(&restored, &[first, second]);
    order(&restored, &KeepOrder::Undo { day: first });
    days.wait_for(&restored, &[second]);
    restored.wait_for_equal_digests();
}

/// Has each node stop at one of the steps that follow from some orders, and starts it again.
fn stop_at(cluster: &mut Cluster, days: &Days, points: &[Failpoint], orders: &[KeepOrder]) {
    for (at, point) in points.iter().enumerate() {
        // The first day that is judged has no spans.
        assert!(cluster.storage[at].stop().success());
        cluster.storage[at].start_again_with_flag(format!("--debug.failpoint={}:2", point.name()));
        cluster.wait_in_sync();
    }
    let mut armed: Vec<usize> = (0..points.len()).collect();
    orders.iter().for_each(|next| order(cluster, next));
    while !armed.is_empty() {
        let stopped = || armed.iter().position(|at| cluster.storage[*at].has_exited());
        cluster.wait("a node stops", || {
            // Whatever is complete meanwhile is right.
            days.check(cluster);
            stopped().is_some()
        });
        let place = stopped().unwrap();
        let at = armed.remove(place);
        cluster.storage[at].wait();
        cluster.storage[at].start_again_without_flag("--debug.failpoint");
    }
}
