//! Names and attributes of the generated spans, following the OpenTelemetry semantic conventions.

use super::topology::{Service, ServiceInterface, TOPOLOGY};
use crate::load::{Random, attribute};
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::span::{Event, SpanKind};
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{Span, Status};

const USER_AGENTS: &[&str] = &[
    "Mozilla/5.0 (Windows NT 10.0; Win64; x64; rv:143.0) Gecko/20100101 Firefox/143.0",
    "Mozilla/5.0 (Macintosh; Intel Mac OS X 10_15_7) AppleWebKit/605.1.15 (KHTML, like Gecko) Version/26.0 Safari/605.1.15",
    "Mozilla/5.0 (Linux; Android 15) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Mobile Safari/537.36",
    "shop-app/7.4.1",
];
const ERRORS: &[(&str, &str)] = &[
    ("TimeoutError", "no answer within 250 ms"),
    (
        "ConnectionRefusedError",
        "connect to 10.8.0.14:5432: connection refused",
    ),
    ("ConflictError", "another request changed the cart"),
];

/// A simulated request to a service.
#[derive(Debug)]
pub(super) struct ServiceRequest {
    /// Index of the service in `TOPOLOGY`.
    pub(super) service: usize,
    pub(super) operation: &'static str,
    /// Id of the product, order or user that the request concerns.
    pub(super) entity_id: u64,
}

impl ServiceRequest {
    pub(super) fn service(&self) -> &'static Service {
        &TOPOLOGY[self.service]
    }

    /// Builds the server span, without ids and timestamps.
    pub(super) fn server_span(&self, succeeded: bool, user: &str, random: &mut Random) -> Span {
        let (name, kind) = match self.service().interface {
            ServiceInterface::Http | ServiceInterface::Grpc => (self.operation.into(), SpanKind::Server),
            ServiceInterface::Kafka => (format!("process {}", self.operation), SpanKind::Consumer),
        };
        let mut attributes = self.attributes(succeeded);
        if self.service().interface == ServiceInterface::Http {
            attributes.extend([
                text("http.route", self.parts().1),
                text("url.path", self.path()),
                text("url.scheme", "http"),
                text("user_agent.original", random.one_of(USER_AGENTS)),
                int("http.response.body.size", 20 + random.below(40_000)),
            ]);
        }
        attributes.extend([
            text(
                "client.address",
                format!("10.8.{}.{}", random.below(16), random.below(250)),
            ),
            int("client.port", 1_024 + random.below(64_000)),
            text("enduser.id", user),
        ]);
        span(name, kind, attributes, succeeded)
    }

    /// Builds the caller's span.
    pub(super) fn client_span(&self, succeeded: bool) -> Span {
        let host = format!("{}.shop.svc.cluster.local", self.service().name);
        let mut attributes = self.attributes(succeeded);
        let (name, kind) = match self.service().interface {
            ServiceInterface::Http => {
                let url = format!("http://{host}:8080{}?locale=en", self.path());
                attributes.push(text("url.full", url));
                (self.parts().0.into(), SpanKind::Client)
            }
            ServiceInterface::Grpc => (self.operation.into(), SpanKind::Client),
            ServiceInterface::Kafka => (format!("send {}", self.operation), SpanKind::Producer),
        };
        attributes.extend([
            text("server.address", host),
            int("server.port", 8_080),
            text(
                "network.peer.address",
                format!("10.8.{}.{}", self.service, self.entity_id % 4),
            ),
        ]);
        span(name, kind, attributes, succeeded)
    }

    /// Returns the attributes that the client span and the server span share.
    fn attributes(&self, succeeded: bool) -> Vec<KeyValue> {
        let (first, second) = self.parts();
        match self.service().interface {
            ServiceInterface::Http => vec![
                text("http.request.method", first),
                int("http.response.status_code", if succeeded { 200 } else { 500 }),
                text("network.protocol.version", "1.1"),
            ],
            ServiceInterface::Grpc => vec![
                text("rpc.system", "grpc"),
                text("rpc.service", first),
                text("rpc.method", second),
                int("rpc.grpc.status_code", if succeeded { 0 } else { 13 }),
            ],
            ServiceInterface::Kafka => vec![
                text("messaging.system", "kafka"),
                text("messaging.destination.name", first),
                text("messaging.destination.partition.id", (self.entity_id % 24).to_string()),
                text("messaging.kafka.message.key", self.entity_id.to_string()),
            ],
        }
    }

    /// Splits the operation into method and route (HTTP), or service and method (gRPC).
    fn parts(&self) -> (&'static str, &'static str) {
        let separator = if self.service().interface == ServiceInterface::Http {
            ' '
        } else {
            '/'
        };
        self.operation.split_once(separator).unwrap_or((self.operation, ""))
    }

    fn path(&self) -> String {
        self.parts().1.replace("{id}", &self.entity_id.to_string())
    }
}

/// Builds the span of a database query, without ids and timestamps.
pub(super) fn query_span(service: &Service, statement: &str, random: &mut Random) -> Span {
    let operation = statement.split(' ').next().unwrap_or_default();
    let attributes = vec![
        text("db.system.name", "postgresql"),
        text("db.namespace", service.name),
        text("db.operation.name", operation),
        text("db.query.text", statement),
        text(
            "server.address",
            format!("postgres-{}.shop.internal", service.name.len() % 3),
        ),
        int("server.port", 5_432),
        int("db.response.returned_rows", random.below(50)),
    ];
    span(
        format!("{operation} {}", service.name),
        SpanKind::Client,
        attributes,
        true,
    )
}

fn span(name: String, kind: SpanKind, attributes: Vec<KeyValue>, succeeded: bool) -> Span {
    let code = if succeeded {
        StatusCode::Unset
    } else {
        StatusCode::Error
    };
    Span {
        name,
        kind: kind as i32,
        attributes,
        status: Some(Status {
            code: code as i32,
            ..Status::default()
        }),
        ..Span::default()
    }
}

/// Returns the attributes of the thread that executes a span.
pub(super) fn thread_attributes(number: u64) -> [KeyValue; 2] {
    [
        int("thread.id", number),
        text("thread.name", format!("worker-{number}")),
    ]
}

/// Returns two attributes with distinct keys from a set of `keys` keys, or fewer if the set is smaller.
pub(super) fn custom_attributes(keys: u64, random: &mut Random) -> Vec<KeyValue> {
    if keys == 0 {
        return Vec::new();
    }
    let first = random.below(keys);
    let attribute = |offset: u64| {
        let key = format!("app.field_{}", (first + offset) % keys);
        text(&key, format!("value-{}", random.below(100)))
    };
    (0..keys.min(2)).map(attribute).collect()
}

/// Returns the resource attributes of one pod of a service.
pub(super) fn resource_attributes(service: &Service, pod: u64) -> Vec<KeyValue> {
    let name = service.name;
    vec![
        text("service.name", name),
        text("service.namespace", "shop"),
        text("service.version", format!("1.{}.2", name.len())),
        text("deployment.environment.name", "load"),
        text("k8s.deployment.name", name),
        text("k8s.pod.name", format!("{name}-6c9f7d5b8-{pod:05x}")),
        text("k8s.node.name", format!("node-{}", name.len() as u64 + pod)),
        text("telemetry.sdk.name", "opentelemetry"),
        text("telemetry.sdk.language", service.language),
        text("telemetry.sdk.version", "1.38.0"),
    ]
}

/// Builds the exception event that a service records when it fails.
pub(super) fn exception(service: &Service, time: u64, random: &mut Random) -> Event {
    let (kind, message) = random.one_of(ERRORS);
    let calls = (1..=12).map(|n| format!("\n    at {}.handlers.step{n} (handlers:{})", service.name, 31 * n));
    let stack = calls.collect::<String>();
    Event {
        time_unix_nano: time,
        name: "exception".into(),
        attributes: vec![
            text("exception.type", kind),
            text("exception.message", message),
            text("exception.stacktrace", format!("{kind}: {message}{stack}")),
        ],
        ..Event::default()
    }
}

fn text(key: &str, value: impl Into<String>) -> KeyValue {
    attribute(key, Value::StringValue(value.into()))
}

fn int(key: &str, value: u64) -> KeyValue {
    attribute(key, Value::IntValue(value as i64))
}
