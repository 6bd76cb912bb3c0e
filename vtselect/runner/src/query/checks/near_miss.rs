//! Finds the conditions that would match if their attribute had another level, name or type, and words the correction.

use super::attribute_names::{attribute_name, describe_attribute, names_of, quote};
use crate::query::QuerySession;
use common_model::span::Span;
use common_model::time::TimeRange;
use common_model::value::AttrValue;
use common_plan::contract::QueryError;
use common_plan::query::text_filter::TextFilter;
use common_plan::query::{
    Column, CompareOp, Predicate, QueryShape, ResultRowBatch, RowOrder, RowProjection, RowsQuery, SpanFilter, eval,
};

/// Each condition has about ten variants.
const MAX_VARIED_CONDITIONS: usize = 8;

const IS_NUMBER: Predicate = Predicate::Number {
    min: f64::MIN,
    max: f64::MAX,
};

/// The language in which a caveat words its correction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConditionSyntax {
    TraceQl,
    LogsQl,
    /// The tags of Jaeger and Zipkin, which have no level or type.
    Tags,
}

/// A condition that the user may have meant.
#[derive(Clone, Debug)]
pub(super) struct Variant {
    written_column: Column,
    written_predicate: Predicate,
    column: Column,
    /// The condition to suggest
    predicate: Predicate,
    /// The type of the stored values, if the written condition expects another
    stored_type: Option<&'static str>,
    filter: SpanFilter,
}

/// A condition that is true for the same values in another type.
struct RetypedPredicate {
    stored_type: &'static str,
    suggested: Predicate,
    /// All must hold for the stored value
    tests: Vec<Predicate>,
}

impl QuerySession {
    /// Returns the variants with which a span in `range` would match `filter`. It takes one plan, however many there are.
    pub(super) async fn find_near_misses(
        &self,
        range: TimeRange,
        filter: &SpanFilter,
        syntax: ConditionSyntax,
    ) -> Result<Vec<Variant>, QueryError> {
        let mut variants = variants_of(filter);
        // The other languages compare the text of a value, whatever its type is.
        variants.retain(|variant| syntax == ConditionSyntax::TraceQl || variant.stored_type.is_none());
        if variants.is_empty() {
            return Ok(variants);
        }
        // Without this condition, storage would repeat the search for the written filter.
        let has_variant = SpanFilter::any(variants.iter().map(|variant| variant.filter.clone()).collect());
        let one_span = QueryShape::Rows(RowsQuery {
            projection: RowProjection::Spans,
            order: RowOrder::Any,
            limit: Some(1),
        });
        let widened = has_variant.and(widen(filter, &variants));
        let (result, _) = self.probe(range, widened, one_span).await?;
        let span = ResultRowBatch::into_spans(result.into_rows()?).into_iter().next();
        Ok(span.map_or_else(Vec::new, |span| select_corrections(variants, &span)))
    }
}

/// Returns the first variant that `span` matches of each condition that it does not match. Other conditions on the same
/// attribute, as in `a = 1 || a = 2`, get the same correction.
fn select_corrections(mut variants: Vec<Variant>, span: &Span) -> Vec<Variant> {
    let matches = |filter: &SpanFilter| filter.compile().is_ok_and(|filter| eval::matches(&filter, span));
    let mut proven = variants.clone();
    proven.retain(|variant| matches(&variant.filter) && !matches(&variant.written()));
    proven.dedup_by(|later, first| later.written() == first.written());
    variants.retain(|variant| proven.iter().any(|other| other.has_same_change(variant)));
    variants
}

/// Returns the variants of each condition, the most similar first.
fn variants_of(filter: &SpanFilter) -> Vec<Variant> {
    let conditions = filter.positive_conditions().into_iter();
    let tests = conditions.filter_map(|condition| match condition {
        SpanFilter::Test(column, predicate) if attribute_name(column).is_some() => Some((column, predicate)),
        _ => None,
    });
    let tests = Vec::from_iter(tests);
    // Nearly every query has the service, and every span has it at this level.
    let varied = tests.iter().filter(|(column, _)| **column != Column::service());
    let varied = varied.take(MAX_VARIED_CONDITIONS);
    let mut variants = Vec::from_iter(varied.flat_map(|(column, predicate)| vary_test(column, predicate)));
    // An attribute without a level has a test for each level.
    variants.retain(|variant| !tests.contains(&(&variant.column, &variant.predicate)));
    variants
}

fn vary_test(column: &Column, predicate: &Predicate) -> Vec<Variant> {
    let (_, key) = attribute_name(column).unwrap_or_default();
    let at_each_level = |key: &str| [Column::span(key), Column::resource(key), Column::event(key)];
    let others = names_of(key).flat_map(at_each_level).filter(|other| other != column);
    let variant = |other: &Column, suggested: &Predicate, stored_type, tests: &[Predicate]| {
        let tests = tests.iter().map(|test| SpanFilter::Test(other.clone(), test.clone()));
        Variant {
            written_column: column.clone(),
            written_predicate: predicate.clone(),
            column: other.clone(),
            predicate: suggested.clone(),
            stored_type,
            filter: tests.fold(SpanFilter::All, SpanFilter::and),
        }
    };
    let retyped = retype(predicate);
    let mut variants = Vec::new();
    for other in std::iter::once(column.clone()).chain(others) {
        // Some conditions of LogsQL also match a missing value.
        variants.push(variant(
            &other,
            predicate,
            None,
            &[predicate.clone(), Predicate::Exists],
        ));
        if let Some(retyped) = &retyped {
            let stored_type = Some(retyped.stored_type);
            variants.push(variant(&other, &retyped.suggested, stored_type, &retyped.tests));
        }
    }
    variants
}

fn retype(predicate: &Predicate) -> Option<RetypedPredicate> {
    let compare = |stored_type, op: CompareOp, value: AttrValue| RetypedPredicate {
        stored_type,
        suggested: Predicate::Compare(op, value.clone()),
        tests: vec![Predicate::Compare(op, value)],
    };
    // No comparison is equivalent to a regular expression.
    let as_number = |tests| RetypedPredicate {
        stored_type: "a number",
        suggested: IS_NUMBER,
        tests,
    };
    match predicate {
        Predicate::Compare(op, AttrValue::Str(text)) => match (text.parse::<bool>(), parse_number(text)) {
            (Ok(value), _) => Some(compare("a boolean", *op, value.into())),
            (_, number) => Some(compare("a number", *op, number?)),
        },
        Predicate::Compare(op, value @ (AttrValue::Int(_) | AttrValue::Double(_) | AttrValue::Bool(_))) => {
            let mut retyped = compare("a string", *op, value.to_text().into());
            if let Some(range) = number_range(*op, value) {
                let is_string = Predicate::Compare(CompareOp::AtLeast, "".into());
                retyped.tests = vec![is_string, Predicate::Field(range)];
            }
            Some(retyped)
        }
        Predicate::Like(pattern) => Some(as_number(vec![IS_NUMBER, Predicate::Text(pattern.clone())])),
        Predicate::Unlike(_) => Some(as_number(vec![IS_NUMBER])),
        _ => None,
    }
}

fn parse_number(text: &str) -> Option<AttrValue> {
    let double = || text.parse().ok().filter(|number: &f64| number.is_finite());
    let int = text.parse().ok().map(AttrValue::Int);
    int.or_else(|| double().map(AttrValue::Double))
}

/// Returns the filter for strings with a number that satisfies an inequality.
fn number_range(op: CompareOp, bound: &AttrValue) -> Option<TextFilter> {
    let bound: f64 = bound.to_text().parse().ok()?;
    let (min, max) = match op {
        CompareOp::Less => (f64::MIN, bound.next_down()),
        CompareOp::AtMost => (f64::MIN, bound),
        CompareOp::Greater => (bound.next_up(), f64::MAX),
        CompareOp::AtLeast => (bound, f64::MAX),
        CompareOp::Equal | CompareOp::NotEqual => return None,
    };
    Some(TextFilter::Number { min, max })
}

/// Lets each condition of `filter` also match by its variants.
fn widen(filter: &SpanFilter, variants: &[Variant]) -> SpanFilter {
    let widen_all = |parts: &[SpanFilter]| parts.iter().map(|part| widen(part, variants)).collect();
    match filter {
        SpanFilter::And(parts) => SpanFilter::And(widen_all(parts)),
        SpanFilter::Or(parts) => SpanFilter::Or(widen_all(parts)),
        _ => {
            let own = variants.iter().filter(|variant| variant.written() == *filter);
            SpanFilter::any(
                own.map(|variant| variant.filter.clone())
                    .chain([filter.clone()])
                    .collect(),
            )
        }
    }
}

impl Variant {
    fn written(&self) -> SpanFilter {
        SpanFilter::Test(self.written_column.clone(), self.written_predicate.clone())
    }

    fn has_same_change(&self, other: &Self) -> bool {
        self.written_column == other.written_column
            && self.column == other.column
            && self.stored_type == other.stored_type
    }

    /// Completes "Some spans have …" with the attribute and the correction.
    pub(super) fn describe(&self, syntax: ConditionSyntax) -> String {
        let attribute = describe_attribute(&self.column);
        let stored_type = self.stored_type.map(|name| format!(" as {name}")).unwrap_or_default();
        let (level, key) = attribute_name(&self.column).unwrap_or_default();
        let correction = match syntax {
            ConditionSyntax::TraceQl => self.to_traceql(),
            ConditionSyntax::LogsQl if level == "event" => {
                format!("the field {}", quote(&format!("event:event_attr:{key}")))
            }
            ConditionSyntax::LogsQl => format!("the field {}", quote(&format!("{level}_attr:{key}"))),
            ConditionSyntax::Tags => format!("the tag {}", quote(key)),
        };
        format!("{attribute}{stored_type}: write {correction}")
    }

    fn to_traceql(&self) -> String {
        let (level, key) = attribute_name(&self.column).unwrap_or_default();
        let scope = if level == "scope" { "instrumentation" } else { level };
        let quoted_key = quote(key);
        let bare_key = quoted_key.trim_matches('"');
        let is_plain = bare_key.chars().all(|c| c.is_ascii_alphanumeric() || "._".contains(c));
        let attribute = format!("{scope}.{}", if is_plain { bare_key } else { &quoted_key });
        let (op, value) = match &self.predicate {
            Predicate::Compare(op, value) => (op, value),
            Predicate::Number { .. } => {
                return format!("{attribute} with an operator such as = or >=. Regular expressions test only strings");
            }
            _ => return attribute,
        };
        let operator = match op {
            CompareOp::Equal => "=",
            CompareOp::NotEqual => "!=",
            CompareOp::Less => "<",
            CompareOp::AtMost => "<=",
            CompareOp::Greater => ">",
            CompareOp::AtLeast => ">=",
        };
        let literal = value.as_str().map_or_else(|| value.to_text(), quote);
        let is_inequality = !matches!(op, CompareOp::Equal | CompareOp::NotEqual);
        let note = if is_inequality && self.stored_type.is_some() && value.as_str().is_some() {
            ". Strings are compared by character, so use LogsQL for numbers of different lengths"
        } else {
            ""
        };
        format!("{{ {attribute} {operator} {literal} }} for this condition{note}")
    }
}
