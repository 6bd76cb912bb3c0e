//! An audit log entry and its JSON format. Fields that the Elastic Common Schema does not define are nested under `vt`.

use axum::http::StatusCode;
use common_model::time::UnixNanos;
use common_plan::query::scalar::format_iso8601;
use serde_json::{Map, Value, json};
use std::net::IpAddr;

const ECS_VERSION: &str = "9.0.0";
/// Maximum length of a client-controlled string, in characters.
const MAX_FIELD_CHARS: usize = 512;

/// The kind of event that an entry records.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum AuditAction {
    Login,
    Logout,
    Rejected,
    Export,
    /// An admin request with its name, such as `snapshot-delete`.
    Admin(String),
    /// A harmless operation that anyone may request if no users are configured.
    Maintenance(String),
    /// Summarizes entries that were suppressed because there were too many distinct groups to track.
    Suppressed,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum AuditOutcome {
    Success,
    Failure,
    Unknown,
}

/// The parts of a request that are logged.
#[derive(Clone, Debug)]
pub(super) struct RequestHead {
    pub(super) method: String,
    pub(super) path: String,
    pub(super) user_agent: Option<String>,
    pub(super) peer: Option<IpAddr>,
    /// The client address reported by a trusted proxy.
    pub(super) client: Option<IpAddr>,
}

#[derive(Clone, Debug)]
pub(super) struct AuditEntry {
    pub(super) time: UnixNanos,
    pub(super) action: AuditAction,
    pub(super) outcome: AuditOutcome,
    pub(super) reason: Option<String>,
    pub(super) user: Option<String>,
    pub(super) user_id: Option<String>,
    pub(super) request: Option<RequestHead>,
    pub(super) status: Option<StatusCode>,
    pub(super) details: Map<String, Value>,
}

/// Identifies the process that writes the log.
pub(super) struct ProcessIdentity {
    host: Option<String>,
    binary: Option<String>,
}

impl ProcessIdentity {
    pub(super) fn current() -> Self {
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").ok();
        let binary = std::env::current_exe().ok();
        Self {
            host: host.map(|name| name.trim().to_owned()),
            binary: binary.and_then(|path| Some(path.file_name()?.to_string_lossy().into_owned())),
        }
    }
}

impl AuditAction {
    /// Returns `event.action`, and the matching `event.category` and `event.type` of the schema.
    fn ecs_fields(&self) -> (&str, &'static str, &'static str) {
        match self {
            Self::Login => ("sign-in", "authentication", "start"),
            Self::Logout => ("sign-out", "authentication", "end"),
            Self::Rejected => ("refused", "api", "denied"),
            Self::Export => ("export", "api", "access"),
            Self::Admin(name) | Self::Maintenance(name) => (name, "api", "change"),
            Self::Suppressed => ("left-out", "api", "info"),
        }
    }
}

impl AuditEntry {
    /// Formats the entry as a JSON line, including the newline.
    pub(super) fn to_json_line(&self, process: &ProcessIdentity) -> String {
        let (action, category, kind) = self.action.ecs_fields();
        let outcome = match self.outcome {
            AuditOutcome::Success => "success",
            AuditOutcome::Failure => "failure",
            AuditOutcome::Unknown => "unknown",
        };
        let request = self.request.as_ref();
        let mut line = json!({
            "@timestamp": timestamp(self.time),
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
            "user": { "name": self.user, "id": self.user_id },
            "source": { "ip": request.and_then(|request| request.peer) },
            "client": { "ip": request.and_then(|request| request.client) },
            "http": {
                "request": { "method": request.map(|request| &request.method) },
                "response": { "status_code": self.status.map(|status| status.as_u16()) },
            },
            "url": { "path": request.map(|request| &request.path) },
            "user_agent": { "original": request.and_then(|request| request.user_agent.as_ref()) },
            "host": { "name": process.host },
            "process": { "name": process.binary },
            "vt": self.details,
        });
        prune(&mut line);
        format!("{line}\n")
    }
}

/// Truncates a string to the maximum field length.
pub(super) fn truncate_field(text: &str) -> String {
    text.chars().take(MAX_FIELD_CHARS).collect()
}

/// Removes nulls and empty objects. Returns true if anything remains.
fn prune(value: &mut Value) -> bool {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| prune(field));
            !fields.is_empty()
        }
        other => !other.is_null(),
    }
}

fn timestamp(time: UnixNanos) -> String {
    format_iso8601(i64::try_from(time.0).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_use_rfc_3339() {
        assert_eq!(timestamp(UnixNanos(0)), "1970-01-01T00:00:00.000Z");
        assert_eq!(
            timestamp(UnixNanos::from_millis(1_709_251_199_007)),
            "2024-02-29T23:59:59.007Z"
        );
    }
}
