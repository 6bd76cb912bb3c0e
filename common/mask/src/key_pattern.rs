//! The entries of `attributes` and `except`. Operators write them as they do in queries and in Collector
//! configurations, and a rule that silently matched nothing would leak what it was meant to hide. So each usual
//! notation is either understood or refused. A real key may look like a notation, so an entry has several readings.

use super::builtin::ends_with;

/// Where in a span a value is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum ValueLevel {
    /// In a pattern, all levels. For a value, an unknown level.
    Any,
    Resource,
    Scope,
    Span,
    Event,
    Link,
    /// One of [`FIELDS`].
    Field,
}

/// The strings that are not attributes, each with its other names in TraceQL, LogsQL and OTTL.
const FIELDS: [(&str, &[&str]); 9] = [
    ("span:name", &[]),
    (
        "span:statusMessage",
        &[
            "statusMessage",
            "status_message",
            "status.message",
            "span.status.message",
        ],
    ),
    ("span:traceState", &["trace_state", "span.trace_state"]),
    ("event:name", &["event:event_name", "spanevent.name"]),
    ("link:traceState", &["link:link_trace_state"]),
    ("instrumentation:name", &["scope_name", "instrumentation_scope.name"]),
    (
        "instrumentation:version",
        &["scope_version", "instrumentation_scope.version"],
    ),
    ("instrumentation:schemaUrl", &[]),
    ("resource:schemaUrl", &[]),
];

/// Prefixes of the names that query languages give to fields other than attributes.
const FIELD_PREFIXES: [&str; 8] = [
    "span:",
    "event:",
    "link:",
    "instrumentation:",
    "resource:",
    "trace:",
    "derived:",
    "genai:",
];

/// The prefixes of attribute keys. The first that fits applies.
const ATTRIBUTE_PREFIXES: [(&str, ValueLevel); 25] = [
    // OTTL, and the tables of the Collector's ClickHouse exporter
    ("span.attributes.", ValueLevel::Span),
    ("resource.attributes.", ValueLevel::Resource),
    ("spanevent.attributes.", ValueLevel::Event),
    ("scope.attributes.", ValueLevel::Scope),
    ("instrumentation_scope.attributes.", ValueLevel::Scope),
    ("attributes.", ValueLevel::Any),
    ("SpanAttributes.", ValueLevel::Span),
    ("ResourceAttributes.", ValueLevel::Resource),
    // TraceQL
    ("span.", ValueLevel::Span),
    ("resource.", ValueLevel::Resource),
    ("event.", ValueLevel::Event),
    ("link.", ValueLevel::Link),
    ("instrumentation.", ValueLevel::Scope),
    (".", ValueLevel::Any),
    // LogsQL
    ("span_attr:", ValueLevel::Span),
    ("resource_attr:", ValueLevel::Resource),
    ("scope_attr:", ValueLevel::Scope),
    ("event:event_attr:", ValueLevel::Event),
    ("event_attr:", ValueLevel::Event),
    ("link:link_attr:", ValueLevel::Link),
    ("link_attr:", ValueLevel::Link),
    // Jaeger, Zipkin, Datadog and JSONPath
    ("tags.", ValueLevel::Any),
    ("tag.", ValueLevel::Any),
    ("@", ValueLevel::Any),
    ("$.", ValueLevel::Any),
];

/// The reason why an entry could never match what its author means.
#[derive(Debug, thiserror::Error)]
pub enum KeyPatternError {
    #[error("write only a key, without a condition or a regular expression: * is the only wildcard")]
    NotAKey,
    #[error("write the key of an attribute, or one of {}", FIELDS.map(|(name, _)| name).join(", "))]
    UnknownField,
}

/// One reading of an entry.
#[derive(Debug)]
pub(super) struct KeyPattern {
    level: ValueLevel,
    pub glob: String,
}

impl KeyPattern {
    /// Returns all readings of an entry.
    pub(super) fn parse(entry: &str) -> Result<Vec<Self>, KeyPatternError> {
        let reading = |level, glob: &str| Self {
            level,
            glob: glob.to_owned(),
        };
        let entry = without_subscript(unquote(entry));
        let mut readings = vec![reading(ValueLevel::Any, &entry)];
        let scoped = ATTRIBUTE_PREFIXES
            .iter()
            .find_map(|(prefix, level)| Some((*prefix, *level, strip_prefix(&entry, prefix)?)));
        let mut key = entry.as_str();
        if let Some((prefix, level, rest)) = scoped {
            let has_index = prefix.ends_with(':') && matches!(level, ValueLevel::Event | ValueLevel::Link);
            key = unquote(if has_index { without_index(rest) } else { rest });
            // `tags.*` does not mean all attributes.
            if level != ValueLevel::Any || key != "*" || prefix == "attributes." {
                readings.push(reading(level, key));
            }
        }
        if key.is_empty() || is_expression(key) || entry.starts_with(".*") || entry.starts_with(".+") {
            return Err(KeyPatternError::NotAKey);
        }
        let is_alias = |alias: &&str| alias.eq_ignore_ascii_case(without_index(&entry));
        if let Some((field, _)) = FIELDS.iter().find(|(_, aliases)| aliases.iter().any(is_alias)) {
            readings.push(reading(ValueLevel::Field, field));
        } else if scoped.is_none()
            && FIELD_PREFIXES
                .iter()
                .any(|prefix| strip_prefix(&entry, prefix).is_some())
            && !FIELDS
                .iter()
                .any(|(field, _)| glob_matches(entry.as_bytes(), field.as_bytes()))
        {
            return Err(KeyPatternError::UnknownField);
        }
        Ok(readings)
    }

    pub(super) fn matches(&self, level: ValueLevel, name: &str) -> bool {
        let is_at_level = self.level == level || self.level == ValueLevel::Any || level == ValueLevel::Any;
        is_at_level && glob_matches(self.glob.as_bytes(), name.as_bytes())
    }
}

/// Returns advice for a valid entry that may mean something else to its author. Masking both meanings would destroy
/// data that the author wants to keep.
pub(super) fn ambiguity(entry: &str) -> Option<&'static str> {
    let entry = unquote(entry);
    let mut known_prefixes = FIELD_PREFIXES
        .into_iter()
        .chain(ATTRIBUTE_PREFIXES.map(|(prefix, _)| prefix));
    match entry {
        "name" | "span.name" | "event.name" => Some(
            "it matches attributes only. For the names of spans or events, write span:name or event:name. A leading \
             dot ends this warning",
        ),
        _ if entry.contains(':') && !known_prefixes.any(|prefix| strip_prefix(entry, prefix).is_some()) => {
            Some("the text before the colon counts as a part of the key. A leading dot ends this warning")
        }
        _ => None,
    }
}

fn strip_prefix<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    let (start, rest) = text.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}

fn unquote(text: &str) -> &str {
    let unquoted = |quote: char| text.strip_prefix(quote)?.strip_suffix(quote);
    ['"', '\'', '`'].into_iter().find_map(unquoted).unwrap_or(text)
}

/// Rewrites `attributes["a"]` as `attributes.a`.
fn without_subscript(entry: &str) -> String {
    match entry.strip_suffix(']').and_then(|entry| entry.split_once('[')) {
        Some((map, key)) if unquote(key) != key => format!("{map}.{}", unquote(key)),
        _ => entry.to_owned(),
    }
}

/// Removes the index that LogsQL appends to the fields of events and links. A rule applies to all of them.
fn without_index(name: &str) -> &str {
    match name.rsplit_once(':') {
        Some((name, index)) if index == "*" || index.parse::<u32>().is_ok() => name,
        _ => name,
    }
}

/// True if `key` has the syntax of a condition, a regular expression or SQL's `LIKE`.
fn is_expression(key: &str) -> bool {
    key.contains(['"', '\'', '`', '=', '{', '(', '?', ';', '%'])
        || [".+", "[0-9", "[a-z", "[A-Z", "[.]", "[*]"]
            .iter()
            .any(|part| key.contains(part))
        || key.ends_with('$')
        || (key.starts_with('/') && key.ends_with('/'))
}

/// True if `name` matches `glob`, in which `*` matches any string. Case is ignored, because header names vary in case.
fn glob_matches(glob: &[u8], name: &[u8]) -> bool {
    let mut parts = glob.split(|byte| *byte == b'*');
    let first = parts.next().unwrap_or_default();
    let Some((start, mut rest)) = name.split_at_checked(first.len()) else {
        return false;
    };
    if !start.eq_ignore_ascii_case(first) {
        return false;
    }
    let Some(last) = parts.next_back() else {
        return rest.is_empty();
    };
    for part in parts.filter(|part| !part.is_empty()) {
        match rest.windows(part.len()).position(|it| it.eq_ignore_ascii_case(part)) {
            Some(offset) => rest = rest.get(offset + part.len()..).unwrap_or_default(),
            None => return false,
        }
    }
    ends_with(rest, last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn star_matches_any_string() {
        for (glob, matching, other) in [
            ("a.b", "A.b", "a.bc"),
            ("a.*", "a.", "a"),
            ("*.b", "x.y.B", "x.bb"),
            ("*pass*", "db.Password", "pas"),
            ("ab*ba", "abba", "aba"),
            ("a*b*b", "a.b.b", "a.b"),
        ] {
            assert!(glob_matches(glob.as_bytes(), matching.as_bytes()), "{glob}");
            assert!(!glob_matches(glob.as_bytes(), other.as_bytes()), "{glob}");
        }
    }
}
