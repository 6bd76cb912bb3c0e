//! Carries rollups over to new blocks that have the same counted rows as the blocks that they replace: after a merge
//! within a rollup, or after slots that it did not count were dropped. Only the list of blocks in its header changes.
//!
//! Correctness does not depend on this. A rollup that is not carried over, for example after a crash, refers to blocks
//! that no longer exist, and is rebuilt.

use super::{Rollup, RollupIndex, RollupStore};
use crate::store::disk::directory::file_error;
use common_cluster::SlotSet;
use common_model::date::Date;
use common_model::ids::{Epoch, TenantId};
use std::collections::{BTreeSet, HashMap};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, BlockLocation, StoredBlock};
use vtstorage_format::rollup::{BlockVersion, RollupHeader, RollupScope, RollupTier, VersionSet, encode_header};
use vtstorage_format::rows::DedupRevision;
use xxhash_rust::xxh3::xxh3_64;

/// Number of replacements that are remembered for queries and builds that began before them. A replacement takes tens
/// of milliseconds, so this covers about a round of the background job.
const MAX_RECENT_REPLACEMENTS: usize = 1_024;

/// An input or output of a replacement.
#[derive(Debug)]
struct ReplacedBlock {
    id: BlockId,
    version: BlockVersion,
    tenants: Vec<TenantId>,
}

impl ReplacedBlock {
    fn new(block: &StoredBlock, visible_rows: &[u64]) -> Self {
        Self {
            id: block.id,
            version: BlockVersion::new(block, visible_rows),
            tenants: block.summary.tenants.to_vec(),
        }
    }
}

/// Blocks that were replaced with others that have the same visible rows, except in `dropped_slots`.
#[derive(Debug)]
pub(super) struct BlockReplacement {
    inputs: Vec<ReplacedBlock>,
    outputs: Vec<ReplacedBlock>,
    dropped_slots: SlotSet,
    /// The newest block in which any of the rows first appeared.
    origin: BlockId,
    /// The rollups that were carried over, as they were before.
    earlier_rollups: Vec<Arc<Rollup>>,
}

impl BlockReplacement {
    /// Returns `scope` in terms of the outputs. Returns `None` if it is unaffected, or does not hold for them.
    fn apply_to(&self, scope: &RollupScope) -> Option<RollupScope> {
        // A higher tier is cheap to merge again, whereas its header would be rewritten for every block.
        if scope.tier != RollupTier::Base {
            return None;
        }
        let versions = |blocks: &[ReplacedBlock]| -> Vec<BlockVersion> {
            let with_tenant = blocks.iter().filter(|block| block.tenants.contains(&scope.tenant));
            with_tenant.map(|block| block.version).collect()
        };
        let inputs = versions(&self.inputs);
        let count_in = |blocks: &VersionSet| {
            inputs
                .iter()
                .filter(|input| blocks.keys().contains(input.key()))
                .count()
        };
        let counted = count_in(&scope.blocks);
        let partners = scope.context.as_ref().map_or(0, |context| count_in(&context.partners));
        let gains_rows = 0 < counted && counted < inputs.len();
        if counted + partners == 0 || gains_rows || self.drops_rows_of(scope) {
            return None;
        }
        let mut scope = scope.clone();
        let blocks = if counted > 0 {
            &mut scope.blocks
        } else {
            &mut scope.context.as_mut()?.partners
        };
        inputs.into_iter().for_each(|input| blocks.remove(input));
        versions(&self.outputs)
            .into_iter()
            .for_each(|output| blocks.insert(output));
        (!scope.blocks.keys().is_empty()).then_some(scope)
    }

    fn drops_rows_of(&self, scope: &RollupScope) -> bool {
        match &scope.slots {
            Some(counted) => !counted.intersection(&self.dropped_slots).is_empty(),
            None => !self.dropped_slots.is_empty(),
        }
    }
}

impl RollupIndex {
    /// Returns a rollup as it was before recent replacements, newest first. An older view has the blocks of one of them.
    pub(crate) fn earlier_versions(&self, number: u64) -> impl Iterator<Item = &Arc<Rollup>> {
        let newest_first = self.replacements.iter().rev();
        let rollups = newest_first.flat_map(|replacement| &replacement.earlier_rollups);
        rollups.filter(move |rollup| rollup.number == number)
    }

    /// Returns the newest block in which any row of `block` first appeared, as far as that is known.
    pub(crate) fn origin(&self, block: BlockId) -> BlockId {
        let mut newest_first = self.replacements.iter().rev();
        let found = newest_first.find(|replacement| replacement.outputs.iter().any(|output| output.id == block));
        found.map_or(block, |replacement| replacement.origin)
    }
}

impl RollupStore {
    /// Records that `outputs` have exactly the visible rows of `inputs`, except for rows in `dropped_slots`. Call this
    /// before queries see the outputs, so that every view finds its version of a rollup.
    pub(crate) fn carry_over(&self, inputs: &[&StoredBlock], outputs: &[&StoredBlock], dropped_slots: SlotSet) {
        let input = |block: &&StoredBlock| {
            let superseded = block.superseded.as_of(DedupRevision::LATEST, block.summary.rows);
            let visible = superseded.map(|rows| rows.complement());
            ReplacedBlock::new(block, visible.as_ref().map_or(&[], |rows| rows.words()))
        };
        let _writer = self.writer.lock();
        let index = self.index();
        let origins = inputs.iter().map(|block| index.origin(block.id));
        let mut replacement = BlockReplacement {
            inputs: inputs.iter().map(input).collect(),
            // A row that was superseded since the inputs were read is superseded in an output too. That output then
            // does not match this version, and the rollup is not used.
            outputs: outputs.iter().map(|block| ReplacedBlock::new(block, &[])).collect(),
            dropped_slots,
            origin: origins.max().unwrap_or_default(),
            earlier_rollups: Vec::new(),
        };
        let tenants: BTreeSet<&TenantId> = inputs.iter().flat_map(|block| block.summary.tenants.iter()).collect();
        let mut carried = Vec::new();
        for rollup in tenants.into_iter().flat_map(|tenant| index.of_tenant(*tenant)) {
            if let Some(scope) = replacement.apply_to(&rollup.scope) {
                carried.push(self.with_scope(rollup, scope));
                replacement.earlier_rollups.push(rollup.clone());
            }
        }
        // Otherwise the update would copy the index.
        drop(index);
        self.update_index(|index| {
            for rollup in carried {
                index.insert(rollup.into());
            }
            if !replacement.dropped_slots.is_empty() {
                index.last_discard = Some(Instant::now());
            }
            if index.replacements.len() == MAX_RECENT_REPLACEMENTS {
                index.replacements.pop_front();
            }
            index.replacements.push_back(replacement.into());
        });
    }

    /// Carries a new rollup over the replacements that happened while it was built.
    pub(super) fn catch_up(&self, mut rollup: Rollup) -> Rollup {
        for replacement in &self.index().replacements {
            if let Some(scope) = replacement.apply_to(&rollup.scope) {
                rollup = self.with_scope(&rollup, scope);
            }
        }
        rollup
    }

    /// Returns the rollup with another scope, and writes that to its file.
    fn with_scope(&self, rollup: &Rollup, scope: RollupScope) -> Rollup {
        let header = RollupHeader {
            scope,
            contents: rollup.contents.clone(),
        };
        let bytes = self.overwrite_header(rollup, &header).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot update a rollup; it will be rebuilt after the next start");
            rollup.bytes
        });
        Rollup {
            scope: header.scope,
            contents: header.contents,
            number: rollup.number,
            header_offset: rollup.header_offset,
            bytes,
        }
    }

    /// Returns the new size of the file. Only startup reads the header, and it detects a torn write by the checksum.
    fn overwrite_header(&self, rollup: &Rollup, header: &RollupHeader) -> Result<u64, StorageError> {
        let encoded = encode_header(header, rollup.header_offset)?;
        let bytes = rollup.header_offset + encoded.len() as u64;
        let path = self.path(rollup);
        let written = File::options().write(true).open(&path).and_then(|file| {
            file.write_all_at(&encoded, rollup.header_offset)?;
            file.set_len(bytes)
        });
        written.map_err(|error| file_error(&path, &error))?;
        Ok(bytes)
    }

    /// Returns a number for each block of a partition that may be merged only with blocks of the same number, because
    /// these are in the same rollups.
    ///
    /// This applies to a cluster's ended epochs, where rebalancing leaves many small blocks at once. In the current
    /// epoch, merges affect only the newest rollups, and must keep up with flushes.
    pub(crate) fn merge_groups(&self, day: Date) -> HashMap<BlockId, u64> {
        let current_epoch = Epoch(self.current_epoch.load(Ordering::Relaxed));
        let index = self.index();
        let mut groups: HashMap<BlockId, u64> = HashMap::new();
        for rollup in index.all() {
            let scope = &rollup.scope;
            let is_history = scope.slots.is_some() && scope.epoch.placement_epoch() < current_epoch;
            let is_carried_over = scope.tier == RollupTier::Base && rollup.contents.is_some();
            if !is_history || !is_carried_over || scope.starts.start.day() != day {
                continue;
            }
            for (_, location) in scope.blocks.keys().iter() {
                if let BlockLocation::Local(id) = location {
                    *groups.entry(id).or_default() ^= xxh3_64(&rollup.number.to_le_bytes());
                }
            }
        }
        groups
    }
}
