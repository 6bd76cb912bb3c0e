//! Writes hints anew without what is erased.

use super::record;
use crate::engine::error::StorageError;
use crate::engine::store::disk::families;
use crate::engine::store::inner::StoreInner;
use rocksdb::WriteBatch;

impl StoreInner {
    /// To be called when the doors are closed: hints that come from then on have passed them. A hint keeps the room that it has in the
    /// ledger. Whether all could be read.
    pub(crate) fn erase_from_hints(&self) -> Result<bool, StorageError> {
        let (doors, mut are_readable) = (self.erasures.doors(), true);
        let scanned = self.rocks.scan(families::HINTS, &[], |key, record| {
            self.ensure_open()?;
            match record::from_bytes(record).and_then(|write| self.sift_write(&write, &doors)) {
                Ok(Some(rest)) => self.replace_hint(key, &record::to_bytes(&rest)?)?,
                Ok(None) => {}
                // It is never delivered.
                Err(_) => are_readable = false,
            }
            Ok(())
        });
        match scanned {
            Err(why) if why.is_lasting_damage() => Ok(false),
            scanned => scanned.map(|()| are_readable),
        }
    }

    /// Unless it was delivered meanwhile: nobody would delete it again.
    fn replace_hint(&self, key: &[u8], record: &[u8]) -> Result<(), StorageError> {
        let _replacing = self.hints.replacing.lock();
        let hints = self.rocks.family(families::HINTS)?;
        if self.rocks.db().get_pinned_cf(&hints, key)?.is_none() {
            return Ok(());
        }
        let mut batch = WriteBatch::default();
        batch.put_cf(&hints, key, record);
        self.rocks.write(batch)
    }
}
