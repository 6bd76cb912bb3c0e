//! The list of the keys in a table's spill column. It lets queries for all other keys skip that column, and lists
//! attribute names without reading values.
//!
//! A long list is stored as the `filter` of the spill column. Where it is missing, readers compute it from the
//! column.

use crate::batch::{CellKind, spilled_attributes};
use crate::codec::{compress_page, decompress_page};
use crate::rows::StringList;
use common_model::otlp::wire::ProtobufError;
use hashbrown::HashMap;
use vtstorage_disk::error::StorageError;

/// The format version, stored as the first byte of a list.
const FORMAT_VERSION: u8 = 1;

/// Maximum decompressed size of a list.
const MAX_LIST_BYTES: usize = 1 << 30;

/// The kinds of the values of one key: a bit for each [`CellKind`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ValueKinds(u8);

impl ValueKinds {
    fn add(&mut self, kind: CellKind) {
        self.0 |= 1 << kind as u8;
    }

    pub(super) fn contains(self, kind: CellKind) -> bool {
        self.0 & (1 << kind as u8) != 0
    }

    /// True if all kinds are [plain](CellKind::is_plain).
    pub(super) fn are_plain(self) -> bool {
        let mut kinds = (0..u8::BITS as u8).filter_map(CellKind::from_number);
        kinds.all(|kind| kind.is_plain() || !self.contains(kind))
    }
}

/// The distinct keys of a spill column, in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SpilledKeys {
    keys: StringList,
    /// The [`ValueKinds`] of each key.
    kinds: Vec<u8>,
}

/// Collects the keys of spill lists.
#[derive(Default)]
pub(super) struct SpilledKeysBuilder(HashMap<String, ValueKinds>);

impl SpilledKeysBuilder {
    /// Adds the spill list of one row.
    pub(super) fn add(&mut self, list: &[u8]) -> Result<(), ProtobufError> {
        for attribute in spilled_attributes(list) {
            let attribute = attribute?;
            let kinds = self.0.entry_ref(attribute.key).or_default();
            kinds.add(CellKind::from_value(&attribute.value));
        }
        Ok(())
    }

    pub(super) fn finish(self) -> SpilledKeys {
        let mut sorted: Vec<(String, ValueKinds)> = self.0.into_iter().collect();
        sorted.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        let mut list = SpilledKeys::default();
        for (key, kinds) in sorted {
            list.keys.push(key.as_bytes());
            list.kinds.push(kinds.0);
        }
        list
    }
}

impl SpilledKeys {
    /// Returns the kinds of the values of `key`, or `None` if no row has it in the spill column.
    pub(super) fn get(&self, key: &str) -> Option<ValueKinds> {
        let mut candidates = 0..self.keys.len();
        while !candidates.is_empty() {
            let middle = candidates.start.midpoint(candidates.end);
            match self.keys.get(middle).cmp(key.as_bytes()) {
                std::cmp::Ordering::Less => candidates.start = middle + 1,
                std::cmp::Ordering::Greater => candidates.end = middle,
                std::cmp::Ordering::Equal => return self.kinds.get(middle).copied().map(ValueKinds),
            }
        }
        None
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, ValueKinds)> {
        // Keys were validated when they were ingested.
        let keys = self.keys.iter().map(|key| std::str::from_utf8(key).unwrap_or_default());
        keys.zip(self.kinds.iter().copied().map(ValueKinds))
    }

    pub(super) fn count(&self) -> usize {
        self.keys.len()
    }

    /// Memory usage in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.keys.memory_bytes() + self.kinds.len()
    }

    /// Serializes the format version, followed in compressed form by the bytes of all keys, their lengths and their
    /// kinds.
    pub(super) fn to_bytes(&self) -> Result<Vec<u8>, StorageError> {
        let lengths: Vec<u32> = self.keys.iter().map(|key| key.len() as u32).collect();
        let fields = (self.keys.parts().0, lengths, self.kinds.as_slice());
        let fields = postcard::to_stdvec(&fields).map_err(corrupt)?;
        let mut out = vec![FORMAT_VERSION];
        compress_page(&fields, &mut out)?;
        Ok(out)
    }

    /// Deserializes a list. Returns `None` if it has the format of a later release.
    pub(super) fn from_bytes(bytes: &[u8]) -> Result<Option<Self>, StorageError> {
        let Some(packed) = bytes.strip_prefix(&[FORMAT_VERSION]) else {
            return Ok(None);
        };
        let fields = decompress_page(packed, MAX_LIST_BYTES)?;
        let (keys, mut ends, kinds): (&[u8], Vec<u32>, &[u8]) = postcard::from_bytes(&fields).map_err(corrupt)?;
        let mut total = 0u32;
        for end in &mut ends {
            total = total.saturating_add(*end);
            *end = total;
        }
        let keys = StringList::from_parts(keys.to_vec(), ends).filter(|keys| keys.len() == kinds.len());
        Ok(Some(Self {
            keys: keys.ok_or_else(|| corrupt("the lengths do not match the keys"))?,
            kinds: kinds.to_vec(),
        }))
    }
}

fn corrupt(reason: impl std::fmt::Display) -> StorageError {
    StorageError::corrupt("list of spilled keys", reason.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spilled_keys_format_matches_golden_file() {
        let mut kinds = ValueKinds::default();
        kinds.add(CellKind::Int);
        let keys = ["first", "second"].map(|key| (key.to_owned(), kinds));
        let list = SpilledKeysBuilder(keys.into_iter().collect()).finish();
        let bytes = list.to_bytes().unwrap();
        common_testing::golden::assert_bytes_match("block.txt", "spilled keys", &bytes);
        assert_eq!(SpilledKeys::from_bytes(&bytes).unwrap(), Some(list));
    }
}
