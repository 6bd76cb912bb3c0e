//! Tests of the job runner, on a paused clock.

use super::*;
use metrics::{Counter, Gauge, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Notify;
use tokio::time::Instant;

/// Fails the steps with the given indexes, and records when each step starts.
struct ScriptedJob<const STARTS_IMMEDIATELY: bool> {
    failing_steps: &'static [usize],
    created_at: Instant,
    step_millis: Mutex<Vec<u128>>,
    wake: Notify,
    /// If set, each step changes the cluster state.
    commits_to: Option<watch::Sender<Option<Arc<ClusterState>>>>,
}

impl<const IMMEDIATELY: bool> BackgroundJob for &ScriptedJob<IMMEDIATELY> {
    const NAME: &'static str = "scripted";
    const INTERVAL: Duration = Duration::from_millis(1_000);
    const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_millis(500));
    const STARTS_IMMEDIATELY: bool = IMMEDIATELY;
    type Error = String;

    async fn step(&mut self) -> Result<(), String> {
        let mut steps = self.step_millis.lock();
        let index = steps.len();
        steps.push(self.created_at.elapsed().as_millis());
        if let Some(states) = &self.commits_to {
            states.send_replace(None);
        }
        if self.failing_steps.contains(&index) {
            return Err(format!("step {index} failed"));
        }
        Ok(())
    }

    async fn wait_for_wakeup(&mut self) {
        self.wake.notified().await;
    }
}

impl<const IMMEDIATELY: bool> ScriptedJob<IMMEDIATELY> {
    fn new(failing_steps: &'static [usize]) -> Self {
        Self {
            failing_steps,
            created_at: Instant::now(),
            step_millis: Mutex::default(),
            wake: Notify::new(),
            commits_to: None,
        }
    }

    /// Runs the job until `scenario` ends. Returns the start times of the steps.
    async fn run_during(&self, runner: &JobRunner, scenario: impl Future<Output = ()>) -> Vec<u128> {
        tokio::select! {
            () = runner.run(self) => panic!("the runner ended"),
            () = scenario => self.step_millis.lock().clone(),
        }
    }
}

async fn pass_millis(millis: u64) {
    sleep(Duration::from_millis(millis)).await;
}

#[tokio::test(start_paused = true)]
async fn first_step_follows_a_pause_unless_the_job_starts_immediately() {
    let runner = JobRunner::default();
    let delayed = ScriptedJob::<false>::new(&[]);
    assert_eq!(delayed.run_during(&runner, pass_millis(2_500)).await, [1_000, 2_000]);
    let immediate = ScriptedJob::<true>::new(&[]);
    assert_eq!(immediate.run_during(&runner, pass_millis(1_500)).await, [0, 1_000]);
}

#[tokio::test(start_paused = true)]
async fn backoff_grows_to_its_maximum_and_is_reset_by_a_success() {
    let job = ScriptedJob::<true>::new(&[0, 1, 2, 3, 5]);
    let steps = job.run_during(&JobRunner::default(), pass_millis(8_000)).await;
    let pauses: Vec<u128> = steps.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert_eq!(pauses, [1_200, 1_400, 1_500, 1_500, 1_000, 1_200]);
}

#[tokio::test(start_paused = true)]
async fn state_change_ends_the_interval_but_not_the_backoff() {
    let (states, receiver) = watch::channel(None);
    let scenario = async {
        for _ in 0..2 {
            pass_millis(100).await;
            states.send_replace(None);
        }
        pass_millis(1_500).await;
    };
    let job = ScriptedJob::<true>::new(&[1]);
    let steps = job.run_during(&JobRunner::watching(receiver), scenario).await;
    assert_eq!(steps, [0, 100, 300, 1_300]);
}

#[tokio::test(start_paused = true)]
async fn change_during_a_step_starts_another_after_the_minimum_pause() {
    let (states, receiver) = watch::channel(None);
    let mut job = ScriptedJob::<true>::new(&[]);
    job.commits_to = Some(states);
    let steps = job.run_during(&JobRunner::watching(receiver), pass_millis(120)).await;
    assert_eq!(steps, [0, 50, 100]);
}

#[tokio::test(start_paused = true)]
async fn job_keeps_its_interval_after_raft_has_stopped() {
    let (states, receiver) = watch::channel(None);
    drop(states);
    let job = ScriptedJob::<true>::new(&[]);
    let steps = job.run_during(&JobRunner::watching(receiver), pass_millis(2_500)).await;
    assert_eq!(steps, [0, 1_000, 2_000]);
}

#[tokio::test(start_paused = true)]
async fn waking_a_job_ends_its_backoff_without_resetting_it() {
    let job = ScriptedJob::<true>::new(&[0, 1]);
    let scenario = async {
        pass_millis(10).await;
        job.wake.notify_one();
        pass_millis(2_000).await;
    };
    assert_eq!(job.run_during(&JobRunner::default(), scenario).await, [0, 10, 1_410]);
}

/// Records the one counter and the one gauge of a job.
#[derive(Default)]
struct JobMetrics {
    failures: Arc<AtomicU64>,
    failing: Arc<AtomicU64>,
}

impl Recorder for JobMetrics {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        let labels: Vec<_> = key.labels().map(|label| (label.key(), label.value())).collect();
        assert_eq!(labels, [("name", "scripted")]);
        Counter::from_arc(self.failures.clone())
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(self.failing.clone())
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> metrics::Histogram {
        metrics::Histogram::noop()
    }
}

#[tokio::test(start_paused = true)]
async fn last_error_and_metrics_follow_the_last_step() {
    let metrics = JobMetrics::default();
    let _recording = metrics::set_default_local_recorder(&metrics);
    let runner = JobRunner::default();
    let status = || {
        let failing = f64::from_bits(metrics.failing.load(Ordering::Relaxed));
        (runner.last_error(), failing, metrics.failures.load(Ordering::Relaxed))
    };
    let scenario = async {
        pass_millis(100).await;
        assert_eq!(status(), (Some("step 0 failed".to_owned()), 1.0, 1));
        pass_millis(1_200).await;
        assert_eq!(status(), (Some("step 1 failed".to_owned()), 1.0, 2));
        pass_millis(1_400).await;
        assert_eq!(status(), (None, 0.0, 2));
    };
    ScriptedJob::<true>::new(&[0, 1]).run_during(&runner, scenario).await;
}

#[test]
fn only_jobs_whose_last_step_failed_are_listed() {
    let metrics = r#"
vt_background_job_failures_total{name="rollups"} 3
vt_background_job_failing{name="tiering"} 1
vt_background_job_failing{name="rollups"} 0
vt_background_job_failing{name="erasure"} 1
"#;
    assert_eq!(failing_jobs(metrics), ["erasure", "tiering"]);
}
