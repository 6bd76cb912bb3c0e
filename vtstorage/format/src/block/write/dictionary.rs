//! Builds string dictionaries. Every string of a flush passes through this code. Batches store repeated strings once,
//! so most strings are recognized by their address, without reading their bytes again.

use crate::batch::bytes_equal;
use crate::codec::{PREFETCH_BATCH_SIZE, prefetch_strings};
use common_model::invariant::DebugUnwrap;
use hashbrown::HashTable;
use rapidhash::v3::rapidhash_v3;

/// The distinct strings of a column in ascending order, and the code of each value.
pub(super) struct StringDictionary<'a> {
    pub(super) strings: Vec<&'a [u8]>,
    pub(super) codes: Vec<u64>,
}

/// Number of values after which building is abandoned if most of them are distinct.
const CARDINALITY_SAMPLE_SIZE: usize = 2_048;

impl<'a> StringDictionary<'a> {
    /// Builds the dictionary of `values`. Returns `None` if most of them are distinct.
    pub(super) fn build(values: &[&'a [u8]]) -> Option<Self> {
        let mut distinct: Vec<(&'a [u8], u64)> = Vec::new();
        let mut table: HashTable<u32> = HashTable::new();
        let mut codes = Vec::with_capacity(values.len());
        let mut cache = CodeCache::new(values.len());
        for (i, value) in values.iter().enumerate() {
            if i == CARDINALITY_SAMPLE_SIZE && distinct.len() > CARDINALITY_SAMPLE_SIZE * 3 / 4 {
                return None;
            }
            if i % PREFETCH_BATCH_SIZE == 0 {
                let next = values
                    .get(i..)
                    .debug_unwrap_or_default()
                    .iter()
                    .take(PREFETCH_BATCH_SIZE);
                prefetch_strings(next.copied().filter(|text| cache.code(text).is_none()));
            }
            if let Some(code) = cache.code(value) {
                codes.push(u64::from(code));
                continue;
            }
            let hash = rapidhash_v3(value);
            let found = table.find(hash, |c| {
                distinct
                    .get(*c as usize)
                    .is_some_and(|d| d.1 == hash && bytes_equal(d.0, value))
            });
            let code = match found {
                Some(code) => *code,
                None => {
                    let code = distinct.len() as u32;
                    distinct.push((value, hash));
                    table.insert_unique(hash, code, |c| {
                        distinct.get(*c as usize).map(|d| d.1).debug_unwrap_or_default()
                    });
                    code
                }
            };
            cache.set(value, code);
            codes.push(u64::from(code));
        }
        if distinct.len() > 8 && distinct.len() > values.len() / 2 {
            return None;
        }
        Some(Self::sorted(distinct.into_iter().map(|d| d.0).collect(), codes))
    }

    /// Sorts the strings, and remaps the codes from order of appearance to sorted order.
    fn sorted(strings: Vec<&'a [u8]>, mut codes: Vec<u64>) -> Self {
        let mut order: Vec<(u64, u32, &'a [u8])> = strings
            .iter()
            .zip(0..)
            .map(|(text, code)| (sort_prefix(text), code, *text))
            .collect();
        order.sort_unstable_by(|a, b| a.0.cmp(&b.0).then_with(|| a.2.cmp(b.2)));
        let mut new_codes = vec![0u64; order.len()];
        for (new, (_, old, _)) in order.iter().enumerate() {
            if let Some(new_code) = new_codes.get_mut(*old as usize) {
                *new_code = new as u64;
            }
        }
        for code in &mut codes {
            *code = new_codes.get(*code as usize).copied().debug_unwrap_or_default();
        }
        Self {
            strings: order.into_iter().map(|(_, _, text)| text).collect(),
            codes,
        }
    }
}

/// A direct-mapped cache of dictionary codes, keyed by the string's memory address.
struct CodeCache(Vec<CachedCode>);

#[derive(Clone, Copy, Default)]
struct CachedCode {
    address: usize,
    /// Zero for an unused entry and for an empty string.
    len: usize,
    code: u32,
}

/// Maximum number of entries, chosen to fit in the CPU cache.
const MAX_CODE_CACHE_ENTRIES: usize = 4_096;

impl CodeCache {
    /// Creates a cache for `values` values. The number of entries is a power of two.
    fn new(values: usize) -> Self {
        Self(vec![
            CachedCode::default();
            values.next_power_of_two().min(MAX_CODE_CACHE_ENTRIES)
        ])
    }

    #[inline]
    fn slot(&self, text: &[u8]) -> usize {
        let mixed = (text.as_ptr().addr() as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        mixed as usize & (self.0.len() - 1)
    }

    #[inline]
    fn code(&self, text: &[u8]) -> Option<u32> {
        let cached = self.0.get(self.slot(text))?;
        let is_same = cached.address == text.as_ptr().addr() && cached.len == text.len();
        (is_same && cached.len > 0).then_some(cached.code)
    }

    #[inline]
    fn set(&mut self, text: &[u8], code: u32) {
        let slot = self.slot(text);
        if let Some(cached) = self.0.get_mut(slot) {
            *cached = CachedCode {
                address: text.as_ptr().addr(),
                len: text.len(),
                code,
            };
        }
    }
}

/// Returns the first eight bytes, zero-padded, as an integer with the same sort order.
fn sort_prefix(text: &[u8]) -> u64 {
    if let Some(first) = text.first_chunk::<8>() {
        return u64::from_be_bytes(*first);
    }
    let mut first = [0; 8];
    first.iter_mut().zip(text).for_each(|(to, from)| *to = *from);
    u64::from_be_bytes(first)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn codes_resolve_to_values_and_strings_are_sorted(values in prop::collection::vec(prop::collection::vec(0u8..3, 0..40), 0..60), repeats in 2usize..4) {
            let values: Vec<&[u8]> = (0..repeats).flat_map(|_| values.iter().map(Vec::as_slice)).collect();
            let dictionary = StringDictionary::build(&values).expect("each value occurs twice");
            prop_assert!(dictionary.strings.is_sorted_by(|a, b| a < b));
            let resolved: Vec<&[u8]> = dictionary.codes.iter().map(|code| dictionary.strings[*code as usize]).collect();
            prop_assert_eq!(resolved, values);
        }

        #[test]
        fn sort_prefix_preserves_string_order(a in prop::collection::vec(any::<u8>(), 0..12), b in prop::collection::vec(any::<u8>(), 0..12)) {
            if sort_prefix(&a) < sort_prefix(&b) {
                prop_assert!(a < b);
            }
        }
    }

    #[test]
    fn distinct_values_have_no_dictionary() {
        let values: Vec<[u8; 4]> = (0..9_000u32).map(u32::to_be_bytes).collect();
        assert!(StringDictionary::build(&values.iter().map(<[u8; 4]>::as_slice).collect::<Vec<_>>()).is_none());
    }
}
