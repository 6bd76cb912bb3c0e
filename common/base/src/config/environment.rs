//! Reads flags from the environment. A flag's variable is a prefix followed by the flag name with dots replaced by
//! underscores, case-insensitive (`--storage.walSync` is `VT_storage_walSync` or `VT_STORAGE_WALSYNC`).

use super::ConfigError;
use super::definitions::FlagDefinitions;
use super::other_binaries::is_known;
use super::unsupported_flags::is_unsupported_variable;
use crate::similar_names::closest_match;
use std::collections::BTreeMap;
use std::ffi::OsString;

/// The prefix of the variables, unless `--envflag.prefix` overrides it.
pub(super) const DEFAULT_PREFIX: &str = "VT_";

/// Returns the name of the variable that sets the flag `name`.
pub(super) fn variable_name(prefix: &str, name: &str) -> String {
    format!("{prefix}{}", name.replace('.', "_"))
}

/// A flag value set by an environment variable.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct EnvSetting {
    pub(super) variable: String,
    pub(super) value: String,
}

/// The flags found in the environment.
#[derive(Debug, Default)]
pub(super) struct EnvFlags {
    /// Keyed by flag name.
    pub(super) flags: BTreeMap<String, EnvSetting>,
    /// Variables for flags that only other binaries have.
    pub(super) ignored: Vec<String>,
}

/// Returns the flags that the environment sets.
pub(super) fn read(
    definitions: &FlagDefinitions,
    prefix: &str,
    env: &[(OsString, OsString)],
) -> Result<EnvFlags, ConfigError> {
    let mut found = EnvFlags::default();
    for (name, value) in env {
        let name = name.to_string_lossy();
        if !starts_with_ignoring_case(&name, prefix) {
            continue;
        }
        let is_set_by_variable = |flag: &str| variable_name(prefix, flag).eq_ignore_ascii_case(&name);
        let Some(definition) = definitions
            .iter()
            .find(|definition| is_set_by_variable(&definition.name))
        else {
            // With an empty prefix every variable matches, so only a known flag that vt lacks is an error.
            if (prefix.is_empty() && !is_unsupported_variable(&name)) || is_service_link(&name) {
                continue;
            }
            if is_known(prefix, &name) {
                found.ignored.push(name.into_owned());
                continue;
            }
            return Err(unknown_variable_error(definitions, prefix, &name));
        };
        let value = value
            .to_str()
            .ok_or_else(|| ConfigError::NotUtf8(format!("the value of {name}")))?;
        let setting = EnvSetting {
            variable: name.to_string(),
            value: value.to_owned(),
        };
        if let Some(other) = found.flags.insert(definition.name.clone(), setting) {
            return Err(ConfigError::AmbiguousVariable(other.variable, name.into_owned()));
        }
    }
    Ok(found)
}

/// Fails if a variable without a prefix names a flag. VictoriaTraces reads those with `--envflag.enable` alone, and
/// ignoring one could shorten the retention or remove a password.
pub(super) fn reject_unprefixed(
    definitions: &FlagDefinitions,
    env: &[(OsString, OsString)],
) -> Result<(), ConfigError> {
    for (name, _) in env {
        let name = name.to_string_lossy();
        let is_flag = definitions
            .iter()
            .any(|definition| variable_name("", &definition.name) == name);
        if is_flag || is_unsupported_variable(&name) {
            return Err(ConfigError::UnprefixedVariable {
                name: name.into_owned(),
                prefix: DEFAULT_PREFIX,
            });
        }
    }
    Ok(())
}

fn unknown_variable_error(definitions: &FlagDefinitions, prefix: &str, name: &str) -> ConfigError {
    let variables = definitions.iter().map(|d| variable_name(prefix, &d.name));
    ConfigError::UnknownVariable {
        nearest: closest_match(name, variables),
        name: name.to_owned(),
    }
}

fn starts_with_ignoring_case(text: &str, prefix: &str) -> bool {
    text.get(..prefix.len())
        .is_some_and(|start| start.eq_ignore_ascii_case(prefix))
}

/// True if Kubernetes set the variable for a Service. It does so in every pod of the namespace, and a Service named
/// `vt-storage` produces variables that start with `VT_`.
fn is_service_link(name: &str) -> bool {
    if name.contains(|c: char| c.is_ascii_lowercase()) {
        return false;
    }
    if name.ends_with("_SERVICE_HOST") || name.ends_with("_SERVICE_PORT") || name.contains("_SERVICE_PORT_") {
        return true;
    }
    let Some((_, port)) = name
        .rsplit_once("_PORT_")
        .filter(|(_, tail)| tail.starts_with(|c: char| c.is_ascii_digit()))
        .or_else(|| name.strip_suffix("_PORT").and_then(|head| head.rsplit_once("_PORT_")))
    else {
        return name.ends_with("_PORT");
    };
    let mut words = port.split('_');
    words
        .next()
        .is_some_and(|number| number.bytes().all(|b| b.is_ascii_digit()))
        && words
            .next()
            .is_some_and(|protocol| ["TCP", "UDP", "SCTP"].contains(&protocol))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kubernetes_service_links_are_distinguished_from_typos() {
        for name in [
            "VT_STORAGE_SERVICE_HOST",
            "VT_STORAGE_SERVICE_PORT",
            "VT_STORAGE_SERVICE_PORT_HTTP",
            "VT_STORAGE_PORT",
            "VT_STORAGE_PORT_10428_TCP",
            "VT_STORAGE_PORT_10428_TCP_PROTO",
            "VT_STORAGE_PORT_10428_TCP_PORT",
            "VT_STORAGE_PORT_10428_TCP_ADDR",
        ] {
            assert!(is_service_link(name), "{name}");
        }
        for name in [
            "VT_STORAGEDATAPAHT",
            "VT_httpListen_SERVICE_HOST",
            "VT_PORTS",
            "VT_A_PORT_X_TCP",
        ] {
            assert!(!is_service_link(name), "{name}");
        }
    }
}
