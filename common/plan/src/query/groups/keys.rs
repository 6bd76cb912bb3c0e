//! Byte strings stored in one contiguous buffer, and a hash table that interns them. Neither allocates per string.

use hashbrown::{DefaultHashBuilder, HashTable};
use std::hash::BuildHasher;

/// A list of byte strings, addressed by index.
#[derive(Clone, Debug)]
pub struct KeyList {
    bytes: Vec<u8>,
    len: usize,
    ends: KeyOffsets,
}

/// The end offset of each string.
#[derive(Clone, Debug)]
enum KeyOffsets {
    /// All strings have this length, as is the case for ids.
    FixedLength(usize),
    Variable(Vec<usize>),
}

impl Default for KeyList {
    fn default() -> Self {
        Self {
            bytes: Vec::new(),
            len: 0,
            ends: KeyOffsets::FixedLength(0),
        }
    }
}

impl KeyList {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the string at `index`, or an empty slice if it is out of range.
    #[inline]
    pub fn get(&self, index: usize) -> &[u8] {
        let range = match &self.ends {
            KeyOffsets::FixedLength(length) => index * length..(index + 1) * length,
            KeyOffsets::Variable(ends) => {
                let end = |index: usize| ends.get(index).copied().unwrap_or_default();
                index.checked_sub(1).map_or(0, end)..end(index)
            }
        };
        self.bytes.get(range).unwrap_or_default()
    }

    /// Appends a string.
    pub fn push(&mut self, key: &[u8]) {
        self.push_with(|bytes| bytes.extend_from_slice(key));
    }

    /// Appends a string that `write` writes directly into the buffer.
    #[inline]
    pub fn push_with(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        let start = self.bytes.len();
        write(&mut self.bytes);
        let length = self.bytes.len() - start;
        match &mut self.ends {
            KeyOffsets::FixedLength(fixed_length) if *fixed_length == length => {}
            KeyOffsets::FixedLength(fixed_length) if self.len == 0 => *fixed_length = length,
            KeyOffsets::FixedLength(fixed_length) => {
                let mut ends: Vec<usize> = (1..=self.len).map(|index| index * *fixed_length).collect();
                ends.push(self.bytes.len());
                self.ends = KeyOffsets::Variable(ends);
            }
            KeyOffsets::Variable(ends) => ends.push(self.bytes.len()),
        }
        self.len += 1;
    }

    pub fn iter(&self) -> impl Iterator<Item = &[u8]> + Clone {
        (0..self.len).map(|index| self.get(index))
    }

    /// Returns the concatenation of all strings.
    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    fn memory_bytes(&self) -> usize {
        let ends = match &self.ends {
            KeyOffsets::FixedLength(_) => 0,
            KeyOffsets::Variable(ends) => ends.capacity() * size_of::<usize>(),
        };
        self.bytes.capacity() + ends
    }
}

/// A set of distinct byte strings, indexed in insertion order.
#[derive(Clone, Debug, Default)]
pub struct KeyTable {
    list: KeyList,
    /// Covers all strings. Built lazily: it is empty until the first lookup.
    entries: HashTable<KeyTableEntry>,
    hasher: DefaultHashBuilder,
}

/// A hash table entry. It stores part of the string's hash, so that the table can grow without reading the strings.
#[derive(Clone, Copy, Debug)]
struct KeyTableEntry {
    hash: u32,
    index: u32,
}

impl KeyTableEntry {
    /// Expands the stored hash to 64 bits, because the table uses both the lowest and the highest bits.
    #[inline]
    fn table_hash(&self) -> u64 {
        expand_hash(self.hash)
    }
}

#[inline]
fn expand_hash(hash: u32) -> u64 {
    u64::from(hash).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

impl KeyTable {
    /// Creates a table from strings that are known to be distinct.
    pub(super) fn from_distinct(list: KeyList) -> Self {
        Self {
            list,
            ..Self::default()
        }
    }

    pub fn list(&self) -> &KeyList {
        &self.list
    }

    /// Returns the index of a string, and appends the string if it is new.
    #[inline]
    pub fn get_or_insert(&mut self, key: &[u8]) -> usize {
        if self.entries.len() < self.list.len() {
            self.rebuild_entries();
        }
        let hash = self.hash(key);
        let Self { list, entries, .. } = self;
        let known = entries.find(expand_hash(hash), |entry| {
            entry.hash == hash && list.get(entry.index as usize) == key
        });
        if let Some(entry) = known {
            return entry.index as usize;
        }
        let index = list.len();
        list.push(key);
        // A query runs out of memory long before a 32-bit index overflows.
        let entry = KeyTableEntry {
            hash,
            index: index as u32,
        };
        entries.insert_unique(entry.table_hash(), entry, KeyTableEntry::table_hash);
        index
    }

    /// Builds the hash table from the existing strings.
    fn rebuild_entries(&mut self) {
        self.entries.clear();
        self.entries.reserve(self.list.len(), KeyTableEntry::table_hash);
        for index in 0..self.list.len() {
            let entry = KeyTableEntry {
                hash: self.hash(self.list.get(index)),
                index: index as u32,
            };
            self.entries
                .insert_unique(entry.table_hash(), entry, KeyTableEntry::table_hash);
        }
    }

    #[inline]
    fn hash(&self, key: &[u8]) -> u32 {
        (self.hasher.hash_one(key) >> 32) as u32
    }

    /// Returns the strings and drops the hash table.
    pub(super) fn into_list(self) -> KeyList {
        self.list
    }

    pub fn memory_bytes(&self) -> usize {
        self.list.memory_bytes() + self.entries.capacity() * (size_of::<KeyTableEntry>() + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn each_string_has_one_index(
            keys in proptest::collection::vec(prop_oneof!["[ab]{2}", "[ab]{0,3}"], 0..60), known in 0..20usize,
        ) {
            let mut first: Vec<&String> = Vec::new();
            for key in &keys {
                if !first.contains(&key) {
                    first.push(key);
                }
            }
            // Simulates strings that were deserialized, and so have no hash table yet.
            let mut list = KeyList::default();
            first.iter().take(known).for_each(|key| list.push(key.as_bytes()));
            let mut table = KeyTable::from_distinct(list);
            for key in &keys {
                let position = first.iter().position(|known| *known == key);
                prop_assert_eq!(Some(table.get_or_insert(key.as_bytes())), position);
            }
            let listed: Vec<&[u8]> = table.list().iter().collect();
            let expected: Vec<&[u8]> = first.iter().map(|key| key.as_bytes()).collect();
            prop_assert_eq!(listed, expected);
            prop_assert_eq!(table.list().get(first.len()), b"");
        }
    }

    #[test]
    fn fixed_length_strings_have_little_memory_overhead() {
        let mut table = KeyTable::default();
        for index in 0..100_000u64 {
            assert_eq!(table.get_or_insert(&index.to_le_bytes()), index as usize);
        }
        assert!(table.memory_bytes() < 100_000 * 40, "{}", table.memory_bytes());
    }
}
