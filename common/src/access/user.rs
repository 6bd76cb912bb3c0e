//! A user: rights, tenants, and what shows who it is.

use super::needs::Right;
use crate::ids::TenantId;
use crate::tenancy::TenantPattern;
use std::fmt;
use std::sync::Arc;

/// The SHA-256 of a token.
pub(super) type Digest = [u8; 32];

/// Whoever has a password or a token.
pub(super) struct User {
    pub(super) name: Arc<str>,
    pub(super) rights: Rights,
    pub(super) tenants: Vec<TenantPattern>,
    /// A bcrypt hash
    pub(super) password: Option<String>,
    pub(super) token: Option<Digest>,
}

/// Who sent a request, among its extensions behind the gate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UserName(pub Arc<str>);

/// What the sender of a request may do, among its extensions behind the gate.
#[derive(Clone, Debug)]
pub struct Visitor(pub(super) Arc<User>);

impl Visitor {
    pub fn name(&self) -> &str {
        &self.0.name
    }

    pub fn may(&self, right: Right) -> bool {
        self.0.rights.has(right)
    }

    /// The tenants that he may name.
    pub fn tenants(&self) -> &[TenantPattern] {
        &self.0.tenants
    }
}

/// Shows no secret.
impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("User").field("name", &self.name).finish_non_exhaustive()
    }
}

/// A set of rights.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Rights(u8);

impl Rights {
    pub(super) fn has(self, right: Right) -> bool {
        self.0 & bit(right) != 0
    }
}

impl FromIterator<Right> for Rights {
    fn from_iter<I: IntoIterator<Item = Right>>(rights: I) -> Self {
        Self(rights.into_iter().fold(0, |bits, right| bits | bit(right)))
    }
}

fn bit(right: Right) -> u8 {
    match right {
        Right::Insert => 1,
        Right::Select => 2,
        Right::Metrics => 4,
        Right::Admin => 8,
        Right::Erase => 16,
    }
}

impl User {
    /// Whether the user may name a tenant.
    pub(super) fn may_name(&self, tenant: TenantId) -> bool {
        self.tenants.iter().any(|pattern| pattern.is(tenant))
    }

    /// The tenant of requests that name none: the user's first, if that is one and not many.
    pub(super) fn own_tenant(&self) -> TenantId {
        self.tenants.first().and_then(TenantPattern::one).unwrap_or_default()
    }
}
