//! A verifiable write load: OTLP requests derived from a seed, a history of which ones the server acknowledged, and
//! checks that the server stores those completely and exactly once. It uses only the server's public APIs.

mod check;
mod export;
mod random;
mod read_back;
mod spans;

use self::check::stored_spans;
use self::export::{ExportOutcome, post, try_post};
use self::spans::{otlp_span, span_name};
use crate::process::{Client, Server, TEST_TIMEOUT};
use prost::Message;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

pub use self::random::{Random, derive_seed};
pub use self::spans::{attribute, request_for_service};

const DAY: u64 = 86_400_000_000_000;
const HOUR: u64 = 3_600_000_000_000;

/// Returns the current time in nanoseconds since the Unix epoch.
pub fn now() -> u64 {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .expect("a clock after 1970");
    u64::try_from(since.as_nanos()).expect("a clock before 2554")
}

/// An OTLP request, fully determined by its load, lane (sender thread) and sequence number.
struct LoadRequest {
    key: u64,
    body: Vec<u8>,
    spans: Vec<SpanIds>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct SpanIds {
    trace: u128,
    span: u64,
}

/// The known outcome of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RequestState {
    /// Sent, with no response so far.
    Sent,
    /// The server responded with success.
    Acknowledged,
    /// The response was lost in a crash, and the request was later found to be stored.
    Found,
    /// The response was lost in a crash, and none of the request's spans were found later.
    Absent,
}

#[derive(Debug)]
struct RequestEntry {
    state: RequestState,
    lane: u8,
    number: u16,
    spans: Vec<SpanIds>,
    /// True if the request was sent to more than one insert node.
    sent_again: bool,
}

impl RequestEntry {
    fn is_stored(&self) -> bool {
        matches!(self.state, RequestState::Acknowledged | RequestState::Found)
    }
}

/// Sends requests for one service and tracks their outcomes.
#[derive(Debug)]
pub struct Workload {
    seed: u64,
    tag: u16,
    days_ago: Vec<u64>,
    now: u64,
    is_light: bool,
    history: Mutex<BTreeMap<u64, RequestEntry>>,
    progress: Condvar,
    exit_expected: AtomicBool,
    placement_changes: AtomicBool,
    stopped: AtomicBool,
    failed_exports: AtomicUsize,
}

impl Workload {
    /// `tag` distinguishes workloads on the same server. Each trace picks its age in days from `days_ago`.
    pub fn new(seed: u64, tag: u16, days_ago: &[u64]) -> Self {
        Self {
            seed: derive_seed(seed, tag.into()),
            tag,
            days_ago: days_ago.to_vec(),
            now: now(),
            is_light: false,
            history: Mutex::default(),
            progress: Condvar::new(),
            exit_expected: AtomicBool::new(false),
            placement_changes: AtomicBool::new(false),
            stopped: AtomicBool::new(false),
            failed_exports: AtomicUsize::new(0),
        }
    }

    /// Reduces requests to a fifth of their spans, except in `make test-long`. Use it for tests of request outcomes
    /// rather than data volume: unoptimized servers would spend most of such a test processing spans.
    pub fn light(self) -> Self {
        Self {
            is_light: crate::short_or_long(true, false),
            ..self
        }
    }

    /// Returns the service name of all spans of this workload.
    pub fn service(&self) -> String {
        format!("load-{}", self.tag)
    }

    /// Allows the server to exit from now on.
    pub fn expect_exit(&self) {
        self.exit_expected.store(true, Ordering::SeqCst);
    }

    /// Allows rebalancing from now on. A request that is retried on another insert node during rebalancing may be
    /// stored under both placements and counted twice (`docs/reference/known-limits.md`).
    pub fn expect_rebalancing(&self) {
        self.placement_changes.store(true, Ordering::SeqCst);
    }

    /// Returns a guard that stops [`Self::run`] and [`Self::run_flushes_and_merges`] when it is dropped, including
    /// during a panic.
    pub fn stop_on_drop(&self) -> StopOnDrop<'_> {
        StopOnDrop(self)
    }

    /// Sends up to `requests` requests sequentially, until the server exits. Different lanes may run in parallel.
    ///
    /// # Panics
    /// If the server exits unexpectedly or permanently rejects a request.
    pub fn run(&self, lane: u8, url: &str, requests: u16) {
        let client = crate::http::client();
        for number in 0..requests {
            let (key, body) = self.next_request(lane, number);
            while let Some(reply) = self.is_running().then(|| post(&client, url, &body)) {
                match reply {
                    ExportOutcome::Stored => {
                        self.acknowledge(key);
                        break;
                    }
                    ExportOutcome::RetryLater => std::thread::sleep(Duration::from_millis(20)),
                    ExportOutcome::Failed(reason) => return self.assert_exit_expected(&reason),
                }
            }
            if !self.is_running() {
                return;
            }
        }
    }

    /// Sends requests to the insert nodes of a cluster until stopped. Like an exporter with one retry, it sends a
    /// failed request to the next node after 100 ms. See [`throttle`] for the pause after each request.
    ///
    /// # Panics
    /// If a request fails twice.
    pub fn run_on_cluster(&self, lane: u8, urls: &[String], pause: Duration) {
        let client = crate::http::client();
        for number in 0..u16::MAX {
            let started = Instant::now();
            let (key, body) = self.next_request(lane, number);
            let mut failed = None;
            let mut sent = false;
            let mut targets = urls.iter().cycle().skip(usize::from(number) + usize::from(lane));
            while let Some(url) = targets.next().filter(|_| self.is_running()) {
                if sent {
                    self.mark_sent_again(key);
                }
                sent = true;
                match try_post(&client, url, &body) {
                    ExportOutcome::Stored => {
                        self.acknowledge(key);
                        break;
                    }
                    ExportOutcome::RetryLater => std::thread::sleep(Duration::from_millis(20)),
                    ExportOutcome::Failed(reason) => {
                        assert_eq!(failed, None, "an export fails after a retry: {reason}");
                        failed = Some(reason);
                        self.failed_exports.fetch_add(1, Ordering::SeqCst);
                        std::thread::sleep(Duration::from_millis(100));
                    }
                }
            }
            if !self.is_running() {
                return;
            }
            throttle(started.elapsed(), pause);
        }
    }

    /// Returns the number of requests that [`Self::run_on_cluster`] had to retry after a failure.
    pub fn failed_exports(&self) -> usize {
        self.failed_exports.load(Ordering::SeqCst)
    }

    /// Sends requests until stopped, and retries each of them until it is acknowledged, whatever the failure.
    pub fn run_through_outages(&self, lane: u8, url: &str) {
        let client = crate::http::client();
        for number in (0..u16::MAX).take_while(|_| self.is_running()) {
            let (key, body) = self.next_request(lane, number);
            while self.is_running() {
                if let ExportOutcome::Stored = try_post(&client, url, &body) {
                    self.acknowledge(key);
                    break;
                }
                std::thread::sleep(Duration::from_millis(100));
            }
        }
    }

    /// Checks the span count: it must be at least the number acknowledged before the query, and at most the number sent
    /// by the time of the response. The workload may keep running. Returns false if there was no response.
    ///
    /// # Panics
    /// If the count is outside that range.
    pub fn check_count(&self, server: &Client) -> bool {
        let min_count = self.count_spans(RequestEntry::is_stored);
        let Some(body) = server.try_get_complete(&self.count_path("query")) else {
            return false;
        };
        let may_count_twice = |entry: &RequestEntry| entry.sent_again && self.placement_changes.load(Ordering::SeqCst);
        let max_count = self.count_spans(|_| true) + self.count_spans(may_count_twice);
        let response: serde_json::Value = serde_json::from_str(&body).unwrap_or_else(|error| panic!("{error}: {body}"));
        let counted: usize = response["n"].as_str().expect("a count").parse().expect("a number");
        assert!(
            (min_count..=max_count).contains(&counted),
            "{counted} spans counted, not {min_count} to {max_count}"
        );
        true
    }

    /// Returns the path that queries a LogsQL endpoint for the span count, as field `n`.
    pub fn count_path(&self, endpoint: &str) -> String {
        let query = format!(
            "%22resource_attr:service.name%22:=%22{}%22%20%7C%20stats%20count()%20n",
            self.service()
        );
        format!("/select/logsql/{endpoint}?query={query}")
    }

    fn count_spans(&self, predicate: impl Fn(&RequestEntry) -> bool) -> usize {
        let history = self.lock_history();
        let entries = history.values().filter(|entry| predicate(entry));
        entries.map(|entry| entry.spans.len()).sum()
    }

    /// The number of acknowledged requests.
    pub fn acknowledged(&self) -> usize {
        let history = self.lock_history();
        history
            .values()
            .filter(|entry| entry.state == RequestState::Acknowledged)
            .count()
    }

    /// Requests flushes and merges at random intervals until the server exits.
    ///
    /// # Panics
    /// If the server exits unexpectedly, or a flush or merge fails.
    pub fn run_flushes_and_merges(&self, url: &str, pause_millis: u64) {
        let client = crate::http::client();
        let mut random = Random::new(derive_seed(self.seed, u64::MAX));
        while self.is_running() {
            let operation = random.one_of(&["force_flush", "force_flush", "force_merge"]);
            match client.post(format!("{url}/internal/{operation}")).send() {
                Ok(response) => assert_eq!(response.status(), 200, "{operation}"),
                Err(error) => return self.assert_exit_expected(&error.to_string()),
            }
            std::thread::sleep(Duration::from_millis(random.below(pause_millis)));
        }
    }

    /// Waits until `requests` requests have been acknowledged in total.
    ///
    /// # Panics
    /// If that takes longer than [`TEST_TIMEOUT`].
    pub fn wait_for_acknowledged(&self, requests: usize) {
        let deadline = Instant::now() + TEST_TIMEOUT;
        let mut history = self.lock_history();
        loop {
            let acknowledged = |entry: &&RequestEntry| entry.state == RequestState::Acknowledged;
            if history.values().filter(acknowledged).count() >= requests {
                return;
            }
            let left = deadline.saturating_duration_since(Instant::now());
            assert!(!left.is_zero(), "timed out waiting for {requests} acknowledgements");
            history = self.progress.wait_timeout(history, left).expect("ledger").0;
        }
    }

    /// Waits until `requests` more requests have been acknowledged, or half as many for a light workload.
    ///
    /// # Panics
    /// If that takes longer than [`TEST_TIMEOUT`].
    pub fn wait_for_more(&self, requests: usize) {
        let more = if self.is_light { requests.div_ceil(2) } else { requests };
        self.wait_for_acknowledged(self.acknowledged() + more);
    }

    /// Waits until every request that has been sent so far has a response. Counting acknowledgements does not ensure
    /// that, because the other lanes continue while one waits.
    ///
    /// # Panics
    /// If that takes longer than [`TEST_TIMEOUT`].
    pub fn wait_for_requests_in_flight(&self) {
        let deadline = Instant::now() + TEST_TIMEOUT;
        let mut history = self.lock_history();
        let is_in_flight = |entry: &RequestEntry| entry.state == RequestState::Sent;
        let in_flight = history.iter().filter(|(_, entry)| is_in_flight(entry));
        let in_flight: Vec<u64> = in_flight.map(|(key, _)| *key).collect();
        while in_flight.iter().any(|key| is_in_flight(&history[key])) {
            let left = deadline.saturating_duration_since(Instant::now());
            assert!(!left.is_zero(), "timed out waiting for the requests in flight");
            history = self.progress.wait_timeout(history, left).expect("ledger").0;
        }
    }

    /// Resends all unacknowledged requests, as clients do after a lost response, and some acknowledged ones.
    pub fn resend(&self, server: &Client, random: &mut Random) {
        let to_resend: Vec<(u8, u16)> = self
            .lock_history()
            .values()
            .filter(|entry| entry.state != RequestState::Acknowledged || random.below(20) == 0)
            .map(|entry| (entry.lane, entry.number))
            .collect();
        let client = crate::http::client();
        let url = server.url("");
        for (lane, number) in to_resend {
            let request = self.request(lane, number);
            loop {
                match post(&client, &url, &request.body) {
                    ExportOutcome::Stored => break self.acknowledge(request.key),
                    ExportOutcome::RetryLater => std::thread::sleep(Duration::from_millis(20)),
                    ExportOutcome::Failed(reason) => panic!("no response: {reason}"),
                }
            }
        }
    }

    /// Returns the number of spans in requests that are known to be stored.
    pub fn stored_spans(&self) -> usize {
        stored_spans(&self.lock_history())
    }

    /// Returns a human-readable count of the requests in each state.
    pub fn summary(&self) -> String {
        let history = self.lock_history();
        let count = |state| history.values().filter(|entry| entry.state == state).count();
        format!(
            "{} requests acknowledged, {} found, {} absent",
            count(RequestState::Acknowledged),
            count(RequestState::Found),
            count(RequestState::Absent)
        )
    }

    fn lock_history(&self) -> MutexGuard<'_, BTreeMap<u64, RequestEntry>> {
        self.history.lock().expect("ledger")
    }

    fn acknowledge(&self, key: u64) {
        if let Some(entry) = self.lock_history().get_mut(&key) {
            entry.state = RequestState::Acknowledged;
        }
        self.progress.notify_all();
    }

    fn mark_sent_again(&self, key: u64) {
        if let Some(entry) = self.lock_history().get_mut(&key) {
            entry.sent_again = true;
        }
    }

    /// True until the workload is stopped.
    pub fn is_running(&self) -> bool {
        !self.stopped.load(Ordering::SeqCst)
    }

    fn assert_exit_expected(&self, reason: &str) {
        assert!(
            self.exit_expected.load(Ordering::SeqCst),
            "the server became unreachable: {reason}"
        );
    }

    /// Records a request in the history as sent, and returns its key and body.
    fn next_request(&self, lane: u8, number: u16) -> (u64, Vec<u8>) {
        let LoadRequest { key, body, spans } = self.request(lane, number);
        let entry = RequestEntry {
            state: RequestState::Sent,
            lane,
            number,
            spans,
            sent_again: false,
        };
        self.lock_history().insert(key, entry);
        (key, body)
    }

    /// Builds a request. Most are small and a few are large. Four consecutive requests share a trace.
    fn request(&self, lane: u8, number: u16) -> LoadRequest {
        let key = u64::from(self.tag) << 24 | u64::from(lane) << 16 | u64::from(number);
        let mut random = Random::new(derive_seed(self.seed, key));
        let size = match random.below(60) {
            0 => 1_000 + random.below(2_000),
            1..=8 => 50 + random.below(200),
            _ => 1 + random.below(25),
        } as usize;
        let size = if self.is_light { size.div_ceil(5) } else { size };
        let mut spans = Vec::with_capacity(size);
        let mut ids = Vec::with_capacity(size);
        let mut traces = 0;
        while spans.len() < size {
            let low = if traces == 0 {
                (key & !3) << 16
            } else {
                key << 16 | traces
            };
            let trace = u128::from(derive_seed(self.seed, low)) << 64 | u128::from(low);
            // All requests that share the trace must agree on its day.
            let start = self.random_start(&mut Random::new(low));
            let trace_spans = (1 + random.below(12) as usize).min(size - spans.len());
            for n in 0..trace_spans as u64 {
                let span = key << 16 | (spans.len() as u64 + 1);
                ids.push(SpanIds { trace, span });
                spans.push(otlp_span(ids[ids.len() - 1], start + n * 1_000_000, &mut random));
            }
            traces += 1;
        }
        LoadRequest {
            key,
            body: request_for_service(&self.service(), spans).encode_to_vec(),
            spans: ids,
        }
    }

    /// Returns a start time on one of the workload's days. For past days, it is far from midnight.
    fn random_start(&self, random: &mut Random) -> u64 {
        let today = self.now - self.now % DAY;
        match random.one_of(&self.days_ago) {
            0 => self.now - random.below(HOUR).min(self.now - today),
            days => today - days * DAY + DAY / 2 + random.below(HOUR),
        }
    }
}

/// Sleeps for at least `pause` after an operation, and longer if the operation was slow. On a slow machine, a
/// background workload thus leaves most of the CPU to the operation under test, and does not grow with that operation's
/// duration.
pub fn throttle(elapsed: Duration, pause: Duration) {
    std::thread::sleep((elapsed * 4).clamp(pause, pause * 25));
}

/// Stops the workload on drop. See [`Workload::stop_on_drop`].
#[derive(Debug)]
pub struct StopOnDrop<'a>(&'a Workload);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.stopped.store(true, Ordering::SeqCst);
    }
}

/// Value for `--search.maxTraces` that keeps searches for a workload from being truncated.
pub const MAX_TRACES: usize = 1_000_000;

/// Waits until the server's metrics count `expected` spans in heads and blocks. Unlike the query APIs, these metrics
/// reveal spans that are stored twice.
///
/// # Panics
/// If the count stays too high, or does not reach `expected` within [`TEST_TIMEOUT`].
pub fn wait_for_stored_spans(server: &Server, expected: usize) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    let mut polls_above_expected = 0;
    loop {
        let gauge = |name| server.metric(name).expect("a gauge of the store");
        // In this order, spans that are flushed between the two reads are missed rather than counted twice.
        let blocks = gauge("vt_storage_rows");
        let heads = gauge("vt_head_spans");
        let counted = (blocks + heads) as usize;
        if counted == expected {
            return;
        }
        // The two gauges are not updated atomically.
        polls_above_expected = if counted > expected {
            polls_above_expected + 1
        } else {
            0
        };
        assert!(
            polls_above_expected < 20 && Instant::now() < deadline,
            "{counted} spans stored instead of {expected}"
        );
        std::thread::sleep(Duration::from_millis(50));
    }
}
