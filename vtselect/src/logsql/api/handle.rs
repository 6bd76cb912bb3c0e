//! From a query to the response, on the threads that queries share.

use axum::http::HeaderValue;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use common::contract::CancelOnDrop;
use std::time::Instant;
use tokio::runtime::Handle;

use super::super::ast::Query;
use super::super::exec::ExecError;
use super::super::run::{Engine, RequestContext};
use super::LogsqlApi;
use super::arguments::QueryCall;
use super::error::ApiError;
use crate::http::mark_partial;

/// A query that may run.
pub(super) struct Started {
    pub(super) engine: Engine,
    pub(super) query: Query,
    /// Cancels the query when the response is dropped before its end
    pub(super) guard: CancelOnDrop,
}

impl LogsqlApi {
    /// Waits for the turn of the query. The second engine is for the caller to keep while it waits: a session that ended on the
    /// thread would cancel, and the caller might hear of that before it hears of the work's own error.
    pub(super) async fn start(
        &self,
        call: &QueryCall,
        rate_seconds: Option<f64>,
    ) -> Result<(Started, Engine), ApiError> {
        let session = self.runner.begin(call.call.tenant, call.timeout, call.asked()?).await?;
        let guard = session.cancel_with_client();
        let context = RequestContext {
            tenant: call.call.tenant,
            now: call.at.saturating_sub(1),
            rate_seconds,
        };
        let engine = Engine::new(session, Handle::current(), context);
        let (query, kept) = (call.query.clone(), engine.clone());
        Ok((Started { engine, query, guard }, kept))
    }

    /// The answer that `work` writes as JSON; with `explain=1` the report on how it was had instead.
    pub(super) async fn answer(
        &self,
        call: &QueryCall,
        rate_seconds: Option<f64>,
        work: impl FnOnce(&Engine, &Query) -> Result<String, ExecError> + Send + 'static,
    ) -> Result<Response, ApiError> {
        let began = Instant::now();
        let (Started { engine, query, guard }, _session) = self.start(call, rate_seconds).await?;
        let explain = call.call.is_on("explain");
        let limits = engine.limits().clone();
        let answer = self.runner.pool().done(call.call.tenant, &limits, move || {
            let answer = work(&engine, &query)?;
            engine.answered();
            Ok::<_, ExecError>(match explain {
                true => engine.report().to_json(&query.to_string(), began.elapsed()),
                false => answer,
            })
        });
        let answer = tokio::select! {
            biased;
            answer = answer => answer?,
            // The client need not wait until the work has noticed it.
            ended = limits.ended() => Err(ended.into()),
        };
        drop(guard);
        answer
            .map(|body| mark_partial(json_response(body), limits.is_partial()))
            .map_err(|error| ApiError::execution(&call.query.to_string(), &error))
    }
}

/// An answer of status 200.
pub(super) fn json_response(body: String) -> Response {
    ([(CONTENT_TYPE, HeaderValue::from_static("application/json"))], body).into_response()
}
