//! Byte strings one after the other, and a table that finds those that are there: no allocation for each.

use hashbrown::{DefaultHashBuilder, HashTable};
use std::hash::BuildHasher;

/// Byte strings by number.
#[derive(Clone, Debug)]
pub struct KeyList {
    bytes: Vec<u8>,
    len: usize,
    ends: Ends,
}

/// Where each string ends.
#[derive(Clone, Debug)]
enum Ends {
    /// All have this length, as ids do
    Equal(usize),
    Each(Vec<usize>),
}

impl Default for KeyList {
    fn default() -> Self {
        Self {
            bytes: Vec::new(),
            len: 0,
            ends: Ends::Equal(0),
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

    /// The string of this number; empty beyond the last one.
    #[inline]
    pub fn get(&self, number: usize) -> &[u8] {
        let range = match &self.ends {
            Ends::Equal(length) => number * length..(number + 1) * length,
            Ends::Each(ends) => {
                let end = |number: usize| ends.get(number).copied().unwrap_or_default();
                number.checked_sub(1).map_or(0, end)..end(number)
            }
        };
        self.bytes.get(range).unwrap_or_default()
    }

    /// Appends a string.
    pub fn push(&mut self, key: &[u8]) {
        self.push_with(|bytes| bytes.extend_from_slice(key));
    }

    /// Appends the string that `write` appends.
    #[inline]
    pub fn push_with(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        let start = self.bytes.len();
        write(&mut self.bytes);
        let length = self.bytes.len() - start;
        match &mut self.ends {
            Ends::Equal(equal) if *equal == length => {}
            Ends::Equal(equal) if self.len == 0 => *equal = length,
            Ends::Equal(equal) => {
                let mut ends: Vec<usize> = (1..=self.len).map(|number| number * *equal).collect();
                ends.push(self.bytes.len());
                self.ends = Ends::Each(ends);
            }
            Ends::Each(ends) => ends.push(self.bytes.len()),
        }
        self.len += 1;
    }

    pub fn iter(&self) -> impl Iterator<Item = &[u8]> + Clone {
        (0..self.len).map(|number| self.get(number))
    }

    /// All strings, one after the other.
    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    fn memory_bytes(&self) -> usize {
        let ends = match &self.ends {
            Ends::Equal(_) => 0,
            Ends::Each(ends) => ends.capacity() * size_of::<usize>(),
        };
        self.bytes.capacity() + ends
    }
}

/// Distinct byte strings, numbered in the order in which they came.
#[derive(Clone, Debug, Default)]
pub struct KeyTable {
    list: KeyList,
    /// Of all strings or, where nobody has looked for one, of none
    places: HashTable<Place>,
    hasher: DefaultHashBuilder,
}

/// Where a string is. A part of its hash makes room for it without looking at the string.
#[derive(Clone, Copy, Debug)]
struct Place {
    hash: u32,
    number: u32,
}

impl Place {
    /// A hash whose lowest and highest bits differ: the table uses both.
    #[inline]
    fn spread(&self) -> u64 {
        spread(self.hash)
    }
}

#[inline]
fn spread(hash: u32) -> u64 {
    u64::from(hash).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

impl KeyTable {
    /// Strings that are known to be distinct.
    pub(super) fn of(list: KeyList) -> Self {
        Self {
            list,
            ..Self::default()
        }
    }

    pub fn list(&self) -> &KeyList {
        &self.list
    }

    /// The number of a string, which is the next one if it is new.
    #[inline]
    pub fn place(&mut self, key: &[u8]) -> usize {
        if self.places.len() < self.list.len() {
            self.index();
        }
        let hash = self.hash(key);
        let Self { list, places, .. } = self;
        let known = places.find(spread(hash), |place| {
            place.hash == hash && list.get(place.number as usize) == key
        });
        if let Some(place) = known {
            return place.number as usize;
        }
        let number = list.len();
        list.push(key);
        // A query's memory ends long before numbers of 32 bits do.
        let place = Place {
            hash,
            number: number as u32,
        };
        places.insert_unique(place.spread(), place, Place::spread);
        number
    }

    /// Enters the strings that are there.
    fn index(&mut self) {
        self.places.clear();
        self.places.reserve(self.list.len(), Place::spread);
        for number in 0..self.list.len() {
            let place = Place {
                hash: self.hash(self.list.get(number)),
                number: number as u32,
            };
            self.places.insert_unique(place.spread(), place, Place::spread);
        }
    }

    #[inline]
    fn hash(&self, key: &[u8]) -> u32 {
        (self.hasher.hash_one(key) >> 32) as u32
    }

    /// The strings without the table.
    pub(super) fn into_list(self) -> KeyList {
        self.list
    }

    pub fn memory_bytes(&self) -> usize {
        self.list.memory_bytes() + self.places.capacity() * (size_of::<Place>() + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn each_string_has_one_number(
            keys in proptest::collection::vec(prop_oneof!["[ab]{2}", "[ab]{0,3}"], 0..60), known in 0..20usize,
        ) {
            let mut first: Vec<&String> = Vec::new();
            for key in &keys {
                if !first.contains(&key) {
                    first.push(key);
                }
            }
            // As strings that came from elsewhere, without a table.
            let mut list = KeyList::default();
            first.iter().take(known).for_each(|key| list.push(key.as_bytes()));
            let mut table = KeyTable::of(list);
            for key in &keys {
                let place = first.iter().position(|known| *known == key);
                prop_assert_eq!(Some(table.place(key.as_bytes())), place);
            }
            let listed: Vec<&[u8]> = table.list().iter().collect();
            let expected: Vec<&[u8]> = first.iter().map(|key| key.as_bytes()).collect();
            prop_assert_eq!(listed, expected);
            prop_assert_eq!(table.list().get(first.len()), b"");
        }
    }

    #[test]
    fn strings_of_one_length_take_little_more_than_their_bytes() {
        let mut table = KeyTable::default();
        for number in 0..100_000u64 {
            assert_eq!(table.place(&number.to_le_bytes()), number as usize);
        }
        assert!(table.memory_bytes() < 100_000 * 40, "{}", table.memory_bytes());
    }
}
