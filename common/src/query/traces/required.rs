//! Which traces need not be judged because of their root: those without a span that could be it.
//!
//! A condition on the root says nothing of the spans that are found, so [`super::candidates`] cannot tell. But it is a condition on
//! one span of the trace, by which statistics rule blocks out, and which stores evaluate column by column.

use super::{Choice, Keep, Stage, candidates};
use crate::query::{Expr, Filter, Predicate};

/// A condition that some span of each found trace meets, whenever that span starts; `None` unless the root is asked for.
pub fn required_span(filter: &Filter, stages: &[Stage]) -> Option<Filter> {
    let required = of_filter(filter).and(of_stages(stages));
    required.is_for_root.then(|| required.into_span())
}

/// What a trace must have.
struct Required {
    /// A condition on its root
    root: Filter,
    /// A condition on any of its spans, for where there is none on the root
    span: Filter,
    /// Whether a condition on the root is part of either
    is_for_root: bool,
}

impl Required {
    fn span(span: Filter) -> Self {
        Self {
            root: Filter::All,
            span,
            is_for_root: false,
        }
    }

    /// The root meets the conditions of both. Other spans may be different ones: one of them has to do.
    fn and(self, other: Self) -> Self {
        let is_first = self.is_for_root || other.span == Filter::All;
        Self {
            root: self.root.and(other.root),
            span: if is_first { self.span } else { other.span },
            is_for_root: self.is_for_root || other.is_for_root,
        }
    }

    fn any(parts: Vec<Self>) -> Self {
        if parts.iter().all(|part| part.root != Filter::All) {
            let root = Filter::any(parts.into_iter().map(|part| part.root).collect());
            return Self::root(root);
        }
        let is_for_root = parts.iter().any(|part| part.is_for_root);
        let spans: Vec<Filter> = parts.into_iter().map(Self::into_span).collect();
        match spans.contains(&Filter::All) {
            true => Self::span(Filter::All),
            false => Self {
                is_for_root,
                ..Self::span(Filter::any(spans))
            },
        }
    }

    fn root(root: Filter) -> Self {
        Self {
            root,
            span: Filter::All,
            is_for_root: true,
        }
    }

    fn into_span(self) -> Filter {
        match self.root {
            Filter::All => self.span,
            root => root.and(Filter::without_parent()),
        }
    }
}

fn of_filter(filter: &Filter) -> Required {
    match filter {
        Filter::And(parts) if filter.needs_trace() => {
            let parts = parts.iter().map(of_filter);
            parts.fold(Required::span(Filter::All), Required::and)
        }
        Filter::Or(parts) if filter.needs_trace() => Required::any(parts.iter().map(of_filter).collect()),
        filter => of_root(filter).map_or_else(|| Required::span(candidates(filter, &[])), Required::root),
    }
}

/// A test of the root's name or service as a test of that span.
fn of_root(filter: &Filter) -> Option<Filter> {
    let Filter::Value(test) = filter else { return None };
    match &**test {
        // It may hold where there is no root.
        (_, Predicate::Field(_)) => None,
        (Expr::Trace(field), predicate) => Some(Filter::Test(field.column_of_root()?, predicate.clone())),
        _ => None,
    }
}

fn of_choice(choice: &Choice) -> Required {
    match choice {
        Choice::Spans(filter) => of_filter(filter),
        Choice::Stages(stages) => of_stages(stages),
        Choice::Either(sides) => Required::any(vec![of_choice(&sides.0), of_choice(&sides.1)]),
        Choice::Related {
            keep: Keep::Unrelated,
            sides,
            ..
        } => of_choice(&sides.1),
        Choice::Both(sides) | Choice::Related { sides, .. } => of_choice(&sides.0).and(of_choice(&sides.1)),
    }
}

fn of_stages(stages: &[Stage]) -> Required {
    let of_stage = |so_far: Required, stage: &Stage| match stage {
        Stage::Choose(choice) => so_far.and(of_choice(choice)),
        Stage::GroupBy { .. } | Stage::Merge | Stage::Where { .. } => so_far,
    };
    stages.iter().fold(Required::span(Filter::All), of_stage)
}

#[cfg(test)]
mod tests {
    use super::super::Relation;
    use super::*;
    use crate::query::{Column, SpanField, TraceField};

    fn is(of: impl Into<Expr>, text: &str) -> Filter {
        Filter::value(of, Predicate::Is(text.into()))
    }

    #[test]
    fn conditions_on_the_root_are_conditions_on_a_span_without_a_parent() {
        let root = |text| is(Expr::Trace(TraceField::RootName), text);
        let name = |text| is(Column::Field(SpanField::Name), text);
        let first = |filter: Filter| filter.and(Filter::without_parent());
        let root_service = is(Expr::Trace(TraceField::RootService), "s");
        let either = |a, b| Filter::Or(vec![a, b]);
        for (filter, expected) in [
            (name("a"), None),
            (!root("a"), None),
            (either(root("a"), !root("b")), None),
            (name("b").and(root("a")), Some(first(name("a")))),
            (
                root("a").and(root_service),
                Some(first(name("a").and(is(Column::service(), "s")))),
            ),
            (either(root("a"), root("b")), Some(first(either(name("a"), name("b"))))),
            (either(root("a"), name("b")), Some(either(first(name("a")), name("b")))),
        ] {
            assert_eq!(required_span(&filter, &[]), expected, "{filter:?}");
        }
        for (keep, expected) in [(Keep::Related, Some(first(name("a")))), (Keep::Unrelated, None)] {
            let sides = Box::new((Choice::Spans(root("a")), Choice::Spans(name("b"))));
            let how = Relation::Descendant;
            let stages = [Stage::Choose(Choice::Related { how, keep, sides })];
            assert_eq!(required_span(&Filter::All, &stages), expected, "{keep:?}");
        }
    }
}
