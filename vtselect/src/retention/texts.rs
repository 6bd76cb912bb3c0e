//! The texts that a rule asks for, such as the names of services. One that is misspelt finds nothing, which the rule's other
//! alternatives hide. Pure.

use super::search::Search;
use common::query::text_filter::TextFilter;
use common::query::traces::{Choice, Stage};
use common::query::{Column, Comparison, EventField, Expr, Filter, LinkField, Predicate, TextMatch};
use common::value::AttrValue;
use std::collections::BTreeMap;

/// Of a rule. Each is a search over all of a day.
const MOST_TEXTS: usize = 50;

/// Each with the conditions that ask for it.
pub(super) type Texts = BTreeMap<String, Vec<Filter>>;

/// Those that spans are to have, and the keys of events and links, of which there is no list.
pub(super) fn asked_for(search: &Search) -> Texts {
    let mut texts = Texts::new();
    let mut add = |text: String, condition| {
        if !text.is_empty() && (texts.len() < MOST_TEXTS || texts.contains_key(&text)) {
            texts.entry(text).or_default().push(condition);
        }
    };
    for condition in conditions(search) {
        let (of, predicate) = match condition {
            Filter::Test(column, predicate) => (column.clone().into(), predicate),
            Filter::Value(test) => (test.0.clone(), &test.1),
            _ => continue,
        };
        for (text, predicate) in one_by_one(predicate) {
            add(text, Filter::value(of.clone(), predicate));
        }
        if let Some(key) = key_of_child(&of) {
            add(key.to_owned(), Filter::value(of.clone(), Predicate::Exists));
        }
    }
    texts
}

/// The single conditions that spans are to meet. A mistake in one that they are not to meet keeps more, not less.
pub(super) fn conditions((filter, stages): &Search) -> Vec<&Filter> {
    let mut all = Vec::new();
    in_filter(filter, &mut all);
    in_stages(stages, &mut all);
    all
}

fn in_stages<'s>(stages: &'s [Stage], all: &mut Vec<&'s Filter>) {
    for stage in stages {
        if let Stage::Choose(choice) = stage {
            in_choice(choice, all);
        }
    }
}

fn in_choice<'s>(choice: &'s Choice, all: &mut Vec<&'s Filter>) {
    match choice {
        Choice::Spans(filter) => in_filter(filter, all),
        Choice::Stages(stages) => in_stages(stages, all),
        Choice::Both(sides) | Choice::Either(sides) | Choice::Related { sides, .. } => {
            in_choice(&sides.0, all);
            in_choice(&sides.1, all);
        }
    }
}

fn in_filter<'s>(filter: &'s Filter, all: &mut Vec<&'s Filter>) {
    match filter {
        Filter::And(parts) | Filter::Or(parts) => parts.iter().for_each(|part| in_filter(part, all)),
        Filter::Not(_) => {}
        single => all.push(single),
    }
}

fn key_of_child(of: &Expr) -> Option<&str> {
    match of {
        Expr::Column(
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

/// The texts of a condition, each with a condition of its own.
fn one_by_one(predicate: &Predicate) -> Vec<(String, Predicate)> {
    use TextFilter::{AnyCasePhrase, AnyCasePrefix, Exact, ExactPrefix, In, Phrase, Prefix, Regexp, Substring};
    let text: &str = match predicate {
        Predicate::Like(TextMatch::In(all)) => {
            let each = all
                .iter()
                .map(|text| (text.to_string(), Predicate::Like(TextMatch::Equals(text.clone()))));
            return each.collect();
        }
        Predicate::Field(In(all)) => {
            let each = all
                .iter()
                .map(|text| (text.clone(), Predicate::Field(Exact(text.clone()))));
            return each.collect();
        }
        Predicate::Compare(how, AttrValue::Str(text)) if *how != Comparison::NotEqual => text,
        // TraceQL has anchored what was typed.
        Predicate::Like(TextMatch::Regex(pattern)) => {
            let typed = pattern.strip_prefix("^(?s:").and_then(|rest| rest.strip_suffix(")$"));
            typed.unwrap_or(pattern)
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
    use super::super::search::{logsql, traceql};
    use super::*;

    #[test]
    fn texts_are_found_wherever_a_span_is_to_have_them() {
        let texts = |search: Result<Search, String>| asked_for(&search.unwrap()).into_keys().collect::<Vec<_>>();
        let of_traces =
            r#"{ .a = "b" || rootName =~ "c|d" } >> { name = "e" && name != "f" && !(.g = "h") && .i = 1 }"#;
        assert_eq!(texts(traceql(of_traces)), ["b", "c", "d", "e"]);
        let others = r#"{ name =~ "a.*" || span.code >= "500" || event.b != nil }"#;
        assert_eq!(texts(traceql(others)), ["500", "a.*", "b"]);
        assert_eq!(
            texts(logsql("(name:in(a, b) OR status_message:c) -name:=d")),
            ["a", "b", "c"]
        );
    }
}
