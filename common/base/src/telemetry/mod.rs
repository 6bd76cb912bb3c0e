//! Self-monitoring of a process: structured logs on standard error, and metrics in the Prometheus text format.
//!
//! Both are process-wide, like the `tracing` and `metrics` crates: a binary calls [`init_logging`] and
//! [`MetricsRegistry::install`] once at startup. Other crates only emit (`tracing::info!`, `metrics::counter!`). Metric
//! names start with `vt_`. This module has no listener: the HTTP server renders the metrics.

mod help;
mod log_throttle;
mod logging;
mod metrics;
mod process;

pub use log_throttle::LogThrottle;
pub use logging::{LogFilter, LogFilterError, LogFormat, LoggerConfig, LoggingError, init_logging};
pub use metrics::{MetricsError, MetricsRegistry};
