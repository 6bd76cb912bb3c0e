//! The flags that set the memory budget. VictoriaTraces has the same names.

use super::available::available_memory;
use super::budget::{MemoryBudget, ProcessRole};
use crate::config::{ByteSize, ByteSizeError};

const DEFAULT_ALLOWED_PERCENT: f64 = 90.0;

/// A smaller budget would not hold the buffers that every process needs.
const MIN_ALLOWED: ByteSize = ByteSize::mib(128);

/// The memory size to assume if the system does not report it.
const FALLBACK_MEMORY: ByteSize = ByteSize::gib(1);

/// Flags for the memory of the whole process.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "Memory")]
pub struct MemoryConfig {
    /// Memory that the process may use. The limits of requests, queries, buffers and caches are shares of it, unless
    /// their own flags are set. 0: --memory.allowedPercent applies
    #[arg(long = "memory.allowedBytes", default_value = "0", value_parser = parse_bytes, value_name = "SIZE")]
    pub memory_allowed_bytes: ByteSize,

    /// Like --memory.allowedBytes, as a percentage of the container's limit or else of the machine's memory
    #[arg(long = "memory.allowedPercent", default_value_t = DEFAULT_ALLOWED_PERCENT, value_parser = parse_percent, value_name = "PERCENT")]
    pub memory_allowed_percent: f64,
}

#[derive(Debug, thiserror::Error)]
enum InvalidMemoryFlag {
    #[error(transparent)]
    NotASize(#[from] ByteSizeError),
    #[error("expected 0 or at least {MIN_ALLOWED}, got {0} bytes")]
    TooSmall(u64),
    #[error("expected a number from 1 to 100, got {0:?}")]
    Percent(String),
}

fn parse_bytes(text: &str) -> Result<ByteSize, InvalidMemoryFlag> {
    let size: ByteSize = text.parse()?;
    if size.bytes() > 0 && size < MIN_ALLOWED {
        return Err(InvalidMemoryFlag::TooSmall(size.bytes()));
    }
    Ok(size)
}

fn parse_percent(text: &str) -> Result<f64, InvalidMemoryFlag> {
    let percent = text.parse().ok();
    percent
        .filter(|percent| (1.0..=100.0).contains(percent))
        .ok_or_else(|| InvalidMemoryFlag::Percent(text.to_owned()))
}

impl MemoryConfig {
    /// Returns the budget of a process with this role.
    pub fn budget(&self, role: ProcessRole) -> MemoryBudget {
        MemoryBudget::new(self.allowed(), role)
    }

    pub(super) fn allowed(&self) -> ByteSize {
        self.allowed_within(available_memory().map(ByteSize::new))
    }

    pub(super) fn allowed_within(&self, available: Option<ByteSize>) -> ByteSize {
        let default_size = available.unwrap_or(FALLBACK_MEMORY);
        let allowed = match self.memory_allowed_bytes.bytes() {
            0 => percentage(default_size, self.memory_allowed_percent),
            // The flag may have been copied from a larger container.
            _ => available.map_or(self.memory_allowed_bytes, |size| size.min(self.memory_allowed_bytes)),
        };
        allowed.max(MIN_ALLOWED)
    }
}

fn percentage(size: ByteSize, percent: f64) -> ByteSize {
    let mebibytes = (size.bytes() >> 20) as f64;
    ByteSize::mib((mebibytes * percent / 100.0) as u64)
}

impl Default for MemoryConfig {
    /// Returns the default values of the flags.
    fn default() -> Self {
        Self {
            memory_allowed_bytes: ByteSize::default(),
            memory_allowed_percent: DEFAULT_ALLOWED_PERCENT,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Args, FromArgMatches};

    fn parse(args: &[&str]) -> Result<MemoryConfig, clap::Error> {
        let command = MemoryConfig::augment_args(clap::Command::new("test").no_binary_name(true));
        MemoryConfig::from_arg_matches(&command.try_get_matches_from(args)?)
    }

    #[test]
    fn bytes_override_the_percentage_within_the_available_memory() {
        let percent = "--memory.allowedPercent=50";
        for (args, available_mib, allowed_mib) in [
            (&[][..], Some(1_000), 900),
            (&[], None, 921),
            (&[percent], Some(1_000), 500),
            (&[percent], Some(100), 128),
            (&[percent, "--memory.allowedBytes=600MiB"], Some(1_000), 600),
            (&["--memory.allowedBytes=4GiB"], Some(1_000), 1_000),
            (&["--memory.allowedBytes=4GiB"], None, 4_096),
        ] {
            let allowed = parse(args).unwrap().allowed_within(available_mib.map(ByteSize::mib));
            assert_eq!(allowed, ByteSize::mib(allowed_mib), "{args:?}");
        }
    }

    #[test]
    fn a_forgotten_unit_or_a_fraction_is_an_error() {
        for (flag, expected) in [
            ("--memory.allowedBytes=512", "at least 128MiB"),
            ("--memory.allowedBytes=512Mi", "KiB, MiB, GiB"),
            ("--memory.allowedPercent=0.6", "from 1 to 100"),
            ("--memory.allowedPercent=101", "from 1 to 100"),
            ("--memory.allowedPercent=NaN", "from 1 to 100"),
        ] {
            let error = parse(&[flag]).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
