//! The arguments of a call. What is plain is taken in any form, such as a number in quotes; nothing is left out in silence.

use super::report::Refusal;
use super::tool::{Parameter, Takes, Tool};
use super::words::{self, NAME_BYTES, nearest, quoted};
use crate::go;
use common::query::scalar::{parse_duration, parse_rfc3339};
use common::time::{TimeRange, UnixNanos};
use serde_json::{Map, Value};
use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

const MAX_TEXT_BYTES: usize = 4_000;
const DEFAULT_RANGE: Duration = Duration::from_secs(3_600);

/// What other servers call an argument, and what it may be called here.
const SYNONYMS: [(&[&str], &[&str]); 5] = [
    (&["query", "q", "filter"], &["traceql", "where"]),
    (&["from", "since", "lookback"], &["start"]),
    (&["to", "until"], &["end"]),
    (&["span_name", "name"], &["operation"]),
    (&["min_duration"], &["slower_than"]),
];

/// Each is of its parameter's type.
pub(super) struct Arguments(Map<String, Value>);

impl Arguments {
    pub(super) fn new(tool: &Tool, mut given: Map<String, Value>) -> Result<Self, Refusal> {
        // Some models fill in every argument, with nothing if they have nothing.
        given.retain(|_, value| !is_nothing(value));
        if let Some(name) = given.keys().find(|name| tool.parameter(name).is_none()) {
            return Err(unknown(tool, name, &given));
        }
        for parameter in tool.parameters {
            match given.get_mut(parameter.name) {
                Some(value) => *value = typed(parameter.takes, value).ok_or_else(|| mistyped(parameter, value))?,
                None if parameter.is_required => return Err(Refusal::new(format!("{} is missing.", parameter.name))),
                None => {}
            }
        }
        Ok(Self(given))
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name)?.as_str()
    }

    pub(super) fn texts(&self, name: &str) -> impl Iterator<Item = &str> {
        let texts = self.0.get(name).and_then(Value::as_array);
        texts.into_iter().flatten().filter_map(Value::as_str)
    }

    pub(super) fn flag(&self, name: &str) -> Option<bool> {
        self.0.get(name)?.as_bool()
    }

    pub(super) fn number(&self, name: &str) -> Option<usize> {
        usize::try_from(self.0.get(name)?.as_u64()?).ok()
    }

    /// The ids of traces or spans that an argument has.
    pub(super) fn ids<I: FromStr<Err: Display>>(&self, name: &str) -> Result<Vec<I>, Refusal> {
        let id = |text: &str| {
            text.trim()
                .parse::<I>()
                .map_err(|error| Refusal::new(format!("{name}: {error}.")))
        };
        self.text(name).into_iter().chain(self.texts(name)).map(id).collect()
    }

    /// In nanoseconds, and above zero.
    pub(super) fn duration(&self, name: &str) -> Result<Option<i64>, Refusal> {
        let read = |text| nanos(text).filter(|nanos| *nanos > 0);
        self.read(name, read, "a duration with its unit, such as 500ms or 5m")
    }

    pub(super) fn time(&self, name: &str, now: UnixNanos) -> Result<Option<UnixNanos>, Refusal> {
        let expected = "now, a relative time such as -15m, or a timestamp such as 2026-01-02T15:04:05Z";
        self.read(name, |text| moment(text, now), expected)
    }

    pub(super) fn range(&self, now: UnixNanos) -> Result<TimeRange, Refusal> {
        let end = self.time("end", now)?.unwrap_or(now);
        let start = self.time("start", now)?.unwrap_or(end.saturating_sub(DEFAULT_RANGE));
        if start >= end {
            let [start, end, now] = [start, end, now].map(words::time);
            return Err(Refusal::new(format!(
                "start ({start}) must be before end ({end}). It is now {now}."
            )));
        }
        Ok(TimeRange::new(start, end))
    }

    fn read<'a, T>(
        &'a self,
        name: &str,
        read: impl Fn(&'a str) -> Option<T>,
        expected: &str,
    ) -> Result<Option<T>, Refusal> {
        let wrong = |text| {
            Refusal::new(format!(
                "{name}: expected {expected}, got {}.",
                quoted(text, NAME_BYTES)
            ))
        };
        let value = self.text(name).map(|text| read(text.trim()).ok_or_else(|| wrong(text)));
        value.transpose()
    }

    /// The same for another call, with the members of the object `changes` in place of those that are there.
    pub(super) fn with(&self, changes: Value) -> Value {
        let mut changed = self.0.clone();
        if let Value::Object(changes) = changes {
            changed.extend(changes);
        }
        changed.into()
    }
}

fn is_nothing(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.trim().is_empty(),
        Value::Array(items) => items.is_empty(),
        _ => false,
    }
}

fn typed(takes: Takes, value: &Value) -> Option<Value> {
    let text = |value: &Value| match value {
        Value::String(text) => (text.len() <= MAX_TEXT_BYTES).then(|| text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    };
    Some(match takes {
        Takes::Text => text(value)?.into(),
        Takes::Flag => text(value)?.to_lowercase().parse::<bool>().ok()?.into(),
        Takes::Number(least, most) => {
            let number: u64 = text(value)?.trim_end_matches(".0").parse().ok()?;
            (least..=most).contains(&number).then_some(number)?.into()
        }
        Takes::Choice(words) => Some(text(value)?.to_lowercase())
            .filter(|word| words.contains(&word.as_str()))?
            .into(),
        Takes::Texts(most) => {
            let texts: Vec<String> = match value {
                Value::Array(items) => items.iter().map(text).collect::<Option<_>>()?,
                value => {
                    let text = text(value)?;
                    let by_commas = |_| text.split(',').map(|part| part.trim().to_owned()).collect();
                    serde_json::from_str(&text).unwrap_or_else(by_commas)
                }
            };
            (1..=most).contains(&texts.len()).then_some(texts)?.into()
        }
    })
}

fn mistyped(parameter: &Parameter, value: &Value) -> Refusal {
    let expected = match parameter.takes {
        Takes::Text => format!("a string of at most {MAX_TEXT_BYTES} bytes"),
        Takes::Flag => "true or false".to_owned(),
        Takes::Number(least, most) => format!("an integer from {least} to {most}"),
        Takes::Choice(words) => format!("one of {}", words.join(", ")),
        Takes::Texts(most) => format!("a list of 1 to {most} strings"),
    };
    let found = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let found = quoted(&found, NAME_BYTES);
    Refusal::new(format!("{}: expected {expected}, got {found}.", parameter.name))
}

fn unknown(tool: &Tool, name: &str, given: &Map<String, Value>) -> Refusal {
    let known: Vec<&str> = tool.parameters.iter().map(|parameter| parameter.name).collect();
    let (name, all) = (quoted(name, NAME_BYTES), known.join(", "));
    let refusal = Refusal::new(format!("{} has no argument {name}. Valid arguments: {all}.", tool.name));
    let meant = |name: &str| {
        let synonyms = SYNONYMS.iter().filter(|(theirs, _)| theirs.contains(&name));
        let mut names = std::iter::once(name).chain(synonyms.flat_map(|(_, ours)| ours.iter().copied()));
        let same = names.find(|name| known.contains(name)).map(str::to_owned);
        same.or_else(|| nearest(name, &known, |known| (**known).into()).map(|known| (*known).to_owned()))
    };
    let renamed = given.iter().map(|(name, value)| Some((meant(name)?, value.clone())));
    match renamed.collect::<Option<Map<_, _>>>() {
        Some(renamed) if renamed.len() == given.len() => refusal.next(tool, &renamed.into()),
        _ => refusal,
    }
}

fn nanos(text: &str) -> Option<i64> {
    let text = text.replace(' ', "");
    go::duration::parse(&text).ok().or_else(|| parse_duration(&text))
}

fn moment(text: &str, now: UnixNanos) -> Option<UnixNanos> {
    let nanos = match (text.parse::<u64>(), text.strip_prefix("now")) {
        // Seconds, milliseconds, microseconds or nanoseconds since 1970, by their digits.
        (Ok(number), _) if text.len() >= 10 => {
            number.checked_mul(1_000u64.pow((21 - text.len().min(21) as u32) / 3))?
        }
        (_, Some("")) => now.0,
        (_, Some(offset)) => now.0.saturating_add_signed(nanos(offset)?),
        _ => match nanos(text.trim_end_matches("ago")) {
            // Nobody asks for spans of the future.
            Some(before) => now.0.saturating_sub(before.unsigned_abs()),
            None => u64::try_from(parse_rfc3339(text)?).ok()?,
        },
    };
    // Storage counts nanoseconds with a sign, and ranges are widened to whole steps.
    (nanos < i64::MAX.cast_unsigned() / 2).then_some(UnixNanos(nanos))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_in_the_forms_that_models_write() {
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
            assert_eq!(moment(text, now), Some(UnixNanos::from_secs(1_800_000_000)), "{text}");
        }
        assert_eq!(moment("-100y", now), Some(UnixNanos(0)));
        for text in [
            "15",
            "yesterday",
            "nowish",
            "now+900y",
            "1960-01-01T00:00:00Z",
            "99999999999999999999",
        ] {
            assert_eq!(moment(text, now), None, "{text}");
        }
    }
}
