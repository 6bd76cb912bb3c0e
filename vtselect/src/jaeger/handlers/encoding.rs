//! Encodes traces as JSON. Large results are encoded on several threads.

use crate::jaeger::render::{BYTES_PER_SPAN, JaegerTraceWriter};
use crate::jaeger::{JaegerApi, adjust};
use bytes::Bytes;
use common_model::ids::{TenantId, TraceId};
use common_model::otlp::encode::{self, OtlpJsonStyle};
use common_model::span::Trace;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::schedule::{QueryThreadPool, maybe_yield};
use futures::future::try_join_all;
use std::sync::Arc;
use std::time::Duration;

/// Up to this many spans are encoded inline. Larger results are encoded on the query thread pool, with at least this
/// many spans per thread.
const MAX_INLINE_SPANS: usize = 250;

/// Options for adjusting and encoding traces.
#[derive(Debug, Clone)]
pub(crate) struct TraceEncodingOptions {
    raw: bool,
    max_clock_skew: Duration,
    pool: Arc<QueryThreadPool>,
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
            pool: api.runner.pool().clone(),
            encoding: TraceJsonFormat::Jaeger,
        }
    }

    /// True if the format can report a partial result only through span warnings.
    pub(super) fn needs_warning_in_spans(&self) -> bool {
        matches!(self.encoding, TraceJsonFormat::Otlp)
    }

    /// Returns the options for the items of an OTLP/JSON `resourceSpans` array.
    pub(crate) fn otlp(api: &JaegerApi, raw: bool) -> Self {
        Self {
            encoding: TraceJsonFormat::Otlp,
            ..Self::new(api, raw)
        }
    }
}

/// Encodes the traces of a query result, preserving their order.
pub(super) async fn encode_traces(
    traces: Vec<Trace>,
    tenant: TenantId,
    context: &QueryContext,
    options: &TraceEncodingOptions,
) -> Result<Vec<(TraceId, Bytes)>, QueryError> {
    let spans: usize = traces.iter().map(|trace| trace.spans.len()).sum();
    if spans <= MAX_INLINE_SPANS {
        return encode_batch(traces, options);
    }
    let threads = options.pool.threads().min(spans / MAX_INLINE_SPANS);
    let parts = split_into_batches(traces, spans.div_ceil(threads.max(1))).map(|part| {
        let task_options = options.clone();
        options
            .pool
            .execute(tenant, context, move || encode_batch(part, &task_options))
    });
    let mut encoded = Vec::new();
    for part in try_join_all(parts).await? {
        encoded.extend(part?);
    }
    Ok(encoded)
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

fn encode_batch(mut traces: Vec<Trace>, options: &TraceEncodingOptions) -> Result<Vec<(TraceId, Bytes)>, QueryError> {
    if !options.raw {
        for trace in &mut traces {
            maybe_yield()?;
            adjust::apply_all(&mut trace.spans, options.max_clock_skew);
        }
    }
    match options.encoding {
        TraceJsonFormat::Jaeger => encode_jaeger(&traces, !options.raw),
        TraceJsonFormat::Otlp => {
            // The Jaeger UI shows nothing of a trace if any value violates its schema.
            let json = if options.raw {
                OtlpJsonStyle::Otlp
            } else {
                OtlpJsonStyle::Complete
            };
            traces.iter().map(|trace| encode_otlp(trace, json)).collect()
        }
    }
}

fn encode_otlp(trace: &Trace, json_form: OtlpJsonStyle) -> Result<(TraceId, Bytes), QueryError> {
    maybe_yield()?;
    let message = encode::protobuf(encode::group_by_origin(&trace.spans));
    let list = encode::resource_spans_json(&message, json_form);
    let mut list = list.map_err(|error| QueryError::Storage(error.to_string()))?;
    // Strip the brackets, because the arrays of all traces are joined into one.
    list.pop();
    let mut items = Bytes::from(list);
    Ok((trace.trace_id, items.split_off(items.len().min(1))))
}

fn encode_jaeger(traces: &[Trace], sort_processes: bool) -> Result<Vec<(TraceId, Bytes)>, QueryError> {
    let spans = traces.iter().map(|trace| trace.spans.len()).sum::<usize>();
    let mut out = Vec::with_capacity(spans * BYTES_PER_SPAN);
    let mut ends = Vec::with_capacity(traces.len());
    let mut writer = JaegerTraceWriter::new(sort_processes);
    for trace in traces {
        maybe_yield()?;
        writer.write(&mut out, trace.trace_id, &trace.spans);
        ends.push((trace.trace_id, out.len()));
    }
    let mut out = Bytes::from(out);
    let mut start = 0;
    let mut chunk = |(id, end): (TraceId, usize)| {
        let chunk = out.split_to(end - start);
        start = end;
        (id, chunk)
    };
    Ok(ends.into_iter().map(&mut chunk).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::ids::SpanId;
    use common_model::span::Span;

    #[tokio::test]
    async fn trace_order_is_preserved_with_one_or_more_threads() {
        let options = TraceEncodingOptions {
            raw: false,
            max_clock_skew: Duration::ZERO,
            pool: Arc::new(QueryThreadPool::new("test", 2).unwrap()),
            encoding: TraceJsonFormat::Jaeger,
        };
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
            let traces = sizes.map(trace).to_vec();
            let context = QueryContext::unlimited();
            let encoded = encode_traces(traces, TenantId::default(), &context, &options)
                .await
                .unwrap();
            let spans = |(id, json): &(TraceId, Bytes)| {
                let trace: serde_json::Value = serde_json::from_slice(json).unwrap();
                (id.0[0], trace["spans"].as_array().unwrap().len() as u64)
            };
            assert_eq!(encoded.iter().map(spans).collect::<Vec<_>>(), sizes);
        }
    }
}
