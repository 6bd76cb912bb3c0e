//! A set of 64-bit hashes, which nodes send to each other as a list.

use crate::wire::raw::RawBytes;
use hashbrown::HashSet;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// Distinct hashes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct DistinctHashes(HashSet<u64>);

impl DistinctHashes {
    /// The number of hashes.
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Adds a hash if it is not already present.
    pub(super) fn insert(&mut self, key: u64) {
        self.0.insert(key);
    }

    /// Adds all hashes of another set.
    pub(super) fn merge(&mut self, mut other: Self) {
        if self.len() < other.len() {
            std::mem::swap(self, &mut other);
        }
        self.0.extend(other.0);
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.0.allocation_size()
    }

    /// Returns all hashes in ascending order.
    fn to_sorted_vec(&self) -> Vec<u64> {
        let mut all: Vec<u64> = self.0.iter().copied().collect();
        all.sort_unstable();
        all
    }
}

/// Serializes the hashes as a sorted list of little-endian integers.
impl Serialize for DistinctHashes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let bytes: Vec<u8> = self.to_sorted_vec().iter().flat_map(|key| key.to_le_bytes()).collect();
        RawBytes(&bytes).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for DistinctHashes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let RawBytes(bytes) = RawBytes::deserialize(deserializer)?;
        let (keys, rest) = bytes.as_chunks::<8>();
        let keys = keys.iter().map(|key| u64::from_le_bytes(*key));
        if !rest.is_empty() || !keys.clone().is_sorted_by(|a, b| a < b) {
            return Err(de::Error::custom("hashes are not sorted"));
        }
        Ok(Self(keys.collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    fn set(keys: &[u64]) -> DistinctHashes {
        DistinctHashes(keys.iter().copied().collect())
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
            prop_assert_eq!((all.len(), all.to_sorted_vec()), (expected.len(), expected.clone()));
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
}
