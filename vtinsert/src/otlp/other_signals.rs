//! Rejects OTLP signals other than traces. By default, SDKs also send metrics and logs to the same endpoint, so the
//! response explains how to turn that off.

use crate::error::InsertError;
use axum::body::Body;
use axum::extract::Request;
use axum::http::{Response, StatusCode};
use common_base::rpc_status::{BodyFormat, RequestRejection};
use tonic::Code;

/// An OpenTelemetry signal type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OtlpSignal {
    Traces,
    Metrics,
    Logs,
    Profiles,
}

/// gRPC routes of the unsupported signals.
pub(super) const UNSUPPORTED_SERVICES: [&str; 2] = [
    "/opentelemetry.proto.collector.metrics.v1.MetricsService/{method}",
    "/opentelemetry.proto.collector.profiles.v1development.ProfilesService/{method}",
];

impl OtlpSignal {
    /// Detects the signal from the last segment of an OTLP/HTTP path. This handles `/v1/traces` as well as paths from
    /// exporters configured with extra segments or slashes, such as `/v1/traces/v1/metrics/`.
    pub(super) fn from_http_path(path: &str) -> Option<Self> {
        match path.trim_end_matches('/').rsplit('/').next()? {
            "traces" => Some(Self::Traces),
            "metrics" => Some(Self::Metrics),
            "logs" => Some(Self::Logs),
            "profiles" => Some(Self::Profiles),
            _ => None,
        }
    }

    /// Detects the signal from the gRPC service name.
    fn from_grpc_path(path: &str) -> Self {
        match path {
            _ if path.contains(".metrics.") => Self::Metrics,
            _ if path.contains(".profiles.") => Self::Profiles,
            _ => Self::Traces,
        }
    }

    /// Returns a rejection that explains why the signal is not accepted and how to stop sending it.
    pub(super) fn rejection(self) -> RequestRejection {
        let advice = match self {
            Self::Traces => "",
            Self::Metrics => ": set OTEL_METRICS_EXPORTER=none, or send metrics elsewhere",
            Self::Logs => return InsertError::UnsupportedLogs.to_rejection(),
            Self::Profiles => ": send profiles elsewhere",
        };
        let message = format!("vt stores traces only{advice}");
        RequestRejection::new(StatusCode::NOT_FOUND, Code::Unimplemented, message)
    }
}

/// Rejects calls to [`UNSUPPORTED_SERVICES`].
pub(super) async fn reject_unsupported_service(request: Request) -> Response<Body> {
    let signal = OtlpSignal::from_grpc_path(request.uri().path());
    signal
        .rejection()
        .to_response(BodyFormat::from_headers(request.headers()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::otlp::REQUIRED_PERMISSIONS;
    use common_server::access::{AccessRequirement, Permission, RoutePermissions};

    #[test]
    fn other_signals_require_only_insert_permission() {
        let permissions = RoutePermissions::new(REQUIRED_PERMISSIONS);
        for service in UNSUPPORTED_SERVICES {
            assert_eq!(
                permissions.for_path(service),
                AccessRequirement::Permission(Permission::Insert),
                "{service}"
            );
        }
    }

    #[test]
    fn signal_is_detected_from_the_last_path_segment() {
        for (path, signal) in [
            ("/v1/traces", Some(OtlpSignal::Traces)),
            ("/v1/traces/", Some(OtlpSignal::Traces)),
            ("/v1/traces/v1/traces", Some(OtlpSignal::Traces)),
            ("/v1/v1/traces", Some(OtlpSignal::Traces)),
            ("/v1/traces/v1/metrics", Some(OtlpSignal::Metrics)),
            ("/insert/opentelemetry/v1/logs", Some(OtlpSignal::Logs)),
            ("/v1development/profiles", Some(OtlpSignal::Profiles)),
            ("/v1/traces/1", None),
            ("/v1/", None),
            ("/", None),
        ] {
            assert_eq!(OtlpSignal::from_http_path(path), signal, "{path}");
        }
    }
}
