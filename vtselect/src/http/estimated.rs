//! The mark of an answer whose numbers are estimates, since spans of a thinned day stood for others. One layer sets it for all APIs, so
//! that none can forget it.

use axum::extract::Request;
use axum::http::{HeaderName, HeaderValue};
use axum::middleware::Next;
use axum::response::Response;
use common::contract::GreatestWeight;
use std::cell::RefCell;

const HEADER: HeaderName = HeaderName::from_static("x-estimated-response");

/// What people are told where an answer has room for words.
pub const ESTIMATED: &str = "some of these days are thinned: numbers are estimated from a sample of their traces";

tokio::task_local! {
    /// Of the queries that the request has begun.
    static WEIGHTS: RefCell<Vec<GreatestWeight>>;
}

/// Has the answer to the request at work, if there is one, tell of a query's weights.
pub fn tell_of_weights(weight: &GreatestWeight) {
    _ = WEIGHTS.try_with(|all| all.borrow_mut().push(weight.clone()));
}

/// Says `X-Estimated-Response: true` if a query of the request has counted a span for several, else nothing.
pub async fn mark_estimated(request: Request, next: Next) -> Response {
    let marked = async {
        let mut response = next.run(request).await;
        if WEIGHTS.with(|all| all.borrow().iter().any(GreatestWeight::is_of_sample)) {
            response.headers_mut().insert(HEADER, HeaderValue::from_static("true"));
        }
        response
    };
    WEIGHTS.scope(RefCell::default(), marked).await
}
