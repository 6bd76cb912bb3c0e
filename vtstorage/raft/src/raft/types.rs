//! The type configuration for openraft, and aliases for its generic types.

use common_cluster::ClusterCommand;
use openraft::BasicNode;
use std::io::Cursor;

openraft::declare_raft_types!(
    /// openraft's types for the cluster metadata: commands are the requests, and replies the responses. Node ids are
    /// the numbers in [`common_cluster::NodeId`].
    pub(crate) TypeConfig:
        D = ClusterCommand,
        R = super::CommandReply,
        NodeId = u64,
        Node = BasicNode,
        SnapshotData = Cursor<Vec<u8>>,
        AsyncRuntime = super::runtime::LongTimeoutRuntime,
);

pub(super) type Entry = openraft::Entry<TypeConfig>;
pub(super) type LogId = openraft::LogId<u64>;
pub(super) type Vote = openraft::Vote<u64>;
pub(super) type RaftStorageError = openraft::StorageError<u64>;
pub(super) type StorageIoError = openraft::StorageIOError<u64>;
pub(super) type StoredMembership = openraft::StoredMembership<u64, BasicNode>;
pub(super) type SnapshotMeta = openraft::SnapshotMeta<u64, BasicNode>;
pub(super) type Snapshot = openraft::Snapshot<TypeConfig>;
pub(super) type Raft = openraft::Raft<TypeConfig>;
