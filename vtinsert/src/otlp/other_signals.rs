//! What SDKs send besides traces, as long as nobody tells them not to: metrics and logs, by default to the same place. The
//! answer says what to do about it.

use crate::error::InsertError;
use axum::body::Body;
use axum::extract::Request;
use axum::http::{Response, StatusCode};
use common::rpc_status::{Refused, Spoken};
use tonic::Code;

/// What an exporter sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Signal {
    Traces,
    Metrics,
    Logs,
    Profiles,
}

/// The gRPC services of the other signals.
pub(super) const SERVICES: [&str; 2] = [
    "/opentelemetry.proto.collector.metrics.v1.MetricsService/{method}",
    "/opentelemetry.proto.collector.profiles.v1development.ProfilesService/{method}",
];

impl Signal {
    /// By the end of a path of OTLP/HTTP: `/v1/traces`, and whatever an exporter makes of it that was given too much of a
    /// path or too many slashes, such as `/v1/traces/v1/metrics/`.
    pub(super) fn at(path: &str) -> Option<Self> {
        match path.trim_end_matches('/').rsplit('/').next()? {
            "traces" => Some(Self::Traces),
            "metrics" => Some(Self::Metrics),
            "logs" => Some(Self::Logs),
            "profiles" => Some(Self::Profiles),
            _ => None,
        }
    }

    /// By the name of its gRPC service.
    fn of_service(path: &str) -> Self {
        match path {
            _ if path.contains(".metrics.") => Self::Metrics,
            _ if path.contains(".profiles.") => Self::Profiles,
            _ => Self::Traces,
        }
    }

    /// Why it is not taken, and how to have it sent no more.
    pub(super) fn refused(self) -> Refused {
        let advice = match self {
            Self::Traces => "",
            Self::Metrics => ": set OTEL_METRICS_EXPORTER=none, or send metrics elsewhere",
            Self::Logs => return InsertError::OtherLogs.refused(),
            Self::Profiles => ": send profiles elsewhere",
        };
        let message = format!("vt stores traces only{advice}");
        Refused::new(StatusCode::NOT_FOUND, Code::Unimplemented, message)
    }
}

/// Answers calls of [`SERVICES`].
pub(super) async fn refuse_call(request: Request) -> Response<Body> {
    let signal = Signal::of_service(request.uri().path());
    signal.refused().answer(Spoken::of(request.headers()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::otlp::REQUIRED_RIGHTS;
    use common::access::{Need, Needs, Right};

    #[test]
    fn who_may_send_spans_is_told_what_to_do_with_other_signals() {
        let needs = Needs::of(REQUIRED_RIGHTS);
        for service in SERVICES {
            assert_eq!(needs.at(service), Need::Right(Right::Insert), "{service}");
        }
    }

    #[test]
    fn signals_are_known_by_the_end_of_their_paths() {
        for (path, signal) in [
            ("/v1/traces", Some(Signal::Traces)),
            ("/v1/traces/", Some(Signal::Traces)),
            ("/v1/traces/v1/traces", Some(Signal::Traces)),
            ("/v1/v1/traces", Some(Signal::Traces)),
            ("/v1/traces/v1/metrics", Some(Signal::Metrics)),
            ("/insert/opentelemetry/v1/logs", Some(Signal::Logs)),
            ("/v1development/profiles", Some(Signal::Profiles)),
            ("/v1/traces/1", None),
            ("/v1/", None),
            ("/", None),
        ] {
            assert_eq!(Signal::at(path), signal, "{path}");
        }
    }
}
