//! One connection that sends requests of the shared traffic, and retries those that fail.

use super::connection::Connection;
use super::traces::Made;
use super::traffic::Traffic;
use super::{Counts, Options};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::Sender as Samples;
use std::time::{Duration, Instant};

/// How long a request is sent again before it is given up.
const PATIENCE: Duration = Duration::from_secs(30);
/// Between two tries.
const PAUSE: Duration = Duration::from_millis(200);

pub(super) struct Sender<'c> {
    /// One for each server
    connections: Vec<Connection>,
    counts: &'c Counts,
    samples: Samples<Made>,
}

impl<'c> Sender<'c> {
    pub(super) fn new(options: &Options, connection: u64, counts: &'c Counts, samples: Samples<Made>) -> Self {
        let first = connection as usize % options.insert.len().max(1);
        let urls = options.insert.iter().cycle().skip(first).take(options.insert.len());
        Self {
            connections: urls.map(|url| Connection::new(options.protocol, url)).collect(),
            counts,
            samples,
        }
    }

    /// Until the traffic ends.
    pub(super) fn run(self, traffic: &Mutex<Traffic>) {
        loop {
            // The lock is released before the request is encoded and sent, so connections do that in parallel.
            let next = traffic.lock().expect("no other connection has panicked").next();
            let Some(export) = next else { return };
            let rejected = self.send(&export.request);
            match rejected {
                Some(rejected) => {
                    add(&self.counts.acknowledged, export.spans.saturating_sub(rejected));
                    add(&self.counts.rejected, rejected);
                }
                None => add(&self.counts.failed, export.spans),
            }
            for sample in export.samples {
                // A partial success does not say which spans were rejected.
                if let Some(trace) = sample.finish_request(rejected == Some(0)) {
                    // It is received for as long as somebody sends.
                    let _ = self.samples.send(trace);
                }
            }
        }
    }

    /// How many spans were rejected; `None` when the request was given up.
    fn send(&self, request: &ExportTraceServiceRequest) -> Option<u64> {
        let begun = Instant::now();
        for (connection, retries) in self.connections.iter().cycle().zip(0..) {
            if let Some(rejected) = connection.try_send(request) {
                let took = u64::try_from(begun.elapsed().as_micros()).unwrap_or(u64::MAX);
                self.counts.longest_micros.fetch_max(took, Ordering::Relaxed);
                self.counts.most_retries.fetch_max(retries, Ordering::Relaxed);
                return Some(rejected);
            }
            if begun.elapsed() > PATIENCE {
                return None;
            }
            add(&self.counts.retries, 1);
            std::thread::sleep(PAUSE);
        }
        None
    }
}

pub(super) fn add(count: &AtomicU64, more: u64) {
    count.fetch_add(more, Ordering::Relaxed);
}

pub(super) fn agent() -> ureq::Agent {
    let config = ureq::Agent::config_builder().http_status_as_error(false);
    config.timeout_global(Some(PATIENCE)).build().new_agent()
}
