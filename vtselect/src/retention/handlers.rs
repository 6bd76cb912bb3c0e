//! The calls below `/select/retention`. Bodies are JSON, and what is not understood in them is refused.

use super::days::{Overview, Stock, Stores};
use super::effect::effect;
use super::trial::Trial;
use super::{ApiError, RetentionApi, file};
use crate::http::read_body;
use crate::query::{AnswerKind, QueryRequest};
use axum::Json;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use common::access::{Right, Visitor};
use common::audit::Trail;
use common::cluster::{KeepOrder, KeepRules};
use common::contract::WriteError;
use common::date::Date;
use common::erasure::sha256;
use common::ids::TenantId;
use common::query::usage::UsageQuery;
use common::query::{Answer, Filter, Plan, Shape};
use common::running::Caller;
use common::tenancy::tenant_of;
use common::time::{TimeRange, UnixNanos};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

type Api = State<Arc<RetentionApi>>;

/// Who calls.
pub(super) struct Operator {
    pub(super) by: Caller,
    visitor: Option<Visitor>,
    trail: Trail,
}

impl Operator {
    fn of(head: &Parts) -> Result<Self, ApiError> {
        let visitor = head.extensions.get::<Visitor>().cloned();
        // Without users a proxy may confine its clients by naming their tenants.
        if visitor.is_none() && tenant_of(&head.headers).ok() != Some(TenantId::default()) {
            let why = "keep rules and days are those of all tenants: ask without naming one";
            return Err(ApiError::new(StatusCode::FORBIDDEN, why));
        }
        Ok(Self {
            by: Caller::of(&head.extensions),
            visitor,
            trail: Trail::of(&head.extensions),
        })
    }

    /// How many traces a search finds tells what they say.
    pub(super) fn may_read(&self, tenant: TenantId) -> bool {
        (self.visitor.as_ref()).is_none_or(|visitor| visitor.may_in(Right::Select, tenant))
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TrialBody {
    rules: String,
    day: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RulesBody {
    rules: String,
    #[serde(default)]
    dry_run: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OffBody {
    #[serde(default)]
    dry_run: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DayBody {
    day: String,
    #[serde(default)]
    dry_run: bool,
}

/// The answer to an order.
#[derive(Serialize)]
pub(super) struct Ordered {
    effect: String,
    /// `false` after a dry run
    done: bool,
}

async fn read<T: DeserializeOwned>(request: Request) -> Result<(Operator, T), ApiError> {
    let (head, body) = request.into_parts();
    let operator = Operator::of(&head)?;
    // `?dry_run=true` must not be passed over.
    if head.uri.query().is_some_and(|query| !query.is_empty()) {
        return Err(ApiError::bad_request(
            "parameters stand in the body, not in the address",
        ));
    }
    let body = read_body(body, 2 * KeepRules::MOST_BYTES, "body").await?;
    let body =
        serde_json::from_slice(&body).map_err(|error| ApiError::bad_request(format!("the body, in JSON: {error}")))?;
    Ok((operator, body))
}

fn date(text: &str) -> Result<Date, ApiError> {
    text.parse()
        .map_err(|error| ApiError::bad_request(format!("day: {error}")))
}

/// `GET /`: the rules, and what has become of each day.
pub(super) async fn show(State(api): Api, head: Parts) -> Result<Json<Overview>, ApiError> {
    let operator = Operator::of(&head)?;
    let (stores, stock) = tokio::try_join!(api.stores(), api.stock(&operator, true))?;
    Ok(Json(Overview::new(&stores, &stock, &api.prices)))
}

/// `POST /try`.
pub(super) async fn try_rules(State(api): Api, request: Request) -> Result<Json<Trial>, ApiError> {
    Trail::of(request.extensions()).changes_nothing();
    let (operator, TrialBody { rules, day }) = read(request).await?;
    let (rules, day) = (api.rules(rules).await?, day.as_deref().map(date).transpose()?);
    Ok(Json(api.trial(&operator, &rules, day).await?))
}

/// `POST /set`.
pub(super) async fn set(State(api): Api, request: Request) -> Result<Json<Ordered>, ApiError> {
    let (operator, RulesBody { rules, dry_run }) = read(request).await?;
    operator.note_dry_run(dry_run);
    // Searches may name people, and the audit log outlives erasures.
    operator.trail.detail("rules_sha256", sha256(rules.as_bytes()));
    let order = KeepOrder::SetRules(Some(api.rules(rules).await?));
    api.give(&operator, order, dry_run).await
}

/// `POST /off`.
pub(super) async fn off(State(api): Api, request: Request) -> Result<Json<Ordered>, ApiError> {
    let (operator, OffBody { dry_run }) = read(request).await?;
    operator.note_dry_run(dry_run);
    api.give(&operator, KeepOrder::SetRules(None), dry_run).await
}

/// `POST /undo`.
pub(super) async fn undo(State(api): Api, request: Request) -> Result<Json<Ordered>, ApiError> {
    api.about_day(request, |day| KeepOrder::Undo { day }).await
}

/// `POST /redo`.
pub(super) async fn redo(State(api): Api, request: Request) -> Result<Json<Ordered>, ApiError> {
    api.about_day(request, |day| KeepOrder::Redo { day }).await
}

/// `POST /confirm`.
pub(super) async fn confirm(State(api): Api, request: Request) -> Result<Json<Ordered>, ApiError> {
    api.about_day(request, |day| KeepOrder::Confirm { day }).await
}

impl Operator {
    fn note_dry_run(&self, dry_run: bool) {
        if dry_run {
            self.trail.changes_nothing();
        }
    }
}

impl RetentionApi {
    /// Regular expressions may take long to compile.
    async fn rules(&self, text: String) -> Result<KeepRules, ApiError> {
        let prices = self.runner.prices();
        let read = tokio::task::spawn_blocking(move || file::read(&text, &prices)).await;
        let read = read.map_err(|error| ApiError::internal(error.to_string()))?;
        read.map_err(ApiError::bad_request)
    }

    pub(super) async fn stores(&self) -> Result<Stores, ApiError> {
        Stores::of(self.keepers.reports().await).map_err(|why| ApiError::new(StatusCode::BAD_GATEWAY, why))
    }

    pub(super) async fn stock(&self, operator: &Operator, may_be_partial: bool) -> Result<Stock, ApiError> {
        let asked = QueryRequest {
            by: operator.by.clone(),
            text: "the sizes of days".to_owned(),
            kind: AnswerKind::Numbers,
            partial: Some(may_be_partial),
        };
        let plan = Plan {
            tenant: TenantId::default(),
            range: TimeRange::ALL,
            filter: Filter::All,
            shape: Shape::Usage(UsageQuery::Disk),
        };
        match self.runner.run(plan, asked).await?.answer {
            Answer::Groups { groups, .. } => Ok(Stock::of(&groups)),
            _ => Err(ApiError::unexpected()),
        }
    }

    async fn about_day(&self, request: Request, order: fn(u32) -> KeepOrder) -> Result<Json<Ordered>, ApiError> {
        let (operator, DayBody { day, dry_run }) = read(request).await?;
        operator.note_dry_run(dry_run);
        let day = date(&day)?;
        operator.trail.detail("day", day.to_string());
        self.give(&operator, order(day.0), dry_run).await
    }

    async fn give(&self, operator: &Operator, order: KeepOrder, dry_run: bool) -> Result<Json<Ordered>, ApiError> {
        let stores = self.stores().await?;
        // An undo must not depend on a query.
        let stock = match order {
            KeepOrder::SetRules(Some(_)) => self.stock(operator, true).await?,
            _ => Stock::default(),
        };
        let today = stores.newest.today.unwrap_or_else(|| UnixNanos::now().day());
        let refused = |why| ApiError::new(StatusCode::CONFLICT, why);
        let effect = effect(&order, stores.keeping(), today, &stock).map_err(refused)?;
        if !dry_run {
            // Before the order is given: its client may not wait.
            operator.trail.detail("effect", &effect);
            let given = self.keepers.order(&order, &stores.answering()).await;
            given.map_err(|error| match error {
                WriteError::Invalid(why) => refused(why),
                other => ApiError::new(StatusCode::BAD_GATEWAY, other.to_string()),
            })?;
            tracing::warn!(
                user = operator.by.user.as_deref(),
                effect,
                "an order about thinning was given"
            );
        }
        Ok(Json(Ordered { effect, done: !dry_run }))
    }
}
