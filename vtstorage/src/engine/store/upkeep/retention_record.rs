//! A store that is alone remembers beside the data for how long it keeps spans. So a flag that is missing or shorter at the next
//! start deletes nothing: that takes an operator.

use crate::engine::error::StorageError;
use crate::engine::store::control::retention::{Found, KEEPS_ALL, from_bytes, started, to_bytes};
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use common::cluster::Flagged;
use rocksdb::WriteBatch;

impl StoreInner {
    /// Compares what was remembered with the flag. To be called once the day that age is counted from is known.
    pub(crate) fn recall_retention(&self) -> Result<(), StorageError> {
        let found = Found {
            recorded: self.rocks.retention_record()?.as_deref().and_then(from_bytes),
            oldest_age: self.oldest_age(),
        };
        let flag = self.config.retention_period.as_duration().as_secs();
        let given = self.config.retention_is_given.then_some(flag);
        let setting = started(found, given, flag);
        self.retention.set(setting);
        if found.recorded == Some(setting) || setting.now == KEEPS_ALL {
            return Ok(());
        }
        match self.write_retention(setting) {
            // The next start writes it down: until then the days themselves tell.
            Err(StorageError::Full(_)) => Ok(()),
            written => written,
        }
    }

    /// An operator has decided for how long spans are kept.
    pub(crate) fn decide_retention(&self, seconds: u64) -> Result<(), StorageError> {
        let setting = Flagged {
            now: seconds,
            asked: None,
            ..self.retention.get()
        };
        // First: what is deleted now must not be expected after a crash, nor must a longer period be forgotten.
        self.write_retention(setting)?;
        self.retention.set(setting);
        self.keep_bin(|_| {})
    }

    fn write_retention(&self, setting: Flagged<u64>) -> Result<(), StorageError> {
        let mut batch = WriteBatch::default();
        batch.put_cf(&self.rocks.family(families::META)?, keys::RETENTION, to_bytes(setting));
        self.rocks.write(batch)
    }

    /// By how many days the oldest spans are behind the day that age is counted from; `None` without spans.
    fn oldest_age(&self) -> Option<u64> {
        let today = self.day.today()?;
        let oldest = self.oldest_day_anywhere()?;
        Some(today.saturating_sub(oldest).into())
    }
}
