//! One trace under judgement: its spans as expressions read them.

use super::Relation;
use super::forest::Forest;
use super::program::{SpanTest, is_in_nodes};
use super::table::{SpanNode, TraceSpans};
use crate::query::eval::{ColumnValue, matches};
use crate::query::{Cells, Column, SpanField, TraceField, is_always_shown};
use crate::value::AttrValue;
use std::cell::OnceCell;

/// What is known of a trace, and what was found out on the way.
pub(super) struct Judge<'t> {
    columns: &'t [Column],
    pub(super) spans: &'t TraceSpans<'t>,
    root: OnceCell<Option<u32>>,
    times: OnceCell<(u64, u64)>,
    forest: OnceCell<Forest>,
    children: OnceCell<Vec<u32>>,
    nested_sets: OnceCell<Vec<(u32, u32)>>,
}

impl<'t> Judge<'t> {
    pub(super) fn new(columns: &'t [Column], spans: &'t TraceSpans<'t>) -> Self {
        Self {
            columns,
            spans,
            root: OnceCell::new(),
            times: OnceCell::new(),
            forest: OnceCell::new(),
            children: OnceCell::new(),
            nested_sets: OnceCell::new(),
        }
    }

    pub(super) fn forest(&self) -> &Forest {
        self.forest.get_or_init(|| Forest::new(self.spans))
    }

    /// The span in place `span` as expressions read it.
    pub(super) fn cells(&self, span: u32) -> SpanCells<'_> {
        SpanCells { judge: self, span }
    }

    pub(super) fn holds(&self, test: &SpanTest, span: u32) -> bool {
        self.spans.node(span).marks & test.mark == test.mark
            && test.rest.as_ref().is_none_or(|rest| matches(rest, &self.cells(span)))
    }

    /// The first span that names no parent.
    pub(super) fn root(&self) -> Option<u32> {
        *self.root.get_or_init(|| {
            let root = self.spans.nodes().position(|node| node.parent.is_zero());
            root.map(|root| root as u32)
        })
    }

    /// The earliest start and the latest end.
    pub(super) fn times(&self) -> (u64, u64) {
        *self.times.get_or_init(|| {
            let end = |node: SpanNode| node.start.saturating_add(node.duration);
            let start = self.spans.nodes().map(|node| node.start).min();
            let end = self.spans.nodes().map(end).max();
            (start.unwrap_or_default(), end.unwrap_or_default())
        })
    }

    /// What a span has in a column, as an attribute would have it.
    pub(super) fn first(&self, column: &Column, span: u32) -> Option<AttrValue> {
        let mut first = None;
        self.cells(span).any_cell(column, &mut |value| {
            first = Some(value.to_value());
            true
        });
        first
    }

    /// Whether a span is the child, the parent or whatever else `how` says of another one.
    fn is_related(&self, how: Relation, span: u32, to: u32) -> bool {
        let encloses = |outer: u32, inner: u32| match (self.nested_sets(outer), self.nested_sets(inner)) {
            (Some(outer), Some(inner)) => outer.0 < inner.0 && inner.1 < outer.1,
            _ => false,
        };
        match how {
            Relation::Child => self.forest().parent(span) == Some(to),
            Relation::Parent => self.forest().parent(to) == Some(span),
            Relation::Descendant => encloses(to, span),
            Relation::Ancestor => encloses(span, to),
            Relation::Sibling => {
                let (one, other) = (self.spans.node(span).parent, self.spans.node(to).parent);
                span != to && !one.is_zero() && one == other
            }
        }
    }

    fn nested_sets(&self, span: u32) -> Option<(u32, u32)> {
        let sets = self.nested_sets.get_or_init(|| self.forest().nested_sets());
        sets.get(span as usize).copied()
    }
}

/// A span of a trace.
pub(super) struct SpanCells<'j> {
    judge: &'j Judge<'j>,
    span: u32,
}

impl Cells for SpanCells<'_> {
    fn any_cell(&self, column: &Column, test: &mut dyn FnMut(&ColumnValue<'_>) -> bool) -> bool {
        if is_in_nodes(column) {
            let node = self.judge.spans.node(self.span);
            return test(&match column {
                Column::Field(SpanField::Start) => ColumnValue::Int(node.start.into()),
                Column::Field(SpanField::Kind) => ColumnValue::Int(node.kind.into()),
                _ => ColumnValue::Duration(node.duration),
            });
        }
        let Some(place) = self.judge.columns.iter().position(|known| known == column) else {
            return false;
        };
        let mut values = self.judge.spans.cells(place, self.span);
        values.any(|value| match value {
            AttrValue::Int(number) if !is_always_shown(column) => test(&ColumnValue::Int((*number).into())),
            AttrValue::Str(text) if !is_always_shown(column) => test(&ColumnValue::Text((&**text).into())),
            value => test(&ColumnValue::Attr(value)),
        })
    }

    fn look_at_parent(&self, look: &mut dyn FnMut(&dyn Cells) -> bool) -> bool {
        let parent = self.judge.forest().parent(self.span);
        parent.is_some_and(|parent| look(&self.judge.cells(parent)))
    }

    fn look_at_related(&self, how: Relation, look: &mut dyn FnMut(&dyn Cells) -> bool) -> bool {
        let judge = self.judge;
        if how == Relation::Descendant {
            let above = |span: &u32| judge.forest().parent(*span);
            return std::iter::successors(above(&self.span), above).any(|span| look(&judge.cells(span)));
        }
        let mut related = (0..judge.spans.len()).filter(|other| judge.is_related(how, self.span, *other));
        related.any(|span| look(&judge.cells(span)))
    }

    fn of_trace(&self, field: TraceField) -> Option<AttrValue> {
        let (judge, span) = (self.judge, self.span);
        let number = |number: u32| Some(AttrValue::Int(number.into()));
        match field {
            TraceField::Duration => {
                let (start, end) = judge.times();
                Some(ColumnValue::Duration(end - start).to_value())
            }
            TraceField::RootName | TraceField::RootService => judge.first(&field.column_of_root()?, judge.root()?),
            TraceField::Children => {
                let counts = judge.children.get_or_init(|| judge.forest().child_counts());
                number(counts.get(span as usize).copied()?)
            }
            TraceField::NestedLeft => number(judge.nested_sets(span)?.0),
            TraceField::NestedRight => number(judge.nested_sets(span)?.1),
            TraceField::NestedParent => match judge.forest().parent(span) {
                Some(parent) => number(judge.nested_sets(parent)?.0),
                None => Some(AttrValue::Int(-1)),
            },
        }
    }
}
