//! How many bytes streams and their single texts take as they are stored.

use super::Pages;
use crate::engine::block::Caching;
use crate::engine::codec::texts::recipes_of;
use crate::engine::codec::{Segments, TextStream, pool};
use crate::engine::error::StorageError;
use common::schedule::give_way;

impl Pages<'_> {
    /// The bytes of a stream that lie in chunks. The header does not say how long a chunk is: they are read, and not decoded.
    pub(in crate::engine::block) fn chunk_bytes(&self, stream: &Segments) -> Result<usize, StorageError> {
        let block = self.block;
        let mut bytes = stream.shared_bytes();
        for chunk in stream.own_chunks() {
            give_way()?;
            bytes += block.chunks.chunk(block.day, block.id, chunk, Caching::Skip)?.len();
        }
        Ok(bytes)
    }

    /// What each text takes of the `stored` bytes of its stream. A page is divided by the lengths of its texts. The rest is in the pool,
    /// and is divided by how much each has brought there.
    pub(in crate::engine::block) fn text_sizes(
        &mut self,
        stream: &TextStream,
        stored: u32,
    ) -> Result<Vec<f64>, StorageError> {
        let pool = self.block.header.pool.as_ref();
        let start = pool.map_or(0, |pool| pool.start_of(stream.segments.stream));
        let (mut sizes, mut brought, mut end) = (Vec::with_capacity(stream.count as usize), Vec::new(), start);
        self.each_page(&stream.segments, stream.count, |pages, page, count| {
            give_way()?;
            let recipes = recipes_of(page);
            let texts = stream.decode(recipes.unwrap_or(page), count, &mut pages.unpacker)?;
            for (place, recipe) in (sizes.len()..).zip(texts.iter()).take_while(|_| recipes.is_some()) {
                let reach = pool::reach(recipe).unwrap_or_default().max(end);
                brought.push((place, reach - std::mem::replace(&mut end, reach)));
            }
            // Each also takes a byte for its length.
            let lengths = || texts.iter().map(|text| (text.len() + 1) as f64);
            let each = page.len() as f64 / lengths().sum::<f64>();
            sizes.extend(lengths().map(|length| length * each));
            Ok(())
        })?;
        let each = (f64::from(stored) - sizes.iter().sum::<f64>()).max(0.0) / (end - start).max(1) as f64;
        for (place, bytes) in brought {
            if let Some(size) = sizes.get_mut(place) {
                *size += bytes as f64 * each;
            }
        }
        Ok(sizes)
    }
}
