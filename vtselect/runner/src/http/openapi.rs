//! Parameters that several endpoints share, for the OpenAPI description.

use utoipa::IntoParams;

#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "only describes the headers")]
pub struct TenantHeaders {
    /// The account of the tenant. Without both headers, the tenant is the user's default tenant, or else `0:0`.
    #[param(rename = "AccountID", nullable = false)]
    account_id: Option<u32>,
    /// The project of the tenant.
    #[param(rename = "ProjectID", nullable = false)]
    project_id: Option<u32>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "only describes the parameter")]
pub struct PartialResponseParam {
    /// Whether to return a partial result if some data cannot be read, instead of status 502. Such a response has the
    /// header `X-Partial-Response: true`. Default: set by `--search.allowPartialResponse`.
    allow_partial_response: Option<bool>,
}
