//! Hashes what the calls of a rollup depend on besides the rows of its blocks and partners, and besides new blocks.

use crate::leaf::fragments::with_margin;
use crate::leaf::query::LeafQuery;
use common_model::ids::Epoch;
use std::collections::BTreeSet;
use std::sync::Arc;
use vtstorage_format::block::StoredBlock;
use vtstorage_format::rollup::RollupScope;
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(super) fn surroundings(query: &LeafQuery, scope: &RollupScope, partners: &[Arc<StoredBlock>]) -> u64 {
    hidden_slots(query, scope, partners).wrapping_add(adjacent_cold_runs(query, scope))
}

/// During rebalancing, a node may be queried for only some epochs of a slot. Returns a hash of the rollup's slots that
/// the query does not see in the epochs of its `partners`. It is 0 if the query sees them all.
fn hidden_slots(query: &LeafQuery, scope: &RollupScope, partners: &[Arc<StoredBlock>]) -> u64 {
    let mut epochs: BTreeSet<Epoch> = partners.iter().map(|block| block.epoch()).collect();
    epochs.remove(&scope.epoch);
    let hash = |epoch: Epoch| {
        let counted = scope.slots.clone().or_else(|| query.slots_at(scope.epoch))?;
        let hidden = counted.without(&query.slots_at(epoch)?);
        (!hidden.is_empty()).then(|| xxh3_64_with_seed(&hidden.to_bytes(), epoch.0.into()))
    };
    epochs.into_iter().filter_map(hash).fold(0, u64::wrapping_add)
}

/// An import into a reopened partition adds spans without a new local block. Returns a hash of the runs in object
/// storage of the adjacent partition, if the rollup is close to midnight.
fn adjacent_cold_runs(query: &LeafQuery, scope: &RollupScope) -> u64 {
    let near = query.view.partitions_within(with_margin(scope.starts));
    let others = near.filter(|partition| partition.day != scope.starts.start.day());
    let totals = others.flat_map(|partition| partition.blocks.of_tenant(query.tenant()));
    let runs: BTreeSet<u64> = totals.filter_map(|total| total.cold_run).collect();
    runs.into_iter().fold(0, u64::wrapping_add)
}
