//! Spans fill the disks of all three storage nodes, and the operator follows the runbooks VtDiskFullSoon and VtReadOnly.

use super::create_small_disks;
use crate::under_load::acquire_cluster_permit;
use common_model::time::NANOS_PER_DAY;
use common_testing::small_disk::SmallDisk;
use serde_json::{Value, json};
use std::cell::Cell;
use std::hash::{BuildHasher as _, RandomState};
use tests::cluster::{Cluster, ClusterLayout};
use tests::load::now;

const SPANS_PER_REQUEST: u64 = 200;
/// Puts about 60 MiB on each node.
const PRELOADED_REQUESTS: usize = 450;

/// A cluster with spans of four days on small disks.
struct LoadedCluster {
    /// Declared first, so that the nodes stop before their disks are unmounted.
    cluster: Cluster,
    disks: [SmallDisk; 3],
    /// For a node that joins. On the machine's disk, it could be short of space too.
    spare_disk: SmallDisk,
    /// Today's spans, counted separately because a rejected request may be stored in part.
    acknowledged: Cell<u64>,
    rejected: Cell<u64>,
}

fn random_hex(words: u64) -> String {
    let hasher = RandomState::new();
    let words: Vec<String> = (0..words)
        .map(|word| format!("{:016x}", hasher.hash_one(word)))
        .collect();
    words.concat()
}

impl LoadedCluster {
    fn start() -> Option<Self> {
        let disks = create_small_disks()?;
        let layout = ClusterLayout {
            data_dirs: disks.iter().map(|disk| disk.path().join("data")).collect(),
            ..ClusterLayout::default()
        };
        let mut loaded = Self {
            cluster: layout.start(),
            disks,
            spare_disk: SmallDisk::new(600)?,
            acknowledged: Cell::new(0),
            rejected: Cell::new(0),
        };
        for days_ago in [0, 3, 4, 5].into_iter().cycle().take(PRELOADED_REQUESTS) {
            assert!(loaded.export(SPANS_PER_REQUEST, days_ago));
        }
        // A restart empties the WAL, which would be a large part of such a small disk.
        for node in &mut loaded.cluster.storage {
            assert_eq!(node.post("/internal/force_flush", "", b"").0, 200);
            assert!(node.stop().success());
            node.start_again();
        }
        loaded.cluster.wait_in_sync();
        Some(loaded)
    }

    fn join(&mut self) {
        let disks = self.disks.iter().chain([&self.spare_disk]);
        self.cluster.join(&ClusterLayout {
            data_dirs: disks.map(|disk| disk.path().join("data")).collect(),
            ..ClusterLayout::default()
        });
    }

    /// Sends spans that take a kilobyte each on disk. Returns true if they were acknowledged.
    fn export(&self, count: u64, days_ago: u64) -> bool {
        let time = (now() - days_ago * NANOS_PER_DAY).to_string();
        let span = |_| {
            json!({
                "traceId": random_hex(2),
                "spanId": random_hex(1),
                "name": if days_ago == 0 { "new" } else { "old" },
                "startTimeUnixNano": time,
                "endTimeUnixNano": time,
                "attributes": [{ "key": "payload", "value": { "stringValue": random_hex(128) } }],
            })
        };
        let spans: Vec<Value> = (0..count).map(span).collect();
        let body = json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": spans }] }] }).to_string();
        let is_stored = self.cluster.insert[0]
            .post("/v1/traces", "application/json", body.as_bytes())
            .0
            == 200;
        if days_ago == 0 {
            let counter = if is_stored { &self.acknowledged } else { &self.rejected };
            counter.set(counter.get() + count);
        }
        is_stored
    }

    fn count(&self, name: &str) -> u64 {
        let path = format!("/select/logsql/query?query=name:{name}%20%7C%20stats%20count()%20n");
        let response = self.cluster.select[0].get_json(&path);
        response["n"].as_str().expect("a count").parse().expect("a number")
    }

    fn check_new_spans(&self) {
        let expected = self.acknowledged.get()..=self.acknowledged.get() + self.rejected.get();
        let counted = self.count("new");
        assert!(expected.contains(&counted), "{counted} spans counted, not {expected:?}");
    }

    /// Returns the number of members for which a field of `/cluster/members` is true.
    fn members_with(&self, field: &str) -> usize {
        let response = self.cluster.status("/cluster/members");
        let members = response["members"].as_array().expect("members").iter();
        members.filter(|member| member[field] == true).count()
    }

    fn is_in_sync(&self) -> bool {
        self.cluster.storage[0].get("/cluster/in_sync").0 == 200
    }

    /// The disks fill up one after another, so the first node has hints that it cannot receive.
    fn fill_all_disks(&self) {
        for (disk, free_mib) in self.disks.iter().zip([16, 19, 20]) {
            disk.resize(disk.used_bytes() + (free_mib << 20));
        }
        self.cluster.wait("full disks reject exports", || {
            !self.export(SPANS_PER_REQUEST, 0) && self.members_with("full") >= 2
        });
        // Rejected requests store nothing, so they cannot fill the last disk.
        let last = &self.disks[2];
        last.resize(last.used_bytes() + (9 << 20));
        self.cluster.wait("all disks are full", || {
            !self.export(SPANS_PER_REQUEST, 0) && self.members_with("full") == 3
        });
        self.check_new_spans();
    }

    fn wait_for_recovery(&self) {
        self.cluster.wait("the cluster has free space and is in sync", || {
            self.check_new_spans();
            self.members_with("full") == 0 && self.is_in_sync()
        });
        self.cluster.wait("exports succeed", || self.export(20, 0));
        self.check_new_spans();
    }
}

#[test]
fn join_relieves_disks_that_are_three_quarters_full() {
    let _turn = acquire_cluster_permit();
    let Some(mut loaded) = LoadedCluster::start() else {
        return;
    };
    let old_spans = loaded.count("old");
    let fullest = |loaded: &LoadedCluster| loaded.disks.iter().map(SmallDisk::used_bytes).max().expect("disks");
    let size = fullest(&loaded) * 4 / 3;
    loaded.disks.iter().for_each(|disk| disk.resize(size));
    loaded.join();
    loaded.cluster.wait("the old nodes have shrunk", || {
        assert!(loaded.export(1, 0));
        assert_eq!(loaded.count("old"), old_spans);
        assert_eq!(loaded.members_with("crowded"), 0);
        let percent = fullest(&loaded) * 100 / size;
        assert!(percent <= 85, "a disk is {percent} % full");
        percent <= 70 && loaded.is_in_sync()
    });
    loaded.check_new_spans();
}

#[test]
fn full_cluster_rejects_a_drain_and_recovers_when_a_node_joins() {
    let _turn = acquire_cluster_permit();
    let Some(mut loaded) = LoadedCluster::start() else {
        return;
    };
    let old_spans = loaded.count("old");
    loaded.fill_all_disks();
    let node = &loaded.cluster.storage[0];
    let drain = json!({ "node": node.http_addr().to_string() }).to_string();
    let (status, body) = node.admin_request("/cluster/drain", "application/json", drain.as_bytes());
    assert!(status == 409 && body.contains("do not fit"), "{status}: {body}");
    loaded.join();
    loaded.wait_for_recovery();
    assert_eq!(loaded.count("old"), old_spans);
}

#[test]
fn full_cluster_recovers_when_the_retention_is_shortened() {
    let _turn = acquire_cluster_permit();
    let Some(loaded) = LoadedCluster::start() else { return };
    loaded.fill_all_disks();
    loaded
        .cluster
        .admin_request("/cluster/settings", &json!({ "retention": "2d" }));
    loaded.wait_for_recovery();
}
