//! How a span ended. This is the one definition of a failure for all judgements of vt. Many senders record a failure
//! only in attributes and leave the status unset, so it applies the semantic conventions where they did not.
//!
//! The definition is a filter on stored columns, which stores evaluate column by column. Rollups and retention rules
//! depend on it, so a change needs a new format of rollups, and must never turn a failure into another outcome.

use super::DerivedField;
use super::error::{ERROR_TYPE_KEY, GRPC_CODES, GRPC_STATUS_KEYS, HTTP_STATUS_KEYS, MICROMETER_OUTCOME_KEY, NO_VALUE};
use crate::query::eval::{self, ColumnValue, CompiledFilter};
use crate::query::text_filter::TextFilter;
use crate::query::{Column, ColumnAccess, Predicate, SpanExpr, SpanField, SpanFilter, TextMatch};
use common_model::span::StatusCode;
use std::sync::LazyLock;

/// The gRPC codes that the conventions count as errors of a server. The caller is to blame for the others.
const GRPC_SERVER_ERRORS: [usize; 6] = [2, 4, 12, 13, 14, 15];

/// The value of [`DerivedField::Outcome`]. Every span has one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum Outcome {
    /// The status is `ERROR`. Or it is unset, and the attributes record a server error or the type of an error.
    Failed,
    /// The span did not fail, but its HTTP or gRPC code rejects the request, as 401 and 404 do.
    Refused,
    #[default]
    Ok,
}

impl Outcome {
    pub const ALL: [Self; 3] = [Self::Failed, Self::Refused, Self::Ok];

    /// Returns the value in queries.
    pub fn name(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Refused => "refused",
            Self::Ok => "ok",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|outcome| outcome.name() == name)
    }

    /// `span` must have its attributes. For a row with only some columns, request [`DerivedField::Outcome`] instead.
    pub fn of(span: &dyn ColumnAccess) -> Self {
        static CONDITIONS: LazyLock<[CompiledFilter; 2]> = LazyLock::new(|| {
            // Only regular expressions can be invalid, and these have none.
            [has_failed(), is_rejected()].map(|filter| filter.compile().unwrap_or(CompiledFilter::None))
        });
        let [has_failed, is_rejected] = &*CONDITIONS;
        if eval::matches(has_failed, span) {
            Self::Failed
        } else if eval::matches(is_rejected, span) {
            Self::Refused
        } else {
            Self::Ok
        }
    }

    /// Returns the filter for plans. Rollups can answer it.
    pub fn filter(self) -> SpanFilter {
        SpanFilter::text_equals(DerivedField::Outcome.column(), self.name())
    }

    fn filter_on_stored_columns(self) -> SpanFilter {
        match self {
            Self::Failed => has_failed(),
            Self::Refused => is_rejected().and(!has_failed()),
            Self::Ok => (!has_failed()).and(!is_rejected()),
        }
    }

    /// Returns the outcomes that a condition selects, or `None` unless it is a valid one on the outcome.
    pub fn selected_by(column: &Column, predicate: &Predicate) -> Option<Vec<Self>> {
        if DerivedField::from_column(column) != Some(DerivedField::Outcome) {
            return None;
        }
        let predicate = predicate.compile().ok()?;
        let is_selected = |outcome: &Self| predicate.matches(&ColumnValue::Computed(outcome.name().into()));
        Some(Self::ALL.into_iter().filter(is_selected).collect())
    }

    /// Returns the filter for spans with any of `outcomes`, in the form that is fastest to scan for.
    pub fn scan_filter(outcomes: &[Self]) -> SpanFilter {
        match outcomes {
            [Self::Refused, Self::Ok] => !has_failed(),
            _ => SpanFilter::any(outcomes.iter().map(|one| one.filter_on_stored_columns()).collect()),
        }
    }
}

pub fn is_failed(span: &dyn ColumnAccess) -> bool {
    Outcome::of(span) == Outcome::Failed
}

pub fn failed_filter() -> SpanFilter {
    Outcome::Failed.filter()
}

/// Returns the filter for the status that the sender has set.
pub fn status_filter(status: StatusCode) -> SpanFilter {
    let code = status.0.into();
    SpanFilter::Test(
        Column::Field(SpanField::StatusCode),
        Predicate::Int { min: code, max: code },
    )
}

/// Returns the attributes that the outcome depends on.
pub(super) fn inputs() -> Vec<Column> {
    let keys = HTTP_STATUS_KEYS.into_iter().chain(GRPC_STATUS_KEYS);
    let keys = keys.chain([MICROMETER_OUTCOME_KEY, ERROR_TYPE_KEY]);
    keys.map(Column::span).collect()
}

/// Returns the expression for a federation member that does not know the field. The protocol does not reveal such a
/// member, and without an expression it would silently report no failures.
pub(super) fn expression() -> SpanExpr {
    let name = |outcome: Outcome| SpanExpr::Value(outcome.name().into());
    let when = |condition: SpanFilter, outcome: Outcome| SpanExpr::When(Box::new((condition, name(outcome))));
    SpanExpr::First(vec![
        when(has_failed(), Outcome::Failed),
        when(is_rejected(), Outcome::Refused),
        name(Outcome::Ok),
        // This is never reached. But it evaluates a column only for spans that have one of its attributes.
        Column::service().into(),
    ])
}

fn has_failed() -> SpanFilter {
    let error_type = |predicate: Predicate| SpanFilter::Test(Column::span(ERROR_TYPE_KEY), predicate);
    let is_placeholder = Predicate::Text(TextMatch::In(vec!["".into(), NO_VALUE.into()]));
    let has_error_type = error_type(Predicate::Exists).and(!error_type(is_placeholder));
    // Some servers also name the type of a rejection, such as `NotFound` or `404`.
    let is_client_error = SpanFilter::Or(vec![is_rejected(), attribute_matches(ERROR_TYPE_KEY, http_class(400))]);
    let mut signs = code_conditions(500, "SERVER_ERROR", |code| GRPC_SERVER_ERRORS.contains(&code));
    signs.push(has_error_type.and(!is_client_error));
    let is_unreported = status_filter(StatusCode::UNSET).and(SpanFilter::Or(signs));
    SpanFilter::Or(vec![status_filter(StatusCode::ERROR), is_unreported])
}

fn is_rejected() -> SpanFilter {
    SpanFilter::Or(code_conditions(400, "CLIENT_ERROR", |code| {
        !GRPC_SERVER_ERRORS.contains(&code)
    }))
}

/// Returns one condition for each attribute that can record a class of codes.
fn code_conditions(
    first_http_code: u16,
    micrometer_outcome: &str,
    has_grpc_code: fn(usize) -> bool,
) -> Vec<SpanFilter> {
    let grpc_codes = (1..).zip(GRPC_CODES).filter(|(code, _)| has_grpc_code(*code));
    // Connect writes the names in lowercase, and Go in camel case.
    let spellings =
        grpc_codes.flat_map(|(code, name)| [code.to_string(), name.to_owned(), name.to_lowercase(), camel_case(name)]);
    let grpc_codes = one_of(spellings);

    let mut conditions = Vec::from(HTTP_STATUS_KEYS.map(|key| attribute_matches(key, http_class(first_http_code))));
    conditions.extend(GRPC_STATUS_KEYS.map(|key| attribute_matches(key, grpc_codes.clone())));
    conditions.push(attribute_matches(MICROMETER_OUTCOME_KEY, one_of([micrometer_outcome])));
    conditions
}

fn camel_case(name: &str) -> String {
    let words = name.split('_').filter_map(|word| word.split_at_checked(1));
    words
        .flat_map(|(first, rest)| [first.to_owned(), rest.to_lowercase()])
        .collect()
}

/// Tests the text of a value, so numbers and strings are alike.
fn attribute_matches(key: &str, filter: TextFilter) -> SpanFilter {
    SpanFilter::Test(Column::span(key), Predicate::Field(filter))
}

fn http_class(first_code: u16) -> TextFilter {
    TextFilter::Number {
        min: first_code.into(),
        max: (first_code + 99).into(),
    }
}

fn one_of(texts: impl IntoIterator<Item = impl Into<String>>) -> TextFilter {
    TextFilter::In(texts.into_iter().map(Into::into).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::ComputedColumn;
    use common_model::span::{Resource, SERVICE_NAME, Span};
    use common_model::value::{AttrValue, Attribute};

    fn check(status_code: StatusCode, attributes: &[(&str, AttrValue)], expected: Outcome) {
        let resource = Resource {
            attributes: vec![Attribute::new(SERVICE_NAME, "web")],
            ..Resource::default()
        };
        let attribute = |(key, value): &(&str, AttrValue)| Attribute::new(*key, value.clone());
        let span = Span {
            status_code,
            attributes: attributes.iter().map(attribute).collect(),
            resource: resource.into(),
            ..Span::default()
        };
        assert_eq!(Outcome::of(&span), expected, "{attributes:?}");
        let by_expression = ComputedColumn::new("unknown", expression());
        assert_eq!(by_expression.evaluate(&span), Some(expected.name().into()));
        for outcome in Outcome::ALL {
            for filter in [outcome.filter(), Outcome::scan_filter(&[outcome])] {
                assert_eq!(eval::matches(&filter.compile().unwrap(), &span), outcome == expected);
            }
        }
    }

    #[test]
    fn attributes_decide_unless_the_status_is_set() {
        let server_errors: [(&str, AttrValue); 11] = [
            ("http.response.status_code", 500i64.into()),
            ("http.status_code", "503".into()),
            ("http.status_code", AttrValue::Double(599.0)),
            ("rpc.grpc.status_code", 14i64.into()),
            ("rpc.grpc.status_code", "2".into()),
            ("rpc.response.status_code", "DEADLINE_EXCEEDED".into()),
            ("rpc.response.status_code", "DeadlineExceeded".into()),
            ("grpc.status_code", "INTERNAL".into()),
            ("rpc.connect_rpc.error_code", "unavailable".into()),
            ("outcome", "SERVER_ERROR".into()),
            ("error.type", "java.sql.SQLTimeoutException".into()),
        ];
        for attribute in server_errors {
            let attributes = [attribute];
            check(StatusCode::UNSET, &attributes, Outcome::Failed);
            check(StatusCode::OK, &attributes, Outcome::Ok);
        }
        check(StatusCode::ERROR, &[], Outcome::Failed);
        check(StatusCode::UNSET, &[], Outcome::Ok);
    }

    #[test]
    fn a_client_error_is_a_refusal_unless_the_status_is_error() {
        let client_errors: [(&str, AttrValue); 4] = [
            ("http.response.status_code", 401i64.into()),
            ("http.status_code", "429".into()),
            ("rpc.grpc.status_code", 16i64.into()),
            ("outcome", "CLIENT_ERROR".into()),
        ];
        for attribute in client_errors {
            let attributes = [attribute, ("error.type", "Rejected".into())];
            check(StatusCode::UNSET, &attributes, Outcome::Refused);
            check(StatusCode::OK, &attributes, Outcome::Refused);
            check(StatusCode::ERROR, &attributes, Outcome::Failed);
        }
    }

    #[test]
    fn placeholders_and_successful_codes_are_no_failures() {
        let harmless: [(&str, AttrValue); 7] = [
            ("http.status_code", 304i64.into()),
            ("http.status_code", "5000".into()),
            ("rpc.grpc.status_code", 0i64.into()),
            ("rpc.response.status_code", "OK".into()),
            ("error.type", "none".into()),
            ("error.type", "".into()),
            ("error.type", "404".into()),
        ];
        for attribute in harmless {
            check(StatusCode::UNSET, &[attribute], Outcome::Ok);
        }
    }
}
