//! Runs background jobs: when to take the next step, backoff, the last error, logging and metrics. Each step acts on
//! the current state, so work that a crash or failure left unfinished is picked up again.

use common_base::backoff::Backoff;
use common_cluster::ClusterState;
use metrics::{counter, describe_counter, describe_gauge, gauge};
use parking_lot::Mutex;
use std::fmt::Display;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// Minimum pause before a state change starts a step. A job whose steps commit changes would otherwise never pause.
const MIN_PAUSE: Duration = Duration::from_millis(50);

type ClusterStateWatch = watch::Receiver<Option<Arc<ClusterState>>>;

/// Work that is repeated for as long as the node runs.
pub(crate) trait BackgroundJob: Send {
    /// Identifies the job in metrics and logs.
    const NAME: &'static str;
    /// Pause between two steps, unless the job is woken earlier.
    const INTERVAL: Duration;
    /// Additional pause after a failed step.
    const BACKOFF: Backoff;
    /// False if the first step also follows a pause.
    const STARTS_IMMEDIATELY: bool = false;

    type Error: Display + Send;

    /// Does the work that is due, if any. A running step is canceled only at shutdown.
    fn step(&mut self) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Returns when the cause of a failure may be gone. This ends any pause, including the backoff.
    fn wait_for_wakeup(&mut self) -> impl Future<Output = ()> + Send {
        pending()
    }

    fn log_failure(&self, error: &Self::Error) {
        tracing::warn!(job = Self::NAME, why = %error, "a background job failed; retrying");
    }
}

/// Runs one job, and keeps its last error for status reports.
#[derive(Default)]
pub(crate) struct JobRunner {
    states: Option<ClusterStateWatch>,
    last_error: Mutex<Option<String>>,
}

impl JobRunner {
    /// Creates a runner that also takes a step when the cluster state changes. That does not end a backoff, because
    /// most changes are unrelated to the failure.
    pub(crate) fn watching(states: ClusterStateWatch) -> Self {
        Self {
            states: Some(states),
            last_error: Mutex::default(),
        }
    }

    /// Returns the error of the last step, if it failed.
    pub(crate) fn last_error(&self) -> Option<String> {
        self.last_error.lock().clone()
    }

    /// Runs the job until the future is dropped.
    pub(crate) async fn run<J: BackgroundJob>(&self, mut job: J) {
        describe_counter!("vt_background_job_failures_total", "Failed steps of a background job");
        describe_gauge!(
            "vt_background_job_failing",
            "1 if the last step of a background job failed"
        );
        // The label is not called `job`, because Prometheus sets that one.
        let failures = counter!("vt_background_job_failures_total", "name" => J::NAME);
        let failing = gauge!("vt_background_job_failing", "name" => J::NAME);
        let mut states = self.states.clone();
        let mut backoff = J::BACKOFF;
        if !J::STARTS_IMMEDIATELY {
            sleep(J::INTERVAL).await;
        }
        loop {
            // Before the step, so that a change during the step starts another one.
            states.iter_mut().for_each(watch::Receiver::mark_unchanged);
            let error = job.step().await.err();
            *self.last_error.lock() = error.as_ref().map(ToString::to_string);
            failing.set(f64::from(u8::from(error.is_some())));
            let delay = if let Some(error) = error {
                job.log_failure(&error);
                failures.increment(1);
                backoff.next_delay()
            } else {
                backoff.reset();
                Duration::ZERO
            };
            tokio::select! {
                // A random order would make simulations nondeterministic.
                biased;
                () = job.wait_for_wakeup() => {}
                _ = timeout(delay + J::INTERVAL, state_change(&mut states, delay.max(MIN_PAUSE))) => {}
            }
        }
    }
}

/// Returns the sorted names of the jobs whose last step failed. It reads them from the rendered `metrics`, the only
/// place that all runners report to.
pub(crate) fn failing_jobs(metrics: &str) -> Vec<String> {
    let failing_name = |line: &str| {
        let sample = line.strip_prefix("vt_background_job_failing{name=\"")?;
        let (name, value) = sample.split_once("\"} ")?;
        (value.parse::<f64>().ok()? > 0.0).then(|| name.to_owned())
    };
    let mut names: Vec<String> = metrics.lines().filter_map(failing_name).collect();
    names.sort();
    names
}

/// Returns once the state has changed, but not before `min_wait`. Never returns without a subscription, or after
/// Raft has stopped.
async fn state_change(states: &mut Option<ClusterStateWatch>, min_wait: Duration) {
    if let Some(states) = states {
        sleep(min_wait).await;
        if states.changed().await.is_ok() {
            return;
        }
    }
    pending().await
}

#[cfg(test)]
mod tests;
