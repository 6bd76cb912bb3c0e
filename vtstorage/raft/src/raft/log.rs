//! The Raft log. It is persisted on a [`MetaDisk`] and, because it is short, read from memory.

use super::types::{Entry, LogId, RaftStorageError, StorageIoError, TypeConfig, Vote};
use crate::disk::{MetaBatch, MetaDisk, MetaFamily};
use openraft::storage::{LogFlushed, LogState, RaftLogStorage};
use openraft::{AnyError, OptionalSend, RaftLogReader};
use parking_lot::RwLock;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::Arc;

/// Key prefix of log entries. It is followed by the big-endian index.
pub(super) const ENTRY_PREFIX: u8 = b'e';
pub(super) const VOTE_KEY: &[u8] = b"vote";
pub(super) const PURGED_KEY: &[u8] = b"purged";

/// The Raft log of one node. Clones share the log.
#[derive(Clone)]
pub(crate) struct RaftLogStore {
    disk: Arc<dyn MetaDisk>,
    log: Arc<RwLock<RaftLogContents>>,
}

/// In-memory copy of the durable log.
#[derive(Default)]
struct RaftLogContents {
    vote: Option<Vote>,
    purged: Option<LogId>,
    entries: BTreeMap<u64, Entry>,
}

impl RaftLogStore {
    /// Loads the log from `disk`. Blocks.
    ///
    /// # Errors
    /// Fails if the disk fails or holds invalid data.
    pub(crate) fn open(disk: Arc<dyn MetaDisk>) -> io::Result<Self> {
        let mut log = RaftLogContents::default();
        for (key, value) in disk.load(MetaFamily::Log)? {
            match key.as_slice() {
                VOTE_KEY => log.vote = Some(decode(&value)?),
                PURGED_KEY => log.purged = Some(decode(&value)?),
                [ENTRY_PREFIX, ..] => {
                    let entry: Entry = decode(&value)?;
                    log.entries.insert(entry.log_id.index, entry);
                }
                other => return Err(unknown_record_error(other)),
            }
        }
        let log = Arc::new(RwLock::new(log));
        Ok(Self { disk, log })
    }

    /// Returns this node's last vote: the candidate that it voted for, or the leader that it follows.
    pub(super) fn vote(&self) -> Option<Vote> {
        self.log.read().vote
    }
}

pub(super) fn unknown_record_error(key: &[u8]) -> io::Error {
    io::Error::other(format!("unknown record {:?}", String::from_utf8_lossy(key)))
}

/// Encodes a record as JSON, so that a release that adds a field can read the records of earlier ones.
pub(super) fn encode(value: &impl Serialize) -> io::Result<Vec<u8>> {
    serde_json::to_vec(value).map_err(io::Error::from)
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    serde_json::from_slice(bytes).map_err(io::Error::from)
}

pub(super) fn entry_key(index: u64) -> Vec<u8> {
    let mut key = vec![ENTRY_PREFIX];
    key.extend(index.to_be_bytes());
    key
}

fn write_failed(error: &io::Error) -> RaftStorageError {
    StorageIoError::write_logs(AnyError::new(error)).into()
}

impl RaftLogReader<TypeConfig> for RaftLogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, RaftStorageError> {
        let log = self.log.read();
        Ok(log.entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }
}

impl RaftLogStorage<TypeConfig> for RaftLogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, RaftStorageError> {
        let log = self.log.read();
        let last = log.entries.last_key_value().map(|(_, entry)| entry.log_id);
        Ok(LogState {
            last_purged_log_id: log.purged,
            last_log_id: last.or(log.purged),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), RaftStorageError> {
        let saved = async {
            let mut batch = MetaBatch::default();
            batch.put(MetaFamily::Log, VOTE_KEY, encode(vote)?);
            self.disk.commit(batch).await
        };
        let to_storage_error =
            |error: io::Error| RaftStorageError::from(StorageIoError::write_vote(AnyError::new(&error)));
        saved.await.map_err(to_storage_error)?;
        self.log.write().vote = Some(*vote);
        Ok(())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, RaftStorageError> {
        Ok(self.log.read().vote)
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<TypeConfig>) -> Result<(), RaftStorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let mut batch = MetaBatch::default();
        for entry in &entries {
            let value = encode(entry).map_err(|error| write_failed(&error))?;
            batch.put(MetaFamily::Log, entry_key(entry.log_id.index), value);
        }
        let committed = self.disk.commit(batch).await;
        if committed.is_ok() {
            let mut log = self.log.write();
            log.entries
                .extend(entries.into_iter().map(|entry| (entry.log_id.index, entry)));
        }
        callback.log_io_completed(committed);
        Ok(())
    }

    async fn truncate(&mut self, log_id: LogId) -> Result<(), RaftStorageError> {
        let mut batch = MetaBatch::default();
        batch.delete_range(MetaFamily::Log, entry_key(log_id.index), [ENTRY_PREFIX + 1]);
        self.disk.commit(batch).await.map_err(|error| write_failed(&error))?;
        self.log.write().entries.split_off(&log_id.index);
        Ok(())
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), RaftStorageError> {
        let purged = async {
            let mut batch = MetaBatch::default();
            batch.put(MetaFamily::Log, PURGED_KEY, encode(&log_id)?);
            batch.delete_range(
                MetaFamily::Log,
                [ENTRY_PREFIX],
                entry_key(log_id.index.saturating_add(1)),
            );
            self.disk.commit(batch).await
        };
        purged.await.map_err(|error| write_failed(&error))?;
        let mut log = self.log.write();
        log.purged = Some(log_id);
        log.entries = log.entries.split_off(&log_id.index.saturating_add(1));
        Ok(())
    }
}
