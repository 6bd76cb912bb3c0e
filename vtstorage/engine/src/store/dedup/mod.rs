//! Deduplication on write. It keeps one record of each span visible, so that queries do not have to check for
//! duplicates. When a batch arrives, the other records of its duplicate candidates are looked up (`find`), and the rule
//! in `common_model::span::dedup` decides which record stays. The others are *superseded*: queries skip their rows from
//! then on. If no single record is complete, the merged span is stored next to the batch.
//!
//! Records from different epochs are compared only if those epochs are always read, moved and dropped together
//! (`policy::epoch_groups`). The span is then stored under the earliest of them. As a result, replicas hold the same
//! data regardless of arrival order, and a span never leaves an epoch in which a reader or a repair has seen it.

mod epochs;
mod find;
mod stored;

use crate::store::blocks::BlockSet;
use crate::store::control::context::StoreContext;
use crate::store::control::epoch_groups::EpochGroupControl;
use crate::store::disk::{families, keys};
use crate::store::memory::heads::{DedupOutcome, HeadManager};
use crate::store::memory::recent::DuplicateCandidates;
use crate::store::memory::view::HeadBatch;
use crate::store::span_codec::SpanCodec;
use common_model::erasure::TombstoneSet;
use common_model::ids::Epoch;
use common_model::otlp::encode::protobuf;
use common_model::span::Span;
use common_model::span::dedup::{DedupMode, MergedSpan, find_duplicates, merge_records};
use common_model::time::UnixNanos;
pub(super) use find::{FoundRecords, RecordLookup};
use std::collections::BTreeMap;
use std::sync::Arc;
pub(crate) use stored::DuplicateCandidate;
use vtstorage_disk::error::StorageError;

/// Number of candidates checked at a time. Their records are held in memory as owned spans.
const CANDIDATES_PER_LOOKUP: usize = 4_096;

/// Decides which records an arriving batch supersedes, and logs the spans that it merges.
#[derive(Debug)]
pub(crate) struct SpanDeduplicator {
    context: Arc<StoreContext>,
    heads: Arc<HeadManager>,
    blocks: Arc<BlockSet>,
    codec: Arc<SpanCodec>,
    epoch_groups: EpochGroupControl,
}

impl SpanDeduplicator {
    pub(crate) fn new(
        context: Arc<StoreContext>,
        heads: Arc<HeadManager>,
        blocks: Arc<BlockSet>,
        codec: Arc<SpanCodec>,
    ) -> Self {
        Self {
            epoch_groups: EpochGroupControl::default(),
            context,
            heads,
            blocks,
            codec,
        }
    }

    /// Determines which rows are superseded by the arrival of a batch that is not in a head yet. If the lookup fails,
    /// no rows are superseded: counting a span twice is better than rejecting it.
    pub(crate) fn deduplicate_batch(
        &self,
        incoming: &HeadBatch,
        candidates: &DuplicateCandidates,
        dedup_mode: DedupMode,
    ) -> DedupOutcome {
        self.context.counters.repeat_lookups.add(candidates.spans.len() as u64);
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
            let search = RecordLookup::new(&self.blocks, &view, tenant, only_epoch, chunk);
            let mut found = search.find_duplicates(incoming, candidates.any_recent)?;
            found.retain(|record, stored_in| groups.may_join(record, stored_in, epoch));
            for indices in find_duplicates(&found.records, dedup_mode) {
                if let Some((epoch, span)) = supersede(&found, indices, &mut outcome) {
                    merged.entry(epoch).or_default().push(span);
                }
            }
        }
        for (epoch, spans) in merged {
            let batch = self.codec.decode(tenant, epoch, protobuf(&spans))?;
            outcome.joined.push(HeadBatch::new(batch));
        }
        Ok(outcome)
    }

    /// Logs merged spans before their records are superseded: a flush or a merge may drop those records at once, and a
    /// replay could then not merge them again. If the WAL write fails, all records stay visible. The batch itself is
    /// already logged, so its sender must not get an error.
    pub(crate) fn log_dedup_outcome(
        &self,
        mut outcome: DedupOutcome,
        tombstones: &TombstoneSet,
        now: UnixNanos,
    ) -> DedupOutcome {
        for merged in &mut outcome.joined {
            match self.log_merged_spans(merged, tombstones, now) {
                Ok(bytes) => outcome.wal_bytes += bytes,
                Err(error) => {
                    tracing::warn!(
                        %error,
                        "cannot merge the parts of spans that arrived in several parts; each part counts as a span"
                    );
                    return DedupOutcome::default();
                }
            }
        }
        self.context.counters.repeated_spans.add(outcome.duplicates);
        outcome
    }

    /// Writes merged spans to the WAL. Returns the size of the record in bytes.
    pub(crate) fn log_merged_spans(
        &self,
        merged: &mut HeadBatch,
        tombstones: &TombstoneSet,
        now: UnixNanos,
    ) -> Result<u64, StorageError> {
        // Merged spans contain data from stored records, which an erasure pass may not have reached yet.
        if let Some(filtered) = self.codec.filter_erased(&merged.batch, tombstones)? {
            *merged = HeadBatch::new(filtered);
        }
        let record = self.codec.encode_derived_record(&merged.batch, now)?;
        let key = keys::sequence(self.heads.next_sequence());
        self.context.rocks.put(families::WAL, key, &record)?;
        Ok(record.len() as u64)
    }
}

/// Sorts epochs by the arrival of their spans. In a reopened partition, the downsampled variant is the older one.
fn arrival_order(epoch: Epoch) -> (Epoch, bool) {
    (epoch.placement_epoch(), !epoch.is_downsampled())
}

/// Supersedes all records of one span, except a complete one that is stored under their earliest epoch. If there is no
/// such record, returns the span to store in their place, and that epoch.
fn supersede(found: &FoundRecords, mut indices: Vec<usize>, outcome: &mut DedupOutcome) -> Option<(Epoch, Span)> {
    let epoch_at = |index: usize| found.epochs.get(index).copied();
    // Among equal records, `join` keeps the first.
    indices.sort_by_key(|index| epoch_at(*index).map(arrival_order));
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
    for index in indices {
        outcome.supersede(found.rows.get(index)?.clone(), found.records.get(index)?.start.day());
    }
    replacement.map(|span| (earliest, span))
}
