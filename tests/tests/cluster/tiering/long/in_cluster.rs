//! Tiering in a cluster.

use crate::tiering::*;
use crate::{node_join, under_load};
use tests::cluster::ClusterLayout;
use vtstorage_engine::store::Failpoint;

/// Starts a cluster with all partitions on disk.
pub(super) fn start_cluster_with_spans(
    fixture: &TieringFixture,
    folder: &Path,
) -> (Cluster, ClusterLayout, ApiResponses) {
    let mut layout = node_join::fast_rebalancing_layout().with_secret(folder);
    layout.storage_flags.push("--retentionPeriod=30d".to_owned());
    let cluster = layout.clone().start();
    fixture.send(&cluster.insert[0], &AGES);
    let baseline = fixture.baseline_responses(&cluster.select[0]);
    (cluster, layout, baseline)
}

/// Restarts one storage node with additional flags, as in a rolling restart.
pub(super) fn restart_with_flags(cluster: &mut Cluster, node: usize, flags: &[String]) {
    assert!(cluster.storage[node].stop().success());
    cluster.storage[node].start_again_with_flags(flags);
}

#[test]
fn cold_partitions_are_stored_once_survive_disk_loss_and_can_be_erased() {
    let _turn = under_load::acquire_cluster_permit();
    let fixture = TieringFixture::new();
    let folder = tempfile::tempdir().unwrap();
    let (mut cluster, mut layout, baseline) = start_cluster_with_spans(&fixture, folder.path());
    for node in 0..cluster.storage.len() {
        assert_eq!(
            entries(fixture.bucket.path())
                .iter()
                .filter(|path| path.is_dir())
                .count(),
            0
        );
        restart_with_flags(&mut cluster, node, &fixture.bucket_flags());
        cluster.wait_in_sync();
    }
    fixture.wait_until_tiered(&cluster, &baseline);
    let report = cluster.status("/cluster/bucket");
    let oldest: u64 = (0..2).map(|day| report["days"][day]["spans"].as_u64().unwrap()).sum();
    assert_eq!(oldest, u64::from(3 * TRACES_PER_DAY), "one copy: {report}");

    layout.storage_flags.extend(fixture.bucket_flags());
    cluster.join(&layout);
    cluster.storage[1].kill();
    cluster.storage[1].wipe_disk();
    cluster.storage[1].start_again();
    let responses = eventually(|| fixture.query_all(&cluster.select[0], 10));
    assert_eq!(responses, baseline);
    cluster.wait_in_sync();
    cluster.wait_until_rebalanced();
    eventually(|| fixture.check(&cluster.select[0], &baseline));

    let select = &cluster.select[0];
    let spans = count_spans(&cluster.select[0]).unwrap();
    run_admin_command(select, &erase_command());
    eventually(|| check_erasure_done(select));
    assert_eq!(eventually(|| count_spans(select)), spans - 3);
    let folders = cluster.storage.iter().map(Server::data_dir);
    for folder in folders.chain([fixture.bucket.path()]) {
        assert_eq!(fixture.secret.files_in(folder), [] as [PathBuf; 0]);
    }
    eventually(|| fixture.check_garbage_collected(&cluster.storage[0]));
}

#[test]
fn survives_node_crashes_at_each_step_of_tiering() {
    let _turn = under_load::acquire_cluster_permit();
    let fixture = TieringFixture::new();
    let folder = tempfile::tempdir().unwrap();
    let (mut cluster, _, baseline) = start_cluster_with_spans(&fixture, folder.path());
    // The first partition that tiering processes has no spans.
    let points = [
        Failpoint::TieringRunWritten,
        Failpoint::TieringRunsVerified,
        Failpoint::TieringRunsReported,
    ];
    for (node, point) in points.into_iter().enumerate() {
        let failpoint_flag = format!("--debug.failpoint={}:{}", point.name(), node + 1);
        cluster.wait_in_sync();
        restart_with_flags(
            &mut cluster,
            node,
            &[&fixture.bucket_flags()[..], &[failpoint_flag]].concat(),
        );
    }
    let mut armed_nodes: Vec<usize> = (0..points.len()).collect();
    while !armed_nodes.is_empty() {
        let index = eventually(|| {
            let _query_result = fixture.check(&cluster.select[0], &baseline);
            let crashed = armed_nodes.iter().position(|node| cluster.storage[*node].has_exited());
            crashed.ok_or_else(|| format!("none of {armed_nodes:?} stops"))
        });
        let node = armed_nodes.remove(index);
        cluster.storage[node].wait();
        cluster.storage[node].start_again_without_flag("--debug.failpoint");
    }
    fixture.wait_until_tiered(&cluster, &baseline);
}
