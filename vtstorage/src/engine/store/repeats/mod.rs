//! Keeps one record of each span in sight, so that no query has to look for repeats. When a batch arrives, the other records of its
//! suspects are looked for (`find`), and the rule in `common::span::repeats` says which of them stays. The others are *superseded*:
//! their rows are left out from then on. Where no record says all, the joined span is stored beside the batch.
//!
//! Only records of one epoch are compared. Other nodes may be asked about another epoch, and all replicas of an epoch must hold the
//! same.

mod find;

use crate::engine::error::StorageError;
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::heads::Settled;
use crate::engine::store::memory::recent::Suspects;
use crate::engine::store::memory::view::HeadBatch;
use common::otlp::encode::protobuf;
use common::span::repeats::{Joined, Sameness, join, repeats};
pub(super) use find::{Found, Search};

/// So many suspects are looked at together: their records are in memory as owned spans.
const AT_A_TIME: usize = 4_096;

impl StoreInner {
    /// Which rows give way to others once a batch is there, which is in no head yet. If that cannot be told, none does: to count a
    /// span twice is better than to refuse it.
    pub(crate) fn settle(&self, arrived: &HeadBatch, suspects: &Suspects, sameness: Sameness) -> Settled {
        self.counters.repeat_lookups.add(suspects.spans.len() as u64);
        self.try_to_settle(arrived, suspects, sameness).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot tell whether some spans are stored already; if they are, they count twice");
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
        let (mut settled, mut joined) = (Settled::default(), Vec::new());
        let all: Vec<_> = suspects.spans.iter().collect();
        for some in all.chunks(AT_A_TIME) {
            let search = Search::new(self, &view, arrived.batch.tenant, Some(arrived.batch.epoch), some);
            let found = search.records(arrived, suspects.are_recent)?;
            for mut places in repeats(&found.records, sameness) {
                settled.repeats += places.len() as u64 - 1;
                match join(&found.records, &places) {
                    Some(Joined::Record(stays)) => places.retain(|place| *place != stays),
                    Some(Joined::New(span)) => joined.push(*span),
                    None => continue,
                }
                let rows = places.iter().filter_map(|place| found.rows.get(*place));
                settled.superseded.extend(rows.cloned());
            }
        }
        if !joined.is_empty() {
            let batch = self.decode(arrived.batch.tenant, arrived.batch.epoch, protobuf(&joined))?;
            settled.joined = Some(HeadBatch::new(batch));
        }
        Ok(settled)
    }
}
