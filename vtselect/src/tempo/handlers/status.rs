//! Health check and version endpoints.

use crate::tempo::error::TempoApiError;
use axum::Json;
use axum::http::Uri;
use serde_json::{Value, json};

/// `GET /api/echo`: Grafana's connection test for a data source.
pub(in crate::tempo) async fn echo() -> &'static str {
    "echo\n"
}

/// `GET /ready`
pub(in crate::tempo) async fn ready() -> &'static str {
    "ready\n"
}

/// The Tempo version whose API is implemented. Grafana enables features by this version, such as streaming from 2.2 on.
const API_VERSION: &str = "3.0.2";

/// `GET /api/status/buildinfo`
pub(in crate::tempo) async fn build_info() -> Json<Value> {
    Json(json!({
        "version": API_VERSION,
        "revision": concat!("vt ", env!("CARGO_PKG_VERSION")),
        "branch": "",
        "buildUser": "",
        "buildDate": "",
        "goVersion": "",
    }))
}

/// Fallback handler for all other paths.
pub(in crate::tempo) async fn unknown_endpoint(uri: Uri) -> TempoApiError {
    unsupported_endpoint_error(&uri)
}

pub(super) fn unsupported_endpoint_error(uri: &Uri) -> TempoApiError {
    TempoApiError::not_found(format!("the Tempo API endpoint {} is not supported", uri.path()))
}
