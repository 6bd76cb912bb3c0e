//! Loads the record of the partitions whose full variant this node has deleted.

use crate::store::disk::{families, keys};
use crate::store::inner::StoreInner;
use serde::de::DeserializeOwned;
use vtstorage_disk::error::StorageError;

impl StoreInner {
    pub(crate) fn load_variants(&self) -> Result<(), StorageError> {
        let permanently_downsampled = self.read_json(keys::PERMANENTLY_DOWNSAMPLED)?;
        self.variants
            .set_permanently_downsampled(permanently_downsampled.unwrap_or_default());
        Ok(())
    }

    fn read_json<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, StorageError> {
        let stored = self.rocks.db().get_cf(&self.rocks.family(families::META)?, key)?;
        let read = stored.map(|bytes| serde_json::from_slice(&bytes)).transpose();
        read.map_err(|e| StorageError::corrupt("record of downsampled partitions", e.to_string()))
    }
}
