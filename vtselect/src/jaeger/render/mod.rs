//! Traces as Jaeger's v1 JSON, written straight from spans.
//!
//! The mapping is that of the OpenTelemetry Collector's Jaeger translator: fields of OTLP that Jaeger lacks become
//! tags (`otel.scope.name`, `span.kind`, `otel.status_code`, `error`, `otel.status_description`, `w3c.tracestate`),
//! links become references, events become logs. Lost, because the form has no place for them: scope attributes,
//! schema URLs, dropped counts, flags, attributes and state of links, times below a microsecond.

mod process;
mod span;
#[cfg(test)]
mod tests;
mod value;

use super::envelope::close_list;
use super::ids::write_trace_id;
use crate::http::json;
use common::ids::TraceId;
use common::span::Span;
use process::ProcessTable;
pub(crate) use span::{is_child_of, is_to_parent, is_warnings, warnings};

/// Bytes that a span takes at a guess, to grow the buffer rarely.
pub(crate) const BYTES_PER_SPAN: usize = 1_400;

/// Attribute under which Jaeger keeps the warnings of a span: an array of texts.
pub(crate) const WARNINGS: &str = "@jaeger@warnings";

/// Writes the traces of one answer. Processes are written once per resource, whatever the number of traces.
pub(crate) struct TraceWriter {
    processes: ProcessTable,
}

/// How a written trace ends.
const NO_WARNINGS: &[u8] = b"null}";

/// The same trace with the warning that spans of it may be missing.
pub(crate) fn with_warning(written: &[u8], warning: &str) -> Vec<u8> {
    let mut out = written.strip_suffix(NO_WARNINGS).unwrap_or(written).to_vec();
    out.push(b'[');
    json::string(&mut out, warning);
    out.extend_from_slice(b"]}");
    out
}

impl TraceWriter {
    /// `sort_processes` orders the tags of processes by key.
    pub(crate) fn new(sort_processes: bool) -> Self {
        Self {
            processes: ProcessTable::new(sort_processes),
        }
    }

    /// Appends one trace object.
    pub(crate) fn write(&mut self, out: &mut Vec<u8>, id: TraceId, spans: &[Span]) {
        let mut trace_id = Vec::with_capacity(32);
        write_trace_id(&mut trace_id, id);
        out.extend_from_slice(b"{\"traceID\":\"");
        out.extend_from_slice(&trace_id);
        out.extend_from_slice(b"\",\"spans\":[");
        self.processes.begin_trace();
        for span in spans {
            let process = self.processes.number_of(&span.resource);
            span::write(out, span, &trace_id, process);
            out.push(b',');
        }
        close_list(out);
        out.extend_from_slice(b",\"processes\":{");
        self.processes.write(out);
        out.extend_from_slice(b"},\"warnings\":");
        out.extend_from_slice(NO_WARNINGS);
    }
}
