//! JSON-RPC messages for both generations of MCP. Up to version 2025-11-25 ("legacy"), clients begin with `initialize`.
//! Since 2026-07-28 ("modern"), each request states its version and repeats some of its fields in headers, and errors
//! also have an HTTP status.

use super::render::{MAX_NAME_BYTES, quoted};
use axum::Json;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};

const MODERN_VERSION: &str = "2026-07-28";
/// Supported legacy protocol versions, newest first.
pub(super) const LEGACY_VERSIONS: [&str; 4] = ["2025-11-25", "2025-06-18", "2025-03-26", "2024-11-05"];

const VERSION_HEADER: &str = "MCP-Protocol-Version";
const VERSION_META_KEY: &str = "io.modelcontextprotocol/protocolVersion";
const CAPABILITIES_META_KEY: &str = "io.modelcontextprotocol/clientCapabilities";
const SERVER_INFO_META_KEY: &str = "io.modelcontextprotocol/serverInfo";

const PARSE_ERROR: i32 = -32700;
const INVALID_REQUEST: i32 = -32600;
const METHOD_NOT_FOUND: i32 = -32601;
const INVALID_PARAMS: i32 = -32602;
const HEADER_MISMATCH: i32 = -32020;
const UNSUPPORTED_VERSION: i32 = -32022;

/// A JSON-RPC request that expects a response.
pub(super) struct JsonRpcRequest {
    id: Value,
    pub(super) method: String,
    pub(super) params: Map<String, Value>,
    pub(super) is_modern: bool,
}

/// A JSON-RPC error response, with its HTTP status.
pub(super) struct JsonRpcError {
    status: StatusCode,
    body: Value,
}

pub(super) fn supported_versions() -> Vec<&'static str> {
    [MODERN_VERSION].into_iter().chain(LEGACY_VERSIONS).collect()
}

pub(super) fn server_info() -> Value {
    json!({"name": "vt", "version": env!("CARGO_PKG_VERSION")})
}

impl JsonRpcRequest {
    /// Parses a request. Returns `None` for a notification, since a stateless server can ignore all of them.
    pub(super) fn parse(body: &[u8], headers: &HeaderMap) -> Result<Option<Self>, JsonRpcError> {
        let invalid = |message| JsonRpcError::new(StatusCode::BAD_REQUEST, INVALID_REQUEST, message);
        let invalid_json =
            |error| JsonRpcError::new(StatusCode::BAD_REQUEST, PARSE_ERROR, format!("invalid JSON: {error}"));
        let Value::Object(mut fields) = serde_json::from_slice(body).map_err(invalid_json)? else {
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
        let is_modern = message.check_version(headers)?;
        Ok(Some(Self { is_modern, ..message }))
    }

    pub(super) fn string_param(&self, param: &str) -> Option<&str> {
        self.params.get(param)?.as_str()
    }

    fn meta(&self, key: &str) -> Option<&Value> {
        self.params.get("_meta")?.get(key)
    }

    /// Validates the request against its protocol version. Returns true if that version is the modern one.
    fn check_version(&self, headers: &HeaderMap) -> Result<bool, JsonRpcError> {
        let missing_meta = |key| self.bad_request(INVALID_PARAMS, format!("params._meta is missing {key}"));
        let Some(version) = self.meta(VERSION_META_KEY).and_then(Value::as_str) else {
            return match single_header(headers, VERSION_HEADER).as_deref() {
                // The version has not been negotiated yet.
                _ if self.method == "initialize" => Ok(false),
                Some(MODERN_VERSION) => Err(missing_meta(VERSION_META_KEY)),
                Some(version) if !LEGACY_VERSIONS.contains(&version) => Err(self.unsupported_version(version)),
                _ => Ok(false),
            };
        };
        self.check_header(headers, VERSION_HEADER, version)?;
        if LEGACY_VERSIONS.contains(&version) {
            return Ok(false);
        }
        if version != MODERN_VERSION {
            return Err(self.unsupported_version(version));
        }
        if !self.meta(CAPABILITIES_META_KEY).is_some_and(Value::is_object) {
            return Err(missing_meta(CAPABILITIES_META_KEY));
        }
        self.check_header(headers, "Mcp-Method", &self.method)?;
        if let Some(name) = self.string_param("name").filter(|_| self.method == "tools/call") {
            self.check_header(headers, "Mcp-Name", name)?;
        }
        Ok(true)
    }

    /// Proxies rely on the headers, so these must match the body that is executed.
    fn check_header(&self, headers: &HeaderMap, name: &str, expected: &str) -> Result<(), JsonRpcError> {
        if single_header(headers, name).as_deref() == Some(expected) {
            return Ok(());
        }
        let message = format!(
            "the header {name} must be {}, to match the body",
            quoted(expected, MAX_NAME_BYTES)
        );
        Err(self.bad_request(HEADER_MISMATCH, message))
    }

    fn unsupported_version(&self, version: &str) -> JsonRpcError {
        let mut error = self.bad_request(UNSUPPORTED_VERSION, "unsupported protocol version");
        error.body["error"]["data"] = json!({"supported": supported_versions(), "requested": version});
        error
    }

    fn bad_request(&self, code: i32, message: impl Into<String>) -> JsonRpcError {
        let mut error = JsonRpcError::new(StatusCode::BAD_REQUEST, code, message);
        error.body["id"] = self.id.clone();
        error
    }

    /// Builds an error response. Legacy clients always get status 200: they ignore the body of any other status, and
    /// treat 404 as the end of their session.
    fn error_with_status(&self, status: StatusCode, code: i32, message: impl Into<String>) -> JsonRpcError {
        JsonRpcError {
            status: if self.is_modern { status } else { StatusCode::OK },
            ..self.bad_request(code, message)
        }
    }

    pub(super) fn invalid_params(&self, message: impl Into<String>) -> JsonRpcError {
        self.error_with_status(StatusCode::BAD_REQUEST, INVALID_PARAMS, message)
    }

    pub(super) fn unknown_method(&self) -> JsonRpcError {
        let message = format!("unknown method {}", quoted(&self.method, MAX_NAME_BYTES));
        self.error_with_status(StatusCode::NOT_FOUND, METHOD_NOT_FOUND, message)
    }

    /// Wraps `result`, a JSON object, in a response to this request.
    pub(super) fn response(&self, mut result: Value) -> Value {
        if self.is_modern {
            result["resultType"] = "complete".into();
            result["_meta"] = json!({SERVER_INFO_META_KEY: server_info()});
        }
        json!({"jsonrpc": "2.0", "id": self.id, "result": result})
    }
}

/// Returns the value of a header that occurs exactly once. Decodes values written as `=?base64?…?=`.
fn single_header(headers: &HeaderMap, name: &str) -> Option<String> {
    let mut values = headers.get_all(name).iter();
    let text = values.next().filter(|_| values.next().is_none())?.to_str().ok()?.trim();
    match text.strip_prefix("=?base64?").and_then(|rest| rest.strip_suffix("?=")) {
        Some(encoded) => String::from_utf8(STANDARD.decode(encoded).ok()?).ok(),
        None => Some(text.to_owned()),
    }
}

impl JsonRpcError {
    fn new(status: StatusCode, code: i32, message: impl Into<String>) -> Self {
        let body = json!({"jsonrpc": "2.0", "error": {"code": code, "message": message.into()}});
        Self { status, body }
    }

    /// Creates an error for an HTTP request whose JSON-RPC message was not parsed.
    pub(super) fn from_http_status(status: StatusCode, message: impl Into<String>) -> Self {
        Self::new(status, INVALID_REQUEST, message)
    }
}

impl IntoResponse for JsonRpcError {
    fn into_response(self) -> Response {
        (self.status, Json(self.body)).into_response()
    }
}
