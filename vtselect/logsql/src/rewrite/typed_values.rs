//! Normalizes the values that users compare intrinsic span fields with: upper-case ids, `5ms` for a number of
//! nanoseconds, `error` for a status.

use common_model::span::StatusCode;
use std::cmp::Reverse;

use crate::TypoSeverity;
use crate::ast::{FieldTest, FilterValues, LogsqlFilter, LogsqlQuery, Pipe, PipeChild};
use crate::fields::{
    SPAN_STATUS_HINT, expected_value_hint, is_http_status_mixup, is_numeric, stored_values_by_name, to_stored_prefix,
    to_stored_value,
};

/// A comparison that is false for every possible value of a span field, or true for all of them.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected {expected}, found '{field}:{test}'")]
pub struct InvalidComparison {
    field: String,
    test: String,
    expected: String,
    severity: TypoSeverity,
}

impl InvalidComparison {
    /// Tells whether the query can return rows despite the comparison.
    pub fn severity(&self) -> TypoSeverity {
        self.severity
    }

    fn new(field: &str, test: &str, expected: String) -> Self {
        Self {
            field: field.to_owned(),
            test: test.to_owned(),
            expected,
            severity: TypoSeverity::Malformed,
        }
    }

    fn downgraded_if(mut self, can_match: bool) -> Self {
        if can_match {
            self.severity = TypoSeverity::CanMatch;
        }
        self
    }
}

type Checked = Result<(), InvalidComparison>;

/// Combines the results for conditions that must all hold. Consumes all results, and returns the first of the worst.
fn all_of(results: impl Iterator<Item = Checked>) -> Checked {
    let errors = results.filter_map(Result::err);
    errors.min_by_key(|error| Reverse(error.severity)).map_or(Ok(()), Err)
}

/// Like [`all_of`], for alternatives.
fn any_of(results: impl Iterator<Item = Checked>) -> Checked {
    let results: Vec<Checked> = results.collect();
    let can_match = results.iter().any(|result| match result {
        Ok(()) => true,
        Err(error) => error.severity == TypoSeverity::CanMatch,
    });
    all_of(results.into_iter()).map_err(|error| error.downgraded_if(can_match))
}

impl LogsqlQuery {
    /// Converts the values that span fields are compared with to their stored form. Fails if a comparison makes no
    /// sense, but converts all other values even then.
    pub(super) fn normalize_field_values(&mut self) -> Checked {
        let mut results = Vec::new();
        self.for_each_query(&mut |query| {
            results.push(normalize_filter(&mut query.filter));
            for pipe in &mut query.pipes {
                let keeps_other_rows = !matches!(pipe, Pipe::Filter(_));
                pipe.for_each_part(&mut |part| match part {
                    PipeChild::Filter(filter) => {
                        results.push(normalize_filter(filter).map_err(|error| error.downgraded_if(keeps_other_rows)));
                    }
                    PipeChild::Query(_) => {}
                });
                if !preserves_span_fields(pipe) {
                    break;
                }
            }
        });
        all_of(results.into_iter())
    }
}

/// True if the fields that leave the pipe are still unmodified span fields.
fn preserves_span_fields(pipe: &Pipe) -> bool {
    matches!(
        pipe,
        Pipe::Filter(_) | Pipe::Sort(_) | Pipe::Limit(_) | Pipe::Offset(_) | Pipe::Fields(_) | Pipe::Delete(_)
    )
}

fn normalize_filter(filter: &mut LogsqlFilter) -> Checked {
    match filter {
        LogsqlFilter::And(filters) => all_of(filters.iter_mut().map(normalize_filter)),
        LogsqlFilter::Or(filters) => any_of(filters.iter_mut().map(normalize_filter)),
        LogsqlFilter::Not(filter) => normalize_filter(filter).map_err(|error| error.downgraded_if(true)),
        LogsqlFilter::Field(field, test) => normalize_test(field, test),
        _ => Ok(()),
    }
}

fn normalize_test(field: &str, test: &mut FieldTest) -> Checked {
    match test {
        FieldTest::Exact(value) | FieldTest::Phrase(value) => normalize_value(field, value)?,
        FieldTest::In(FilterValues::List(values)) => {
            any_of(values.iter_mut().map(|value| normalize_value(field, value)))?;
        }
        FieldTest::ExactPrefix(prefix) | FieldTest::Prefix(prefix) if !prefix.is_empty() => {
            if let Some(stored) = to_stored_prefix(field, prefix) {
                *prefix = stored;
            }
            let lowercase_prefix = prefix.to_lowercase();
            resolve_enum_names(field, test, |name| name.starts_with(&lowercase_prefix));
        }
        FieldTest::AnyCasePhrase(phrase) => {
            let phrase = phrase.to_lowercase();
            resolve_enum_names(field, test, |name| name == phrase);
        }
        FieldTest::Regexp(regexp) => {
            let regexp = regexp.clone();
            resolve_enum_names(field, test, |name| regexp.is_match(name));
        }
        FieldTest::Range(range)
            if [range.min, range.max]
                .iter()
                .any(|bound| is_http_status_mixup(field, *bound)) =>
        {
            let error = InvalidComparison::new(field, &range.text, SPAN_STATUS_HINT.to_owned());
            return Err(error.downgraded_if(range.min <= f64::from(StatusCode::ERROR.0)));
        }
        FieldTest::StringRange(range) if range.text.starts_with(['<', '>']) && is_numeric(field) => {
            // `>""` tests whether the field has a value.
            let min = range.min.trim_end_matches('\0');
            let max = range.max.as_deref().unwrap_or_default();
            if !(min.is_empty() && max.trim_end_matches('\0').is_empty()) {
                let expected = format!("a number that '{field}' is compared with, such as 5, 100ms or 1.5s");
                // Digits sort before letters.
                let can_match = min <= "9";
                return Err(InvalidComparison::new(field, &range.text, expected).downgraded_if(can_match));
            }
        }
        _ => {}
    }
    Ok(())
}

fn normalize_value(field: &str, value: &mut String) -> Checked {
    if let Some(expected) = expected_value_hint(field, value) {
        return Err(InvalidComparison::new(field, value, expected));
    }
    if let Some(stored) = to_stored_value(field, value) {
        *value = stored;
    }
    Ok(())
}

/// Rewrites a test on the name of a kind or status, such as `kind:~"server|client"`, to match the numbers that have
/// those names. A test that already matches a number is left unchanged.
fn resolve_enum_names(field: &str, test: &mut FieldTest, matches: impl Fn(&str) -> bool) {
    let values = stored_values_by_name(field, &matches);
    let matches_numbers = stored_values_by_name(field, |_| true)
        .iter()
        .any(|number| matches(number));
    if !values.is_empty() && !matches_numbers {
        *test = FieldTest::In(FilterValues::List(values));
    }
}

#[cfg(test)]
mod tests {
    use crate::{ParseContext, TypoSeverity, parse_query};

    fn normalize(text: &str) -> Result<String, String> {
        let mut query = parse_query(text, &ParseContext::at(0)).expect(text);
        query.normalize_field_values().map_err(|error| error.to_string())?;
        Ok(query.to_string())
    }

    #[test]
    fn values_are_converted_to_their_stored_form() {
        let id = "ada7b3c4d5e6f70819203a4b5c6d7e8f";
        for (given, expected) in [
            ("trace_id:=ADA7B3C4D5E6F70819203A4B5C6D7E8F", format!("trace_id:={id}")),
            (
                "trace_id:ada7b3c4-d5e6-f708-1920-3a4b5c6d7e8f",
                format!("trace_id:{id}"),
            ),
            (
                "trace_id:in(\" ada7b3c4 d5e6f708 19203a4b 5c6d7e8f\", 0xF)",
                format!("trace_id:in({id},{:032x})", 15),
            ),
            (
                "trace_id:=D5E6F70819203A4B",
                "trace_id:=0000000000000000d5e6f70819203a4b".to_owned(),
            ),
            ("trace_id:=ADA7*", "trace_id:=ada7*".to_owned()),
            (
                "!parent_span_id:=D5E6F70819203A4B",
                "!parent_span_id:=d5e6f70819203a4b".to_owned(),
            ),
            (
                "\"link:link_trace_id\":=ADA7B3C4D5E6F70819203A4B5C6D7E8F",
                format!("\"link:link_trace_id\":={id}"),
            ),
            (
                "duration:=5ms or duration:\"1.5 s\"",
                "duration:=5000000 or duration:1500000000".to_owned(),
            ),
            ("status_code:=error kind:SERVER", "status_code:=2 kind:2".to_owned()),
            (
                "status_code:=STATUS_CODE_ERROR kind:=SPAN_KIND_UNSPECIFIED",
                "status_code:=2 kind:=\"\"".to_owned(),
            ),
            ("status_code:in(ok, unset)", "status_code:in(1,0)".to_owned()),
            (
                "status_code:!=0 flags:0 duration:=0",
                "!status_code:=0 flags:\"\" duration:=0".to_owned(),
            ),
            (
                "start_time_unix_nano:=\"1970-01-01T00:00:01Z\"",
                "start_time_unix_nano:=1000000000".to_owned(),
            ),
            ("name:=ERROR kind:=7", "name:=ERROR kind:=7".to_owned()),
            (
                "span_id:=\"00-ada7b3c4d5e6f70819203a4b5c6d7e8f-d5e6f70819203a4b-01\"",
                "span_id:=d5e6f70819203a4b".to_owned(),
            ),
            (
                "kind:~\"server|client\" kind:~\"2|3\" kind:=Serv* kind:i(Client)",
                "kind:in(2,3) kind:~\"2|3\" kind:in(2) kind:in(3)".to_owned(),
            ),
            (
                "* | sort by (name) | stats count() if (kind:=client) n | filter kind:=client",
                "* | sort by (name) | stats count(*) if (kind:=3) as n | filter kind:=client".to_owned(),
            ),
            (
                "a:in(status_code:=ERROR | fields a)",
                "a:in(status_code:=2 | fields a)".to_owned(),
            ),
        ] {
            assert_eq!(normalize(given), Ok(expected), "{given}");
        }
    }

    #[test]
    fn impossible_values_are_rejected() {
        for (wrong, expected) in [
            ("status_code:=failed", "one of unset, ok, error"),
            ("kind:=http", "server, client"),
            ("kind:in(server, http)", "server, client"),
            ("!kind:http", "server, client"),
            ("duration:5ms-10ms", "range[5ms, 10ms]"),
            ("duration:=quick", "a duration"),
            ("trace_id:!=xyz", "hexadecimal digits"),
            ("trace_id:in(1, 12345678)", "a complete id"),
            ("span_id:ada7b3c4d5e6f70819203a4b5c6d7e8f", "not a trace id"),
            ("flags:=sampled", "a number"),
            ("start_time_unix_nano:=yesterday", "a time"),
            ("status_code:=500", "span_attr:http.response.status_code"),
            ("status_code:>=400", "span_attr:http.response.status_code"),
            ("status_code:<500", "span_attr:http.response.status_code"),
            ("!status_code:200", "span_attr:http.response.status_code"),
        ] {
            let error = normalize(wrong).expect_err(wrong);
            assert!(error.contains(expected), "{error}");
        }
        for right in [
            "status_code:=\"\"",
            "status_code:>1",
            "\"span_attr:http.status_code\":>=400",
            "kind:*",
            "duration:=1.5",
            "duration:\"\"",
            "name:=http",
            "parent_span_id:\"\"",
        ] {
            assert!(normalize(right).is_ok(), "{right}");
        }
    }

    #[test]
    fn an_impossible_value_is_mild_if_the_query_can_still_match() {
        for (text, can_match) in [
            ("status_code:<500", true),
            ("status_code:!=500", true),
            ("kind:in(http, server)", true),
            ("kind:=http or name:x", true),
            ("duration:<foo", true),
            ("* | stats count() if (kind:=http) n", true),
            ("status_code:>=500", false),
            ("kind:in(http, grpc)", false),
            ("!kind:=http duration:>foo", false),
        ] {
            let mut query = parse_query(text, &ParseContext::at(0)).expect(text);
            let error = query.normalize_field_values().expect_err(text);
            assert_eq!(error.severity() == TypoSeverity::CanMatch, can_match, "{text}");
        }
        let mut query = parse_query("kind:in(http, server)", &ParseContext::at(0)).expect("valid");
        assert!(query.normalize_field_values().is_err());
        assert_eq!(query.to_string(), "kind:in(http,2)");
    }

    #[test]
    fn ordering_a_numeric_field_against_a_word_is_rejected() {
        for wrong in [
            "duration:>foo",
            "!kind:<=\"100 apples\"",
            "* | filter status_code:>=error",
        ] {
            let error = normalize(wrong).expect_err(wrong);
            assert!(error.contains("expected a number"), "{error}");
        }
        for right in [
            "duration:>\"\"",
            "name:>foo",
            "duration:string_range(a, b)",
            "duration:>5ms",
        ] {
            assert!(normalize(right).is_ok(), "{right}");
        }
    }
}
