//! Traces by id and by search.

use super::super::JaegerApi;
use super::super::adjust;
use super::super::envelope::{ApiError, Envelope, MissingTrace, close_list, json_response};
use super::super::ids::parse_trace_id;
use super::super::params;
use super::super::render::with_warning;
use super::super::search::{self, Wanted};
use super::request::Call;
use super::writing::{Form, written};
use axum::extract::{Path, State};
use axum::response::Response;
use bytes::Bytes;
use common::contract::PartialMark;
use common::ids::TraceId;
use common::query::{Answer, Plan};
use common::span::Trace;
use common::time::UnixNanos;
use std::collections::HashSet;
use std::sync::Arc;
use tokio::task::{JoinError, spawn_blocking};

/// `GET /api/traces`: a search, or the traces of repeated `traceID` parameters.
pub(crate) async fn search(State(api): State<Arc<JaegerApi>>, call: Call) -> Result<Response, ApiError> {
    let tenant = call.tenant()?;
    let request = search::parse(&call.params, tenant, UnixNanos::now(), api.max_traces)?;
    let form = Form::new(&api, request.raw);
    match request.what {
        Wanted::Matching(plan) => {
            let found = found(&api, &call, *plan, form).await?;
            respond(found, Vec::new(), call.pretty()).await
        }
        Wanted::Ids(ids) => {
            let found = found(&api, &call, Plan::traces_by_id(tenant, ids.clone()), form).await?;
            let known: HashSet<TraceId> = found.traces.iter().map(|(id, _)| *id).collect();
            let missing = ids.into_iter().filter(|id| !known.contains(id));
            let missing = missing.map(MissingTrace).collect();
            respond(found, missing, call.pretty()).await
        }
    }
}

/// `GET /api/traces/{traceID}`. `start` and `end` are hints in an unknown unit (Jaeger says microseconds, Grafana
/// sends milliseconds); nothing needs them here.
pub(crate) async fn trace(
    State(api): State<Arc<JaegerApi>>,
    Path(id): Path<String>,
    call: Call,
) -> Result<Response, ApiError> {
    let id = parse_trace_id(&id).map_err(|e| ApiError::bad_request(format!("cannot parse traceID: {e}")))?;
    params::integer(&call.params, "start")?;
    params::integer(&call.params, "end")?;
    let form = Form::new(&api, params::boolean(&call.params, "raw")?);
    let found = found(&api, &call, Plan::traces_by_id(call.tenant()?, vec![id]), form).await?;
    if found.traces.is_empty() {
        found.partial.check_not_found()?;
        return Err(match api.runner.why_missing(id).await {
            Some(why) => ApiError::not_found(format!("trace not found: {why}")),
            None => ApiError::trace_not_found_by(id),
        });
    }
    respond(found, Vec::new(), call.pretty()).await
}

/// The traces of an answer, in its order.
pub(crate) struct Found {
    pub traces: Vec<(TraceId, Bytes)>,
    pub partial: PartialMark,
}

/// The traces of a plan's answer; none of them is empty, which Grafana relies on.
pub(crate) async fn found(api: &JaegerApi, call: &Call, plan: Plan, form: Form) -> Result<Found, ApiError> {
    let tenant = plan.tenant;
    let session = call.begin(api).await?;
    let Answer::Traces { found, .. } = session.whole(plan).await? else {
        return Err(ApiError::unexpected());
    };
    let traces = found.into_iter().map(|found| found.trace);
    let mut traces: Vec<Trace> = traces.filter(|trace| !trace.spans.is_empty()).collect();
    let partial = session.partial().clone();
    if let Some(warning) = partial.warning().filter(|_| form.has_spans_only()) {
        adjust::say_incomplete(&mut traces, &warning);
    }
    let traces = written(traces, tenant, session.context(), &form).await?;
    session.answered();
    Ok(Found { traces, partial })
}

fn broken(error: JoinError) -> ApiError {
    ApiError::internal(error.to_string())
}

async fn respond(found: Found, missing: Vec<MissingTrace>, pretty: bool) -> Result<Response, ApiError> {
    if found.traces.is_empty() {
        found.partial.check_empty_result()?;
    }
    let warning = found.partial.warning();
    let copies = pretty || warning.is_some();
    let write = move || {
        let mut envelope = Envelope::with_capacity(1 << 10);
        envelope.warning.clone_from(&warning);
        envelope.out.push(b'[');
        for (_, trace) in found.traces {
            match &warning {
                Some(warning) => envelope.attach(with_warning(&trace, warning).into()),
                None => envelope.attach(trace),
            }
            envelope.out.push(b',');
        }
        close_list(&mut envelope.out);
        envelope.close(0, &missing, pretty)
    };
    let written = match copies {
        true => spawn_blocking(write).await.map_err(broken)?,
        false => write(),
    };
    Ok(json_response(written))
}

#[cfg(test)]
mod tests {
    use crate::SelectConfig;
    use crate::jaeger::JaegerApi;
    use crate::query::QueryRunner;
    use async_trait::async_trait;
    use axum::body::{Body, to_bytes};
    use axum::http::Request;
    use common::contract::{AnswerStream, QueryContext, QueryError, SpanSource};
    use common::ids::{SpanId, TraceId};
    use common::query::{Answer, FoundTrace, Plan, ScanStats};
    use common::schedule::WorkPool;
    use common::span::{Span, Trace};
    use futures::{StreamExt as _, stream};
    use serde_json::Value;
    use std::sync::Arc;
    use tower::ServiceExt as _;

    /// Has one trace, and gives each of its spans in another part.
    struct Torn;

    #[async_trait]
    impl SpanSource for Torn {
        async fn query(&self, _: Plan, _: QueryContext) -> Result<AnswerStream, QueryError> {
            let part = |id: u8| {
                let trace_id = TraceId([7; 16]);
                let span = Span {
                    trace_id,
                    span_id: SpanId([id; 8]),
                    ..Span::default()
                };
                let trace = Trace::new(trace_id, vec![span]);
                let found = vec![FoundTrace { rank: 1, trace }];
                let stats = ScanStats::default();
                Ok(Answer::Traces { found, stats })
            };
            Ok(stream::iter([1, 2]).map(part).boxed())
        }
    }

    #[tokio::test]
    async fn a_trace_whose_spans_come_in_parts_is_one() {
        let config = SelectConfig::default();
        let pool = Arc::new(WorkPool::new("test", 1).unwrap());
        let runner = Arc::new(QueryRunner::new(&config, Arc::new(Torn), pool));
        let router = JaegerApi::new(&config, runner).router();
        let id = "07".repeat(16);
        for path in [
            "/api/traces?limit=5".to_owned(),
            format!("/api/traces/{id}"),
            format!("/api/traces/{id}?prettyPrint=true"),
        ] {
            let request = Request::get(&path).body(Body::empty()).unwrap();
            let response = router.clone().oneshot(request).await.unwrap();
            assert_eq!(response.status().as_u16(), 200, "{path}");
            let length = response.headers()["content-length"].to_str().unwrap().parse::<usize>();
            let body = to_bytes(response.into_body(), 1 << 20).await.unwrap();
            assert_eq!(length.unwrap(), body.len());
            let answer: Value = serde_json::from_slice(&body).unwrap();
            let traces = answer["data"].as_array().unwrap();
            let spans: Vec<_> = traces
                .iter()
                .map(|trace| trace["spans"].as_array().unwrap().len())
                .collect();
            assert_eq!(spans, [2], "{path}");
        }
    }
}
