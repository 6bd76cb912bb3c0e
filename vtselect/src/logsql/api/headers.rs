//! The response headers of VictoriaTraces: the tenant, and the time until the response began.

use axum::extract::Request;
use axum::http::{HeaderName, HeaderValue};
use axum::middleware::Next;
use axum::response::Response;
use common_server::tenancy::tenant_from_headers;
use std::time::Instant;

const ACCOUNT_HEADER: HeaderName = HeaderName::from_static("accountid");
const PROJECT_HEADER: HeaderName = HeaderName::from_static("projectid");
const DURATION_HEADER: HeaderName = HeaderName::from_static("vl-request-duration-seconds");

pub(super) async fn add_response_headers(request: Request, next: Next) -> Response {
    let started_at = Instant::now();
    let tenant = tenant_from_headers(request.headers()).ok();
    let mut response = next.run(request).await;
    let headers = response.headers_mut();
    if let Some(tenant) = tenant {
        headers.insert(ACCOUNT_HEADER, tenant.account().into());
        headers.insert(PROJECT_HEADER, tenant.project().into());
    }
    if let Ok(seconds) = HeaderValue::from_str(&format!("{:.3}", started_at.elapsed().as_secs_f64())) {
        headers.insert(DURATION_HEADER, seconds);
    }
    response
}
