//! Structured logging to standard error, as text or as one JSON object per line.

use std::io::IsTerminal;
use std::str::FromStr;
use tracing::level_filters::LevelFilter;
use tracing::{Event, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::util::{SubscriberInitExt, TryInitError};

/// A library that logs too much at the levels meant for operators.
const NOISY_CRATE: &str = "openraft";
/// The filter for that library, unless the user sets a level for it. The two disabled modules log every message to an
/// unreachable node, and retry on their own. The storage node itself logs when a node stays down or Raft has stopped.
const NOISY_CRATE_FILTER: &str = "openraft=ERROR,openraft::replication=OFF,openraft::core::raft_core=OFF";

/// Log format and level flags.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "Logging")]
pub struct LoggerConfig {
    /// Format of log lines, which are written to standard error
    #[arg(long = "loggerFormat", value_enum, default_value = "default", value_name = "FORMAT")]
    pub logger_format: LogFormat,
    /// Minimum log level: ERROR, WARN, INFO, DEBUG, TRACE or OFF. Levels can be set per module, as in
    /// INFO,vtstorage=DEBUG
    #[arg(long = "loggerLevel", default_value = "INFO", value_name = "LEVEL")]
    pub logger_level: LogFilter,
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum LogFormat {
    /// Human-readable text; coloured on a terminal.
    Default,
    /// One JSON object per line, with the event's fields at the top level.
    Json,
}

/// Selects the events to log: a default level, and levels per module.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
pub struct LogFilter(String);

/// The string is not a valid log filter.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected a level (ERROR, WARN, INFO, DEBUG, TRACE, OFF) or a list such as INFO,vtstorage=DEBUG, got {0:?}")]
pub struct LogFilterError(String);

/// Logging was already initialized in this process.
#[derive(Debug, thiserror::Error)]
#[error("cannot set up logging: {0}")]
pub struct LoggingError(#[from] TryInitError);

impl FromStr for LogFilter {
    type Err = LogFilterError;

    fn from_str(text: &str) -> Result<Self, LogFilterError> {
        let invalid = || LogFilterError(text.chars().take(200).collect());
        // A single word that is not a level would be parsed as a module name and disable all other logging.
        let levels_only = |part: &str| part.contains('=') || part.trim().parse::<LevelFilter>().is_ok();
        if text.trim().is_empty() || !text.split(',').all(levels_only) {
            return Err(invalid());
        }
        let text: Vec<&str> = text.split(',').map(str::trim).collect();
        let text = text.join(",");
        text.parse::<Targets>().map_err(|_| invalid())?;
        Ok(Self(text))
    }
}

impl LogFilter {
    fn targets(&self) -> Targets {
        let text = if self.0.eq_ignore_ascii_case("off") || self.0.contains(NOISY_CRATE) {
            self.0.clone()
        } else {
            format!("{NOISY_CRATE_FILTER},{}", self.0)
        };
        // The filter was validated when it was created.
        text.parse().unwrap_or_default()
    }
}

/// Writes the events of this process, including panics, to standard error according to `config`, and counts them in
/// `vt_log_messages_total`.
///
/// # Errors
/// Fails if logging was already initialized.
pub fn init_logging(config: &LoggerConfig) -> Result<(), LoggingError> {
    let filter = config.logger_level.targets();
    let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr);
    let lines = match config.logger_format {
        LogFormat::Default => lines.with_ansi(std::io::stderr().is_terminal()).boxed(),
        LogFormat::Json => lines
            .json()
            .flatten_event(true)
            .with_current_span(false)
            .with_span_list(false)
            .boxed(),
    };
    tracing_subscriber::registry()
        .with(filter)
        .with(lines)
        .with(LogCountLayer)
        .try_init()?;
    std::panic::set_hook(Box::new(|panic| {
        let location = panic.location().map(ToString::to_string).unwrap_or_default();
        let backtrace = std::backtrace::Backtrace::capture();
        tracing::error!(location, %backtrace, "panic: {}", panic.payload_as_str().unwrap_or("no message"));
    }));
    Ok(())
}

/// Counts log messages by level.
struct LogCountLayer;

impl<S: Subscriber> Layer<S> for LogCountLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        ::metrics::counter!("vt_log_messages_total", "level" => event.metadata().level().as_str()).increment(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing::Level;

    #[test]
    fn filters_are_levels_or_levels_per_module() {
        for text in [
            "INFO",
            "warn",
            "OFF",
            "INFO,vtstorage=DEBUG",
            "error,vtinsert::otlp=trace",
        ] {
            assert_eq!(text.parse::<LogFilter>().unwrap().to_string(), text);
        }
        for text in ["", "INOF", "vtstorage", "INFO,vtstorage", "a=b=c"] {
            assert!(text.parse::<LogFilter>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn unreachable_raft_peers_are_not_logged_as_errors() {
        let targets = "INFO".parse::<LogFilter>().unwrap().targets();
        for module in ["openraft::replication", "openraft::core::raft_core"] {
            assert!(!targets.would_enable(module, &Level::ERROR), "{module}");
        }
    }

    #[test]
    fn explicit_levels_override_the_default_suppression() {
        let logs = |text: &str, module, level| {
            let targets = text.parse::<LogFilter>().unwrap().targets();
            targets.would_enable(module, &level)
        };
        assert!(logs("INFO", "vtstorage::node", Level::INFO) && !logs("INFO", "vtstorage", Level::DEBUG));
        assert!(logs("WARN, vtstorage=DEBUG", "vtstorage::node", Level::DEBUG));
        assert!(logs("WARN,vtstorage=DEBUG", "vtstorage_engine::store", Level::DEBUG));
        assert!(logs("INFO", "openraft::engine", Level::ERROR) && !logs("INFO", "openraft::engine", Level::WARN));
        assert!(logs("info,openraft=debug", "openraft::replication", Level::DEBUG));
        assert!(!logs("OFF", "openraft", Level::ERROR) && !logs("off", "vtstorage", Level::ERROR));
    }
}
