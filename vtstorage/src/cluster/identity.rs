//! What a node knows of itself, and keeps: its id, and the cluster that it belongs to.

use super::backup::Backup;
use super::disk::{self, Batch, Family, MetaDisk, RocksDisk};
use common::cluster::{ClusterId, NewMember, NodeId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

const RECORD: &[u8] = b"node";
const FORMAT: u32 = 1;

/// The node's record, JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Record {
    format: u32,
    node: NodeId,
    cluster: Option<ClusterId>,
    /// The members of the cluster that this node makes, or has made
    #[serde(default)]
    founding: Option<Vec<NewMember>>,
    /// What the consensus goes by since it was begun anew; until then, that is the cluster's id
    #[serde(default, skip_serializing_if = "Option::is_none")]
    consensus: Option<ClusterId>,
    /// How often it has noticed that its disk was put back to an earlier state
    #[serde(default, skip_serializing_if = "is_zero")]
    life: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    restored_from: Option<Backup>,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// What a node's record says.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Who {
    pub(super) node: NodeId,
    pub(super) cluster: Option<ClusterId>,
    /// What messages of the consensus must name
    pub(super) consensus: Option<ClusterId>,
    pub(super) life: u64,
}

impl Record {
    fn new(node: NodeId) -> Self {
        Self {
            format: FORMAT,
            node,
            cluster: None,
            founding: None,
            consensus: None,
            life: 0,
            restored_from: None,
        }
    }

    fn who(&self) -> Who {
        Who {
            node: self.node,
            cluster: self.cluster,
            consensus: self.consensus.or(self.cluster),
            life: self.life,
        }
    }
}

/// Who this node is. A node belongs to one cluster for ever.
pub(crate) struct Identity {
    disk: Arc<dyn MetaDisk>,
    id: NodeId,
    record: Mutex<Record>,
}

impl Identity {
    /// Reads it, or draws a new node id.
    ///
    /// # Errors
    /// When the disk fails or holds something else, or the system has no random numbers.
    pub(crate) async fn open(disk: Arc<dyn MetaDisk>) -> io::Result<Self> {
        let loaded = disk::reading(disk.clone(), |disk| read(&*disk)).await?;
        let record = match loaded {
            Some(record) => record,
            None => {
                let record = Record::new(NodeId(random()? as u64));
                write(&*disk, &record).await?;
                record
            }
        };
        Ok(Self {
            disk,
            id: record.node,
            record: Mutex::new(record),
        })
    }

    pub(crate) fn node(&self) -> NodeId {
        self.id
    }

    /// `None` until the node has come into a cluster.
    pub(crate) fn cluster(&self) -> Option<ClusterId> {
        self.record.lock().cluster
    }

    /// The id that messages of the consensus must have: there may be voters of an earlier one. See [`super::forced_recovery`].
    pub(crate) fn consensus(&self) -> Option<ClusterId> {
        self.who().consensus
    }

    pub(super) fn who(&self) -> Who {
        self.record.lock().who()
    }

    /// How often the node has noticed that its disk was put back to an earlier state.
    pub(super) fn life(&self) -> u64 {
        self.who().life
    }

    /// The backup that the node was last restored from.
    pub(super) fn restored_from(&self) -> Option<Backup> {
        self.record.lock().restored_from.clone()
    }

    /// Where the node keeps who it is.
    pub(super) fn disk(&self) -> &Arc<dyn MetaDisk> {
        &self.disk
    }

    /// The members of the cluster that this node makes, or has made.
    pub(crate) fn founding(&self) -> Option<Vec<NewMember>> {
        self.record.lock().founding.clone()
    }

    /// The node belongs to this cluster from now on; `founding`: it makes it, with these members.
    ///
    /// # Errors
    /// When it belongs to another one, or the disk fails.
    pub(crate) async fn enter(&self, cluster: ClusterId, founding: Option<Vec<NewMember>>) -> io::Result<()> {
        let record = {
            let record = self.record.lock();
            match record.cluster {
                Some(own) if own == cluster => return Ok(()),
                Some(own) => return Err(foreign(own, cluster)),
                None => Record {
                    cluster: Some(cluster),
                    founding,
                    ..record.clone()
                },
            }
        };
        self.change(record).await
    }

    /// The node takes part in the consensus with this id from now on.
    ///
    /// # Errors
    /// When the disk fails.
    pub(super) async fn take_part_in(&self, consensus: ClusterId) -> io::Result<()> {
        let record = Record {
            consensus: Some(consensus),
            ..self.record.lock().clone()
        };
        self.change(record).await
    }

    async fn change(&self, record: Record) -> io::Result<()> {
        write(&*self.disk, &record).await?;
        *self.record.lock() = record;
        Ok(())
    }
}

fn foreign(own: ClusterId, other: ClusterId) -> io::Error {
    io::Error::other(format!("the data belongs to cluster {own}, not to {other}"))
}

/// 128 random bits.
pub(crate) fn random() -> io::Result<u128> {
    let mut bytes = [0; 16];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(u128::from_be_bytes(bytes))
}

fn read(disk: &dyn MetaDisk) -> io::Result<Option<Record>> {
    record_of(&disk.load(Family::Node)?)
}

fn record_of(records: &[disk::Record]) -> io::Result<Option<Record>> {
    let Some((_, value)) = records.iter().find(|(key, _)| key == RECORD) else {
        return Ok(None);
    };
    let record: Record = serde_json::from_slice(value)?;
    match record.format {
        FORMAT => Ok(Some(record)),
        other => Err(io::Error::other(format!(
            "the node record has format version {other}, but this binary supports version {FORMAT}"
        ))),
    }
}

/// The cluster whose node has its data in this directory, in words; `None` where there is none. Changes nothing, and blocks.
pub fn cluster_of(path: &Path) -> Option<String> {
    let meta = path.join("meta");
    // RocksDB has it in each of its directories.
    if !meta.join("CURRENT").exists() {
        return None;
    }
    match RocksDisk::peek(&meta, Family::Node).and_then(|records| record_of(&records)) {
        Ok(record) => record?.cluster.map(|cluster| format!("the cluster {cluster}")),
        Err(why) => Some(format!("a cluster whose metadata cannot be read ({why})")),
    }
}

async fn write(disk: &dyn MetaDisk, record: &Record) -> io::Result<()> {
    let mut batch = Batch::default();
    put(record, &mut batch)?;
    disk.commit(batch).await
}

fn put(record: &Record, batch: &mut Batch) -> io::Result<()> {
    batch.put(Family::Node, RECORD, serde_json::to_vec(record)?);
    Ok(())
}

/// The key and the value by which a node that is in no cluster yet has this id.
pub(super) fn first_record(node: NodeId) -> io::Result<(Vec<u8>, Vec<u8>)> {
    Ok((RECORD.to_vec(), serde_json::to_vec(&Record::new(node))?))
}

/// Who the node on `disk` is; `None` where the disk is empty.
pub(super) fn who_on(disk: &dyn MetaDisk) -> io::Result<Option<Who>> {
    Ok(read(disk)?.map(|record| record.who()))
}

/// Notes that the disk was put back to an earlier state, for the `life`th time.
pub(super) fn put_life(disk: &dyn MetaDisk, life: u64, batch: &mut Batch) -> io::Result<()> {
    let record = present(disk)?;
    put(&Record { life, ..record }, batch)
}

/// The cluster of the node on `disk`.
pub(super) fn cluster_on(disk: &dyn MetaDisk) -> io::Result<Option<ClusterId>> {
    Ok(read(disk)?.and_then(|record| record.cluster))
}

/// The id of the node on `disk`.
pub(super) fn node_on(disk: &dyn MetaDisk) -> io::Result<NodeId> {
    present(disk).map(|record| record.node)
}

/// Moves the node on `disk` into `cluster`, which is restored from `backup`. Returns the node's id.
pub(super) fn put_restored(
    disk: &dyn MetaDisk,
    cluster: ClusterId,
    backup: &Backup,
    batch: &mut Batch,
) -> io::Result<NodeId> {
    let record = Record {
        cluster: Some(cluster),
        founding: None,
        consensus: None,
        restored_from: Some(backup.clone()),
        ..present(disk)?
    };
    put(&record, batch).map(|()| record.node)
}

/// Has the node on `disk` take part in the consensus with this id. Gives the node's id.
pub(super) fn put_consensus(disk: &dyn MetaDisk, consensus: ClusterId, batch: &mut Batch) -> io::Result<NodeId> {
    let record = Record {
        founding: None,
        consensus: Some(consensus),
        ..present(disk)?
    };
    put(&record, batch).map(|()| record.node)
}

/// Has the node on `disk` take part in a consensus that it had left.
pub(super) fn put_back(disk: &dyn MetaDisk, consensus: ClusterId, life: u64, batch: &mut Batch) -> io::Result<()> {
    let record = Record {
        consensus: Some(consensus),
        life,
        ..present(disk)?
    };
    put(&record, batch)
}

fn present(disk: &dyn MetaDisk) -> io::Result<Record> {
    read(disk)?.ok_or_else(|| io::Error::other("the node record is missing"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::disk::MemoryDisk;

    #[tokio::test]
    async fn a_node_stays_who_it_is() {
        let disk = Arc::new(MemoryDisk::default());
        let first = Identity::open(disk.clone()).await.unwrap();
        assert_eq!(first.cluster(), None);
        first.enter(ClusterId(7), None).await.unwrap();
        let again = Identity::open(disk).await.unwrap();
        assert_eq!((again.node(), again.cluster()), (first.node(), Some(ClusterId(7))));
        let other = Identity::open(Arc::new(MemoryDisk::default())).await.unwrap();
        assert_ne!(other.node(), first.node());
    }

    #[test]
    fn the_record_is_that_of_releases() {
        let founding = NewMember {
            id: NodeId(5),
            addr: "a:1".into(),
            zone: "z".into(),
            incarnation: common::cluster::Incarnation(6),
        };
        let record = Record {
            cluster: Some(ClusterId(7)),
            founding: Some(vec![founding]),
            ..Record::new(NodeId(5))
        };
        for (name, record) in [("node", record), ("new node", Record::new(NodeId(5)))] {
            let json = serde_json::to_string(&record).unwrap();
            crate::golden::same_text("metadata.txt", name, &json);
            let read: Record = serde_json::from_str(&json).unwrap();
            assert_eq!(serde_json::to_string(&read).unwrap(), json);
        }
    }

    #[tokio::test]
    async fn a_node_belongs_to_one_cluster() {
        let node = Identity::open(Arc::new(MemoryDisk::default())).await.unwrap();
        node.enter(ClusterId(7), None).await.unwrap();
        node.enter(ClusterId(7), None).await.unwrap();
        assert!(node.enter(ClusterId(8), None).await.is_err());
        assert_eq!(node.cluster(), Some(ClusterId(7)));
    }
}
