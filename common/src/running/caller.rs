//! Who asks.

use crate::access::{Right, UserName, Visitor};
use crate::http::Peer;
use crate::tenancy::TenantPattern;
use axum::http::Extensions;
use std::net::SocketAddr;
use std::sync::Arc;

/// Whoever sent a request, as far as it is known.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Caller {
    /// The user's name, where users are known
    pub user: Option<Arc<str>>,
    /// The other end of the connection: the client, or a proxy before this program
    pub client: Option<SocketAddr>,
    /// There may be tenants that he must learn nothing of
    pub is_confined: bool,
}

impl Caller {
    /// Out of a request's extensions.
    pub fn of(extensions: &Extensions) -> Self {
        let sees_all = |visitor: &Visitor| visitor.may(Right::Admin) || visitor.tenants().contains(&TenantPattern::All);
        Self {
            user: extensions.get::<UserName>().map(|user| user.0.clone()),
            client: Peer::of(extensions),
            is_confined: extensions.get::<Visitor>().is_some_and(|visitor| !sees_all(visitor)),
        }
    }
}
