//! The Raft logs that a release has stored. The state machine must replay them as that release did.

use super::startup::lifecycle_archive;
use super::{NODES, check_responses, open_cluster, test_releases_since, unpack};
use crate::under_load;
use common_cluster::{ClusterCommand, ClusterState, FeatureLevel, apply};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use tests::deployment::Topology;
use tests::process::Server;
use vtstorage_raft::disk::{MetaBatch, MetaDisk as _, MetaFamily, RocksDisk};
use vtstorage_raft::metadata::read_state;

/// Log entries by their index. They stay encoded, because a JSON value cannot hold ids of 128 bits.
type RaftLog = BTreeMap<u64, Vec<u8>>;

#[derive(Deserialize)]
struct LogEntry {
    log_id: Value,
    payload: EntryPayload,
}

#[derive(Deserialize)]
enum EntryPayload {
    Blank,
    Normal(Box<ClusterCommand>),
    Membership(IgnoredAny),
}

const ENTRY_PREFIX: u8 = b'e';

fn meta_dir(data: &Path, node: usize) -> PathBuf {
    data.join(node.to_string()).join("meta")
}

/// Returns the log and the index of the last applied entry.
fn read_log(meta: &Path) -> (RaftLog, u64) {
    let disk = RocksDisk::open(meta).unwrap();
    let records = disk.load(MetaFamily::Log).unwrap();
    let entries = records.into_iter().filter(|(key, _)| key[0] == ENTRY_PREFIX);
    let log = entries.map(|(key, entry)| (u64::from_be_bytes(key[1..].try_into().unwrap()), entry));
    let state = disk.load(MetaFamily::State).unwrap();
    let (_, applied) = state.iter().find(|(key, _)| key == b"applied").unwrap();
    let applied: Value = serde_json::from_slice(applied).unwrap();
    (log.collect(), applied["last"]["index"].as_u64().unwrap())
}

fn write_log(meta: &Path, log: &RaftLog) {
    let mut batch = MetaBatch::default();
    for (index, entry) in log {
        let key = [&[ENTRY_PREFIX][..], &index.to_be_bytes()].concat();
        batch.put(MetaFamily::Log, key, entry.clone());
    }
    let disk = RocksDisk::open(meta).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(disk.commit(batch)).unwrap();
}

/// Checks that the applied entries lead to the stored state, and returns that.
fn check_replay(meta: &Path) -> ClusterState {
    let (log, applied) = read_log(meta);
    assert!(log.contains_key(&0), "the start of the log is purged");
    let mut replayed = None;
    for (_, entry) in log.range(..=applied) {
        let entry: LogEntry = serde_json::from_slice(entry).unwrap();
        if let EntryPayload::Normal(command) = entry.payload {
            // A log also has the commands that were rejected.
            let _ = apply(&mut replayed, &command);
        }
    }
    let stored = read_state(meta).unwrap();
    assert_eq!(replayed, stored, "{}", meta.display());
    stored.unwrap()
}

fn check_replay_of_archive(archive: &Path) {
    let data = unpack(archive);
    for node in 1..=NODES {
        check_replay(&meta_dir(data.path(), node));
    }
}

fn the_log_leads_to_the_stored_state(release: &Path) {
    check_replay_of_archive(&release.join("cluster.tar.zst"));
}
test_releases_since!(v0_1_0, the_log_leads_to_the_stored_state);

fn the_log_leads_to_the_stored_lifecycle_state(release: &Path) {
    check_replay_of_archive(&release.join(lifecycle_archive(Topology::Cluster)));
}
test_releases_since!(v0_3_0, the_log_leads_to_the_stored_lifecycle_state);

/// Gives the two nodes that ran last some entries that neither has applied. Returns their log.
fn append_unapplied_entries(data: &Path) -> RaftLog {
    let logs = [1, 2].map(|node| read_log(&meta_dir(data, node)).0);
    let mut log = logs.into_iter().max_by_key(RaftLog::len).unwrap();
    for paused in [true, false] {
        let (last, entry) = log.last_key_value().unwrap();
        let index = last + 1;
        let LogEntry { mut log_id, .. } = serde_json::from_slice(entry).unwrap();
        log_id["index"] = json!(index);
        let entry = json!({"log_id": log_id, "payload": {"Normal": {"PauseTransfers": {"paused": paused}}}});
        log.insert(index, entry.to_string().into_bytes());
    }
    for node in [1, 2] {
        write_log(&meta_dir(data, node), &log);
    }
    log
}

fn a_cluster_with_unapplied_entries_opens(release: &Path) {
    let _turn = under_load::acquire_cluster_permit();
    let data = unpack(&release.join("cluster.tar.zst"));
    let stored_log = append_unapplied_entries(data.path());
    let mut cluster = open_cluster(data.path());
    check_responses(&cluster.select[0], &release.join("cluster.json.zst"));
    cluster.wait_for_equal_digests();
    cluster.storage.iter_mut().for_each(Server::kill);
    for node in 1..=NODES {
        let meta = meta_dir(data.path(), node);
        let (log, _) = read_log(&meta);
        let mut commands = stored_log
            .keys()
            .rev()
            .take(2)
            .map(|index| String::from_utf8_lossy(&log[index]));
        assert!(
            commands.all(|entry| entry.contains("PauseTransfers")),
            "the entries were dropped"
        );
        assert!(check_replay(&meta).level >= FeatureLevel::BASELINE);
    }
}
test_releases_since!(v0_1_0, a_cluster_with_unapplied_entries_opens);
