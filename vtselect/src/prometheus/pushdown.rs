//! Pushes label matchers down as span filters, so that storage reads as few spans as possible.

use super::label::{LabelSource, LabelValueFormat};
use crate::otlp_names::{otlp_kind_name, otlp_status_name};
use common_model::span::{SpanKind, StatusCode};
use common_plan::query::regexp::FilterRegexp;
use common_plan::query::text_filter::TextFilter;
use common_plan::query::{Column, Predicate, SpanFilter};
use promql_parser::label::{MatchOp, Matcher};

/// Returns a filter that matches all spans of the series that satisfy `matcher`. It may match other spans too.
pub(super) fn matcher_to_filter(matcher: &Matcher, source: &LabelSource) -> SpanFilter {
    let LabelSource::Columns { columns, format, .. } = source else {
        return SpanFilter::All;
    };
    match (format, columns.as_slice()) {
        (LabelValueFormat::Kind, [column]) => {
            let kinds = (SpanKind::UNSPECIFIED.0..=SpanKind::CONSUMER.0).map(SpanKind);
            enum_filter(column, kinds.map(|kind| (kind.0, otlp_kind_name(kind).into())), matcher)
        }
        (LabelValueFormat::Status, [column]) => {
            let statuses = [StatusCode::UNSET, StatusCode::OK, StatusCode::ERROR].into_iter();
            enum_filter(
                column,
                statuses.map(|status| (status.0, otlp_status_name(status).into())),
                matcher,
            )
        }
        // Unless it is empty, the label value equals one of the columns.
        (LabelValueFormat::First, columns) => match to_text_filter(matcher) {
            Some(text) => {
                let test = |column: &Column| SpanFilter::Test(column.clone(), Predicate::Field(text.clone()));
                SpanFilter::any(columns.iter().map(test).collect())
            }
            None => SpanFilter::All,
        },
        _ => SpanFilter::All,
    }
}

/// Builds a filter on an integer column from the names of its known values. Unknown values have the same name as 0.
fn enum_filter(column: &Column, known: impl Iterator<Item = (i32, String)>, matcher: &Matcher) -> SpanFilter {
    let matching: Vec<i128> = known
        .filter(|(_, name)| matcher.is_match(name))
        .map(|(number, _)| number.into())
        .collect();
    if matching.contains(&0) {
        return SpanFilter::All;
    }
    let test = |number: i128| {
        let min = number;
        let max = number;
        SpanFilter::Test(column.clone(), Predicate::Int { min, max })
    };
    SpanFilter::any(matching.into_iter().map(test).collect())
}

/// Returns a filter for the strings that satisfy `matcher`, or `None` if a missing label satisfies it too.
fn to_text_filter(matcher: &Matcher) -> Option<TextFilter> {
    let any = || TextFilter::Prefix(String::new());
    Some(match &matcher.op {
        _ if matcher.is_match("") => return None,
        MatchOp::Equal => TextFilter::Exact(matcher.value.clone()),
        MatchOp::Re(_) if matcher.value == ".+" => any(),
        // Lists of names and prefixes, which dashboard variables expand to, are looked up in the index.
        MatchOp::Re(_) => TextFilter::from_regexp(&FilterRegexp::anchored(&matcher.value).ok()?),
        MatchOp::NotEqual | MatchOp::NotRe(_) => any(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::prometheus::label::{AttributeLabels, label_source};
    use crate::prometheus::metric::SpanMetricFamily;
    use crate::prometheus::parser::parse_query;
    use common_plan::query::{AttrLevel, SpanField};
    use promql_parser::parser::Expr;

    /// Returns the span filter for a label matcher.
    fn filter_for(condition: &str) -> SpanFilter {
        let Ok(Expr::VectorSelector(selector)) = parse_query(&format!("m{{{condition}}}")) else {
            panic!("{condition} is not a condition");
        };
        let matcher = &selector.matchers.matchers[0];
        let levels = [AttrLevel::Resource, AttrLevel::Span];
        let attributes = AttributeLabels::new(&levels.map(|level| (level, "zone".into())).into());
        matcher_to_filter(
            matcher,
            &label_source(SpanMetricFamily::Spans, &matcher.name, &attributes).unwrap(),
        )
    }

    fn text_filter(column: Column, text: TextFilter) -> SpanFilter {
        SpanFilter::Test(column, Predicate::Field(text))
    }

    #[test]
    fn dashboard_variable_matchers_are_pushed_down() {
        let service = |text| text_filter(Column::service(), text);
        let name = |text| text_filter(Column::Field(SpanField::Name), text);
        let one_of = |names: &[&str]| TextFilter::In(names.iter().map(|name| (*name).to_owned()).collect());
        for (condition, expected) in [
            (r#"service="shop""#, service(TextFilter::Exact("shop".into()))),
            (r#"service=~"shop""#, service(one_of(&["shop"]))),
            (r#"service=~"shop|cart""#, service(one_of(&["cart", "shop"]))),
            (r#"service=~"(shop|cart)""#, service(one_of(&["cart", "shop"]))),
            (r#"span_name=~"GET /a\\.b""#, name(one_of(&["GET /a.b"]))),
            (r#"span_name=~"GET /{id}""#, name(one_of(&["GET /{id}"]))),
            (r#"service=~"shop.*""#, service(TextFilter::ExactPrefix("shop".into()))),
            (r#"service=~".+""#, service(TextFilter::Prefix(String::new()))),
            (r#"service!="""#, service(TextFilter::Prefix(String::new()))),
            // These also match spans without the label.
            (r#"service=~".*""#, SpanFilter::All),
            (r#"service=~"shop|""#, SpanFilter::All),
            (r#"service=~"""#, SpanFilter::All),
            (r#"service="""#, SpanFilter::All),
            (r#"service!="shop""#, SpanFilter::All),
            (r#"service!~"shop|cart""#, SpanFilter::All),
        ] {
            assert_eq!(filter_for(condition), expected, "{condition}");
        }
        let zone = |column| text_filter(column, TextFilter::Exact("a".into()));
        let either = vec![zone(Column::resource("zone")), zone(Column::span("zone"))];
        assert_eq!(filter_for(r#"zone="a""#), SpanFilter::Or(either));
    }

    #[test]
    fn kind_and_status_matchers_become_integer_filters() {
        let number = |field, number: i128| {
            let min = number;
            let max = number;
            SpanFilter::Test(Column::Field(field), Predicate::Int { min, max })
        };
        let kind = |kind: SpanKind| number(SpanField::Kind, kind.0.into());
        let either = vec![kind(SpanKind::SERVER), kind(SpanKind::CONSUMER)];
        for (condition, expected) in [
            (r#"span_kind="SPAN_KIND_SERVER""#, kind(SpanKind::SERVER)),
            (
                r#"span_kind=~"SPAN_KIND_SERVER|SPAN_KIND_CONSUMER""#,
                SpanFilter::Or(either),
            ),
            (r#"span_kind!="SPAN_KIND_SERVER""#, SpanFilter::All),
            (r#"span_kind="server""#, SpanFilter::None),
            (r#"status_code=~"STATUS_CODE_E.*""#, number(SpanField::StatusCode, 2)),
            (r#"status_code!~".*(OK|UNSET)""#, number(SpanField::StatusCode, 2)),
            (r#"status_code="STATUS_CODE_UNSET""#, SpanFilter::All),
        ] {
            assert_eq!(filter_for(condition), expected, "{condition}");
        }
    }
}
