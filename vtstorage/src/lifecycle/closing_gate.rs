//! Decides whether there is a reason to make old partitions read-only ("close" them).
//!
//! Read-only partitions reject spans, so a store without old spans closes nothing, and historical data can still be
//! imported. Every node checks its own disk and proposes the closing itself, because the leader may hold none of the
//! old spans.

use common_model::date::Date;
use common_model::time::UnixNanos;
use std::time::Duration;
use tokio::time::Instant;
use vtstorage_engine::store::Engine;

/// An import counts as finished when it has added no span for this long.
const IMPORT_IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Delays closing partitions until they have spans and no import is running. Tiering and downsampling each have one.
#[derive(Default)]
pub(super) struct ClosingGate {
    /// Set when no spans were due. Spans that appear before the boundary moves come from an import.
    watched: Option<WatchedRange>,
}

struct WatchedRange {
    due_before: Date,
    spans: u64,
    changed_at: Instant,
}

impl ClosingGate {
    /// True if this node has spans before `due_before`, and these are not the beginning of a running import.
    pub(super) fn may_close(&mut self, engine: &Engine, due_before: Date) -> bool {
        self.observe(due_before, count_spans_before(engine, due_before), Instant::now())
    }

    fn observe(&mut self, due_before: Date, spans: u64, now: Instant) -> bool {
        // The boundary moves every midnight, so a steady trickle of late spans delays the closing by a day at most.
        let watched = self.watched.as_ref().filter(|watched| watched.due_before == due_before);
        match watched {
            None if spans > 0 => true,
            Some(watched) if watched.spans == spans => spans > 0 && now - watched.changed_at >= IMPORT_IDLE_TIMEOUT,
            _ => {
                self.watched = Some(WatchedRange {
                    due_before,
                    spans,
                    changed_at: now,
                });
                false
            }
        }
    }
}

fn count_spans_before(engine: &Engine, day: Date) -> u64 {
    let view = engine.stored_view();
    let partitions = view.partitions().filter(|partition| partition.day < day);
    let blocks = partitions.flat_map(|partition| &partition.blocks);
    let in_blocks: u64 = blocks.map(|block| u64::from(block.summary.rows)).sum();
    let heads = view.batches().filter(|head| UnixNanos(head.min_start).day() < day);
    let rows = heads.flat_map(|head| &head.batch.rows);
    in_blocks + rows.filter(|row| UnixNanos(row.start).day() < day).count() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    const DUE_BEFORE: Date = Date(20_000);

    #[test]
    fn partitions_that_become_due_are_closed_immediately() {
        let now = Instant::now();
        assert!(ClosingGate::default().observe(DUE_BEFORE, 5, now));
        let mut gate = ClosingGate::default();
        assert!(!gate.observe(DUE_BEFORE, 0, now));
        assert!(!gate.observe(DUE_BEFORE, 0, now + 2 * IMPORT_IDLE_TIMEOUT));
        assert!(gate.observe(DUE_BEFORE + 1, 5, now + 2 * IMPORT_IDLE_TIMEOUT));
    }

    #[test]
    fn the_first_spans_of_an_import_do_not_close_its_partitions() {
        let start = Instant::now();
        let mut gate = ClosingGate::default();
        assert!(!gate.observe(DUE_BEFORE, 0, start));
        for request in 1..=3 {
            assert!(!gate.observe(DUE_BEFORE, request.into(), start + request * IMPORT_IDLE_TIMEOUT));
        }
        assert!(!gate.observe(DUE_BEFORE, 3, start + 3 * IMPORT_IDLE_TIMEOUT + IMPORT_IDLE_TIMEOUT / 2));
        assert!(gate.observe(DUE_BEFORE, 3, start + 4 * IMPORT_IDLE_TIMEOUT));
    }
}
