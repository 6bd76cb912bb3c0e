//! Evaluation context for one trace, through which expressions read its spans.

use super::SpanRelation;
use super::compiled::{SpanCondition, is_span_node_column};
use super::forest::SpanForest;
use super::table::{SpanNode, TraceSpans};
use crate::query::eval::{ColumnValue, matches};
use crate::query::{Column, ColumnAccess, SpanField, TraceField, displays_zero_values};
use common_model::value::AttrValue;
use std::cell::OnceCell;

/// A trace being evaluated, with lazily computed and cached trace-level properties.
pub(super) struct TraceEvaluator<'t> {
    columns: &'t [Column],
    pub(super) spans: &'t TraceSpans<'t>,
    root: OnceCell<Option<u32>>,
    time_bounds: OnceCell<(u64, u64)>,
    forest: OnceCell<SpanForest>,
    children: OnceCell<Vec<u32>>,
    nested_sets: OnceCell<Vec<(u32, u32)>>,
}

impl<'t> TraceEvaluator<'t> {
    pub(super) fn new(columns: &'t [Column], spans: &'t TraceSpans<'t>) -> Self {
        Self {
            columns,
            spans,
            root: OnceCell::new(),
            time_bounds: OnceCell::new(),
            forest: OnceCell::new(),
            children: OnceCell::new(),
            nested_sets: OnceCell::new(),
        }
    }

    pub(super) fn forest(&self) -> &SpanForest {
        self.forest.get_or_init(|| SpanForest::new(self.spans))
    }

    /// Returns column access to the span at index `span`.
    pub(super) fn span_columns(&self, span: u32) -> SpanInTrace<'_> {
        SpanInTrace { evaluator: self, span }
    }

    pub(super) fn span_matches(&self, test: &SpanCondition, span: u32) -> bool {
        self.spans.node(span).filter_bits & test.filter_bit == test.filter_bit
            && test
                .residual
                .as_ref()
                .is_none_or(|rest| matches(rest, &self.span_columns(span)))
    }

    /// Returns the first span without a parent span id.
    pub(super) fn root(&self) -> Option<u32> {
        *self.root.get_or_init(|| {
            let root = self.spans.nodes().position(|node| node.parent.is_zero());
            root.map(|root| root as u32)
        })
    }

    /// Returns the earliest start and the latest end.
    pub(super) fn time_bounds(&self) -> (u64, u64) {
        *self.time_bounds.get_or_init(|| {
            let end = |node: SpanNode| node.start.saturating_add(node.duration);
            let start = self.spans.nodes().map(|node| node.start).min();
            let end = self.spans.nodes().map(end).max();
            (start.unwrap_or_default(), end.unwrap_or_default())
        })
    }

    /// Returns the first value of a span in a column, as an attribute value.
    pub(super) fn first_value(&self, column: &Column, span: u32) -> Option<AttrValue> {
        let mut first = None;
        self.span_columns(span).any_value(column, &mut |value| {
            first = Some(value.to_value());
            true
        });
        first
    }

    /// True if `span` has the given relation to `target`, for example is its child.
    fn is_related(&self, relation: SpanRelation, span: u32, target: u32) -> bool {
        let encloses = |outer: u32, inner: u32| match (self.nested_sets(outer), self.nested_sets(inner)) {
            (Some(outer), Some(inner)) => outer.0 < inner.0 && inner.1 < outer.1,
            _ => false,
        };
        match relation {
            SpanRelation::Child => self.forest().parent(span) == Some(target),
            SpanRelation::Parent => self.forest().parent(target) == Some(span),
            SpanRelation::Descendant => encloses(target, span),
            SpanRelation::Ancestor => encloses(span, target),
            SpanRelation::Sibling => {
                let [one, other] = [span, target].map(|span| self.forest().sibling_key(self.spans, span));
                span != target && one.is_some() && one == other
            }
        }
    }

    fn nested_sets(&self, span: u32) -> Option<(u32, u32)> {
        let sets = self.nested_sets.get_or_init(|| self.forest().nested_sets());
        sets.get(span as usize).copied()
    }
}

/// Column access to one span of the trace being evaluated.
pub(super) struct SpanInTrace<'j> {
    evaluator: &'j TraceEvaluator<'j>,
    span: u32,
}

impl ColumnAccess for SpanInTrace<'_> {
    fn any_value(&self, column: &Column, test: &mut dyn FnMut(&ColumnValue<'_>) -> bool) -> bool {
        if is_span_node_column(column) {
            let node = self.evaluator.spans.node(self.span);
            return test(&match column {
                Column::Field(SpanField::Start) => ColumnValue::Int(node.start.into()),
                Column::Field(SpanField::Kind) => ColumnValue::Int(node.kind.into()),
                _ => ColumnValue::Duration(node.duration),
            });
        }
        let Some(column_index) = self.evaluator.columns.iter().position(|known| known == column) else {
            return false;
        };
        let mut values = self.evaluator.spans.cells(column_index, self.span);
        values.any(|value| match value {
            AttrValue::Int(number) if !displays_zero_values(column) => test(&ColumnValue::Int((*number).into())),
            AttrValue::Str(text) if !displays_zero_values(column) => test(&ColumnValue::Text((&**text).into())),
            value => test(&ColumnValue::Attr(value)),
        })
    }

    fn visit_parent(&self, visit: &mut dyn FnMut(&dyn ColumnAccess) -> bool) -> bool {
        let parent = self.evaluator.forest().parent(self.span);
        parent.is_some_and(|parent| visit(&self.evaluator.span_columns(parent)))
    }

    fn visit_related(&self, relation: SpanRelation, visit: &mut dyn FnMut(&dyn ColumnAccess) -> bool) -> bool {
        let evaluator = self.evaluator;
        if relation == SpanRelation::Descendant {
            let parent_of_span = |span: &u32| evaluator.forest().parent(*span);
            return std::iter::successors(parent_of_span(&self.span), parent_of_span)
                .any(|span| visit(&evaluator.span_columns(span)));
        }
        let mut related = (0..evaluator.spans.len()).filter(|other| evaluator.is_related(relation, self.span, *other));
        related.any(|span| visit(&evaluator.span_columns(span)))
    }

    fn trace_field(&self, field: TraceField) -> Option<AttrValue> {
        let evaluator = self.evaluator;
        let span = self.span;
        let number = |number: u32| Some(AttrValue::Int(number.into()));
        match field {
            TraceField::Duration => {
                let (start, end) = evaluator.time_bounds();
                Some(ColumnValue::Duration(end - start).to_value())
            }
            TraceField::RootName | TraceField::RootService => {
                evaluator.first_value(&field.root_column()?, evaluator.root()?)
            }
            TraceField::Children => {
                let counts = evaluator.children.get_or_init(|| evaluator.forest().child_counts());
                number(counts.get(span as usize).copied()?)
            }
            TraceField::NestedLeft => number(evaluator.nested_sets(span)?.0),
            TraceField::NestedRight => number(evaluator.nested_sets(span)?.1),
            TraceField::NestedParent => match evaluator.forest().parent(span) {
                Some(parent) => number(evaluator.nested_sets(parent)?.0),
                None => Some(AttrValue::Int(-1)),
            },
        }
    }
}
