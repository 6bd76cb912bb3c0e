//! The calls below `/select/retention`. Bodies are JSON, and what is not understood in them is refused.

use super::days::{Overview, Stock, Stores};
use super::trial::Trial;
use super::{ApiError, RetentionApi, effect, file};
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
use common::time::TimeRange;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

type Api = State<Arc<RetentionApi>>;

/// In place of a day.
const ALL_DAYS: &str = "all";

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
            let why = "retention rules and partitions are shared by all tenants: send the request without a tenant";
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
    /// Whatever a trial would warn of
    #[serde(default)]
    force: bool,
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
            "send parameters in the request body, not in the URL",
        ));
    }
    let body = read_body(body, 2 * KeepRules::MOST_BYTES, "body").await?;
    let body =
        serde_json::from_slice(&body).map_err(|error| ApiError::bad_request(format!("invalid JSON body: {error}")))?;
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
    let (operator, RulesBody { rules, force, dry_run }) = read(request).await?;
    operator.note_dry_run(dry_run);
    // Searches may name people, and the audit log outlives erasures.
    operator.trail.detail("rules_sha256", sha256(rules.as_bytes()));
    let rules = api.rules(rules).await?;
    if !force {
        let warnings = api.trial(&operator, &rules, None).await?.warnings.join("; ");
        if !warnings.is_empty() {
            let why = format!("the rules were not applied: {warnings}. To apply them anyway, add \"force\": true");
            return Err(ApiError::new(StatusCode::CONFLICT, why));
        }
    }
    api.give(&operator, KeepOrder::SetRules(Some(rules)), dry_run).await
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

    /// Before it is given: its client may not wait.
    fn note_order(&self, effect: &str) {
        self.trail.detail("effect", effect);
        let user = self.by.user.as_deref();
        tracing::warn!(user, effect, "downsampling operation submitted");
    }
}

pub(super) fn refused(why: String) -> ApiError {
    ApiError::new(StatusCode::CONFLICT, why)
}

fn not_given(error: WriteError) -> ApiError {
    match error {
        WriteError::Invalid(why) => refused(why),
        other => ApiError::new(StatusCode::BAD_GATEWAY, other.to_string()),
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
            text: "partition sizes".to_owned(),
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
        if day == ALL_DAYS {
            operator.trail.detail("day", ALL_DAYS);
            return self.about_all_days(&operator, order, dry_run).await;
        }
        let day = date(&day)?;
        operator.trail.detail("day", day.to_string());
        self.give(&operator, order(day.0), dry_run).await
    }

    /// Oldest first: their time to undo ends first. A day that is refused, as that time has just ended, holds up no other.
    async fn about_all_days(
        &self,
        operator: &Operator,
        order: fn(u32) -> KeepOrder,
        dry_run: bool,
    ) -> Result<Json<Ordered>, ApiError> {
        let stores = self.stores().await?;
        let (orders, effect) = effect::of_all_days(order, stores.keeping()).map_err(refused)?;
        let mut failures = Vec::new();
        if !dry_run {
            operator.note_order(&effect);
            for order in &orders {
                match self.keepers.order(order, &stores.answering()).await {
                    Ok(()) => {}
                    Err(WriteError::Invalid(why)) => failures.push(why),
                    Err(other) => return Err(not_given(other)),
                }
            }
        }
        match failures.is_empty() {
            true => Ok(Json(Ordered { effect, done: !dry_run })),
            false => Err(refused(format!(
                "{}. All other partitions were processed",
                failures.join("; ")
            ))),
        }
    }

    async fn give(&self, operator: &Operator, order: KeepOrder, dry_run: bool) -> Result<Json<Ordered>, ApiError> {
        let stores = self.stores().await?;
        // An undo must not depend on a query.
        let stock = match order {
            KeepOrder::SetRules(Some(_)) => self.stock(operator, true).await?,
            _ => Stock::default(),
        };
        let effect = effect::of(&order, &stores, &stock).map_err(refused)?;
        if !dry_run {
            operator.note_order(&effect);
            let given = self.keepers.order(&order, &stores.answering()).await;
            given.map_err(not_given)?;
        }
        Ok(Json(Ordered { effect, done: !dry_run }))
    }
}
