//! Executes pipeline stages on the span sets of a trace.

use super::SpanSetAggregate;
use super::compiled::{CompiledScalar, CompiledSelector, CompiledStage};
use super::evaluator::TraceEvaluator;
use crate::query::eval::{ColumnValue, CompiledExpr};
use crate::query::{ArithmeticOp, CompareOp, any_expr_value, first_expr_value};
use common_model::value::{AttrValue, Attribute};
use std::collections::HashMap;

/// The indexes of some spans of a trace in ascending order, and the attributes of the set.
#[derive(Clone, Debug, Default)]
pub(super) struct TraceSpanSet {
    pub(super) spans: Vec<u32>,
    pub(super) attributes: Vec<Attribute>,
}

impl TraceEvaluator<'_> {
    /// Runs the stages, starting from one set with all spans, and returns the remaining sets.
    pub(super) fn run(&self, stages: &[CompiledStage]) -> Vec<TraceSpanSet> {
        let all = TraceSpanSet {
            spans: (0..self.spans.len()).collect(),
            attributes: Vec::new(),
        };
        self.apply_stages(stages, vec![all])
    }

    fn apply_stages(&self, stages: &[CompiledStage], sets: Vec<TraceSpanSet>) -> Vec<TraceSpanSet> {
        stages.iter().fold(sets, |sets, stage| {
            if sets.is_empty() {
                sets
            } else {
                self.apply_stage(stage, sets)
            }
        })
    }

    fn apply_stage(&self, stage: &CompiledStage, sets: Vec<TraceSpanSet>) -> Vec<TraceSpanSet> {
        let mut next: Vec<TraceSpanSet> = match stage {
            CompiledStage::Select(selector) => {
                let select = |set: TraceSpanSet| TraceSpanSet {
                    spans: self.select(selector, &set.spans),
                    ..set
                };
                sets.into_iter().map(select).collect()
            }
            CompiledStage::GroupBy(by, name) => {
                sets.iter().flat_map(|set| self.split_by_value(set, by, name)).collect()
            }
            CompiledStage::Merge => vec![TraceSpanSet {
                spans: union_of_sets(sets),
                attributes: Vec::new(),
            }],
            CompiledStage::Where(left, op, right) => sets
                .into_iter()
                .filter_map(|mut set| {
                    let mut selected = None;
                    let left = self.evaluate_scalar(left, &mut set, &mut selected)?;
                    let right = self.evaluate_scalar(right, &mut set, &mut selected)?;
                    set.spans = selected.map_or(set.spans, |selected| sorted_union(selected, Vec::new()));
                    op.evaluate(&left, &right).then_some(set)
                })
                .collect(),
        };
        next.retain(|set| !set.spans.is_empty());
        next
    }

    /// Returns the spans in `within` that the selector selects.
    fn select(&self, selector: &CompiledSelector, within: &[u32]) -> Vec<u32> {
        match selector {
            CompiledSelector::Spans(test) => within
                .iter()
                .copied()
                .filter(|span| self.span_matches(test, *span))
                .collect(),
            CompiledSelector::Stages(stages) => self.remaining_spans(stages, within),
            CompiledSelector::Both(sides) => {
                let left = self.select(&sides.0, within);
                let right = self.select(&sides.1, within);
                if left.is_empty() || right.is_empty() {
                    Vec::new()
                } else {
                    sorted_union(left, right)
                }
            }
            CompiledSelector::Either(sides) => {
                sorted_union(self.select(&sides.0, within), self.select(&sides.1, within))
            }
            CompiledSelector::Related(relation, sides) => {
                let left = self.select(&sides.0, within);
                let right = self.select(&sides.1, within);
                if right.is_empty() {
                    right
                } else {
                    self.forest().select_related(self.spans, *relation, &left, &right)
                }
            }
        }
    }

    /// Runs the stages on `input` and returns the spans that remain in any set.
    fn remaining_spans(&self, stages: &[CompiledStage], input: &[u32]) -> Vec<u32> {
        let set = TraceSpanSet {
            spans: input.to_vec(),
            attributes: Vec::new(),
        };
        union_of_sets(self.apply_stages(stages, vec![set]))
    }

    fn split_by_value(&self, set: &TraceSpanSet, by: &CompiledExpr, name: &std::sync::Arc<str>) -> Vec<TraceSpanSet> {
        let mut index_by_value: HashMap<Vec<u8>, usize> = HashMap::new();
        let mut groups: Vec<TraceSpanSet> = Vec::new();
        for span in &set.spans {
            let value = first_expr_value(by, &self.span_columns(*span)).unwrap_or_default();
            // Values are not ordered, but each has a unique encoding.
            let bytes = postcard::to_stdvec(&value).unwrap_or_default();
            let index = *index_by_value.entry(bytes).or_insert_with(|| {
                let mut attributes = set.attributes.clone();
                attributes.push(Attribute {
                    key: name.clone(),
                    value,
                });
                let spans = Vec::new();
                groups.push(TraceSpanSet { spans, attributes });
                groups.len() - 1
            });
            if let Some(group) = groups.get_mut(index) {
                group.spans.push(*span);
            }
        }
        groups
    }

    /// Evaluates a scalar on a set. Adds the spans that its subqueries select to `selected`.
    fn evaluate_scalar(
        &self,
        scalar: &CompiledScalar,
        set: &mut TraceSpanSet,
        selected: &mut Option<Vec<u32>>,
    ) -> Option<ColumnValue<'static>> {
        match scalar {
            CompiledScalar::Value(value) => Some(ColumnValue::Computed(value.clone())),
            CompiledScalar::Aggregate(aggregate, name) => {
                let value = self.aggregate(aggregate, &set.spans)?;
                set.attributes.push(Attribute {
                    key: name.clone(),
                    value: value.to_value(),
                });
                Some(value)
            }
            CompiledScalar::Arithmetic(op, sides) => {
                let left = self.evaluate_scalar(&sides.0, set, selected)?;
                op.apply(&left, &self.evaluate_scalar(&sides.1, set, selected)?)
            }
            CompiledScalar::Subquery(subquery) => {
                let mut subset = TraceSpanSet {
                    spans: self.remaining_spans(&subquery.0, &set.spans),
                    attributes: Vec::new(),
                };
                selected.get_or_insert_default().extend(&subset.spans);
                let value = self.evaluate_scalar(&subquery.1, &mut subset, selected);
                set.attributes.extend(subset.attributes);
                value
            }
        }
    }

    fn aggregate(&self, aggregate: &SpanSetAggregate<CompiledExpr>, spans: &[u32]) -> Option<ColumnValue<'static>> {
        let numbers = |expr| spans.iter().filter_map(move |span| self.first_number(expr, *span));
        let sum = |expr| {
            numbers(expr)
                .map(Some)
                .reduce(|a, b| ArithmeticOp::Add.apply(&a?, &b?))
                .flatten()
        };
        let pick = |expr, op: CompareOp| numbers(expr).reduce(|a, b| if op.evaluate(&b, &a) { b } else { a });
        match aggregate {
            SpanSetAggregate::Count => Some(ColumnValue::Int(spans.len() as i128)),
            SpanSetAggregate::Sum(expr) => sum(expr),
            SpanSetAggregate::Average(expr) => {
                let count = numbers(expr).count() as f64;
                ArithmeticOp::Divide.apply(&sum(expr)?, &ColumnValue::Computed(count.into()))
            }
            SpanSetAggregate::Least(expr) => pick(expr, CompareOp::Less),
            SpanSetAggregate::Greatest(expr) => pick(expr, CompareOp::Greater),
        }
    }

    /// Returns the first numeric value of an expression.
    fn first_number(&self, expr: &CompiledExpr, span: u32) -> Option<ColumnValue<'static>> {
        let mut number = None;
        any_expr_value(expr, &self.span_columns(span), &mut |value| {
            number = to_number(value);
            number.is_some()
        });
        number
    }
}

/// Returns an owned copy of the value if it is a number.
fn to_number(value: &ColumnValue<'_>) -> Option<ColumnValue<'static>> {
    match (value.as_int(), value) {
        (Some(int), _) => Some(ColumnValue::Int(int)),
        (None, ColumnValue::Attr(AttrValue::Double(number)) | ColumnValue::Computed(AttrValue::Double(number))) => {
            (!number.is_nan()).then_some(ColumnValue::Computed((*number).into()))
        }
        _ => None,
    }
}

fn union_of_sets(sets: Vec<TraceSpanSet>) -> Vec<u32> {
    let mut sets = sets.into_iter().map(|set| set.spans);
    let first = sets.next().unwrap_or_default();
    let all = sets.fold(first, |mut all, more| {
        all.extend(more);
        all
    });
    sorted_union(all, Vec::new())
}

/// Returns the sorted union of both lists, without duplicates.
fn sorted_union(mut one: Vec<u32>, other: Vec<u32>) -> Vec<u32> {
    one.extend(other);
    one.sort_unstable();
    one.dedup();
    one
}
