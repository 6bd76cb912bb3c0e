//! One provider: which tokens are its own, and which user their claims make.

use super::super::user::{Proof, User};
use super::claims::Claims;
use super::error::ProviderError;
use super::jwt::Jwt;
use super::remote::{Bearer, Remote};
use super::rules::{Fact, Rules};
use super::sign_in::Registration;
use crate::telemetry::Seldom;
use axum::http::HeaderName;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Google's tokens have its issuer with or without the scheme.
const GOOGLE: (&str, &str) = ("https://accounts.google.com", "accounts.google.com");

/// What is said wherever a user may lack a grant for this reason.
pub(in crate::access) const GROUPS_ARE_CUT: &str = "the provider did not send all groups because the user is in too \
    many; configure it to send only this application's groups, or roles";

pub(super) struct Provider {
    pub(super) name: Arc<str>,
    pub(super) remote: Arc<Remote>,
    /// Of tokens on the APIs. Only with a `balancer` there may be none
    pub(super) audiences: Vec<String>,
    /// Where its tokens come beside `authorization`
    pub(super) header: Option<HeaderName>,
    /// The ARN of the load balancer that signs. AWS signs for all its customers with keys from the same place
    pub(super) balancer: Option<String>,
    pub(super) name_claim: Option<String>,
    pub(super) rules: Rules,
    /// Where people sign in with a browser
    pub(super) registration: Option<Registration>,
    pub(super) told: Seldom,
}

/// What is kept of the claims of somebody who has a grant.
pub(super) struct Identity {
    /// With the provider's name before it
    pub(super) name: Arc<str>,
    pub(super) facts: BTreeSet<Fact>,
    pub(super) groups_are_cut: bool,
}

impl Provider {
    pub(super) fn issuer(&self) -> &str {
        &self.remote.origin.issuer
    }

    pub(super) fn is_issuer_of(&self, token: &Jwt<'_>) -> bool {
        let named = token.claims.text("iss").unwrap_or_default();
        named == self.issuer() || (self.issuer(), named) == GOOGLE
    }

    /// Whether a token is meant for the APIs.
    pub(super) fn is_audience_of(&self, token: &Jwt<'_>) -> bool {
        let is_named = || {
            token
                .claims
                .values("aud")
                .iter()
                .any(|named| self.audiences.contains(named))
        };
        token.header.signer == self.balancer && (self.audiences.is_empty() || is_named())
    }

    /// For how much longer a token counts, if it is signed. Its times are looked at first: old tokens shall cause no search for old keys.
    pub(super) async fn check(&self, token: &Jwt<'_>, bearer: Bearer) -> Result<Duration, ProviderError> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let left = token.seconds_left(now.as_secs_f64())?;
        self.remote.check_signature(token, bearer).await?;
        Ok(Duration::try_from_secs_f64(left).unwrap_or(Duration::MAX))
    }

    /// Who has these claims, which have been checked.
    pub(super) fn identify(&self, claims: &Claims) -> Result<Identity, ProviderError> {
        let name: Arc<str> = format!("{}:{}", self.name, claims.name(self.name_claim.as_deref())).into();
        let (facts, groups_are_cut) = (self.rules.facts(claims), self.rules.miss_values(claims));
        if groups_are_cut && self.told.is_due(&name) {
            tracing::warn!(user = &*name, "{GROUPS_ARE_CUT}");
        }
        if facts.is_empty() {
            let reason = if groups_are_cut {
                format!("no grant matches {name}: {GROUPS_ARE_CUT}")
            } else {
                format!("no grant matches {name}: {}", self.rules.seen(claims))
            };
            return Err(ProviderError::NoGrant { user: name, reason });
        }
        Ok(Identity {
            name,
            facts,
            groups_are_cut,
        })
    }

    /// The user with the grants that the file has for him now.
    pub(super) fn user(&self, identity: Identity) -> User {
        let proof = Proof::Provider {
            name: self.name.clone(),
            groups_are_cut: identity.groups_are_cut,
        };
        User::new(identity.name, self.rules.grants(&identity.facts), proof)
    }
}

pub(super) fn wrong_issuer(token: &Jwt<'_>) -> ProviderError {
    ProviderError::refused_for(
        "the token is from a different issuer",
        token.claims.text("iss").unwrap_or_default(),
    )
}

pub(super) fn wrong_audience(token: &Jwt<'_>) -> ProviderError {
    match &token.header.signer {
        Some(signer) => ProviderError::refused_for("the token is from a different load balancer or client", signer),
        None => ProviderError::refused_for(
            "the token is for a different audience",
            &token.claims.values("aud").join(", "),
        ),
    }
}
