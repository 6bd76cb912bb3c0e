//! Decodes string pages, reassembling long strings from the block's text pool.

use super::PageReader;
use crate::codec::strings::{MAX_PAGE_BYTES, strip_recipes_tag};
use crate::codec::{StringStream, pool};
use crate::rows::StringList;
use vtstorage_disk::error::StorageError;

impl PageReader<'_> {
    /// Decodes a page that is expected to hold `count` strings.
    pub(super) fn decode_strings(
        &mut self,
        stream: &StringStream,
        page: &[u8],
        count: usize,
    ) -> Result<StringList, StorageError> {
        let Some(page) = strip_recipes_tag(page) else {
            return stream.decode(page, count);
        };
        let corrupt = |reason| StorageError::corrupt("page of strings", reason);
        let block = self.block;
        let pieces = block.header.pool.as_ref().map(|pool| &pool.pieces);
        // A pool that refers to itself would recurse forever.
        let pieces = pieces.filter(|pieces| pieces.segments.stream != stream.segments.stream);
        let pieces = pieces.ok_or_else(|| corrupt("pooled strings without a pool"))?;
        let recipes = stream.decode(page, count)?;
        let mut texts = Vec::new();
        let mut ends = Vec::with_capacity(count);
        for recipe in recipes.iter() {
            pool::expand_recipe(recipe, MAX_PAGE_BYTES, &mut texts, |piece, bytes, out| {
                let copy = |piece: &[u8]| out.extend_from_slice(piece.get(bytes.clone()).unwrap_or_default());
                self.for_each_string(pieces, piece..piece.saturating_add(1), copy)
            })?;
            ends.push(texts.len() as u32);
        }
        // Caches account for the length, so release the spare capacity.
        texts.shrink_to_fit();
        StringList::from_parts(texts, ends).ok_or_else(|| corrupt("inconsistent lengths"))
    }
}
