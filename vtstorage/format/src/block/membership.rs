//! Membership filters (binary fuse), which can prove that a string is not in a column. They take about 9 bits per
//! distinct value.

use vtstorage_disk::error::StorageError;
use xorf::{BinaryFuse8, BinaryFuse8Ref, DmaSerializable, Filter, FilterRef};

/// Hashes a value for building or probing a filter.
#[inline]
pub fn hash(value: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(value)
}

/// Builds a filter over the distinct `hashes`. Returns `None` in the rare case that construction fails.
pub fn build(mut hashes: Vec<u64>) -> Option<Vec<u8>> {
    hashes.sort_unstable();
    hashes.dedup();
    let filter = BinaryFuse8::try_from(&hashes).ok()?;
    let mut out = vec![0; BinaryFuse8::DESCRIPTOR_LEN];
    filter.dma_copy_descriptor_to(&mut out);
    out.extend_from_slice(filter.dma_fingerprints());
    Some(out)
}

/// Returns false only if no value of the column has this hash.
pub fn may_contain(filter: &[u8], hash: u64) -> Result<bool, StorageError> {
    let (descriptor, fingerprints) = filter
        .split_at_checked(BinaryFuse8::DESCRIPTOR_LEN)
        .filter(|(_, fingerprints)| !fingerprints.is_empty())
        .ok_or_else(|| StorageError::corrupt("membership filter", "too short"))?;
    if !is_within_fingerprints(descriptor, fingerprints.len()) {
        return Err(StorageError::corrupt(
            "membership filter",
            "its descriptor does not match its size",
        ));
    }
    Ok(BinaryFuse8Ref::from_dma(descriptor, fingerprints).contains(&hash))
}

/// True if every lookup stays within `size` fingerprints. `xorf` trusts the descriptor, and would panic otherwise.
fn is_within_fingerprints(descriptor: &[u8], size: usize) -> bool {
    // The first eight bytes are the seed.
    let [_, _, segment_length, mask, start_positions] = descriptor.as_chunks::<4>().0 else {
        return false;
    };
    let [segment_length, mask, start_positions] =
        [segment_length, mask, start_positions].map(|bytes| u32::from_le_bytes(*bytes) as usize);
    // A lookup reads from three consecutive segments.
    segment_length.is_power_of_two()
        && mask < segment_length
        && start_positions.is_multiple_of(segment_length)
        && start_positions.max(segment_length) + 2 * segment_length <= size
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_has_no_false_negatives_and_few_false_positives() {
        for n in [1u64, 2, 10, 1_000, 20_000] {
            let filter = build((0..n).chain(0..n).map(|i| hash(&i.to_le_bytes())).collect()).unwrap();
            assert!((0..n).all(|i| may_contain(&filter, hash(&i.to_le_bytes())).unwrap()));
            let false_positives = (n..n + 10_000)
                .filter(|i| may_contain(&filter, hash(&i.to_le_bytes())).unwrap())
                .count();
            assert!(false_positives < 120, "{false_positives} of 10,000 with {n} members");
        }
        assert!(may_contain(&[], 1).is_err());
    }

    #[test]
    fn damaged_descriptor_is_rejected() {
        let filter = build((0..100).collect()).unwrap();
        for high_byte in [11, 15, 19] {
            let mut damaged = filter.clone();
            damaged[high_byte] ^= 1;
            assert!(may_contain(&damaged, 1).is_err(), "byte {high_byte}");
        }
    }
}
