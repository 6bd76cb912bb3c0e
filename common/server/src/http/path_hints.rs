//! Tells a client that uses the wrong port, path or component where to send its request. A hint is added only to a
//! rejection, and never changes its status.

use super::PathPrefix;
use super::known_apis::{ApiKind, KnownApi, MAIN_LISTENER, RequestSummary, query_base_paths};
use super::victoriatraces_routes;
use axum::http::StatusCode;
use common_base::rpc_status::BodyFormat;
use parking_lot::RwLock;
use std::sync::Arc;

/// The component that serves every API.
const SINGLE_NODE: &str = "vtsingle";

/// The open listeners of a process.
pub(crate) struct ListenerDirectory {
    component: &'static str,
    /// Applies only to the main listener.
    prefix: PathPrefix,
    /// The name and the port of each listener.
    ports: RwLock<Vec<(&'static str, u16)>>,
}

/// Builds the hints of one listener. Cheap to clone.
#[derive(Clone)]
pub(crate) struct PathHints {
    directory: Arc<ListenerDirectory>,
    listener: &'static str,
}

/// What the server knows about the path of a rejected request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PathMatch {
    OutsidePrefix,
    Unknown,
    Known,
}

/// Advice for the sender of a rejected request.
pub(super) struct PathHint {
    /// `None` if the request belongs to no known API.
    pub api: Option<&'static KnownApi>,
    pub text: String,
}

impl ListenerDirectory {
    pub(crate) fn new(component: &'static str, prefix: PathPrefix) -> Arc<Self> {
        Arc::new(Self {
            component,
            prefix,
            ports: RwLock::default(),
        })
    }

    pub(crate) fn add(&self, listener: &'static str, port: u16) {
        self.ports.write().push((listener, port));
    }

    pub(crate) fn hints_for(self: &Arc<Self>, listener: &'static str) -> PathHints {
        PathHints {
            directory: self.clone(),
            listener,
        }
    }

    fn has_role_of(&self, api: &KnownApi) -> bool {
        self.component == api.component || self.component == SINGLE_NODE
    }

    /// Describes the port that serves `api`. Also returns its listener, if this process has it.
    fn locate(&self, api: &KnownApi) -> (String, Option<&'static str>) {
        if !self.has_role_of(api) {
            let place = format!(
                "a {}, not a {}: see its {}",
                api.component, self.component, api.usual_port
            );
            return (place, None);
        }
        for listener in api.listeners {
            let open = self.ports.read();
            let ports = open.iter().filter(|(name, _)| *name == listener.name);
            let ports: Vec<String> = ports.map(|(_, port)| port.to_string()).collect();
            if !ports.is_empty() {
                let place = format!("port {} ({})", ports.join(" or "), listener.flag);
                return (place, Some(listener.name));
            }
        }
        let place = format!("their own port: start {} with {}", self.component, api.usual_port);
        (place, None)
    }
}

impl PathHints {
    /// Returns the hints of a server with only one listener, for all APIs.
    pub(super) fn standalone(prefix: PathPrefix) -> Self {
        ListenerDirectory::new(SINGLE_NODE, prefix).hints_for(MAIN_LISTENER)
    }

    /// Returns advice for a request that was rejected with `status`, if it was sent to the wrong place.
    pub(super) fn explain(&self, request: &RequestSummary, status: StatusCode, path: PathMatch) -> Option<PathHint> {
        // Other statuses, as for overload or a quota, show that the request has reached a receiver that understands it.
        if !matches!(status.as_u16(), 400 | 401 | 403..=405 | 415) {
            return None;
        }
        let api = match path {
            PathMatch::Known => request.api(),
            PathMatch::Unknown | PathMatch::OutsidePrefix => request.api_of_unknown_path(),
        };
        if path == PathMatch::Unknown
            && let Some(advice) = victoriatraces_routes::replacement(request.path())
        {
            return Some(PathHint {
                api,
                text: advice.to_owned(),
            });
        }
        let mut sentences = Vec::new();
        let mut listener = Some(self.listener);
        if let Some(api) = api {
            let is_served_here = self.serves(api);
            // For a query, 404 can also mean that a trace does not exist.
            let is_export = matches!(api.kind, ApiKind::Spans(_) | ApiKind::OtherSignal(_));
            let is_wrong_path = path != PathMatch::Known || (is_export && status == StatusCode::NOT_FOUND);
            if is_served_here && !is_wrong_path {
                return None;
            }
            if let ApiKind::OtherSignal(advice) = api.kind {
                return Some(PathHint {
                    api: Some(api),
                    text: advice.to_owned(),
                });
            }
            if !is_served_here {
                let (place, right_listener) = self.directory.locate(api);
                listener = right_listener;
                sentences.push(format!("Send {} to {place}", api.requests));
            }
        }
        let prefix = match listener {
            Some(MAIN_LISTENER) if request.format != BodyFormat::Grpc => self.directory.prefix.to_string(),
            _ => String::new(),
        };
        sentences.extend(api.and_then(|api| path_advice(api, request, &prefix)));
        if !prefix.is_empty() && (path == PathMatch::OutsidePrefix || self.listener != MAIN_LISTENER) {
            sentences.push(format!("Paths must start with {prefix} (--http.pathPrefix)"));
        }
        (!sentences.is_empty()).then(|| PathHint {
            api,
            text: sentences.join(". "),
        })
    }

    fn serves(&self, api: &KnownApi) -> bool {
        self.directory.has_role_of(api) && api.listeners.iter().any(|listener| listener.name == self.listener)
    }
}

/// Names the right path for `api`, below `prefix`.
fn path_advice(api: &KnownApi, request: &RequestSummary, prefix: &str) -> Option<String> {
    match api.kind {
        ApiKind::Spans(Some(path)) if request.format != BodyFormat::Grpc => {
            Some(format!("The path for {} is {prefix}{path}", api.requests))
        }
        ApiKind::QueryWithoutBasePath => Some(format!(
            "The URL of a data source must name a vtselect or vtsingle, and end with {}",
            query_base_paths(request.path()).join(" or ")
        )),
        ApiKind::Spans(_) | ApiKind::OtherSignal(_) | ApiKind::Read => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use PathMatch::{Known, OutsidePrefix, Unknown};
    use axum::body::Body;
    use axum::http::Request;

    const OTLP_CALL: &str = "POST /opentelemetry.proto.collector.trace.v1.TraceService/Export application/grpc";

    /// `request` is a method, a path, and optionally a content type.
    fn hint(hints: &PathHints, request: &str, status: u16, path: PathMatch) -> String {
        let mut words = request.split(' ');
        let request = Request::builder()
            .method(words.next().unwrap())
            .uri(words.next().unwrap())
            .header("content-type", words.next().unwrap_or_default());
        let request = RequestSummary::new(&request.body(Body::empty()).unwrap());
        let hint = hints.explain(&request, StatusCode::from_u16(status).unwrap(), path);
        hint.map(|hint| hint.text).unwrap_or_default()
    }

    fn single_node(prefix: &str) -> Arc<ListenerDirectory> {
        let directory = ListenerDirectory::new(SINGLE_NODE, prefix.parse().unwrap());
        for (listener, port) in [("http", 1), ("otlp-grpc", 2), ("otlp-grpc", 3), ("zipkin", 4)] {
            directory.add(listener, port);
        }
        directory
    }

    #[test]
    fn wrong_ports_get_the_open_port_or_the_flag() {
        let directory = single_node("");
        for (listener, request, status, path, expected) in [
            (
                "http",
                "POST /api/v2/spans",
                404,
                Unknown,
                "port 4 (--zipkin.listenAddr)",
            ),
            (
                "otlp-grpc",
                "POST /api/traces",
                404,
                Unknown,
                "with --jaeger.httpListenAddr",
            ),
            ("otlp-grpc", "POST /api/v1/spans", 403, Unknown, "port 4"),
            ("otlp-grpc", "GET /", 401, Known, "web UI to port 1 (--httpListenAddr)"),
            (
                "otlp-grpc",
                "GET /select/logsql/query",
                404,
                Unknown,
                "queries to port 1",
            ),
            ("otlp-grpc", "GET /sampling", 404, Unknown, "--sampling.listenAddr"),
            ("zipkin", "POST /v1/traces", 400, Known, "port 2 or 3"),
            ("zipkin", "GET /api/v2/services", 405, Known, "/select/zipkin"),
            ("zipkin", "POST /v1/metrics", 400, Known, "OTEL_METRICS_EXPORTER=none"),
            ("jaeger-grpc", OTLP_CALL, 404, Unknown, "--otlpGRPCListenAddr"),
            (
                "jaeger-http",
                "POST /api/traces application/x-protobuf",
                400,
                Known,
                "/v1/traces",
            ),
            (
                "jaeger-query",
                "GET /select/jaeger/api/services",
                404,
                Unknown,
                "port 1",
            ),
        ] {
            let hint = hint(&directory.hints_for(listener), request, status, path);
            assert!(hint.contains(expected), "{listener} {request}: {hint}");
        }
    }

    #[test]
    fn wrong_components_get_the_right_one() {
        for (component, request, expected) in [
            ("vtselect", "POST /v1/traces", "to a vtinsert, not a vtselect"),
            ("vtselect", "POST /", "to a vtinsert"),
            ("vtstorage", OTLP_CALL, "to a vtinsert, not a vtstorage"),
            ("vtstorage", "POST /api/v2/spans", "--zipkin.listenAddr"),
            ("vtinsert", "GET /ui/", "to a vtselect"),
            ("vtinsert", "POST /tempopb.StreamingQuerier/Search", "to a vtselect"),
        ] {
            let hints = ListenerDirectory::new(component, PathPrefix::default()).hints_for(MAIN_LISTENER);
            let hint = hint(&hints, request, 404, Unknown);
            assert!(hint.contains(expected), "{component} {request}: {hint}");
        }
    }

    #[test]
    fn routes_of_victoriatraces_get_their_replacement_on_every_component() {
        for component in [SINGLE_NODE, "vtstorage", "vtinsert", "vtselect"] {
            let hints = ListenerDirectory::new(component, PathPrefix::default()).hints_for(MAIN_LISTENER);
            for (request, expected) in [
                ("POST /delete/run_task", "vtctl erase"),
                ("GET /delete/active_tasks", "vtctl erase"),
                ("POST /internal/delete/stop_task", "vtctl erase"),
                ("POST /internal/partition/snapshot/delete_stale", "vtctl snapshot"),
                ("POST /internal/partition/list", "vtctl usage"),
                ("POST /internal/partition/detach", "vtctl export"),
                ("POST /internal/force_merge", "each vtstorage"),
                ("POST /internal/log_new_streams", "vtctl usage"),
                ("POST /internal/insert", "OTLP"),
                ("POST /insert/multitenant/native", "vtagent"),
                ("POST /internal/select/query", "/select/logsql"),
                ("GET /insert/ready", "/-/ready"),
                ("GET /select/vmalert/api/v1/rules", "vmalert itself"),
                ("GET /debug/pprof/heap", "/metrics"),
            ] {
                // Access control rejects an unknown path before the router sees it.
                for status in [401, 403, 404] {
                    let hint = hint(&hints, request, status, Unknown);
                    assert!(hint.contains(expected), "{component} {request}: {hint}");
                }
            }
            assert_eq!(hint(&hints, "POST /internal/force_merge", 403, Known), "");
        }
    }

    #[test]
    fn only_the_main_listener_has_the_path_prefix() {
        let directory = single_node("/vt");
        for (listener, request, path, ending) in [
            ("http", "GET /health", OutsidePrefix, "/vt (--http.pathPrefix)"),
            ("http", "POST /v1/traces", OutsidePrefix, "/vt (--http.pathPrefix)"),
            ("http", "POST /otlp application/x-protobuf", Unknown, "is /vt/v1/traces"),
            ("otlp-grpc", "POST /vt/v1/traces", Unknown, "is /v1/traces"),
            ("otlp-grpc", "GET /ui/", Unknown, "/vt (--http.pathPrefix)"),
        ] {
            let hint = hint(&directory.hints_for(listener), request, 404, path);
            assert!(hint.ends_with(ending), "{listener} {request}: {hint}");
        }
    }

    #[test]
    fn other_rejections_get_no_hint() {
        let directory = single_node("/vt");
        for (listener, request, status, path) in [
            ("http", "POST /v1/traces", 401, Known),
            ("http", "POST /v1/logs", 400, Known),
            ("http", "POST /select/erase/spans", 403, Known),
            ("http", "GET /select/jaeger/api/traces/1", 404, Known),
            ("http", "GET /no/such/path", 404, Unknown),
            ("jaeger-query", "GET /api/traces/1", 404, Known),
            ("zipkin", "POST /api/v2/spans", 400, Known),
            ("zipkin", "POST /", 429, Known),
            ("otlp-grpc", "GET /no/such/path", 404, Unknown),
        ] {
            let hint = hint(&directory.hints_for(listener), request, status, path);
            assert_eq!(hint, "", "{listener} {request}");
        }
    }
}
