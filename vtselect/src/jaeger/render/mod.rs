//! Renders spans directly as Jaeger v1 JSON.
//!
//! The mapping follows the OpenTelemetry Collector's Jaeger translator: OTLP fields that Jaeger lacks become tags
//! (`otel.scope.name`, `span.kind`, `otel.status_code`, `error`, `otel.status_description`, `w3c.tracestate`), links
//! become references, and events become logs. The format cannot represent scope attributes, schema URLs, dropped
//! counts, flags, link attributes and link trace state, or sub-microsecond precision, so these are lost.

mod process;
mod span;
#[cfg(test)]
mod tests;
mod value;

use super::envelope::close_list;
use super::ids::write_trace_id;
use common_model::ids::TraceId;
use common_model::span::Span;
use process::ProcessTable;
pub(crate) use span::{is_child_of, is_link_to_parent, is_warnings_attribute, warnings};
use vtselect_runner::http::json;

/// Estimated size of a rendered span, used to preallocate the buffer.
pub(crate) const BYTES_PER_SPAN: usize = 1_400;

/// Attribute in which Jaeger stores the warnings of a span, as an array of strings.
pub(crate) const WARNINGS: &str = "@jaeger@warnings";

/// Renders the traces of one response. Each resource is rendered as a process only once, however many traces use it.
pub(crate) struct JaegerTraceWriter {
    processes: ProcessTable,
}

/// The suffix of a rendered trace without warnings.
const NO_WARNINGS: &[u8] = b"null}";

/// Returns a copy of a rendered trace with `warning` added, to report that spans may be missing.
pub(crate) fn with_warning(rendered: &[u8], warning: &str) -> Vec<u8> {
    let mut out = rendered.strip_suffix(NO_WARNINGS).unwrap_or(rendered).to_vec();
    out.push(b'[');
    json::string(&mut out, warning);
    out.extend_from_slice(b"]}");
    out
}

impl JaegerTraceWriter {
    /// If `sort_processes` is true, process tags are sorted by key.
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
            let process = self.processes.process_number(&span.resource);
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
