//! Access control for the archive. Its routes require only `select`, because reading and copying share their paths.

use super::ArchiveApiError;
use axum::http::request::Parts;
use axum::http::{Extensions, HeaderMap, StatusCode};
use common_model::ids::TenantId;
use common_server::access::{Permission, Principal};
use common_server::audit::AuditContext;
use common_server::running_queries::QueryCaller;
use common_server::tenancy::{MemberSelection, tenant_from_headers};
use vtselect_runner::query::{QueryRequest, ResultKind};

/// The client of a request to the archive API.
pub(crate) struct ArchiveCaller {
    pub(super) tenant: TenantId,
    pub(super) audit: AuditContext,
    identity: QueryCaller,
    has_permission: bool,
}

impl ArchiveCaller {
    pub(crate) fn from_parts(parts: &Parts) -> Result<Self, ArchiveApiError> {
        Self::new(&parts.headers, &parts.extensions)
    }

    pub(crate) fn from_grpc<T>(request: &tonic::Request<T>) -> Result<Self, ArchiveApiError> {
        Self::new(request.metadata().as_ref(), request.extensions())
    }

    fn new(headers: &HeaderMap, extensions: &Extensions) -> Result<Self, ArchiveApiError> {
        let tenant = tenant_from_headers(headers).map_err(|error| ArchiveApiError::bad_request(error.to_string()))?;
        let principal = extensions.get::<Principal>();
        Ok(Self {
            tenant,
            audit: AuditContext::from_extensions(extensions),
            identity: QueryCaller::from_extensions(extensions),
            has_permission: principal.is_none_or(|user| user.has_permission_in(Permission::Archive, tenant)),
        })
    }

    pub(super) fn authorize_copy(&self) -> Result<(), ArchiveApiError> {
        if self.has_permission {
            return Ok(());
        }
        let reason = "the user has no permission to archive in this tenant";
        metrics::counter!("vt_requests_refused_total", "reason" => "forbidden").increment(1);
        self.audit.record_rejection(reason);
        Err(ArchiveApiError::new(StatusCode::FORBIDDEN, reason.to_owned()))
    }

    /// Returns a request for this deployment, whose results are neither partial nor truncated.
    pub(super) fn query_request(&self) -> QueryRequest {
        let mut caller = self.identity.clone();
        caller.scope.members = MemberSelection::Local;
        QueryRequest {
            caller,
            text: "an archive request".to_owned(),
            kind: ResultKind::Traces,
            allow_partial: Some(false),
        }
    }
}
