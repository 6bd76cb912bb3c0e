//! Runs the plans of a Zipkin API request.

use super::ZipkinApi;
use super::error::ZipkinApiError;
use crate::api_call::PlainApiCall;
use common_plan::contract::PlanHints;
use common_plan::query::QueryPlan;
use vtselect_runner::query::{QueryRunOutput, ResultKind};

pub(super) type ZipkinApiCall = PlainApiCall;

impl ZipkinApiCall {
    /// Runs `plan` and returns its result, which may be partial if that is allowed.
    pub(super) async fn run_query(&self, api: &ZipkinApi, plan: QueryPlan) -> Result<QueryRunOutput, ZipkinApiError> {
        Ok(api.runner.run(plan, self.query_request(ResultKind::PlainList)?).await?)
    }

    /// Like [`Self::run_query`], for an aggregation that may stop once it has `groups` groups.
    pub(super) async fn run_query_with_group_limit(
        &self,
        api: &ZipkinApi,
        plan: QueryPlan,
        groups: usize,
    ) -> Result<QueryRunOutput, ZipkinApiError> {
        let request = self.query_request(ResultKind::PlainList)?;
        let hints = PlanHints {
            enough_groups: groups,
            ..PlanHints::default()
        };
        Ok(api.runner.run_with_hints(plan, request, hints).await?)
    }
}
