//! Merges valid rollups into one whose scope is the union of theirs.

use super::budget;
use super::surroundings::surroundings;
use super::validity::{BlockResolver, block_versions, valid_rollups};
use crate::leaf::query::LeafQuery;
use crate::store::{BuildTicket, Rollup, RollupStore};
use metrics::counter;
use std::collections::BTreeSet;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, StoredBlock};
use vtstorage_format::rollup::{
    MergeLimits, RollupCorrection, RollupKind, RollupScope, RollupTier, TraceContext, merge_rollups, write_empty,
};

pub(super) struct RollupMerge {
    pub(super) store: Arc<RollupStore>,
    pub(super) ticket: BuildTicket,
    pub(super) kind: RollupKind,
    pub(super) tier: RollupTier,
    /// The numbers of rollups of one partition and epoch. They have contents, and no block in common.
    pub(super) inputs: BTreeSet<u64>,
}

impl RollupMerge {
    pub(super) fn run(self, query: &LeafQuery) -> Result<(), StorageError> {
        let mut inputs = valid_rollups(query, &self.store, self.kind)?;
        inputs.retain(|rollup| self.inputs.contains(&rollup.number));
        // A correction applies to a whole rollup, so all inputs must have seen the same blocks.
        let checked_before = self.store.index().checked_before;
        let is_checked = |context: &TraceContext| context.first_unseen_block <= checked_before;
        inputs.retain(|rollup| rollup.scope.context.as_ref().is_none_or(is_checked));
        // If an input has changed since the search, the next round decides again.
        if inputs.len() < self.inputs.len() {
            return Ok(());
        }
        let Some((scope, blocks)) = merged_scope(query, &inputs, self.tier, checked_before) else {
            return Ok(());
        };
        match self.write(query, &inputs, scope, &blocks) {
            // Rebuilding them is the only way to get past a damaged one.
            Err(error) if error.is_corruption() => self.store.remove(&self.inputs),
            outcome => outcome,
        }
    }

    fn write(
        &self,
        query: &LeafQuery,
        inputs: &[Arc<Rollup>],
        scope: RollupScope,
        blocks: &[Arc<StoredBlock>],
    ) -> Result<(), StorageError> {
        let mut files = Vec::with_capacity(inputs.len());
        for rollup in inputs {
            let Some(contents) = &rollup.contents else {
                return Ok(());
            };
            files.push((self.store.open_file(rollup)?, contents));
        }
        let config = &self.store.config;
        let mut file_bytes = budget::rollup_bytes(query, config, &scope, blocks);
        if self.tier == RollupTier::Base && self.kind == RollupKind::Spans {
            // The result replaces the inputs, so it may take their space. Those of the other kinds each had its budget.
            let input_bytes: u64 = inputs.iter().map(|rollup| rollup.bytes).sum();
            file_bytes = file_bytes.max(budget::max_file_bytes(query).min(input_bytes as usize));
        }
        let limits = MergeLimits {
            series: config.rollups_max_series,
            file_bytes,
            level_memory_bytes: query.context.memory_limit() / 2,
        };
        let (mut header, mut file) = merge_rollups(&files, &RollupCorrection::default(), scope, limits)?;
        if header.contents.is_none() && self.tier == RollupTier::Base {
            // In a higher tier, the empty result prevents another attempt without replacing the inputs.
            let tier = RollupTier::Group;
            (header, file) = write_empty(RollupScope { tier, ..header.scope })?;
        }
        counter!("vt_rollup_merges_total").increment(1);
        self.store.publish(self.ticket, header, &file)
    }
}

/// Returns a scope that is valid only as long as those of all inputs are, and its blocks.
fn merged_scope(
    query: &LeafQuery,
    inputs: &[Arc<Rollup>],
    tier: RollupTier,
    checked_before: BlockId,
) -> Option<(RollupScope, Vec<Arc<StoredBlock>>)> {
    let resolver = BlockResolver::new(query);
    let mut scope = inputs.first()?.scope.clone();
    scope.tier = tier;
    let mut blocks = Vec::new();
    let mut partners = Vec::new();
    for Rollup { scope: input, .. } in inputs.iter().map(Arc::as_ref) {
        scope.starts = scope.starts.hull(input.starts);
        blocks.extend(resolver.find_all(&input.blocks)?);
        if let Some(context) = &input.context {
            partners.extend(resolver.find_all(&context.partners)?);
        }
    }
    scope.blocks = block_versions(query, &blocks);
    if let Some(mut context) = scope.context.take() {
        partners.retain(|partner| !scope.blocks.keys().contains((partner.day, partner.location)));
        context.partners = block_versions(query, &partners);
        context.first_unseen_block = checked_before;
        context.surroundings = surroundings(query, &scope, &partners);
        context.has_endless_trace = inputs.iter().any(|input| input.scope.has_endless_trace());
        scope.context = Some(context);
    }
    Some((scope, blocks))
}
