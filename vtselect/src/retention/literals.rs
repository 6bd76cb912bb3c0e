//! Extracts the string literals that a rule searches for, such as service names. A misspelled literal matches nothing,
//! which the rule's other alternatives can hide. Pure.

use super::search::RuleSearch;
use common_model::value::AttrValue;
use common_plan::query::text_filter::TextFilter;
use common_plan::query::traces::SpanSetStage;
use common_plan::query::{Column, CompareOp, EventField, LinkField, Predicate, SpanExpr, SpanFilter, TextMatch};
use std::collections::BTreeMap;

/// Maximum number of literals checked per rule. Each requires a search over a whole day.
const MAX_LITERALS: usize = 50;

/// Maps each literal to the conditions that use it.
pub(super) type RuleLiterals = BTreeMap<String, Vec<SpanFilter>>;

/// Returns the literals that spans must have, and the attribute keys of events and links, for which there is no
/// catalog.
pub(super) fn collect_literals(search: &RuleSearch) -> RuleLiterals {
    let mut literals = RuleLiterals::new();
    let mut add = |text: String, condition| {
        if !text.is_empty() && (literals.len() < MAX_LITERALS || literals.contains_key(&text)) {
            literals.entry(text).or_default().push(condition);
        }
    };
    for condition in positive_conditions(search) {
        let (expr, predicate) = match condition {
            SpanFilter::Test(column, predicate) => (column.clone().into(), predicate),
            SpanFilter::Value(test) => (test.0.clone(), &test.1),
            _ => continue,
        };
        for (text, predicate) in split_by_literal(predicate) {
            add(text, SpanFilter::value(expr.clone(), predicate));
        }
        if let Some(key) = event_or_link_key(&expr) {
            add(key.to_owned(), SpanFilter::value(expr.clone(), Predicate::Exists));
        }
    }
    literals
}

/// Returns the leaf conditions that are not negated. A mistake in a negated condition retains more traces, not fewer.
pub(super) fn positive_conditions((filter, stages): &RuleSearch) -> Vec<&SpanFilter> {
    let filters = std::iter::once(filter).chain(stages.iter().flat_map(SpanSetStage::span_filters));
    filters.flat_map(SpanFilter::positive_conditions).collect()
}

fn event_or_link_key(expr: &SpanExpr) -> Option<&str> {
    match expr {
        SpanExpr::Column(
            Column::Event {
                field: EventField::Attr(key),
                ..
            }
            | Column::Link {
                field: LinkField::Attr(key),
                ..
            },
        ) => Some(key),
        _ => None,
    }
}

/// Returns the literals of a predicate, each with a predicate that tests only that literal.
fn split_by_literal(predicate: &Predicate) -> Vec<(String, Predicate)> {
    use TextFilter::{AnyCasePhrase, AnyCasePrefix, Exact, ExactPrefix, In, Phrase, Prefix, Regexp, Substring};
    let text: &str = match predicate {
        Predicate::Like(TextMatch::In(values)) => {
            let pairs = values
                .iter()
                .map(|text| (text.to_string(), Predicate::Like(TextMatch::Equals(text.clone()))));
            return pairs.collect();
        }
        Predicate::Field(In(values)) => {
            let pairs = values
                .iter()
                .map(|text| (text.clone(), Predicate::Field(Exact(text.clone()))));
            return pairs.collect();
        }
        Predicate::Compare(op, AttrValue::Str(text)) if *op != CompareOp::NotEqual => text,
        // Strip the anchors that TraceQL added to the user's pattern.
        Predicate::Like(TextMatch::Regex(pattern)) => {
            let original = pattern.strip_prefix("^(?s:").and_then(|rest| rest.strip_suffix(")$"));
            original.unwrap_or(pattern)
        }
        Predicate::Field(Regexp(regexp)) => regexp.text(),
        Predicate::Field(
            Exact(text) | ExactPrefix(text) | Phrase(text) | Prefix(text) | Substring(text) | AnyCasePhrase(text)
            | AnyCasePrefix(text),
        ) => text,
        _ => return Vec::new(),
    };
    vec![(text.to_owned(), predicate.clone())]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::retention::search::{compile_logsql, compile_traceql};

    #[test]
    fn literals_are_collected_from_all_positive_conditions() {
        let literals =
            |search: Result<RuleSearch, _>| collect_literals(&search.unwrap()).into_keys().collect::<Vec<_>>();
        let structural =
            r#"{ .a = "b" || rootName =~ "c|d" } >> { name = "e" && name != "f" && !(.g = "h") && .i = 1 }"#;
        assert_eq!(literals(compile_traceql(structural)), ["b", "c", "d", "e"]);
        let others = r#"{ name =~ "a.*" || span.code >= "500" || event.b != nil }"#;
        assert_eq!(literals(compile_traceql(others)), ["500", "a.*", "b"]);
        assert_eq!(
            literals(compile_logsql("(name:in(a, b) OR status_message:c) -name:=d")),
            ["a", "b", "c"]
        );
    }
}
