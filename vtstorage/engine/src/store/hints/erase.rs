//! Rewrites stored hints without erased data.

use super::{HintLog, record};
use crate::store::disk::families;
use vtstorage_disk::error::StorageError;

impl HintLog {
    /// Applies the tombstones to all stored hints. Call this after the tombstones are installed: hints that arrive
    /// later are filtered on arrival. A rewritten hint keeps its original size in the hint index. Returns true if all
    /// hints were readable.
    pub(crate) fn erase_from_hints(&self) -> Result<bool, StorageError> {
        let tombstones = self.admission.erasures().tombstones();
        let mut all_readable = true;
        let scanned = self.context.rocks.scan(families::HINTS, &[], |key, record| {
            self.context.ensure_open()?;
            match record::from_bytes(record).and_then(|write| self.codec.filter_erased_write(&write, &tombstones)) {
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
        let _replacing = self.rewrite_lock.lock();
        let hints = self.context.rocks.family(families::HINTS)?;
        if self.context.rocks.db().get_pinned_cf(&hints, key)?.is_none() {
            return Ok(());
        }
        self.context.rocks.put(families::HINTS, key, record)
    }
}
