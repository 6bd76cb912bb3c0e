//! A set of 64-bit hashes, which nodes send to each other as a list.

use crate::wire::raw::RawBytes;
use hashbrown::HashSet;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// The width of the encoded number of discarded hashes. It differs from that of a hash, so the length of a list tells
/// whether it has that number.
const DISCARDED_COUNT_BYTES: usize = 7;

/// Distinct hashes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct DistinctHashes {
    hashes: HashSet<u64>,
    /// The number of further hashes, which occur in no other set.
    discarded: u64,
}

impl DistinctHashes {
    /// The number of hashes, including the discarded ones.
    pub(super) fn count(&self) -> u64 {
        self.discarded.saturating_add(self.hashes.len() as u64)
    }

    /// Adds a hash if it is not already present.
    #[inline]
    pub(super) fn insert(&mut self, key: u64) {
        self.hashes.insert(key);
    }

    /// Keeps only the number of the hashes. None of them may be added again.
    pub(super) fn discard_all(&mut self) {
        self.discarded = self.count();
        self.hashes = HashSet::new();
    }

    /// Adds all hashes of another set.
    pub(super) fn merge(&mut self, mut other: Self) {
        if self.hashes.len() < other.hashes.len() {
            std::mem::swap(self, &mut other);
        }
        self.hashes.extend(other.hashes);
        self.discarded = self.discarded.saturating_add(other.discarded);
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.hashes.allocation_size()
    }

    /// Returns all hashes in ascending order.
    fn to_sorted_vec(&self) -> Vec<u64> {
        let mut all: Vec<u64> = self.hashes.iter().copied().collect();
        all.sort_unstable();
        all
    }
}

/// Serializes the hashes as a sorted list of little-endian integers, followed by the number of discarded ones if there
/// are any.
impl Serialize for DistinctHashes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut bytes: Vec<u8> = self.to_sorted_vec().iter().flat_map(|key| key.to_le_bytes()).collect();
        if self.discarded > 0 {
            bytes.extend(self.discarded.to_le_bytes().iter().take(DISCARDED_COUNT_BYTES));
        }
        RawBytes(&bytes).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for DistinctHashes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let RawBytes(bytes) = RawBytes::deserialize(deserializer)?;
        let (keys, rest) = bytes.as_chunks::<8>();
        if !matches!(rest.len(), 0 | DISCARDED_COUNT_BYTES) {
            return Err(de::Error::custom("a list of hashes has the wrong length"));
        }
        let keys = keys.iter().map(|key| u64::from_le_bytes(*key));
        if !keys.clone().is_sorted_by(|a, b| a < b) {
            return Err(de::Error::custom("hashes are not sorted"));
        }
        Ok(Self {
            hashes: keys.collect(),
            discarded: rest.iter().rfold(0, |count, byte| (count << 8) | u64::from(*byte)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    fn set(keys: &[u64]) -> DistinctHashes {
        DistinctHashes {
            hashes: keys.iter().copied().collect(),
            discarded: 0,
        }
    }

    fn round_trip(keys: &[u64]) -> DistinctHashes {
        postcard::from_bytes(&postcard::to_stdvec(&set(keys)).unwrap()).unwrap()
    }

    fn keys() -> impl Strategy<Value = Vec<u64>> {
        // Few distinct values, so that sets overlap, spread over the entire range.
        let key = (0..300u64).prop_map(|n| n.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        prop::collection::vec(key, 0..500)
    }

    proptest! {
        #[test]
        fn sets_merge_and_round_trip(a in keys(), b in keys()) {
            let expected: Vec<u64> = a.iter().chain(&b).copied().collect::<BTreeSet<_>>().into_iter().collect();
            let mut all = set(&a);
            all.merge(round_trip(&b));
            prop_assert_eq!((all.count(), all.to_sorted_vec()), (expected.len() as u64, expected.clone()));
            prop_assert_eq!(round_trip(&expected), all);
        }
    }

    #[test]
    fn deserialization_requires_strictly_ascending_hashes() {
        let read = |keys: &[u64], more: &[u8]| {
            let keys = keys.iter().flat_map(|key| key.to_le_bytes());
            let bytes: Vec<u8> = keys.chain(more.iter().copied()).collect();
            postcard::from_bytes::<DistinctHashes>(&postcard::to_stdvec(&RawBytes(&bytes)).unwrap())
        };
        assert_eq!(read(&[1, 5, u64::MAX], &[]).unwrap(), set(&[5, u64::MAX, 1]));
        assert!(read(&[1, 1], &[]).is_err() && read(&[2, 1], &[]).is_err() && read(&[1], &[0]).is_err());
    }

    #[test]
    fn discarded_hashes_are_sent_as_a_number_and_add_up() {
        let mut many = set(&Vec::from_iter(100..1_100));
        many.discard_all();
        let bytes = postcard::to_stdvec(&many).unwrap();
        assert_eq!(bytes.len(), 8);
        let mut all = set(&[1, 2]);
        all.merge(postcard::from_bytes(&bytes).unwrap());
        all.merge(set(&[2, 3, 4]));
        assert_eq!(all.count(), 1_004);
    }
}
