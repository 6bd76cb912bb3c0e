//! Lists the values that make spans match a filter, from a limited number of spans.

use common_plan::query::{QueryResult, QueryShape, ResultRowBatch, RowOrder, RowProjection, RowsQuery};
use common_plan::schedule::maybe_yield;
use common_server::api::matched_values::MatchedValues;

use super::LogsqlEngine;
use super::engine::PlanAnnotations;
use crate::matched_values::{ValueConditions, ValueTally};
use vtselect_logsql::ast::LogsqlQuery;
use vtselect_logsql::exec::{ExecError, RowDemand};

/// Whole spans are sent to this node, so a common word must not read all of them.
const MAX_SPANS: usize = 10_000;

impl LogsqlEngine {
    /// Returns the `limit` most frequent values that satisfy the filter of `query`. Blocks.
    ///
    /// # Errors
    /// Same as [`Self::plan_for_shape`].
    pub fn matched_values(&self, query: &LogsqlQuery, limit: usize) -> Result<MatchedValues, ExecError> {
        let rows = RowsQuery {
            projection: RowProjection::Spans,
            order: RowOrder::Any,
            // One more reveals that the limit is exceeded.
            limit: Some(MAX_SPANS + 1),
        };
        let plan = self.plan_for_shape(query, QueryShape::Rows(rows))?;
        let mut tally = ValueTally::new(ValueConditions::from_plan(&plan, plan.range)?);
        let mut checked_spans = 0;
        let mut left_out = Vec::new();
        self.for_each_part(plan, PlanAnnotations::default(), &mut |result| {
            let QueryResult::Rows { parts, .. } = result else {
                return Ok(RowDemand::More);
            };
            for span in ResultRowBatch::into_spans(parts) {
                if checked_spans == MAX_SPANS {
                    left_out.push(format!("only {MAX_SPANS} of the matching spans were checked"));
                    return Ok(RowDemand::Enough);
                }
                maybe_yield()?;
                tally.add(&span);
                checked_spans += 1;
            }
            Ok(RowDemand::More)
        })?;
        Ok(tally.finish(limit, left_out))
    }
}
