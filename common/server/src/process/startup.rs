//! The setup and teardown shared by the `main` functions of all server binaries.

use super::exposure;
use clap::{Args, Command};
use common_base::config::{EffectiveFlags, FlagSource, load_or_exit};
use common_base::memory::{MemoryConfig, start_memory_monitor};
use common_base::open_files;
use common_base::telemetry::{LoggerConfig, LoggingError, MetricsError, MetricsRegistry, init_logging};
use rustix::fs::Mode;
use rustix::process::umask;
use std::fmt::Display;
use std::process::ExitCode;

/// A failure during process initialization.
#[derive(Debug, thiserror::Error)]
pub enum ProcessInitError {
    #[error(transparent)]
    Logging(#[from] LoggingError),
    #[error(transparent)]
    Metrics(#[from] MetricsError),
    /// The runtime or a thread could not be started.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error("RUST_MIN_STACK must be from 2097152 (2 MiB) to 268435456 (256 MiB), or unset")]
    StackSize,
}

/// Validates `RUST_MIN_STACK`, from which Rust takes the stack size of new threads. The limits on nested input rely on
/// the default of 2 MiB, and threads with huge stacks cannot be started. Either problem would abort the process.
///
/// # Errors
/// Fails if the value is too small or too large. Rust ignores a value that is not a number.
pub fn check_stack_size() -> Result<(), ProcessInitError> {
    let size = std::env::var("RUST_MIN_STACK")
        .ok()
        .and_then(|size| size.parse::<usize>().ok());
    match size {
        Some(size) if !(2 << 20..=256 << 20).contains(&size) => Err(ProcessInitError::StackSize),
        _ => Ok(()),
    }
}

/// The number of runtime threads that serve connections. Long-running work uses other threads.
#[derive(Clone, Copy, Debug)]
pub enum WorkerThreads {
    /// For binaries that receive spans. With fewer threads, storage nodes use more CPU per span.
    AllCores,
    /// For binaries that serve queries. More threads would mostly wake each other up.
    HalfOfCores,
}

/// Loads the flags, initializes logging and metrics, and runs `run` to completion. An invalid flag exits the process
/// with a message. `name` identifies the binary in logs and metrics. `release_free_pages` makes the allocator return its
/// unused memory to the kernel.
pub fn main<C, E, R>(
    name: &'static str,
    worker_threads: WorkerThreads,
    command: Command,
    process_flags: impl FnOnce(&C) -> (&LoggerConfig, &MemoryConfig),
    release_free_pages: fn(),
    run: impl FnOnce(C, EffectiveFlags, MetricsRegistry) -> R,
) -> ExitCode
where
    C: Args,
    E: Display,
    R: Future<Output = Result<(), E>>,
{
    let (config, flags) = load_or_exit::<C>(command);
    // Spans record the activity of the traced services' users, so other users of this host must not be able to read the
    // files that the process creates.
    umask(Mode::RWXG | Mode::RWXO);
    let (logger, memory) = process_flags(&config);
    let initialized = init(name, worker_threads, logger).and_then(|initialized| {
        log_start(name, &flags);
        start_memory_monitor(memory, release_free_pages)?;
        Ok(initialized)
    });
    let result = match initialized {
        Ok((runtime, metrics)) => {
            let effective_flags = flags.clone();
            runtime
                .block_on(run(config, flags, metrics))
                .map_err(|error| effective_flags.annotate_error(error.to_string()))
        }
        Err(error) => Err(error.to_string()),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{name} is exiting: {error}");
            ExitCode::FAILURE
        }
    }
}

fn init(
    name: &'static str,
    worker_threads: WorkerThreads,
    logger: &LoggerConfig,
) -> Result<(tokio::runtime::Runtime, MetricsRegistry), ProcessInitError> {
    init_logging(logger)?;
    check_stack_size()?;
    open_files::raise_limit();
    let metrics = MetricsRegistry::install(name, env!("CARGO_PKG_VERSION"))?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(worker_threads.count())
        .enable_all()
        .build()?;
    Ok((runtime, metrics))
}

impl WorkerThreads {
    fn count(self) -> usize {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        match self {
            Self::AllCores => cores,
            Self::HalfOfCores => cores.div_ceil(2),
        }
    }
}

fn log_start(name: &str, flags: &EffectiveFlags) {
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        commit = common_base::version::commit(),
        "starting {name}"
    );
    for flag in flags.iter().filter(|flag| flag.source != FlagSource::Default) {
        tracing::info!(flag = flag.name, value = flag.value, source = %flag.source, "flag set");
    }
    if !flags.ignored().is_empty() {
        let variables = flags.ignored().join(", ");
        tracing::info!(
            variables,
            "ignored environment variables for flags that only other components have"
        );
    }
    for flag in exposure::loopback_defaults(flags) {
        tracing::warn!(
            "other hosts cannot connect to {}: to allow that, set --listenOnAllInterfaces, or another --{}",
            flag.value,
            flag.name
        );
    }
    for warning in flags.ineffective_flag_warnings() {
        tracing::warn!("{warning}");
    }
}
