//! A sender that takes requests from the shared traffic stream, sends them and retries failures.

use super::connection::Connection;
use super::traces::GeneratedTrace;
use super::traffic::Traffic;
use super::{GeneratorOptions, RunCounters};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use reqwest::blocking::Client;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::Sender as SampleSender;
use std::time::{Duration, Instant};

/// How long a request is retried before it is abandoned.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// Delay between two attempts.
const RETRY_DELAY: Duration = Duration::from_millis(200);

pub(super) struct RequestSender<'c> {
    /// One connection per server.
    connections: Vec<Connection>,
    counters: &'c RunCounters,
    samples: SampleSender<GeneratedTrace>,
}

impl<'c> RequestSender<'c> {
    pub(super) fn new(
        options: &GeneratorOptions,
        connection: u64,
        counters: &'c RunCounters,
        samples: SampleSender<GeneratedTrace>,
    ) -> Self {
        let first = connection as usize % options.insert.len().max(1);
        let urls = options.insert.iter().cycle().skip(first).take(options.insert.len());
        Self {
            connections: urls.map(|url| Connection::new(options.protocol, url)).collect(),
            counters,
            samples,
        }
    }

    /// Sends requests until the traffic ends.
    pub(super) fn run(self, traffic: &Mutex<Traffic>) {
        loop {
            // The lock is released before the request is encoded and sent, so connections do that in parallel.
            let next = traffic.lock().expect("no other connection has panicked").next();
            let Some(export) = next else { return };
            let rejected = self.send(&export.request);
            match rejected {
                Some(rejected) => {
                    add(&self.counters.acknowledged, export.spans.saturating_sub(rejected));
                    add(&self.counters.rejected, rejected);
                }
                None => add(&self.counters.failed, export.spans),
            }
            for sample in export.samples {
                // A partial success does not say which spans were rejected.
                if let Some(trace) = sample.finish_request(rejected == Some(0)) {
                    // The verifier keeps receiving as long as any sender exists.
                    let _ = self.samples.send(trace);
                }
            }
        }
    }

    /// Returns the number of rejected spans, or `None` if the request was abandoned.
    fn send(&self, request: &ExportTraceServiceRequest) -> Option<u64> {
        let started = Instant::now();
        for (connection, retries) in self.connections.iter().cycle().zip(0..) {
            if let Some(rejected) = connection.try_send(request) {
                let elapsed_micros = u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX);
                self.counters
                    .longest_micros
                    .fetch_max(elapsed_micros, Ordering::Relaxed);
                self.counters.max_retries.fetch_max(retries, Ordering::Relaxed);
                return Some(rejected);
            }
            if started.elapsed() > RETRY_TIMEOUT {
                return None;
            }
            add(&self.counters.retries, 1);
            std::thread::sleep(RETRY_DELAY);
        }
        None
    }
}

pub(super) fn add(counter: &AtomicU64, amount: u64) {
    counter.fetch_add(amount, Ordering::Relaxed);
}

pub(super) fn client() -> Client {
    let builder = crate::http::builder(None).timeout(RETRY_TIMEOUT);
    builder.build().expect("an HTTP client")
}
