//! Evaluates filters on blocks as a query does that has their group filter.

use super::TENANT;
use crate::leaf::filter::{RowFilter, TokenCondition};
use vtstorage_format::block::group_filter::{EncodedGroupFilter, GroupFilterBuilder, Token};
use vtstorage_format::block::{Block, CachePolicy};

/// Blocks with their group filter.
pub(crate) struct FilteredGroup<'b> {
    blocks: Vec<&'b Block>,
    encoded: EncodedGroupFilter,
}

impl<'b> FilteredGroup<'b> {
    pub(crate) fn new(blocks: Vec<&'b Block>) -> Self {
        let mut builder = GroupFilterBuilder::default();
        for block in &blocks {
            builder.add_block(block.id, &block.tokens().unwrap()).unwrap();
        }
        let encoded = builder.finish(0);
        Self { blocks, encoded }
    }

    /// Returns the matching rows of the block at `position`, without reading what the group filter rules out.
    pub(crate) fn select(&self, filter: &RowFilter, position: usize) -> Vec<u32> {
        let EncodedGroupFilter { filter: group, shards } = &self.encoded;
        let lookup = |token: Token| group.lookup(token, |shard| Ok(shards[shard as usize].clone())).unwrap();
        let rules_out = |condition: &TokenCondition| condition.matching_blocks(group, lookup) & (1 << position) == 0;
        if TokenCondition::new(filter).as_ref().is_some_and(rules_out) {
            return Vec::new();
        }
        let mut rows = self.blocks[position].rows(CachePolicy::Fill);
        for (text, condition) in TokenCondition::for_fixed_field_searches(filter) {
            if rules_out(&condition) {
                rows.rule_out_text(text);
            }
        }
        let found = filter.select(&mut rows, TENANT, &[]).unwrap();
        found.map_or_else(Vec::new, |rows| rows.iter().collect())
    }
}
