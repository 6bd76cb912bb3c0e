//! OTLP/HTTP (opentelemetry.io/docs/specs/otlp, "OTLP/HTTP"): requests into deliveries, outcomes into responses.

use super::other_signals::{SERVICES, Signal, refuse_call};
use super::response;
use crate::decompress::ACCEPTED;
use crate::delivery::Format;
use crate::error::InsertError;
use crate::metrics::{PathMetrics, ProtocolMetrics};
use crate::receiver::Receiver;
use crate::report::Report;
use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{ACCEPT_ENCODING, ALLOW, CONTENT_TYPE, HeaderMap, HeaderValue, ORIGIN};
use axum::http::{Method, Response, StatusCode, request};
use axum::routing::any;
use common::ids::TenantId;
use common::rpc_status::{Refused, Spoken};
use common::tenancy::tenant_of;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::Code;

/// Where spans are taken: VictoriaTraces' path and the one that OTLP exporters add to a base URL.
const PATHS: [&str; 2] = ["/insert/opentelemetry/v1/traces", "/v1/traces"];

/// The same for `gen_ai.*` events that are sent as logs.
const LOG_PATHS: [&str; 2] = ["/insert/opentelemetry/v1/logs", "/v1/logs"];

/// Below them are the paths of exporters that were given a base URL with too much in it, or whose URL has no path.
const ODD_PATHS: [&str; 4] = ["/insert/{*odd}", "/v1/{*odd}", "/v1development/profiles", "/"];

const PROTOBUF: &str = "application/x-protobuf";
const JSON: &str = "application/json";

/// What those who ask whether spans are taken are told, as by VictoriaTraces.
const READY: &str = "{\"status\":\"ok\"}";

/// One path with what is counted about it.
struct Endpoint {
    receiver: Arc<Receiver>,
    path: &'static str,
    /// What bodies in protobuf and in JSON are read as
    formats: [Format; 2],
    metrics: PathMetrics,
    protobuf: ProtocolMetrics,
    json: ProtocolMetrics,
}

pub(crate) fn router(receiver: &Arc<Receiver>) -> Router {
    let ready = any(([(CONTENT_TYPE, JSON)], READY));
    let mut router = Router::new().route("/insert/ready", ready);
    for service in SERVICES {
        router = router.route(service, any(refuse_call));
    }
    let traces = PATHS.map(|path| {
        let kinds = [
            "opentelemetry_traces_otlphttp_protobuf",
            "opentelemetry_traces_otlphttp_json",
        ];
        Endpoint::new(receiver, path, [Format::Protobuf, Format::Json], kinds)
    });
    let logs = LOG_PATHS.map(|path| {
        let kinds = [
            "opentelemetry_logs_otlphttp_protobuf",
            "opentelemetry_logs_otlphttp_json",
        ];
        Endpoint::new(receiver, path, [Format::LogsProtobuf, Format::LogsJson], kinds)
    });
    let ([insert, short], [insert_logs, short_logs]) = (traces, logs);
    let (insert, short) = (Arc::new([insert, insert_logs]), Arc::new([short, short_logs]));
    for path in PATHS.into_iter().chain(ODD_PATHS) {
        let endpoint = match path.starts_with("/insert") {
            true => insert.clone(),
            false => short.clone(),
        };
        router = router.route(path, any(answer).with_state(endpoint));
    }
    router
}

async fn answer(State(endpoints): State<Arc<[Endpoint; 2]>>, request: Request) -> Response<Body> {
    let [endpoint, logs] = &*endpoints;
    let (path, spoken) = (request.uri().path(), Spoken::of(request.headers()));
    let is_post = request.method() == Method::POST;
    match Signal::at(path) {
        Some(Signal::Traces) if is_post => endpoint.export(request, spoken).await,
        Some(Signal::Traces) => not_post(&request, spoken),
        Some(Signal::Logs) if is_post && matches!(spoken, Spoken::Protobuf | Spoken::Json) => {
            logs.export(request, spoken).await
        }
        Some(other) => other.refused().answer(spoken),
        // An exporter whose URL is taken as it is, and has no path.
        None if path == "/" && is_post && spoken != Spoken::Text => endpoint.export(request, spoken).await,
        None => endpoint.misdirected(&request, spoken),
    }
}

impl Endpoint {
    /// `kinds` are the labels `type` of the `formats`.
    fn new(receiver: &Arc<Receiver>, path: &'static str, formats: [Format; 2], kinds: [&'static str; 2]) -> Self {
        let [protobuf, json] = kinds;
        Self {
            receiver: receiver.clone(),
            path,
            formats,
            metrics: PathMetrics::new(path),
            protobuf: ProtocolMetrics::new(path, protobuf, "protobuf"),
            json: ProtocolMetrics::new(path, json, "json"),
        }
    }

    /// Refuses what was sent to a wrong path. SDKs rarely say so, and drop the spans.
    fn misdirected(&self, request: &Request, spoken: Spoken) -> Response<Body> {
        let path = request.uri().path();
        let refused = unknown(path);
        if request.method() == Method::POST {
            let counts = if spoken == Spoken::Json {
                &self.json
            } else {
                &self.protobuf
            };
            counts.request();
            self.metrics.answered(Duration::ZERO, true);
            self.receiver.log_misdirected(request.extensions(), path, &refused);
        }
        refused.answer(spoken)
    }

    async fn export(&self, request: Request, spoken: Spoken) -> Response<Body> {
        let started = Instant::now();
        let (head, body) = request.into_parts();
        let [protobuf, json] = self.formats;
        let format = match spoken {
            Spoken::Protobuf => Ok(protobuf),
            Spoken::Json => Ok(json),
            _ => Err(unsupported(&head.headers)),
        };
        let outcome = match format {
            Ok(format) => self.take(format, &head, pin!(body)).await,
            Err(error) => Err(error),
        };
        self.metrics
            .answered(started.elapsed(), outcome.as_ref().is_err_and(InsertError::is_loss));
        match outcome {
            Ok(report) => success(spoken, &report),
            Err(error) => {
                self.receiver.log(&head.extensions, self.path, &error);
                failure(spoken, &error)
            }
        }
    }

    async fn take(&self, format: Format, head: &request::Parts, body: Pin<&mut Body>) -> Result<Report, InsertError> {
        let counts = match format {
            Format::Protobuf | Format::LogsProtobuf => &self.protobuf,
            _ => &self.json,
        };
        if names_other_tenant(head.uri.path(), &head.headers) {
            let why = "set the tenant with the headers AccountID and ProjectID, not in the path";
            return Err(InsertError::BadRequest(why.to_owned()));
        }
        self.receiver.take(format, head, body, counts).await
    }
}

/// Whether a path has the number of a tenant, as in clusters of VictoriaMetrics, and the headers name another one.
fn names_other_tenant(path: &str, headers: &HeaderMap) -> bool {
    let asked = path.split('/').find_map(|part| part.parse::<TenantId>().ok());
    asked.is_some_and(|asked| tenant_of(headers) != Ok(asked))
}

fn not_post(request: &Request, spoken: Spoken) -> Response<Body> {
    let (method, path) = (request.method(), request.uri().path());
    // By this a browser asks for a page of another site.
    let hint = match *method == Method::OPTIONS && request.headers().contains_key(ORIGIN) {
        true => ": to accept spans from a web page, add its origin to --http.corsOrigins",
        false => "",
    };
    let message = format!("method {method} is not allowed for {path}{hint}");
    let refused = Refused::new(StatusCode::METHOD_NOT_ALLOWED, Code::Unimplemented, message);
    let mut response = refused.answer(spoken);
    response.headers_mut().insert(ALLOW, HeaderValue::from_static("POST"));
    response
}

fn unknown(path: &str) -> Refused {
    let message = format!("unsupported path: {path}");
    Refused::new(StatusCode::NOT_FOUND, Code::Unimplemented, message)
}

fn unsupported(headers: &HeaderMap) -> InsertError {
    let got = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes).unwrap_or_default();
    let got = String::from_utf8_lossy(got.get(..80).unwrap_or(got));
    InsertError::Unsupported(format!(
        "unsupported content type {got:?}: expected {PROTOBUF} or {JSON}"
    ))
}

fn success(spoken: Spoken, report: &Report) -> Response<Body> {
    let (content_type, body) = match spoken {
        Spoken::Protobuf => (PROTOBUF, response::protobuf(report).into()),
        _ => (JSON, response::json(report).into()),
    };
    let mut response = Response::new(body);
    let content_type = HeaderValue::from_static(content_type);
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    response
}

fn failure(spoken: Spoken, error: &InsertError) -> Response<Body> {
    let refused = error.refused();
    // A client that sends an unknown type reads JSON sooner than protobuf.
    let spoken = match spoken {
        Spoken::Protobuf => Spoken::Protobuf,
        _ => Spoken::Json,
    };
    let mut response = refused.answer(spoken);
    if refused.http == StatusCode::UNSUPPORTED_MEDIA_TYPE {
        let accepted = HeaderValue::from_static(ACCEPTED);
        response.headers_mut().insert(ACCEPT_ENCODING, accepted);
    }
    response
}
