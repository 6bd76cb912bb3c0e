//! Rules out cold blocks through the group filters in the indexes of their objects. It makes no request: without a copy
//! of the index, a block may match, and opening it downloads the index for the other blocks.

use super::caches::OpenObject;
use super::objects::BlockInObject;
use super::requests::QueryDownloader;
use crate::format::{ObjectFilter, decode_filters};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_engine::leaf::filter::TokenCondition;
use vtstorage_format::block::BlockId;
use vtstorage_format::block::group_filter::BlockMask;

/// The results for one query.
#[derive(Default)]
pub(super) struct ColdFilterProbe(Mutex<Option<ProbeState>>);

struct ProbeState {
    condition: Arc<TokenCondition>,
    /// By the first block of an object: the positions of its blocks that cannot match, in ascending order.
    ruled_out: HashMap<BlockId, Vec<u64>>,
}

impl ColdFilterProbe {
    /// Returns false only if the block lacks the tokens of `condition`.
    pub(super) fn may_match(
        &self,
        downloader: &QueryDownloader,
        block: BlockInObject<'_>,
        condition: &Arc<TokenCondition>,
    ) -> bool {
        let mut state = self.0.lock();
        state.take_if(|state| !Arc::ptr_eq(&state.condition, condition));
        let state = state.get_or_insert_with(|| ProbeState {
            condition: condition.clone(),
            ruled_out: HashMap::new(),
        });
        state.may_match(downloader, block)
    }

    /// True if the condition that the query has used so far rules out the block.
    pub(super) fn is_skipped(&self, downloader: &QueryDownloader, block: BlockInObject<'_>) -> bool {
        let mut state = self.0.lock();
        state.as_mut().is_some_and(|state| !state.may_match(downloader, block))
    }
}

impl ProbeState {
    fn may_match(&mut self, downloader: &QueryDownloader, block: BlockInObject<'_>) -> bool {
        let first = block.object.first_block_id;
        if !self.ruled_out.contains_key(&first)
            && let Some(positions) = rule_out(downloader, block.object, &self.condition)
        {
            self.ruled_out.insert(first, positions);
        }
        let ruled_out = self.ruled_out.get(&first);
        ruled_out.is_none_or(|positions| positions.binary_search(&(block.id.0 - first.0)).is_err())
    }
}

/// Returns `None` if the object's filters are not available.
fn rule_out(downloader: &QueryDownloader, object: &OpenObject, condition: &TokenCondition) -> Option<Vec<u64>> {
    let trailer = downloader.cached_index_range(object, object.entry.filter_trailer()?)?;
    let directory = downloader.cached_piece(object, object.entry.filter_directory(&trailer)?)?;
    let mut ruled_out = Vec::new();
    for ObjectFilter { filter, shards } in decode_filters(&directory) {
        let read_shard = |shard: u32| {
            let piece = shards.get(shard as usize);
            let bytes = piece.and_then(|piece| downloader.cached_piece(object, *piece));
            bytes
                .map(Vec::from)
                .ok_or_else(|| StorageError::corrupt("group filter", "a shard is missing"))
        };
        let lookup = |token| filter.lookup(token, read_shard).unwrap_or(BlockMask::MAX);
        let matching = condition.matching_blocks(&filter, lookup);
        let blocks = filter.blocks.iter().enumerate();
        ruled_out.extend(
            blocks
                .filter(|(bit, _)| matching >> bit & 1 == 0)
                .map(|(_, block)| block.0),
        );
    }
    Some(ruled_out)
}
