//! Limits the memory that queries keep alive. A query reads the heads as they were when it began, so a flush does not
//! free them until it ends. Under heavy ingestion, each long query would keep other heads.

use super::view::HeadList;
use common_plan::contract::QueryContext;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use vtstorage_format::batch::SpanBatch;

/// A query that reads less is never stopped, so that a small tenant does not pay for a busy one.
const MIN_STOPPED_BYTES: usize = 1 << 20;

/// Even a short query can overlap one flush.
const TOLERATED_FLUSHES: u64 = 1;

const STOP_REASON: &str = "long queries keep too many recent spans in memory; see --memory.allowedBytes";

/// The queries that read heads.
#[derive(Debug, Default)]
pub(crate) struct HeadReaders(Mutex<HeadReadersState>);

#[derive(Debug, Default)]
struct HeadReadersState {
    readers: HashMap<u64, HeadReader>,
    next_id: u64,
    flushes: u64,
    /// The batches of flushed heads that may still be in use.
    flushed: Vec<Weak<SpanBatch>>,
}

#[derive(Debug)]
struct HeadReader {
    context: QueryContext,
    /// The number of flushes before it began. Readers with the same number read mostly the same batches.
    earlier_flushes: u64,
}

/// Keeps a query registered until it is dropped.
#[derive(Debug)]
pub(crate) struct HeadReaderGuard {
    readers: Arc<HeadReaders>,
    id: u64,
}

impl HeadReaders {
    /// Registers a query that reads `bytes` of heads, unless that is too little to matter.
    pub(crate) fn register(self: &Arc<Self>, context: &QueryContext, bytes: usize) -> Option<HeadReaderGuard> {
        if bytes < MIN_STOPPED_BYTES {
            return None;
        }
        let mut state = self.0.lock();
        let id = state.next_id;
        state.next_id += 1;
        let reader = HeadReader {
            context: context.clone(),
            earlier_flushes: state.flushes,
        };
        state.readers.insert(id, reader);
        Some(HeadReaderGuard {
            readers: self.clone(),
            id,
        })
    }

    /// Records that `head` is in blocks now.
    pub(crate) fn record_flush(&self, head: &HeadList) {
        let mut state = self.0.lock();
        state.flushes += 1;
        state.flushed.retain(|batch| batch.strong_count() > 0);
        state
            .flushed
            .extend(head.iter().map(|head| Arc::downgrade(&head.batch)));
    }

    /// Stops the queries that keep flushed heads. The oldest one continues, so that long queries still make progress,
    /// and so do those that share its heads.
    pub(crate) fn stop_long_readers(&self) {
        let state = self.0.lock();
        let running = || state.readers.values().filter(|reader| reader.context.check().is_ok());
        let Some(oldest) = running().min_by_key(|reader| (reader.context.started(), reader.earlier_flushes)) else {
            return;
        };
        for reader in running() {
            let is_long = state.flushes - reader.earlier_flushes > TOLERATED_FLUSHES;
            // In vtsingle, the plans of one request have the same start. A storage node sees separate queries.
            let is_oldest = reader.context.started() == oldest.context.started();
            if is_long && !is_oldest && reader.earlier_flushes != oldest.earlier_flushes {
                reader.context.stop_for_overload(STOP_REASON);
            }
        }
    }

    /// Returns the memory of flushed heads that is not freed yet.
    pub(crate) fn retained_bytes(&self) -> usize {
        let retained: Vec<_> = self.0.lock().flushed.iter().filter_map(Weak::upgrade).collect();
        retained.iter().map(|batch| batch.memory_bytes()).sum()
    }
}

impl Drop for HeadReaderGuard {
    fn drop(&mut self) {
        self.readers.0.lock().readers.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_plan::contract::QueryError;

    #[test]
    fn memory_pressure_stops_only_long_queries_that_keep_heads_of_their_own() {
        let readers = Arc::new(HeadReaders::default());
        let begin = |bytes| {
            let context = QueryContext::unlimited();
            let guard = readers.register(&context, bytes);
            (context, guard)
        };
        let flush = || readers.record_flush(&HeadList::default());
        let oldest = begin(MIN_STOPPED_BYTES);
        let with_same_heads = begin(MIN_STOPPED_BYTES);
        flush();
        let long = begin(MIN_STOPPED_BYTES);
        let small = begin(MIN_STOPPED_BYTES - 1);
        let (finished, _) = begin(MIN_STOPPED_BYTES);
        flush();
        flush();
        assert!(long.0.check().is_ok(), "there is enough memory");

        let short = begin(MIN_STOPPED_BYTES);
        flush();
        readers.stop_long_readers();
        assert!(matches!(long.0.check(), Err(QueryError::Overloaded(_))));
        for context in [&oldest.0, &with_same_heads.0, &small.0, &finished, &short.0] {
            assert!(context.check().is_ok());
        }
    }
}
