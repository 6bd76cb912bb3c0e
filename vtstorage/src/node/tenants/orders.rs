//! `/cluster/tenants`: the tenants with a retention or a quota of their own, and changing these.

use super::census::Census;
use super::effect::Outcome;
use super::keeper::{AllDays, KeeperError, TenantKeeper};
use super::listing::listing;
use crate::cluster::ProposeError;
use crate::node::answers::{error, not_done};
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::http::StatusCode;
use axum::middleware::from_fn;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use common::audit::Trail;
use common::cluster::{AtLimit, TenantChange, TenantPolicy};
use common::config::{ByteSize, Period};
use common::http::count_requests;
use common::ids::TenantId;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const SECONDS_PER_DAY: u64 = 86_400;
/// How long an order waits for nodes to finish deleting days that it would show again.
const DELETION: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);

impl TenantKeeper {
    /// The path.
    pub fn router(&self) -> Router {
        Router::new()
            .route("/cluster/tenants", get(list).post(order))
            .layer(from_fn(count_requests))
            .with_state(self.clone())
    }

    async fn listing(&self) -> Result<Value, KeeperError> {
        let all = self.days()?;
        let tenants = all.listed.iter().map(|(tenant, _)| tenant).collect();
        Ok(listing(self, &all, &self.census(tenants).await?))
    }
}

/// What is asked for. What it does not name stays as it is.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct TenantOrder {
    tenant: String,
    /// Whole days, or `default`
    retention: Option<String>,
    /// A size, or `none`
    max_bytes: Option<String>,
    at_limit: Option<AtLimit>,
    /// Only say what would come of it
    #[serde(default)]
    dry_run: bool,
}

impl TenantOrder {
    fn tenant(&self) -> Result<TenantId, String> {
        let tenant = self.tenant.parse::<TenantId>();
        tenant.map_err(|why| format!("tenant: {why}. Tenant names from --tenant.config are not supported here"))
    }

    /// The policy that it makes of the present one.
    fn policy(&self, now: TenantPolicy) -> Result<TenantPolicy, String> {
        if self.retention.is_none() && self.max_bytes.is_none() && self.at_limit.is_none() {
            return Err("specify at least one of retention, max_bytes and at_limit".to_owned());
        }
        let retention_days = self.retention.as_deref().map_or(Ok(now.retention_days), days_of)?;
        let max_bytes = self.max_bytes.as_deref().map_or(Ok(now.max_bytes), bytes_of)?;
        let at_limit = match (max_bytes, self.at_limit) {
            (None, Some(_)) => return Err("at_limit applies only to a quota: specify max_bytes too".to_owned()),
            // The next quota deletes nothing unless it is told to.
            (None, None) => AtLimit::default(),
            (Some(_), at_limit) => at_limit.unwrap_or(now.at_limit),
        };
        Ok(TenantPolicy {
            retention_days,
            max_bytes,
            at_limit,
        })
    }
}

fn days_of(text: &str) -> Result<Option<u32>, String> {
    if text == "default" {
        return Ok(None);
    }
    let bad =
        |why: &str| format!("retention: {why}. Specify days, such as 30d, or `default` for the default retention");
    // Elsewhere a bare number is months, and whoever writes one here may mean days.
    if text.trim().parse::<f64>().is_ok() {
        return Err(bad("the number has no unit"));
    }
    let period = Period::parse_months(text).map_err(|why| bad(&why.to_string()))?;
    let seconds = period.as_duration().as_secs();
    match u32::try_from(seconds / SECONDS_PER_DAY) {
        Ok(days) if days > 0 && seconds.is_multiple_of(SECONDS_PER_DAY) => Ok(Some(days)),
        _ => Err(bad("it must be one or more whole days")),
    }
}

fn bytes_of(text: &str) -> Result<Option<u64>, String> {
    match text {
        "none" => Ok(None),
        size => match size.parse::<ByteSize>() {
            Ok(size) => Ok(Some(size.bytes())),
            Err(why) => Err(format!("max_bytes: {why}. `none` removes the quota")),
        },
    }
}

/// What an order comes to.
struct Planned {
    changes: Vec<TenantChange>,
    effect: String,
    /// It would show days that have left the bin, and of which some nodes still have spans
    is_too_early: bool,
}

/// The policy, and with it what follows from its quota: when the order is answered, all is as it was said.
fn plan(keeper: &TenantKeeper, all: &AllDays, census: &Census, order: &TenantOrder) -> Result<Planned, String> {
    let (tenant, general) = (order.tenant()?, &all.general);
    let (before, stocks) = (all.listed.days_of(tenant, general), census.of(tenant));
    let (policy, today) = (order.policy(before.policy)?, general.today.unwrap_or_default());
    let (mut listed, set) = (all.listed.clone(), TenantChange::Set { tenant, policy });
    listed.change(&set, general)?;
    let mut changes = vec![set];
    let unjudged = listed.days_of(tenant, general);
    let verdict = unjudged.judge(stocks, today);
    if verdict != unjudged.verdict {
        let judged = TenantChange::Judge {
            tenant,
            policy,
            verdict,
        };
        listed.change(&judged, general)?;
        changes.push(judged);
    }
    let shown_again = unjudged.first_day..before.gone_before();
    let is_too_early = stocks.keys().any(|day| shown_again.contains(day));
    let outcome = Outcome {
        tenant,
        before: &before,
        after: &listed.days_of(tenant, general),
        stocks,
        today,
        general_retention: Period::from_secs(all.retention_seconds),
        bin_period: keeper.trash_period(),
        at: &keeper.at,
    };
    let copies = keeper.cluster.as_ref().map(|_| "Sizes are per replica.".to_owned());
    let sentences = [Some(outcome.effect()), copies, census.doubt.clone()];
    let effect = sentences.into_iter().flatten().collect::<Vec<_>>().join(" ");
    Ok(Planned {
        changes,
        effect,
        is_too_early,
    })
}

/// Why an order was not carried out.
enum NotCarriedOut {
    Wrong(String),
    TooEarly,
    Failed(KeeperError),
}

impl From<KeeperError> for NotCarriedOut {
    fn from(why: KeeperError) -> Self {
        Self::Failed(why)
    }
}

async fn carry_out(keeper: &TenantKeeper, order: &TenantOrder, trail: &Trail) -> Result<Value, NotCarriedOut> {
    let tenant = order.tenant().map_err(NotCarriedOut::Wrong)?;
    let deadline = Instant::now() + DELETION;
    // Otherwise some nodes would keep what others have deleted, and answers would depend on which one is asked.
    let Planned { changes, effect, .. } = loop {
        let census = keeper.census(vec![tenant]).await?;
        let planned = plan(keeper, &keeper.newest_days().await?, &census, order).map_err(NotCarriedOut::Wrong)?;
        match planned.is_too_early && !order.dry_run {
            false => break planned,
            true if Instant::now() < deadline => sleep(PAUSE).await,
            true => return Err(NotCarriedOut::TooEarly),
        }
    };
    if order.dry_run {
        trail.changes_nothing();
        return Ok(json!({ "effect": effect }));
    }
    trail.detail("tenant", tenant.to_string());
    trail.detail("effect", &effect);
    for change in changes {
        keeper.change(change).await?;
    }
    tracing::warn!("an operator changed a tenant's retention or quota. {effect}");
    Ok(keeper.listing().await?)
}

async fn list(State(keeper): State<TenantKeeper>) -> Response {
    match keeper.listing().await {
        Ok(listing) => Json(listing).into_response(),
        Err(why) => error(StatusCode::SERVICE_UNAVAILABLE, why),
    }
}

async fn order(
    State(keeper): State<TenantKeeper>,
    trail: Trail,
    order: Result<Json<TenantOrder>, JsonRejection>,
) -> Response {
    let order = match order {
        Ok(Json(order)) => order,
        Err(why) => return error(StatusCode::BAD_REQUEST, why.body_text()),
    };
    match carry_out(&keeper, &order, &trail).await {
        Ok(answer) => Json(answer).into_response(),
        Err(NotCarriedOut::TooEarly) => error(
            StatusCode::CONFLICT,
            "partitions of this tenant have left the trash and are being deleted, and this request would make part of \
             them visible again. Nothing was changed: retry when the deletion has finished. The command under `bin` \
             in `vtctl tenants` restores the partitions that are still in the trash",
        ),
        Err(NotCarriedOut::Wrong(why)) => error(StatusCode::BAD_REQUEST, why),
        Err(NotCarriedOut::Failed(KeeperError::Cluster(ProposeError::Refused(why)))) => {
            error(StatusCode::BAD_REQUEST, why)
        }
        Err(NotCarriedOut::Failed(KeeperError::Cluster(why))) => {
            not_done(why, "`vtctl tenants` shows the current settings")
        }
        Err(NotCarriedOut::Failed(why)) => error(StatusCode::SERVICE_UNAVAILABLE, why),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: TenantPolicy = TenantPolicy {
        retention_days: Some(30),
        max_bytes: Some(1_000),
        at_limit: AtLimit::DropOldestDay,
    };

    fn policy(fields: &str) -> Result<TenantPolicy, String> {
        let order = serde_json::from_str::<TenantOrder>(&format!(r#"{{"tenant":"5"{fields}}}"#));
        order.map_err(|why| why.to_string())?.policy(NOW)
    }

    #[test]
    fn what_an_order_does_not_name_stays() {
        let retention_days = Some(14);
        assert_eq!(
            policy(r#","retention":"2w""#),
            Ok(TenantPolicy { retention_days, ..NOW })
        );
        let max_bytes = Some(2_048);
        assert_eq!(policy(r#","max_bytes":"2KiB""#), Ok(TenantPolicy { max_bytes, ..NOW }));
        assert_eq!(
            policy(r#","retention":"default","max_bytes":"none""#),
            Ok(TenantPolicy::default())
        );
    }

    #[test]
    fn what_cannot_be_meant_is_refused_with_the_reason() {
        for (fields, part) in [
            ("", "at least one"),
            (r#","retention":"7""#, "has no unit"),
            (r#","retention":"36h""#, "whole days"),
            (r#","retention":"0d""#, "whole days"),
            (r#","retention":"none""#, "`default`"),
            (r#","max_bytes":"much""#, "`none` removes"),
            (r#","max_bytes":"none","at_limit":"refuse""#, "specify max_bytes"),
            (r#","at_limit":"drop""#, "drop_oldest_day"),
            (r#","days":3"#, "unknown field"),
        ] {
            let refused = policy(fields).unwrap_err();
            assert!(refused.contains(part), "{fields}: {refused}");
        }
    }
}
