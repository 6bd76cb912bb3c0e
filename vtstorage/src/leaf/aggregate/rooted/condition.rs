//! Conditions on spans and on the roots of their traces.

use super::roots::SourceRoots;
use crate::engine::error::StorageError;
use crate::engine::rows::{RowSet, RowSource};
use crate::leaf::filter::RowFilter;
use common::contract::QueryError;
use common::query::eval::{CompiledFilter, matches};
use common::query::{Expr, Filter};

/// A filter, taken apart into what is asked of spans and what is asked of roots.
pub(super) enum Condition {
    Spans(RowFilter),
    Root(CompiledFilter),
    All(Vec<Condition>),
    Any(Vec<Condition>),
    Not(Box<Condition>),
}

impl Condition {
    /// `None` where it cannot be taken apart like that. Fails on a bad regular expression.
    pub(super) fn new(filter: &Filter) -> Result<Option<Self>, QueryError> {
        let each = |parts: &[Filter]| parts.iter().map(Self::new).collect::<Result<Option<Vec<_>>, _>>();
        Ok(match filter {
            _ if !filter.needs_trace() => Some(Self::Spans(RowFilter::compile(filter)?)),
            Filter::And(parts) => each(parts)?.map(Self::All),
            Filter::Or(parts) => each(parts)?.map(Self::Any),
            Filter::Not(inner) => Self::new(inner)?.map(|inner| Self::Not(inner.into())),
            Filter::Value(test) if matches!(test.0, Expr::Trace(field) if field.column_of_root().is_some()) => {
                Some(Self::Root(filter.compile()?))
            }
            _ => None,
        })
    }

    /// Those of `rows` that it holds for.
    pub(super) fn narrow(
        &self,
        source: &mut dyn RowSource,
        roots: &SourceRoots,
        mut rows: RowSet,
    ) -> Result<RowSet, StorageError> {
        match self {
            Self::Spans(filter) => filter.narrow(source, roots.tenant, rows),
            Self::Root(filter) => Ok(roots.rows_where(rows, |root| matches(filter, root))),
            Self::All(parts) => parts
                .iter()
                .try_fold(rows, |left, part| part.narrow(source, roots, left)),
            Self::Any(parts) => parts.iter().try_fold(RowSet::empty(rows.rows()), |mut all, part| {
                all.union(&part.narrow(source, roots, rows.clone())?);
                Ok(all)
            }),
            Self::Not(inner) => {
                rows.subtract(&inner.narrow(source, roots, rows.clone())?);
                Ok(rows)
            }
        }
    }
}
