//! Conditions on spans and on the [columns](super::columns) of their traces.

use super::columns::{NeededColumns, TraceColumns};
use super::locate::rows_where;
use crate::leaf::filter::RowFilter;
use crate::leaf::fragments::TraceFragment;
use common_model::ids::TenantId;
use common_plan::contract::QueryError;
use common_plan::query::eval::{CompiledFilter, matches};
use common_plan::query::traces::candidate_filter;
use common_plan::query::{SpanExpr, SpanFilter, TraceField};
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{RowSet, RowSource};

/// Some traces of one source, with their columns.
#[derive(Clone, Copy)]
pub(in crate::leaf) struct SourceTraces<'t> {
    pub(super) tenant: TenantId,
    pub(in crate::leaf) parts: &'t [TraceFragment],
    pub(in crate::leaf) columns: &'t TraceColumns,
}

/// A filter, split into conditions on spans and conditions on the columns of their traces.
pub(in crate::leaf) enum SpanCondition {
    Spans(RowFilter),
    Trace(TraceField, CompiledFilter),
    All(Vec<SpanCondition>),
    Any(Vec<SpanCondition>),
    Not(Box<SpanCondition>),
}

impl SpanCondition {
    /// Returns `None` if the filter cannot be split this way. Fails on an invalid regular expression.
    pub(in crate::leaf) fn exact(filter: &SpanFilter) -> Result<Option<Self>, QueryError> {
        let compile_all = |parts: &[SpanFilter]| parts.iter().map(Self::exact).collect::<Result<Option<Vec<_>>, _>>();
        Ok(match filter {
            _ if !filter.needs_trace() => Some(Self::Spans(RowFilter::compile(filter)?)),
            SpanFilter::And(parts) => compile_all(parts)?.map(Self::all),
            SpanFilter::Or(parts) => compile_all(parts)?.map(Self::Any),
            SpanFilter::Not(inner) => Self::exact(inner)?.map(|inner| Self::Not(inner.into())),
            SpanFilter::Value(test) => match test.0 {
                SpanExpr::Trace(field) if NeededColumns::for_field(field).is_some() => {
                    Some(Self::Trace(field, filter.compile()?))
                }
                _ => None,
            },
            _ => None,
        })
    }

    /// Returns a condition that at least the spans that match the filter satisfy.
    pub(super) fn relaxed(filter: &SpanFilter) -> Result<Self, QueryError> {
        Ok(match (Self::exact(filter)?, filter) {
            (Some(exact), _) => exact,
            (None, SpanFilter::And(parts)) => Self::all(parts.iter().map(Self::relaxed).collect::<Result<_, _>>()?),
            (None, _) => Self::Spans(RowFilter::compile(&candidate_filter(filter, &[]))?),
        })
    }

    /// The conditions on traces come first, because they read nothing.
    fn all(mut parts: Vec<Self>) -> Self {
        parts.sort_by_key(|part| !matches!(part, Self::Trace(..)));
        Self::All(parts)
    }

    pub(in crate::leaf) fn columns(&self) -> NeededColumns {
        match self {
            Self::Spans(_) => NeededColumns::NONE,
            Self::Trace(field, _) => NeededColumns::union(NeededColumns::for_field(*field)),
            Self::All(parts) | Self::Any(parts) => NeededColumns::union(parts.iter().map(Self::columns)),
            Self::Not(inner) => inner.columns(),
        }
    }

    /// Returns the subset of `rows` that satisfies the condition. All of them must belong to `traces`.
    pub(in crate::leaf) fn narrow(
        &self,
        source: &mut dyn RowSource,
        traces: SourceTraces<'_>,
        mut rows: RowSet,
    ) -> Result<RowSet, StorageError> {
        match self {
            _ if rows.is_empty() => Ok(rows),
            Self::Spans(filter) => filter.filter_candidates(source, traces.tenant, rows),
            Self::Trace(field, filter) => {
                let mut is_match = traces.columns.memoized(*field, |trace| matches(filter, trace));
                Ok(rows_where(traces.parts, rows, |part| is_match(part.trace)))
            }
            Self::All(parts) => parts
                .iter()
                .try_fold(rows, |remaining, part| part.narrow(source, traces, remaining)),
            Self::Any(parts) => parts
                .iter()
                .try_fold(RowSet::empty(rows.row_count()), |mut matching, part| {
                    matching.union(&part.narrow(source, traces, rows.clone())?);
                    Ok(matching)
                }),
            Self::Not(inner) => {
                rows.subtract(&inner.narrow(source, traces, rows.clone())?);
                Ok(rows)
            }
        }
    }
}
