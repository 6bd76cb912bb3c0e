//! Reads acknowledged traces back by their ids.

use super::RunCounters;
use super::send::{add, client};
use super::traces::GeneratedTrace;
use reqwest::blocking::Client;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

/// Maximum number of attempts to read an incomplete trace: a node may be restarting.
const MAX_READ_ATTEMPTS: u32 = 5;
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// A trace that is read back once all requests with its spans are acknowledged. Each of them holds a reference.
#[derive(Debug)]
pub(super) struct SampledTrace {
    generated: GeneratedTrace,
    is_incomplete: AtomicBool,
}

impl SampledTrace {
    pub(super) fn new(generated: GeneratedTrace) -> Arc<Self> {
        Arc::new(Self {
            generated,
            is_incomplete: AtomicBool::new(false),
        })
    }

    /// Records the outcome of one request. Returns the trace after its last request, if all of them were accepted.
    pub(super) fn finish_request(self: Arc<Self>, is_accepted: bool) -> Option<GeneratedTrace> {
        self.is_incomplete.fetch_or(!is_accepted, Ordering::Relaxed);
        let trace = Arc::into_inner(self)?;
        (!trace.is_incomplete.into_inner()).then_some(trace.generated)
    }
}

pub(super) struct Verifier<'c> {
    base_url: String,
    counters: &'c RunCounters,
    samples: Receiver<GeneratedTrace>,
    client: Client,
}

impl<'c> Verifier<'c> {
    /// The verifier runs until all clones of the returned sender are dropped and all received traces are checked.
    pub(super) fn new(select: &str, counters: &'c RunCounters) -> (Self, Sender<GeneratedTrace>) {
        let (sender, samples) = mpsc::channel();
        let verifier = Self {
            base_url: select.trim_end_matches('/').to_owned(),
            counters,
            samples,
            client: client(),
        };
        (verifier, sender)
    }

    pub(super) fn run(self) {
        for generated in &self.samples {
            let mut found = self.fetch_span_count(&generated);
            for _ in 1..MAX_READ_ATTEMPTS {
                if found >= generated.spans {
                    break;
                }
                std::thread::sleep(RETRY_DELAY);
                found = self.fetch_span_count(&generated);
            }
            add(&self.counters.checked, generated.spans);
            add(&self.counters.lost, generated.spans.saturating_sub(found));
        }
    }

    fn fetch_span_count(&self, generated: &GeneratedTrace) -> u64 {
        let url = format!("{}/select/jaeger/api/traces/{:032x}", self.base_url, generated.trace);
        let response = self
            .client
            .get(url)
            .send()
            .ok()
            .filter(|response| response.status().is_success());
        let body = response.and_then(|response| response.bytes().ok()).unwrap_or_default();
        let response: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
        response["data"][0]["spans"]
            .as_array()
            .map_or(0, |spans| spans.len() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trace_is_checked_after_its_last_request_unless_one_failed() {
        let generated = GeneratedTrace { trace: 1, spans: 2 };
        for (first_is_accepted, expected) in [(true, Some(generated)), (false, None)] {
            let first = SampledTrace::new(generated);
            let second = first.clone();
            assert_eq!(first.finish_request(first_is_accepted), None);
            assert_eq!(second.finish_request(true), expected);
        }
    }
}
