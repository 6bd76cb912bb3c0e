//! Contiguous storage for the strings of a batch under construction.

use super::ArenaSlice;
use common_model::otlp::fast_path;
use common_model::otlp::wire::ProtobufError;

/// Strings copied out of the request. Without keys and protobuf framing they take less than half of the request's size,
/// and copying them frees the request's memory for the next request.
#[derive(Debug, Default)]
pub(super) struct StringArena(Vec<u8>);

impl StringArena {
    pub(super) fn with_capacity(bytes: usize) -> Self {
        Self(Vec::with_capacity(bytes))
    }

    /// Appends a byte string without validating it.
    #[inline]
    pub(super) fn add(&mut self, text: &[u8]) -> ArenaSlice {
        let offset = self.0.len() as u32;
        self.0.extend_from_slice(text);
        ArenaSlice {
            offset,
            len: text.len() as u32,
        }
    }

    /// Validates a string as UTF-8 and appends it.
    #[inline]
    pub(super) fn add_utf8(&mut self, text: &[u8]) -> Result<ArenaSlice, ProtobufError> {
        if fast_path::is_utf8(text) {
            Ok(self.add(text))
        } else {
            Err(ProtobufError::NotUtf8(1))
        }
    }

    /// Validates and appends a string, unless it was added recently. In that case, returns the existing slice, which is
    /// already known to be valid UTF-8.
    #[inline]
    pub(super) fn add_deduplicated(
        &mut self,
        recent: &mut RecentStringCache,
        text: &[u8],
    ) -> Result<ArenaSlice, ProtobufError> {
        let Some(slot) = recent.0.get_mut(RecentStringCache::slot(text)) else {
            return self.add_utf8(text);
        };
        let start = slot.offset as usize;
        let end = slot.offset as usize + slot.len as usize;
        if slot.len as usize != text.len() || !self.0.get(start..end).is_some_and(|cached| bytes_equal(cached, text)) {
            *slot = self.add_utf8(text)?;
        }
        Ok(*slot)
    }

    /// Returns the arena's bytes without spare capacity.
    pub(super) fn finish(mut self) -> Vec<u8> {
        self.0.shrink_to_fit();
        self.0
    }
}

const RECENT_CACHE_SLOTS: usize = 32;

/// A direct-mapped cache of the most recent strings of a column. Within one request, few columns have more repeated
/// values than the cache has slots.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RecentStringCache([ArenaSlice; RECENT_CACHE_SLOTS]);

impl RecentStringCache {
    /// Returns the cache slot of a string, computed from its length and its first and last bytes.
    #[inline]
    fn slot(text: &[u8]) -> usize {
        let (first, last) = match (text.first_chunk::<8>(), text.last_chunk::<8>()) {
            (Some(first), Some(last)) => (u64::from_le_bytes(*first), u64::from_le_bytes(*last)),
            _ => match (text.first_chunk::<4>(), text.last_chunk::<4>()) {
                (Some(first), Some(last)) => (
                    u64::from(u32::from_le_bytes(*first)),
                    u64::from(u32::from_le_bytes(*last)),
                ),
                _ => (text.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)), 0),
            },
        };
        let mixed = (first ^ last.rotate_left(23) ^ text.len() as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (mixed >> 59) as usize % RECENT_CACHE_SLOTS
    }
}

/// Compares two byte strings. Avoids a call to `memcmp` for strings of up to 32 bytes, which covers nearly all of them.
#[inline]
pub(crate) fn bytes_equal(a: &[u8], b: &[u8]) -> bool {
    fn ends_equal<const N: usize>(a: &[u8], b: &[u8]) -> bool {
        a.first_chunk::<N>() == b.first_chunk::<N>() && a.last_chunk::<N>() == b.last_chunk::<N>()
    }
    a.len() == b.len()
        && match a.len() {
            0..4 => a.iter().eq(b),
            4..8 => ends_equal::<4>(a, b),
            8..16 => ends_equal::<8>(a, b),
            16..=32 => ends_equal::<16>(a, b),
            _ => a == b,
        }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn bytes_equal_matches_slice_equality(a in prop::collection::vec(0u8..2, 0..40), b in prop::collection::vec(0u8..2, 0..40)) {
            prop_assert_eq!(bytes_equal(&a, &b), a == b);
            prop_assert!(bytes_equal(&a, &a.clone()));
        }
    }

    #[test]
    fn repeated_string_is_stored_once() {
        let mut arena = StringArena::default();
        let mut recent = RecentStringCache::default();
        let mut add = |text: &[u8]| arena.add_deduplicated(&mut recent, text).unwrap();
        let texts: [&[u8]; 4] = [b"GET", b"", b"/users/{id}", b"POST /users/{id}"];
        let first = texts.map(&mut add);
        assert_eq!(texts.map(&mut add), first);
        assert_eq!(
            arena.add_deduplicated(&mut recent, b"GE\xff"),
            Err(ProtobufError::NotUtf8(1))
        );
        let all = arena.finish();
        assert_eq!(all, b"GET/users/{id}POST /users/{id}");
        let text = |slice: ArenaSlice| &all[slice.offset as usize..][..slice.len as usize];
        assert_eq!(first.map(text), texts);
    }
}
