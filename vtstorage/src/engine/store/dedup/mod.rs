//! Deduplication on write. It keeps one record of each span visible, so that queries do not have to check for
//! duplicates. When a batch arrives, the other records of its duplicate candidates are looked up (`find`), and the rule
//! in `common::span::dedup` decides which record stays. The others are *superseded*: queries skip their rows from then
//! on. If no single record is complete, the merged span is stored next to the batch.
//!
//! Records from different epochs are compared only if those epochs are always read, moved and dropped together
//! (`policy::epoch_groups`). The span is then stored under the earliest of them. As a result, replicas hold the same
//! data regardless of arrival order, and a span never leaves an epoch in which a reader or a repair has seen it.

mod epochs;
mod find;

use crate::engine::error::StorageError;
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::heads::DedupOutcome;
use crate::engine::store::memory::recent::DuplicateCandidates;
use crate::engine::store::memory::view::HeadBatch;
use common::ids::Epoch;
use common::otlp::encode::protobuf;
use common::span::Span;
use common::span::dedup::{DedupMode, MergedSpan, find_duplicates, merge_records};
pub(super) use find::{FoundRecords, RecordLookup};
use std::collections::BTreeMap;

/// Number of candidates checked at a time. Their records are held in memory as owned spans.
const CANDIDATES_PER_LOOKUP: usize = 4_096;

impl StoreInner {
    /// Determines which rows are superseded by the arrival of a batch that is not in a head yet. If the lookup fails,
    /// no rows are superseded: counting a span twice is better than rejecting it.
    pub(crate) fn deduplicate_batch(
        &self,
        incoming: &HeadBatch,
        candidates: &DuplicateCandidates,
        dedup_mode: DedupMode,
    ) -> DedupOutcome {
        self.counters.repeat_lookups.add(candidates.spans.len() as u64);
        self.try_deduplicate_batch(incoming, candidates, dedup_mode)
            .unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot check some spans for duplicates; any duplicates will count twice");
                DedupOutcome::default()
            })
    }

    fn try_deduplicate_batch(
        &self,
        incoming: &HeadBatch,
        candidates: &DuplicateCandidates,
        dedup_mode: DedupMode,
    ) -> Result<DedupOutcome, StorageError> {
        let view = self.heads.view();
        let groups = self.epoch_groups.active();
        let tenant = incoming.batch.tenant;
        let epoch = incoming.batch.epoch;
        // Data copied from another replica must match its source epoch by epoch.
        let only_epoch = (dedup_mode == DedupMode::Identical).then_some(epoch);
        let mut outcome = DedupOutcome::default();
        let mut merged: BTreeMap<Epoch, Vec<Span>> = BTreeMap::new();
        let candidate_spans: Vec<_> = candidates.spans.iter().collect();
        for chunk in candidate_spans.chunks(CANDIDATES_PER_LOOKUP) {
            let search = RecordLookup::new(self, &view, tenant, only_epoch, chunk);
            let mut found = search.find_duplicates(incoming, candidates.any_recent)?;
            found.retain(|record, stored_in| groups.may_join(record, stored_in, epoch));
            for indices in find_duplicates(&found.records, dedup_mode) {
                if let Some((epoch, span)) = supersede(&found, indices, &mut outcome) {
                    merged.entry(epoch).or_default().push(span);
                }
            }
        }
        for (epoch, spans) in merged {
            let batch = self.decode(tenant, epoch, protobuf(&spans))?;
            outcome.joined.push(HeadBatch::new(batch));
        }
        Ok(outcome)
    }
}

/// Supersedes all records of one span, except a complete one that is stored under their earliest epoch. If there is no
/// such record, returns the span to store in their place, and that epoch.
fn supersede(found: &FoundRecords, mut indices: Vec<usize>, outcome: &mut DedupOutcome) -> Option<(Epoch, Span)> {
    let epoch_at = |index: usize| found.epochs.get(index).copied();
    // Among equal records, `join` keeps the first.
    indices.sort_by_key(|index| epoch_at(*index));
    let earliest = epoch_at(*indices.first()?)?;
    outcome.duplicates += indices.len() as u64 - 1;
    let replacement = match merge_records(&found.records, &indices)? {
        MergedSpan::Record(survivor) if epoch_at(survivor) == Some(earliest) => {
            indices.retain(|index| *index != survivor);
            None
        }
        MergedSpan::Record(complete) => Some(found.records.get(complete)?.clone()),
        MergedSpan::New(span) => Some(*span),
    };
    let rows = indices.iter().filter_map(|index| found.rows.get(*index));
    outcome.superseded.extend(rows.cloned());
    replacement.map(|span| (earliest, span))
}
