//! Who fills the disk: bytes, spans and the CPU time of queries by tenant, service, attribute or attribute key, for the page and for
//! `vtctl usage`. `request` reads what is asked, and `report` makes the answer of the groups that storage gives.

mod report;
mod request;
#[cfg(test)]
mod tests;

use crate::SelectConfig;
use crate::http::{Params, mark_partial};
use crate::query::{AnswerKind, Failure, PlainText, QueryRequest, QueryRunner};
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::{Json, Router};
use common::access::{Right, Visitor};
use common::ids::TenantId;
use common::query::Answer;
use common::running::Caller;
use common::tenancy::{Quotas, tenant_of};
use common::time::UnixNanos;
use report::{Price, Report};
use request::{Dimension, UsageRequest};
use std::sync::Arc;

const PATH: &str = "/select/usage";

type ApiError = Failure<PlainText>;

/// What all calls share.
pub(crate) struct UsageApi {
    runner: Arc<QueryRunner>,
    currency: String,
    /// For the names of tenants
    quotas: Option<Arc<Quotas>>,
}

impl UsageApi {
    pub(crate) fn new(config: &SelectConfig, runner: Arc<QueryRunner>) -> Self {
        Self {
            quotas: runner.quotas().cloned(),
            currency: config.usage_currency.clone(),
            runner,
        }
    }

    pub(crate) fn router(self) -> Router {
        Router::new().route(PATH, get(usage)).with_state(Arc::new(self))
    }

    fn price(&self) -> Option<Price> {
        Some(Price::new(self.runner.gigabyte_price()?, &self.currency))
    }

    /// Of several names the first in the alphabet.
    fn name_of(&self, tenant: TenantId) -> Option<String> {
        let tenants = self.quotas.as_ref()?.tenants();
        let names = tenants.names().filter(|(_, named)| *named == tenant);
        names.map(|(name, _)| name).min().map(str::to_owned)
    }
}

/// Who asks, as far as it decides what he is shown of other tenants.
struct Viewer {
    visitor: Option<Visitor>,
    tenant: TenantId,
}

impl Viewer {
    /// Without users a proxy may confine its clients by naming their tenants: who names one sees only that.
    fn sees(&self, tenant: TenantId) -> bool {
        match &self.visitor {
            Some(visitor) => visitor.tenants().iter().any(|pattern| pattern.is(tenant)),
            None => self.tenant == tenant || self.tenant == TenantId::default(),
        }
    }

    /// Whether he sees what all tenants take together, and the rest of the disks.
    fn sees_disk(&self) -> bool {
        match &self.visitor {
            Some(visitor) => visitor.may(Right::Admin),
            None => self.tenant == TenantId::default(),
        }
    }
}

/// `GET /select/usage`.
async fn usage(State(api): State<Arc<UsageApi>>, request: Request) -> Result<Response, ApiError> {
    let (head, _) = request.into_parts();
    let params = Params::parse(head.uri.query());
    let tenant = tenant_of(&head.headers).map_err(|error| ApiError::bad_request(error.to_string()))?;
    let visitor = head.extensions.get::<Visitor>().cloned();
    let wanted = UsageRequest::of(&params, UnixNanos::now()).map_err(ApiError::bad_request)?;
    let (by, text) = (Caller::of(&head.extensions), head.uri.to_string());
    let asked = QueryRequest::new::<PlainText>(&by, &text, AnswerKind::Numbers, &params)?;
    let session = api.runner.begin(tenant, None, asked).await?;
    let Answer::Groups { groups, .. } = session.whole(wanted.plan(tenant)).await? else {
        return Err(ApiError::unexpected());
    };
    let partial = session.is_partial();
    let report = session.work(move |_| {
        let report = match wanted.by {
            Dimension::Tenant => {
                let name_of = |tenant| api.name_of(tenant);
                Report::of_tenants(&wanted, &groups, &Viewer { visitor, tenant }, name_of, api.price())?
            }
            _ => Report::of_spans(&wanted, &groups, tenant, api.price())?,
        };
        Ok::<_, ApiError>(Json(Report { partial, ..report }).into_response())
    });
    let response = report.await?;
    session.answered();
    Ok(mark_partial(response, partial))
}
