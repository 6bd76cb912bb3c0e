//! The per-request context in which handlers record facts for the audit log.

use super::entry::{AuditAction, AuditEntry, AuditOutcome, RequestHead, truncate_field};
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{Extensions, StatusCode};
use axum::response::Response;
use common_base::rpc_status::RequestRejection;
use common_model::time::UnixNanos;
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::{Map, Value};
use std::convert::Infallible;
use std::sync::Arc;
use tonic::{Code, Status};

/// The audit data of one request, which produces at most one entry when the request ends. It is stored in the request
/// extensions and is also an extractor. It records nothing if the audit log is disabled. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct AuditContext(Option<Arc<Mutex<AuditFields>>>);

#[derive(Debug, Default)]
struct AuditFields {
    action: Option<AuditAction>,
    /// Overrides the outcome implied by the response status.
    outcome: Option<AuditOutcome>,
    reason: Option<String>,
    user: Option<String>,
    user_id: Option<String>,
    details: Map<String, Value>,
}

impl AuditContext {
    /// Returns the context stored in a request's extensions, or one that records nothing.
    pub fn from_extensions(extensions: &Extensions) -> Self {
        extensions.get::<Self>().cloned().unwrap_or_default()
    }

    pub(super) fn enabled() -> Self {
        Self(Some(Arc::default()))
    }

    fn update(&self, change: impl FnOnce(&mut AuditFields)) {
        if let Some(fields) = &self.0 {
            change(&mut fields.lock());
        }
    }

    fn record_event(&self, action: AuditAction, outcome: AuditOutcome, reason: Option<&str>) {
        self.update(|fields| {
            (fields.action, fields.outcome) = (Some(action), Some(outcome));
            fields.reason = reason.map(truncate_field);
        });
    }

    /// Records the request's user. Never pass a typed-in name that matches no user, because it may be a password.
    pub fn set_user(&self, name: &str) {
        self.update(|fields| fields.user = Some(truncate_field(name)));
    }

    /// Records the id that an identity provider gave the user. Unlike the name, it never changes.
    pub fn set_user_id(&self, id: Option<&str>) {
        self.update(|fields| fields.user_id = id.map(truncate_field));
    }

    /// Adds the field `vt.NAME`. Never pass a token, a filter or a body.
    pub fn add_detail(&self, name: &'static str, value: impl Serialize) {
        self.update(|fields| {
            let value = serde_json::to_value(value).unwrap_or_default();
            fields.details.insert(name.to_owned(), value);
        });
    }

    /// Records a successful login.
    pub fn record_login(&self) {
        self.record_event(AuditAction::Login, AuditOutcome::Success, None);
    }

    /// Records a failed login.
    pub fn record_login_failure(&self, reason: &str) {
        self.record_event(AuditAction::Login, AuditOutcome::Failure, Some(reason));
    }

    /// Records a logout.
    pub fn record_logout(&self) {
        self.record_event(AuditAction::Logout, AuditOutcome::Success, None);
    }

    /// Records a bulk export of spans. Its outcome follows from the response.
    pub fn record_export(&self) {
        self.update(|fields| fields.action = Some(AuditAction::Export));
    }

    /// Records that a trace is copied to the archive.
    pub fn record_archiving(&self) {
        self.record_maintenance("archive".to_owned());
    }

    /// Records that the action has failed, which the HTTP status of a gRPC response does not show.
    pub fn record_failure(&self, reason: &str) {
        self.update(|fields| {
            fields.outcome = Some(AuditOutcome::Failure);
            fields.reason = Some(truncate_field(reason));
        });
    }

    /// Records why the request was rejected. Without this call, 401 and 403 responses are logged with the message sent
    /// to the client.
    pub fn record_rejection(&self, reason: &str) {
        self.record_event(AuditAction::Rejected, AuditOutcome::Failure, Some(reason));
    }

    /// Records that the request only fetches a challenge, so that its 401 response is not logged as a rejection.
    pub(crate) fn record_challenge(&self) {
        self.update(|fields| {
            fields.action = None;
            fields.outcome = Some(AuditOutcome::Success);
        });
    }

    /// Records an admin request that has reached its route. It is logged even if the client disconnects before the
    /// response.
    pub(crate) fn record_admin_request(&self, name: String) {
        self.update(|fields| fields.action = Some(AuditAction::Admin(name)));
    }

    /// Like `record_admin_request`, for a harmless maintenance operation.
    pub(crate) fn record_maintenance(&self, name: String) {
        self.update(|fields| fields.action = Some(AuditAction::Maintenance(name)));
    }

    /// Marks an apparent admin request as read-only (a count, a listing or a dry run), so that it is not logged.
    pub fn mark_read_only(&self) {
        self.update(|fields| fields.action = None);
    }

    /// Builds the entry for a request that has ended, with or without a response.
    pub(super) fn take_entry(&self, request: RequestHead, response: Option<&Response>) -> Option<AuditEntry> {
        if let Some(response) = response {
            self.detect_rejection(response);
        }
        let fields = std::mem::take(&mut *self.0.as_ref()?.lock());
        let status = response.map(Response::status);
        let outcome = fields.outcome.unwrap_or(match status {
            Some(status) if status.is_success() => AuditOutcome::Success,
            Some(status) if status.is_client_error() => AuditOutcome::Failure,
            // An admin request that timed out in the cluster may still take effect.
            _ => AuditOutcome::Unknown,
        });
        Some(AuditEntry {
            action: fields.action?,
            time: UnixNanos::now(),
            outcome,
            reason: fields.reason,
            user: fields.user,
            user_id: fields.user_id,
            request: Some(request),
            status,
            details: fields.details,
        })
    }

    /// Detects a rejection from the response, so that no current or future guard has to write to the audit log itself.
    fn detect_rejection(&self, response: &Response) {
        let grpc = Status::from_header_map(response.headers());
        let grpc = grpc.filter(|status| matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied));
        if grpc.is_none() && !matches!(response.status(), StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            return;
        }
        let message = response
            .extensions()
            .get::<RequestRejection>()
            .map(|rejection| rejection.message.as_str());
        self.update(|fields| {
            if fields.outcome.is_none() {
                (fields.action, fields.outcome) = (Some(AuditAction::Rejected), Some(AuditOutcome::Failure));
                fields.reason = message.or(grpc.as_ref().map(Status::message)).map(truncate_field);
            }
        });
    }
}

impl<S: Sync> FromRequestParts<S> for AuditContext {
    type Rejection = Infallible;

    async fn from_request_parts(head: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self::from_extensions(&head.extensions))
    }
}
