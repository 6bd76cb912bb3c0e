//! The configuration file: TOML whose keys are flags' names. A dot in a name may be written as a table
//! (`[storage]` and `walSync = "always"`) or as a dotted or quoted key (`"storage.walSync" = "always"`).

use super::ConfigError;
use super::definitions::{Arity, Definitions};
use super::masked::without_secrets;
use std::collections::BTreeMap;
use std::path::Path;
use toml::{Table, Value};

/// The flags that `text`, the content of the file at `path`, sets: values by flag name, several for a list.
pub(super) fn read(
    definitions: &Definitions,
    path: &Path,
    text: &str,
) -> Result<BTreeMap<String, Vec<String>>, ConfigError> {
    let refuse = |reason: String| ConfigError::File {
        path: path.to_owned(),
        reason,
    };
    // The parser shows the line that it cannot read, which may have a password in a URL.
    let table: Table = text
        .parse()
        .map_err(|error: toml::de::Error| refuse(without_secrets(&crate::text::toml_error(text, &error))))?;
    let mut leaves = Vec::new();
    flatten("", table, &mut leaves);
    let mut flags = BTreeMap::new();
    for (key, value) in leaves {
        let Some(definition) = definitions.get(&key) else {
            if let Some((table, name)) = below_a_table(definitions, &key) {
                return Err(refuse(format!(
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
            (Value::Array(items), Arity::List) => items.into_iter().map(scalar).collect(),
            (value, _) => scalar(value).map(|value| vec![value]),
        };
        let values = values.ok_or_else(|| refuse(format!("{key:?} must be {}", expected(definition.arity))))?;
        if flags.insert(key.clone(), values).is_some() {
            return Err(refuse(format!("{key:?} is set twice")));
        }
    }
    Ok(flags)
}

/// The table and the flag of a key that would be right without the table: a table goes on until the next one begins.
fn below_a_table<'a>(definitions: &Definitions, key: &'a str) -> Option<(&'a str, &'a str)> {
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
        Value::Boolean(truth) => Some(truth.to_string()),
        Value::Datetime(_) | Value::Array(_) | Value::Table(_) => None,
    }
}

fn expected(arity: Arity) -> &'static str {
    match arity {
        Arity::Switch => "true or false",
        Arity::One => "a string, a number or a boolean",
        Arity::List => "a string, a number, or an array of them",
    }
}
