//! Modules for `#[serde(with)]` that encode a result's list of spans or traces as one [`SpanTable`].

use super::cursor::SpanDecodeError;
use super::owned_spans;
use super::span_reader::SpanTableReader;
use super::span_table::SpanTable;
use crate::query::RankedTrace;
use common_model::ids::TraceId;
use common_model::otlp::ResourceCache;
use common_model::span::{Span, Trace};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// A list of spans.
pub(crate) mod spans {
    use super::*;

    pub(crate) fn serialize<S: Serializer>(spans: &[Span], serializer: S) -> Result<S::Ok, S::Error> {
        owned_spans::serialize(spans.iter(), serializer)
    }

    fn read(table: &SpanTable<'_>) -> Result<Vec<Span>, SpanDecodeError> {
        let mut rows = SpanTableReader::new(table, None)?;
        let spans = rows.read_spans(table.count)?;
        rows.finish().map(|()| spans)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Span>, D::Error> {
        let table = SpanTable::deserialize(deserializer)?;
        read(&table).map_err(de::Error::custom)
    }
}

/// A list of matching traces: the rank, id and span count of each, followed by the spans of all of them.
#[derive(Deserialize)]
pub(super) struct TraceTable<'t> {
    #[serde(rename = "heads")]
    headers: Vec<(u64, TraceId, usize)>,
    #[serde(borrow)]
    spans: SpanTable<'t>,
}

impl TraceTable<'_> {
    /// Decodes the traces in order, using the `resources` cache if one is given.
    pub(super) fn read(self, resources: Option<&ResourceCache>) -> Result<Vec<RankedTrace>, SpanDecodeError> {
        let mut rows = SpanTableReader::new(&self.spans, resources)?;
        let mut found = Vec::with_capacity(self.headers.len());
        for (rank, trace_id, count) in self.headers {
            let spans = rows.read_spans(count)?;
            let trace = Trace { trace_id, spans };
            found.push(RankedTrace { rank, trace });
        }
        rows.finish().map(|()| found)
    }
}

/// A list of matching traces, encoded as a [`TraceTable`].
pub(crate) mod traces {
    use super::*;
    use std::cell::Cell;

    /// Serializes an iterator of spans as a table.
    struct SpanIterTable<I>(Cell<Option<I>>);

    impl<'s, I: Iterator<Item = &'s Span>> Serialize for SpanIterTable<I> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            owned_spans::serialize(self.0.take().into_iter().flatten(), serializer)
        }
    }

    pub(crate) fn serialize<S: Serializer>(found: &[RankedTrace], serializer: S) -> Result<S::Ok, S::Error> {
        let header = |found: &RankedTrace| (found.rank, found.trace.trace_id, found.trace.spans.len());
        let headers: Vec<_> = found.iter().map(header).collect();
        let spans = found.iter().flat_map(|found| &found.trace.spans);
        (headers, SpanIterTable(Cell::new(Some(spans)))).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<RankedTrace>, D::Error> {
        let table = TraceTable::deserialize(deserializer)?;
        table.read(None).map_err(de::Error::custom)
    }
}
