//! Translates a search tag (`key`, `value`) to a filter on a single span.
//!
//! A plain key is looked up in the attributes of the span, its scope, its resource, its events and its links. The value
//! is compared with the string form of the attribute, so `123` matches a number. The tag keys under which responses
//! show span fields match those fields. A key prefix selects one level: `resource_attr:k` and `scope_attr:k`, as in
//! VictoriaTraces, and `span_attr:k` for symmetry.
//!
//! A value that starts with `~` is also treated as an unanchored regular expression (as in VictoriaTraces). A value
//! that contains `.*`, `.+` or an escaped punctuation character is also treated as an anchored one (as in Jaeger with
//! Elasticsearch). A number in exponent notation, which is how very large and very small numbers are displayed, also
//! matches that numeric value. The literal string always matches too, and a list also matches by its elements.

use crate::tag_match::tag_alternatives;
use common_model::span::{SpanKind, StatusCode};
use common_model::value::write_double;
use common_plan::contract::QueryError;
use common_plan::query::regexp::to_regex;
use common_plan::query::{Column, EventField, LinkField, SpanField, SpanFilter, TextMatch};
use std::sync::Arc;

/// Returns the filter for a tag. Fails if a value starts with `~` but is not a valid regular expression.
pub(crate) fn tag_filter(key: &str, value: &str) -> Result<SpanFilter, QueryError> {
    let matcher = TagValueMatcher::parse(value)?;
    Ok(match key {
        "error" => error_filter(value).unwrap_or_else(|| matcher.at_any_level(key)),
        "span.kind" => match SpanKind::from_name(&value.to_ascii_lowercase()) {
            Some(kind) if !value.is_empty() => field_equals(SpanField::Kind, kind.0),
            _ => matcher.at_any_level(key),
        },
        "span.status" => parse_status(value).map_or_else(
            || matcher.at_any_level(key),
            |code| field_equals(SpanField::StatusCode, code.0),
        ),
        "otel.status_code" => {
            let code = parse_status(value).map_or(SpanFilter::None, |code| field_equals(SpanField::StatusCode, code.0));
            either(code, matcher.at_any_level(key))
        }
        "otel.status_description" => matcher.field_or_attribute(SpanField::StatusMessage, key),
        "otel.scope.name" | "otel.library.name" => matcher.field_or_attribute(SpanField::ScopeName, key),
        "otel.scope.version" | "otel.library.version" => matcher.field_or_attribute(SpanField::ScopeVersion, key),
        "w3c.tracestate" => matcher.field_or_attribute(SpanField::TraceState, key),
        "scope.name" => matcher.on_column(Column::Field(SpanField::ScopeName)),
        "scope.version" => matcher.on_column(Column::Field(SpanField::ScopeVersion)),
        "event" => either(
            matcher.on_column(Column::Event {
                field: EventField::Name,
                index: None,
            }),
            matcher.at_any_level(key),
        ),
        _ => matcher.attribute(key),
    })
}

/// Matches spans with error status or with an `error` attribute that is true, as set by Envoy and OpenTracing.
/// `error=false` matches all other spans. `error=unset` matches the unset status, as in VictoriaTraces.
fn error_filter(value: &str) -> Option<SpanFilter> {
    let by_attribute = ["true", "True", "TRUE"].map(|text| SpanFilter::text_equals(Column::span("error"), text));
    let mut is_error = vec![field_equals(SpanField::StatusCode, StatusCode::ERROR.0)];
    is_error.extend(by_attribute);
    let is_error = SpanFilter::Or(is_error);
    match value {
        "unset" => Some(field_equals(SpanField::StatusCode, StatusCode::UNSET.0)),
        _ => vtselect_go_formats::go_bool(value).map(|error| if error { is_error } else { !is_error }),
    }
}

fn parse_status(value: &str) -> Option<StatusCode> {
    [
        ("unset", StatusCode::UNSET),
        ("ok", StatusCode::OK),
        ("error", StatusCode::ERROR),
    ]
    .into_iter()
    .find(|(name, _)| value.eq_ignore_ascii_case(name))
    .map(|(_, code)| code)
}

pub(super) fn field_equals(field: SpanField, number: i32) -> SpanFilter {
    SpanFilter::between(field, number, number)
}

fn either(a: SpanFilter, b: SpanFilter) -> SpanFilter {
    match (a, b) {
        (SpanFilter::None, f) | (f, SpanFilter::None) => f,
        (a, SpanFilter::Or(mut rest)) => {
            rest.insert(0, a);
            SpanFilter::Or(rest)
        }
        (a, b) => SpanFilter::Or(vec![a, b]),
    }
}

/// The alternative interpretations of a tag value. At least one must match.
struct TagValueMatcher(Vec<TextMatch>);

impl TagValueMatcher {
    fn parse(value: &str) -> Result<Self, QueryError> {
        let mut matches = vec![TextMatch::Equals(value.into())];
        matches.extend(without_exponent(value).map(|text| TextMatch::Equals(text.into())));
        if let Some(pattern) = value.strip_prefix('~') {
            let pattern = to_regex(pattern).map_err(|error| QueryError::Invalid(error.to_string()))?;
            let pattern = TextMatch::Regex(pattern.into());
            pattern.compile()?;
            matches.push(pattern);
        } else if looks_like_pattern(value)
            && let Ok(pattern) = to_regex(value)
        {
            let pattern = TextMatch::Regex(format!("^(?:{pattern})$").into());
            if pattern.compile().is_ok() {
                matches.push(pattern);
            }
        }
        Ok(Self(matches))
    }

    fn on_column(&self, column: Column) -> SpanFilter {
        self.on_any_column([column])
    }

    fn on_any_column(&self, columns: impl IntoIterator<Item = Column>) -> SpanFilter {
        let mut tests = Vec::new();
        for column in columns {
            tests.extend(self.0.iter().flat_map(|text| tag_alternatives(&column, text)));
        }
        SpanFilter::any(tests)
    }

    /// Matches the attribute `key` at any level.
    fn at_any_level(&self, key: &str) -> SpanFilter {
        let key: Arc<str> = key.into();
        self.on_any_column([
            Column::span(key.clone()),
            Column::scope(key.clone()),
            Column::resource(key.clone()),
            Column::Event {
                field: EventField::Attr(key.clone()),
                index: None,
            },
            Column::Link {
                field: LinkField::Attr(key),
                index: None,
            },
        ])
    }

    fn field_or_attribute(&self, field: SpanField, key: &str) -> SpanFilter {
        either(self.on_column(Column::Field(field)), self.at_any_level(key))
    }

    /// Matches an attribute whose key may have a level prefix.
    fn attribute(&self, key: &str) -> SpanFilter {
        if let Some(key) = key.strip_prefix("resource_attr:") {
            self.on_column(Column::resource(key))
        } else if let Some(key) = key.strip_prefix("scope_attr:") {
            self.on_column(Column::scope(key))
        } else if let Some(key) = key.strip_prefix("span_attr:") {
            self.on_column(Column::span(key))
        } else if let Some(rest) = key.strip_prefix("resource.") {
            either(self.on_column(Column::resource(rest)), self.at_any_level(key))
        } else {
            self.at_any_level(key)
        }
    }
}

/// If `value` is a finite number in exponent notation, returns the string form that an attribute with this value has.
fn without_exponent(value: &str) -> Option<String> {
    let (_, exponent) = value.split_once(['e', 'E'])?;
    exponent.parse::<i16>().ok()?;
    let number = value.parse::<f64>().ok().filter(|number| number.is_finite())?;
    let mut text = String::new();
    write_double(number, &mut text);
    Some(text)
}

/// True if a value is probably meant as a regular expression. Few ordinary values contain these sequences.
fn looks_like_pattern(value: &str) -> bool {
    value.as_bytes().windows(2).any(|pair| match pair {
        [b'.', b'*' | b'+'] => true,
        [b'\\', next] => next.is_ascii_punctuation(),
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::span::{InstrumentationScope, Resource, Span, SpanEvent, SpanLink};
    use common_model::value::{AttrValue, Attribute};
    use common_plan::query::eval::matches;

    fn span() -> Span {
        Span {
            kind: SpanKind::CLIENT,
            status_code: StatusCode::ERROR,
            status_message: "boom".into(),
            trace_state: "a=b".into(),
            attributes: vec![
                Attribute::new("n", 123i64),
                Attribute::new(
                    "list",
                    AttrValue::Array(vec!["r-17".into(), 7i64.into(), 0.5.into(), true.into()]),
                ),
                Attribute::new("d", 72.5),
                Attribute::new("tiny", -2.5e-9),
                Attribute::new("commit", "1e5"),
                Attribute::new("host", "a.b"),
                Attribute::new("odd", "~("),
                Attribute::new("resource.kind", "disk"),
            ],
            events: vec![SpanEvent {
                name: "exception".into(),
                attributes: vec![Attribute::new("exception.type", "IoError")],
                ..SpanEvent::default()
            }],
            links: vec![SpanLink {
                attributes: vec![Attribute::new("why", true)],
                ..SpanLink::default()
            }],
            resource: Resource {
                attributes: vec![Attribute::new("zone", "eu-1")],
                ..Resource::default()
            }
            .into(),
            scope: InstrumentationScope {
                name: "lib".into(),
                version: "2".into(),
                attributes: vec![Attribute::new("s", "x")],
                ..InstrumentationScope::default()
            }
            .into(),
            ..Span::default()
        }
    }

    fn tag_matches(key: &str, value: &str) -> bool {
        matches(&tag_filter(key, value).unwrap().compile().unwrap(), &span())
    }

    #[test]
    fn plain_keys_match_all_levels_as_strings() {
        for (key, value) in [
            ("n", "123"),
            ("d", "72.5"),
            ("zone", "eu-1"),
            ("s", "x"),
            ("exception.type", "IoError"),
            ("why", "true"),
            ("resource.zone", "eu-1"),
            ("resource.kind", "disk"),
            ("resource_attr:zone", "eu-1"),
            ("scope_attr:s", "x"),
            ("span_attr:n", "123"),
        ] {
            assert!(tag_matches(key, value), "{key}={value}");
        }
        for (key, value) in [
            ("n", "124"),
            ("zone", "eu"),
            ("scope_attr:zone", "eu-1"),
            ("resource_attr:n", "123"),
        ] {
            assert!(!tag_matches(key, value), "{key}={value}");
        }
    }

    #[test]
    fn lists_match_by_element_and_as_json() {
        for value in ["r-17", "r-.*", "~^r", "7", "0.5", "true", r#"["r-17",7,0.5,true]"#] {
            assert!(tag_matches("list", value), "{value}");
        }
        for value in ["r-1", "17", "07", "false"] {
            assert!(!tag_matches("list", value), "{value}");
        }
    }

    #[test]
    fn span_fields_match_under_their_tag_keys() {
        for (key, value) in [
            ("error", "true"),
            ("error", "1"),
            ("span.kind", "client"),
            ("span.kind", "CLIENT"),
            ("span.status", "error"),
            ("otel.status_code", "ERROR"),
            ("otel.status_description", "boom"),
            ("otel.scope.name", "lib"),
            ("otel.scope.version", "2"),
            ("scope.name", "lib"),
            ("w3c.tracestate", "a=b"),
            ("event", "exception"),
        ] {
            assert!(tag_matches(key, value), "{key}={value}");
        }
        for (key, value) in [
            ("error", "false"),
            ("error", "unset"),
            ("error", "boom"),
            ("span.kind", "server"),
            ("span.status", "ok"),
        ] {
            assert!(!tag_matches(key, value), "{key}={value}");
        }
    }

    #[test]
    fn error_attribute_matches_like_error_status() {
        let [error_filter, no_error_filter] =
            ["true", "false"].map(|value| tag_filter("error", value).unwrap().compile().unwrap());
        for (attribute, is_error) in [
            (Attribute::new("error", true), true),
            (Attribute::new("error", "true"), true),
            (Attribute::new("error", false), false),
            (Attribute::new("error", "timeout"), false),
            (Attribute::new("other", true), false),
        ] {
            let span = Span {
                attributes: vec![attribute],
                ..Span::default()
            };
            assert_eq!(
                (matches(&error_filter, &span), matches(&no_error_filter, &span)),
                (is_error, !is_error),
                "{span:?}"
            );
        }
    }

    #[test]
    fn error_false_matches_the_unset_status() {
        let filter = tag_filter("error", "false").unwrap().compile().unwrap();
        for (code, found) in [
            (StatusCode::UNSET, true),
            (StatusCode::OK, true),
            (StatusCode::ERROR, false),
        ] {
            assert_eq!(
                matches(
                    &filter,
                    &Span {
                        status_code: code,
                        ..Span::default()
                    }
                ),
                found
            );
        }
    }

    #[test]
    fn numbers_match_with_and_without_exponent() {
        for (key, value) in [
            ("tiny", "-2.5e-9"),
            ("tiny", "-2.5E-09"),
            ("tiny", "-0.0000000025"),
            ("n", "1.23e+2"),
            ("commit", "1e5"),
        ] {
            assert!(tag_matches(key, value), "{key}={value}");
        }
        for (key, value) in [("tiny", "-2.5e-8"), ("n", "e"), ("n", "1e999"), ("commit", "100000")] {
            assert!(!tag_matches(key, value), "{key}={value}");
        }
    }

    #[test]
    fn values_match_as_patterns_and_as_literals() {
        assert!(tag_matches("zone", "~^eu-"));
        assert!(tag_matches("zone", "eu.*"));
        assert!(!tag_matches("zone", "u.*"));
        assert!(tag_matches("host", "a\\.b"));
        assert!(!tag_matches("host", "a.."));
        assert!(tag_filter("odd", "~(").is_err());
        assert!(tag_matches("odd", "~\\("));
    }
}
