//! The cluster's state as records of the disk. Most of it is one record, which each command writes anew. Days in a bucket have a record
//! each: a year of them takes megabytes, and a command changes one of them at most, as a rule none.

use super::log::{decode, encode, unknown};
use crate::cluster::disk::{Batch, Family, Record};
use common::cluster::{ClusterState, MovedDay};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

pub(super) const STATE: &[u8] = b"state";
/// Days have this key prefix, followed by their number, big-endian.
pub(super) const DAY: u8 = b'd';

pub(super) fn day_key(day: u32) -> Vec<u8> {
    let mut key = vec![DAY];
    key.extend(day.to_be_bytes());
    key
}

fn delete_day(day: u32, batch: &mut Batch) {
    let key = day_key(day);
    let end = [&key[..], &[0]].concat();
    batch.delete_range(Family::State, key, end);
}

/// The cluster's state among these records, if it is there.
///
/// # Errors
/// When it is something else.
pub(crate) fn state_of(records: Vec<Record>) -> io::Result<Option<ClusterState>> {
    let (mut state, mut days): (Option<ClusterState>, BTreeMap<u32, MovedDay>) = Default::default();
    for (key, value) in records {
        match key.as_slice() {
            STATE => state = decode(&value)?,
            [DAY, day @ ..] => {
                let day = day.try_into().map_err(|_| unknown(&key))?;
                days.insert(u32::from_be_bytes(day), decode(&value)?);
            }
            _ => {}
        }
    }
    if let Some(state) = &mut state {
        Arc::make_mut(&mut state.bucket).days.append(&mut days);
    }
    Ok(state)
}

/// Writes a state in the place of whatever is on the disk.
pub(super) fn put_state(state: Option<&ClusterState>, batch: &mut Batch) -> io::Result<()> {
    batch.delete_range(Family::State, [DAY], [DAY + 1]);
    put_changes(None, state, batch)
}

/// Writes a state in the place of `before`, which is on the disk.
pub(super) fn put_changes(
    before: Option<&ClusterState>,
    state: Option<&ClusterState>,
    batch: &mut Batch,
) -> io::Result<()> {
    let mut rest = state.cloned();
    let days = rest.as_mut().map(|rest| &mut Arc::make_mut(&mut rest.bucket).days);
    let days = days.map(std::mem::take).unwrap_or_default();
    let none = BTreeMap::new();
    let before = before.map_or(&none, |before| &before.bucket.days);
    for gone in before.keys().filter(|day| !days.contains_key(day)) {
        delete_day(*gone, batch);
    }
    for (day, moved) in days.iter().filter(|(day, moved)| before.get(day) != Some(moved)) {
        batch.put(Family::State, day_key(*day), encode(moved)?);
    }
    batch.put(Family::State, STATE, encode(&rest)?);
    Ok(())
}

/// The record of a state without days in a bucket.
#[cfg(test)]
pub(crate) fn record_of(state: &ClusterState) -> io::Result<Record> {
    Ok((STATE.to_vec(), encode(state)?))
}

#[cfg(test)]
mod tests {
    use super::super::machine::StateMachine;
    use super::*;
    use crate::cluster::disk::{MemoryDisk, MetaDisk};
    use crate::cluster::testing;
    use common::cluster::DayOrigin;

    /// With these days in the bucket, each from the folder of that name.
    fn state_with(days: &[(u32, &str)]) -> ClusterState {
        let moved = |folder: &str| MovedDay {
            thinned: None,
            runs: Vec::new(),
            origin: DayOrigin::Adopted(folder.to_owned()),
        };
        let mut state = testing::state_of(1..=3);
        Arc::make_mut(&mut state.bucket).days = days.iter().map(|(day, folder)| (*day, moved(folder))).collect();
        state
    }

    async fn write(disk: &MemoryDisk, put: impl FnOnce(&mut Batch) -> io::Result<()>) -> Vec<Record> {
        let mut batch = Batch::default();
        put(&mut batch).unwrap();
        disk.commit(batch).await.unwrap();
        disk.load(Family::State).unwrap()
    }

    #[tokio::test]
    async fn a_node_finds_the_days_that_it_has_written_last_and_no_others() {
        let disk = Arc::new(MemoryDisk::default());
        let opened = || StateMachine::open(disk.clone()).unwrap().states().borrow().clone();
        let first = state_with(&[(1, "gone"), (2, "same"), (3, "old")]);
        write(&disk, |batch| put_changes(None, Some(&first), batch)).await;
        assert_eq!(opened().as_deref(), Some(&first));
        let next = state_with(&[(2, "same"), (3, "new"), (256, "more")]);
        write(&disk, |batch| put_changes(Some(&first), Some(&next), batch)).await;
        assert_eq!(opened().as_deref(), Some(&next));
        let other = state_with(&[(7, "other")]);
        write(&disk, |batch| put_state(Some(&other), batch)).await;
        assert_eq!(opened().as_deref(), Some(&other));
    }

    #[tokio::test]
    async fn days_that_stay_as_they_are_are_not_written_again() {
        let before = state_with(&[(1, "same"), (2, "old")]);
        let next = state_with(&[(1, "same"), (2, "new")]);
        let disk = MemoryDisk::default();
        let written = write(&disk, |batch| put_changes(Some(&before), Some(&next), batch)).await;
        assert_eq!(state_of(written).unwrap(), Some(state_with(&[(2, "new")])));
    }

    #[tokio::test]
    async fn a_state_without_such_days_is_one_record_as_in_earlier_releases() {
        let state = state_with(&[]);
        let written = write(&MemoryDisk::default(), |batch| put_state(Some(&state), batch)).await;
        assert_eq!(written, [record_of(&state).unwrap()]);
    }
}
