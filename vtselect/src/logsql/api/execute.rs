//! Runs a request's query in the shared query thread pool and builds the response.

use axum::http::HeaderValue;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use common_plan::contract::{CancelOnDrop, CaveatReason};
use std::time::Instant;
use tokio::runtime::Handle;

use super::LogsqlApi;
use super::arguments::LogsqlRequest;
use super::error::LogsqlApiError;
use crate::logsql::run::{LogsqlEngine, LogsqlRequestContext};
use vtselect_logsql::ast::LogsqlQuery;
use vtselect_logsql::exec::ExecError;
use vtselect_runner::http::{JSON_CONTENT_TYPE, ResponseWriter, mark_partial};

/// A query that has been admitted and may run.
pub(super) struct AdmittedQuery {
    pub(super) engine: LogsqlEngine,
    pub(super) query: LogsqlQuery,
    /// Cancels the query if the response is dropped before it is complete.
    pub(super) guard: CancelOnDrop,
}

impl LogsqlApi {
    /// Waits for a concurrency slot. The caller must keep the separately returned engine while it waits for the result.
    /// Otherwise the session would end on the worker thread and cancel the query, and the caller might see the
    /// cancellation before the task's own error.
    pub(super) async fn admit(&self, request: &LogsqlRequest) -> Result<(AdmittedQuery, LogsqlEngine), LogsqlApiError> {
        let mut session = self
            .runner
            .begin(request.args.tenant, request.timeout, request.query_request()?)
            .await?
            .truncating();
        if request.extrapolates {
            session.extrapolate();
        } else if request.args.get("extrapolate").is_none() {
            session.warn_of_sampling();
        }
        if let Some(warning) = &request.typo_warning {
            session.caveats().add(CaveatReason::NoEffect, warning);
        }
        if let Some(warning) = request.args.switch_warning() {
            session.caveats().add(CaveatReason::NoEffect, &warning);
        }
        if ["extra_filters", "extra_stream_filters"]
            .iter()
            .any(|name| !request.args.get_all(name).is_empty())
        {
            session.mark_restricted();
        }
        let guard = session.cancel_guard();
        let context = LogsqlRequestContext {
            tenant: request.args.tenant,
            now: request.eval_time.saturating_sub(1),
        };
        let engine = LogsqlEngine::new(session, Handle::current(), context);
        let query = request.query.clone();
        let retained_engine = engine.clone();
        Ok((AdmittedQuery { engine, query, guard }, retained_engine))
    }

    /// Runs `work` and responds with the JSON that it writes. With `explain=1`, responds with the execution report
    /// instead.
    pub(super) async fn execute_json(
        &self,
        request: &LogsqlRequest,
        work: impl FnOnce(&LogsqlEngine, &LogsqlQuery, &mut ResponseWriter) -> Result<(), ExecError> + Send + 'static,
    ) -> Result<Response, LogsqlApiError> {
        let started_at = Instant::now();
        let (AdmittedQuery { engine, query, guard }, _session) = self.admit(request).await?;
        let explain = request.args.is_enabled("explain");
        let limits = engine.limits().clone();
        // The output has its own budget, because the result may already use most of the query's.
        let renderer = self.runner.renderer(request.args.tenant);
        let result = self.runner.pool().execute(request.args.tenant, &limits, move || {
            let mut out = ResponseWriter::buffered(renderer.context());
            work(&engine, &query, &mut out)?;
            if explain {
                let report = engine.report().to_json(&query.to_string(), started_at.elapsed());
                out = ResponseWriter::buffered(renderer.context());
                out.append(report.as_bytes())?;
            }
            let body = out.finish()?;
            engine.mark_completed();
            Ok::<_, ExecError>(body)
        });
        let result = tokio::select! {
            biased;
            result = result => result?,
            // Respond at once, without waiting for the worker to notice the cancellation or timeout.
            error = limits.ended() => Err(error.into()),
        };
        drop(guard);
        let body = result.map_err(|error| LogsqlApiError::execution_failed(&request.query.to_string(), &error))?;
        Ok(mark_partial(body.into_response(JSON_CONTENT_TYPE), limits.is_partial()))
    }
}

/// Builds a small JSON response with status 200.
pub(super) fn json_response(body: String) -> Response {
    ([(CONTENT_TYPE, HeaderValue::from_static("application/json"))], body).into_response()
}
