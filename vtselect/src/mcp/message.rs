//! JSON-RPC as both eras of the protocol have it. Up to 2025-11-25 ("legacy") clients begin with `initialize`. Since 2026-07-28
//! ("modern") each request names its version, repeats parts of itself in headers, and errors have a status of HTTP, too.

use super::words::{NAME_BYTES, quoted};
use axum::Json;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};

const MODERN: &str = "2026-07-28";
/// The newest first.
pub(super) const LEGACY: [&str; 4] = ["2025-11-25", "2025-06-18", "2025-03-26", "2024-11-05"];

const VERSION_HEADER: &str = "MCP-Protocol-Version";
const VERSION: &str = "io.modelcontextprotocol/protocolVersion";
const CAPABILITIES: &str = "io.modelcontextprotocol/clientCapabilities";
const SERVER_INFO: &str = "io.modelcontextprotocol/serverInfo";

const PARSE_ERROR: i32 = -32700;
const INVALID_REQUEST: i32 = -32600;
const METHOD_NOT_FOUND: i32 = -32601;
const INVALID_PARAMS: i32 = -32602;
const HEADER_MISMATCH: i32 = -32020;
const UNSUPPORTED_VERSION: i32 = -32022;

/// A request that wants an answer.
pub(super) struct Message {
    id: Value,
    pub(super) method: String,
    pub(super) params: Map<String, Value>,
    pub(super) is_modern: bool,
}

/// A message that is not understood.
pub(super) struct ProtocolError {
    status: StatusCode,
    body: Value,
}

pub(super) fn versions() -> Vec<&'static str> {
    [MODERN].into_iter().chain(LEGACY).collect()
}

pub(super) fn server_info() -> Value {
    json!({"name": "vt", "version": env!("CARGO_PKG_VERSION")})
}

impl Message {
    /// `None` for a notification: none of them means anything to a server without state.
    pub(super) fn read(body: &[u8], headers: &HeaderMap) -> Result<Option<Self>, ProtocolError> {
        let invalid = |message| ProtocolError::new(StatusCode::BAD_REQUEST, INVALID_REQUEST, message);
        let no_json =
            |error| ProtocolError::new(StatusCode::BAD_REQUEST, PARSE_ERROR, format!("invalid JSON: {error}"));
        let Value::Object(mut fields) = serde_json::from_slice(body).map_err(no_json)? else {
            return Err(invalid(
                "expected a single JSON-RPC message object; batches are not supported",
            ));
        };
        let (Some(Value::String(method)), Some("2.0")) =
            (fields.remove("method"), fields.get("jsonrpc").and_then(Value::as_str))
        else {
            return Err(invalid("expected \"jsonrpc\": \"2.0\" and a method"));
        };
        let id = match fields.remove("id") {
            None => return Ok(None),
            Some(id @ (Value::String(_) | Value::Number(_))) => id,
            Some(_) => return Err(invalid("id: expected a string or a number")),
        };
        let params = match fields.remove("params") {
            None | Some(Value::Null) => Map::new(),
            Some(Value::Object(params)) => params,
            Some(_) => return Err(invalid("params: expected an object")),
        };
        let message = Self {
            id,
            method,
            params,
            is_modern: false,
        };
        let is_modern = message.era(headers)?;
        Ok(Some(Self { is_modern, ..message }))
    }

    pub(super) fn text(&self, param: &str) -> Option<&str> {
        self.params.get(param)?.as_str()
    }

    fn meta(&self, key: &str) -> Option<&Value> {
        self.params.get("_meta")?.get(key)
    }

    /// Whether it is modern, if it is what its era demands.
    fn era(&self, headers: &HeaderMap) -> Result<bool, ProtocolError> {
        let lacks = |key| self.refused(INVALID_PARAMS, format!("params._meta is missing {key}"));
        let Some(version) = self.meta(VERSION).and_then(Value::as_str) else {
            return match header(headers, VERSION_HEADER).as_deref() {
                // The version is still to be agreed on.
                _ if self.method == "initialize" => Ok(false),
                Some(MODERN) => Err(lacks(VERSION)),
                Some(version) if !LEGACY.contains(&version) => Err(self.unsupported(version)),
                _ => Ok(false),
            };
        };
        self.check_header(headers, VERSION_HEADER, version)?;
        if LEGACY.contains(&version) {
            return Ok(false);
        }
        if version != MODERN {
            return Err(self.unsupported(version));
        }
        if !self.meta(CAPABILITIES).is_some_and(Value::is_object) {
            return Err(lacks(CAPABILITIES));
        }
        self.check_header(headers, "Mcp-Method", &self.method)?;
        if let Some(name) = self.text("name").filter(|_| self.method == "tools/call") {
            self.check_header(headers, "Mcp-Name", name)?;
        }
        Ok(true)
    }

    /// Proxies go by the headers: they must not be told something else than is done.
    fn check_header(&self, headers: &HeaderMap, name: &str, expected: &str) -> Result<(), ProtocolError> {
        if header(headers, name).as_deref() == Some(expected) {
            return Ok(());
        }
        let message = format!(
            "the header {name} must be {}, to match the body",
            quoted(expected, NAME_BYTES)
        );
        Err(self.refused(HEADER_MISMATCH, message))
    }

    fn unsupported(&self, version: &str) -> ProtocolError {
        let mut error = self.refused(UNSUPPORTED_VERSION, "unsupported protocol version");
        error.body["error"]["data"] = json!({"supported": versions(), "requested": version});
        error
    }

    fn refused(&self, code: i32, message: impl Into<String>) -> ProtocolError {
        let mut error = ProtocolError::new(StatusCode::BAD_REQUEST, code, message);
        error.body["id"] = self.id.clone();
        error
    }

    /// Legacy clients read no body with another status than 200, and take 404 for the end of their session.
    fn failed(&self, status: StatusCode, code: i32, message: impl Into<String>) -> ProtocolError {
        ProtocolError {
            status: if self.is_modern { status } else { StatusCode::OK },
            ..self.refused(code, message)
        }
    }

    pub(super) fn invalid(&self, message: impl Into<String>) -> ProtocolError {
        self.failed(StatusCode::BAD_REQUEST, INVALID_PARAMS, message)
    }

    pub(super) fn unknown_method(&self) -> ProtocolError {
        let message = format!("unknown method {}", quoted(&self.method, NAME_BYTES));
        self.failed(StatusCode::NOT_FOUND, METHOD_NOT_FOUND, message)
    }

    /// The message that carries `result`, an object.
    pub(super) fn answer(&self, mut result: Value) -> Value {
        if self.is_modern {
            result["resultType"] = "complete".into();
            result["_meta"] = json!({SERVER_INFO: server_info()});
        }
        json!({"jsonrpc": "2.0", "id": self.id, "result": result})
    }
}

/// The text of a header that stands there once. It may be written `=?base64?…?=`.
fn header(headers: &HeaderMap, name: &str) -> Option<String> {
    let mut values = headers.get_all(name).iter();
    let text = values.next().filter(|_| values.next().is_none())?.to_str().ok()?.trim();
    match text.strip_prefix("=?base64?").and_then(|rest| rest.strip_suffix("?=")) {
        Some(encoded) => String::from_utf8(STANDARD.decode(encoded).ok()?).ok(),
        None => Some(text.to_owned()),
    }
}

impl ProtocolError {
    fn new(status: StatusCode, code: i32, message: impl Into<String>) -> Self {
        let body = json!({"jsonrpc": "2.0", "error": {"code": code, "message": message.into()}});
        Self { status, body }
    }

    /// For a request whose message was not read.
    pub(super) fn of_http(status: StatusCode, message: impl Into<String>) -> Self {
        Self::new(status, INVALID_REQUEST, message)
    }
}

impl IntoResponse for ProtocolError {
    fn into_response(self) -> Response {
        (self.status, Json(self.body)).into_response()
    }
}
