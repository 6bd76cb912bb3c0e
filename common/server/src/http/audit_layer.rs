//! Middleware that records admin requests in the audit log. It runs just before the handler, because a request that was
//! rejected or matched no route has changed nothing.

use crate::access::{AccessRequirement, Permission, RoutePermissions};
use crate::audit::AuditContext;
use crate::tenancy::tenant_from_headers;
use axum::Router;
use axum::extract::{MatchedPath, Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use std::sync::Arc;

/// Wraps `routes` so that their admin requests are written to the audit log. `permissions` identifies those requests,
/// so a new route cannot be forgotten.
pub(crate) fn audit_admin_requests(routes: Router, permissions: RoutePermissions) -> Router {
    routes.route_layer(from_fn_with_state(Arc::new(permissions), record_request))
}

async fn record_request(State(permissions): State<Arc<RoutePermissions>>, request: Request, next: Next) -> Response {
    let requirement = permissions.for_path(request.uri().path());
    let audit = AuditContext::from_extensions(request.extensions());
    if requirement.is_admin_mutation(request.method()) {
        audit.record_admin_request(action_name(&request));
    } else if requirement == AccessRequirement::Maintenance && request.method() == Method::POST {
        audit.record_maintenance(action_name(&request));
    } else {
        return next.run(request).await;
    }
    if requirement == AccessRequirement::Permission(Permission::Erase) {
        audit.add_detail(
            "tenant",
            tenant_from_headers(request.headers()).ok().map(|id| id.to_string()),
        );
    }
    let response = next.run(request).await;
    if response.status() == StatusCode::METHOD_NOT_ALLOWED {
        audit.mark_read_only();
    }
    response
}

/// Derives the name of the action from the meaningful segments of the route.
fn action_name(request: &Request) -> String {
    let route = request.extensions().get::<MatchedPath>();
    let route = route.map_or(request.uri().path(), MatchedPath::as_str);
    let is_meaningful = |word: &&str| !["", "internal", "select"].contains(word) && !word.starts_with('{');
    let words: Vec<&str> = route.split('/').filter(is_meaningful).collect();
    words.join("-").replace('_', "-")
}
