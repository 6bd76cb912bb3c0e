//! The record in which a standalone store persists its whole lifecycle state.

use super::migration;
use super::retention::UNLIMITED_RETENTION;
use crate::store::disk::rocks::RocksStore;
use crate::store::disk::{families, keys};
use common_cluster::{
    BackupOwner, BoundTenantNames, ClusterState, DownsamplingState, ErasureRegistry, FlagSetting, LossRegistry,
    SessionRevocations, TenantOverrides, TieringState, TrashState,
};
use common_model::date::Date;
use rocksdb::WriteBatch;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use vtstorage_disk::error::StorageError;

/// Stored records of format 1 have the same fields.
const FORMAT: u32 = 2;
const RECORD_NAME: &str = "the record of retention, erasure, downsampling and tiering";

/// The persisted part of a standalone [`ClusterState`], whose fields these are. The rest follows from the flags.
#[derive(PartialEq, Debug, Default, Serialize, Deserialize)]
pub(super) struct LifecycleRecord {
    pub(super) format: u32,
    pub(super) version: u64,
    pub(super) today: Option<Date>,
    /// `None` until a flag or an operator has set the retention.
    pub(super) retention_seconds: Option<u64>,
    /// The last value of `--retentionPeriod`, by which a changed flag is recognized.
    pub(super) retention_flag_seconds: Option<u64>,
    pub(super) pending_retention_seconds: Option<u64>,
    pub(super) oldest_day: Date,
    pub(super) oldest_day_by_space: Date,
    pub(super) trash: TrashState,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) restore_hold: bool,
    pub(super) tenants: Arc<TenantOverrides>,
    #[serde(default, skip_serializing_if = "BoundTenantNames::is_empty")]
    pub(super) tenant_names: BoundTenantNames,
    pub(super) erasures: Arc<ErasureRegistry>,
    pub(super) downsampling: Arc<DownsamplingState>,
    pub(super) tiering: Arc<TieringState>,
    #[serde(default, skip_serializing_if = "BackupOwner::is_empty")]
    pub(super) backup_owner: BackupOwner,
    /// A cluster member records its own losses here, from where its cluster imports them.
    #[serde(default, skip_serializing_if = "LossRegistry::is_empty")]
    pub(super) losses: LossRegistry,
    #[serde(default, skip_serializing_if = "SessionRevocations::is_empty")]
    pub(super) revoked_sessions: Arc<SessionRevocations>,
}

/// The field that every versioned JSON record has.
#[derive(Deserialize)]
pub(super) struct RecordHeader {
    pub(super) format: u32,
}

pub(super) fn parse_json<T: DeserializeOwned>(name: &'static str, bytes: &[u8]) -> Result<T, StorageError> {
    serde_json::from_slice(bytes).map_err(|error| StorageError::corrupt(name, error.to_string()))
}

impl LifecycleRecord {
    pub(super) fn from_state(state: &ClusterState) -> Self {
        let retention = state.standalone_retention();
        Self {
            format: FORMAT,
            version: state.version,
            today: state.today,
            retention_seconds: Some(retention.current).filter(|seconds| *seconds != UNLIMITED_RETENTION),
            retention_flag_seconds: retention.flag,
            pending_retention_seconds: retention.pending,
            oldest_day: state.oldest_day,
            oldest_day_by_space: state.oldest_day_by_space,
            trash: state.trash.clone(),
            restore_hold: state.restore_hold,
            tenants: state.tenants.clone(),
            tenant_names: state.tenant_names.clone(),
            erasures: state.erasures.clone(),
            downsampling: state.downsampling.clone(),
            tiering: state.tiering.clone(),
            backup_owner: state.backup_owner.clone(),
            losses: state.losses.clone(),
            revoked_sessions: state.revoked_sessions.clone(),
        }
    }

    /// `retention` replaces the recorded one, because the flag may have changed.
    pub(super) fn into_state(self, retention: FlagSetting<u64>, trash_period: Duration) -> ClusterState {
        ClusterState {
            version: self.version,
            today: self.today,
            oldest_day: self.oldest_day,
            oldest_day_by_space: self.oldest_day_by_space,
            trash: self.trash,
            restore_hold: self.restore_hold,
            tenants: self.tenants,
            tenant_names: self.tenant_names,
            erasures: self.erasures,
            downsampling: self.downsampling,
            tiering: self.tiering,
            backup_owner: self.backup_owner,
            losses: self.losses,
            revoked_sessions: self.revoked_sessions,
            ..ClusterState::standalone(retention, trash_period)
        }
    }

    pub(super) fn retention(&self) -> Option<FlagSetting<u64>> {
        Some(FlagSetting {
            current: self.retention_seconds?,
            flag: self.retention_flag_seconds,
            pending: self.pending_retention_seconds,
            settled: None,
        })
    }

    /// True if a cluster member still needs the record.
    pub(super) fn has_state_to_import(&self) -> bool {
        !self.tenants.is_empty()
            || !self.tenant_names.is_empty()
            || !self.erasures.is_empty()
            || *self.downsampling != DownsamplingState::default()
            || self.tiering.folder.is_some()
            || !self.backup_owner.is_empty()
            || !self.losses.is_empty()
            || !self.revoked_sessions.is_empty()
    }

    /// Returns `None` for a new store, and for one that still has the separate records.
    pub(super) fn read(rocks: &RocksStore) -> Result<Option<Self>, StorageError> {
        let Some(bytes) = rocks.meta_record(keys::LIFECYCLE)? else {
            return Ok(None);
        };
        Self::parse(&bytes).map(Some)
    }

    pub(super) fn parse(bytes: &[u8]) -> Result<Self, StorageError> {
        match parse_json::<RecordHeader>(RECORD_NAME, bytes)?.format {
            1..=FORMAT => parse_json(RECORD_NAME, bytes),
            found => Err(StorageError::newer_format(RECORD_NAME, found, FORMAT)),
        }
    }

    /// Writes the record without a sync. The same batch retires the separate records, so after a crash a
    /// store has either those or this one.
    pub(super) fn write(&self, rocks: &RocksStore) -> Result<(), StorageError> {
        let bytes = serde_json::to_vec(self).map_err(|error| StorageError::encode("the lifecycle state", error))?;
        let meta = rocks.family(families::META)?;
        let mut batch = WriteBatch::default();
        for key in migration::SEPARATE_RECORDS {
            batch.delete_cf(&meta, key);
        }
        batch.put_cf(&meta, keys::LIFECYCLE, bytes);
        rocks.write(batch)
    }

    /// Deletes the record and the separate ones, without a sync.
    pub(super) fn delete(rocks: &RocksStore) -> Result<(), StorageError> {
        let meta = rocks.family(families::META)?;
        let mut batch = WriteBatch::default();
        for key in migration::SEPARATE_RECORDS {
            batch.delete_cf(&meta, key);
        }
        batch.delete_cf(&meta, keys::LIFECYCLE);
        rocks.write(batch)
    }
}
