//! The Streamable HTTP transport, without sessions or streams: each message is one POST request with a plain JSON
//! response.

use super::message::{JsonRpcError, JsonRpcRequest, LEGACY_VERSIONS, server_info, supported_versions};
use super::render::{MAX_NAME_BYTES, quoted};
use super::tool::McpTool;
use super::tool_call::{self, McpRequestContext};
use super::tools::{INSTRUCTIONS, TOOLS};
use crate::api_error::{PlainTextFormat, QueryApiError};
use axum::extract::{Request, State};
use axum::http::header::ORIGIN;
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use axum::{Json, Router};
use common_base::similar_names::closest_match;
use common_server::access::{MCP_PATH, MCP_TEMPO_PATH};
use common_server::running_queries::QueryCaller;
use common_server::tenancy::tenant_from_headers;
use serde_json::{Map, Value, json};
use std::sync::Arc;
use url::{Host, Url};
use vtselect_runner::http::{UrlParams, read_body};
use vtselect_runner::query::QueryRunner;

const MAX_MESSAGE_BYTES: usize = 256 << 10;
/// How long clients may cache the tool list, which only changes with an upgrade.
const CACHE_TTL_MILLIS: u64 = 3_600_000;

pub(crate) fn router(runner: Arc<QueryRunner>) -> Router {
    // There is no session to end, but Grafana's server only detects MCP support if DELETE returns 200.
    let endpoint = post(handle_message).delete(async || StatusCode::OK);
    let endpoint = endpoint.route_layer(from_fn(reject_foreign_origins));
    Router::new()
        .route(MCP_PATH, endpoint.clone())
        .route(MCP_TEMPO_PATH, endpoint)
        .with_state(runner)
}

/// Rejects requests from web pages that are not on localhost. Comparing `Origin` with `Host` is not enough: with DNS
/// rebinding, the same foreign name appears in both.
async fn reject_foreign_origins(request: Request, next: Next) -> Response {
    if request.headers().get_all(ORIGIN).iter().all(is_loopback) {
        return next.run(request).await;
    }
    let message = "MCP requests from web pages are only accepted from localhost origins";
    JsonRpcError::from_http_status(StatusCode::FORBIDDEN, message).into_response()
}

fn is_loopback(origin: &HeaderValue) -> bool {
    let url = origin.to_str().ok().and_then(|origin| Url::parse(origin).ok());
    match url.as_ref().and_then(Url::host) {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    }
}

async fn handle_message(State(runner): State<Arc<QueryRunner>>, request: Request) -> Result<Response, JsonRpcError> {
    let (parts, body) = request.into_parts();
    let body = read_body(body, MAX_MESSAGE_BYTES, "message").await.map_err(|error| {
        let failure = QueryApiError::<PlainTextFormat>::from(error);
        JsonRpcError::from_http_status(failure.status, failure.message)
    })?;
    let Some(message) = JsonRpcRequest::parse(&body, &parts.headers)? else {
        return Ok(StatusCode::ACCEPTED.into_response());
    };
    let result = match (message.method.as_str(), message.is_modern) {
        ("server/discover", _) => cacheable(json!({
            "supportedVersions": supported_versions(),
            "capabilities": {"tools": {}},
            "instructions": INSTRUCTIONS,
        })),
        ("initialize", false) => initialize(&message.params),
        ("ping", false) => json!({}),
        ("tools/list", _) => list_tools(&message)?,
        ("tools/call", _) => call_tool(&runner, &parts, &message).await?,
        _ => return Err(message.unknown_method()),
    };
    Ok(Json(message.response(result)).into_response())
}

/// Marks a result as cacheable and identical for all callers.
fn cacheable(mut result: Value) -> Value {
    result["ttlMs"] = CACHE_TTL_MILLIS.into();
    result["cacheScope"] = "public".into();
    result
}

fn initialize(params: &Map<String, Value>) -> Value {
    let requested = params.get("protocolVersion").and_then(Value::as_str);
    json!({
        "protocolVersion": requested.filter(|requested| LEGACY_VERSIONS.contains(requested)).unwrap_or(LEGACY_VERSIONS[0]),
        "capabilities": {"tools": {}},
        "serverInfo": server_info(),
        "instructions": INSTRUCTIONS,
    })
}

fn list_tools(message: &JsonRpcRequest) -> Result<Value, JsonRpcError> {
    if message.string_param("cursor").is_some_and(|cursor| !cursor.is_empty()) {
        return Err(message.invalid_params("cursor is not supported: all tools are returned in one list"));
    }
    let result = json!({"tools": TOOLS.map(McpTool::definition)});
    Ok(if message.is_modern { cacheable(result) } else { result })
}

/// Handles `tools/call`. Errors that a model can correct are returned as tool results, because clients do not show
/// protocol errors to the model.
async fn call_tool(runner: &QueryRunner, request: &Parts, message: &JsonRpcRequest) -> Result<Value, JsonRpcError> {
    let name = message.string_param("name").unwrap_or_default();
    let Some(tool) = TOOLS.into_iter().find(|tool| tool.name == name) else {
        let names = TOOLS.map(|tool| tool.name);
        let suggestion = closest_match(name, names);
        let hint = suggestion.map_or_else(
            || format!("available tools: {}", names.join(", ")),
            |name| format!("try {name}"),
        );
        return Err(message.invalid_params(format!("unknown tool {}; {hint}", quoted(name, MAX_NAME_BYTES))));
    };
    let arguments = match message.params.get("arguments") {
        None | Some(Value::Null) => Map::new(),
        Some(Value::Object(arguments)) => arguments.clone(),
        Some(_) => return Err(message.invalid_params("arguments: expected an object")),
    };
    let request_context = McpRequestContext {
        caller: QueryCaller::from_extensions(&request.extensions),
        params: UrlParams::parse(request.uri.query()),
        tenant: tenant_from_headers(&request.headers).map_err(|error| message.invalid_params(error.to_string()))?,
    };
    let (report, is_error) = match tool_call::run(runner, request_context, tool, arguments).await {
        Ok(report) => (report, false),
        Err(error) => (error.0, true),
    };
    Ok(json!({"content": [{"type": "text", "text": report.into_text(tool.max_response_bytes)}], "isError": is_error}))
}
