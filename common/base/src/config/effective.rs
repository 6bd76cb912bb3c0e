//! The effective flag values and their sources, for `/flags` and the startup log.

use super::listen_addr::BIND_ERROR_PREFIX;
use super::redact::{REDACTED, redact_secrets};
use std::fmt::{self, Write};
use std::path::PathBuf;

/// The layer that set a flag's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FlagSource {
    Default,
    File(PathBuf),
    /// Holds the name of the variable.
    Environment(String),
    CommandLine,
}

/// The effective value of one flag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EffectiveFlag {
    /// The name without leading dashes.
    pub name: String,
    /// The value as written. List values are joined by commas, and an unset flag is empty. Secrets, including those in
    /// URLs, are replaced by `secret`.
    pub value: String,
    pub source: FlagSource,
}

/// All flags of a binary, sorted by name. Secrets are already redacted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EffectiveFlags {
    flags: Vec<EffectiveFlag>,
    ignored: Vec<String>,
}

impl EffectiveFlags {
    pub(super) fn new(mut flags: Vec<EffectiveFlag>) -> Self {
        flags.sort_by(|a, b| a.name.cmp(&b.name));
        for flag in &mut flags {
            flag.value = if is_secret(&flag.name) && !flag.value.is_empty() {
                REDACTED.to_owned()
            } else {
                redact_secrets(&flag.value)
            };
        }
        Self {
            flags,
            ignored: Vec::new(),
        }
    }

    pub(super) fn with_ignored(self, ignored: Vec<String>) -> Self {
        Self { ignored, ..self }
    }

    /// Returns the environment variables that were ignored because only other binaries have the corresponding flag.
    pub fn ignored(&self) -> &[String] {
        &self.ignored
    }

    pub fn get(&self, name: &str) -> Option<&EffectiveFlag> {
        self.flags.iter().find(|flag| flag.name == name)
    }

    /// True if the flag was set on the command line, in the file or in the environment, even if to its default value.
    pub fn is_explicitly_set(&self, name: &str) -> bool {
        self.get(name).is_some_and(|flag| flag.source != FlagSource::Default)
    }

    /// Lowers the `value` of a flag to `max`, unless the operator has chosen it, and records the new value.
    pub fn limit_default<T: Ord + Copy + ToString>(&mut self, name: &str, value: &mut T, max: T) {
        if !self.is_explicitly_set(name) && max < *value {
            *value = max;
            if let Some(flag) = self.flags.iter_mut().find(|flag| flag.name == name) {
                flag.value = max.to_string();
            }
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = &EffectiveFlag> {
        self.flags.iter()
    }

    /// If a startup error is about an address that cannot be bound, adds the name of the flag that set the address.
    pub fn annotate_error(&self, error: String) -> String {
        let Some((addr, reason)) = error
            .strip_prefix(BIND_ERROR_PREFIX)
            .and_then(|rest| rest.split_once(": "))
        else {
            return error;
        };
        let sets_address = |flag: &&EffectiveFlag| {
            flag.name.ends_with("istenAddr") && flag.value.split(',').any(|listed| listed.trim() == addr)
        };
        match self.iter().find(sets_address) {
            Some(flag) => format!("{BIND_ERROR_PREFIX}{addr} (--{}): {reason}", flag.name),
            None => error,
        }
    }

    /// One line per flag: `-name="value" # source`.
    pub fn render(&self) -> String {
        self.flags.iter().fold(String::new(), |mut text, flag| {
            // Writing to a String cannot fail.
            let _ = writeln!(text, "-{}={:?} # {}", flag.name, flag.value, flag.source);
            text
        })
    }
}

/// True if a flag's value must be redacted: its name suggests a secret, and not the file that holds one.
pub(super) fn is_secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    !name.ends_with("file")
        && ["pass", "secret", "token", "authkey", ".headers"]
            .iter()
            .any(|word| name.contains(word))
}

impl fmt::Display for FlagSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::File(path) => write!(f, "file {}", path.display()),
            Self::Environment(name) => write!(f, "environment variable {name}"),
            Self::CommandLine => f.write_str("command line"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flag(name: &str, value: &str) -> EffectiveFlag {
        EffectiveFlag {
            name: name.to_owned(),
            value: value.to_owned(),
            source: FlagSource::CommandLine,
        }
    }

    #[test]
    fn secrets_are_masked_and_their_files_are_not() {
        let flags = EffectiveFlags::new(vec![
            flag("httpAuth.passwordFile", "/etc/pw"),
            flag("httpAuth.password", "hunter2"),
            flag("metricsAuthKey", ""),
            flag("tlsKeyFile", "/etc/key"),
            flag("remoteWrite.url", "http://ann:hunter2@host/write"),
        ]);
        let value = |name| flags.get(name).unwrap().value.as_str();
        assert_eq!(value("httpAuth.password"), "secret");
        assert_eq!(value("httpAuth.passwordFile"), "/etc/pw");
        assert_eq!(value("metricsAuthKey"), "");
        assert_eq!(value("tlsKeyFile"), "/etc/key");
        assert_eq!(value("remoteWrite.url"), "http://secret@host/write");
        assert!(!flags.render().contains("hunter2"));
    }

    #[test]
    fn bind_error_names_the_flag() {
        let flags = EffectiveFlags::new(vec![
            flag("httpListenAddr", ":1"),
            flag("otlpGRPCListenAddr", ":2,:4317"),
        ]);
        let error = "cannot listen on :4317: Address already in use";
        assert_eq!(
            flags.annotate_error(error.to_owned()),
            "cannot listen on :4317 (--otlpGRPCListenAddr): Address already in use"
        );
        assert_eq!(flags.annotate_error("no disk: x".to_owned()), "no disk: x");
    }

    #[test]
    fn flags_are_listed_by_name_with_their_source() {
        let flags = EffectiveFlags::new(vec![flag("b", "x\"y"), flag("a", "1")]);
        assert_eq!(
            flags.render(),
            "-a=\"1\" # command line\n-b=\"x\\\"y\" # command line\n"
        );
    }
}
