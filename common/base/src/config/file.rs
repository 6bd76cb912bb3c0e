//! Reads flags from the configuration file, a TOML file whose keys are flag names. A name with a dot may be written as
//! a table (`[storage]` and `walSync = "always"`) or as a dotted or quoted key (`"storage.walSync" = "always"`).

use super::ConfigError;
use super::definitions::{FlagArity, FlagDefinitions};
use super::redact::redact_secrets;
use std::collections::BTreeMap;
use std::path::Path;
use toml::{Table, Value};

/// Parses `text`, the contents of the file at `path`. Returns the values by flag name; a list flag may have several.
pub(super) fn read(
    definitions: &FlagDefinitions,
    path: &Path,
    text: &str,
) -> Result<BTreeMap<String, Vec<String>>, ConfigError> {
    let file_error = |reason: String| ConfigError::File {
        path: path.to_owned(),
        reason,
    };
    // The parser quotes the offending line, which may contain a URL with a password.
    let table: Table = text
        .parse()
        .map_err(|error: toml::de::Error| file_error(redact_secrets(&common_model::text::toml_error(text, &error))))?;
    let mut leaves = Vec::new();
    flatten("", table, &mut leaves);
    let mut flags = BTreeMap::new();
    for (key, value) in leaves {
        let Some(definition) = definitions.get(&key) else {
            if let Some((table, name)) = split_misplaced_key(definitions, &key) {
                return Err(file_error(format!(
                    "unknown key {key}; if you mean {name}, put it above [{table}]"
                )));
            }
            return Err(ConfigError::UnknownKey {
                nearest: definitions.nearest(&key),
                key,
                path: path.to_owned(),
            });
        };
        let values = match (value, definition.arity) {
            (Value::Array(items), FlagArity::List) => items.into_iter().map(scalar).collect(),
            (value, _) => scalar(value).map(|value| vec![value]),
        };
        let values = values.ok_or_else(|| file_error(format!("{key:?} must be {}", expected(definition.arity))))?;
        if flags.insert(definition.name.clone(), values).is_some() {
            return Err(file_error(format!("{key:?} is set twice")));
        }
    }
    Ok(flags)
}

/// Splits a key into a table and a flag name, if the key would be valid outside the table. This mistake is easy to
/// make, because a TOML table extends until the next one starts.
fn split_misplaced_key<'a>(definitions: &FlagDefinitions, key: &'a str) -> Option<(&'a str, &'a str)> {
    let mut parts = key
        .match_indices('.')
        .filter_map(|(dot, _)| Some((key.get(..dot)?, key.get(dot + 1..)?)));
    parts.find(|(_, name)| definitions.get(name).is_some())
}

fn flatten(prefix: &str, table: Table, leaves: &mut Vec<(String, Value)>) {
    for (key, value) in table {
        let name = if prefix.is_empty() {
            key
        } else {
            format!("{prefix}.{key}")
        };
        match value {
            Value::Table(table) => flatten(&name, table, leaves),
            value => leaves.push((name, value)),
        }
    }
}

fn scalar(value: Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text),
        Value::Integer(number) => Some(number.to_string()),
        Value::Float(number) => Some(number.to_string()),
        Value::Boolean(boolean) => Some(boolean.to_string()),
        Value::Datetime(_) | Value::Array(_) | Value::Table(_) => None,
    }
}

fn expected(arity: FlagArity) -> &'static str {
    match arity {
        FlagArity::Switch => "true or false",
        FlagArity::One => "a string, a number or a boolean",
        FlagArity::List => "a string, a number, or an array of them",
    }
}
