//! Rewrites stored hints without erased data.

use super::record;
use crate::engine::error::StorageError;
use crate::engine::store::disk::families;
use crate::engine::store::inner::StoreInner;
use rocksdb::WriteBatch;

impl StoreInner {
    /// Applies the tombstones to all stored hints. Call this after the tombstones are installed: hints that arrive
    /// later are filtered on arrival. A rewritten hint keeps its original size in the hint index. Returns true if all
    /// hints were readable.
    pub(crate) fn erase_from_hints(&self) -> Result<bool, StorageError> {
        let tombstones = self.erasures.tombstones();
        let mut all_readable = true;
        let scanned = self.rocks.scan(families::HINTS, &[], |key, record| {
            self.ensure_open()?;
            match record::from_bytes(record).and_then(|write| self.filter_erased_write(&write, &tombstones)) {
                Ok(Some(filtered)) => self.replace_hint(key, &record::to_bytes(&filtered)?)?,
                Ok(None) => {}
                // An unreadable hint is never delivered.
                Err(_) => all_readable = false,
            }
            Ok(())
        });
        match scanned {
            Err(error) if error.is_corruption() => Ok(false),
            scanned => scanned.map(|()| all_readable),
        }
    }

    /// Overwrites a hint, unless it has been delivered in the meantime: a resurrected hint would never be deleted.
    fn replace_hint(&self, key: &[u8], record: &[u8]) -> Result<(), StorageError> {
        let _replacing = self.hints.rewrite_lock.lock();
        let hints = self.rocks.family(families::HINTS)?;
        if self.rocks.db().get_pinned_cf(&hints, key)?.is_none() {
            return Ok(());
        }
        let mut batch = WriteBatch::default();
        batch.put_cf(&hints, key, record);
        self.rocks.write(batch)
    }
}
