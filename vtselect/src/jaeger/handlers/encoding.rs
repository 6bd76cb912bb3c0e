//! Encodes traces as JSON. Large results are encoded on several threads.

use crate::jaeger::envelope::INDENT;
use crate::jaeger::render::JaegerTraceWriter;
use crate::jaeger::{JaegerApi, adjust};
use common_model::otlp::encode::{OtlpJsonStyle, group_by_origin};
use common_model::span::Trace;
use common_plan::contract::{QueryCaveats, QueryError};
use common_plan::query::span_bytes;
use common_plan::schedule::maybe_yield;
use std::sync::Arc;
use std::time::Duration;
use vtselect_runner::http::{ResponseBody, ResponseWriter, write_resource_spans};
use vtselect_runner::query::QuerySession;
use vtselect_runner::span_size::{origin_bytes, spans_bytes};

/// Up to this many spans are encoded inline. Larger results are encoded on the query thread pool, with at least this
/// many spans per thread.
pub(crate) const MAX_INLINE_SPANS: usize = 250;

/// Inline encoding cannot stream, so its spans must be small, also if each repeats its resource.
const MAX_INLINE_BYTES: usize = 1 << 20;

/// Options for adjusting and encoding traces.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TraceEncodingOptions {
    pub(super) raw: bool,
    max_clock_skew: Duration,
    encoding: TraceJsonFormat,
}

/// The JSON format of each trace.
#[derive(Debug, Clone, Copy)]
enum TraceJsonFormat {
    /// A Jaeger v1 trace object.
    Jaeger,
    /// Items of an OTLP `resourceSpans` array.
    Otlp,
}

impl TraceEncodingOptions {
    /// Returns the options for the v1 format. `raw` disables Jaeger's adjustments.
    pub(crate) fn new(api: &JaegerApi, raw: bool) -> Self {
        Self {
            raw,
            max_clock_skew: api.max_clock_skew,
            encoding: TraceJsonFormat::Jaeger,
        }
    }

    /// Returns the options for the items of an OTLP/JSON `resourceSpans` array.
    pub(crate) fn otlp(api: &JaegerApi, raw: bool) -> Self {
        Self {
            encoding: TraceJsonFormat::Otlp,
            ..Self::new(api, raw)
        }
    }
}

/// The parts of a response other than its traces.
pub(crate) struct TraceListFrame {
    /// The JSON before the array of traces.
    pub start: &'static [u8],
    /// The JSON after the array of traces.
    pub end: Vec<u8>,
    /// Added to each trace of the v1 format.
    pub trace_warning: Option<String>,
    pub pretty: bool,
}

/// Encodes the traces of a query result, preserving their order.
pub(super) async fn encode_traces(
    session: &QuerySession,
    traces: Vec<Trace>,
    options: TraceEncodingOptions,
    frame: TraceListFrame,
) -> Result<ResponseBody, QueryError> {
    let spans: usize = traces.iter().map(|trace| trace.spans.len()).sum();
    let max_inline_bytes = MAX_INLINE_BYTES.min(session.context().memory_limit() / 16);
    let renderer = session.renderer();
    // Indentation depends on all output before it.
    let threads = if frame.pretty {
        1
    } else {
        renderer.threads().min(spans / MAX_INLINE_SPANS)
    };
    let is_inline = spans <= MAX_INLINE_SPANS && unshared_bytes(&traces) <= max_inline_bytes;
    let frame = Arc::new(frame);
    let batch = |traces, is_first, is_last| TraceBatch {
        traces,
        options,
        frame: frame.clone(),
        caveats: session.caveats().clone(),
        is_first,
        is_last,
    };
    if is_inline {
        let mut out = ResponseWriter::buffered(session.context());
        batch(traces, true, true).write(&mut out)?;
        return out.finish();
    }
    let batches: Vec<Vec<Trace>> = split_into_batches(traces, spans.div_ceil(threads.max(1))).collect();
    let count = batches.len();
    let parts = batches.into_iter().enumerate().map(|(index, traces)| {
        let batch = batch(traces, index == 0, index + 1 == count);
        move |out: &mut ResponseWriter| {
            out.hold(spans_bytes(batch.traces.iter().flat_map(|trace| &trace.spans)))?;
            batch.write(out)
        }
    });
    let parts: Vec<_> = parts.collect();
    renderer.render_parts(parts).await
}

fn unshared_bytes(traces: &[Trace]) -> usize {
    let spans = traces.iter().flat_map(|trace| &trace.spans);
    spans.map(|span| span_bytes(span) + origin_bytes(span)).sum()
}

/// Splits `traces` into consecutive batches of about `spans` spans each.
fn split_into_batches(traces: Vec<Trace>, spans: usize) -> impl Iterator<Item = Vec<Trace>> {
    let mut traces = traces.into_iter().peekable();
    std::iter::from_fn(move || {
        traces.peek()?;
        let mut part = Vec::new();
        let mut span_count = 0;
        while let Some(trace) = traces.next_if(|_| span_count < spans) {
            span_count += trace.spans.len();
            part.push(trace);
        }
        Some(part)
    })
}

/// Consecutive traces of a response, which one thread encodes.
struct TraceBatch {
    traces: Vec<Trace>,
    options: TraceEncodingOptions,
    frame: Arc<TraceListFrame>,
    caveats: QueryCaveats,
    is_first: bool,
    is_last: bool,
}

impl TraceBatch {
    fn write(self, out: &mut ResponseWriter) -> Result<(), QueryError> {
        let options = self.options;
        let frame = &self.frame;
        if frame.pretty {
            out.pretty_print(INDENT);
        }
        if self.is_first {
            out.append(frame.start)?;
            out.append(b"[")?;
        } else {
            out.append(b",")?;
        }
        let mut jaeger = JaegerTraceWriter::new(!options.raw);
        // The Jaeger UI shows nothing of a trace if any value violates its schema.
        let style = if options.raw {
            OtlpJsonStyle::Otlp
        } else {
            OtlpJsonStyle::Complete
        };
        out.comma_separated(self.traces, |out, mut trace| {
            maybe_yield()?;
            // Adjustments may copy resources, so only one trace at a time is adjusted.
            if !options.raw {
                adjust::apply_all(&mut trace.spans, options.max_clock_skew);
            }
            match options.encoding {
                TraceJsonFormat::Jaeger => {
                    let truncation = self.caveats.truncation_warning(trace.trace_id);
                    let warning = frame.trace_warning.as_ref().or(truncation.as_ref());
                    jaeger.write(out, trace.trace_id, &trace.spans, warning.map(String::as_str))
                }
                TraceJsonFormat::Otlp => write_resource_spans(out, &group_by_origin(&trace.spans), style),
            }
        })?;
        if self.is_last {
            out.append(b"]")?;
            out.append(&frame.end)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SelectConfig;
    use axum::body::to_bytes;
    use common_memory_store::MemoryStore;
    use common_model::ids::{SpanId, TenantId, TraceId};
    use common_model::span::Span;
    use common_plan::schedule::QueryThreadPool;
    use common_server::running_queries::QueryCaller;
    use serde_json::Value;
    use vtselect_runner::http::{JSON_CONTENT_TYPE, UrlParams};
    use vtselect_runner::query::{QueryRequest, QueryRunner, ResultKind};

    #[tokio::test]
    async fn trace_order_is_preserved_with_one_or_more_threads() {
        let options = TraceEncodingOptions {
            raw: false,
            max_clock_skew: Duration::ZERO,
            encoding: TraceJsonFormat::Jaeger,
        };
        let pool = Arc::new(QueryThreadPool::new("test", 2).unwrap());
        let runner = QueryRunner::new(
            SelectConfig::default().runner_options(),
            Arc::new(MemoryStore::new()),
            pool,
        );
        let request = QueryRequest::new(&QueryCaller::default(), "", ResultKind::Traces, &UrlParams::default());
        let session = runner.begin(TenantId::default(), None, request.unwrap()).await.unwrap();
        let trace = |(id, spans): (u8, u64)| {
            let trace_id = TraceId([id; 16]);
            let span = |number: u64| Span {
                trace_id,
                span_id: SpanId((number + 1).to_be_bytes()),
                ..Span::default()
            };
            Trace::new(trace_id, (0..spans).map(span).collect())
        };
        for sizes in [[(3, 2), (1, 1), (2, 4)], [(2, 900), (3, 600), (1, 1)]] {
            let frame = TraceListFrame {
                start: b"",
                end: Vec::new(),
                trace_warning: None,
                pretty: false,
            };
            let body = encode_traces(&session, sizes.map(trace).to_vec(), options, frame).await;
            let body = body.unwrap().into_response(JSON_CONTENT_TYPE).into_body();
            let traces: Vec<Value> = serde_json::from_slice(&to_bytes(body, usize::MAX).await.unwrap()).unwrap();
            let spans = |trace: &Value| {
                let id: TraceId = trace["traceID"].as_str().unwrap().parse().unwrap();
                (id.0[0], trace["spans"].as_array().unwrap().len() as u64)
            };
            assert_eq!(traces.iter().map(spans).collect::<Vec<_>>(), sizes);
        }
    }
}
