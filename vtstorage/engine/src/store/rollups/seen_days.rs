//! Records which partitions were hidden while a tenant's rollups of calls were built or checked for late spans.
//!
//! A restore from the trash and an undone downsampling bring back blocks with old ids, which no check visits again. Their
//! spans may complete calls on any other day. So queries then use none of these rollups, and the background job deletes
//! them.

use super::{RollupIndex, RollupStore};
use crate::store::disk::directory::file_error;
use crate::store::memory::view::StoreView;
use common_model::date::Date;
use common_model::ids::TenantId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

pub(super) const FILE: &str = "seen";

/// The partitions of one tenant that some views have all seen.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct SeenDays {
    first: Date,
    /// Of these days, only a sample was seen.
    downsampled: BTreeSet<Date>,
}

fn downsampled_days(view: &StoreView) -> impl Iterator<Item = Date> {
    view.variants.iter().flat_map(|(variants, _)| {
        let records = variants.downsampling.days.iter();
        let days = records.filter_map(|(day, record)| record.is_downsampled().then_some(day));
        days.chain(&variants.permanently_downsampled).copied()
    })
}

impl SeenDays {
    /// `first` is the tenant's first retained day. The view may begin later, if partitions are in object storage.
    pub(crate) fn new(first: Date, view: &StoreView) -> Self {
        Self {
            first,
            downsampled: downsampled_days(view).filter(|day| *day >= first).collect(),
        }
    }

    fn includes(&self, tenant: TenantId, view: &StoreView) -> bool {
        let downsampled: BTreeSet<Date> = downsampled_days(view).collect();
        let is_seen = |day: Date| day >= self.first && (downsampled.contains(&day) || !self.downsampled.contains(&day));
        (view.partitions()).all(|partition| is_seen(partition.day) || partition.blocks.of_tenant(tenant).is_empty())
    }

    fn intersection(&self, other: &Self) -> Self {
        let first = self.first.max(other.first);
        let downsampled = self.downsampled.union(&other.downsampled);
        Self {
            first,
            downsampled: downsampled.copied().filter(|day| *day >= first).collect(),
        }
    }
}

/// Without a record, no rollup of calls is used.
pub(super) fn load(path: &Path) -> BTreeMap<TenantId, SeenDays> {
    let bytes = fs::read(path).unwrap_or_default();
    postcard::from_bytes(&bytes).unwrap_or_default()
}

fn save(directory: &Path, bytes: &[u8]) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    let mut file = File::create(directory.join(FILE))?;
    file.write_all(bytes)?;
    // A power failure must not bring back a record that claims more than the rollups have seen.
    file.sync_all()
}

impl RollupIndex {
    /// False if `view` has spans of the tenant that were hidden from some of its rollups of calls.
    pub(crate) fn has_seen_all_days(&self, tenant: TenantId, view: &StoreView) -> bool {
        (self.seen_days.get(&tenant)).is_some_and(|seen| seen.includes(tenant, view))
    }
}

impl RollupStore {
    /// Call this before a rollup of calls is built or checked with `view`, which sees `days`.
    pub(crate) fn record_seen_days(
        &self,
        tenant: TenantId,
        days: SeenDays,
        view: &StoreView,
    ) -> Result<(), StorageError> {
        let writer = self.writer.lock();
        let all = self.index().seen_days.clone();
        let days = if let Some(seen) = all.get(&tenant).filter(|seen| seen.includes(tenant, view)) {
            seen.intersection(&days)
        } else {
            self.remove_locked(&writer, |rollup| rollup.has_calls_of(&[tenant]))?;
            days
        };
        if all.get(&tenant) == Some(&days) {
            return Ok(());
        }
        let mut all = Arc::unwrap_or_clone(all);
        all.insert(tenant, days);
        let bytes = postcard::to_stdvec(&all).map_err(|error| StorageError::encode("rollup", error))?;
        save(&self.directory, &bytes).map_err(|error| file_error(&self.directory, &error))?;
        self.update_index(|index| index.seen_days = all.into());
        Ok(())
    }
}
