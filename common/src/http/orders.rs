//! The question who gives an order, asked right before a route: what is no route is not found, whoever asks.

use super::path::AskedPath;
use crate::access::{Needs, Orders};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use std::sync::Arc;

#[derive(Clone)]
struct Guard {
    needs: Arc<Needs>,
    orders: Option<Arc<Orders>>,
}

/// The same routes, of which `orders` lets those through that change something. Without them, nobody may give any.
pub fn guard_orders(routes: Router, needs: Needs, orders: Option<Arc<Orders>>) -> Router {
    let needs = Arc::new(needs);
    routes.route_layer(from_fn_with_state(Guard { needs, orders }, check))
}

async fn check(State(guard): State<Guard>, request: Request, next: Next) -> Response {
    let need = guard.needs.at(request.uri().path());
    if !need.is_order(request.method()) {
        return next.run(request).await;
    }
    let Some(orders) = guard.orders else {
        return (StatusCode::FORBIDDEN, "this component does not accept admin requests\n").into_response();
    };
    // A proxy's prefix is no longer in the address that routes go by, and the client has signed what it asked for.
    let asked = request.extensions().get::<AskedPath>();
    let asked = asked.map_or(request.uri(), |asked| &asked.0);
    let path = asked.path_and_query().map_or_else(String::new, ToString::to_string);
    match orders.admit(need, &path, request).await {
        Ok(request) => next.run(request).await,
        Err(refused) => *refused,
    }
}
