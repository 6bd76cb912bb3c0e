//! The gate: each request passes it before its route is looked up.

use super::cross_site::is_cross_site;
use super::needs::{Need, Needs, Right};
use super::providers::{GROUPS_ARE_CUT, ProviderError};
use super::refusal::Refusal;
use super::sessions::{self, Claim};
use super::user::{User, UserName, Visitor};
use super::users::{Unknown, Users};
use crate::audit::Trail;
use crate::ids::TenantId;
use crate::reload::Reloaded;
use crate::rpc_status::Spoken;
use crate::tenancy::{self, OtherTenants, TenantError, Tenants};
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::Response;
use std::net::IpAddr;
use std::sync::Arc;

/// Lets requests of one listener through, or refuses them. Behind it the headers `AccountID` and `ProjectID` name the
/// tenant that the user may name, and nothing else does.
pub struct Gate {
    needs: Needs,
    /// Without users everybody may do everything
    users: Option<Reloaded<Users>>,
    /// Without these tenants have numbers only
    tenants: Option<Reloaded<Tenants>>,
}

/// Whose a request is.
struct Admitted {
    /// Those that it is about; most have one
    tenants: Vec<TenantId>,
    /// Where users are known
    user: Option<Arc<User>>,
}

impl Gate {
    /// `None` where nothing is to be asked or mapped.
    pub(super) fn new(
        needs: Needs,
        users: Option<Reloaded<Users>>,
        tenants: Option<Reloaded<Tenants>>,
    ) -> Option<Self> {
        (users.is_some() || tenants.is_some()).then_some(Self { needs, users, tenants })
    }

    /// Lets `request` through as the user's and for one tenant, or gives the answer to it. `peer` is the other end of its connection.
    ///
    /// # Errors
    /// The answer that refuses it.
    pub async fn admit(&self, request: &mut Request, peer: Option<IpAddr>) -> Result<(), Box<Response>> {
        let need = self.needs.at(request.uri().path());
        // Browsers send cookies with whatever a page has them send, as long as it is of the same site.
        let session = sessions::claim(request.headers()).filter(|_| !is_cross_site(request));
        let trail = Trail::of(request.extensions());
        let admitted = self.decide(need, request.headers(), session, peer, &trail).await;
        match admitted {
            Ok(Admitted { tenants, user }) => {
                if let Some((first, others)) = tenants.split_first() {
                    name(request.headers_mut(), *first);
                    if !others.is_empty() {
                        request.extensions_mut().insert(OtherTenants(others.to_vec()));
                    }
                }
                if let Some(user) = user {
                    request.extensions_mut().insert(UserName(user.name.clone()));
                    request.extensions_mut().insert(Visitor { user, asked: tenants });
                }
                Ok(())
            }
            Err(refusal) => {
                let reason = match &refusal {
                    Refusal::Unauthenticated(_) => "unauthenticated",
                    Refusal::Forbidden(_) => "forbidden",
                    Refusal::Invalid(_) => "bad tenant",
                    Refusal::Busy(_) => "busy",
                    Refusal::NoOperator(_) => "no operator",
                };
                metrics::counter!("vt_requests_refused_total", "reason" => reason).increment(1);
                tracing::debug!(path = request.uri().path(), ?refusal, "request rejected");
                Err(Box::new(refusal.answer(request.headers())))
            }
        }
    }

    /// Whether a request is let through, and as whose.
    async fn decide(
        &self,
        need: Need,
        headers: &HeaderMap,
        session: Option<Claim>,
        peer: Option<IpAddr>,
        trail: &Trail,
    ) -> Result<Admitted, Refusal> {
        let user = match self.users.as_ref().map(Reloaded::load_full) {
            Some(users) if !is_open(need, &users) => {
                let found = users.sender(headers, session, peer).await;
                let streams = need == Need::SelectTogether && Spoken::of(headers) == Spoken::Grpc;
                Some(found.map_err(|unknown| refusal(unknown, streams && !users.providers.is_empty(), trail))?)
            }
            _ => None,
        };
        if let Some(user) = &user {
            trail.user(&user.name);
        }
        let tenants = self.allowed(need, headers, user.as_deref(), trail)?;
        Ok(Admitted { tenants, user })
    }

    /// The tenants that a request is about, if its user has the right in each of them.
    fn allowed(
        &self,
        need: Need,
        headers: &HeaderMap,
        user: Option<&User>,
        trail: &Trail,
    ) -> Result<Vec<TenantId>, Refusal> {
        let right = match need {
            Need::Right(right) => right,
            Need::SelectTogether => Right::Select,
            Need::Upkeep | Need::OrderToAll => Right::Admin,
            Need::Health | Need::Nothing | Need::Nodes => return Ok(Vec::new()),
        };
        if let Some(user) = user.filter(|user| !user.has(right)) {
            return Err(forbidden(
                user,
                format!("the user has no permission to {}", verb(right)),
            ));
        }
        if !right.is_in_tenants() {
            return Ok(Vec::new());
        }
        let own = user.map(|user| user.own_tenant(right)).unwrap_or_default();
        let tenants = self.tenants(headers, own, need == Need::SelectTogether)?;
        if let Some(user) = user
            && let Some(foreign) = tenants.iter().find(|tenant| !user.has_in(right, **tenant))
        {
            trail.detail("tenant", foreign.to_string());
            let reason = if user.has_in(Right::Select, *foreign) {
                format!("the user has no permission to {} in this tenant", verb(right))
            } else {
                "the user has no access to this tenant".to_owned()
            };
            return Err(forbidden(user, reason));
        }
        Ok(tenants)
    }

    /// The tenants that a request is about: one, unless it may name `several`; `own` if it names none.
    fn tenants(&self, headers: &HeaderMap, own: TenantId, several: bool) -> Result<Vec<TenantId>, Refusal> {
        let known = self.tenants.as_ref().map(Reloaded::load_full);
        let invalid = |error: TenantError| Refusal::Invalid(error.to_string());
        let together = match &known {
            Some(known) if several => tenancy::together(headers, known).map_err(invalid)?,
            _ => None,
        };
        match together {
            Some(tenants) => Ok(tenants),
            None => Ok(vec![
                tenancy::named(headers, known.as_deref())
                    .map_err(invalid)?
                    .unwrap_or(own),
            ]),
        }
    }
}

/// Whether anybody may have it.
fn is_open(need: Need, users: &Users) -> bool {
    match need {
        Need::Nothing | Need::Nodes => true,
        Need::Health => users.health_is_open,
        Need::Right(Right::Metrics) => users.metrics_are_open,
        Need::Right(_) | Need::SelectTogether | Need::Upkeep | Need::OrderToAll => false,
    }
}

fn verb(right: Right) -> &'static str {
    match right {
        Right::Insert => "insert",
        Right::Select => "select",
        Right::Metrics => "read metrics",
        Right::Admin => "administer",
        Right::Erase => "erase",
    }
}

fn forbidden(user: &User, reason: String) -> Refusal {
    Refusal::Forbidden(if user.groups_are_cut() {
        format!("{reason}; {GROUPS_ARE_CUT}")
    } else {
        reason
    })
}

/// What somebody is told who is not known. With `may_be_grafana`, he may expect that a user's token came along.
fn refusal(unknown: Unknown, may_be_grafana: bool, trail: &Trail) -> Refusal {
    match unknown {
        Unknown::NothingShown if may_be_grafana => Refusal::Unauthenticated(
            "credentials are required; Grafana does not forward the user's token when streaming: turn streaming off \
             in the data source, or give the data source its own credentials"
                .to_owned(),
        ),
        Unknown::NothingShown => Refusal::Unauthenticated("credentials are required".to_owned()),
        Unknown::Wrong => Refusal::Unauthenticated("invalid credentials".to_owned()),
        Unknown::TooMany => Refusal::Busy("too many password checks are in progress".to_owned()),
        Unknown::Token(error) => {
            trail.refused(&error.reason());
            match &error {
                ProviderError::Refused { .. } => Refusal::Unauthenticated(error.to_string()),
                ProviderError::NoGrant { user, .. } => {
                    trail.user(user);
                    Refusal::Forbidden(error.to_string())
                }
                // Senders drop their spans at 401, and keep them at 503.
                ProviderError::Away => Refusal::Busy(error.to_string()),
            }
        }
    }
}

/// Replaces all that names a tenant.
fn name(headers: &mut HeaderMap, tenant: TenantId) {
    for header in tenancy::HEADERS {
        headers.remove(header);
    }
    headers.insert(tenancy::ACCOUNT, HeaderValue::from(tenant.account()));
    headers.insert(tenancy::PROJECT, HeaderValue::from(tenant.project()));
}
