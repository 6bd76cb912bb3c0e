//! Reads the seven separate records in which a standalone store kept its lifecycle state up to release 0.3.0. Any of
//! them may be missing. They are only read here; [`LifecycleRecord::write`] replaces them atomically.

use super::record::{LifecycleRecord, RecordHeader, parse_json};
use crate::store::disk::keys;
use crate::store::disk::rocks::RocksStore;
use common_cluster::{TenantOverrides, TieringState, TrashState};
use common_model::date::Date;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use vtstorage_disk::error::StorageError;

pub(super) const SEPARATE_RECORDS: [&[u8]; 7] = [
    keys::TODAY,
    keys::RETENTION,
    keys::TRASH,
    keys::TENANTS,
    keys::ERASURE_REQUESTS,
    keys::DOWNSAMPLING,
    keys::COLD_PARTITIONS,
];

/// The only format that the records had.
const FORMAT: u32 = 1;

#[derive(Default, Deserialize)]
struct TrashRecord {
    first_day: Date,
    first_with_room: Date,
    bin: TrashState,
}

#[derive(Default, Deserialize)]
struct TenantsRecord {
    tenants: TenantOverrides,
}

#[derive(Default, Deserialize)]
struct ColdPartitionsRecord {
    days: TieringState,
}

pub(super) fn read_separate_records(rocks: &RocksStore) -> Result<LifecycleRecord, StorageError> {
    // Three numbers, in which 0 means none.
    let retention = rocks.meta_record(keys::RETENTION)?.unwrap_or_default();
    let seconds = |index: usize| {
        let bytes = retention.chunks_exact(8).nth(index)?.try_into().ok()?;
        Some(u64::from_be_bytes(bytes)).filter(|seconds| *seconds > 0)
    };
    let today = u32::try_from(rocks.meta_number(keys::TODAY)?).ok().map(Date);
    // Without this record, all expired partitions go to the trash, so that an upgrade deletes nothing immediately.
    // That is also safe if the record is unreadable.
    let trash = match read_versioned(rocks, keys::TRASH, "the record of the trash") {
        Err(error @ StorageError::Corrupt { .. }) => {
            tracing::warn!(%error, "expired partitions start a new trash period");
            TrashRecord::default()
        }
        trash => trash?,
    };
    let tenants: TenantsRecord = read_versioned(rocks, keys::TENANTS, "the record of per-tenant retention")?;
    let cold: ColdPartitionsRecord =
        read_versioned(rocks, keys::COLD_PARTITIONS, "the record of partitions in the bucket")?;
    Ok(LifecycleRecord {
        today: today.filter(|day| *day > Date::MIN),
        retention_seconds: seconds(0),
        retention_flag_seconds: seconds(1),
        pending_retention_seconds: seconds(2),
        oldest_day: trash.first_day,
        oldest_day_by_space: trash.first_with_room,
        trash: trash.bin,
        tenants: tenants.tenants.into(),
        erasures: read_unversioned(rocks, keys::ERASURE_REQUESTS, "erasure requests")?,
        downsampling: read_unversioned(rocks, keys::DOWNSAMPLING, "record of downsampled partitions")?,
        tiering: cold.days.into(),
        ..LifecycleRecord::default()
    })
}

/// Reads the day before which release 0.7.0 or an earlier one has evicted partitions.
pub(super) fn read_evicted_before(rocks: &RocksStore) -> Date {
    // An unreadable record must not keep the store from opening.
    let day = rocks.meta_number(keys::EVICTED_BEFORE).ok();
    day.and_then(|day| u32::try_from(day).ok()).map_or(Date::MIN, Date)
}

fn read_versioned<T: Default + DeserializeOwned>(
    rocks: &RocksStore,
    key: &[u8],
    name: &'static str,
) -> Result<T, StorageError> {
    let Some(bytes) = rocks.meta_record(key)? else {
        return Ok(T::default());
    };
    match parse_json::<RecordHeader>(name, &bytes)?.format {
        FORMAT => parse_json(name, &bytes),
        found => Err(StorageError::newer_format(name, found, FORMAT)),
    }
}

fn read_unversioned<T: Default + DeserializeOwned>(
    rocks: &RocksStore,
    key: &[u8],
    name: &'static str,
) -> Result<T, StorageError> {
    let bytes = rocks.meta_record(key)?;
    bytes.map_or_else(|| Ok(T::default()), |bytes| parse_json(name, &bytes))
}
