//! Streamable HTTP without sessions and streams: each message is one POST, and its answer plain JSON.

use super::inquiry::{self, Asker};
use super::message::{LEGACY, Message, ProtocolError, server_info, versions};
use super::tool::Tool;
use super::tools::{INSTRUCTIONS, TOOLS};
use super::words::{NAME_BYTES, nearest, quoted};
use crate::http::{Params, read_body};
use crate::query::{Failure, PlainText, QueryRunner};
use axum::extract::{Request, State};
use axum::http::header::ORIGIN;
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{any, post};
use axum::{Json, Router};
use common::running::Caller;
use common::tenancy::tenant_of;
use serde_json::{Map, Value, json};
use std::sync::Arc;
use url::{Host, Url};

const PATH: &str = "/select/mcp";
/// Where Grafana's MCP server looks for that of a data source of the type Tempo.
pub(crate) const PATH_IN_TEMPO: &str = "/select/tempo/api/mcp";
/// Where clients look for OAuth. If they are refused there, some begin to sign in and drop the token that they were given.
pub(crate) const WELL_KNOWN: &str = "/.well-known";

const MAX_MESSAGE_BYTES: usize = 256 << 10;
/// How long clients may keep the list of tools: it changes with an upgrade only.
const KEEP_MILLIS: u64 = 3_600_000;

pub(crate) fn router(runner: Arc<QueryRunner>) -> Router {
    // There is no session to end, but Grafana's server takes nothing else than 200 for a sign that MCP is spoken here.
    let endpoint = post(respond).delete(async || StatusCode::OK);
    let endpoint = endpoint.route_layer(from_fn(refuse_other_sites));
    let not_found = async || (StatusCode::NOT_FOUND, Json(json!({"error": "not_found"})));
    Router::new()
        .route(PATH, endpoint.clone())
        .route(PATH_IN_TEMPO, endpoint)
        .route(&format!("{WELL_KNOWN}/{{*rest}}"), any(not_found))
        .with_state(runner)
}

/// To compare the page's site with the header `Host` would not do: a name that was made to lead here stands in both.
async fn refuse_other_sites(request: Request, next: Next) -> Response {
    if request.headers().get_all(ORIGIN).iter().all(is_loopback) {
        return next.run(request).await;
    }
    let message = "MCP requests from web pages are only accepted from localhost origins";
    ProtocolError::of_http(StatusCode::FORBIDDEN, message).into_response()
}

fn is_loopback(origin: &HeaderValue) -> bool {
    let site = origin.to_str().ok().and_then(|origin| Url::parse(origin).ok());
    match site.as_ref().and_then(Url::host) {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    }
}

async fn respond(State(runner): State<Arc<QueryRunner>>, request: Request) -> Result<Response, ProtocolError> {
    let (parts, body) = request.into_parts();
    let body = read_body(body, MAX_MESSAGE_BYTES, "message").await.map_err(|error| {
        let failure = Failure::<PlainText>::from(error);
        ProtocolError::of_http(failure.status, failure.message)
    })?;
    let Some(message) = Message::read(&body, &parts.headers)? else {
        return Ok(StatusCode::ACCEPTED.into_response());
    };
    let result = match (message.method.as_str(), message.is_modern) {
        ("server/discover", _) => lasting(json!({
            "supportedVersions": versions(),
            "capabilities": {"tools": {}},
            "instructions": INSTRUCTIONS,
        })),
        ("initialize", false) => initialize(&message.params),
        ("ping", false) => json!({}),
        ("tools/list", _) => list(&message)?,
        ("tools/call", _) => call(&runner, &parts, &message).await?,
        _ => return Err(message.unknown_method()),
    };
    Ok(Json(message.answer(result)).into_response())
}

/// A result that is the same for all who ask.
fn lasting(mut result: Value) -> Value {
    result["ttlMs"] = KEEP_MILLIS.into();
    result["cacheScope"] = "public".into();
    result
}

fn initialize(params: &Map<String, Value>) -> Value {
    let asked = params.get("protocolVersion").and_then(Value::as_str);
    json!({
        "protocolVersion": asked.filter(|asked| LEGACY.contains(asked)).unwrap_or(LEGACY[0]),
        "capabilities": {"tools": {}},
        "serverInfo": server_info(),
        "instructions": INSTRUCTIONS,
    })
}

fn list(message: &Message) -> Result<Value, ProtocolError> {
    if message.text("cursor").is_some_and(|cursor| !cursor.is_empty()) {
        return Err(message.invalid("cursor is not supported: all tools are returned in one list"));
    }
    let result = json!({"tools": TOOLS.map(Tool::definition)});
    Ok(if message.is_modern { lasting(result) } else { result })
}

/// What a model can mend is no error of the protocol: clients would not show it to the model.
async fn call(runner: &QueryRunner, request: &Parts, message: &Message) -> Result<Value, ProtocolError> {
    let name = message.text("name").unwrap_or_default();
    let Some(tool) = TOOLS.into_iter().find(|tool| tool.name == name) else {
        let names = TOOLS.map(|tool| tool.name);
        let meant = nearest(name, names, |name| (*name).into());
        let hint = meant.map_or_else(
            || format!("available tools: {}", names.join(", ")),
            |name| format!("try {name}"),
        );
        return Err(message.invalid(format!("unknown tool {}; {hint}", quoted(name, NAME_BYTES))));
    };
    let arguments = match message.params.get("arguments") {
        None | Some(Value::Null) => Map::new(),
        Some(Value::Object(arguments)) => arguments.clone(),
        Some(_) => return Err(message.invalid("arguments: expected an object")),
    };
    let asker = Asker {
        by: Caller::of(&request.extensions),
        params: Params::parse(request.uri.query()),
        tenant: tenant_of(&request.headers).map_err(|error| message.invalid(error.to_string()))?,
    };
    let (report, is_error) = match inquiry::run(runner, asker, tool, arguments).await {
        Ok(report) => (report, false),
        Err(refusal) => (refusal.0, true),
    };
    Ok(json!({"content": [{"type": "text", "text": report.into_text(tool.budget)}], "isError": is_error}))
}
