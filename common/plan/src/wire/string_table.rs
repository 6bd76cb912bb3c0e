//! A string table, so that each distinct string is sent only once.

use super::cursor::{SpanDecodeError, WireCursor, put_varint};
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use rapidhash::v3::rapidhash_v3;
use std::string::FromUtf8Error;
use std::sync::Arc;

/// Collects the distinct strings of a result and assigns ids to them. They are validated as UTF-8 all at once at the
/// end.
pub(super) struct StringTableWriter<'t> {
    strings: Vec<&'t [u8]>,
    ids: HashTable<(u64, u32)>,
    /// A cache of recent strings and their ids, indexed by memory address, because most repeats come from the same
    /// address.
    recent: [Option<(&'t [u8], u32)>; RECENT_CACHE_SLOTS],
}

const RECENT_CACHE_SLOTS: usize = 256;

impl Default for StringTableWriter<'_> {
    fn default() -> Self {
        Self {
            strings: Vec::new(),
            ids: HashTable::new(),
            recent: [None; RECENT_CACHE_SLOTS],
        }
    }
}

impl<'t> StringTableWriter<'t> {
    /// Returns the id of a string, adding it if it is new.
    pub(super) fn intern(&mut self, text: &'t [u8]) -> u64 {
        let address = text.as_ptr().addr() as u64;
        let slot = address.wrapping_mul(0x9e37_79b9_7f4a_7c15) as usize >> (usize::BITS - RECENT_CACHE_SLOTS.ilog2());
        if let Some(Some((cached, id))) = self.recent.get(slot)
            && std::ptr::eq(*cached, text)
        {
            return (*id).into();
        }
        let id = self.intern_by_content(text);
        if let Some(recent) = self.recent.get_mut(slot) {
            *recent = Some((text, id));
        }
        id.into()
    }

    fn intern_by_content(&mut self, text: &'t [u8]) -> u32 {
        let hash = rapidhash_v3(text);
        let Self { strings, ids, .. } = self;
        let same = |(entry_hash, id): &(u64, u32)| *entry_hash == hash && strings.get(*id as usize) == Some(&text);
        match ids.entry(hash, same, |(entry_hash, _)| *entry_hash) {
            Entry::Occupied(entry) => entry.get().1,
            Entry::Vacant(entry) => {
                let id = u32::try_from(strings.len()).unwrap_or(u32::MAX);
                entry.insert((hash, id));
                strings.push(text);
                id
            }
        }
    }

    /// Returns the concatenated strings and their encoded lengths.
    ///
    /// # Errors
    /// Fails if they are not UTF-8.
    pub(super) fn finish(self) -> Result<(String, Vec<u8>), FromUtf8Error> {
        let mut lengths = Vec::with_capacity(self.strings.len() + self.strings.len() / 8);
        for text in &self.strings {
            put_varint(&mut lengths, text.len() as u64);
        }
        Ok((String::from_utf8(self.strings.concat())?, lengths))
    }
}

/// The strings of a received result. Each is allocated once and then shared.
pub(super) struct WireStringTable {
    strings: Vec<Arc<str>>,
    empty: Arc<str>,
}

impl WireStringTable {
    /// Decodes the output of [`StringTableWriter::finish`].
    pub(super) fn new(concatenated: &str, lengths: &[u8]) -> Result<Self, SpanDecodeError> {
        let mut rest = concatenated;
        let mut lengths = WireCursor::new(lengths);
        let mut strings = Vec::with_capacity(lengths.remaining());
        while !lengths.is_empty() {
            let length = usize::try_from(lengths.read_varint()?).map_err(|_| SpanDecodeError::Truncated)?;
            let (text, tail) = rest.split_at_checked(length).ok_or(SpanDecodeError::Truncated)?;
            strings.push(Arc::from(text));
            rest = tail;
        }
        match rest {
            "" => Ok(Self {
                strings,
                empty: Arc::default(),
            }),
            _ => Err(SpanDecodeError::TrailingBytes),
        }
    }

    /// Reads a string id from `row` and returns that string.
    #[inline]
    pub(super) fn read(&self, row: &mut WireCursor<'_>) -> Result<Arc<str>, SpanDecodeError> {
        let id = usize::try_from(row.read_varint()?).map_err(|_| SpanDecodeError::InvalidReference)?;
        self.strings.get(id).cloned().ok_or(SpanDecodeError::InvalidReference)
    }

    /// Reads a string id that is offset by one. Returns `None` for 0.
    pub(super) fn read_optional(&self, row: &mut WireCursor<'_>) -> Result<Option<Arc<str>>, SpanDecodeError> {
        let Some(id) = row.read_varint()?.checked_sub(1) else {
            return Ok(None);
        };
        let id = usize::try_from(id).map_err(|_| SpanDecodeError::InvalidReference)?;
        self.strings
            .get(id)
            .cloned()
            .map(Some)
            .ok_or(SpanDecodeError::InvalidReference)
    }

    pub(super) fn empty(&self) -> Arc<str> {
        self.empty.clone()
    }
}
