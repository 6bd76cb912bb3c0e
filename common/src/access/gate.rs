//! The gate: each request passes it before its route is looked up.

use super::credentials::{Shown, shown};
use super::cross_site::is_cross_site;
use super::needs::{Need, Needs, Right};
use super::refusal::Refusal;
use super::sessions::{self, Claim};
use super::user::{User, UserName, Visitor};
use super::users::{Unknown, Users};
use crate::ids::TenantId;
use crate::reload::Reloaded;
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
    /// Where it is about one
    tenant: Option<TenantId>,
    /// Further tenants that it asks about
    others: OtherTenants,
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
        let admitted = self.decide(need, request.headers(), session, peer).await;
        match admitted {
            Ok(Admitted { tenant, others, user }) => {
                if let Some(tenant) = tenant {
                    name(request.headers_mut(), tenant);
                }
                if !others.0.is_empty() {
                    request.extensions_mut().insert(others);
                }
                if let Some(user) = user {
                    request.extensions_mut().insert(UserName(user.name.clone()));
                    request.extensions_mut().insert(Visitor(user));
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
                tracing::debug!(path = request.uri().path(), ?refusal, "request refused");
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
    ) -> Result<Admitted, Refusal> {
        let users = self.users.as_ref().map(Reloaded::load_full);
        let user = match &users {
            Some(users) if !is_open(need, users) => Some(known(users, headers, session, peer).await?),
            _ => None,
        };
        let right = match need {
            Need::Right(right) => right,
            Need::SelectTogether => Right::Select,
            Need::Upkeep | Need::OrderToAll => Right::Admin,
            Need::Health | Need::Nothing | Need::Nodes => {
                return Ok(Admitted {
                    tenant: None,
                    others: OtherTenants::default(),
                    user: user.cloned(),
                });
            }
        };
        if let Some(user) = user
            && !user.rights.has(right)
        {
            return Err(Refusal::Forbidden(format!("the user has no right to {}", verb(right))));
        }
        let named = match right {
            Right::Insert | Right::Select | Right::Erase => {
                self.tenants(headers, user.map(|user| &**user), need == Need::SelectTogether)?
            }
            Right::Metrics | Right::Admin => Vec::new(),
        };
        let mut named = named.into_iter();
        Ok(Admitted {
            tenant: named.next(),
            others: OtherTenants(named.collect()),
            user: user.cloned(),
        })
    }

    /// The tenants that a request is about: one, unless it may name several.
    fn tenants(&self, headers: &HeaderMap, user: Option<&User>, several: bool) -> Result<Vec<TenantId>, Refusal> {
        let known = self.tenants.as_ref().map(Reloaded::load_full);
        let invalid = |error: TenantError| Refusal::Invalid(error.to_string());
        let together = match &known {
            Some(known) if several => tenancy::together(headers, known).map_err(invalid)?,
            _ => None,
        };
        let tenants = match together {
            Some(tenants) => tenants,
            None => {
                let named = tenancy::named(headers, known.as_deref()).map_err(invalid)?;
                vec![named.unwrap_or_else(|| user.map(User::own_tenant).unwrap_or_default())]
            }
        };
        match user {
            Some(user) if !tenants.iter().all(|tenant| user.may_name(*tenant)) => {
                Err(Refusal::Forbidden("the user may not name this tenant".to_owned()))
            }
            _ => Ok(tenants),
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

async fn known<'u>(
    users: &'u Users,
    headers: &HeaderMap,
    session: Option<Claim>,
    peer: Option<IpAddr>,
) -> Result<&'u Arc<User>, Refusal> {
    let shown = shown(headers);
    if let (Shown::Nothing, Some(session)) = (&shown, session)
        && let Some(user) = users.by_session(&session)
    {
        return Ok(user);
    }
    users.find(shown, peer).await.map_err(|unknown| match unknown {
        Unknown::NothingShown => Refusal::Unauthenticated("credentials are needed"),
        Unknown::Wrong => Refusal::Unauthenticated("the credentials are wrong"),
        Unknown::TooMany => Refusal::Busy("too many passwords are being checked"),
    })
}

/// Replaces all that names a tenant.
fn name(headers: &mut HeaderMap, tenant: TenantId) {
    for header in tenancy::HEADERS {
        headers.remove(header);
    }
    headers.insert(tenancy::ACCOUNT, HeaderValue::from(tenant.account()));
    headers.insert(tenancy::PROJECT, HeaderValue::from(tenant.project()));
}
