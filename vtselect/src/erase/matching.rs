//! Evaluates an erasure filter, in any query language, to the identities of the matching traces or spans.

use super::request::{ErasureCaller, ErasureFilter, ErasureParams};
use super::scope::ErasureScope;
use super::stores::unavailable;
use super::{EraseApi, ErasureApiError};
use crate::logsql::api::local_zone_offset;
use crate::logsql::run::{LogsqlEngine, LogsqlRequestContext};
use crate::matched_values::ValueConditions;
use crate::tempo;
use axum::http::StatusCode;
use common_model::erasure::{ErasureList, ErasureTarget, ListedSpan};
use common_model::ids::TraceId;
use common_model::span::dedup::SpanEnding;
use common_model::span::{SpanKind, StatusCode as SpanStatusCode};
use common_model::time::{TimeRange, UnixNanos};
use common_model::value::AttrValue;
use common_plan::contract::{CaveatReason, QueryError};
use common_plan::query::traces::{MatchedSpan, SummariesQuery};
use common_plan::query::{Column, SpanExpr, SpanField, TraceOrder};
use std::sync::Arc;
use tokio::runtime::Handle;
use vtselect_logsql::ast::LogsqlFilter;
use vtselect_logsql::exec::{ExecError, RowBlock, RowDemand};
use vtselect_logsql::{ParseContext, parse_query, parse_user_query};
use vtselect_runner::query::QuerySession;

/// The LogsQL fields that together identify a span.
const SPAN_IDENTITY_FIELDS: &str = "trace_id, span_id, kind, start_time_unix_nano, duration, status_code, name";

/// The result of a filter.
pub(super) struct FilterMatches {
    pub(super) list: Arc<ErasureList>,
    pub(super) conditions: ValueConditions,
    /// Reasons why the list may be incomplete.
    pub(super) warnings: Vec<String>,
}

impl EraseApi {
    /// Starts a query session that sees everything on disk, including the trash.
    pub(super) async fn begin_session(&self, caller: &ErasureCaller) -> Result<QuerySession, ErasureApiError> {
        let request = caller.query_request();
        if let Some(source) = &caller.source {
            // Such a source decides for each deployment whether it may be searched for an erasure.
            return Ok(self.runner.begin_on(source.clone(), caller.tenant, request).await?);
        }
        let mut session = self.runner.begin(caller.tenant, None, request).await?;
        session.search_for_erasure();
        Ok(session)
    }

    /// Searches all deployments of `scope`. A filter fails unless it has read all their data: it would miss matches, and
    /// a condition such as `count() < 3` would match traces of which it has seen only a part.
    pub(super) async fn find_matches(
        &self,
        caller: &ErasureCaller,
        scope: &ErasureScope,
        params: &ErasureParams,
    ) -> Result<FilterMatches, ErasureApiError> {
        let is_search = !matches!(params.filter, ErasureFilter::Ids(_));
        let require_complete = |gap: Option<String>| match gap.filter(|_| is_search) {
            None => Ok(()),
            Some(gap) => Err(unavailable(format!(
                "nothing was erased, because the filter cannot read all data: {gap}. Repeat this later, or erase \
                 whole traces by trace id, without a time range"
            ))),
        };
        require_complete(scope.first_failure())?;
        if is_search && scope.has_own_storage() {
            self.client.catch_up().await?;
        }
        let caller = &scope.widen(caller);
        let session = self.begin_session(caller).await?;
        let caveats = session.caveats().clone();
        let (list, conditions) = match &params.filter {
            ErasureFilter::Ids(ids) => {
                session.mark_completed();
                let list = ErasureList::from_traces(caller.tenant, ids.iter().copied());
                (list, ValueConditions::default())
            }
            ErasureFilter::TraceQl(text) => self.match_traceql(session, caller, params, text).await?,
            ErasureFilter::LogsQl(text) => self.match_logsql(session, caller, params, text).await?,
        };
        require_complete(scope.first_failure().or_else(|| caveats.missing_data_cause()))?;
        if list.len() > self.max_entries {
            let message = format!(
                "the filter matches more than {} (--erase.maxEntries): erase whole traces, or use a shorter time range",
                self.max_entries
            );
            return Err(ErasureApiError::new(StatusCode::UNPROCESSABLE_ENTITY, message));
        }
        // A misspelled attribute must not look like data that is already erased.
        let warnings = caveats.added().into_iter();
        let warnings = warnings.filter(|caveat| caveat.reason == CaveatReason::NoEffect);
        Ok(FilterMatches {
            list: Arc::new(list),
            conditions,
            warnings: warnings.map(|caveat| caveat.message).collect(),
        })
    }

    async fn match_traceql(
        &self,
        session: QuerySession,
        caller: &ErasureCaller,
        params: &ErasureParams,
        text: &str,
    ) -> Result<(ErasureList, ValueConditions), ErasureApiError> {
        let whole_traces = params.target == ErasureTarget::Traces;
        let max_spans = if whole_traces { 0 } else { usize::MAX };
        let values = [SpanField::Kind, SpanField::StatusCode].map(|field| SpanExpr::Column(Column::Field(field)));
        // Request one more than the limit, to detect that it is exceeded.
        let query = SummariesQuery::new(self.max_entries + 1, TraceOrder::Newest, max_spans, values.into());
        let (plan, found) = tempo::find_traces(session, (caller.tenant, params.range), text, query).await?;
        if whole_traces {
            let list = ErasureList::from_traces(caller.tenant, found.iter().map(|trace| trace.trace_id));
            // A span outside the time range can contribute to the match of its trace.
            return Ok((list, ValueConditions::from_plan(&plan, TimeRange::ALL)?));
        }
        let mut list = ErasureList::new(caller.tenant, params.target.clone());
        for trace in &found {
            // TraceQL evaluates whole traces, including their spans outside the time range.
            let spans = trace.sets.iter().flat_map(|set| &set.spans);
            for span in spans.filter(|span| params.range.contains(span.start)) {
                list.add(trace.trace_id, to_listed_span(span));
            }
        }
        Ok((list, ValueConditions::from_plan(&plan, params.range)?))
    }

    async fn match_logsql(
        &self,
        session: QuerySession,
        caller: &ErasureCaller,
        params: &ErasureParams,
        text: &str,
    ) -> Result<(ErasureList, ValueConditions), ErasureApiError> {
        let now = UnixNanos::now().0.cast_signed();
        let zone_offset = local_zone_offset();
        let context = ParseContext { now, zone_offset };
        let filter = parse_erasure_filter(text, &context)
            .map_err(|error| ErasureApiError::bad_request(format!("query: {error}")))?;
        let query = parse_query(&format!("* | fields {SPAN_IDENTITY_FIELDS}"), &context);
        let mut query = query.map_err(|error| ErasureApiError::internal(format!("query: {error}")))?;
        query.filter = filter;
        // As in a search, the time range applies to subqueries too.
        let signed = |time: UnixNanos| i64::try_from(time.0).unwrap_or(i64::MAX);
        query.add_half_open_time_filter(signed(params.range.start), signed(params.range.end).saturating_add(1));
        let conditions = ValueConditions::from_logsql(&query.filter)?;

        let _guard = session.cancel_guard();
        let request = LogsqlRequestContext {
            tenant: caller.tenant,
            now,
        };
        // Keep this clone until the task's own error is known, because dropping the session cancels the query.
        let retained_engine = LogsqlEngine::new(session, Handle::current(), request);
        let engine = retained_engine.clone();
        let range = params.range;
        let max_entries = self.max_entries;
        let mut list = ErasureList::new(caller.tenant, params.target.clone());
        let found = self
            .runner
            .pool()
            .execute(caller.tenant, retained_engine.limits(), move || {
                engine.run(&query, &mut |rows| {
                    add_rows(&mut list, &rows, range)?;
                    Ok(if list.len() > max_entries {
                        RowDemand::Enough
                    } else {
                        RowDemand::More
                    })
                })?;
                engine.mark_completed();
                Ok(list)
            });
        Ok((found.await?.map_err(to_api_error)?, conditions))
    }
}

/// Gives a filter the meaning that it has in a search, or rejects it. The user has checked it with a search.
fn parse_erasure_filter(text: &str, context: &ParseContext) -> Result<LogsqlFilter, String> {
    let mut query = parse_user_query(text, context).map_err(|error| error.to_string())?;
    if !query.pipes.is_empty() {
        return Err("expected a filter without pipes".to_owned());
    }
    let mut has_selecting_options = false;
    query.for_each_query(&mut |query| {
        has_selecting_options |= query.options.global_filter.is_some() || query.options.time_offset.is_some();
    });
    if has_selecting_options {
        return Err("an erasure supports neither global_filter nor time_offset: write them as conditions".to_owned());
    }
    // The time range always limits what is erased. The remaining options do not change which spans match.
    if query.options.ignore_global_time_filter == Some(true) {
        return Err(
            "an erasure supports ignore_global_time_filter only in subqueries: omit start and end, or write them as \
             conditions"
                .to_owned(),
        );
    }
    query.adapt_to_spans().map_err(|error| error.to_string())?;
    query
        .reject_status_presence_tests()
        .map_err(|error| error.to_string())?;
    Ok(query.filter)
}

fn to_listed_span(span: &MatchedSpan) -> ListedSpan {
    let code = |index: usize| match span.values.get(index) {
        Some(Some(AttrValue::Int(code))) => *code as i32,
        _ => 0,
    };
    let ending = SpanEnding {
        duration: span.duration,
        status: SpanStatusCode(code(1)),
    };
    ListedSpan::new(span.span_id, SpanKind(code(0)), span.start.0, span.duration, &span.name).with_ending(ending)
}

fn add_rows(list: &mut ErasureList, rows: &RowBlock, range: TimeRange) -> Result<(), ExecError> {
    for row in 0..rows.len() {
        let missing_field = || QueryError::Storage("a span is missing a required field".to_owned());
        let (trace, start, span) = parse_row(rows, row).ok_or_else(missing_field)?;
        if range.contains(start) {
            list.add(trace, span);
        }
    }
    Ok(())
}

fn parse_row(rows: &RowBlock, row: usize) -> Option<(TraceId, UnixNanos, ListedSpan)> {
    let field = |name| rows.get(name, row);
    // Rows omit unset values.
    let number = |name| Some(field(name)).filter(|text| !text.is_empty()).unwrap_or("0");
    let kind = number("kind").parse().ok()?;
    let start = number("start_time_unix_nano").parse().ok()?;
    let id = field("span_id").parse().ok()?;
    let duration = number("duration").parse().ok()?;
    let status = SpanStatusCode(number("status_code").parse().ok()?);
    let span = ListedSpan::new(id, SpanKind(kind), start, duration, field("name"));
    let span = span.with_ending(SpanEnding { duration, status });
    Some((field("trace_id").parse().ok()?, UnixNanos(start), span))
}

fn to_api_error(error: ExecError) -> ErasureApiError {
    match error {
        ExecError::Source(error) => error.into(),
        ExecError::Cancelled => QueryError::Cancelled.into(),
        ExecError::OverBudget { .. } => ErasureApiError::new(StatusCode::UNPROCESSABLE_ENTITY, error.to_string()),
        ExecError::Unsupported(_) | ExecError::Invalid(_) => ErasureApiError::bad_request(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_that_match_more_than_they_seem_to_are_rejected() {
        let parse = |text| parse_erasure_filter(text, &ParseContext::at(0));
        for text in ["status_code:*", "name:in(x, *)", "!timeout", "kind:!=http"] {
            assert!(parse(text).is_err(), "{text}");
        }
        for text in ["status_code:!=unset", r#"name:in(x, "*")"#] {
            assert!(parse(text).is_ok(), "{text}");
        }
    }
}
