//! Finds stored rows that have the same trace id and span id, and has the store join those that are the same span.

use super::scan::{ScanSource, StepScanner};
use crate::leaf::Leaf;
use crate::store::{DuplicateCandidate, StepFilter};
use common_cluster::{DownsamplingState, VerificationFindings};
use common_model::date::Date;
use common_model::ids::Epoch;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::WriteError;
use std::collections::BTreeMap;
use vtstorage_disk::error::StorageError;

/// Where duplicates are expected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DuplicateSearch {
    /// Between this or a later epoch and any earlier one. Only the times at which both have spans are read.
    FromEpoch(Epoch),
    /// Also within an epoch, where deduplication on arrival may have failed to read a block.
    Everywhere,
}

impl Leaf<'_> {
    pub(crate) async fn merge_duplicates(
        self,
        filter: StepFilter,
        search: DuplicateSearch,
    ) -> Result<VerificationFindings, WriteError> {
        let ranges = match search {
            DuplicateSearch::FromEpoch(epoch) => {
                let scanner = StepScanner::readable(self, &filter);
                shared_times(&scanner, &filter, epoch, &self.0.downsampling())
            }
            DuplicateSearch::Everywhere => vec![filter.starts],
        };
        let mut findings = VerificationFindings::default();
        for range in ranges {
            let mut remaining = Some(range);
            while let Some(starts) = remaining {
                let extent = filter.extent.clone();
                let (end, candidates) = self.find_candidates(StepFilter { extent, starts }).await?;
                if !candidates.is_empty() && self.0.spare_bytes() == 0 {
                    return Err(WriteError::Unavailable(
                        "there is no disk space to merge duplicate spans".into(),
                    ));
                }
                findings.add(&self.0.merge_candidates(&candidates, &filter.extent).await?);
                remaining = starts.after(end);
            }
        }
        Ok(findings)
    }

    /// Returns the rows with repeated ids among the earliest rows of a step, sorted, and the last start that it covers.
    async fn find_candidates(self, mut step: StepFilter) -> Result<(UnixNanos, Vec<DuplicateCandidate>), StorageError> {
        let scanner = StepScanner::readable(self, &step);
        let memory = &self.0.replication_memory;
        let max_rows = memory.max_values::<(u64, DuplicateCandidate)>();
        let downsampling = self.0.downsampling();
        let find = move || {
            let mut rows = scanner.collect_earliest(&mut step, max_rows, |step, source, rows| {
                scanner.visit(step, source, |span, _| {
                    let row = DuplicateCandidate {
                        tenant: span.tenant,
                        trace: span.trace,
                        span: span.span,
                        start: span.start,
                    };
                    let is_compared = is_compared(&downsampling, UnixNanos(span.start).day(), span.is_downsampled);
                    rows.extend(is_compared.then_some((span.start, row)));
                })
            })?;
            rows.sort_unstable_by_key(|(_, row)| *row);
            let by_ids = rows.chunk_by(|(_, a), (_, b)| (a.tenant, a.trace, a.span) == (b.tenant, b.trace, b.span));
            let repeated = by_ids.filter(|rows| rows.len() > 1).flatten();
            Ok((step.starts.end, repeated.map(|(_, row)| *row).collect()))
        };
        memory.run(find).await
    }
}

/// False for the rows of a downsampled variant, unless its partition was reopened. They are copies of merged rows.
fn is_compared(downsampling: &DownsamplingState, day: Date, is_downsampled: bool) -> bool {
    !is_downsampled || downsampling.reopened.contains_key(&day)
}

/// Returns the disjoint ranges of start times in which an epoch from `first_epoch` on and an earlier one both have spans.
fn shared_times(
    scanner: &StepScanner,
    filter: &StepFilter,
    first_epoch: Epoch,
    downsampling: &DownsamplingState,
) -> Vec<TimeRange> {
    let mut bounds: BTreeMap<Date, BTreeMap<Epoch, (u64, u64)>> = BTreeMap::new();
    for source in scanner.sources(filter) {
        let (epoch, first, last) = match source {
            ScanSource::Head(head) => (head.batch.epoch, head.min_start, head.max_start),
            ScanSource::Block(block) => (block.epoch(), block.summary.min_start, block.summary.max_start),
        };
        let first = UnixNanos(first).max(filter.starts.start);
        let last = UnixNanos(last).min(filter.starts.end);
        let days = first.day().through(last.day());
        for day in days.filter(|day| is_compared(downsampling, *day, epoch.is_downsampled())) {
            let epochs = bounds.entry(day).or_default();
            let known = epochs.entry(epoch.placement_epoch()).or_insert((u64::MAX, 0));
            *known = (
                known.0.min(first.max(day.start()).0),
                known.1.max(last.min(day.end()).0),
            );
        }
    }
    let mut ranges = Vec::new();
    for epochs in bounds.into_values() {
        let mut earlier = (u64::MAX, 0);
        for (epoch, (first, last)) in epochs {
            let shared = TimeRange::new(UnixNanos(first.max(earlier.0)), UnixNanos(last.min(earlier.1)));
            if epoch >= first_epoch && !shared.is_empty() {
                ranges.push(shared);
            }
            earlier = (first.min(earlier.0), last.max(earlier.1));
        }
    }
    TimeRange::disjoint_union(ranges)
}
