//! Lowers a filter's AST to its executable form.

use std::sync::Arc;

use common_plan::query::text_filter::{TextFilter, ValueType};

use super::evaluate::{FieldCondition, LogsqlFilterNode};
use super::fields::{FieldComparison, FieldRelation};
use super::time::RowTimePredicate;
use crate::ast::{FieldTest, FilterValues, LogsqlFilter, StreamIdFilter, StreamMatch, StreamSelector, StreamTest};
use crate::exec::ExecError;
use crate::fields::{STREAM_ID, StreamLabels};

pub(super) fn lower_filter(filter: &LogsqlFilter) -> Result<LogsqlFilterNode, ExecError> {
    Ok(match filter {
        LogsqlFilter::Any => LogsqlFilterNode::Always,
        LogsqlFilter::And(filters) => LogsqlFilterNode::And(lower_filters(filters)?),
        LogsqlFilter::Or(filters) => LogsqlFilterNode::Or(lower_filters(filters)?),
        LogsqlFilter::Not(filter) => LogsqlFilterNode::Not(Box::new(lower_filter(filter)?)),
        LogsqlFilter::Stream(selector) => lower_stream_selector(selector),
        LogsqlFilter::StreamId(ids) => lower_stream_ids(ids)?,
        LogsqlFilter::Time(time) => LogsqlFilterNode::Time(RowTimePredicate::Range(time.range)),
        LogsqlFilter::DayRange(range) => LogsqlFilterNode::Time(RowTimePredicate::Day(range.clone())),
        LogsqlFilter::WeekRange(range) => LogsqlFilterNode::Time(RowTimePredicate::Week(range.clone())),
        // A bare `*` also matches rows without a message.
        _ if filter.is_star() => LogsqlFilterNode::Always,
        LogsqlFilter::Field(field, test) => lower_field_test(field, test)?,
    })
}

fn lower_filters(filters: &[LogsqlFilter]) -> Result<Vec<LogsqlFilterNode>, ExecError> {
    filters.iter().map(lower_filter).collect()
}

fn lower_field_test(field: &str, test: &FieldTest) -> Result<LogsqlFilterNode, ExecError> {
    Ok(match (field.strip_suffix('*'), lower_condition(test)?) {
        (Some(prefix), condition) => LogsqlFilterNode::AnyField(prefix.to_owned(), condition),
        (None, FieldCondition::Text(test)) if test.matches_everything() => LogsqlFilterNode::Always,
        (None, condition) => LogsqlFilterNode::Field(field.to_owned(), condition),
    })
}

fn lower_condition(test: &FieldTest) -> Result<FieldCondition, ExecError> {
    let compare_with = |relation, other: &String| {
        let other = other.clone();
        FieldCondition::Comparison(FieldComparison { relation, other })
    };
    Ok(match test {
        FieldTest::EqField(other) => compare_with(FieldRelation::Equal, other),
        FieldTest::LeField(other) => compare_with(FieldRelation::LessOrEqual, other),
        FieldTest::LtField(other) => compare_with(FieldRelation::Less, other),
        FieldTest::ValueType(name) => FieldCondition::ValueType(ValueType::parse(name)),
        _ => {
            let integer_range = match test {
                FieldTest::Range(range) => range.int_bounds,
                _ => None,
            };
            let test = Box::new(text_filter(test).ok_or_else(unresolved_subquery_error)?.compile());
            match integer_range {
                Some((min, max)) => FieldCondition::IntegerRange { range: min..=max, test },
                None => FieldCondition::Text(test),
            }
        }
    })
}

/// Converts a field test to a test on a single value. Returns `None` if the test needs another field of the row or
/// contains an unresolved subquery.
pub fn text_filter(test: &FieldTest) -> Option<TextFilter> {
    Some(match test {
        FieldTest::Phrase(s) => TextFilter::Phrase(s.clone()),
        FieldTest::Prefix(s) => TextFilter::Prefix(s.clone()),
        FieldTest::Substring(s) => TextFilter::Substring(s.clone()),
        FieldTest::AnyCasePhrase(s) => TextFilter::AnyCasePhrase(s.clone()),
        FieldTest::AnyCasePrefix(s) => TextFilter::AnyCasePrefix(s.clone()),
        FieldTest::Exact(s) => TextFilter::Exact(s.clone()),
        FieldTest::ExactPrefix(s) => TextFilter::ExactPrefix(s.clone()),
        FieldTest::Regexp(regexp) => TextFilter::from_regexp(regexp),
        FieldTest::In(values) => TextFilter::In(resolved_values(values)?),
        FieldTest::ContainsAll(values) => TextFilter::ContainsAll(resolved_values(values)?),
        FieldTest::ContainsAny(values) => TextFilter::ContainsAny(resolved_values(values)?),
        FieldTest::Sequence(phrases) => TextFilter::Sequence(phrases.clone()),
        FieldTest::Range(range) => TextFilter::Number {
            min: range.min,
            max: range.max,
        },
        FieldTest::StringRange(range) => TextFilter::StringRange {
            min: range.min.clone(),
            max: range.max.clone(),
        },
        FieldTest::LengthRange(range) => TextFilter::Length {
            min: range.min,
            max: range.max,
        },
        FieldTest::Ipv4Range(range) => TextFilter::Ipv4 {
            min: range.min,
            max: range.max,
        },
        FieldTest::Ipv6Range(range) => TextFilter::Ipv6 {
            min: range.min,
            max: range.max,
        },
        FieldTest::ValueType(name) => TextFilter::ValueType(ValueType::parse(name)),
        FieldTest::PatternMatch(ends, pattern) => TextFilter::Pattern(*ends, pattern.clone()),
        FieldTest::JsonArrayContainsAny(values) => TextFilter::JsonArrayContainsAny(values.clone()),
        FieldTest::EqualsCommonCase(values) => TextFilter::EqualsCommonCase(values.clone()),
        FieldTest::ContainsCommonCase(phrases) => TextFilter::ContainsCommonCase(phrases.clone()),
        FieldTest::EqField(_) | FieldTest::LeField(_) | FieldTest::LtField(_) => return None,
    })
}

fn resolved_values(values: &FilterValues) -> Option<Vec<String>> {
    match values {
        FilterValues::List(list) => Some(list.clone()),
        FilterValues::Query(_) => None,
    }
}

/// An empty alternative selects every stream, so the filter then also matches rows without a stream.
fn lower_stream_selector(selector: &StreamSelector) -> LogsqlFilterNode {
    if selector.any_of.iter().any(Vec::is_empty) {
        return LogsqlFilterNode::Always;
    }
    if selector.labels().any(StreamLabels::is_further_label) {
        let all_of = |tests: &Vec<StreamTest>| LogsqlFilterNode::And(tests.iter().map(lower_label).collect());
        return LogsqlFilterNode::Or(selector.any_of.iter().map(all_of).collect());
    }
    LogsqlFilterNode::Stream(Arc::new(selector.clone()))
}

fn lower_label(test: &StreamTest) -> LogsqlFilterNode {
    if !StreamLabels::is_further_label(&test.label) {
        let any_of = vec![vec![test.clone()]];
        return LogsqlFilterNode::Stream(Arc::new(StreamSelector { any_of }));
    }
    let (negated, text) = label_text_filter(test);
    let node = LogsqlFilterNode::Field(test.label.clone(), FieldCondition::Text(text.compile().into()));
    if negated {
        LogsqlFilterNode::Not(Box::new(node))
    } else {
        node
    }
}

/// Returns whether the condition on a label is negated, and the test of its value.
pub fn label_text_filter(test: &StreamTest) -> (bool, TextFilter) {
    match &test.test {
        StreamMatch::Equal(value) => (false, TextFilter::Exact(value.clone())),
        StreamMatch::NotEqual(value) => (true, TextFilter::Exact(value.clone())),
        StreamMatch::Regexp(regexp) => (false, TextFilter::from_regexp(regexp)),
        StreamMatch::NotRegexp(regexp) => (true, TextFilter::from_regexp(regexp)),
    }
}

fn lower_stream_ids(ids: &StreamIdFilter) -> Result<LogsqlFilterNode, ExecError> {
    match ids {
        StreamIdFilter::List(ids) => {
            let test = TextFilter::In(ids.iter().map(ToString::to_string).collect()).compile();
            let condition = FieldCondition::Text(test.into());
            Ok(LogsqlFilterNode::Field(STREAM_ID.to_owned(), condition))
        }
        StreamIdFilter::Query(_) => Err(unresolved_subquery_error()),
    }
}

fn unresolved_subquery_error() -> ExecError {
    ExecError::Unsupported("a subquery in a filter at this position".to_owned())
}
