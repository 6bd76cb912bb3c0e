//! The persistent identity of a node: its id and the cluster that it belongs to.

use super::backup::BackupIdentity;
use super::disk::{self, MetaBatch, MetaDisk, MetaFamily, RocksDisk};
use common_cluster::{ClusterId, NewMember, NodeId};
use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::watch;

const IDENTITY_KEY: &[u8] = b"node";
const IDENTITY_FORMAT: u32 = 1;

/// The node's identity record, stored as JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct IdentityRecord {
    format: u32,
    node: NodeId,
    cluster: Option<ClusterId>,
    /// The initial members, if this node is bootstrapping the cluster or has done so.
    #[serde(default)]
    #[serde(rename = "founding")]
    bootstrap_members: Option<Vec<NewMember>>,
    /// Id of the Raft group after a forced recovery. Until then, the cluster id is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "consensus")]
    raft_group: Option<ClusterId>,
    /// Number of disk rollbacks that this node has detected.
    #[serde(default, skip_serializing_if = "is_zero")]
    #[serde(rename = "life")]
    rollback_count: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    restored_from: Option<BackupIdentity>,
    /// The cluster id with which the restore began. It is kept, so that late nodes of the restore recognize this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    provisional_cluster: Option<ClusterId>,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// The ids and the rollback count from a node's identity record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct NodeIdentity {
    pub(super) node: NodeId,
    pub(super) cluster: Option<ClusterId>,
    /// The group id that Raft messages must carry.
    pub(super) raft_group: Option<ClusterId>,
    pub(super) rollback_count: u64,
    pub(super) provisional_cluster: Option<ClusterId>,
}

impl NodeIdentity {
    /// True if the node was restored, and does not know the final id of its cluster yet.
    pub(super) fn is_provisional(&self) -> bool {
        self.cluster.is_some() && self.cluster == self.provisional_cluster
    }
}

impl IdentityRecord {
    fn new(node: NodeId) -> Self {
        Self {
            format: IDENTITY_FORMAT,
            node,
            cluster: None,
            bootstrap_members: None,
            raft_group: None,
            rollback_count: 0,
            restored_from: None,
            provisional_cluster: None,
        }
    }

    fn to_identity(&self) -> NodeIdentity {
        NodeIdentity {
            node: self.node,
            cluster: self.cluster,
            raft_group: self.raft_group.or(self.cluster),
            rollback_count: self.rollback_count,
            provisional_cluster: self.provisional_cluster,
        }
    }
}

/// Holds this node's identity and persists changes to it. Once a node has joined a cluster, it never joins another one.
pub(crate) struct IdentityStore {
    disk: Arc<dyn MetaDisk>,
    id: NodeId,
    record: watch::Sender<IdentityRecord>,
}

impl IdentityStore {
    /// Loads the identity, or generates and stores a new node id.
    ///
    /// # Errors
    /// Fails if the disk fails or holds an invalid record, or if the system provides no random numbers.
    pub(crate) async fn open(disk: Arc<dyn MetaDisk>) -> io::Result<Self> {
        let loaded = disk::read_blocking(disk.clone(), |disk| read(&*disk)).await?;
        let record = match loaded {
            Some(record) => record,
            None => {
                let record = IdentityRecord::new(NodeId(rand::random()));
                write(&*disk, &record).await?;
                record
            }
        };
        Ok(Self {
            disk,
            id: record.node,
            record: watch::Sender::new(record),
        })
    }

    pub(crate) fn node(&self) -> NodeId {
        self.id
    }

    /// Returns the cluster id, or `None` until the node has joined a cluster.
    pub(crate) fn cluster(&self) -> Option<ClusterId> {
        self.record.borrow().cluster
    }

    /// Returns the group id that Raft messages must carry. It excludes voters of an earlier group. See
    /// [`super::forced_recovery`].
    pub(crate) fn raft_group(&self) -> Option<ClusterId> {
        self.current().raft_group
    }

    pub(super) fn current(&self) -> NodeIdentity {
        self.record.borrow().to_identity()
    }

    /// Returns the number of disk rollbacks that this node has detected.
    pub(super) fn rollback_count(&self) -> u64 {
        self.current().rollback_count
    }

    /// The backup that the node was last restored from.
    pub(super) fn restored_from(&self) -> Option<BackupIdentity> {
        self.record.borrow().restored_from.clone()
    }

    /// Returns the metadata store that holds the identity.
    pub(super) fn disk(&self) -> &Arc<dyn MetaDisk> {
        &self.disk
    }

    /// Returns the initial members, if this node is bootstrapping the cluster or has done so.
    pub(crate) fn bootstrap_members(&self) -> Option<Vec<NewMember>> {
        self.record.borrow().bootstrap_members.clone()
    }

    /// Records that the node belongs to `cluster`. `bootstrap_members` is set if this node bootstraps the cluster.
    ///
    /// # Errors
    /// Fails if the node belongs to another cluster, or if the disk fails.
    pub(crate) async fn set_cluster(
        &self,
        cluster: ClusterId,
        bootstrap_members: Option<Vec<NewMember>>,
    ) -> io::Result<()> {
        let record = {
            let record = self.record.borrow();
            match record.cluster {
                Some(own_cluster) if own_cluster == cluster => return Ok(()),
                Some(own_cluster) => return Err(wrong_cluster_error(own_cluster, cluster)),
                None => IdentityRecord {
                    cluster: Some(cluster),
                    bootstrap_members,
                    ..record.clone()
                },
            }
        };
        self.persist(record).await
    }

    /// Records that the node belongs to the Raft group `group_id`.
    ///
    /// # Errors
    /// Fails if the disk fails.
    pub(super) async fn set_raft_group(&self, group_id: ClusterId) -> io::Result<()> {
        let record = IdentityRecord {
            raft_group: Some(group_id),
            ..self.record.borrow().clone()
        };
        self.persist(record).await
    }

    /// Replaces the provisional id of a restored cluster.
    ///
    /// # Errors
    /// Fails if the disk fails.
    pub(super) async fn set_final_cluster(&self, cluster: ClusterId) -> io::Result<()> {
        if self.cluster() == Some(cluster) {
            return Ok(());
        }
        let record = IdentityRecord {
            cluster: Some(cluster),
            ..self.record.borrow().clone()
        };
        self.persist(record).await?;
        tracing::info!(%cluster, "the restored cluster has a new id");
        Ok(())
    }

    /// True if `cluster`, the id in an applied state, is not the provisional id of a restored cluster.
    pub(super) fn is_final_cluster(&self, cluster: ClusterId) -> bool {
        let local = self.current();
        match local.provisional_cluster {
            Some(provisional) => cluster != provisional,
            // A node that joins later knows only the final id, but its first Raft snapshot may predate that.
            None => local.cluster == Some(cluster),
        }
    }

    /// Waits while the node has a provisional cluster id.
    pub(super) async fn wait_for_final_cluster(&self) {
        let is_final = |record: &IdentityRecord| !record.to_identity().is_provisional();
        // This cannot fail, because `self` has the sender.
        let _ = self.record.subscribe().wait_for(is_final).await;
    }

    /// Records a rollback that was detected while the node is running.
    ///
    /// # Errors
    /// Fails if the disk fails.
    pub(super) async fn set_rollback_count(&self, rollback_count: u64) -> io::Result<()> {
        let record = IdentityRecord {
            rollback_count,
            ..self.record.borrow().clone()
        };
        // Only the next process may report it, so the record in memory stays unchanged.
        write(&*self.disk, &record).await
    }

    async fn persist(&self, record: IdentityRecord) -> io::Result<()> {
        write(&*self.disk, &record).await?;
        self.record.send_replace(record);
        Ok(())
    }
}

fn wrong_cluster_error(own_cluster: ClusterId, other: ClusterId) -> io::Error {
    io::Error::other(format!("the data belongs to cluster {own_cluster}, not to {other}"))
}

fn read(disk: &dyn MetaDisk) -> io::Result<Option<IdentityRecord>> {
    parse_record(&disk.load(MetaFamily::Node)?)
}

fn parse_record(records: &[disk::MetaRecord]) -> io::Result<Option<IdentityRecord>> {
    let Some((_, value)) = records.iter().find(|(key, _)| key == IDENTITY_KEY) else {
        return Ok(None);
    };
    let record: IdentityRecord = serde_json::from_slice(value)?;
    match record.format {
        IDENTITY_FORMAT => Ok(Some(record)),
        other => Err(io::Error::other(format!(
            "the node record has format version {other}, but this binary supports version {IDENTITY_FORMAT}"
        ))),
    }
}

/// Returns a description, for messages, of the cluster that this data directory belongs to, or `None` if it belongs to
/// none. Blocks, and does not modify the directory.
pub fn describe_cluster_at(path: &Path) -> Option<String> {
    let meta = path.join("meta");
    // Every RocksDB directory contains this file.
    if meta.join("CURRENT").try_exists().is_ok_and(|exists| !exists) {
        return None;
    }
    match RocksDisk::load_read_only(&meta, MetaFamily::Node).and_then(|records| parse_record(&records)) {
        Ok(record) => record?.cluster.map(|cluster| format!("the cluster {cluster}")),
        Err(error) => Some(format!("a cluster whose metadata cannot be read ({error})")),
    }
}

async fn write(disk: &dyn MetaDisk, record: &IdentityRecord) -> io::Result<()> {
    let mut batch = MetaBatch::default();
    put(record, &mut batch)?;
    disk.commit(batch).await
}

fn put(record: &IdentityRecord, batch: &mut MetaBatch) -> io::Result<()> {
    batch.put(MetaFamily::Node, IDENTITY_KEY, serde_json::to_vec(record)?);
    Ok(())
}

/// Returns the key and value of the identity record for a node with this id that has not joined a cluster yet.
pub(super) fn initial_record(node: NodeId) -> io::Result<(Vec<u8>, Vec<u8>)> {
    Ok((IDENTITY_KEY.to_vec(), serde_json::to_vec(&IdentityRecord::new(node))?))
}

/// Returns the identity stored on `disk`, or `None` if the disk is empty.
pub(super) fn load_identity(disk: &dyn MetaDisk) -> io::Result<Option<NodeIdentity>> {
    Ok(read(disk)?.map(|record| record.to_identity()))
}

/// Adds a write to `batch` that sets the cluster id and the rollback count to those of `identity`.
pub(super) fn put_recovered(disk: &dyn MetaDisk, identity: &NodeIdentity, batch: &mut MetaBatch) -> io::Result<()> {
    let record = IdentityRecord {
        cluster: identity.cluster,
        rollback_count: identity.rollback_count,
        ..read_required(disk)?
    };
    put(&record, batch)
}

/// Returns the cluster id stored on `disk`.
pub(super) fn load_cluster_id(disk: &dyn MetaDisk) -> io::Result<Option<ClusterId>> {
    Ok(read(disk)?.and_then(|record| record.cluster))
}

/// Returns the node id stored on `disk`.
pub(super) fn load_node_id(disk: &dyn MetaDisk) -> io::Result<NodeId> {
    read_required(disk).map(|record| record.node)
}

/// Moves the node on `disk` into `cluster`, which is restored from `backup`. Returns the node's id.
pub(super) fn put_restored(
    disk: &dyn MetaDisk,
    cluster: ClusterId,
    backup: &BackupIdentity,
    batch: &mut MetaBatch,
) -> io::Result<NodeId> {
    let record = IdentityRecord {
        cluster: Some(cluster),
        bootstrap_members: None,
        raft_group: None,
        restored_from: Some(backup.clone()),
        provisional_cluster: Some(cluster),
        ..read_required(disk)?
    };
    put(&record, batch).map(|()| record.node)
}

/// Moves the node on `disk` into the Raft group `group_id`. Returns the node's id.
pub(super) fn put_raft_group(disk: &dyn MetaDisk, group_id: ClusterId, batch: &mut MetaBatch) -> io::Result<NodeId> {
    let record = IdentityRecord {
        bootstrap_members: None,
        raft_group: Some(group_id),
        ..read_required(disk)?
    };
    put(&record, batch).map(|()| record.node)
}

/// Moves the node on `disk` back into a Raft group that it had left.
pub(super) fn put_rejoined_group(
    disk: &dyn MetaDisk,
    group_id: ClusterId,
    rollback_count: u64,
    batch: &mut MetaBatch,
) -> io::Result<()> {
    let record = IdentityRecord {
        raft_group: Some(group_id),
        rollback_count,
        ..read_required(disk)?
    };
    put(&record, batch)
}

fn read_required(disk: &dyn MetaDisk) -> io::Result<IdentityRecord> {
    read(disk)?.ok_or_else(|| io::Error::other("the node record is missing"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::MemoryDisk;

    #[tokio::test]
    async fn identity_survives_a_restart() {
        let disk = Arc::new(MemoryDisk::default());
        let first = IdentityStore::open(disk.clone()).await.unwrap();
        assert_eq!(first.cluster(), None);
        first.set_cluster(ClusterId(7), None).await.unwrap();
        let reopened = IdentityStore::open(disk).await.unwrap();
        assert_eq!(
            (reopened.node(), reopened.cluster()),
            (first.node(), Some(ClusterId(7)))
        );
        let other = IdentityStore::open(Arc::new(MemoryDisk::default())).await.unwrap();
        assert_ne!(other.node(), first.node());
    }

    #[test]
    fn record_format_matches_earlier_releases() {
        let member = NewMember {
            id: NodeId(5),
            addr: "a:1".into(),
            zone: "z".into(),
            incarnation: common_cluster::Incarnation(6),
        };
        let record = IdentityRecord {
            cluster: Some(ClusterId(7)),
            bootstrap_members: Some(vec![member]),
            ..IdentityRecord::new(NodeId(5))
        };
        for (name, record) in [("node", record), ("new node", IdentityRecord::new(NodeId(5)))] {
            let json = serde_json::to_string(&record).unwrap();
            common_testing::golden::assert_text_matches("metadata.txt", name, &json);
            let read: IdentityRecord = serde_json::from_str(&json).unwrap();
            assert_eq!(serde_json::to_string(&read).unwrap(), json);
        }
    }

    #[tokio::test]
    async fn a_node_belongs_to_one_cluster() {
        let node = IdentityStore::open(Arc::new(MemoryDisk::default())).await.unwrap();
        node.set_cluster(ClusterId(7), None).await.unwrap();
        node.set_cluster(ClusterId(7), None).await.unwrap();
        assert!(node.set_cluster(ClusterId(8), None).await.is_err());
        assert_eq!(node.cluster(), Some(ClusterId(7)));
    }
}
