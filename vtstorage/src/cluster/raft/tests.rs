//! The consensus library's own suite over the log and the state, on each disk; and what it stores and sends.

use super::log::{LogStore, decode, encode};
use super::machine::{Applied, StateMachine};
use super::types::{Entry, LogId, SnapshotMeta, StorageError, StoredMembership, TypeConfig, Vote};
use crate::cluster::disk::{MemoryDisk, MetaDisk, RocksDisk};
use crate::golden;
use common::cluster::Command;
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

struct OnRocks;
struct InMemory;

fn open(disk: Arc<dyn MetaDisk>) -> (LogStore, StateMachine) {
    (LogStore::open(disk.clone()).unwrap(), StateMachine::open(disk).unwrap())
}

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for OnRocks {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError> {
        let root = tempfile::tempdir().unwrap();
        let (log, machine) = open(Arc::new(RocksDisk::open(&root.path().join("meta")).unwrap()));
        Ok((root, log, machine))
    }
}

impl StoreBuilder<TypeConfig, LogStore, StateMachine, ()> for InMemory {
    async fn build(&self) -> Result<((), LogStore, StateMachine), StorageError> {
        let (log, machine) = open(Arc::new(MemoryDisk::default()));
        Ok(((), log, machine))
    }
}

#[test]
fn the_suite_passes_on_rocksdb() {
    Suite::test_all(OnRocks).unwrap();
}

#[test]
fn the_suite_passes_in_memory() {
    Suite::test_all(InMemory).unwrap();
}

/// Its forms may change with its version: nodes of two releases must understand each other.
fn check<T: Serialize + DeserializeOwned>(name: &str, value: T) {
    let json = encode(&value).unwrap();
    golden::same_text("consensus.txt", name, std::str::from_utf8(&json).unwrap());
    assert_eq!(encode(&decode::<T>(&json).unwrap()).unwrap(), json);
}

fn at(index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(2, 1), index)
}

fn membership() -> Membership<u64, BasicNode> {
    let nodes: BTreeMap<u64, BasicNode> = [1, 2].map(|id| (id, BasicNode::new(format!("n{id}:1")))).into();
    Membership::new(vec![[1].into()], nodes)
}

#[test]
fn records_of_the_consensus_are_those_of_releases() {
    check("vote", Vote::new_committed(3, 1));
    check("purged", at(4));
    let payloads = [
        EntryPayload::Blank,
        EntryPayload::Normal(Command::Barrier),
        EntryPayload::Membership(membership()),
    ];
    for (index, payload) in (5..).zip(payloads) {
        let log_id = at(index);
        check(&format!("entry {index}"), Entry { log_id, payload });
    }
    check("applied", Applied::default());
    golden::same("consensus.txt", "key of an entry", &super::log::entry_key(6));
    golden::same("consensus.txt", "key of a day", &super::state_records::day_key(6));
}

#[test]
fn messages_of_the_consensus_are_those_of_releases() {
    type Answer<T> = Result<T, RaftError<u64>>;
    let (vote, last) = (Vote::new(3, 1), Some(at(4)));
    let entry = Entry {
        log_id: at(5),
        payload: EntryPayload::Blank,
    };
    check::<AppendEntriesRequest<TypeConfig>>(
        "append",
        AppendEntriesRequest {
            vote,
            prev_log_id: last,
            entries: vec![entry],
            leader_commit: last,
        },
    );
    let answers = [
        AppendEntriesResponse::Success,
        AppendEntriesResponse::PartialSuccess(last),
        AppendEntriesResponse::Conflict,
        AppendEntriesResponse::HigherVote(vote),
    ];
    for (place, answer) in answers.into_iter().enumerate() {
        check::<Answer<_>>(&format!("appended {place}"), Ok(answer));
    }
    check("ask for a vote", VoteRequest::new(vote, last));
    check::<Answer<_>>("voted", Ok(VoteResponse::new(vote, last, true)));
    let meta = SnapshotMeta {
        last_log_id: last,
        last_membership: StoredMembership::new(last, membership()),
        snapshot_id: "4-0".into(),
    };
    check::<InstallSnapshotRequest<TypeConfig>>(
        "snapshot",
        InstallSnapshotRequest {
            vote,
            meta,
            offset: 0,
            data: b"null".to_vec(),
            done: true,
        },
    );
    check::<Answer<_>>("snapshot taken", Ok(InstallSnapshotResponse { vote }));
    check::<Answer<InstallSnapshotResponse<u64>>>("failed", Err(RaftError::Fatal(Fatal::Stopped)));
}
