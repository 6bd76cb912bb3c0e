//! Configuration errors. Each message names the offending flag, key or variable.

use super::effective::FlagSource;
use super::other_binaries::SERVER_FLAGS;
use super::unsupported_flags::migration_hint;
use std::path::PathBuf;

/// The reason why a configuration is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// A flag on the command line that does not exist.
    #[error("unknown flag --{name}{}", hint("--", .name, .nearest))]
    UnknownFlag { name: String, nearest: Option<String> },
    /// A key in the configuration file that is not a flag name.
    #[error("unknown key {key:?} in {}{}", .path.display(), hint("", .key, .nearest))]
    UnknownKey {
        key: String,
        path: PathBuf,
        nearest: Option<String>,
    },
    /// An environment variable that has the prefix but matches no flag.
    #[error("unknown environment variable {name}{}", hint("", .name, .nearest))]
    UnknownVariable { name: String, nearest: Option<String> },
    /// An environment variable that VictoriaTraces would read, because its default prefix is empty.
    #[error(
        "--envflag.enable does not read the environment variable {name}: rename it to {prefix}{name}, or add --envflag.prefix="
    )]
    UnprefixedVariable { name: String, prefix: &'static str },
    /// An argument that is not a flag.
    #[error("unexpected argument {0:?}: flags begin with one or two dashes")]
    NotAFlag(String),
    /// A flag without its value.
    #[error("the flag --{0} requires a value")]
    MissingValue(String),
    /// A value that its flag does not accept.
    #[error("invalid value {value:?} for --{name}, set by {origin}: {reason}")]
    BadValue {
        name: String,
        value: String,
        origin: FlagSource,
        reason: String,
    },
    /// The configuration file is unreadable, or is not a valid TOML file of flags.
    #[error("configuration file {}: {reason}", .path.display())]
    File { path: PathBuf, reason: String },
    /// Two environment variables that differ in case only.
    #[error("the environment variables {0} and {1} set the same flag")]
    AmbiguousVariable(String, String),
    /// An argument or a variable that is not UTF-8.
    #[error("{0} is not valid UTF-8")]
    NotUtf8(String),
    /// A combination of values that clap rejects, with clap's message.
    #[error("{0}")]
    Rejected(String),
}

fn hint(prefix: &str, name: &str, nearest: &Option<String>) -> String {
    if let Some(advice) = migration_hint(name) {
        return format!("; {advice}");
    }
    if SERVER_FLAGS.lines().any(|flag| flag == name) {
        return "; only other components have it, so remove it here".to_owned();
    }
    nearest
        .as_ref()
        .map(|name| format!("; did you mean {prefix}{name}?"))
        .unwrap_or_default()
}
