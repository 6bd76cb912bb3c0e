//! The table of vt's APIs: how to recognize a request for each, and which component and listener serve it.

use super::PeerAddr;
use crate::access::is_below;
use axum::extract::Request;
use axum::http::{Method, Uri};
use common_base::rpc_status::BodyFormat;
use common_model::ids::TenantId;
use std::net::SocketAddr;

/// The name of the listener of `--httpListenAddr`.
pub(crate) const MAIN_LISTENER: &str = "http";

/// The parts of a request that tell which API it is meant for, and who sent it.
pub(super) struct RequestSummary {
    pub method: Method,
    pub uri: Uri,
    pub format: BodyFormat,
    pub sender: Option<SocketAddr>,
    /// Known once the request has passed access control.
    pub tenant: Option<TenantId>,
}

/// An API, and where it is served.
pub(super) struct KnownApi {
    /// What its clients send, such as `Zipkin spans`.
    pub requests: &'static str,
    pub kind: ApiKind,
    /// The component that serves it in a cluster. `vtsingle` serves every API.
    pub component: &'static str,
    /// The listeners that serve it, with the recommended one first.
    pub listeners: &'static [KnownListener],
    /// The flag and the usual port, for processes in which none of these listeners is open.
    pub usual_port: &'static str,
    matches: fn(&RequestSummary) -> bool,
}

/// The purpose of an API's requests.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ApiKind {
    /// Exports spans. Holds the path for HTTP, if the protocol has one.
    Spans(Option<&'static str>),
    /// Exports a signal that vt does not store. Holds the advice for the sender.
    OtherSignal(&'static str),
    /// A query from a data source whose URL lacks the base path of its API.
    QueryWithoutBasePath,
    Read,
}

/// A listener's name in logs and metrics, and its flag.
pub(super) struct KnownListener {
    pub name: &'static str,
    pub flag: &'static str,
}

const MAIN: KnownListener = KnownListener::new(MAIN_LISTENER, "--httpListenAddr");
const OTLP: KnownListener = KnownListener::new("otlp-grpc", "--otlpGRPCListenAddr");
const ZIPKIN: KnownListener = KnownListener::new("zipkin", "--zipkin.listenAddr");
const JAEGER_HTTP: KnownListener = KnownListener::new("jaeger-http", "--jaeger.httpListenAddr");
const JAEGER_GRPC: KnownListener = KnownListener::new("jaeger-grpc", "--jaeger.grpcListenAddr");
const JAEGER_QUERY: KnownListener = KnownListener::new("jaeger-query", "--jaeger.listenAddr");
const SAMPLING: KnownListener = KnownListener::new("sampling", "--sampling.listenAddr");

const OTLP_SPANS: KnownApi = KnownApi {
    requests: "OTLP spans",
    kind: ApiKind::Spans(Some("/v1/traces")),
    component: "vtinsert",
    listeners: &[OTLP, MAIN],
    usual_port: "--httpListenAddr (10481) or --otlpGRPCListenAddr (4317, 4318)",
    matches: |request| {
        request.posts_to(&["/v1/traces", ".trace.v1.TraceService/Export"])
            // Jaeger's own clients send only Thrift to this path.
            || (request.posts_to(&["/api/traces"]) && request.format == BodyFormat::Protobuf)
    },
};

const QUERIES: KnownApi = KnownApi {
    requests: "queries",
    kind: ApiKind::Read,
    component: "vtselect",
    listeners: &[MAIN],
    usual_port: "--httpListenAddr (10471)",
    matches: |request| request.is_below(&["/select", "/jaeger", "/tempopb.StreamingQuerier"]),
};

/// The first match applies.
static KNOWN_APIS: [KnownApi; 14] = [
    OTLP_SPANS,
    KnownApi {
        requests: "OTLP metrics",
        kind: ApiKind::OtherSignal("vt stores traces only: set OTEL_METRICS_EXPORTER=none, or send metrics elsewhere"),
        matches: |request| request.posts_to(&["/v1/metrics", ".MetricsService/Export"]),
        ..OTLP_SPANS
    },
    KnownApi {
        requests: "OTLP logs",
        kind: ApiKind::OtherSignal("vt stores traces only: set OTEL_LOGS_EXPORTER=none, or send logs elsewhere"),
        matches: |request| request.posts_to(&["/v1/logs", ".LogsService/Export"]),
        ..OTLP_SPANS
    },
    KnownApi {
        requests: "OTLP profiles",
        kind: ApiKind::OtherSignal("vt stores traces only: send profiles elsewhere"),
        matches: |request| request.posts_to(&["/v1development/profiles", ".ProfilesService/Export"]),
        ..OTLP_SPANS
    },
    KnownApi {
        requests: "Zipkin spans",
        kind: ApiKind::Spans(None),
        component: "vtinsert",
        listeners: &[ZIPKIN],
        usual_port: "--zipkin.listenAddr=:9411",
        matches: |request| {
            request.posts_to(&["/zipkin.proto3.SpanService/Report"])
                || (request.posts_to(&["/spans"]) && request.path().contains("/api/"))
        },
    },
    KnownApi {
        requests: "Jaeger spans over HTTP",
        kind: ApiKind::Spans(Some("/api/traces")),
        component: "vtinsert",
        listeners: &[JAEGER_HTTP],
        usual_port: "--jaeger.httpListenAddr=:14268",
        matches: |request| request.posts_to(&["/api/traces"]),
    },
    KnownApi {
        requests: "Jaeger spans over gRPC",
        kind: ApiKind::Spans(None),
        component: "vtinsert",
        listeners: &[JAEGER_GRPC],
        usual_port: "--jaeger.grpcListenAddr=:14250",
        matches: |request| request.posts_to(&["/jaeger.api_v2.CollectorService/PostSpans"]),
    },
    // An exporter whose URL has no path, or an incomplete one.
    KnownApi {
        matches: |request| {
            request.method == Method::POST
                && (request.path() == "/" || request.is_below(&["/v1", "/insert"]))
                && request.path() != "/insert/import"
        },
        ..OTLP_SPANS
    },
    KnownApi {
        requests: "sampling requests over HTTP",
        kind: ApiKind::Read,
        component: "vtinsert",
        listeners: &[SAMPLING, JAEGER_HTTP],
        usual_port: "--sampling.listenAddr=:5778",
        matches: |request| request.is_below(&["/sampling", "/api/sampling"]),
    },
    KnownApi {
        requests: "sampling requests over gRPC",
        kind: ApiKind::Read,
        component: "vtinsert",
        listeners: &[JAEGER_GRPC],
        usual_port: "--jaeger.grpcListenAddr=:14250",
        matches: |request| request.is_below(&["/jaeger.api_v2.SamplingManager"]),
    },
    KnownApi {
        requests: "requests for the web UI",
        matches: |request| request.path() == "/" || request.is_below(&["/ui", "/select/vmui"]),
        ..QUERIES
    },
    KnownApi {
        kind: ApiKind::QueryWithoutBasePath,
        listeners: &[MAIN, JAEGER_QUERY],
        matches: |request| {
            let bases = query_base_paths(request.path());
            !bases.is_empty() && !request.is_below(&bases)
        },
        ..QUERIES
    },
    KnownApi {
        listeners: &[MAIN, JAEGER_QUERY],
        matches: |request| {
            let services = ["/jaeger.api_v2.QueryService/", "/jaeger.api_v3.", "/jaeger.storage.v2."];
            services.iter().any(|service| request.path().starts_with(service))
        },
        ..QUERIES
    },
    QUERIES,
];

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

impl KnownListener {
    const fn new(name: &'static str, flag: &'static str) -> Self {
        Self { name, flag }
    }
}

impl KnownApi {
    pub(super) fn receives_spans(&self) -> bool {
        matches!(self.kind, ApiKind::Spans(_))
    }
}

impl RequestSummary {
    pub(super) fn new(request: &Request) -> Self {
        Self {
            method: request.method().clone(),
            uri: request.uri().clone(),
            format: BodyFormat::from_headers(request.headers()),
            sender: PeerAddr::from_extensions(request.extensions()),
            tenant: None,
        }
    }

    pub(super) fn path(&self) -> &str {
        self.uri.path()
    }

    /// Returns the API that the request is meant for, if its method and path tell.
    pub(super) fn api(&self) -> Option<&'static KnownApi> {
        KNOWN_APIS.iter().find(|api| (api.matches)(self))
    }

    /// Like [`Self::api`], for a path without a route. Exporters use a configured URL as it is, with any path.
    pub(super) fn api_of_unknown_path(&self) -> Option<&'static KnownApi> {
        let is_protobuf_export =
            self.method == Method::POST && self.format == BodyFormat::Protobuf && !self.path().contains("/api/");
        let is_export = is_protobuf_export || self.posts_to(&["/traces"]);
        self.api().or(is_export.then_some(&OTLP_SPANS))
    }

    /// True for a POST request whose path has one of these endings.
    fn posts_to(&self, endings: &[&str]) -> bool {
        let path = self.path().trim_end_matches('/');
        self.method == Method::POST && endings.iter().any(|ending| path.ends_with(ending))
    }

    /// True if the path is one of `bases`, or below one.
    fn is_below(&self, bases: &[&str]) -> bool {
        bases.iter().any(|base| is_below(self.path(), base))
    }
}

/// Returns the base paths of the query APIs that have the part of `path` from `/api/` on.
pub(super) fn query_base_paths(path: &str) -> Vec<&'static str> {
    let api_path = path
        .find("/api/")
        .and_then(|start| path.get(start..))
        .unwrap_or_default();
    QUERY_APIS
        .iter()
        .filter(|(_, paths)| paths.iter().any(|known| api_path.starts_with(known)))
        .map(|(base, _)| *base)
        .collect()
}
