//! Compares attributes with the untyped values of Jaeger's and Zipkin's searches.

use common_model::value::AttrValue;
use common_plan::query::{Column, CompareOp, Predicate, SpanFilter, TextMatch};

/// Returns alternative filters for a value whose string form matches, or a list with such an element. As in TraceQL,
/// patterns apply only to elements that are strings.
pub(crate) fn tag_alternatives(column: &Column, text: &TextMatch) -> Vec<SpanFilter> {
    let mut predicates = vec![Predicate::Text(text.clone())];
    if !matches!(column, Column::Field(_)) {
        let literals = match text {
            TextMatch::Equals(literal) => std::slice::from_ref(literal),
            TextMatch::In(literals) => literals.as_slice(),
            _ => &[],
        };
        let typed = literals.iter().filter_map(|literal| parse_typed(literal));
        predicates.push(Predicate::Like(text.clone()));
        predicates.extend(typed.map(|value| Predicate::Compare(CompareOp::Equal, value)));
    }
    let to_filter = |predicate| SpanFilter::Test(column.clone(), predicate);
    predicates.into_iter().map(to_filter).collect()
}

/// Returns the number or boolean whose string form is `text`.
fn parse_typed(text: &str) -> Option<AttrValue> {
    let candidates = [
        text.parse().ok().map(AttrValue::Int),
        text.parse().ok().map(AttrValue::Double),
        text.parse().ok().map(AttrValue::Bool),
    ];
    candidates.into_iter().flatten().find(|value| value.to_text() == text)
}
