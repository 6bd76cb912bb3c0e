//! OpenTelemetry's protocol: OTLP/HTTP and OTLP/gRPC, JSON, the validation of spans, and events that come as logs.

pub(crate) mod grpc;
pub(crate) mod http;
pub(crate) mod logs;
mod other_signals;
pub(crate) mod response;
pub mod validate;

use common::access::{Need, Right};

/// What the receivers' paths need.
pub const REQUIRED_RIGHTS: &[(&str, Need)] = &[
    ("/insert", Need::Right(Right::Insert)),
    ("/insert/ready", Need::Health),
    ("/v1", Need::Right(Right::Insert)),
    // Refusals are counted by the paths that stand here.
    ("/v1/traces", Need::Right(Right::Insert)),
    ("/insert/opentelemetry/v1/traces", Need::Right(Right::Insert)),
    ("/v1development", Need::Right(Right::Insert)),
    ("/", Need::Right(Right::Insert)),
    (
        "/opentelemetry.proto.collector.trace.v1.TraceService",
        Need::Right(Right::Insert),
    ),
    (
        "/opentelemetry.proto.collector.trace.v1.TraceService/Export",
        Need::Right(Right::Insert),
    ),
    (
        "/opentelemetry.proto.collector.logs.v1.LogsService",
        Need::Right(Right::Insert),
    ),
    // Whoever may send spans is told that nothing else is taken.
    (
        "/opentelemetry.proto.collector.metrics.v1.MetricsService",
        Need::Right(Right::Insert),
    ),
    (
        "/opentelemetry.proto.collector.profiles.v1development.ProfilesService",
        Need::Right(Right::Insert),
    ),
    // The Collector's exporter otelarrow goes on with OTLP when it is told that there is no such service, and only then.
    (
        "/opentelemetry.proto.experimental.arrow.v1.ArrowTracesService",
        Need::Right(Right::Insert),
    ),
];

#[cfg(test)]
mod tests {
    use super::*;
    use common::access::Needs;

    #[test]
    fn who_may_send_spans_is_told_that_there_is_no_service_for_arrow() {
        let call = "/opentelemetry.proto.experimental.arrow.v1.ArrowTracesService/ArrowTraces";
        assert_eq!(Needs::of(REQUIRED_RIGHTS).at(call), Need::Right(Right::Insert));
    }
}
