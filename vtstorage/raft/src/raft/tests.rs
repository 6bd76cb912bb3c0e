//! Runs openraft's storage test suite against the log and the state machine on each kind of disk, and checks the
//! formats that openraft stores and sends.

use super::log::{RaftLogStore, decode, encode};
use super::state_machine::{AppliedPosition, ClusterStateMachine};
use super::types::{Entry, LogId, RaftStorageError, SnapshotMeta, StoredMembership, TypeConfig, Vote};
use crate::disk::{MemoryDisk, MetaDisk, RocksDisk};
use common_cluster::ClusterCommand;
use common_model::date::Date;
use common_testing::golden;
use openraft::error::{Fatal, RaftError};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse, VoteRequest,
    VoteResponse,
};
use openraft::testing::{StoreBuilder, Suite};
use openraft::{BasicNode, CommittedLeaderId, EntryPayload, Membership};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;
use tempfile::TempDir;

struct RocksStoreBuilder;
struct MemoryStoreBuilder;

fn open(disk: Arc<dyn MetaDisk>) -> (RaftLogStore, ClusterStateMachine) {
    (
        RaftLogStore::open(disk.clone()).unwrap(),
        ClusterStateMachine::open(disk).unwrap(),
    )
}

impl StoreBuilder<TypeConfig, RaftLogStore, ClusterStateMachine, TempDir> for RocksStoreBuilder {
    async fn build(&self) -> Result<(TempDir, RaftLogStore, ClusterStateMachine), RaftStorageError> {
        let root = tempfile::tempdir().unwrap();
        let (log, machine) = open(Arc::new(RocksDisk::open(&root.path().join("meta")).unwrap()));
        Ok((root, log, machine))
    }
}

impl StoreBuilder<TypeConfig, RaftLogStore, ClusterStateMachine, ()> for MemoryStoreBuilder {
    async fn build(&self) -> Result<((), RaftLogStore, ClusterStateMachine), RaftStorageError> {
        let (log, machine) = open(Arc::new(MemoryDisk::default()));
        Ok(((), log, machine))
    }
}

#[test]
fn the_suite_passes_on_rocksdb() {
    Suite::test_all(RocksStoreBuilder).unwrap();
}

#[test]
fn the_suite_passes_in_memory() {
    Suite::test_all(MemoryStoreBuilder).unwrap();
}

/// Compares the encoding of `value` with the golden file. An openraft upgrade could change it, but nodes of different
/// releases must understand each other.
fn check_golden<T: Serialize + DeserializeOwned>(name: &str, value: T) {
    let json = encode(&value).unwrap();
    golden::assert_text_matches("consensus.txt", name, std::str::from_utf8(&json).unwrap());
    assert_eq!(encode(&decode::<T>(&json).unwrap()).unwrap(), json);
}

fn log_id_at(index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(2, 1), index)
}

fn membership() -> Membership<u64, BasicNode> {
    let nodes: BTreeMap<u64, BasicNode> = [1, 2].map(|id| (id, BasicNode::new(format!("n{id}:1")))).into();
    Membership::new(vec![[1].into()], nodes)
}

#[test]
fn raft_records_match_earlier_releases() {
    check_golden("vote", Vote::new_committed(3, 1));
    check_golden("purged", log_id_at(4));
    let payloads = [
        EntryPayload::Blank,
        EntryPayload::Normal(ClusterCommand::Barrier),
        EntryPayload::Membership(membership()),
    ];
    for (index, payload) in (5..).zip(payloads) {
        let log_id = log_id_at(index);
        check_golden(&format!("entry {index}"), Entry { log_id, payload });
    }
    check_golden("applied", AppliedPosition::default());
    golden::assert_bytes_match("consensus.txt", "key of an entry", &super::log::entry_key(6));
    golden::assert_bytes_match("consensus.txt", "key of a day", &super::state_records::day_key(Date(6)));
}

#[test]
fn raft_messages_match_earlier_releases() {
    type RaftResponse<T> = Result<T, RaftError<u64>>;
    let vote = Vote::new(3, 1);
    let last = Some(log_id_at(4));
    let entry = Entry {
        log_id: log_id_at(5),
        payload: EntryPayload::Blank,
    };
    check_golden::<AppendEntriesRequest<TypeConfig>>(
        "append",
        AppendEntriesRequest {
            vote,
            prev_log_id: last,
            entries: vec![entry],
            leader_commit: last,
        },
    );
    let responses = [
        AppendEntriesResponse::Success,
        AppendEntriesResponse::PartialSuccess(last),
        AppendEntriesResponse::Conflict,
        AppendEntriesResponse::HigherVote(vote),
    ];
    for (index, response) in responses.into_iter().enumerate() {
        check_golden::<RaftResponse<_>>(&format!("appended {index}"), Ok(response));
    }
    check_golden("ask for a vote", VoteRequest::new(vote, last));
    check_golden::<RaftResponse<_>>("voted", Ok(VoteResponse::new(vote, last, true)));
    let meta = SnapshotMeta {
        last_log_id: last,
        last_membership: StoredMembership::new(last, membership()),
        snapshot_id: "4-0".into(),
    };
    check_golden::<InstallSnapshotRequest<TypeConfig>>(
        "snapshot",
        InstallSnapshotRequest {
            vote,
            meta,
            offset: 0,
            data: b"null".to_vec(),
            done: true,
        },
    );
    check_golden::<RaftResponse<_>>("snapshot taken", Ok(InstallSnapshotResponse { vote }));
    check_golden::<RaftResponse<InstallSnapshotResponse<u64>>>("failed", Err(RaftError::Fatal(Fatal::Stopped)));
}
