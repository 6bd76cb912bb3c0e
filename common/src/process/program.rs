//! What every `main` does before and after its program's own part.

use crate::config::{EffectiveFlags, Source, load_or_exit};
use crate::open_files;
use crate::telemetry::{LoggerConfig, LoggingError, Metrics, MetricsError, init_logging};
use clap::{Args, Command};
use rustix::fs::Mode;
use rustix::process::umask;
use std::fmt::Display;
use std::process::ExitCode;

/// Why a program could not even begin.
#[derive(Debug, thiserror::Error)]
pub enum ProgramError {
    #[error(transparent)]
    Logging(#[from] LoggingError),
    #[error(transparent)]
    Metrics(#[from] MetricsError),
    /// The runtime.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error("RUST_MIN_STACK must be from 2097152 (2 MiB) to 268435456 (256 MiB), or unset")]
    StackSize,
}

/// Rust takes the stack size of new threads from `RUST_MIN_STACK`. The limits on nested input rely on the default of 2 MiB, and
/// threads with huge stacks cannot be started: both would abort the process.
///
/// # Errors
/// When the variable has such a value. Rust ignores one that is not a number.
pub fn check_stack_size() -> Result<(), ProgramError> {
    let size = std::env::var("RUST_MIN_STACK")
        .ok()
        .and_then(|size| size.parse::<usize>().ok());
    match size {
        Some(size) if !(2 << 20..=256 << 20).contains(&size) => Err(ProgramError::StackSize),
        _ => Ok(()),
    }
}

/// How many threads serve connections. What takes long is done on others.
#[derive(Clone, Copy, Debug)]
pub enum Connections {
    /// For programs that receive spans: with fewer, storage nodes take more CPU per span.
    OnAllCores,
    /// For programs that answer queries: more threads would mostly wake each other.
    OnHalfOfTheCores,
}

/// Loads the flags (a wrong one ends the process with a message), starts logs and metrics, and runs `run` to its end.
/// `name` is the program's in logs and metrics.
pub fn main<C, E, R>(
    name: &'static str,
    connections: Connections,
    command: Command,
    logger: impl FnOnce(&C) -> &LoggerConfig,
    run: impl FnOnce(C, EffectiveFlags, Metrics) -> R,
) -> ExitCode
where
    C: Args,
    E: Display,
    R: Future<Output = Result<(), E>>,
{
    let (config, flags) = load_or_exit::<C>(command);
    // Spans hold what users of the traced services did: other users of this host shall not read the files that are
    // made.
    umask(Mode::RWXG | Mode::RWXO);
    let ended = match start(name, connections, logger(&config)) {
        Ok((runtime, metrics)) => {
            log_start(name, &flags);
            let given = flags.clone();
            runtime
                .block_on(run(config, flags, metrics))
                .map_err(|error| given.naming(error.to_string()))
        }
        Err(error) => Err(error.to_string()),
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{name} is exiting: {error}");
            ExitCode::FAILURE
        }
    }
}

fn start(
    name: &'static str,
    connections: Connections,
    logger: &LoggerConfig,
) -> Result<(tokio::runtime::Runtime, Metrics), ProgramError> {
    init_logging(logger)?;
    check_stack_size()?;
    open_files::raise_limit();
    let metrics = Metrics::install(name, env!("CARGO_PKG_VERSION"))?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(connections.threads())
        .enable_all()
        .build()?;
    Ok((runtime, metrics))
}

impl Connections {
    fn threads(self) -> usize {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        match self {
            Self::OnAllCores => cores,
            Self::OnHalfOfTheCores => cores.div_ceil(2),
        }
    }
}

fn log_start(name: &str, flags: &EffectiveFlags) {
    tracing::info!(version = env!("CARGO_PKG_VERSION"), "starting {name}");
    for flag in flags.iter().filter(|flag| flag.source != Source::Default) {
        tracing::info!(flag = flag.name, value = flag.value, source = %flag.source, "flag set");
    }
    if !flags.ignored().is_empty() {
        let variables = flags.ignored().join(", ");
        tracing::info!(
            variables,
            "ignored environment variables for flags that only other components have"
        );
    }
    for warning in flags.without_effect() {
        tracing::warn!("{warning}");
    }
}
