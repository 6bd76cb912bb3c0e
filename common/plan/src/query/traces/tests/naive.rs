//! The simplest possible reference implementation of trace-level conditions.

use super::*;

/// The spans of a trace, sorted.
pub(super) struct NaiveTrace(pub(super) Vec<Span>);

/// The span indexes and attributes of a span set.
type NaiveSpanSet = (Vec<usize>, Vec<Attribute>);

impl NaiveTrace {
    pub(super) fn new(mut spans: Vec<Span>) -> Self {
        let key = |span: &Span| {
            let name = SpanNode::hash_name(span.name.as_bytes());
            (span.start, span.span_id, span.kind, name)
        };
        spans.sort_by_key(|span| (key(span), std::cmp::Reverse(span.ending())));
        spans.dedup_by(|span, kept| key(span) == key(kept) && kept.ending().supersedes(span.ending()));
        Self(spans)
    }

    /// Returns the first span whose id is this span's parent span id.
    fn declared_parent(&self, span: usize) -> Option<usize> {
        let id = self.0[span].parent_span_id?;
        self.0.iter().position(|other| other.span_id == id)
    }

    fn parent(&self, span: usize) -> Option<usize> {
        let mut cycle = vec![span];
        while let Some(next) = self.declared_parent(*cycle.last()?) {
            if next == span {
                return if cycle.iter().min() == Some(&span) {
                    None
                } else {
                    self.declared_parent(span)
                };
            }
            if cycle.contains(&next) {
                break;
            }
            cycle.push(next);
        }
        self.declared_parent(span)
    }

    fn ancestors(&self, span: usize) -> Vec<usize> {
        std::iter::successors(self.parent(span), |span| self.parent(*span)).collect()
    }

    /// True if `span` has the given relation to `target`.
    fn is_related(&self, relation: SpanRelation, span: usize, target: usize) -> bool {
        let parent_id = |span: usize| self.0[span].parent_span_id;
        match relation {
            SpanRelation::Child => self.parent(span) == Some(target),
            SpanRelation::Parent => self.parent(target) == Some(span),
            SpanRelation::Descendant => self.ancestors(span).contains(&target),
            SpanRelation::Ancestor => self.ancestors(target).contains(&span),
            SpanRelation::Sibling => {
                span != target && parent_id(span).is_some() && parent_id(span) == parent_id(target)
            }
        }
    }

    pub(super) fn select(&self, selector: &SpanSelector, within: &[usize]) -> Vec<usize> {
        let select_side = |selector: &SpanSelector| self.select(selector, within);
        let mut found = match selector {
            SpanSelector::Spans(filter) => {
                let filter = filter.compile().unwrap();
                let holds = |span: &usize| matches(&filter, &NaiveSpanRef(self, *span));
                within.iter().copied().filter(holds).collect()
            }
            SpanSelector::Stages(stages) => {
                let sets = self.stages(stages, vec![(within.to_vec(), Vec::new())]);
                sets.into_iter().flat_map(|set| set.0).collect()
            }
            SpanSelector::Both(sides) if select_side(&sides.0).is_empty() || select_side(&sides.1).is_empty() => {
                Vec::new()
            }
            SpanSelector::Both(sides) | SpanSelector::Either(sides) => {
                [select_side(&sides.0), select_side(&sides.1)].concat()
            }
            SpanSelector::Related { relation, mode, sides } => {
                let left = select_side(&sides.0);
                let right = select_side(&sides.1);
                let related = |span: &usize| left.iter().any(|target| self.is_related(*relation, *span, *target));
                let related_left = left
                    .iter()
                    .filter(|target| right.iter().any(|span| self.is_related(*relation, *span, **target)));
                match mode {
                    RelationMode::Related => right.iter().copied().filter(related).collect(),
                    RelationMode::Unrelated => right.iter().copied().filter(|span| !related(span)).collect(),
                    RelationMode::Both => right
                        .iter()
                        .copied()
                        .filter(related)
                        .chain(related_left.copied())
                        .collect(),
                }
            }
        };
        found.sort_unstable();
        found.dedup();
        found
    }

    pub(super) fn stages(&self, stages: &[SpanSetStage], mut sets: Vec<NaiveSpanSet>) -> Vec<NaiveSpanSet> {
        for stage in stages {
            sets = match stage {
                SpanSetStage::Select(selector) => {
                    let choose = |(spans, attributes): NaiveSpanSet| (self.select(selector, &spans), attributes);
                    sets.into_iter().map(choose).collect()
                }
                SpanSetStage::GroupBy { by, name } => sets.iter().flat_map(|set| self.groups(set, by, name)).collect(),
                SpanSetStage::Merge => {
                    let mut all: Vec<usize> = sets.into_iter().flat_map(|set| set.0).collect();
                    all.sort_unstable();
                    vec![(all, Vec::new())]
                }
                SpanSetStage::Where { left, op, right } => {
                    let holds = |mut set: NaiveSpanSet| {
                        let mut selected = None;
                        let left = self.scalar(left, &mut set, &mut selected)?;
                        let right = self.scalar(right, &mut set, &mut selected)?;
                        set.0 = selected.map_or(set.0, |selected: BTreeSet<usize>| selected.into_iter().collect());
                        let holds = op.evaluate(&ColumnValue::Attr(&left), &ColumnValue::Attr(&right));
                        holds.then_some(set)
                    };
                    sets.into_iter().filter_map(holds).collect()
                }
            };
            sets.retain(|set| !set.0.is_empty());
        }
        sets
    }

    fn groups(&self, (spans, attributes): &NaiveSpanSet, by: &SpanExpr, name: &Arc<str>) -> Vec<NaiveSpanSet> {
        let by = by.compile().unwrap();
        let mut groups: Vec<NaiveSpanSet> = Vec::new();
        for span in spans {
            let value = first_expr_value(&by, &NaiveSpanRef(self, *span)).unwrap_or_default();
            let known = groups
                .iter_mut()
                .find(|group| group.1.last().unwrap().value.bitwise_eq(&value));
            match known {
                Some(group) => group.0.push(*span),
                None => {
                    let attribute = Attribute::new(name.clone(), value);
                    groups.push((vec![*span], [attributes.clone(), vec![attribute]].concat()));
                }
            }
        }
        groups
    }

    fn scalar(
        &self,
        scalar: &SpanSetScalar,
        set: &mut NaiveSpanSet,
        selected: &mut Option<BTreeSet<usize>>,
    ) -> Option<AttrValue> {
        match scalar {
            SpanSetScalar::Value(value) => Some(value.clone()),
            SpanSetScalar::Aggregate(aggregate, name) => {
                let value = self.aggregate(aggregate, &set.0)?;
                set.1.push(Attribute::new(name.clone(), value.clone()));
                Some(value)
            }
            SpanSetScalar::Arithmetic(op, sides) => {
                let left = self.scalar(&sides.0, set, selected)?;
                let right = self.scalar(&sides.1, set, selected)?;
                let value = op.apply(&ColumnValue::Attr(&left), &ColumnValue::Attr(&right))?;
                Some(value.to_value())
            }
            SpanSetScalar::Subquery(subquery) => {
                let left = self.select(&SpanSelector::Stages(subquery.0.clone()), &set.0);
                selected.get_or_insert_default().extend(&left);
                let mut left = (left, Vec::new());
                let value = self.scalar(&subquery.1, &mut left, selected);
                set.1.extend(left.1);
                value
            }
        }
    }

    /// Supports only integers, which is all that the tests use.
    fn aggregate(&self, aggregate: &SpanSetAggregate, spans: &[usize]) -> Option<AttrValue> {
        let numbers = |expr: &SpanExpr| -> Vec<i64> {
            let expr = expr.compile().unwrap();
            let value = |span: &usize| first_expr_value(&expr, &NaiveSpanRef(self, *span));
            let number = |value| {
                if let AttrValue::Int(int) = value {
                    Some(int)
                } else {
                    None
                }
            };
            spans.iter().filter_map(value).filter_map(number).collect()
        };
        Some(match aggregate {
            SpanSetAggregate::Count => AttrValue::Int(spans.len() as i64),
            SpanSetAggregate::Sum(expr) if numbers(expr).is_empty() => return None,
            SpanSetAggregate::Sum(expr) => numbers(expr).iter().sum::<i64>().into(),
            SpanSetAggregate::Average(expr) if numbers(expr).is_empty() => return None,
            SpanSetAggregate::Average(expr) => {
                (numbers(expr).iter().sum::<i64>() as f64 / numbers(expr).len() as f64).into()
            }
            SpanSetAggregate::Least(expr) => numbers(expr).into_iter().min()?.into(),
            SpanSetAggregate::Greatest(expr) => numbers(expr).into_iter().max()?.into(),
        })
    }

    /// Walks down from each root and records the nested set bounds of each span.
    fn walk(&self, parent: Option<usize>, next: &mut i64, numbers: &mut Vec<(usize, i64, i64)>) {
        for span in (0..self.0.len()).filter(|span| self.parent(*span) == parent) {
            let left = *next;
            *next += 1;
            self.walk(Some(span), next, numbers);
            numbers.push((span, left, *next));
            *next += 1;
        }
    }
}

/// Column access to one span of a trace.
pub(super) struct NaiveSpanRef<'n>(pub(super) &'n NaiveTrace, pub(super) usize);

impl ColumnAccess for NaiveSpanRef<'_> {
    fn any_value(&self, column: &Column, test: &mut dyn FnMut(&ColumnValue<'_>) -> bool) -> bool {
        self.0.0[self.1].any_value(column, test)
    }

    fn visit_parent(&self, visit: &mut dyn FnMut(&dyn ColumnAccess) -> bool) -> bool {
        self.0
            .parent(self.1)
            .is_some_and(|parent| visit(&NaiveSpanRef(self.0, parent)))
    }

    fn visit_related(&self, relation: SpanRelation, visit: &mut dyn FnMut(&dyn ColumnAccess) -> bool) -> bool {
        let Self(naive, span) = self;
        let others = match relation {
            SpanRelation::Descendant => naive.ancestors(*span),
            relation => (0..naive.0.len())
                .filter(|target| naive.is_related(relation, *span, *target))
                .collect(),
        };
        others.into_iter().any(|other| visit(&NaiveSpanRef(naive, other)))
    }

    fn trace_field(&self, field: TraceField) -> Option<AttrValue> {
        let Self(naive, span) = self;
        let spans = &naive.0;
        let root = || spans.iter().find(|span| span.parent_span_id.is_none());
        let numbers = |span: usize| {
            let mut numbers = Vec::new();
            naive.walk(None, &mut 1, &mut numbers);
            let (_, left, right) = *numbers.iter().find(|(index, ..)| *index == span).unwrap();
            (left, right)
        };
        Some(match field {
            TraceField::Duration => {
                let start = spans.iter().map(|span| span.start.0).min()?;
                let end = spans.iter().map(|span| span.end.0.max(span.start.0)).max()?;
                ((end - start) as i64).into()
            }
            TraceField::RootName => AttrValue::Str(root()?.name.clone()),
            TraceField::RootService => (*root()?.service_name()).into(),
            TraceField::Children => {
                let children = (0..spans.len()).filter(|child| naive.parent(*child) == Some(*span));
                (children.count() as i64).into()
            }
            TraceField::NestedLeft => numbers(*span).0.into(),
            TraceField::NestedRight => numbers(*span).1.into(),
            TraceField::NestedParent => naive.parent(*span).map_or(-1, |parent| numbers(parent).0).into(),
        })
    }
}
