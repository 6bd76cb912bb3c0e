//! Measures the stored size of streams and of individual strings.

use super::PageReader;
use crate::block::CachePolicy;
use crate::codec::strings::strip_recipes_tag;
use crate::codec::{StreamSegments, StringStream, pool};
use common_plan::schedule::maybe_yield;
use vtstorage_disk::error::StorageError;

impl PageReader<'_> {
    /// Returns the bytes of a stream that are stored in chunks. The header has no chunk lengths, so the chunks are
    /// read, but not decoded.
    pub(in crate::block) fn chunk_bytes(&self, stream: &StreamSegments) -> Result<usize, StorageError> {
        let block = self.block;
        let mut bytes = stream.shared_bytes();
        for chunk in stream.dedicated_chunks() {
            maybe_yield()?;
            bytes += block
                .chunks
                .chunk(block.day, block.id, chunk, CachePolicy::NoFill)?
                .len();
        }
        Ok(bytes)
    }

    /// Divides the `stored_bytes` of a stream among its strings. Each page is divided in proportion to string length.
    /// The remaining bytes are in the text pool, and are divided in proportion to what each string added to the pool.
    pub(in crate::block) fn string_sizes(
        &mut self,
        stream: &StringStream,
        stored_bytes: u32,
    ) -> Result<Vec<f64>, StorageError> {
        let pool = self.block.header.pool.as_ref();
        let start = pool.map_or(0, |pool| pool.stream_offset(stream.segments.stream));
        let mut sizes = Vec::with_capacity(stream.count as usize);
        let mut pool_contributions = Vec::new();
        let mut end = start;
        self.for_each_page(&stream.segments, stream.count, |_, page, count| {
            maybe_yield()?;
            let recipes = strip_recipes_tag(page);
            let texts = stream.decode(recipes.unwrap_or(page), count)?;
            for (index, recipe) in (sizes.len()..).zip(texts.iter()).take_while(|_| recipes.is_some()) {
                let pool_end = pool::max_referenced_offset(recipe).unwrap_or_default().max(end);
                pool_contributions.push((index, pool_end - std::mem::replace(&mut end, pool_end)));
            }
            // Each string also takes one byte for its length.
            let lengths = || texts.iter().map(|text| (text.len() + 1) as f64);
            let scale = page.len() as f64 / lengths().sum::<f64>();
            sizes.extend(lengths().map(|length| length * scale));
            Ok(())
        })?;
        let scale = (f64::from(stored_bytes) - sizes.iter().sum::<f64>()).max(0.0) / (end - start).max(1) as f64;
        for (index, bytes) in pool_contributions {
            if let Some(size) = sizes.get_mut(index) {
                *size += bytes as f64 * scale;
            }
        }
        Ok(sizes)
    }
}
