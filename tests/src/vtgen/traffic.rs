//! The stream of requests that all connections share: the timing of traces and the batching of their spans.

use super::exporters::{ExportBatch, PodExporters};
use super::traces::{PODS, SpansByService, TraceGenerator, pod_resource_spans};
use super::verify::SampledTrace;
use crate::load::{Random, derive_seed, now};
use clap::Args;
use common_base::config::Period;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Options for the contents and batching of requests.
#[derive(Args, Clone, Debug)]
pub struct TrafficOptions {
    /// A pod exports as soon as it has this many spans. Use 1 to 10 with many --connections for small requests
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    pub batch: u64,
    /// Each pod also exports at this interval, as SDKs do. 0: each request has whole traces of about --batch spans together
    #[arg(long, default_value = "5s", value_parser = Period::parse_seconds)]
    pub flush_delay: Period,
    /// Gives each span two more attributes, out of this many different keys
    #[arg(long, default_value_t = 0)]
    pub attribute_keys: u64,
    /// The same seed makes the same traces but for their times; by default the time
    #[arg(long)]
    pub seed: Option<u64>,
}

/// The timing of generated traces.
#[derive(Clone, Copy, Debug)]
pub enum Schedule {
    /// Starting now, at `rate` spans per second. A rate of 0 is unlimited.
    Live { rate: u64, length: Duration },
    /// `spans` spans, spread evenly over the time before `end`, in nanoseconds since 1970. They are generated without
    /// waiting.
    History { spans: u64, length: Duration, end: u64 },
}

/// Yields requests in the order in which they are sent. With [`Schedule::Live`], it sleeps until the next one is due.
pub struct Traffic {
    schedule: Schedule,
    started: Instant,
    generator: TraceGenerator,
    /// Chooses pods and timers. It is separate from the trace generator's, so that batching does not change the traces.
    random: Random,
    /// If `None`, each request contains complete traces.
    exporters: Option<PodExporters>,
    batch: u64,
    sample_every: Option<u64>,
    traces: u64,
    spans: u64,
    ready: VecDeque<ExportBatch>,
}

impl Traffic {
    pub fn new(options: &TrafficOptions, schedule: Schedule) -> Self {
        let seed = options.seed.unwrap_or_else(now);
        let mut random = Random::new(derive_seed(seed, 1));
        let start = match schedule {
            Schedule::Live { .. } => now(),
            Schedule::History { length, end, .. } => end.saturating_sub(nanos(length)),
        };
        let flush_delay = nanos(options.flush_delay.into());
        Self {
            schedule,
            started: Instant::now(),
            generator: TraceGenerator::new(derive_seed(seed, 0), options.attribute_keys),
            exporters: (flush_delay > 0).then(|| PodExporters::new(options.batch, flush_delay, start, &mut random)),
            random,
            batch: options.batch,
            sample_every: None,
            traces: 0,
            spans: 0,
            ready: VecDeque::new(),
        }
    }

    /// Marks one in `every` traces to be read back, starting with the first.
    pub(super) fn with_sampling(self, every: u64) -> Self {
        Self {
            sample_every: Some(every),
            ..self
        }
    }

    fn has_ended(&self) -> bool {
        match self.schedule {
            // Send at least one request, however late the run starts.
            Schedule::Live { length, .. } => self.spans > 0 && self.started.elapsed() >= length,
            Schedule::History { spans, .. } => self.spans >= spans,
        }
    }

    /// Waits until the next trace is due, and returns the time at which it ends.
    fn next_time(&self) -> u64 {
        match self.schedule {
            Schedule::Live { rate: 0, .. } => now(),
            Schedule::Live { rate, .. } => {
                let due = Duration::from_secs_f64(self.spans as f64 / rate as f64);
                std::thread::sleep(due.saturating_sub(self.started.elapsed()));
                now()
            }
            Schedule::History { spans, length, end } => {
                let left = spans.saturating_sub(self.spans) as f64 / spans as f64;
                end.saturating_sub(nanos(length.mul_f64(left)))
            }
        }
    }

    /// Adds the spans of a new trace to `by_service`. Returns the trace if it is to be read back.
    fn generate(&mut self, end: u64, by_service: &mut SpansByService) -> Option<Arc<SampledTrace>> {
        let trace = self.generator.trace(end, by_service);
        let is_sampled = self.sample_every.is_some_and(|every| self.traces.is_multiple_of(every));
        self.traces += 1;
        self.spans += trace.spans;
        is_sampled.then(|| SampledTrace::new(trace))
    }

    /// Hands one trace to the exporters of the pods that served it.
    fn record_trace(&mut self) {
        let time = self.next_time();
        let mut by_service = SpansByService::new();
        let sample = self.generate(time, &mut by_service);
        let Some(exporters) = &mut self.exporters else { return };
        exporters.flush_due(time, &mut self.ready);
        for (service, spans) in by_service {
            let pod = self.random.below(PODS);
            exporters.record(service, pod, spans, sample.as_ref(), &mut self.ready);
        }
    }

    /// Builds a request with complete traces, from one pod of each service.
    fn whole_traces(&mut self) -> ExportBatch {
        let before = self.spans;
        let mut by_service = SpansByService::new();
        let mut samples = Vec::new();
        loop {
            let time = self.next_time();
            samples.extend(self.generate(time, &mut by_service));
            if self.spans - before >= self.batch || self.has_ended() {
                break;
            }
        }
        let from_pod = |(service, spans)| pod_resource_spans(service, self.random.below(PODS), spans);
        let resource_spans = by_service.into_iter().map(from_pod).collect();
        ExportBatch {
            request: ExportTraceServiceRequest { resource_spans },
            spans: self.spans - before,
            samples,
        }
    }
}

impl Iterator for Traffic {
    type Item = ExportBatch;

    fn next(&mut self) -> Option<ExportBatch> {
        while self.ready.is_empty() {
            if self.has_ended() {
                self.exporters.as_mut()?.flush_all(&mut self.ready);
                break;
            }
            if self.exporters.is_none() {
                return Some(self.whole_traces());
            }
            self.record_trace();
        }
        self.ready.pop_front()
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use opentelemetry_proto::tonic::trace::v1::Span;
    use std::collections::{BTreeMap, BTreeSet};

    const SECOND: u64 = 1_000_000_000;
    const END: u64 = 1_700_000_000 * SECOND;

    fn options(flush_seconds: u64) -> TrafficOptions {
        TrafficOptions {
            batch: 500,
            flush_delay: Period::from_secs(flush_seconds),
            attribute_keys: 0,
            seed: Some(7),
        }
    }

    /// Returns the spans of each request in one minute of traffic.
    fn requests(options: &TrafficOptions) -> Vec<Vec<Span>> {
        let schedule = Schedule::History {
            spans: 3_000,
            length: Duration::from_secs(60),
            end: END,
        };
        let into_spans = |export: ExportBatch| {
            let resources = export.request.resource_spans.into_iter();
            let spans: Vec<Span> = resources
                .flat_map(|pod| pod.scope_spans)
                .flat_map(|scope| scope.spans)
                .collect();
            assert_eq!(spans.len() as u64, export.spans);
            spans
        };
        Traffic::new(options, schedule).map(into_spans).collect()
    }

    /// The percentage of traces with spans in more than one request.
    fn split_percent(requests: &[Vec<Span>]) -> usize {
        let mut by_trace: BTreeMap<&[u8], BTreeSet<usize>> = BTreeMap::new();
        for (number, spans) in requests.iter().enumerate() {
            for span in spans {
                by_trace.entry(&span.trace_id).or_default().insert(number);
            }
        }
        (100 * by_trace.values().filter(|requests| requests.len() > 1).count()).div_ceil(by_trace.len())
    }

    fn sorted(requests: &[Vec<Span>]) -> Vec<Span> {
        let mut spans = requests.concat();
        spans.sort_by(|a, b| a.span_id.cmp(&b.span_id));
        spans
    }

    #[test]
    fn a_flush_delay_splits_the_same_traces_over_requests() {
        let whole = requests(&options(0));
        let split = requests(&options(5));
        assert_eq!(split_percent(&whole), 0);
        assert!(split_percent(&split) > 80);
        assert!(sorted(&split) == sorted(&whole));
    }

    #[test]
    fn no_span_waits_longer_than_the_flush_delay() {
        let mut newest = 0;
        let mut longest_wait = 0;
        for span in requests(&options(5)).concat() {
            newest = span.end_time_unix_nano.max(newest);
            longest_wait = longest_wait.max(newest - span.end_time_unix_nano);
        }
        // Spans reach their exporter when their trace ends, which takes up to 2.05 s.
        assert!((4 * SECOND..7_100_000_000).contains(&longest_wait), "{longest_wait}");
    }

    #[test]
    fn a_history_covers_its_range() {
        let spans = requests(&options(5)).concat();
        assert!((3_000..3_100).contains(&spans.len()), "{}", spans.len());
        let roots = spans.iter().filter(|span| span.parent_span_id.is_empty());
        let ends: BTreeSet<u64> = roots.map(|span| span.end_time_unix_nano).collect();
        assert_eq!(ends.first(), Some(&(END - 60 * SECOND)));
        assert!((END - 2 * SECOND..END).contains(ends.last().unwrap()));
    }

    #[test]
    fn requests_respect_the_batch_size() {
        let small = requests(&TrafficOptions { batch: 3, ..options(5) });
        assert_eq!(small.iter().map(Vec::len).max(), Some(3));
    }

    #[test]
    fn spans_get_the_requested_number_of_attribute_keys() {
        let keys = |attribute_keys| {
            let spans = requests(&TrafficOptions {
                attribute_keys,
                ..options(0)
            })
            .concat();
            let attributes = spans.into_iter().flat_map(|span| span.attributes);
            attributes.map(|attribute| attribute.key).collect::<BTreeSet<_>>().len()
        };
        assert_eq!(keys(200) - keys(0), 200);
    }
}
