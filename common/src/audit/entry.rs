//! One line of the log, and its form. What the Elastic Common Schema has no name for stands under `vt`.

use crate::date::Date;
use crate::time::{NANOS_PER_DAY, UnixNanos};
use axum::http::StatusCode;
use serde_json::{Map, Value, json};
use std::net::IpAddr;

const ECS_VERSION: &str = "9.0.0";
/// Characters of a text that a client can choose.
const LONGEST: usize = 512;

/// What happened.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Action {
    SignIn,
    SignOut,
    Refused,
    /// By its name, such as `snapshot-delete`
    Order(String),
    /// Work that does no harm, and that anybody may ask for where there are no users
    Upkeep(String),
    /// Stands for lines of too many kinds to tell them apart
    LeftOut,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Outcome {
    Success,
    Failure,
    Unknown,
}

/// What is kept of a request.
#[derive(Clone, Debug)]
pub(super) struct RequestHead {
    pub(super) method: String,
    pub(super) path: String,
    pub(super) user_agent: Option<String>,
    pub(super) peer: Option<IpAddr>,
    /// Whom a trusted proxy names
    pub(super) client: Option<IpAddr>,
}

#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) at: UnixNanos,
    pub(super) action: Action,
    pub(super) outcome: Outcome,
    pub(super) reason: Option<String>,
    pub(super) user: Option<String>,
    pub(super) request: Option<RequestHead>,
    pub(super) status: Option<StatusCode>,
    pub(super) details: Map<String, Value>,
}

/// The process that writes.
pub(super) struct Origin {
    host: Option<String>,
    program: Option<String>,
}

impl Origin {
    pub(super) fn of_this_process() -> Self {
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").ok();
        let program = std::env::current_exe().ok();
        Self {
            host: host.map(|name| name.trim().to_owned()),
            program: program.and_then(|path| Some(path.file_name()?.to_string_lossy().into_owned())),
        }
    }
}

impl Action {
    /// `event.action`, and the `event.category` and `event.type` that the schema has for it.
    fn names(&self) -> (&str, &'static str, &'static str) {
        match self {
            Self::SignIn => ("sign-in", "authentication", "start"),
            Self::SignOut => ("sign-out", "authentication", "end"),
            Self::Refused => ("refused", "api", "denied"),
            Self::Order(name) | Self::Upkeep(name) => (name, "api", "change"),
            Self::LeftOut => ("left-out", "api", "info"),
        }
    }
}

impl Entry {
    /// With the end of the line.
    pub(super) fn line(&self, origin: &Origin) -> String {
        let (action, category, kind) = self.action.names();
        let outcome = match self.outcome {
            Outcome::Success => "success",
            Outcome::Failure => "failure",
            Outcome::Unknown => "unknown",
        };
        let request = self.request.as_ref();
        let mut line = json!({
            "@timestamp": timestamp(self.at),
            "ecs": { "version": ECS_VERSION },
            "event": {
                "kind": "event",
                "dataset": "vt.audit",
                "category": [category],
                "type": [kind],
                "action": action,
                "outcome": outcome,
                "reason": self.reason,
            },
            "user": { "name": self.user },
            "source": { "ip": request.and_then(|request| request.peer) },
            "client": { "ip": request.and_then(|request| request.client) },
            "http": {
                "request": { "method": request.map(|request| &request.method) },
                "response": { "status_code": self.status.map(|status| status.as_u16()) },
            },
            "url": { "path": request.map(|request| &request.path) },
            "user_agent": { "original": request.and_then(|request| request.user_agent.as_ref()) },
            "host": { "name": origin.host },
            "process": { "name": origin.program },
            "vt": self.details,
        });
        prune(&mut line);
        format!("{line}\n")
    }
}

/// As much of a text as a line has room for.
pub(super) fn cut(text: &str) -> String {
    text.chars().take(LONGEST).collect()
}

/// Takes out what is not known. Whether anything is left.
fn prune(value: &mut Value) -> bool {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| prune(field));
            !fields.is_empty()
        }
        other => !other.is_null(),
    }
}

fn timestamp(at: UnixNanos) -> String {
    let millis = at.0 % NANOS_PER_DAY / 1_000_000;
    let (hour, minute, second) = (millis / 3_600_000, millis / 60_000 % 60, millis / 1_000 % 60);
    format!(
        "{}T{hour:02}:{minute:02}:{second:02}.{:03}Z",
        Date(at.day()),
        millis % 1_000
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_those_of_rfc_3339() {
        assert_eq!(timestamp(UnixNanos(0)), "1970-01-01T00:00:00.000Z");
        assert_eq!(
            timestamp(UnixNanos::from_millis(1_709_251_199_007)),
            "2024-02-29T23:59:59.007Z"
        );
    }
}
