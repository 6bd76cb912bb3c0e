//! The metrics of the process: those recorded through the `metrics` crate, and the kernel's process statistics.

use super::{help, process};
use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder, PrometheusHandle};
use std::fmt::Write;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Bucket bounds of histograms whose name ends in `_seconds`.
const SECONDS_BUCKETS: &[f64] = &[
    0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0,
    60.0,
];
/// Bucket bounds of histograms whose name ends in `_bytes`.
const BYTES_BUCKETS: &[f64] = &[
    256.0,
    1024.0,
    4096.0,
    16_384.0,
    65_536.0,
    262_144.0,
    1_048_576.0,
    4_194_304.0,
    16_777_216.0,
    67_108_864.0,
];
/// Bucket bounds of all other histograms, which record counts.
const COUNT_BUCKETS: &[f64] = &[
    1.0, 3.0, 10.0, 30.0, 100.0, 300.0, 1_000.0, 3_000.0, 10_000.0, 30_000.0, 100_000.0,
];

/// Interval at which histogram samples are aggregated into their buckets between scrapes.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(5);

/// The metrics recorder could not be set up.
#[derive(Debug, thiserror::Error)]
#[error("cannot set up metrics: {0}")]
pub struct MetricsError(#[from] BuildError);

/// A handle for rendering the recorded metrics. Cheap to clone.
#[derive(Clone)]
pub struct MetricsRegistry {
    handle: PrometheusHandle,
    app: &'static str,
    version: &'static str,
    started: SystemTime,
}

impl MetricsRegistry {
    /// Installs the process-wide recorder for the `metrics` macros. `app` and `version` identify the binary.
    ///
    /// # Errors
    /// Fails if a recorder is already installed.
    pub fn install(app: &'static str, version: &'static str) -> Result<Self, MetricsError> {
        let handle = builder()?.install_recorder()?;
        help::describe();
        Ok(Self {
            handle,
            app,
            version,
            started: SystemTime::now(),
        })
    }

    /// Creates a registry that nothing records to, for routers in tests.
    pub fn detached(app: &'static str, version: &'static str) -> Result<Self, MetricsError> {
        let handle = builder()?.build_recorder().handle();
        Ok(Self {
            handle,
            app,
            version,
            started: SystemTime::now(),
        })
    }

    /// Returns the name of the binary.
    pub fn app(&self) -> &'static str {
        self.app
    }

    /// Renders all metrics in the Prometheus text format.
    pub fn render(&self) -> String {
        let mut text = self.handle.render();
        process::render(&mut text);
        self.render_app(&mut text);
        text
    }

    /// Bounds the memory of histograms between scrapes. Never returns; spawn it alongside the server.
    pub async fn run_maintenance(self) {
        let mut ticks = tokio::time::interval(MAINTENANCE_INTERVAL);
        loop {
            ticks.tick().await;
            self.handle.run_upkeep();
        }
    }

    fn render_app(&self, text: &mut String) {
        let started = self
            .started
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_secs_f64();
        let uptime = self.started.elapsed().unwrap_or_default().as_secs_f64();
        // Writing to a String cannot fail.
        let _ = write!(
            text,
            "# HELP vt_app_version Component name, version and commit; always 1\n\
             # TYPE vt_app_version gauge\nvt_app_version{{app=\"{}\",version=\"{}\",commit=\"{}\"}} 1\n\
             # HELP process_start_time_seconds When the process started, in seconds since 1970\n\
             # TYPE process_start_time_seconds gauge\nprocess_start_time_seconds {started:.3}\n\
             # HELP vt_app_uptime_seconds How long the process has run\n\
             # TYPE vt_app_uptime_seconds gauge\nvt_app_uptime_seconds {uptime:.3}\n",
            self.app,
            self.version,
            crate::version::commit()
        );
    }
}

fn builder() -> Result<PrometheusBuilder, BuildError> {
    PrometheusBuilder::new()
        .set_buckets(COUNT_BUCKETS)?
        .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), SECONDS_BUCKETS)?
        .set_buckets_for_metric(Matcher::Suffix("_bytes".to_owned()), BYTES_BUCKETS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histogram_buckets_depend_on_the_unit() {
        let recorder = builder().unwrap().build_recorder();
        let handle = recorder.handle();
        ::metrics::with_local_recorder(&recorder, || {
            ::metrics::histogram!("vt_test_duration_seconds").record(0.003);
            ::metrics::histogram!("vt_test_size_bytes").record(300.0);
            ::metrics::histogram!("vt_test_rows").record(7.0);
            ::metrics::counter!("vt_test_total", "type" => "a").increment(2);
        });
        let metrics = MetricsRegistry {
            handle,
            app: "test",
            version: "1.2.3",
            started: SystemTime::now(),
        };
        let text = metrics.render();
        for line in [
            "vt_test_duration_seconds_bucket{le=\"0.0025\"} 0",
            "vt_test_duration_seconds_bucket{le=\"0.005\"} 1",
            "vt_test_size_bytes_bucket{le=\"1024\"} 1",
            "vt_test_rows_bucket{le=\"10\"} 1",
            "vt_test_total{type=\"a\"} 2",
            "vt_app_version{app=\"test\",version=\"1.2.3\",commit=\"unknown\"} 1",
        ] {
            assert!(text.lines().any(|other| other == line), "{line} is missing in:\n{text}");
        }
        assert!(text.contains("\nprocess_resident_memory_bytes "), "{text}");
    }
}
