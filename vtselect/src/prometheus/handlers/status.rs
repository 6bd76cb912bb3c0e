//! What there is to know without looking at spans.

use super::super::error::ApiError;
use super::super::metric::{OLD_METRICS, offered};
use super::super::read::formatted;
use super::super::request::Call;
use super::super::response::success;
use super::super::usage::USAGE_METRICS;
use crate::http::json;
use axum::response::Response;
use std::collections::BTreeMap;

/// Type and meaning of each metric, or of the one that is named.
pub(in super::super) async fn metadata(call: Call) -> Result<Response, ApiError> {
    let (wanted, limit) = (call.params.get("metric"), call.limit()?);
    let old = OLD_METRICS.iter().filter(|_| wanted.is_some());
    let metrics: BTreeMap<&str, (&str, &str)> = offered()
        .chain(old)
        .chain(USAGE_METRICS)
        .rev()
        .map(|metric| {
            let (kind, name) = metric.kind();
            (name, (kind, metric.help))
        })
        .filter(|(name, _)| wanted.is_none_or(|wanted| wanted == *name))
        .collect();
    Ok(success(false, |out| {
        out.push(b'{');
        for (number, (name, (kind, help))) in metrics.into_iter().take(limit).enumerate() {
            if number > 0 {
                out.push(b',');
            }
            json::string(out, name);
            out.extend_from_slice(b":[{\"type\":");
            json::string(out, kind);
            out.extend_from_slice(b",\"help\":");
            json::string(out, help);
            out.extend_from_slice(b",\"unit\":\"\"}]");
        }
        out.push(b'}');
    }))
}

/// There are no rules here; those who have some ask for numbers.
pub(in super::super) async fn rules() -> Response {
    success(false, |out| out.extend_from_slice(b"{\"groups\":[]}"))
}

pub(in super::super) async fn alerts() -> Response {
    success(false, |out| out.extend_from_slice(b"{\"alerts\":[]}"))
}

/// A query in the form that people like to read.
pub(in super::super) async fn format_query(call: Call) -> Result<Response, ApiError> {
    let text = formatted(call.required("query")?)?;
    Ok(success(false, |out| json::string(out, &text)))
}

/// For clients that ask whether the data source is there before they ask anything else. Whether storage answers is for probes to ask.
pub(in super::super) async fn healthy() -> &'static str {
    "vt is healthy.\n"
}

pub(in super::super) async fn build_info() -> Response {
    success(false, |out| {
        out.extend_from_slice(b"{\"version\":");
        json::string(out, env!("CARGO_PKG_VERSION"));
        out.extend_from_slice(b",\"application\":\"vt\"}");
    })
}

pub(in super::super) async fn no_page() -> ApiError {
    ApiError::not_found("unsupported endpoint: see docs/query/span-metrics.md for the supported ones")
}
