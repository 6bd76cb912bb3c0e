//! Tells the audit log of orders, right before their routes: what is refused or is no route has changed nothing.

use crate::access::{Need, Needs, Right};
use crate::audit::Trail;
use crate::tenancy::tenant_of;
use axum::Router;
use axum::extract::{MatchedPath, Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use std::sync::Arc;

/// The same routes, whose orders leave a line in the audit log. `needs` say which they are, so that a new one cannot be forgotten.
pub(crate) fn audit_orders(routes: Router, needs: Needs) -> Router {
    routes.route_layer(from_fn_with_state(Arc::new(needs), note))
}

async fn note(State(needs): State<Arc<Needs>>, request: Request, next: Next) -> Response {
    let (need, trail) = (needs.at(request.uri().path()), Trail::of(request.extensions()));
    if need.is_order(request.method()) {
        trail.order(action(&request));
    } else if need == Need::Upkeep && request.method() == Method::POST {
        trail.upkeep(action(&request));
    } else {
        return next.run(request).await;
    }
    if need == Need::Right(Right::Erase) {
        trail.detail("tenant", tenant_of(request.headers()).ok().map(|id| id.to_string()));
    }
    let answer = next.run(request).await;
    if answer.status() == StatusCode::METHOD_NOT_ALLOWED {
        trail.changes_nothing();
    }
    answer
}

/// The words of its route that say what a request does.
fn action(request: &Request) -> String {
    let route = request.extensions().get::<MatchedPath>();
    let route = route.map_or(request.uri().path(), MatchedPath::as_str);
    let says_something = |word: &&str| !["", "internal", "select"].contains(word) && !word.starts_with('{');
    let words: Vec<&str> = route.split('/').filter(says_something).collect();
    words.join("-").replace('_', "-")
}
