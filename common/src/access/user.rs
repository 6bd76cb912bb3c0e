//! A user: rights in tenants, and what shows who it is.

use super::needs::Right;
use crate::ids::TenantId;
use crate::tenancy::TenantPattern;
use ring::digest::{SHA256, digest};
use std::fmt;
use std::sync::Arc;

/// The SHA-256 of a token.
pub(super) type Digest = [u8; 32];

pub(super) fn digest_of(token: &[u8]) -> Digest {
    let whole = digest(&SHA256, token);
    whole.as_ref().first_chunk().copied().unwrap_or_default()
}

/// Somebody of the file, or whom a provider vouches for.
pub(super) struct User {
    pub(super) name: Arc<str>,
    /// They do not add up: a right of one does not hold in the tenants of another
    grants: Vec<Grant>,
    /// The tenants of those with the right to select
    selectable: Vec<TenantPattern>,
    proof: Proof,
}

/// What shows who a user is.
pub(super) enum Proof {
    File {
        /// A bcrypt hash
        password: Option<String>,
        token: Option<Digest>,
    },
    Provider {
        name: Arc<str>,
        /// It has left out groups, so that grants may be missing
        groups_are_cut: bool,
    },
}

/// Some rights in some tenants. Those that are about the whole program hold whatever the tenants.
#[derive(Clone, Debug)]
pub(super) struct Grant {
    rights: Vec<Right>,
    pub(super) tenants: Vec<TenantPattern>,
}

impl Grant {
    /// Of what the file says.
    pub(super) fn new(rights: &[Right], tenants: &[String]) -> Result<Self, String> {
        if rights.is_empty() {
            return Err("rights must list at least one of insert, select, metrics, admin, erase".to_owned());
        }
        if tenants.is_empty() && rights.iter().any(|right| right.is_in_tenants()) {
            return Err("tenants is required, such as [\"0:0\"], or [\"*\"] for all".to_owned());
        }
        let tenants: Result<Vec<TenantPattern>, _> = tenants.iter().map(|text| text.parse()).collect();
        Ok(Self {
            rights: rights.to_vec(),
            tenants: tenants.map_err(|error| error.to_string())?,
        })
    }
}

/// The tenants in which `grants` give a right.
fn tenants_with(grants: &[Grant], right: Right) -> impl Iterator<Item = &TenantPattern> {
    let giving = grants.iter().filter(move |grant| grant.rights.contains(&right));
    giving.flat_map(|grant| &grant.tenants)
}

impl User {
    pub(super) fn new(name: Arc<str>, grants: Vec<Grant>, proof: Proof) -> Self {
        Self {
            name,
            selectable: tenants_with(&grants, Right::Select).copied().collect(),
            grants,
            proof,
        }
    }

    pub(super) fn password(&self) -> Option<&str> {
        match &self.proof {
            Proof::File { password, .. } => password.as_deref(),
            Proof::Provider { .. } => None,
        }
    }

    pub(super) fn token(&self) -> Option<&Digest> {
        match &self.proof {
            Proof::File { token, .. } => token.as_ref(),
            Proof::Provider { .. } => None,
        }
    }

    pub(super) fn provider(&self) -> Option<&str> {
        match &self.proof {
            Proof::File { .. } => None,
            Proof::Provider { name, .. } => Some(name),
        }
    }

    pub(super) fn groups_are_cut(&self) -> bool {
        matches!(self.proof, Proof::Provider { groups_are_cut, .. } if groups_are_cut)
    }

    /// A session may outlast all grants that it began with.
    pub(super) fn has_grants(&self) -> bool {
        !self.grants.is_empty()
    }

    /// Whether the user has a right anywhere.
    pub(super) fn has(&self, right: Right) -> bool {
        self.grants.iter().any(|grant| grant.rights.contains(&right))
    }

    pub(super) fn has_in(&self, right: Right, tenant: TenantId) -> bool {
        if right.is_in_tenants() {
            tenants_with(&self.grants, right).any(|pattern| pattern.is(tenant))
        } else {
            self.has(right)
        }
    }

    /// The tenant of requests that name none: the first one in which the user has the right, or 0:0 if that entry is for many.
    pub(super) fn own_tenant(&self, right: Right) -> TenantId {
        // Who looks at spans and then erases them, naming no tenant either time, means the same one.
        let right = match right {
            Right::Erase if self.has(Right::Select) => Right::Select,
            other => other,
        };
        match tenants_with(&self.grants, right).next() {
            Some(TenantPattern::One(tenant)) => *tenant,
            // The page names none at first, and must be let in to offer others.
            Some(TenantPattern::Account(account)) if right == Right::Select && self.provider().is_some() => {
                TenantId::new(*account, 0)
            }
            _ => TenantId::default(),
        }
    }
}

/// Shows no secret.
impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("User").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Who sent a request, among its extensions behind the gate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UserName(pub Arc<str>);

/// What the sender of a request may do, among its extensions behind the gate.
#[derive(Clone, Debug)]
pub struct Visitor {
    pub(super) user: Arc<User>,
    /// Those that the request is about
    pub(super) asked: Vec<TenantId>,
}

impl Visitor {
    pub fn name(&self) -> &str {
        &self.user.name
    }

    /// Whether his provider has left out groups, so that he may lack rights or tenants.
    pub fn groups_are_cut(&self) -> bool {
        self.user.groups_are_cut()
    }

    /// Whether he has a right in all tenants that the request is about; anywhere, if it is about none.
    pub fn may(&self, right: Right) -> bool {
        self.user.has(right) && self.asked.iter().all(|tenant| self.may_in(right, *tenant))
    }

    pub fn may_in(&self, right: Right, tenant: TenantId) -> bool {
        self.user.has_in(right, tenant)
    }

    /// The tenants in which he may select. This says nothing of other rights there.
    pub fn tenants(&self) -> &[TenantPattern] {
        &self.user.selectable
    }
}
