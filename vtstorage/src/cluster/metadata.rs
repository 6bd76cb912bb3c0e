//! Opens what a node keeps of its cluster, also after the disk has lost something of it.
//!
//! The others go by what this node has promised: whom it voted for, and which commands it has. A node that has
//! forgotten a promise could let two nodes lead at a time, or have a command forgotten that was carried out. So it must
//! not go on.

use super::disk::{Family, MetaDisk as _, RocksDisk};
use super::raft;
use crate::reserve::Reserve;
use common::cluster::AgreedKey;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Opens the directory, or makes it. Blocks.
///
/// # Errors
/// When it cannot be opened, or something is missing in it on which others rely.
pub(crate) fn open(path: &Path, reserve: Arc<Reserve>) -> io::Result<RocksDisk> {
    let damage = match RocksDisk::open_with(path, Some(reserve.clone())) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => error,
        opened => return opened,
    };
    if is_alone(path) {
        tracing::error!(
            %damage,
            "the latest cluster metadata writes are lost; continuing, because no other node depends on them"
        );
        return RocksDisk::open_damaged(path, Some(reserve));
    }
    Err(io::Error::other(format!(
        "{}: the cluster metadata is damaged ({damage}). This node may have lost its Raft vote, and must not vote \
         again. Empty its --storageDataPath and start it: it joins as a new node and copies its data from the other \
         replicas. See docs/operate/disaster-recovery.md",
        path.display()
    )))
}

/// The key of the members as this node knew it when it ended: it shows it from its first call on. Blocks.
///
/// # Errors
/// When the disk fails, or holds something else.
pub(crate) fn members_key(disk: &RocksDisk) -> io::Result<Option<AgreedKey>> {
    let state = raft::state_of(disk.load(Family::State)?)?;
    Ok(state.and_then(|state| state.members_key))
}

/// The version of the cluster state in a directory that no process has open. Changes nothing, and blocks.
///
/// # Errors
/// When the directory cannot be read.
pub(crate) fn state_version(path: &Path) -> io::Result<Option<u64>> {
    let state = raft::state_of(RocksDisk::peek(path, Family::State)?)?;
    Ok(state.map(|state| state.version))
}

/// Whether the cluster was this node alone, as far as can be read.
fn is_alone(path: &Path) -> bool {
    let state = RocksDisk::peek(path, Family::State).and_then(raft::state_of);
    matches!(state, Ok(Some(state)) if state.members.len() < 2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::disk::{Batch, MetaDisk};
    use crate::cluster::testing::state_of;

    async fn written(path: &Path, members: u64) {
        let disk = RocksDisk::open(path).unwrap();
        for write in 0..100_u8 {
            let mut batch = Batch::default();
            if write == 0 {
                let (key, state) = raft::record_of(&state_of(1..=members)).unwrap();
                batch.put(Family::State, key, state);
            }
            batch.put(Family::Log, [write], vec![write; 500]);
            disk.commit(batch).await.unwrap();
        }
    }

    fn log(path: &Path) -> std::path::PathBuf {
        let files = std::fs::read_dir(path).unwrap().map(|file| file.unwrap().path());
        let logs = files.filter(|path| path.extension().is_some_and(|e| e == "log"));
        logs.max().unwrap()
    }

    fn change_a_bit(path: &Path) {
        let mut bytes = std::fs::read(path).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 4;
        std::fs::write(path, bytes).unwrap();
    }

    fn cut_off(path: &Path) {
        let length = path.metadata().unwrap().len();
        let file = std::fs::OpenOptions::new().write(true).open(path).unwrap();
        file.set_len(length / 2).unwrap();
    }

    #[tokio::test]
    async fn a_node_that_may_have_forgotten_its_vote_does_not_go_on() {
        for damage in [change_a_bit, cut_off] {
            for members in [1, 3] {
                let root = tempfile::tempdir().unwrap();
                let (path, reserve) = (root.path().join("meta"), root.path().join("reserve"));
                let reserve = Arc::new(Reserve::open(&reserve).unwrap());
                written(&path, members).await;
                damage(&log(&path));
                for _ in 0..2 {
                    match open(&path, reserve.clone()) {
                        Ok(disk) => {
                            assert_eq!(members, 1, "others rely on what is missing");
                            let left = disk.load(Family::Log).unwrap().len();
                            assert!((10..100).contains(&left), "{left} records are left");
                        }
                        Err(error) => {
                            assert_eq!(members, 3, "{error}");
                            assert!(error.to_string().contains("Empty its --storageDataPath"), "{error}");
                        }
                    }
                }
            }
        }
    }

    #[tokio::test]
    async fn a_write_that_was_not_finished_is_no_damage() {
        let root = tempfile::tempdir().unwrap();
        written(root.path(), 3).await;
        // Its end is of a write that nobody was told of.
        let log = log(root.path());
        let mut bytes = std::fs::read(&log).unwrap();
        bytes.extend_from_within(..200);
        std::fs::write(&log, &bytes).unwrap();
        let disk = RocksDisk::open(root.path()).unwrap();
        assert_eq!(disk.load(Family::Log).unwrap().len(), 100);
    }
}
