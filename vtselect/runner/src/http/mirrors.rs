//! Reports which mirrors of federated members a response is from, because their counts may differ.

use axum::extract::Request;
use axum::http::{HeaderName, HeaderValue};
use axum::middleware::Next;
use axum::response::Response;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;

const MIRRORS_HEADER: HeaderName = HeaderName::from_static("x-query-mirrors");

tokio::task_local! {
    static USED: UsedMirrors;
}

/// The mirrors that have responded to the plans of one request.
#[derive(Clone, Default)]
pub(crate) struct UsedMirrors(Arc<Mutex<BTreeSet<String>>>);

impl UsedMirrors {
    /// It must be called on the request's own task.
    pub(crate) fn of_request() -> Self {
        USED.try_with(Self::clone).unwrap_or_default()
    }

    /// `number` is the position among the member's URLs, from 1. Clients are not shown the URLs themselves.
    pub(crate) fn record(&self, member: &str, number: usize) {
        self.0.lock().insert(format!("{member}={number}"));
    }
}

/// Middleware that sets `X-Query-Mirrors` if a member with several mirrors was read.
pub async fn add_mirror_header(request: Request, next: Next) -> Response {
    let used = UsedMirrors::default();
    let mut response = USED.scope(used.clone(), next.run(request)).await;
    let names = Vec::from_iter(std::mem::take(&mut *used.0.lock()));
    if !names.is_empty()
        && let Ok(value) = HeaderValue::try_from(names.join(", "))
    {
        response.headers_mut().insert(MIRRORS_HEADER, value);
    }
    response
}
