//! Sends span metrics to a Prometheus-compatible server by remote write, so that they can be retained longer than the
//! spans.
//!
//! Each interval is computed after a delay (`writer`), using the PromQL queries in a config file (`rules`). Spans that
//! arrive even later add to the counters of a later interval (`counters`). Requests are queued on disk (`queue`) until
//! the server accepts them (`sender`), and survive restarts of either side. In a cluster, only one node writes at a time
//! (`lease`). Long spans count when they end (`prometheus::long_spans`), because they arrive after the interval of their
//! start was written.

mod checkpoints;
mod config;
mod counters;
mod error;
mod evaluator;
mod exemplars;
mod gauges;
mod lease;
mod message;
mod position;
mod queue;
mod rules;
mod sender;
#[cfg(test)]
mod tests;
mod totals;
mod windows;
mod writer;

pub(crate) use checkpoints::CheckpointStore;
pub(crate) use config::RemoteWriteConfig;

use super::PrometheusApi;
use crate::http_client::parse_http_url;
use common_base::config::redact_secrets;
use common_base::reload::HotReloaded;
use common_model::text;
use error::RemoteWriteError;
use lease::RemoteWriteLeaseClient;
use metrics::{counter, describe_counter, describe_gauge, gauge};
use queue::RemoteWriteQueue;
use rules::RemoteWriteRules;
use sender::RemoteWriteSender;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use writer::RemoteWriteProducer;

/// Delay before another attempt to open the queue directory.
const QUEUE_OPEN_RETRY_DELAY: Duration = Duration::from_secs(10);

/// Starts remote write if a URL is configured. In a cluster, the node only writes while it holds the lease. The rules
/// file is reloaded when it changes. Must be called within a Tokio runtime.
///
/// # Errors
/// Fails if the rules file cannot be read, or if it or the flags are invalid, since nothing would ever be written.
pub(crate) fn start(
    config: &RemoteWriteConfig,
    api: &Arc<PrometheusApi>,
    checkpoints: CheckpointStore,
) -> io::Result<()> {
    let Some(url) = config.remote_write_url.clone() else {
        return Ok(());
    };
    let invalid_input = |error: RemoteWriteError| io::Error::new(io::ErrorKind::InvalidInput, error);
    parse_http_url(&url).map_err(|error| invalid_input(error.into()))?;
    writer::check_interval(config).map_err(invalid_input)?;
    let rules = watch_rules(config).map_err(invalid_input)?;
    describe_metrics();
    tokio::spawn(run(config.clone(), url, rules, api.clone(), checkpoints));
    Ok(())
}

fn watch_rules(config: &RemoteWriteConfig) -> Result<HotReloaded<RemoteWriteRules>, RemoteWriteError> {
    let Some(path) = config.remote_write_config.clone() else {
        return Ok(RemoteWriteRules::default().into());
    };
    let files = vec![path.clone()];
    HotReloaded::watch("remote write rules", files, move || {
        let in_file = |error| RemoteWriteError::RulesFile {
            path: path.clone(),
            error,
        };
        let text = text::read(&path).map_err(|error| in_file(error.into()))?;
        text.parse::<RemoteWriteRules>().map_err(in_file)
    })
}

/// Starts writing as soon as the queue directory is usable. Its disk may be full, which must not keep the node from
/// serving queries.
async fn run(
    config: RemoteWriteConfig,
    url: String,
    rules: HotReloaded<RemoteWriteRules>,
    api: Arc<PrometheusApi>,
    checkpoints: CheckpointStore,
) {
    let (writer, sender) = loop {
        match prepare(&config, &url, &rules, &api, &checkpoints) {
            Ok(prepared) => break prepared,
            Err(error) => {
                counter!("vt_remote_write_errors_total").increment(1);
                tracing::error!(%error, "remote write of span metrics failed; retrying");
            }
        }
        tokio::time::sleep(QUEUE_OPEN_RETRY_DELAY).await;
    };
    tracing::info!(url = redact_secrets(&url), "remote write of span metrics enabled");
    tokio::spawn(sender.run());
    match checkpoints {
        CheckpointStore::File(_) => writer.run_standalone().await,
        CheckpointStore::Cluster(view) => writer.run_with_lease(RemoteWriteLeaseClient::new(view)).await,
    }
}

fn prepare(
    config: &RemoteWriteConfig,
    url: &str,
    rules: &HotReloaded<RemoteWriteRules>,
    api: &Arc<PrometheusApi>,
    checkpoints: &CheckpointStore,
) -> Result<(RemoteWriteProducer, RemoteWriteSender), RemoteWriteError> {
    let directory = &config.remote_write_queue_path;
    let in_directory = |error| RemoteWriteError::OpenQueue {
        path: directory.clone(),
        error,
    };
    let queue = RemoteWriteQueue::open(directory, config.remote_write_max_queue_bytes.as_usize() as u64)
        .map_err(in_directory)?;
    if matches!(checkpoints, CheckpointStore::Cluster(_)) {
        // The lease holder rewrites whatever an earlier process left in the queue.
        queue.clear().map_err(in_directory)?;
    }
    let queue = Arc::new(queue);
    let sender = RemoteWriteSender::new(url, rules.clone(), queue.clone())?;
    let writer = RemoteWriteProducer::new(config, rules.clone(), api.clone(), queue, checkpoints.clone())?;
    Ok((writer, sender))
}

/// Registers the descriptions of the metrics, and initializes them so that they are exported from the start.
fn describe_metrics() {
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
    describe_counter!(
        "vt_remote_write_truncated_traces_total",
        "times that remote write missed calls of a trace that is too large; see the log for its ID"
    );
    describe_gauge!(
        "vt_remote_write_queue_bytes",
        "bytes of remote write samples queued on disk"
    );
    counter!("vt_remote_write_samples_total").increment(0);
    counter!("vt_remote_write_dropped_requests_total").increment(0);
    counter!("vt_remote_write_errors_total").increment(0);
    counter!("vt_remote_write_truncated_traces_total").increment(0);
    counter!("vt_remote_write_requests_total", "outcome" => "failed").increment(0);
    gauge!("vt_remote_write_queue_bytes").set(0.0);
}
