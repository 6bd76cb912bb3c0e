//! Reports how much a response cost in object storage requests. A single layer adds the headers for all HTTP APIs.

use axum::extract::Request;
use axum::http::{HeaderName, HeaderValue};
use axum::middleware::Next;
use axum::response::Response;
use common_plan::contract::{CostMeter, ObjectStorageCost};
use std::cell::RefCell;

const REQUESTS_HEADER: HeaderName = HeaderName::from_static("x-bucket-requests");
const PRICE_HEADER: HeaderName = HeaderName::from_static("x-bucket-price");

tokio::task_local! {
    /// The cost meters of the queries that the current request has started.
    static METERS: RefCell<Vec<CostMeter>>;
}

/// Registers a query's cost meter with the current HTTP request, if there is one.
pub fn track_cost(meter: &CostMeter) {
    _ = METERS.try_with(|meters| meters.borrow_mut().push(meter.clone()));
}

/// Middleware that sets `X-Bucket-Requests` and `X-Bucket-Price` if object storage was accessed. For a streamed
/// response, they cover only the first part.
pub async fn add_cost_headers(request: Request, next: Next) -> Response {
    let handle = async {
        let mut response = next.run(request).await;
        let meters = METERS.with(RefCell::take);
        let costs = meters.iter().map(CostMeter::read);
        let cost = costs.fold(ObjectStorageCost::default(), ObjectStorageCost::plus);
        if cost.requests > 0
            && let Ok(price) = HeaderValue::try_from(format!("{:.9}", cost.price))
        {
            response.headers_mut().insert(REQUESTS_HEADER, cost.requests.into());
            response.headers_mut().insert(PRICE_HEADER, price);
        }
        response
    };
    METERS.scope(RefCell::default(), handle).await
}
