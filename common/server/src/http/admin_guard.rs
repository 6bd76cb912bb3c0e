//! Middleware that checks the admin token. It runs just before the handler, so an unknown route returns 404 with or
//! without the token.

use crate::access::{AccessRequirement, AdminRequestGuard, Permission, RoutePermissions};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use std::sync::Arc;

type AdminGuardState = (Arc<RoutePermissions>, Option<Arc<AdminRequestGuard>>);

/// Wraps `routes` so that admin requests that change something must pass `admin_guard`. Without a guard, all of them
/// are rejected.
pub fn guard_admin_requests(
    routes: Router,
    permissions: RoutePermissions,
    admin_guard: Option<Arc<AdminRequestGuard>>,
) -> Router {
    let state = (Arc::new(permissions), admin_guard);
    routes.route_layer(from_fn_with_state(state, check_admin_request))
}

async fn check_admin_request(State(state): State<AdminGuardState>, mut request: Request, next: Next) -> Response {
    let (permissions, admin_guard) = state;
    let requirement = permissions.for_path(request.uri().path());
    if requirement == AccessRequirement::Permission(Permission::Federate)
        && let Some(admin_guard) = &admin_guard
    {
        admin_guard.mark_admin_access(&mut request);
    }
    if !requirement.is_admin_mutation(request.method()) {
        return next.run(request).await;
    }
    let Some(admin_guard) = admin_guard else {
        return (StatusCode::FORBIDDEN, "this component does not accept admin requests\n").into_response();
    };
    run_if_admitted(State(admin_guard), request, next).await
}

/// Wraps `routes` so that all their requests must pass `admin_guard`, including those that change nothing.
pub(crate) fn require_admin_token(routes: Router, admin_guard: Arc<AdminRequestGuard>) -> Router {
    routes.route_layer(from_fn_with_state(admin_guard, run_if_admitted))
}

async fn run_if_admitted(State(admin_guard): State<Arc<AdminRequestGuard>>, request: Request, next: Next) -> Response {
    match admin_guard.admit(request).await {
        Ok(request) => next.run(request).await,
        Err(rejection) => *rejection,
    }
}
