//! Downsampling while nodes crash at each step, lose their disks, are rolled back, join or are restored, and while a
//! trace is erased.

use super::*;
use common_cluster::DownsamplingStage;
use std::time::{Duration, Instant};
use tests::backup::{copy_dir, copy_snapshots};
use tests::process::{ServerBinary, ServerOptions, TEST_TIMEOUT};
use tests::vtctl::{vtctl, vtctl_json};
use vtstorage_engine::store::Failpoint;

#[test]
fn rebalancing_and_erasure_cover_both_variants_and_undo_restores_the_full_one() {
    let _turn = under_load::acquire_cluster_permit();
    let folder = tempfile::tempdir().unwrap();
    let layout = layout(folder.path());
    let (mut cluster, mut fixture) = start_cluster_with_spans(&layout);
    let first = fixture.first_day;
    let second = fixture.first_day + 1;
    send_admin_request(&cluster, &set_rules_request());
    fixture.wait_for(&cluster, &[first, second]);

    // Erase a trace that only the hidden full variant contains.
    let downsampled = fixture.expected(&[first, second]);
    let hidden = (0..TRACES).find(|trace| fixture.day_of(*trace) == first && !downsampled.contains_key(trace));
    let filter = format!("trace_id:={}", trace_id(hidden.unwrap()));
    let addr = cluster.select[0].http_addr().to_string();
    vtctl_json(&[
        "erase", "traces", "--logsql", &filter, "--addr", &addr, "--count", "1", "--yes",
    ]);
    fixture.erased_trace = hidden;

    cluster.storage[1].kill();
    cluster.storage[1].wipe_disk();
    cluster.storage[1].start_again();
    cluster.wait_in_sync();
    cluster.wait_until_rebalanced();
    cluster.join(&layout);
    cluster.wait_in_sync();
    wait_for_variants(&cluster, first, (true, true));
    cluster.wait_until_rebalanced();
    fixture.wait_for(&cluster, &[first, second]);

    send_admin_request(&cluster, &DownsamplingRequest::Undo { day: first });
    send_admin_request(&cluster, &DownsamplingRequest::Confirm { day: second });
    wait_for_variants(&cluster, first, (true, false));
    wait_for_variants(&cluster, second, (false, true));
    fixture.wait_for(&cluster, &[second]);
    cluster.wait_for_equal_digests();
}

#[test]
fn survives_node_crashes_at_each_step() {
    let _turn = under_load::acquire_cluster_permit();
    let folder = tempfile::tempdir().unwrap();
    let (mut cluster, fixture) = start_cluster_with_spans(&layout(folder.path()));
    let both = [fixture.first_day, fixture.first_day + 1];
    let (build_failpoints, delete_failpoints) = Failpoint::DOWNSAMPLING.split_at(3);
    crash_at(&mut cluster, &fixture, build_failpoints, &[set_rules_request()]);
    fixture.wait_for(&cluster, &both);
    crash_at(
        &mut cluster,
        &fixture,
        delete_failpoints,
        &both.map(|day| DownsamplingRequest::Confirm { day }),
    );
    both.iter()
        .for_each(|day| wait_for_variants(&cluster, *day, (false, true)));
    fixture.wait_for(&cluster, &both);
    cluster.wait_for_equal_digests();
    let state = report(&cluster.storage[0]).unwrap().downsampling;
    assert!(both.iter().all(|day| state.days[day].stage == DownsamplingStage::Final));
}

#[test]
fn a_cluster_takes_over_the_downsampled_partitions_of_a_standalone_node() {
    let _turn = under_load::acquire_cluster_permit();
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let file = folder.path().join("keep.toml");
    let first = UnixNanos::now().day() - 6;
    let erased_trace = None;
    let fixture = DownsamplingFixture {
        first_day: first,
        erased_trace,
    };
    let options = ServerOptions::for_binary(ServerBinary::Single).flag("--retentionPeriod=30d");
    let mut single = options.data_dir(&data).start();
    assert_eq!(single.post_protobuf("/v1/traces", &fixture.request(0..TRACES)).0, 200);
    let text = "keep = [{ name = 'failed', traceql = '{ name = \"failed\" }' }]\nrest = { full = '2d', one_in = 4 }";
    std::fs::write(&file, text).unwrap();
    let addr = single.http_addr().to_string();
    let run_downsampling =
        |arguments: &[&str]| vtctl(&[&["downsampling", "--yes", "--addr", &addr], arguments].concat(), &[]);
    let set = run_downsampling(&["set", "--force", file.to_str().unwrap()]);
    assert!(set.status.success(), "{set:?}");
    let deadline = Instant::now() + TEST_TIMEOUT;
    while !run_downsampling(&["confirm", &(first + 1).to_string()])
        .status
        .success()
    {
        assert!(Instant::now() < deadline, "{}", single.log());
        std::thread::sleep(Duration::from_millis(200));
    }
    single.wait_for_log("deleted the inactive copy");
    assert!(single.stop().success(), "{}", single.log());

    let one_node_layout = ClusterLayout {
        storage: 1,
        data_dirs: vec![data],
        ..layout(folder.path())
    };
    let mut cluster = one_node_layout.clone().start();
    fixture.wait_for(&cluster, &[first, first + 1]);
    cluster.join(&one_node_layout);
    cluster.wait_in_sync();
    wait_for_variants(&cluster, first, (true, true));
    wait_for_variants(&cluster, first + 1, (false, true));
    cluster.wait_until_rebalanced();
    send_admin_request(&cluster, &DownsamplingRequest::Undo { day: first });
    wait_for_variants(&cluster, first, (true, false));
    fixture.wait_for(&cluster, &[first + 1]);
}

#[test]
fn a_node_recovers_from_a_rollback_to_before_downsampling() {
    let _turn = under_load::acquire_cluster_permit();
    let folder = tempfile::tempdir().unwrap();
    let (mut cluster, fixture) = start_cluster_with_spans(&layout(folder.path()));
    let first = fixture.first_day;
    let second = fixture.first_day + 1;
    let snapshot = folder.path().join("snapshot");
    assert!(cluster.storage[1].stop().success());
    copy_dir(cluster.storage[1].data_dir(), &snapshot);
    cluster.storage[1].start_again();
    send_admin_request(&cluster, &set_rules_request());
    fixture.wait_for(&cluster, &[first, second]);
    send_admin_request(&cluster, &DownsamplingRequest::Confirm { day: second });
    wait_for_variants(&cluster, second, (false, true));

    cluster.storage[1].kill();
    cluster.storage[1].wipe_disk();
    copy_dir(&snapshot, cluster.storage[1].data_dir());
    cluster.storage[1].start_again();
    cluster.storage[1].wait_for_log("disk rollback detected");
    wait_for_variants(&cluster, first, (true, true));
    wait_for_variants(&cluster, second, (false, true));
    cluster.wait_for_equal_digests();
    fixture.wait_for(&cluster, &[first, second]);
}

#[test]
fn downsampling_can_be_undone_in_a_restored_cluster() {
    let _turn = under_load::acquire_cluster_permit();
    let folder = tempfile::tempdir().unwrap();
    let layout = layout(folder.path());
    let (cluster, fixture) = start_cluster_with_spans(&layout);
    let first = fixture.first_day;
    let second = fixture.first_day + 1;
    send_admin_request(&cluster, &set_rules_request());
    fixture.wait_for(&cluster, &[first, second]);
    let addr = cluster.storage[0].http_addr().to_string();
    vtctl_json(&["snapshot", "create", "monday", "--addr", &addr]);
    let restore_from = copy_snapshots(&cluster, "monday", folder.path());
    drop(cluster);

    let restored = ClusterLayout { restore_from, ..layout }.start();
    fixture.wait_for(&restored, &[first, second]);
    send_admin_request(&restored, &DownsamplingRequest::Undo { day: first });
    fixture.wait_for(&restored, &[second]);
    restored.wait_for_equal_digests();
}

/// Arms one failpoint on each node, sends the admin requests that trigger them, and restarts each node after its crash.
fn crash_at(
    cluster: &mut Cluster,
    fixture: &DownsamplingFixture,
    points: &[Failpoint],
    requests: &[DownsamplingRequest],
) {
    for (node, point) in points.iter().enumerate() {
        // The first partition that is evaluated has no spans, so crash on the second hit.
        assert!(cluster.storage[node].stop().success());
        cluster.storage[node].start_again_with_flag(format!("--debug.failpoint={}:2", point.name()));
        cluster.wait_in_sync();
    }
    let mut armed_nodes: Vec<usize> = (0..points.len()).collect();
    requests.iter().for_each(|request| send_admin_request(cluster, request));
    while !armed_nodes.is_empty() {
        let crashed = || armed_nodes.iter().position(|node| cluster.storage[*node].has_exited());
        cluster.wait("a node stops", || {
            // Every complete response in the meantime must be correct.
            fixture.check(cluster);
            crashed().is_some()
        });
        let index = crashed().unwrap();
        let node = armed_nodes.remove(index);
        cluster.storage[node].wait();
        cluster.storage[node].start_again_without_flag("--debug.failpoint");
    }
}
