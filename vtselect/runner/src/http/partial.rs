//! Response headers that flag a partial result and give its reason. A single layer adds the reason for all HTTP APIs.

use axum::extract::Request;
use axum::http::{HeaderName, HeaderValue};
use axum::middleware::Next;
use axum::response::Response;
use common_plan::contract::PartialResultFlag;
use std::cell::RefCell;

const PARTIAL_HEADER: HeaderName = HeaderName::from_static("x-partial-response");
const REASON_HEADER: HeaderName = HeaderName::from_static("x-partial-reason");

/// Proxies reject responses with large headers.
const MAX_REASON_BYTES: usize = 1_000;

tokio::task_local! {
    /// The partial-result flags of the queries that the current request has started.
    static PARTIAL_FLAGS: RefCell<Vec<PartialResultFlag>>;
}

/// Sets `X-Partial-Response: true` if `partial` is true.
pub fn mark_partial(mut response: Response, partial: bool) -> Response {
    if partial {
        response
            .headers_mut()
            .insert(PARTIAL_HEADER, HeaderValue::from_static("true"));
    }
    response
}

/// Registers a query's partial-result flag with the current HTTP request, if there is one.
pub fn track_partial(flag: &PartialResultFlag) {
    _ = PARTIAL_FLAGS.try_with(|flags| flags.borrow_mut().push(flag.clone()));
}

/// Merges the partial-result flags of all queries of the current request.
fn combined_flag() -> PartialResultFlag {
    let combined = PartialResultFlag::default();
    _ = PARTIAL_FLAGS.try_with(|flags| flags.borrow().iter().for_each(|flag| combined.include(flag)));
    combined
}

/// Returns the warning for the current request, whose result is partial. The warning includes the cause only when this
/// is called on the request's own task.
pub fn partial_warning() -> String {
    let flag = combined_flag();
    flag.set();
    flag.warning().unwrap_or_default()
}

/// A layer that adds `X-Partial-Reason` to each response that is marked as partial.
pub async fn add_partial_reason(request: Request, next: Next) -> Response {
    let handle = async {
        let mut response = next.run(request).await;
        if response.headers().contains_key(PARTIAL_HEADER)
            && let Some(cause) = combined_flag().cause()
        {
            let printable = cause.chars().map(|c| if c.is_ascii_graphic() { c } else { ' ' });
            if let Ok(reason) = HeaderValue::try_from(String::from_iter(printable.take(MAX_REASON_BYTES))) {
                response.headers_mut().insert(REASON_HEADER, reason);
            }
        }
        response
    };
    PARTIAL_FLAGS.scope(RefCell::default(), handle).await
}
