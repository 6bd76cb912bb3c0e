//! Validates the arguments of a tool call. Unambiguous values are accepted in any form, such as a number in quotes. No
//! argument is silently ignored.

use super::render::{self, MAX_NAME_BYTES, quoted};
use super::report::ToolError;
use super::tool::{McpTool, ToolParameter, ToolParameterType};
use common_base::similar_names::closest_match;
use common_model::pasted::PastedId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::scalar::{TimeArgument, TimeRole, parse_duration};
use serde_json::{Map, Value};
use std::time::Duration;

const MAX_STRING_ARGUMENT_BYTES: usize = 4_000;
const DEFAULT_RANGE: Duration = Duration::from_secs(3_600);

/// Argument names used by other MCP servers, each with the names they may correspond to here.
const SYNONYMS: [(&[&str], &[&str]); 5] = [
    (&["query", "q", "filter"], &["traceql", "where"]),
    (&["from", "since", "lookback"], &["start"]),
    (&["to", "until"], &["end"]),
    (&["span_name", "name"], &["operation"]),
    (&["min_duration"], &["slower_than"]),
];

/// The validated arguments of a tool call. Each value has the type of its parameter.
pub(super) struct ToolArguments(Map<String, Value>);

impl ToolArguments {
    pub(super) fn new(tool: &McpTool, mut arguments: Map<String, Value>) -> Result<Self, ToolError> {
        // Some models send every argument, with an empty value for those they do not use.
        arguments.retain(|_, value| !is_empty_value(value));
        if let Some(name) = arguments.keys().find(|name| tool.parameter(name).is_none()) {
            return Err(unknown_argument_error(tool, name, &arguments));
        }
        for parameter in tool.parameters {
            match arguments.get_mut(parameter.name) {
                Some(value) => {
                    *value = coerce(parameter.value_type, value).ok_or_else(|| type_error(parameter, value))?
                }
                None if parameter.is_required => return Err(ToolError::new(format!("{} is missing.", parameter.name))),
                None => {}
            }
        }
        Ok(Self(arguments))
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub(super) fn string(&self, name: &str) -> Option<&str> {
        self.0.get(name)?.as_str()
    }

    pub(super) fn strings(&self, name: &str) -> impl Iterator<Item = &str> {
        let items = self.0.get(name).and_then(Value::as_array);
        items.into_iter().flatten().filter_map(Value::as_str)
    }

    pub(super) fn boolean(&self, name: &str) -> Option<bool> {
        self.0.get(name)?.as_bool()
    }

    pub(super) fn number(&self, name: &str) -> Option<usize> {
        usize::try_from(self.0.get(name)?.as_u64()?).ok()
    }

    /// Parses an argument as one or more trace or span ids.
    pub(super) fn ids<I: PastedId>(&self, name: &str) -> Result<Vec<I>, ToolError> {
        let parse_id = |text: &str| I::from_pasted(text).map_err(|error| ToolError::new(format!("{name}: {error}.")));
        self.string(name)
            .into_iter()
            .chain(self.strings(name))
            .map(parse_id)
            .collect()
    }

    /// Parses an argument as a positive duration, in nanoseconds.
    pub(super) fn duration(&self, name: &str) -> Result<Option<i64>, ToolError> {
        let parse = |text| parse_duration_nanos(text).filter(|nanos| *nanos > 0);
        self.parse_with(name, parse, "a duration with its unit, such as 500ms or 5m")
    }

    pub(super) fn time(&self, name: &str, now: UnixNanos) -> Result<Option<UnixNanos>, ToolError> {
        let expected = "now, a relative time such as -15m, or a timestamp such as 2026-01-02T15:04:05Z";
        self.parse_with(name, |text| parse_time(text, now), expected)
    }

    pub(super) fn range(&self, now: UnixNanos) -> Result<TimeRange, ToolError> {
        let end = self.time("end", now)?.unwrap_or(now);
        let start = self.time("start", now)?.unwrap_or(end.saturating_sub(DEFAULT_RANGE));
        if start >= end {
            let [start, end, now] = [start, end, now].map(render::format_time);
            return Err(ToolError::new(format!(
                "start ({start}) must be before end ({end}). It is now {now}."
            )));
        }
        Ok(TimeRange::new(start, end))
    }

    fn parse_with<'a, T>(
        &'a self,
        name: &str,
        parse: impl Fn(&'a str) -> Option<T>,
        expected: &str,
    ) -> Result<Option<T>, ToolError> {
        let invalid = |text| {
            ToolError::new(format!(
                "{name}: expected {expected}, got {}.",
                quoted(text, MAX_NAME_BYTES)
            ))
        };
        let value = self
            .string(name)
            .map(|text| parse(text.trim()).ok_or_else(|| invalid(text)));
        value.transpose()
    }

    /// Returns these arguments for a follow-up call, overridden by the members of the JSON object `changes`.
    pub(super) fn with_overrides(&self, changes: Value) -> Value {
        let mut changed = self.0.clone();
        if let Value::Object(changes) = changes {
            changed.extend(changes);
        }
        changed.into()
    }
}

fn is_empty_value(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.trim().is_empty(),
        Value::Array(items) => items.is_empty(),
        _ => false,
    }
}

/// Converts `value` to the type of a parameter. Returns `None` if it cannot be converted or is out of range.
fn coerce(parameter_type: ToolParameterType, value: &Value) -> Option<Value> {
    let text = |value: &Value| match value {
        Value::String(text) => (text.len() <= MAX_STRING_ARGUMENT_BYTES).then(|| text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    };
    Some(match parameter_type {
        ToolParameterType::String => text(value)?.into(),
        ToolParameterType::Boolean => text(value)?.to_lowercase().parse::<bool>().ok()?.into(),
        ToolParameterType::Integer(min, max) => {
            let number: u64 = text(value)?.trim_end_matches(".0").parse().ok()?;
            (min..=max).contains(&number).then_some(number)?.into()
        }
        ToolParameterType::Choice(choices) => Some(text(value)?.to_lowercase())
            .filter(|word| choices.contains(&word.as_str()))?
            .into(),
        ToolParameterType::StringList(max) => {
            let texts: Vec<String> = match value {
                Value::Array(items) => items.iter().map(text).collect::<Option<_>>()?,
                value => {
                    let text = text(value)?;
                    let split_at_commas = |_| text.split(',').map(|part| part.trim().to_owned()).collect();
                    serde_json::from_str(&text).unwrap_or_else(split_at_commas)
                }
            };
            (1..=max).contains(&texts.len()).then_some(texts)?.into()
        }
    })
}

fn type_error(parameter: &ToolParameter, value: &Value) -> ToolError {
    let expected = match parameter.value_type {
        ToolParameterType::String => format!("a string of at most {MAX_STRING_ARGUMENT_BYTES} bytes"),
        ToolParameterType::Boolean => "true or false".to_owned(),
        ToolParameterType::Integer(min, max) => format!("an integer from {min} to {max}"),
        ToolParameterType::Choice(choices) => format!("one of {}", choices.join(", ")),
        ToolParameterType::StringList(max) => format!("a list of 1 to {max} strings"),
    };
    let found = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let found = quoted(&found, MAX_NAME_BYTES);
    ToolError::new(format!("{}: expected {expected}, got {found}.", parameter.name))
}

fn unknown_argument_error(tool: &McpTool, name: &str, arguments: &Map<String, Value>) -> ToolError {
    let known: Vec<&str> = tool.parameters.iter().map(|parameter| parameter.name).collect();
    let name = quoted(name, MAX_NAME_BYTES);
    let valid_names = known.join(", ");
    let tool_error = ToolError::new(format!(
        "{} has no argument {name}. Valid arguments: {valid_names}.",
        tool.name
    ));
    let intended_name = |name: &str| {
        let synonyms = SYNONYMS
            .iter()
            .filter(|(foreign_names, _)| foreign_names.contains(&name));
        let mut names = std::iter::once(name).chain(synonyms.flat_map(|(_, local_names)| local_names.iter().copied()));
        let exact_match = names.find(|name| known.contains(name));
        exact_match
            .or_else(|| closest_match(name, known.iter().copied()))
            .map(str::to_owned)
    };
    let renamed = arguments
        .iter()
        .map(|(name, value)| Some((intended_name(name)?, value.clone())));
    match renamed.collect::<Option<Map<_, _>>>() {
        Some(renamed) if renamed.len() == arguments.len() => tool_error.with_suggestion(tool, &renamed.into()),
        _ => tool_error,
    }
}

fn parse_duration_nanos(text: &str) -> Option<i64> {
    let text = text.replace(' ', "");
    vtselect_go_formats::duration::parse(&text)
        .ok()
        .or_else(|| parse_duration(&text))
}

fn parse_time(text: &str, now: UnixNanos) -> Option<UnixNanos> {
    let time = TimeArgument::parse(text, TimeRole::Exact).ok()?.resolve(now);
    // Storage uses signed nanoseconds, and ranges are later widened to whole steps, so leave headroom.
    (time.0 < i64::MAX.cast_unsigned() / 2).then_some(time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_time_formats_used_by_models() {
        let now = UnixNanos::from_secs(1_800_000_900);
        for text in [
            "-15m",
            "15m",
            "now-15m",
            "now - 15m",
            "15m ago",
            "2027-01-15T08:00:00Z",
            "2027-01-15T09:00:00+01:00",
            "1800000000",
            "1800000000000",
            "1800000000000000",
            "1800000000000000000",
        ] {
            assert_eq!(
                parse_time(text, now),
                Some(UnixNanos::from_secs(1_800_000_000)),
                "{text}"
            );
        }
        assert_eq!(parse_time("now", now), Some(now));
        assert_eq!(parse_time("2027-01-15", now), Some(now.day().start()));
        assert_eq!(parse_time("-100y", now), Some(UnixNanos(0)));
        for text in [
            "15",
            "yesterday",
            "nowish",
            "now+900y",
            "1960-01-01T00:00:00Z",
            "99999999999999999999",
        ] {
            assert_eq!(parse_time(text, now), None, "{text}");
        }
    }
}
