//! Opens a node's cluster metadata, and handles the case that the disk has lost part of it.
//!
//! Other nodes rely on this node's Raft state: its vote and the log entries that it has acknowledged. A node that has
//! lost either could allow two leaders at once, or cause the loss of a committed command. It must therefore not start.

use super::disk::{MetaDisk as _, MetaFamily, RocksDisk};
use super::raft;
use common_cluster::{ClusterState, MembersKeyState};
use std::io;
use std::path::Path;
use std::sync::Arc;
use vtstorage_disk::error::is_io_error;
use vtstorage_disk::reserve::DiskReserve;
use vtstorage_disk::retry::{IO_ERROR_ADVICE, retry_after_io_errors};

/// Opens the metadata directory, creating it if necessary. Blocks.
///
/// # Errors
/// Fails if the directory cannot be opened, or has lost writes that other nodes rely on.
pub fn open(path: &Path, reserve: Arc<DiskReserve>) -> io::Result<RocksDisk> {
    retry_after_io_errors(is_io_error, || try_open(path, reserve.clone())).map_err(|error| {
        if is_io_error(&error) {
            io::Error::other(format!("{}: {error}. {IO_ERROR_ADVICE}", path.display()))
        } else {
            error
        }
    })
}

fn try_open(path: &Path, reserve: Arc<DiskReserve>) -> io::Result<RocksDisk> {
    let corruption = match RocksDisk::open_with_reserve(path, Some(reserve.clone())) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => error,
        opened => return opened,
    };
    if is_single_node_cluster(path)? {
        tracing::error!(
            damage = %corruption,
            "the latest cluster metadata writes are lost; continuing, because no other node depends on them"
        );
        return RocksDisk::open_corrupt(path, Some(reserve));
    }
    Err(io::Error::other(format!(
        "{}: the cluster metadata is damaged ({corruption}). This node may have lost its Raft vote, and must not vote \
         again. Move its --storageDataPath aside and start it: it joins as a new node and copies its data from the other \
         replicas. Keep the old directory until the cluster is in sync: it may have the only copy of some spans. See \
         docs/operate/disaster-recovery.md",
        path.display()
    )))
}

/// Returns the members' key as this node last knew it, so that the node can present it from its first request on.
/// Blocks.
///
/// # Errors
/// Fails if the disk fails or holds invalid data.
pub fn members_key(disk: &RocksDisk) -> io::Result<Option<MembersKeyState>> {
    let state = raft::decode_state(disk.load(MetaFamily::State)?)?;
    Ok(state.and_then(|state| state.members_key))
}

/// Returns the version of the cluster state in a directory that no process has open. Blocks, and does not modify the
/// directory.
///
/// # Errors
/// Fails if the directory cannot be read.
pub fn state_version(path: &Path) -> io::Result<Option<u64>> {
    Ok(read_state(path)?.map(|state| state.version))
}

/// Like [`state_version`], for the whole state.
///
/// # Errors
/// Fails if the directory cannot be read.
pub fn read_state(path: &Path) -> io::Result<Option<ClusterState>> {
    raft::decode_state(RocksDisk::load_read_only(path, MetaFamily::State)?)
}

/// True if the readable part of the metadata shows that this node was the only member.
fn is_single_node_cluster(path: &Path) -> io::Result<bool> {
    match read_state(path) {
        Err(error) if is_io_error(&error) => Err(error),
        state => Ok(matches!(state, Ok(Some(state)) if state.members.len() < 2)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{MetaBatch, MetaDisk};
    use crate::testing::state_with_members;

    async fn write_metadata(path: &Path, members: u64) {
        let disk = RocksDisk::open(path).unwrap();
        for write in 0..100_u8 {
            let mut batch = MetaBatch::default();
            if write == 0 {
                let (key, state) = raft::to_record(&state_with_members(1..=members)).unwrap();
                batch.put(MetaFamily::State, key, state);
            }
            batch.put(MetaFamily::Log, [write], vec![write; 500]);
            disk.commit(batch).await.unwrap();
        }
    }

    fn newest_wal_file(path: &Path) -> std::path::PathBuf {
        let files = std::fs::read_dir(path).unwrap().map(|file| file.unwrap().path());
        let logs = files.filter(|path| path.extension().is_some_and(|e| e == "log"));
        logs.max().unwrap()
    }

    fn flip_bit(path: &Path) {
        let mut bytes = std::fs::read(path).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 4;
        std::fs::write(path, bytes).unwrap();
    }

    fn truncate_to_half(path: &Path) {
        let length = path.metadata().unwrap().len();
        let file = std::fs::OpenOptions::new().write(true).open(path).unwrap();
        file.set_len(length / 2).unwrap();
    }

    #[tokio::test]
    async fn node_that_may_have_lost_its_vote_does_not_start() {
        for corrupt in [flip_bit, truncate_to_half] {
            for members in [1, 3] {
                let root = tempfile::tempdir().unwrap();
                let path = root.path().join("meta");
                let reserve = root.path().join("reserve");
                let reserve = Arc::new(DiskReserve::open(&reserve).unwrap());
                write_metadata(&path, members).await;
                corrupt(&newest_wal_file(&path));
                for _ in 0..2 {
                    match open(&path, reserve.clone()) {
                        Ok(disk) => {
                            assert_eq!(members, 1, "only a single-node cluster may start after losing its vote");
                            let left = disk.load(MetaFamily::Log).unwrap().len();
                            assert!((10..100).contains(&left), "{left} records are left");
                        }
                        Err(error) => {
                            assert_eq!(members, 3, "{error}");
                            assert!(error.to_string().contains("Move its --storageDataPath"), "{error}");
                        }
                    }
                }
            }
        }
    }

    #[tokio::test]
    async fn incomplete_last_write_is_not_corruption() {
        let root = tempfile::tempdir().unwrap();
        write_metadata(root.path(), 3).await;
        // Append an incomplete record, as left by a write that was never acknowledged.
        let wal_file = newest_wal_file(root.path());
        let mut bytes = std::fs::read(&wal_file).unwrap();
        bytes.extend_from_within(..200);
        std::fs::write(&wal_file, &bytes).unwrap();
        let disk = RocksDisk::open(root.path()).unwrap();
        assert_eq!(disk.load(MetaFamily::Log).unwrap().len(), 100);
    }
}
