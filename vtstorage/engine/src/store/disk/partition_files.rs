//! Describes the files of partitions, as the input for decisions about compactions.

use super::partition::Partition;
use super::rocks::RocksStore;
use crate::store::policy::compaction_plan::{FileGroup, group_overlapping};
use common_model::date::Date;
use rocksdb::properties;
use std::collections::BTreeMap;
use vtstorage_disk::error::StorageError;

impl RocksStore {
    /// Returns the groups of chunk files of each partition, with all their bytes counted as live. This lists all files
    /// of the store, so do not call it for every block.
    pub(crate) fn chunk_file_groups(&self) -> Result<BTreeMap<Date, Vec<FileGroup>>, StorageError> {
        let mut files: BTreeMap<Date, Vec<FileGroup>> = BTreeMap::new();
        for file in self.db().live_files()? {
            let family = &file.column_family_name;
            let Some(day) = Partition::day_of_family(family).filter(|_| Partition::is_chunks(family)) else {
                continue;
            };
            files.entry(day).or_default().push(FileGroup {
                first_key: file.start_key.unwrap_or_default(),
                last_key: file.end_key.unwrap_or_default(),
                file_names: vec![file.name],
                new_files: usize::from(file.level == 0),
                bytes: file.size as u64,
                live_bytes: file.size as u64,
            });
        }
        let groups = files.into_iter().map(|(day, files)| (day, group_overlapping(files)));
        Ok(groups.collect())
    }

    /// Returns the number of files of a column family that have never been compacted.
    pub(crate) fn new_file_count(&self, name: &str) -> usize {
        self.family_property(name, &properties::num_files_at_level(0)) as usize
    }

    /// Estimates the size of the tombstones in a column family's files from their share of the entries.
    pub(crate) fn tombstone_bytes(&self, name: &str) -> u64 {
        let Some(family) = self.db().cf_handle(name) else {
            return 0;
        };
        // The list of live files has these counts too, but not for files from before the last start.
        let summary = self
            .db()
            .property_value_cf(&family, properties::AGGREGATED_TABLE_PROPERTIES);
        let summary = summary.ok().flatten().unwrap_or_default();
        let count = |prefix: &str| {
            let value = summary.split("; ").find_map(|field| field.strip_prefix(prefix));
            value.and_then(|value| value.parse::<f64>().ok()).unwrap_or_default()
        };
        let share = count("# deletions=") / count("# entries=").max(1.0);
        (self.family_size(name) as f64 * share) as u64
    }
}
