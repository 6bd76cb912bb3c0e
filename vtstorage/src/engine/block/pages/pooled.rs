//! Pages of texts, with the long ones put together from the block's pool.

use super::Pages;
use crate::engine::codec::texts::{MAX_PAGE, recipes_of};
use crate::engine::codec::{TextStream, pool};
use crate::engine::error::StorageError;
use crate::engine::rows::Texts;

impl Pages<'_> {
    /// Decodes a page that should hold `count` texts.
    pub(super) fn decode_texts(
        &mut self,
        stream: &TextStream,
        page: &[u8],
        count: usize,
    ) -> Result<Texts, StorageError> {
        let Some(page) = recipes_of(page) else {
            return stream.decode(page, count, &mut self.unpacker);
        };
        let corrupt = |why| StorageError::corrupt("page of strings", why);
        let block = self.block;
        let pieces = block.header.pool.as_ref().map(|pool| &pool.pieces);
        // A pool that is made of itself would be read for ever.
        let pieces = pieces.filter(|pieces| pieces.segments.stream != stream.segments.stream);
        let pieces = pieces.ok_or_else(|| corrupt("pooled strings without a pool"))?;
        let recipes = stream.decode(page, count, &mut self.unpacker)?;
        let (mut texts, mut ends) = (Vec::new(), Vec::with_capacity(count));
        for recipe in recipes.iter() {
            pool::follow(recipe, MAX_PAGE, &mut texts, |piece, bytes, out| {
                let copy = |piece: &[u8]| out.extend_from_slice(piece.get(bytes.clone()).unwrap_or_default());
                self.each_text(pieces, piece..piece.saturating_add(1), copy)
            })?;
            ends.push(texts.len() as u32);
        }
        // Caches count what is used.
        texts.shrink_to_fit();
        Texts::from_parts(texts, ends).ok_or_else(|| corrupt("inconsistent lengths"))
    }
}
