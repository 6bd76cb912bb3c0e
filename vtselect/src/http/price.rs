//! What an answer has cost in requests to the bucket. One layer tells it for all APIs over HTTP.

use axum::extract::Request;
use axum::http::{HeaderName, HeaderValue};
use axum::middleware::Next;
use axum::response::Response;
use common::contract::{BucketCost, CostMeter};
use std::cell::RefCell;

const REQUESTS: HeaderName = HeaderName::from_static("x-bucket-requests");
const PRICE: HeaderName = HeaderName::from_static("x-bucket-price");

tokio::task_local! {
    /// Of the queries that the request has begun.
    static METERS: RefCell<Vec<CostMeter>>;
}

/// Has the answer to the request at work, if there is one, tell the cost of a query.
pub fn answer_with_cost(meter: &CostMeter) {
    _ = METERS.try_with(|all| all.borrow_mut().push(meter.clone()));
}

/// Sets `X-Bucket-Requests` and `X-Bucket-Price` where the bucket was asked. Of an answer in parts they tell what the first has cost.
pub async fn tell_price(request: Request, next: Next) -> Response {
    let priced = async {
        let mut response = next.run(request).await;
        let meters = METERS.with(RefCell::take);
        let costs = meters.iter().map(CostMeter::read);
        let cost = costs.fold(BucketCost::default(), BucketCost::and);
        if cost.requests > 0
            && let Ok(price) = HeaderValue::try_from(format!("{:.9}", cost.price))
        {
            response.headers_mut().insert(REQUESTS, cost.requests.into());
            response.headers_mut().insert(PRICE, price);
        }
        response
    };
    METERS.scope(RefCell::default(), priced).await
}
