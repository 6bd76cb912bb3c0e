//! What those who handle a request note for the audit log.

use super::entry::{Action, Entry, Outcome, RequestHead, cut};
use crate::rpc_status::Refused;
use crate::time::UnixNanos;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{Extensions, StatusCode};
use axum::response::Response;
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::{Map, Value};
use std::convert::Infallible;
use std::sync::Arc;
use tonic::{Code, Status};

/// The notes on one request, which become at most one line when it ends. Among its extensions, and an extractor. Without an audit log
/// it keeps nothing. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Trail(Option<Arc<Mutex<Notes>>>);

#[derive(Debug, Default)]
struct Notes {
    action: Option<Action>,
    /// Where the answer's status does not tell it
    outcome: Option<Outcome>,
    reason: Option<String>,
    user: Option<String>,
    details: Map<String, Value>,
}

impl Trail {
    /// Out of a request's extensions.
    pub fn of(extensions: &Extensions) -> Self {
        extensions.get::<Self>().cloned().unwrap_or_default()
    }

    pub(super) fn kept() -> Self {
        Self(Some(Arc::default()))
    }

    fn note(&self, change: impl FnOnce(&mut Notes)) {
        if let Some(notes) = &self.0 {
            change(&mut notes.lock());
        }
    }

    fn happened(&self, action: Action, outcome: Outcome, reason: Option<&str>) {
        self.note(|notes| {
            (notes.action, notes.outcome) = (Some(action), Some(outcome));
            notes.reason = reason.map(cut);
        });
    }

    /// Whose request it is. Not for a name that somebody typed and that is nobody's: it may be a password.
    pub fn user(&self, name: &str) {
        self.note(|notes| notes.user = Some(cut(name)));
    }

    /// Adds the field `vt.NAME`. Never a token, a filter or a body.
    pub fn detail(&self, name: &'static str, value: impl Serialize) {
        self.note(|notes| {
            let value = serde_json::to_value(value).unwrap_or_default();
            notes.details.insert(name.to_owned(), value);
        });
    }

    /// The request begins a session.
    pub fn signed_in(&self) {
        self.happened(Action::SignIn, Outcome::Success, None);
    }

    /// The request was to begin a session, and does not.
    pub fn sign_in_failed(&self, reason: &str) {
        self.happened(Action::SignIn, Outcome::Failure, Some(reason));
    }

    /// The request ends a session.
    pub fn signed_out(&self) {
        self.happened(Action::SignOut, Outcome::Success, None);
    }

    /// Why the request is refused. Without this, answers with status 401 and 403 are logged with what the client is told.
    pub fn refused(&self, reason: &str) {
        self.happened(Action::Refused, Outcome::Failure, Some(reason));
    }

    /// The request only fetches a challenge, so its status 401 is not logged as a refusal.
    pub(crate) fn challenged(&self) {
        self.note(|notes| {
            notes.action = None;
            notes.outcome = Some(Outcome::Success);
        });
    }

    /// The request is an order that was let through to its route. It is logged even if its client leaves before the answer.
    pub(crate) fn order(&self, name: String) {
        self.note(|notes| notes.action = Some(Action::Order(name)));
    }

    /// The same for work that does no harm.
    pub(crate) fn upkeep(&self, name: String) {
        self.note(|notes| notes.action = Some(Action::Upkeep(name)));
    }

    /// What looks like an order only asks: it counts, lists, or says what would happen.
    pub fn changes_nothing(&self) {
        self.note(|notes| notes.action = None);
    }

    /// The line of a request that has ended, with this answer or without one.
    pub(super) fn entry(&self, request: RequestHead, answer: Option<&Response>) -> Option<Entry> {
        if let Some(answer) = answer {
            self.note_refusal(answer);
        }
        let notes = std::mem::take(&mut *self.0.as_ref()?.lock());
        let status = answer.map(Response::status);
        let outcome = notes.outcome.unwrap_or(match status {
            Some(status) if status.is_success() => Outcome::Success,
            Some(status) if status.is_client_error() => Outcome::Failure,
            // An order for which the cluster was too slow may be carried out all the same.
            _ => Outcome::Unknown,
        });
        Some(Entry {
            action: notes.action?,
            at: UnixNanos::now(),
            outcome,
            reason: notes.reason,
            user: notes.user,
            request: Some(request),
            status,
            details: notes.details,
        })
    }

    /// So that no guard, of today or a later one, has to think of the log.
    fn note_refusal(&self, answer: &Response) {
        let grpc = Status::from_header_map(answer.headers());
        let grpc = grpc.filter(|status| matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied));
        if grpc.is_none() && !matches!(answer.status(), StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            return;
        }
        let told = answer
            .extensions()
            .get::<Refused>()
            .map(|refused| refused.message.as_str());
        self.note(|notes| {
            if notes.outcome.is_none() {
                (notes.action, notes.outcome) = (Some(Action::Refused), Some(Outcome::Failure));
                notes.reason = told.or(grpc.as_ref().map(Status::message)).map(cut);
            }
        });
    }
}

impl<S: Sync> FromRequestParts<S> for Trail {
    type Rejection = Infallible;

    async fn from_request_parts(head: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self::of(&head.extensions))
    }
}
