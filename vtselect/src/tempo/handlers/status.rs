//! Whether there is a server, and which.

use super::super::error::ApiError;
use axum::Json;
use axum::http::Uri;
use serde_json::{Value, json};

/// `GET /api/echo`: Grafana's test of a data source.
pub(in super::super) async fn echo() -> &'static str {
    "echo\n"
}

/// `GET /ready`
pub(in super::super) async fn ready() -> &'static str {
    "ready\n"
}

/// The Tempo whose API this is. Grafana uses what that version has: from 2.2 on, that includes streaming.
const API_VERSION: &str = "3.0.2";

/// `GET /api/status/buildinfo`
pub(in super::super) async fn build_info() -> Json<Value> {
    Json(json!({
        "version": API_VERSION,
        "revision": concat!("vt ", env!("CARGO_PKG_VERSION")),
        "branch": "",
        "buildUser": "",
        "buildDate": "",
        "goVersion": "",
    }))
}

/// The answer to all other paths.
pub(in super::super) async fn no_page(uri: Uri) -> ApiError {
    not_served(&uri)
}

pub(super) fn not_served(uri: &Uri) -> ApiError {
    ApiError::not_found(format!("the Tempo API endpoint {} is not supported", uri.path()))
}
