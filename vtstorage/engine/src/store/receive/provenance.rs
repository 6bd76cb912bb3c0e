//! Records the history entries whose local rows all came from transfers of exactly that entry.
//!
//! A transfer keeps the rows whose digests equal the source's, but digests cover only the identities of spans. A row
//! that remains from former ownership may lack a record that was joined with it later. A row that was copied from the
//! same sealed entry cannot. The record makes no claim that any row exists, so deletions need not update it, and losing
//! it only causes the contents of spans to be compared, which is slower.

use crate::store::disk::keys;
use crate::store::inner::StoreInner;
use common_cluster::{Extent, SlotSet};
use common_model::ids::Epoch;
use serde::{Deserialize, Serialize};
use vtstorage_disk::error::StorageError;

#[derive(Serialize, Deserialize)]
struct CopiedEntry {
    epochs: (Epoch, Epoch),
    slots: SlotSet,
}

impl StoreInner {
    /// Returns the part of an extent that may have rows of another origin.
    pub(crate) fn without_provenance(&self, mut extent: Extent) -> Result<Extent, StorageError> {
        for entry in self.copied_entries()? {
            for range in extent.ranges.iter_mut().filter(|range| range.epochs == entry.epochs) {
                range.slots = range.slots.without(&entry.slots);
            }
        }
        extent.ranges.retain(|range| !range.slots.is_empty());
        Ok(extent)
    }

    /// Records that only transfers fill this extent from now on. It must have no rows.
    pub(crate) fn record_provenance(&self, extent: Extent) -> Result<(), StorageError> {
        // Concurrent transfers would overwrite each other's entries.
        let _commit = self.blocks.lock_commit();
        let mut entries = self.copied_entries()?;
        for range in extent.ranges {
            for entry in &mut entries {
                if entry.epochs.0 <= range.epochs.1 && range.epochs.0 <= entry.epochs.1 {
                    entry.slots = entry.slots.without(&range.slots);
                }
            }
            match entries.iter_mut().find(|entry| entry.epochs == range.epochs) {
                Some(entry) => entry.slots.extend(&range.slots),
                None => entries.push(CopiedEntry {
                    epochs: range.epochs,
                    slots: range.slots,
                }),
            }
        }
        entries.retain(|entry| !entry.slots.is_empty());
        self.rocks.write_json_synced(keys::COPIED_ENTRIES, &entries)
    }

    fn copied_entries(&self) -> Result<Vec<CopiedEntry>, StorageError> {
        let record = self.rocks.meta_record(keys::COPIED_ENTRIES)?;
        let entries = record.and_then(|record| serde_json::from_slice::<Vec<CopiedEntry>>(&record).ok());
        Ok(entries.unwrap_or_default())
    }
}
