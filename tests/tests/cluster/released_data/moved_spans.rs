//! A cluster that a release has rebalanced. The old disks still have the spans that moved to the new node, and the
//! current build must neither count those nor take other spans for them.

use super::{
    DAYS, NODES, RecordedRelease, check_responses, flush, layout, open_cluster, query_paths, record_responses, send,
    test_releases_since, unpack, write_archives,
};
use crate::under_load;
use serde_json::Value;
use std::path::Path;
use tests::cluster::{Cluster, ClusterLayout};

const FIXTURE: &str = "cluster-rebalanced";

fn reclaimable_bytes(cluster: &Cluster) -> Option<u64> {
    cluster.status("/cluster/transfers")["reclaimable_bytes"].as_u64()
}

fn a_cluster_reclaims_only_the_moved_spans(release: &Path) {
    let _turn = under_load::acquire_cluster_permit();
    let data = unpack(&release.join(format!("{FIXTURE}.tar.zst")));
    let responses = release.join(format!("{FIXTURE}.json.zst"));
    let cluster = open_cluster(data.path());
    check_responses(&cluster.select[0], &responses);
    cluster.wait("moved spans are counted", || reclaimable_bytes(&cluster) > Some(0));
    cluster.admin_request("/cluster/transfers/reclaim", &Value::Null);
    cluster.wait("moved spans are dropped", || reclaimable_bytes(&cluster) == Some(0));
    check_responses(&cluster.select[0], &responses);
    cluster.wait_for_equal_digests();
}
test_releases_since!(v0_7_0, a_cluster_reclaims_only_the_moved_spans);

#[test]
#[ignore = "records the release that VT_RELEASE names: see tests/released/README.md"]
fn record_release_moved_spans() {
    let release = RecordedRelease::from_environment();
    let data = tempfile::tempdir().expect("a temporary directory");
    let mut layout = ClusterLayout {
        storage: NODES - 1,
        binary_dir: Some(release.bin_dir),
        ..layout(data.path())
    };
    layout.storage_flags.push("--cluster.epochGrace=1s".to_owned());
    let mut cluster = layout.clone().start();
    send(&cluster.insert[0], 1);
    cluster.storage.iter().for_each(flush);
    cluster.join(&layout);
    cluster.wait("moved spans are counted", || reclaimable_bytes(&cluster) > Some(0));
    cluster.wait_until_rebalanced();
    // These are written with the new placement.
    send(&cluster.insert[0], 2);
    let responses = record_responses(&cluster.select[0], &query_paths(DAYS[0], DAYS[1]));
    for node in &mut cluster.storage {
        node.kill();
    }
    write_archives(&release.folder, FIXTURE, data.path(), &responses);
}
