//! A standalone store persists its retention period next to the data. So a missing or shorter flag at the next start
//! deletes nothing: that requires an operator's confirmation.

use crate::engine::error::StorageError;
use crate::engine::store::control::retention::{
    StoredRetentionState, UNLIMITED_RETENTION, from_bytes, resolve_at_startup, to_bytes,
};
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use common::cluster::FlagSetting;
use rocksdb::WriteBatch;

impl StoreInner {
    /// Loads the persisted retention and compares it with the flag. Must be called after the reference date is known.
    pub(crate) fn load_retention(&self) -> Result<(), StorageError> {
        let stored = StoredRetentionState {
            recorded: self.rocks.retention_record()?.as_deref().and_then(from_bytes),
            oldest_age: self.oldest_age(),
        };
        let flag = self.context.config.retention_period.as_duration().as_secs();
        let given = self.context.config.retention_is_given.then_some(flag);
        let setting = resolve_at_startup(stored, given, flag);
        self.retention.set(setting);
        if stored.recorded == Some(setting) || setting.current == UNLIMITED_RETENTION {
            return Ok(());
        }
        match self.write_retention(setting) {
            // The next start persists it. Until then, the age of the partitions implies it.
            Err(StorageError::DiskFull(_)) => Ok(()),
            written => written,
        }
    }

    /// Sets the retention on an operator's request.
    pub(crate) fn set_retention(&self, seconds: u64) -> Result<(), StorageError> {
        let setting = FlagSetting {
            current: seconds,
            pending: None,
            ..self.retention.get()
        };
        // Persisted first: after a crash, the store must neither expect data that is deleted now, nor forget a longer
        // retention.
        self.write_retention(setting)?;
        self.retention.set(setting);
        self.update_trash(|_| {})
    }

    fn write_retention(&self, setting: FlagSetting<u64>) -> Result<(), StorageError> {
        let mut batch = WriteBatch::default();
        batch.put_cf(&self.rocks.family(families::META)?, keys::RETENTION, to_bytes(setting));
        self.rocks.write(batch)
    }

    /// Returns the age of the oldest spans in days, relative to the reference date; `None` if there are no spans.
    fn oldest_age(&self) -> Option<u64> {
        let today = self.reference_day.today()?;
        let oldest = self.oldest_day_anywhere()?;
        Some(today.saturating_sub(oldest).into())
    }
}
