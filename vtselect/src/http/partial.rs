//! The mark of an answer that leaves something out, and its reason. One layer adds the reason for all HTTP APIs.

use axum::extract::Request;
use axum::http::{HeaderName, HeaderValue};
use axum::middleware::Next;
use axum::response::Response;
use common::contract::PartialMark;
use std::cell::RefCell;

const PARTIAL: HeaderName = HeaderName::from_static("x-partial-response");
const REASON: HeaderName = HeaderName::from_static("x-partial-reason");

/// Proxies reject responses with large headers.
const MAX_REASON_BYTES: usize = 1_000;

tokio::task_local! {
    /// The marks of the queries that the current request has started.
    static MARKS: RefCell<Vec<PartialMark>>;
}

/// Says `X-Partial-Response: true` if the answer is partial, else nothing.
pub fn mark_partial(mut response: Response, partial: bool) -> Response {
    if partial {
        response.headers_mut().insert(PARTIAL, HeaderValue::from_static("true"));
    }
    response
}

/// Registers a query's mark with the current HTTP request, if there is one.
pub fn track_partial(mark: &PartialMark) {
    _ = MARKS.try_with(|marks| marks.borrow_mut().push(mark.clone()));
}

/// The marks of all queries of the current request as one.
fn combined_mark() -> PartialMark {
    let combined = PartialMark::default();
    _ = MARKS.try_with(|marks| marks.borrow().iter().for_each(|mark| combined.include(mark)));
    combined
}

/// The warning for the current request, whose result is partial. It names the cause when called on the request's own task.
pub fn partial_warning() -> String {
    let mark = combined_mark();
    mark.set();
    mark.warning().unwrap_or_default()
}

/// A layer that adds `X-Partial-Reason` to each response that is marked as partial.
pub async fn add_partial_reason(request: Request, next: Next) -> Response {
    let handle = async {
        let mut response = next.run(request).await;
        if response.headers().contains_key(PARTIAL)
            && let Some(cause) = combined_mark().cause()
        {
            let printable = cause.chars().map(|c| if c.is_ascii_graphic() { c } else { ' ' });
            if let Ok(reason) = HeaderValue::try_from(String::from_iter(printable.take(MAX_REASON_BYTES))) {
                response.headers_mut().insert(REASON, reason);
            }
        }
        response
    };
    MARKS.scope(RefCell::default(), handle).await
}
