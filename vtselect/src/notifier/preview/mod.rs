//! `GET /select/alerts/preview` lists the alerts that the notifier would have sent in a past time range.

mod replay;
mod request;

use super::config::NotifierConfig;
use crate::api_error::{PlainTextFormat, QueryApiError};
use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use common_model::time::UnixNanos;
use common_server::reverse_proxy::NO_BUFFERING_HEADER;
use common_server::running_queries::QueryCaller;
use common_server::tenancy::tenant_from_headers;
use futures::stream;
use replay::{AlertPreviewLine, AlertReplay};
use request::PreviewRequest;
use std::sync::Arc;
use utoipa::OpenApi;
use vtselect_runner::http::UrlParams;
use vtselect_runner::http::openapi::TenantHeaders;
use vtselect_runner::query::QueryRunner;

type PreviewApiError = QueryApiError<PlainTextFormat>;

#[derive(OpenApi)]
#[openapi(
    paths(preview_alerts),
    tags((
        name = "alerts",
        description = "A preview of the notifier's alerts. Requires the `select` permission."
    ))
)]
pub(crate) struct AlertPreviewOpenApi;

struct PreviewApi {
    defaults: NotifierConfig,
    runner: Arc<QueryRunner>,
}

pub(crate) fn preview_router(config: &NotifierConfig, runner: Arc<QueryRunner>) -> Router {
    let api = PreviewApi {
        defaults: config.clone(),
        runner,
    };
    Router::new()
        .route("/select/alerts/preview", get(preview_alerts))
        .with_state(Arc::new(api))
}

/// Lists the alerts that the notifier would have sent in a past time range.
///
/// Each interval is one query. Settings default to the server's flags, and unknown parameters are rejected.
#[utoipa::path(
    get,
    path = "/select/alerts/preview",
    params(
        TenantHeaders,
        ("start" = String, Query, description = "A date, RFC 3339, Unix seconds, or `now-1h`."),
        ("end" = Option<String>, Query, description = "Default: now."),
        ("interval" = Option<String>, Query, description = "Overrides `--notifier.interval`, from `1s` to `1h`."),
        ("critical_percent" = Option<f64>, Query, description = "Overrides `--notifier.criticalPercent`."),
        ("non_production" = Option<String>, Query, description = "Overrides `--notifier.nonProduction`."),
        ("all_findings" = Option<bool>, Query, description = "Overrides `--notifier.allFindings`."),
        ("labels" = Option<String>, Query, description = "Overrides `--notifier.labels`."),
    ),
    responses(
        (status = 200, description = "One JSON object per line. A complete response ends with `totals`.", body = AlertPreviewLine, content_type = "application/x-ndjson"),
    )
)]
async fn preview_alerts(State(api): State<Arc<PreviewApi>>, request: Request) -> Result<Response, PreviewApiError> {
    let (head, _) = request.into_parts();
    let tenant = tenant_from_headers(&head.headers).map_err(|error| PreviewApiError::bad_request(error.to_string()))?;
    let caller = QueryCaller::from_extensions(&head.extensions);
    let params = UrlParams::parse(head.uri.query());
    let request = PreviewRequest::parse(&params, &api.defaults, UnixNanos::now())?;
    let replay = AlertReplay::new(api.runner.clone(), tenant, caller, request);
    // The body owns the replay, so a disconnect cancels the current step and starts no other.
    let chunks = stream::unfold(replay, |mut replay| async move {
        let lines = replay.run_step().await?;
        Some((to_ndjson(&lines), replay))
    });
    // Compression would buffer the lines, and a proxy would close the idle connection.
    let headers = [(CONTENT_TYPE, "application/x-ndjson"), (CONTENT_ENCODING, "identity")];
    Ok((headers, [NO_BUFFERING_HEADER], Body::from_stream(chunks)).into_response())
}

fn to_ndjson(lines: &[AlertPreviewLine]) -> Result<Vec<u8>, serde_json::Error> {
    let mut bytes = Vec::new();
    for line in lines {
        serde_json::to_writer(&mut bytes, line)?;
        bytes.push(b'\n');
    }
    Ok(bytes)
}
