//! Configuration of a binary. Flags are declared with clap and set from four layers, in increasing precedence:
//! defaults, a TOML file, the environment, and the command line.
//!
//! Each crate declares its own flags as a `#[derive(clap::Args)]` struct whose `long` names are the flag names. A
//! binary flattens those structs into one and calls [`load`]. To avoid clashes, both struct names and field names
//! (clap's group and argument ids) must be unique within the binary. Plain `bool` fields become flags that accept
//! `-name`, `-name=true` and `-name=false`. `Vec` fields accept repetition and commas.
//!
//! ```
//! use common_base::config::{ByteSize, LoadOutcome, Period, load};
//!
//! #[derive(clap::Args)]
//! struct ExampleConfig {
//!     /// How long spans are kept.
//!     #[arg(long = "retentionPeriod", default_value = "7d", value_parser = Period::parse_months)]
//!     retention_period: Period,
//!     /// The largest accepted request.
//!     #[arg(long = "opentelemetry.traces.maxRequestSize", default_value = "64MiB")]
//!     max_request_size: ByteSize,
//! }
//!
//! let args = ["example".into(), "-retentionPeriod=30d".into()];
//! let LoadOutcome::Run(config, flags) = load::<ExampleConfig>(clap::Command::new("example"), args, []).unwrap() else {
//!     panic!("neither --help nor --version was requested");
//! };
//! assert_eq!(config.retention_period, Period::from_days(30));
//! assert_eq!(config.max_request_size.bytes(), 64 << 20);
//! assert_eq!(flags.get("retentionPeriod").unwrap().value, "30d");
//! ```
//!
//! Apart from the loader's own three flags (`config`, `envflag.enable`, `envflag.prefix`), only `unsupported_flags`,
//! `ineffective_flags` and `other_binaries` know about specific flags. There is no global state: the caller passes the
//! loaded values on.

mod byte_size;
mod command_line;
mod definitions;
mod effective;
mod environment;
mod error;
mod file;
mod ineffective_flags;
mod listen_addr;
mod loader;
mod markdown;
mod mistakes;
mod other_binaries;
mod period;
mod redact;
mod short_help;
#[cfg(test)]
mod tests;
mod unsupported_flags;

pub use byte_size::{ByteSize, ByteSizeError};
pub use effective::{EffectiveFlag, EffectiveFlags, FlagSource};
pub use error::ConfigError;
pub use listen_addr::ListenAddr;
pub use loader::{LoadOutcome, build_command, load, load_or_exit};
pub use markdown::{FlagTable, flag_names};
pub use mistakes::{ValueMistake, check_value};
pub use other_binaries::{SERVER_FLAGS, VTCTL_FLAGS};
pub use period::{Period, PeriodError};
pub use redact::redact_secrets;
pub use short_help::ShortHelp;
