//! Reads the entries of a partition's catalog, by their [keys](super::keys::name).

use super::keys;
use super::rocks::RocksStore;
use parking_lot::RwLock;
use rocksdb::{PrefixRange, ReadOptions};
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// Approximate cost of a seek, measured in iterator steps.
const STEPS_PER_SEEK: usize = 16;

#[derive(Debug)]
pub(super) enum CatalogEntries {
    /// In this column family. Whoever commits blocks writes them.
    Index { rocks: Arc<RocksStore>, family: String },
    /// For blocks that are not stored.
    Memory(RwLock<BTreeMap<Vec<u8>, Vec<u8>>>),
}

impl CatalogEntries {
    /// Calls `visit` with each key that starts with `prefix`, and its value.
    pub(super) fn scan(&self, prefix: &[u8], mut visit: impl FnMut(&[u8], &[u8])) -> Result<(), StorageError> {
        match self {
            Self::Index { rocks, family } => rocks.scan_with(family, prefix, ReadOptions::default(), |key, value| {
                visit(key, value);
                Ok(())
            }),
            Self::Memory(entries) => {
                let entries = entries.read();
                let matching = entries.iter().filter(|(key, _)| key.starts_with(prefix));
                matching.for_each(|(key, value)| visit(key, value));
                Ok(())
            }
        }
    }

    /// Returns the parsed value of each key. The keys must be sorted.
    pub(super) fn get_all<'k, T>(
        &self,
        wanted: impl Iterator<Item = &'k [u8]>,
        parse: fn(&[u8]) -> Option<T>,
    ) -> Result<Vec<Option<T>>, StorageError> {
        let (rocks, family) = match self {
            Self::Index { rocks, family } => (rocks, family),
            Self::Memory(entries) => return Ok(wanted.map(|key| parse(entries.read().get(key)?)).collect()),
        };
        let mut options = ReadOptions::default();
        options.set_total_order_seek(true);
        options.set_iterate_range(PrefixRange([keys::NAME].as_slice()));
        let mut entries = rocks.db().raw_iterator_cf_opt(&rocks.family(family)?, options);
        entries.seek([keys::NAME]);
        let mut values = Vec::new();
        // A flush has most of the names of its services, so the next key is usually a few entries away.
        for key in wanted {
            let mut steps = 0;
            while entries.key().is_some_and(|current| current < key) {
                steps += 1;
                if steps < STEPS_PER_SEEK {
                    entries.next();
                } else {
                    entries.seek(key);
                }
            }
            let found = entries.item().filter(|(current, _)| *current == key);
            values.push(found.and_then(|(_, value)| parse(value)));
        }
        entries.status()?;
        Ok(values)
    }
}
