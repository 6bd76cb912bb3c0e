//! Tracks the dictionary entries that were copied into a batch, so that repeated values are copied only once.

use crate::batch::ArenaSlice;

/// Maximum number of cache slots. The codes of a larger dictionary share slots, and each slot keeps the most recent
/// one.
const MAX_CACHE_SLOTS: usize = 256;

/// Marks an empty slot. No dictionary has this many entries.
const NO_CODE: u32 = u32::MAX;

/// A direct-mapped cache from dictionary codes to their location in a batch's arena.
pub(super) struct CopiedStringCache(Box<[(u32, ArenaSlice)]>);

impl CopiedStringCache {
    /// Creates a cache for a dictionary with `dictionary_len` entries.
    pub(super) fn new(dictionary_len: u32) -> Self {
        let slot_count = (dictionary_len as usize).clamp(1, MAX_CACHE_SLOTS);
        Self(vec![(NO_CODE, ArenaSlice::default()); slot_count].into())
    }

    /// Returns the location of the entry with `code`. On a cache miss, calls `copy` to copy the entry into the arena.
    pub(super) fn get_or_copy<E>(
        &mut self,
        code: u32,
        copy: impl FnOnce() -> Result<ArenaSlice, E>,
    ) -> Result<ArenaSlice, E> {
        let index = code as usize % self.0.len().max(1);
        match self.0.get_mut(index) {
            Some((cached_code, text)) if *cached_code == code => Ok(*text),
            Some(slot) => {
                *slot = (code, copy()?);
                Ok(slot.1)
            }
            None => copy(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn string_is_copied_again_only_after_eviction() {
        let mut copied_codes = Vec::new();
        let mut cache = CopiedStringCache::new(1_000);
        for code in [3, 3, 4, 3, 3 + MAX_CACHE_SLOTS as u32, 3] {
            let text = cache.get_or_copy(code, || {
                copied_codes.push(code);
                Ok::<_, ()>(ArenaSlice { offset: code, len: 1 })
            });
            assert_eq!(text, Ok(ArenaSlice { offset: code, len: 1 }));
        }
        assert_eq!(copied_codes, [3, 4, 3 + MAX_CACHE_SLOTS as u32, 3]);
        assert_eq!(
            CopiedStringCache::new(0).get_or_copy(0, || Err::<ArenaSlice, _>("none")),
            Err("none")
        );
    }
}
