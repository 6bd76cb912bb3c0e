//! The LogsQL planner. It splits a query into a plan for storage and the work that remains to be done on the result. It
//! is pure: it executes nothing and knows no storage formats.

mod filter;
mod groups;
mod layout;
mod needed;
mod order;
#[cfg(test)]
mod tests;
mod time_offset;
mod top_groups;

pub use filter::{SplitFilter, split_filter};
pub use groups::{AggregatePushdown, start_time_column};
pub use layout::RowLayout;
pub use needed::{NeededFields, needed_fields};
pub use order::order_and_limit;
pub use time_offset::apply_time_offset;

use common_model::ids::TenantId;
use common_model::span::sampling::SamplingRules;
use common_plan::query::{QueryPlan, QueryShape, RowProjection, RowsQuery};

use super::ast::pipes::{FacetsPipe, FieldNamesPipe};
use super::ast::{LogsqlFilter, LogsqlQuery, Pipe};
use super::exec::ExecError;
use super::fields::LogsqlField;

/// Storage groups by typed values and LogsQL by strings, so `5`, `5.0` and `"5"` are three groups but one value.
const MAX_GROUPS_PER_VALUE: usize = 8;

/// A query that is ready to run. Its filter has no subqueries.
pub struct PlannedQuery<'q> {
    pub plan: QueryPlan,
    /// The part of the filter that storage cannot evaluate. It is applied to the rows before the pipes.
    pub residual: Option<LogsqlFilter>,
    pub source: PipelineSource,
    /// The remaining pipes, which `source` does not replace.
    pub pipes: &'q [Pipe],
}

impl PlannedQuery<'_> {
    /// True if a remaining pipe counts rows or aggregates them in another way.
    pub fn counts_rows(&self) -> bool {
        self.pipes.iter().any(|pipe| {
            matches!(
                pipe,
                Pipe::Stats(_)
                    | Pipe::RunningStats(_)
                    | Pipe::TotalStats(_)
                    | Pipe::Top(_)
                    | Pipe::Uniq(_)
                    | Pipe::FieldValues(_)
                    | Pipe::FieldNames(_)
                    | Pipe::Facets(_)
            )
        })
    }

    /// Returns the number of groups after which storage may stop, if the query ends with a `field_values` that has a
    /// limit. Once its limit is exceeded, that pipe returns arbitrary values and no hit counts.
    pub fn enough_groups(&self) -> Option<usize> {
        let PipelineSource::Counts(_, Pipe::FieldValues(values)) = &self.source else {
            return None;
        };
        let is_column = matches!(LogsqlField::resolve(&values.field), LogsqlField::Column(_));
        let limit = usize::try_from(values.limit).ok()?;
        let returns_all_values = values.filter.is_empty() && self.pipes.is_empty();
        (is_column && limit > 0 && returns_all_values).then(|| limit.saturating_mul(MAX_GROUPS_PER_VALUE))
    }

    /// Extends the plan so that rows carry their weights: that of downsampling, and that of sampling if there are rules.
    ///
    /// # Errors
    /// Fails if the rows are traces that storage has grouped, whose sampling weights are unknown.
    pub fn add_weights(&mut self, sampling: Option<&SamplingRules>) -> Result<(), ExecError> {
        match (&mut self.source, &mut self.plan.shape) {
            (PipelineSource::Rows(layout), QueryShape::Rows(rows)) => {
                layout.add_weights(sampling);
                rows.projection = layout.projection();
            }
            (PipelineSource::Stats(grouping), QueryShape::Aggregate(query)) => {
                if sampling.is_some() && query.groups_by_trace() {
                    return Err(ExecError::Invalid(
                        "extrapolate=1 does not support counting groups by trace_id: count root spans instead"
                            .to_owned(),
                    ));
                }
                grouping.add_weights();
                query.clone_from(&grouping.query);
            }
            _ => {}
        }
        Ok(())
    }

    /// True if the output is exactly the spans that storage returns, with all their fields.
    pub fn returns_whole_spans(&self) -> bool {
        let has_all_fields =
            matches!(&self.source, PipelineSource::Rows(layout) if layout.projection() == RowProjection::Spans);
        has_all_fields && self.residual.is_none() && self.pipes.is_empty()
    }

    /// True if the residual filter or the remaining pipes may read a field whose name starts with `prefix`. This
    /// searches their text, because many pipes do not declare the fields they read.
    pub fn may_read_field(&self, prefix: &str) -> bool {
        let pipes = self.pipes.iter().map(Pipe::to_string);
        let mut texts = pipes.chain(self.residual.as_ref().map(LogsqlFilter::to_string));
        texts.any(|text| text.contains(prefix))
    }
}

/// The kind of result that storage returns, and how it becomes input for the pipes.
pub enum PipelineSource {
    /// Rows for the pipes.
    Rows(RowLayout),
    /// Groups, which become the output rows of `stats`.
    Stats(AggregatePushdown),
    /// Groups with their span counts, from which this pipe (`uniq`, `top` or `field_values`) builds its rows.
    Counts(AggregatePushdown, Pipe),
    /// The names of all fields, each with its count. The plan's shape is not used.
    FieldNames(FieldNamesPipe),
    /// The values of all fields, counted field by field. The plan's shape is not used.
    Facets(FacetsPipe),
}

/// Plans a query. The subqueries in `filter` must already have been replaced by their values.
pub fn plan_query<'q>(
    query: &'q LogsqlQuery,
    filter: &LogsqlFilter,
    tenant: TenantId,
) -> Result<PlannedQuery<'q>, ExecError> {
    let SplitFilter {
        range,
        pushed,
        residual,
    } = split_filter(filter);
    let plan = QueryPlan {
        tenant,
        range,
        filter: pushed,
        shape: placeholder_shape(),
    };
    if residual.is_none()
        && let Some((first, rest)) = query.pipes.split_first()
        && let Some((source, shape)) = push_down_pipe(first)
    {
        return Ok(PlannedQuery {
            plan: QueryPlan { shape, ..plan },
            residual: None,
            source,
            pipes: rest,
        });
    }
    plan_over_rows(plan, residual, &query.pipes)
}

/// Plans to run all `pipes` over the rows that `plan` and `residual` match. The shape of `plan` is not used.
pub fn plan_over_rows(
    plan: QueryPlan,
    residual: Option<LogsqlFilter>,
    pipes: &[Pipe],
) -> Result<PlannedQuery<'_>, ExecError> {
    let mut needed = needed_fields(pipes);
    if let Some(residual) = &residual {
        needed.add_filter(residual);
    }
    let layout = RowLayout::new(&needed)?;
    let (order, limit) = match residual {
        None => order_and_limit(pipes),
        Some(_) => order_and_limit(&[]),
    };
    let shape = QueryShape::Rows(RowsQuery {
        projection: layout.projection(),
        order,
        limit,
    });
    Ok(PlannedQuery {
        plan: QueryPlan { shape, ..plan },
        residual,
        source: PipelineSource::Rows(layout),
        pipes,
    })
}

/// Returns the source and shape that replace `pipe`, if storage can compute it.
fn push_down_pipe(pipe: &Pipe) -> Option<(PipelineSource, QueryShape)> {
    let counts = |fields: &[String]| {
        let grouping = AggregatePushdown::count_by(fields)?;
        let shape = QueryShape::Aggregate(grouping.query.clone());
        Some((PipelineSource::Counts(grouping, pipe.clone()), shape))
    };
    match pipe {
        Pipe::Stats(stats) => {
            let grouping = AggregatePushdown::from_stats(stats)?;
            let shape = QueryShape::Aggregate(grouping.query.clone());
            Some((PipelineSource::Stats(grouping), shape))
        }
        Pipe::Uniq(uniq) => counts(&uniq.by),
        Pipe::Top(top) => counts(&top.by),
        Pipe::FieldValues(values) => counts(std::slice::from_ref(&values.field)),
        Pipe::FieldNames(names) => Some((PipelineSource::FieldNames(names.clone()), placeholder_shape())),
        Pipe::Facets(facets) => Some((PipelineSource::Facets(*facets), placeholder_shape())),
        _ => None,
    }
}

/// Returns a placeholder shape for a plan that only supplies the tenant, time range and filter.
fn placeholder_shape() -> QueryShape {
    QueryShape::Rows(RowsQuery {
        projection: RowProjection::Columns(Vec::new()),
        order: common_plan::query::RowOrder::Any,
        limit: Some(0),
    })
}
