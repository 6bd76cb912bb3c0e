//! What of the store cannot be read, for those who answer queries and those who repair.

use super::Engine;
use crate::engine::error::StorageError;
use crate::engine::store::control::background::blocking;
use crate::engine::store::disk::damage_record::Damaged;
use crate::engine::store::memory::view::View;
use crate::engine::store::policy::editions::Sight;
use common::cluster::Extent;
use common::ids::TenantId;
use common::time::TimeRange;

impl Engine {
    /// What cannot be read and is not served.
    pub fn damaged(&self) -> Vec<Damaged> {
        self.inner.damages.parts()
    }

    /// How many parts of the store cannot be read.
    pub fn unreadable_parts(&self) -> u32 {
        u32::try_from(self.damaged().len()).unwrap_or(u32::MAX)
    }

    /// Whether spans that start in `range` and lie in the extent are missing because they cannot be read.
    pub fn lacks_damaged(&self, range: TimeRange, extent: Option<&Extent>) -> bool {
        self.inner.damages.concern(range, extent)
    }

    /// What queries of a tenant see now, and whether of what is asked for something is missing in it. Damage in the bin is none of theirs.
    pub fn view_of(&self, tenant: TenantId, range: TimeRange, extent: Option<&Extent>) -> (View, bool) {
        let (mut view, lacks) = self.view_for(Sight::Shown, self.kept_of(tenant, range), extent);
        view.keep_from(self.first_day_of(tenant));
        (view, lacks)
    }

    /// The same with the days in the bin, and with both editions of a day that can still be undone.
    pub fn stored_view_of(&self, range: TimeRange, extent: Option<&Extent>) -> (View, bool) {
        self.view_for(Sight::Copies, range, extent)
    }

    /// Nobody has copies of what the log has lost: it is told once, and missed no longer.
    pub fn give_up_lost(&self) {
        self.inner.damages.give_up_lost();
    }

    /// Gives up all that is stored of a day, also what can be read, so that it can be fetched anew without its damaged
    /// files.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn empty_day(&self, day: u32) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        blocking(move || {
            {
                let _commit = inner.commit.lock();
                inner.retire_partition(day)?;
            }
            inner.purge()
        })
        .await
    }

    /// What these parts held is here again: they are deleted, and missed no longer.
    ///
    /// # Errors
    /// When the disk fails: then they stay as they are.
    pub async fn repaired(&self, parts: Vec<Damaged>) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        blocking(move || inner.forget_damage(&parts)).await
    }
}
