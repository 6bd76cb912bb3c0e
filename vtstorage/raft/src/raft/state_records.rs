//! The on-disk records of the cluster state. Most of the state is one record, which each command rewrites. Cold
//! partitions have one record each: a year of them takes megabytes, and a command changes at most one of them, usually
//! none.

use super::log::{decode, encode, unknown_record_error};
use crate::disk::{MetaBatch, MetaFamily, MetaRecord};
use common_cluster::{ClusterState, ColdPartition};
use common_model::date::Date;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

pub(super) const STATE_KEY: &[u8] = b"state";
/// Key prefix of cold partitions. It is followed by the big-endian day number.
pub(super) const DAY_PREFIX: u8 = b'd';

pub(super) fn day_key(day: Date) -> Vec<u8> {
    let mut key = vec![DAY_PREFIX];
    key.extend(day.0.to_be_bytes());
    key
}

fn delete_day(day: Date, batch: &mut MetaBatch) {
    let key = day_key(day);
    let end = [&key[..], &[0]].concat();
    batch.delete_range(MetaFamily::State, key, end);
}

/// Decodes the cluster state from these records. Returns `None` if they contain none.
///
/// # Errors
/// Fails if a record is invalid.
pub(crate) fn decode_state(records: Vec<MetaRecord>) -> io::Result<Option<ClusterState>> {
    let (mut state, mut days): (Option<ClusterState>, BTreeMap<Date, ColdPartition>) = Default::default();
    for (key, value) in records {
        match key.as_slice() {
            STATE_KEY => state = decode(&value)?,
            [DAY_PREFIX, day @ ..] => {
                let day = day.try_into().map_err(|_| unknown_record_error(&key))?;
                days.insert(Date(u32::from_be_bytes(day)), decode(&value)?);
            }
            _ => {}
        }
    }
    if let Some(state) = &mut state {
        Arc::make_mut(&mut state.tiering).days.append(&mut days);
    }
    Ok(state)
}

/// Writes a state, replacing whatever is on disk.
pub(super) fn put_state(state: Option<&ClusterState>, batch: &mut MetaBatch) -> io::Result<()> {
    batch.delete_range(MetaFamily::State, [DAY_PREFIX], [DAY_PREFIX + 1]);
    put_changes(None, state, batch)
}

/// Writes a state, given that `before` is the one on disk. Unchanged cold partitions are not rewritten.
pub(super) fn put_changes(
    before: Option<&ClusterState>,
    state: Option<&ClusterState>,
    batch: &mut MetaBatch,
) -> io::Result<()> {
    let mut rest = state.cloned();
    let days = rest.as_mut().map(|rest| &mut Arc::make_mut(&mut rest.tiering).days);
    let days = days.map(std::mem::take).unwrap_or_default();
    let none = BTreeMap::new();
    let before = before.map_or(&none, |before| &before.tiering.days);
    for removed_day in before.keys().filter(|day| !days.contains_key(day)) {
        delete_day(*removed_day, batch);
    }
    for (day, partition) in days
        .iter()
        .filter(|(day, partition)| before.get(day) != Some(partition))
    {
        batch.put(MetaFamily::State, day_key(*day), encode(partition)?);
    }
    batch.put(MetaFamily::State, STATE_KEY, encode(&rest)?);
    Ok(())
}

/// Returns the single record of a state that has no cold partitions.
#[cfg(test)]
pub(crate) fn to_record(state: &ClusterState) -> io::Result<MetaRecord> {
    Ok((STATE_KEY.to_vec(), encode(state)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{MemoryDisk, MetaDisk};
    use crate::raft::state_machine::ClusterStateMachine;
    use crate::testing;
    use common_cluster::PartitionOrigin;

    /// Returns a state with these cold partitions, each adopted from the named folder.
    fn state_with(days: &[(Date, &str)]) -> ClusterState {
        let cold_partition = |folder: &str| ColdPartition {
            downsampled: None,
            unmerged: Vec::new(),
            runs: Vec::new(),
            origin: PartitionOrigin::Adopted(folder.to_owned()),
        };
        let mut state = testing::state_with_members(1..=3);
        Arc::make_mut(&mut state.tiering).days = days
            .iter()
            .map(|(day, folder)| (*day, cold_partition(folder)))
            .collect();
        state
    }

    async fn write(disk: &MemoryDisk, put: impl FnOnce(&mut MetaBatch) -> io::Result<()>) -> Vec<MetaRecord> {
        let mut batch = MetaBatch::default();
        put(&mut batch).unwrap();
        disk.commit(batch).await.unwrap();
        disk.load(MetaFamily::State).unwrap()
    }

    #[tokio::test]
    async fn reopened_state_has_exactly_the_last_written_cold_partitions() {
        let disk = Arc::new(MemoryDisk::default());
        let opened = || {
            ClusterStateMachine::open(disk.clone())
                .unwrap()
                .states()
                .borrow()
                .clone()
        };
        let first = state_with(&[(Date(1), "gone"), (Date(2), "same"), (Date(3), "old")]);
        write(&disk, |batch| put_changes(None, Some(&first), batch)).await;
        assert_eq!(opened().as_deref(), Some(&first));
        let next = state_with(&[(Date(2), "same"), (Date(3), "new"), (Date(256), "more")]);
        write(&disk, |batch| put_changes(Some(&first), Some(&next), batch)).await;
        assert_eq!(opened().as_deref(), Some(&next));
        let other = state_with(&[(Date(7), "other")]);
        write(&disk, |batch| put_state(Some(&other), batch)).await;
        assert_eq!(opened().as_deref(), Some(&other));
    }

    #[tokio::test]
    async fn unchanged_cold_partitions_are_not_rewritten() {
        let before = state_with(&[(Date(1), "same"), (Date(2), "old")]);
        let next = state_with(&[(Date(1), "same"), (Date(2), "new")]);
        let disk = MemoryDisk::default();
        let written = write(&disk, |batch| put_changes(Some(&before), Some(&next), batch)).await;
        assert_eq!(decode_state(written).unwrap(), Some(state_with(&[(Date(2), "new")])));
    }

    #[tokio::test]
    async fn state_without_cold_partitions_is_one_record_as_in_earlier_releases() {
        let state = state_with(&[]);
        let written = write(&MemoryDisk::default(), |batch| put_state(Some(&state), batch)).await;
        assert_eq!(written, [to_record(&state).unwrap()]);
    }
}
