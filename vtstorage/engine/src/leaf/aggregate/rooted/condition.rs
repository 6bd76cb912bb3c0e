//! Conditions on spans and on the roots of their traces.

use super::roots::SourceRoots;
use crate::leaf::filter::RowFilter;
use common_plan::contract::QueryError;
use common_plan::query::eval::{CompiledFilter, matches};
use common_plan::query::{SpanExpr, SpanFilter};
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{RowSet, RowSource};

/// A filter, split into conditions on spans and conditions on the roots of their traces.
pub(super) enum RootedCondition {
    Spans(RowFilter),
    Root(CompiledFilter),
    All(Vec<RootedCondition>),
    Any(Vec<RootedCondition>),
    Not(Box<RootedCondition>),
}

impl RootedCondition {
    /// Returns `None` if the filter cannot be split this way. Fails on an invalid regular expression.
    pub(super) fn new(filter: &SpanFilter) -> Result<Option<Self>, QueryError> {
        let compile_all = |parts: &[SpanFilter]| parts.iter().map(Self::new).collect::<Result<Option<Vec<_>>, _>>();
        Ok(match filter {
            _ if !filter.needs_trace() => Some(Self::Spans(RowFilter::compile(filter)?)),
            SpanFilter::And(parts) => compile_all(parts)?.map(Self::All),
            SpanFilter::Or(parts) => compile_all(parts)?.map(Self::Any),
            SpanFilter::Not(inner) => Self::new(inner)?.map(|inner| Self::Not(inner.into())),
            SpanFilter::Value(test) if matches!(test.0, SpanExpr::Trace(field) if field.root_column().is_some()) => {
                Some(Self::Root(filter.compile()?))
            }
            _ => None,
        })
    }

    /// Returns the subset of `rows` that satisfies the condition.
    pub(super) fn narrow(
        &self,
        source: &mut dyn RowSource,
        roots: &SourceRoots,
        mut rows: RowSet,
    ) -> Result<RowSet, StorageError> {
        match self {
            Self::Spans(filter) => filter.filter_candidates(source, roots.tenant, rows),
            Self::Root(filter) => Ok(roots.rows_where(rows, |root| matches(filter, root))),
            Self::All(parts) => parts
                .iter()
                .try_fold(rows, |remaining, part| part.narrow(source, roots, remaining)),
            Self::Any(parts) => parts
                .iter()
                .try_fold(RowSet::empty(rows.row_count()), |mut matching, part| {
                    matching.union(&part.narrow(source, roots, rows.clone())?);
                    Ok(matching)
                }),
            Self::Not(inner) => {
                rows.subtract(&inner.narrow(source, roots, rows.clone())?);
                Ok(rows)
            }
        }
    }
}
