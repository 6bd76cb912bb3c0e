//! The batching exporters of all pods, modeled on the batch span processor of the OpenTelemetry SDKs. Each exports when
//! its batch is full or its own timer fires, so the spans of one trace arrive in several requests, seconds apart.

use super::traces::{PODS, SERVICES, pod_resource_spans};
use super::verify::SampledTrace;
use crate::load::Random;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::trace::v1::Span;
use std::collections::VecDeque;
use std::sync::Arc;

/// One request to send.
#[derive(Debug)]
pub struct ExportBatch {
    pub request: ExportTraceServiceRequest,
    pub spans: u64,
    /// The sampled traces that have spans in this request and will be read back.
    pub(super) samples: Vec<Arc<SampledTrace>>,
}

/// One exporter for each pod of each service. Times are nanoseconds since 1970.
pub(super) struct PodExporters {
    all: Vec<Exporter>,
    max_batch: usize,
    flush_delay: u64,
}

struct Exporter {
    service: usize,
    pod: u64,
    spans: Vec<Span>,
    samples: Vec<Arc<SampledTrace>>,
    next_flush: u64,
}

impl PodExporters {
    /// `flush_delay` must not be 0.
    pub(super) fn new(max_batch: u64, flush_delay: u64, start: u64, random: &mut Random) -> Self {
        let exporter = |index: u64| Exporter {
            service: (index / PODS) as usize,
            pod: index % PODS,
            spans: Vec::new(),
            samples: Vec::new(),
            // Pods start at different times, so their timers are not aligned.
            next_flush: start.saturating_add(random.below(flush_delay)),
        };
        Self {
            all: (0..SERVICES * PODS).map(exporter).collect(),
            max_batch: max_batch as usize,
            flush_delay,
        }
    }

    /// Buffers the spans that one pod recorded for a trace. Full batches go to `out`.
    pub(super) fn record(
        &mut self,
        service: usize,
        pod: u64,
        spans: Vec<Span>,
        sample: Option<&Arc<SampledTrace>>,
        out: &mut VecDeque<ExportBatch>,
    ) {
        let exporter = &mut self.all[service * PODS as usize + pod as usize];
        for span in spans {
            exporter.spans.push(span);
            exporter.samples.extend(sample.cloned());
            if exporter.spans.len() >= self.max_batch {
                out.extend(exporter.flush());
            }
        }
    }

    /// Exports the batches whose timers have fired by `now`.
    pub(super) fn flush_due(&mut self, now: u64, out: &mut VecDeque<ExportBatch>) {
        for exporter in self.all.iter_mut().filter(|exporter| exporter.next_flush <= now) {
            out.extend(exporter.flush());
            // The timer keeps its phase, even if it fired several times since the last trace.
            let since_last = (now - exporter.next_flush) % self.flush_delay;
            exporter.next_flush = now.saturating_add(self.flush_delay - since_last);
        }
    }

    /// Exports all remaining spans, as an SDK does at shutdown.
    pub(super) fn flush_all(&mut self, out: &mut VecDeque<ExportBatch>) {
        out.extend(self.all.iter_mut().filter_map(Exporter::flush));
    }
}

impl Exporter {
    fn flush(&mut self) -> Option<ExportBatch> {
        if self.spans.is_empty() {
            return None;
        }
        let spans = std::mem::take(&mut self.spans);
        Some(ExportBatch {
            spans: spans.len() as u64,
            request: ExportTraceServiceRequest {
                resource_spans: vec![pod_resource_spans(self.service, self.pod, spans)],
            },
            samples: std::mem::take(&mut self.samples),
        })
    }
}
