//! Flags responses whose numbers are estimates because they cover a downsampled partition or spans that their senders
//! sampled. A single layer sets the header for all HTTP APIs, so that none can omit it.

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use axum::middleware::Next;
use axum::response::Response;
use common_plan::contract::EstimateFlag;
use std::cell::RefCell;

const ESTIMATED_HEADER: HeaderName = HeaderName::from_static("x-estimated-response");

/// Warning about downsampling, for response formats that can carry a message.
pub const ESTIMATED_WARNING: &str =
    "the time range includes downsampled data: numbers are estimated from the retained traces";

/// Like [`ESTIMATED_WARNING`], for sampling by senders.
pub const SAMPLED_WARNING: &str = "some spans were sampled: numbers are estimated from their sampling rates";

tokio::task_local! {
    /// The flags of the queries that the current request has started.
    static MARKS: RefCell<Vec<EstimateFlag>>;
}

/// Registers a query's estimate flag with the current HTTP request, if there is one.
pub fn track_estimated(flag: &EstimateFlag) {
    _ = MARKS.try_with(|flags| flags.borrow_mut().push(flag.clone()));
}

/// Runs `work` and returns its output with the headers to add: `X-Estimated-Response: true` if any of its queries
/// counted spans in a downsampled partition, or by their sampling rate.
pub async fn with_estimated_header<T>(work: impl Future<Output = T>) -> (T, HeaderMap) {
    let marked = async {
        let output = work.await;
        let mut headers = HeaderMap::new();
        if MARKS.with(|flags| flags.borrow().iter().any(EstimateFlag::is_set)) {
            headers.insert(ESTIMATED_HEADER, HeaderValue::from_static("true"));
        }
        (output, headers)
    };
    MARKS.scope(RefCell::default(), marked).await
}

/// Middleware version of `with_estimated_header`.
pub async fn add_estimated_header(request: Request, next: Next) -> Response {
    let (mut response, headers) = with_estimated_header(next.run(request)).await;
    response.headers_mut().extend(headers);
    response
}
