//! The texts that a rule asks for, such as the names of services. One that is misspelt finds nothing, which the rule's other
//! alternatives hide. Pure.

use super::search::Search;
use common::query::text_filter::TextFilter;
use common::query::traces::{Choice, Stage};
use common::query::{Comparison, Filter, Predicate, TextMatch};
use common::value::AttrValue;
use std::collections::BTreeMap;

/// Of a rule. Each is a search over all of a day.
const MOST_TEXTS: usize = 50;

/// Each with the conditions that ask for it.
pub(super) type Texts = BTreeMap<String, Vec<Filter>>;

/// Those that spans are to have. A mistake in one that they are not to have keeps more, not less.
pub(super) fn asked_for((filter, stages): &Search) -> Texts {
    let mut texts = Texts::new();
    in_filter(filter, &mut texts);
    in_stages(stages, &mut texts);
    texts
}

fn in_stages(stages: &[Stage], texts: &mut Texts) {
    for stage in stages {
        if let Stage::Choose(choice) = stage {
            in_choice(choice, texts);
        }
    }
}

fn in_choice(choice: &Choice, texts: &mut Texts) {
    match choice {
        Choice::Spans(filter) => in_filter(filter, texts),
        Choice::Stages(stages) => in_stages(stages, texts),
        Choice::Both(sides) | Choice::Either(sides) | Choice::Related { sides, .. } => {
            in_choice(&sides.0, texts);
            in_choice(&sides.1, texts);
        }
    }
}

fn in_filter(filter: &Filter, texts: &mut Texts) {
    let (of, predicate) = match filter {
        Filter::And(all) | Filter::Or(all) => return all.iter().for_each(|filter| in_filter(filter, texts)),
        Filter::Test(column, predicate) => (column.clone().into(), predicate),
        Filter::Value(test) => (test.0.clone(), &test.1),
        Filter::All | Filter::None | Filter::Not(_) | Filter::Compare(_) => return,
    };
    for (text, predicate) in one_by_one(predicate) {
        if !text.is_empty() && (texts.len() < MOST_TEXTS || texts.contains_key(&text)) {
            texts
                .entry(text)
                .or_default()
                .push(Filter::value(of.clone(), predicate));
        }
    }
}

/// The texts of a condition, each with a condition of its own.
fn one_by_one(predicate: &Predicate) -> Vec<(String, Predicate)> {
    match predicate {
        Predicate::Compare(Comparison::Equal, AttrValue::Str(text)) => vec![(text.to_string(), predicate.clone())],
        Predicate::Field(
            TextFilter::Exact(text)
            | TextFilter::Phrase(text)
            | TextFilter::Prefix(text)
            | TextFilter::ExactPrefix(text),
        ) => vec![(text.clone(), predicate.clone())],
        Predicate::Like(TextMatch::In(all)) => (all.iter())
            .map(|text| (text.to_string(), Predicate::Like(TextMatch::Equals(text.clone()))))
            .collect(),
        Predicate::Field(TextFilter::In(all)) => (all.iter())
            .map(|text| (text.clone(), Predicate::Field(TextFilter::Exact(text.clone()))))
            .collect(),
        _ => Vec::new(),
    }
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
        assert_eq!(
            texts(logsql("(name:in(a, b) OR status_message:c) -name:=d")),
            ["a", "b", "c"]
        );
    }
}
