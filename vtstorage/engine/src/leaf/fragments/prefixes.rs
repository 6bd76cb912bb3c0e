//! Rules out blocks by the leading bits of their trace hashes. Most blocks in a window have none of the traces that are
//! searched for, and the next search has nearly the same window. So these bits are cached, which take a third of the
//! space of the ids.

use super::NumberedTraces;
use crate::leaf::query::LeafQuery;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{CachePolicy, StoredBlock};
use xxhash_rust::xxh3::xxh3_128_with_seed;

/// With four bytes, a search for 40,000 traces would read one in 16 full blocks because of a chance match.
const PREFIX_BYTES: usize = 5;
const DROPPED_BITS: u32 = u64::BITS - 8 * PREFIX_BYTES as u32;

/// At most one in 32 bits of a filter is set.
const TRACES_PER_WORD: usize = 2;

/// The leading bytes of a hash, in little-endian order.
type StoredPrefix = [u8; PREFIX_BYTES];

/// Tests prefixes against the traces of a search. A bitmap rejects nearly all of them, because a search among the hashes
/// takes branches that the processor cannot predict.
pub(super) struct PrefixFilter {
    traces: Arc<NumberedTraces>,
    /// Indexed by the last bits of a prefix. The first ones vary little within a slot or a sample.
    words: Vec<u64>,
}

impl PrefixFilter {
    pub(super) fn new(traces: Arc<NumberedTraces>) -> Self {
        let mut words = vec![0; (traces.ids.len() / TRACES_PER_WORD + 1).next_power_of_two()];
        for trace in 0..traces.len() {
            let (word, bit) = bit_of(traces.hash(trace) >> DROPPED_BITS, words.len());
            words[word] |= bit;
        }
        Self { traces, words }
    }

    /// True if the block has none of the traces.
    pub(super) fn rules_out(&self, query: &LeafQuery, block: &StoredBlock) -> Result<bool, StorageError> {
        let prefixes = hash_prefixes(query, block)?;
        Ok(prefixes.is_some_and(|prefixes| !self.has_any(&prefixes)))
    }

    /// True if any trace has one of these prefixes, which are in ascending order.
    fn has_any(&self, prefixes: &[StoredPrefix]) -> bool {
        let Some(last) = self.traces.len().checked_sub(1) else {
            return false;
        };
        // A sample has only the lowest hashes.
        let last = self.traces.hash(last) >> DROPPED_BITS;
        let end = prefixes.partition_point(|prefix| decode(*prefix) <= last);
        prefixes[..end].iter().any(|prefix| self.has(decode(*prefix)))
    }

    #[inline]
    fn has(&self, prefix: u64) -> bool {
        let (word, bit) = bit_of(prefix, self.words.len());
        if self.words[word] & bit == 0 {
            return false;
        }
        let (_, candidates) = self.traces.bucket(prefix << DROPPED_BITS);
        candidates.iter().any(|hash| hash >> DROPPED_BITS == prefix)
    }
}

/// Returns the index of a word, and the mask of a bit in it. `word_count` must be a power of two.
#[inline]
fn bit_of(prefix: u64, word_count: usize) -> (usize, u64) {
    ((prefix / 64) as usize & (word_count - 1), 1 << (prefix % 64))
}

fn encode(hash: u64) -> StoredPrefix {
    let [_, _, _, prefix @ ..] = hash.to_le_bytes();
    prefix
}

#[inline]
fn decode(prefix: StoredPrefix) -> u64 {
    let [low @ .., high] = prefix;
    u64::from(u32::from_le_bytes(low)) | (u64::from(high) << u32::BITS)
}

/// Returns the prefixes of the tenant's traces in ascending order, or `None` if the block cannot be read.
fn hash_prefixes(query: &LeafQuery, block: &StoredBlock) -> Result<Option<Arc<Vec<StoredPrefix>>>, StorageError> {
    let key = xxh3_128_with_seed(b"prefixes of trace hashes", query.tenant().0);
    if let Some(prefixes) = block.cached(key) {
        return Ok(Some(prefixes));
    }
    query.read_unrestricted_block_with(block, CachePolicy::NoFill, |rows| {
        let ids = rows.trace_ids(query.tenant())?;
        let prefixes: Arc<Vec<StoredPrefix>> = Arc::new(ids.iter().map(|id| encode(id.hash())).collect());
        block.cache(key, prefixes.clone(), size_of_val(prefixes.as_slice()));
        Ok(Some(prefixes))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::leaf::fragments::FoundTraces;
    use common_model::ids::TraceId;

    #[test]
    fn a_filter_has_exactly_the_prefixes_of_its_traces() {
        for count in [0, 1, 2, 1_000] {
            let ids = Vec::from_iter((1..=count).map(|number: u128| TraceId(number.to_be_bytes())));
            let filter = PrefixFilter::new(NumberedTraces::new(FoundTraces::anywhere(&ids)).into());
            assert!(!filter.has_any(&[]));
            for hash in ids.iter().map(TraceId::hash) {
                assert!(filter.has_any(&[encode(0), encode(hash), encode(u64::MAX)]));
                for changed_bit in [DROPPED_BITS, u64::BITS - 1] {
                    assert!(!filter.has_any(&[encode(hash ^ (1 << changed_bit))]));
                }
            }
        }
    }
}
