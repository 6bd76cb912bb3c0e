//! A load generator for capacity tests. It sends realistic traces at a given rate, reads back a sample of the
//! acknowledged ones, and counts missing spans. It uses only the public protocols.

mod arguments;
mod connection;
mod corpus;
mod exporters;
mod jaeger;
mod send;
mod spans;
mod topology;
mod traces;
mod traffic;
mod verify;
mod zipkin;

pub use arguments::GeneratorArguments;
pub use connection::Protocol;
pub use corpus::write_corpus;
pub use exporters::ExportBatch;
pub use traffic::{Schedule, Traffic, TrafficOptions};

use clap::Args;
use common_base::config::Period;
use send::RequestSender;
use serde::Serialize;
use std::io::Write;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use verify::Verifier;

/// Options for the generated traffic, its destination, and the sample that is verified.
#[derive(Args, Clone, Debug)]
pub struct GeneratorOptions {
    /// Where spans go: base URL of an insert node or of vtsingle; with several, connections take turns
    #[arg(long, default_value = "http://127.0.0.1:10428", value_delimiter = ',')]
    pub insert: Vec<String>,
    /// What the spans are sent in. The URLs are those of its port
    #[arg(long, value_enum, default_value_t)]
    pub protocol: Protocol,
    /// Where they are read back: base URL of a select node or of vtsingle
    #[arg(long, default_value = "http://127.0.0.1:10428")]
    pub select: String,
    /// Spans per second; 0: as fast as they are taken
    #[arg(long, default_value_t = 1_000)]
    pub rate: u64,
    /// How many seconds
    #[arg(long, default_value_t = 60)]
    pub seconds: u64,
    /// Backfills --spans spans that are spread over this much time before now, such as 30d, as fast as they are accepted
    #[arg(long, value_name = "PERIOD", value_parser = Period::parse_seconds, conflicts_with_all = ["rate", "seconds"])]
    pub history: Option<Period>,
    /// How many spans --history or --corpus has
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub spans: u64,
    /// Connections that send
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub connections: u64,
    /// One of so many acknowledged traces is read back
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    pub sample: u64,
    #[command(flatten)]
    pub traffic: TrafficOptions,
}

impl GeneratorOptions {
    /// Returns the request stream that these options describe.
    pub fn requests(&self) -> Traffic {
        let schedule = match self.history {
            Some(length) => Schedule::History {
                spans: self.spans,
                length: length.into(),
                end: crate::load::now(),
            },
            None => Schedule::Live {
                rate: self.rate,
                length: Duration::from_secs(self.seconds),
            },
        };
        let mut traffic = self.traffic.clone();
        if traffic.flush_delay == Period::default() {
            traffic.batch *= self.protocol.requests_per_batch();
        }
        Traffic::new(&traffic, schedule)
    }
}

/// Statistics of a run.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize)]
pub struct RunReport {
    pub seconds: f64,
    /// Spans in successful requests, excluding rejected spans.
    pub acknowledged: u64,
    /// Spans rejected in partial success responses.
    pub rejected: u64,
    /// Spans in requests that were abandoned after all retries.
    pub failed: u64,
    /// Total number of retries.
    pub retries: u64,
    /// Maximum number of retries of a single request.
    pub most_retries: u64,
    /// Longest time until a request was acknowledged, including retries.
    pub longest_seconds: f64,
    /// Acknowledged spans that were read back.
    pub checked: u64,
    /// Checked spans that were not found.
    pub lost: u64,
}

impl RunReport {
    pub fn is_success(&self) -> bool {
        self.acknowledged > 0 && self.failed == 0 && self.lost == 0
    }
}

/// Live counters of a run in progress.
#[derive(Debug, Default)]
struct RunCounters {
    acknowledged: AtomicU64,
    rejected: AtomicU64,
    failed: AtomicU64,
    retries: AtomicU64,
    max_retries: AtomicU64,
    longest_micros: AtomicU64,
    checked: AtomicU64,
    lost: AtomicU64,
    sent_all: AtomicBool,
}

impl RunCounters {
    fn report(&self, since: Instant) -> RunReport {
        let get = |count: &AtomicU64| count.load(Ordering::Relaxed);
        RunReport {
            seconds: since.elapsed().as_secs_f64(),
            acknowledged: get(&self.acknowledged),
            rejected: get(&self.rejected),
            failed: get(&self.failed),
            retries: get(&self.retries),
            most_retries: get(&self.max_retries),
            longest_seconds: get(&self.longest_micros) as f64 / 1e6,
            checked: get(&self.checked),
            lost: get(&self.lost),
        }
    }
}

/// Sends and verifies the traffic, and writes one line per second to `progress`.
pub fn run(options: &GeneratorOptions, progress: &mut impl Write) -> RunReport {
    let counters = RunCounters::default();
    let started = Instant::now();
    let traffic = &Mutex::new(options.requests().with_sampling(options.sample));
    let (verifier, samples) = Verifier::new(&options.select, &counters);
    std::thread::scope(|scope| {
        let verifier_thread = scope.spawn(move || verifier.run());
        let senders: Vec<_> = (0..options.connections)
            .map(|connection| RequestSender::new(options, connection, &counters, samples.clone()))
            .map(|sender| scope.spawn(move || sender.run(traffic)))
            .collect();
        drop(samples);
        let mut before = counters.report(started);
        while !verifier_thread.is_finished() {
            std::thread::park_timeout(Duration::from_secs(1));
            let now = counters.report(started);
            print_progress(progress, &before, &now, counters.sent_all.load(Ordering::Relaxed));
            before = now;
            if senders.iter().all(|sender| sender.is_finished()) {
                counters.sent_all.store(true, Ordering::Relaxed);
            }
        }
    });
    counters.report(started)
}

fn print_progress(out: &mut impl Write, before: &RunReport, now: &RunReport, sent_all: bool) {
    let rate = (now.acknowledged - before.acknowledged) as f64 / (now.seconds - before.seconds).max(f64::EPSILON);
    let phase = if sent_all { "checking" } else { "sending" };
    // Write errors are ignored: nobody is reading the progress any more.
    let _ = writeln!(
        out,
        "{:6.0} s  {phase}  {rate:9.0} spans/s  {} acknowledged  {} rejected  {} failed  {} retries  {} checked  {} lost",
        now.seconds, now.acknowledged, now.rejected, now.failed, now.retries, now.checked, now.lost
    );
}
