//! Applies the corrections that [late spans](super::late_spans) make to rollups of calls.

use super::late_spans::{LateChange, LateEffect, LateSpans, late_effects};
use super::surroundings::surroundings;
use super::validity::{BlockResolver, block_versions, valid_rollups};
use crate::leaf::CorruptionFlag;
use crate::leaf::query::LeafQuery;
use crate::store::{BuildTicket, Rollup, RollupStore};
use metrics::counter;
use std::collections::BTreeSet;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::BlockId;
use vtstorage_format::rollup::{
    MergeLimits, RollupCorrection, RollupHeader, RollupKind, RollupScope, TraceContext, merge_rollups,
};

/// Returns the header and the bytes of `rollup` after a correction, with another scope.
pub(super) fn corrected_rollup(
    query: &LeafQuery,
    store: &RollupStore,
    rollup: &Rollup,
    correction: &RollupCorrection,
    scope: RollupScope,
) -> Result<(RollupHeader, Vec<u8>), StorageError> {
    let mut inputs = Vec::new();
    if let Some(contents) = &rollup.contents {
        inputs.push((store.open_file(rollup)?, contents));
    }
    let limits = MergeLimits {
        series: store.config.rollups_max_series,
        // The result has only the levels of its input, and should keep all of them.
        file_bytes: usize::MAX,
        level_memory_bytes: query.context.memory_limit() / 2,
    };
    merge_rollups(&inputs, correction, scope, limits)
}

/// Brings a tenant's rollups of calls up to date with the blocks before `first_unseen_block`.
pub(super) struct CorrectionPass {
    pub(super) store: Arc<RollupStore>,
    pub(super) ticket: BuildTicket,
    pub(super) first_unseen_block: BlockId,
}

impl CorrectionPass {
    /// Afterward, every valid rollup that these blocks change is replaced or deleted.
    pub(super) fn run(&self, query: &LeafQuery, corruption: &CorruptionFlag) -> Result<(), StorageError> {
        let mut checked = BTreeSet::new();
        // Deleting the last rollup of some slots can make those of overlapping slots valid, which are not checked yet.
        loop {
            let mut rollups = valid_rollups(query, &self.store, RollupKind::Calls)?;
            rollups.retain(|rollup| checked.insert(rollup.number));
            let changed = self.correct(query, &rollups, corruption)?;
            if changed.is_empty() {
                return Ok(());
            }
            self.store.remove(&changed)?;
        }
    }

    /// Publishes the corrected rollups. Returns the numbers of those to delete, including those whose replacement an
    /// erasure has canceled.
    fn correct(
        &self,
        query: &LeafQuery,
        rollups: &[Arc<Rollup>],
        corruption: &CorruptionFlag,
    ) -> Result<BTreeSet<u64>, StorageError> {
        let index = self.store.index();
        let late_spans = LateSpans::Before(self.first_unseen_block);
        let effects = late_effects(query, rollups.iter().map(Arc::as_ref).collect(), &index, late_spans)?;
        // The new blocks must not count as checked. The error may be temporary, and nothing else would check them again.
        if corruption.is_set() {
            return Err(StorageError::corrupt("block", "a rollup might lack its late spans"));
        }
        for rollup in rollups {
            let result = match effects.get(&rollup.number) {
                None => continue,
                Some(LateEffect::Outdated) => "outdated",
                Some(LateEffect::Corrected(change)) => match self.replace(query, rollup, change) {
                    Err(error) if error.is_corruption() => "outdated",
                    replaced => replaced.map(|()| "corrected")?,
                },
            };
            counter!("vt_rollup_corrections_total", "result" => result).increment(1);
        }
        Ok(effects.into_keys().collect())
    }

    fn replace(&self, query: &LeafQuery, rollup: &Rollup, change: &LateChange) -> Result<(), StorageError> {
        let resolver = BlockResolver::new(query);
        let mut scope = rollup.scope.clone();
        let known = (scope.context.as_ref()).and_then(|context| resolver.find_all(&context.partners));
        let Some(mut partners) = known else {
            // They were merged after the view was taken.
            return Ok(());
        };
        partners.extend_from_slice(&change.partners);
        partners.retain(|partner| !scope.blocks.keys().contains((partner.day, partner.location)));
        scope.context = Some(TraceContext {
            partners: block_versions(query, &partners),
            first_unseen_block: self.first_unseen_block,
            surroundings: surroundings(query, &scope, &partners),
            has_endless_trace: scope.has_endless_trace() || change.has_endless_trace,
        });
        let (header, file) = corrected_rollup(query, &self.store, rollup, &change.correction, scope)?;
        if header.contents.is_none() {
            return Ok(());
        }
        self.store.publish(self.ticket, header, &file)
    }
}
