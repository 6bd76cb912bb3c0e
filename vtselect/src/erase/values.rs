//! Lists the values that made an erasure's filter match, so that the dry run reveals other people's data.
//!
//! It reads every trace that the filter has selected, from the same deployments and including the trash. An ordinary
//! query would see fewer. Nothing here decides what is erased.

use super::request::ErasureCaller;
use super::scope::ErasureScope;
use super::trace_batches::TraceBatches;
use super::{EraseApi, ErasureApiError};
use crate::matched_values::{ValueConditions, ValueTally};
use common_model::erasure::{AttributeOwner, ErasureList, ErasureTarget};
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::{Column, RankedTrace};
use common_plan::schedule::maybe_yield;
use common_server::api::matched_values::MatchedValues;

/// The rarest values matter most here, so the list is as long as a person can still review.
const MAX_LISTED_VALUES: usize = 200;

/// What a dry run shows of the matching values.
pub(super) struct ValuesPreview {
    pub(super) matched: MatchedValues,
    /// Matches that the erasure leaves behind.
    pub(super) warnings: Vec<String>,
}

struct TraceTally {
    values: ValueTally,
    traces_with_value: usize,
}

impl EraseApi {
    /// `candidates` are the matches of the filter that has these `conditions`.
    pub(super) async fn preview_values(
        &self,
        caller: &ErasureCaller,
        scope: &ErasureScope,
        candidates: &ErasureList,
        conditions: ValueConditions,
    ) -> Result<ValuesPreview, ErasureApiError> {
        let has_values = !conditions.is_empty() && !candidates.is_empty();
        let mut values = ValueTally::new(conditions);
        let mut left_out = Vec::new();
        if has_values && scope.may_select(caller) {
            let tally = self.tally_traces(&scope.widen(caller), candidates, values).await?;
            values = tally.values;
            let traces = candidates.traces().len();
            let others = traces.saturating_sub(tally.traces_with_value);
            if others > 0 {
                left_out.push(format!("no matching value was found in {others} of {traces} traces"));
            }
        } else if has_values {
            left_out.push("the matching values are not listed, because that requires the select permission".to_owned());
        }
        Ok(ValuesPreview {
            warnings: other_level_warnings(candidates.target(), &values),
            matched: values.finish(MAX_LISTED_VALUES, left_out),
        })
    }

    async fn tally_traces(
        &self,
        caller: &ErasureCaller,
        candidates: &ErasureList,
        values: ValueTally,
    ) -> Result<TraceTally, ErasureApiError> {
        let session = self.begin_session(caller).await?;
        let mut tally = TraceTally {
            values,
            traces_with_value: 0,
        };
        let mut batches = TraceBatches::new(caller.tenant, candidates);
        while let Some(found) = batches.read_next(&session).await? {
            let add = move |_: &QueryContext| tally.add_traces(&found).map(|()| tally);
            tally = session.run_on_pool(add).await?;
        }
        session.mark_completed();
        Ok(tally)
    }
}

impl TraceTally {
    fn add_traces(&mut self, found: &[RankedTrace]) -> Result<(), QueryError> {
        for RankedTrace { trace, .. } in found {
            maybe_yield()?;
            let mut has_value = false;
            for span in &trace.spans {
                has_value |= self.values.add(span);
            }
            self.traces_with_value += usize::from(has_value);
        }
        Ok(())
    }
}

/// An erasure removes an attribute from one level, but a filter may find the same key at all of them.
fn other_level_warnings(target: &ErasureTarget, values: &ValueTally) -> Vec<String> {
    let ErasureTarget::Attribute { level, key } = target else {
        return Vec::new();
    };
    let columns = [
        (AttributeOwner::Span, Column::span(key.as_str())),
        (AttributeOwner::Resource, Column::resource(key.as_str())),
        (AttributeOwner::Scope, Column::scope(key.as_str())),
        (AttributeOwner::Event, Column::event(key.as_str())),
        (AttributeOwner::Link, Column::link(key.as_str())),
    ];
    let mut warnings = Vec::new();
    for (other, column) in columns {
        if other != *level && values.has_column(&column) {
            let other = other.name();
            warnings.push(format!(
                "the {other} attribute {key:?} matches too, and stays: repeat the erasure with the level {other}"
            ));
        }
    }
    warnings
}
