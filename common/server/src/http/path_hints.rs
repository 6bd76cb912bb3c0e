//! Explains an unknown path that belongs to one of vt's APIs, as when the URL of a data source lacks its prefix.

/// The base path of each query API, and the paths below it that clients request.
const QUERY_APIS: [(&str, &[&str]); 4] = [
    (
        "/select/jaeger",
        &[
            "/api/traces",
            "/api/services",
            "/api/operations",
            "/api/dependencies",
            "/api/metrics",
            "/api/v3",
        ],
    ),
    (
        "/select/tempo",
        &[
            "/api/traces",
            "/api/echo",
            "/api/search",
            "/api/status",
            "/api/metrics",
            "/api/v2/traces",
            "/api/v2/search",
        ],
    ),
    (
        "/select/prometheus",
        &[
            "/api/v1/query",
            "/api/v1/label",
            "/api/v1/series",
            "/api/v1/metadata",
            "/api/v1/status",
        ],
    ),
    (
        "/select/zipkin",
        &["/api/v2/services", "/api/v2/trace", "/api/v2/dependencies"],
    ),
];

/// The endings of the paths to which exporters send spans.
const EXPORT_PATHS: [&str; 5] = [
    "/v1/traces",
    "/api/traces",
    "/spans",
    "TraceService/Export",
    "/PostSpans",
];

/// True if a `POST` to this path is an attempt to send spans.
pub(super) fn is_export_path(path: &str) -> bool {
    EXPORT_PATHS.iter().any(|ending| path.ends_with(ending))
}

/// Returns a suffix for the error message that names the base paths under which `path` exists, or an empty string.
pub(super) fn data_source_hint(path: &str) -> String {
    let api_path = path
        .find("/api/")
        .and_then(|start| path.get(start..))
        .unwrap_or_default();
    let bases: Vec<&str> = QUERY_APIS
        .iter()
        .filter(|(_, paths)| paths.iter().any(|known| api_path.starts_with(known)))
        .map(|(base, _)| *base)
        .collect();
    if bases.is_empty() {
        return String::new();
    }
    format!(
        ". The URL of a data source must name a vtselect or vtsingle, and end with {}",
        bases.join(" or ")
    )
}
