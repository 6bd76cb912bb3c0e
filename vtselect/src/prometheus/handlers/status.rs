//! Endpoints that do not read spans.

use crate::prometheus::error::PromApiError;
use crate::prometheus::metric::{listed_metrics, split_histogram_suffix};
use crate::prometheus::metric_name::resolve_name;
use crate::prometheus::parser::prettify_query;
use crate::prometheus::request::PromApiRequest;
use crate::prometheus::response::success;
use axum::response::Response;
use std::collections::BTreeMap;
use vtselect_runner::http::json;

/// Returns the type and help text of all metrics, or of the requested one.
pub(in crate::prometheus) async fn metadata(request: PromApiRequest) -> Result<Response, PromApiError> {
    let requested = request.params.get("metric");
    let limit = request.limit()?;
    let mut metrics: BTreeMap<&str, (&str, &str)> = BTreeMap::new();
    if let Some(name) = requested {
        let resolved = resolve_name(name).or_else(|| resolve_name(&format!("{name}_bucket")));
        if let Some(resolved) = resolved
            && !resolved.is_ambiguous
            && split_histogram_suffix(name).1.is_empty()
        {
            metrics.insert(name, (resolved.metric.type_and_base_name().0, resolved.metric.help));
        }
    } else {
        for metric in listed_metrics() {
            let (kind, name) = metric.type_and_base_name();
            metrics.entry(name).or_insert((kind, metric.help));
        }
    }
    Ok(success(|out| {
        out.push(b'{');
        for (index, (name, (kind, help))) in metrics.into_iter().take(limit).enumerate() {
            if index > 0 {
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

/// Always returns an empty list: rules are evaluated by external tools that query this API.
pub(in crate::prometheus) async fn rules() -> Response {
    success(|out| out.extend_from_slice(b"{\"groups\":[]}"))
}

pub(in crate::prometheus) async fn alerts() -> Response {
    success(|out| out.extend_from_slice(b"{\"alerts\":[]}"))
}

/// Pretty-prints a query.
pub(in crate::prometheus) async fn format_query(request: PromApiRequest) -> Result<Response, PromApiError> {
    let text = prettify_query(request.required("query")?)?;
    Ok(success(|out| json::string(out, &text)))
}

/// For clients that check the data source before they send queries. It does not check storage, which is the job of the
/// probes.
pub(in crate::prometheus) async fn healthy() -> &'static str {
    "vt is healthy.\n"
}

pub(in crate::prometheus) async fn build_info() -> Response {
    success(|out| {
        out.extend_from_slice(b"{\"version\":");
        json::string(out, env!("CARGO_PKG_VERSION"));
        out.extend_from_slice(b",\"application\":\"vt\"}");
    })
}

pub(in crate::prometheus) async fn unsupported_endpoint() -> PromApiError {
    PromApiError::not_found("unsupported endpoint: see docs/query/span-metrics.md for the supported ones")
}
