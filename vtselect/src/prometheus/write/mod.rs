//! Writes numbers of spans to a Prometheus-compatible server, for those who want to keep them longer than the spans.
//!
//! An interval is computed once it is old enough for late spans to be there (`writer`), by the PromQL that a file names (`rules`).
//! What is written waits on the disk (`queue`) until the server has taken it (`sender`), across restarts of both. In a cluster one node
//! writes at a time (`turns`).

mod config;
mod exemplars;
mod gauges;
mod message;
mod queue;
mod rules;
mod sender;
#[cfg(test)]
mod tests;
mod totals;
mod turns;
mod writer;

pub(crate) use config::RemoteWriteConfig;

use super::PrometheusApi;
use common::cluster::ClusterView;
use common::config::without_secrets;
use common::reload::Reloaded;
use common::text;
use metrics::{counter, describe_counter, describe_gauge, gauge};
use queue::Queue;
use rules::Rules;
use sender::Sender;
use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use turns::Turns;
use writer::Writer;

/// Waits until the queue's directory is tried again.
const PAUSE: Duration = Duration::from_secs(10);

/// Begins to write if a URL is configured, where there is a cluster in turns with its other nodes. The file with the rules is read
/// again when it changes. To be called within a runtime.
///
/// # Errors
/// When the file cannot be read, or something in it or in the flags is wrong: nothing would ever be written.
pub(crate) fn start(
    config: &RemoteWriteConfig,
    api: &Arc<PrometheusApi>,
    cluster: Option<Arc<dyn ClusterView>>,
) -> io::Result<()> {
    let Some(url) = config.remote_write_url.clone() else {
        return Ok(());
    };
    let wrong = |error: String| io::Error::new(io::ErrorKind::InvalidInput, error);
    sender::parse_url(&url).map_err(wrong)?;
    writer::check_interval(config).map_err(wrong)?;
    let rules = watched_rules(config).map_err(wrong)?;
    describe();
    tokio::spawn(run(config.clone(), url, rules, api.clone(), cluster));
    Ok(())
}

fn watched_rules(config: &RemoteWriteConfig) -> Result<Reloaded<Rules>, String> {
    let Some(path) = config.remote_write_config.clone() else {
        return Ok(Rules::default().into());
    };
    let files = vec![path.clone()];
    Reloaded::watch("remote write rules", files, move || {
        let in_file = |error: &dyn Display| format!("--remoteWrite.config: {}: {error}", path.display());
        let text = text::read(&path).map_err(|error| in_file(&error))?;
        text.parse::<Rules>().map_err(|error| in_file(&error))
    })
}

/// Writes as soon as the directory for the queue can be used. Until then queries are answered all the same: its disk may be full.
async fn run(
    config: RemoteWriteConfig,
    url: String,
    rules: Reloaded<Rules>,
    api: Arc<PrometheusApi>,
    cluster: Option<Arc<dyn ClusterView>>,
) {
    let (writer, sender) = loop {
        match prepare(&config, &url, &rules, &api, cluster.is_some()) {
            Ok(prepared) => break prepared,
            Err(error) => {
                counter!("vt_remote_write_errors_total").increment(1);
                tracing::error!(%error, "remote write of span metrics failed; retrying");
            }
        }
        tokio::time::sleep(PAUSE).await;
    };
    tracing::info!(url = without_secrets(&url), "remote write of span metrics enabled");
    tokio::spawn(sender.run());
    match cluster {
        None => writer.alone().await,
        Some(view) => writer.in_turns(Turns::new(view)).await,
    }
}

fn prepare(
    config: &RemoteWriteConfig,
    url: &str,
    rules: &Reloaded<Rules>,
    api: &Arc<PrometheusApi>,
    in_turns: bool,
) -> Result<(Writer, Sender), String> {
    let directory = &config.remote_write_queue_path;
    let in_directory = |error: io::Error| format!("--remoteWrite.queuePath: {}: {error}", directory.display());
    let queue = Queue::open(directory, config.remote_write_max_queue_bytes.as_usize() as u64).map_err(in_directory)?;
    if in_turns {
        // What an earlier process left is written again, by whoever has the turn.
        queue.clear().map_err(in_directory)?;
    }
    let queue = Arc::new(queue);
    let sender = Sender::new(url, rules.clone(), queue.clone())?;
    let writer = Writer::new(config, rules.clone(), api.clone(), queue)?;
    Ok((writer, sender))
}

/// Says what the metrics mean, and shows them from the start.
fn describe() {
    describe_counter!(
        "vt_remote_write_samples_total",
        "samples computed from spans for remote write"
    );
    describe_counter!(
        "vt_remote_write_requests_total",
        "remote write requests that were accepted, were rejected or failed"
    );
    describe_counter!(
        "vt_remote_write_dropped_requests_total",
        "remote write requests dropped because they were rejected or the queue was full"
    );
    describe_counter!(
        "vt_remote_write_errors_total",
        "failures to compute or queue remote write samples; see the log for the cause"
    );
    describe_gauge!(
        "vt_remote_write_queue_bytes",
        "bytes of remote write samples queued on disk"
    );
    counter!("vt_remote_write_samples_total").increment(0);
    counter!("vt_remote_write_dropped_requests_total").increment(0);
    counter!("vt_remote_write_errors_total").increment(0);
    gauge!("vt_remote_write_queue_bytes").set(0.0);
}
