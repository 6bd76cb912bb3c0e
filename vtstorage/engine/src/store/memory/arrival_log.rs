//! Remembers when the most recently received spans arrived, for live tailing. It has only their keys, which stay valid
//! when spans are flushed or merged, and find nothing once they are erased.

use common_model::ids::{SpanId, TenantId};
use common_plan::contract::ArrivalWindow;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};
use vtstorage_format::batch::SpanBatch;

/// The start time and the id of a span.
pub(crate) type ArrivalKey = (u64, SpanId);

/// Spans that are copied from another node are assumed to have arrived there at least this long ago. Otherwise every
/// rebalancing would end the live tails.
const MIN_COPY_AGE: Duration = Duration::from_secs(15);

#[derive(Clone, Debug)]
struct ArrivedBatch {
    time: Instant,
    tenant: TenantId,
    spans: Arc<[ArrivalKey]>,
}

impl ArrivedBatch {
    fn memory_bytes(&self) -> usize {
        2 * size_of::<Self>() + size_of_val(&*self.spans)
    }
}

#[derive(Debug)]
struct ArrivedBatches {
    /// Oldest first.
    batches: VecDeque<ArrivedBatch>,
    bytes: usize,
    /// Earlier arrivals may be missing.
    complete_since: Instant,
}

/// The batches that clients have sent since the store was opened, without the oldest ones if they exceed the limit.
#[derive(Debug)]
pub(crate) struct ArrivalLog {
    state: Mutex<ArrivedBatches>,
    max_bytes: usize,
}

impl ArrivalLog {
    pub(crate) fn new(max_bytes: usize) -> Self {
        let state = Mutex::new(ArrivedBatches {
            batches: VecDeque::new(),
            bytes: 0,
            complete_since: Instant::now(),
        });
        Self { state, max_bytes }
    }

    /// Call this once the batch is visible to queries.
    pub(crate) fn record(&self, batch: &SpanBatch) {
        let spans = batch.rows.iter().map(|row| (row.start, row.span_id)).collect();
        let mut state = self.state.lock();
        let arrived = ArrivedBatch {
            time: Instant::now(),
            tenant: batch.tenant,
            spans,
        };
        state.bytes += arrived.memory_bytes();
        state.batches.push_back(arrived);
        while state.bytes > self.max_bytes
            && let Some(oldest) = state.batches.pop_front()
        {
            state.bytes -= oldest.memory_bytes();
            state.complete_since = state.complete_since.max(oldest.time);
        }
    }

    /// Records that the store has received spans from another node, without their arrival times.
    pub(crate) fn record_copy(&self) {
        if let Some(latest_arrival) = Instant::now().checked_sub(MIN_COPY_AGE) {
            let mut state = self.state.lock();
            state.complete_since = state.complete_since.max(latest_arrival);
        }
    }

    /// Returns the sorted keys of a tenant's spans that arrived in `window` and whose start satisfies `is_wanted`, and
    /// whether the log covers the required part of the window.
    pub(crate) fn read(
        &self,
        tenant: TenantId,
        window: ArrivalWindow,
        is_wanted: impl Fn(u64) -> bool,
    ) -> (Vec<ArrivalKey>, bool) {
        let state = self.state.lock();
        let is_complete = state.complete_since <= window.required_since;
        let first = state.batches.partition_point(|batch| batch.time < window.since);
        let batches = state.batches.range(first..).filter(|batch| batch.tenant == tenant);
        let batches: Vec<_> = batches.cloned().collect();
        // Writers wait for the lock.
        drop(state);
        let keys = batches.iter().flat_map(|batch| batch.spans.iter().copied());
        let mut keys: Vec<_> = keys.filter(|(start, _)| is_wanted(*start)).collect();
        keys.sort_unstable();
        (keys, is_complete)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_incomplete_before_its_oldest_batch() {
        let is_complete = |log: &ArrivalLog, since| {
            let window = ArrivalWindow {
                since,
                required_since: since,
            };
            log.read(TenantId::default(), window, |_| true).1
        };
        let log = ArrivalLog::new(1_000);
        let opened = log.state.lock().complete_since;
        assert!(!is_complete(&log, opened - Duration::from_secs(1)));
        log.record(&SpanBatch::default());
        log.record_copy();
        assert!(is_complete(&log, opened));
        (0..1_000).for_each(|_| log.record(&SpanBatch::default()));
        assert!(log.state.lock().bytes <= 1_000);
        assert!(!is_complete(&log, opened));
        assert!(is_complete(&log, Instant::now()));
    }
}
