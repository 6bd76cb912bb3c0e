//! Joins records of a span that are all stored already. They could not be joined on arrival if their epochs then
//! belonged to different history entries.

use super::{FoundRecords, RecordLookup, SpanDeduplicator, arrival_order};
use crate::store::memory::heads::DedupOutcome;
use crate::store::memory::recent::{CandidateStarts, SpanKey};
use crate::store::memory::view::HeadBatch;
use common_cluster::{Extent, Slot, VerificationFindings};
use common_model::erasure::TombstoneSet;
use common_model::ids::{Epoch, SpanId, TenantId, TraceId};
use common_model::otlp::encode::protobuf;
use common_model::span::Span;
use common_model::span::dedup::{DedupMode, MergedSpan, find_duplicates, merge_records};
use std::collections::BTreeMap;
use vtstorage_disk::error::StorageError;

/// A row whose ids may also be those of another row.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct DuplicateCandidate {
    pub(crate) tenant: TenantId,
    pub(crate) trace: TraceId,
    pub(crate) span: SpanId,
    pub(crate) start: u64,
}

impl SpanDeduplicator {
    /// Logs one span in place of the records that each of the `candidates` has within a history entry. They must be of
    /// one tenant. Call this within `HeadManager::apply_dedup`.
    ///
    /// The span is logged even if one of its records is complete. Otherwise no replay of the WAL would supersede the
    /// others again.
    pub(crate) fn join_stored(
        &self,
        candidates: &[DuplicateCandidate],
        extent: &Extent,
        tombstones: &TombstoneSet,
        findings: &mut VerificationFindings,
    ) -> Result<DedupOutcome, StorageError> {
        let mut outcome = DedupOutcome::default();
        let Some(tenant) = candidates.first().map(|candidate| candidate.tenant) else {
            return Ok(outcome);
        };
        let slot_for = |span: &Span| Slot::for_trace(span.trace_id, extent.slots);
        let mut found = self.find_candidates(tenant, candidates)?;
        let groups = self.epoch_groups.active();
        found.retain(|span, epoch| {
            groups.is_verified(span.start.day(), epoch) && extent.slots_at(epoch).contains(slot_for(span))
        });

        let may_join = |a: &usize, b: &usize| groups.may_join(&found.records[*a], found.epochs[*a], found.epochs[*b]);
        let mut merged: BTreeMap<Epoch, Vec<Span>> = BTreeMap::new();
        for mut indices in find_duplicates(&found.records, DedupMode::Complete) {
            indices.sort_by_key(|index| arrival_order(found.epochs[*index]));
            if indices.chunk_by(may_join).count() > 1 {
                findings.split_duplicates.insert(slot_for(&found.records[indices[0]]));
            }
            for joinable in indices.chunk_by(may_join).filter(|joinable| joinable.len() > 1) {
                let span = match merge_records(&found.records, joinable) {
                    Some(MergedSpan::Record(index)) => found.records[index].clone(),
                    Some(MergedSpan::New(span)) => *span,
                    None => continue,
                };
                merged.entry(found.epochs[joinable[0]]).or_default().push(span);
                for &index in joinable {
                    outcome.supersede(found.rows[index].clone(), found.records[index].start.day());
                }
                findings.merged_spans += joinable.len() as u64 - 1;
            }
        }
        for (epoch, spans) in merged {
            let mut joined = HeadBatch::new(self.codec.decode(tenant, epoch, protobuf(&spans))?);
            outcome.wal_bytes += self.log_merged_spans(&mut joined, tombstones, self.context.now())?;
            outcome.joined.push(joined);
        }
        Ok(outcome)
    }

    fn find_candidates(
        &self,
        tenant: TenantId,
        candidates: &[DuplicateCandidate],
    ) -> Result<FoundRecords, StorageError> {
        let mut starts: BTreeMap<SpanKey, CandidateStarts> = BTreeMap::new();
        for candidate in candidates {
            starts
                .entry((candidate.trace.hash(), candidate.span))
                .or_default()
                .insert(candidate.start);
        }
        let view = self.heads.view();
        let wanted = Vec::from_iter(&starts);
        let traces = candidates.iter().map(|candidate| candidate.trace);
        RecordLookup::new(&self.blocks, &view, tenant, None, &wanted).find_stored(traces)
    }
}
