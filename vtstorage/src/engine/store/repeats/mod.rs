//! Keeps one record of each span in sight, so that no query has to look for repeats. When a batch arrives, the other records of its
//! suspects are looked for (`find`), and the rule in `common::span::repeats` says which of them stays. The others are *superseded*:
//! their rows are left out from then on. Where no record says all, the joined span is stored beside the batch.
//!
//! Records of different epochs are compared where the epochs are always read, moved and dropped together (`policy::epoch_groups`).
//! The span then lies under the earliest of them. So replicas hold the same whatever the order of arrival, and a span never leaves
//! an epoch in which a reader or a repair has seen it.

mod epochs;
mod find;

use crate::engine::error::StorageError;
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::heads::Settled;
use crate::engine::store::memory::recent::Suspects;
use crate::engine::store::memory::view::HeadBatch;
use common::ids::Epoch;
use common::otlp::encode::protobuf;
use common::span::Span;
use common::span::repeats::{Joined, Sameness, join, repeats};
pub(super) use find::{Found, Search};
use std::collections::BTreeMap;

/// So many suspects are looked at together: their records are in memory as owned spans.
const AT_A_TIME: usize = 4_096;

impl StoreInner {
    /// Which rows give way to others once a batch is there, which is in no head yet. If that cannot be told, none does: to count a
    /// span twice is better than to refuse it.
    pub(crate) fn settle(&self, arrived: &HeadBatch, suspects: &Suspects, sameness: Sameness) -> Settled {
        self.counters.repeat_lookups.add(suspects.spans.len() as u64);
        self.try_to_settle(arrived, suspects, sameness).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot check some spans for duplicates; any duplicates will count twice");
            Settled::default()
        })
    }

    fn try_to_settle(
        &self,
        arrived: &HeadBatch,
        suspects: &Suspects,
        sameness: Sameness,
    ) -> Result<Settled, StorageError> {
        let view = self.heads.view();
        let groups = self.epoch_groups.active();
        let tenant = arrived.batch.tenant;
        let epoch = arrived.batch.epoch;
        // A copy must hold what its source holds, epoch by epoch.
        let only_epoch = (sameness == Sameness::Identical).then_some(epoch);
        let mut settled = Settled::default();
        let mut joined: BTreeMap<Epoch, Vec<Span>> = BTreeMap::new();
        let all: Vec<_> = suspects.spans.iter().collect();
        for some in all.chunks(AT_A_TIME) {
            let search = Search::new(self, &view, tenant, only_epoch, some);
            let mut found = search.records(arrived, suspects.are_recent)?;
            found.retain(|record, stored_in| groups.may_join(record, stored_in, epoch));
            for places in repeats(&found.records, sameness) {
                if let Some((epoch, span)) = supersede(&found, places, &mut settled) {
                    joined.entry(epoch).or_default().push(span);
                }
            }
        }
        for (epoch, spans) in joined {
            let batch = self.decode(tenant, epoch, protobuf(&spans))?;
            settled.joined.push(HeadBatch::new(batch));
        }
        Ok(settled)
    }
}

/// Supersedes the records of one span, except one that says all and lies under their earliest epoch. Without such a record,
/// returns the span that has to be stored in their place, with that epoch.
fn supersede(found: &Found, mut places: Vec<usize>, settled: &mut Settled) -> Option<(Epoch, Span)> {
    let epoch_at = |place: usize| found.epochs.get(place).copied();
    // Of equal records, `join` keeps the first.
    places.sort_by_key(|place| epoch_at(*place));
    let earliest = epoch_at(*places.first()?)?;
    settled.repeats += places.len() as u64 - 1;
    let replacement = match join(&found.records, &places)? {
        Joined::Record(stays) if epoch_at(stays) == Some(earliest) => {
            places.retain(|place| *place != stays);
            None
        }
        Joined::Record(complete) => Some(found.records.get(complete)?.clone()),
        Joined::New(span) => Some(*span),
    };
    let rows = places.iter().filter_map(|place| found.rows.get(*place));
    settled.superseded.extend(rows.cloned());
    replacement.map(|span| (earliest, span))
}
