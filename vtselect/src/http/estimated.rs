//! The mark of an answer whose numbers are estimates, since they are of a thinned day. One layer sets it for all APIs over HTTP, so that
//! none can forget it.

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use axum::middleware::Next;
use axum::response::Response;
use common::contract::ThinnedMark;
use std::cell::RefCell;

const HEADER: HeaderName = HeaderName::from_static("x-estimated-response");

/// What people are told where an answer has room for words.
pub const ESTIMATED: &str = "the time range includes downsampled data: numbers are estimated from the retained traces";

tokio::task_local! {
    /// Of the queries that the request has begun.
    static MARKS: RefCell<Vec<ThinnedMark>>;
}

/// Has the answer to the request at work, if there is one, go by the mark of a query.
pub fn answer_with(mark: &ThinnedMark) {
    _ = MARKS.try_with(|all| all.borrow_mut().push(mark.clone()));
}

/// What comes of `work`, with the header `X-Estimated-Response: true` if one of its queries has counted within a thinned day.
pub async fn with_estimated_header<T>(work: impl Future<Output = T>) -> (T, HeaderMap) {
    let marked = async {
        let (done, mut headers) = (work.await, HeaderMap::new());
        if MARKS.with(|all| all.borrow().iter().any(ThinnedMark::is_set)) {
            headers.insert(HEADER, HeaderValue::from_static("true"));
        }
        (done, headers)
    };
    MARKS.scope(RefCell::default(), marked).await
}

/// The same as a layer.
pub async fn mark_estimated(request: Request, next: Next) -> Response {
    let (mut response, headers) = with_estimated_header(next.run(request)).await;
    response.headers_mut().extend(headers);
    response
}
