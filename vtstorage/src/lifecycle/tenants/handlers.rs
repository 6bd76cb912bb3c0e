//! `/cluster/tenants`: lists and changes the retentions and quotas of individual tenants.

use super::effect::TenantPolicyEffect;
use super::listing::tenants_response;
use super::service::{TenantPolicyService, TenantRetentionSnapshot};
use super::usage::TenantUsageEstimate;
use crate::admin_response::{AdminError, AdminResult, json_response};
use crate::lifecycle::metadata_store::MetadataError;
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::http::StatusCode;
use axum::middleware::from_fn;
use axum::response::IntoResponse as _;
use axum::routing::get;
use axum::{Json, Router};
use common_base::config::{ByteSize, Period};
use common_base::error_code::ErrorCode;
use common_cluster::{QuotaAction, TenantChange, TenantPolicy, TenantRejection};
use common_model::ids::TenantId;
use common_server::access::AdminScope;
use common_server::api::admin::{AdminEffectResponse, AdminErrorResponse};
use common_server::api::tenants::{TenantPoliciesResponse, TenantPolicyOutcome, TenantPolicyRequest};
use common_server::audit::AuditContext;
use common_server::http::count_requests;
use std::cmp::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use utoipa::OpenApi;
use vtstorage_raft::ProposeError;

const SECONDS_PER_DAY: u64 = 86_400;
/// Maximum time that a request waits for nodes to finish deleting partitions that it would make visible again.
const DELETION_WAIT_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

#[derive(OpenApi)]
#[openapi(paths(list_tenant_policies, change_tenant_policy))]
pub(crate) struct TenantsApiDoc;

impl TenantPolicyService {
    /// Returns the route for `/cluster/tenants`.
    pub(crate) fn router(&self) -> Router {
        Router::new()
            .route("/cluster/tenants", get(list_tenant_policies).post(change_tenant_policy))
            .layer(from_fn(count_requests))
            .with_state(self.clone())
    }

    async fn list_tenants(&self, scope: &AdminScope) -> Result<TenantPoliciesResponse, MetadataError> {
        let snapshot = self.snapshot()?;
        let tenants = snapshot.overrides.iter().map(|(tenant, _)| tenant);
        let tenants = tenants.filter(|tenant| scope.includes(*tenant)).collect();
        Ok(tenants_response(
            self,
            scope,
            &snapshot,
            &self.collect_usage(tenants).await?,
        ))
    }
}

const DELETION_IN_PROGRESS: &str = "partitions of this tenant have left the trash and are being deleted, and this request \
    would make part of them visible again. Nothing was changed: retry when the deletion has finished. The command under \
    `bin` in `vtctl tenants` restores the partitions that are still in the trash";
const RETENTION_HINT: &str = "Specify days, such as 30d, or `default` for the default retention";

/// The reason why a request is invalid. Strings are the messages of the parsers.
#[derive(PartialEq, Debug, thiserror::Error)]
enum InvalidTenantRequest {
    #[error("tenant: {0}. Tenant names from --tenant.config are not supported here")]
    Tenant(String),
    #[error("specify at least one of retention, max_bytes and at_limit")]
    Empty,
    #[error("at_limit applies only to a quota: specify max_bytes too")]
    ActionWithoutQuota,
    #[error("retention: {0}. {RETENTION_HINT}")]
    Retention(String),
    #[error("retention: the number has no unit. {RETENTION_HINT}")]
    RetentionWithoutUnit,
    #[error("retention: it must be one or more whole days. {RETENTION_HINT}")]
    RetentionNotInDays,
    #[error("max_bytes: {0}. `none` removes the quota")]
    Quota(String),
    #[error(transparent)]
    Rejected(#[from] TenantRejection),
}

fn parse_tenant(request: &TenantPolicyRequest) -> Result<TenantId, InvalidTenantRequest> {
    let tenant = request.tenant.parse::<TenantId>();
    tenant.map_err(|error| InvalidTenantRequest::Tenant(error.to_string()))
}

/// Applies the request to the current policy and returns the result.
fn apply_request(request: &TenantPolicyRequest, current: TenantPolicy) -> Result<TenantPolicy, InvalidTenantRequest> {
    if request.retention.is_none() && request.max_bytes.is_none() && request.at_limit.is_none() {
        return Err(InvalidTenantRequest::Empty);
    }
    let retention_days = request
        .retention
        .as_deref()
        .map_or(Ok(current.retention_days), parse_retention_days)?;
    let max_bytes = request
        .max_bytes
        .as_deref()
        .map_or(Ok(current.max_bytes), parse_max_bytes)?;
    let at_limit = match (max_bytes, request.at_limit) {
        (None, Some(_)) => return Err(InvalidTenantRequest::ActionWithoutQuota),
        // A later quota deletes nothing unless that is requested explicitly.
        (None, None) => QuotaAction::default(),
        (Some(_), at_limit) => at_limit.unwrap_or(current.at_limit),
    };
    Ok(TenantPolicy {
        retention_days,
        max_bytes,
        at_limit,
    })
}

fn parse_retention_days(text: &str) -> Result<Option<u32>, InvalidTenantRequest> {
    if text == "default" {
        return Ok(None);
    }
    // Elsewhere a bare number means months, but here the user may mean days.
    if text.trim().parse::<f64>().is_ok() {
        return Err(InvalidTenantRequest::RetentionWithoutUnit);
    }
    let period = Period::parse_months(text).map_err(|error| InvalidTenantRequest::Retention(error.to_string()))?;
    let seconds = period.as_duration().as_secs();
    match u32::try_from(seconds / SECONDS_PER_DAY) {
        Ok(days) if days > 0 && seconds.is_multiple_of(SECONDS_PER_DAY) => Ok(Some(days)),
        _ => Err(InvalidTenantRequest::RetentionNotInDays),
    }
}

fn parse_max_bytes(text: &str) -> Result<Option<u64>, InvalidTenantRequest> {
    match text {
        "none" => Ok(None),
        size => match size.parse::<ByteSize>() {
            Ok(size) => Ok(Some(size.bytes())),
            Err(error) => Err(InvalidTenantRequest::Quota(error.to_string())),
        },
    }
}

/// The changes that a request results in, and their effect.
struct TenantChangePlan {
    changes: Vec<TenantChange>,
    effect: String,
    /// True if the request would expose partitions that have left the trash, but of which some nodes still have spans.
    is_too_early: bool,
    /// `Greater` if the request raises or removes the quota, and `Less` if it lowers or adds one.
    quota_change: Ordering,
    /// The tenant's new retention, if the request extends it.
    extended_retention: Option<Period>,
}

/// Returns the new retention, unless it is unchanged or shortens the tenant's own. Replacing the default with an own
/// retention always counts as an extension, because that would outlast a shorter default.
fn extended_retention(before: TenantPolicy, after: TenantPolicy, default: Period) -> Option<Period> {
    let own = |policy: TenantPolicy| {
        let days = policy.retention_days?;
        Some(Period::from_secs(u64::from(days) * SECONDS_PER_DAY))
    };
    let retention = own(after).unwrap_or(default);
    let is_extended = own(after) != own(before) && own(before).is_none_or(|before| retention > before);
    is_extended.then_some(retention)
}

/// Plans the policy change together with the consequences of its quota, so that the described effect holds when the
/// request returns.
fn plan_changes(
    service: &TenantPolicyService,
    snapshot: &TenantRetentionSnapshot,
    usage: &TenantUsageEstimate,
    request: &TenantPolicyRequest,
) -> Result<TenantChangePlan, InvalidTenantRequest> {
    let tenant = parse_tenant(request)?;
    let defaults = &snapshot.defaults;
    let before = snapshot.overrides.get_or_default(tenant, defaults);
    let usage_by_day = usage.for_tenant(tenant);
    let policy = apply_request(request, before.policy)?;
    let today = defaults.today.unwrap_or_default();
    let mut overrides = snapshot.overrides.clone();
    let set_policy = TenantChange::Set { tenant, policy };
    overrides.apply(&set_policy, defaults)?;
    let mut changes = vec![set_policy];
    let before_quota = overrides.get_or_default(tenant, defaults);
    let verdict = usage.evaluate_quota(tenant, &before_quota, today);
    if verdict != before_quota.verdict {
        let quota_change = TenantChange::RecordVerdict {
            tenant,
            policy,
            verdict,
        };
        overrides.apply(&quota_change, defaults)?;
        changes.push(quota_change);
    }
    let visible_again = before_quota.first_day..before.first_stored_day();
    let is_too_early = usage_by_day.keys().any(|day| visible_again.contains(day));
    let default_retention = Period::from_secs(snapshot.retention_seconds);
    let outcome = TenantPolicyEffect {
        tenant,
        before: &before,
        after: &overrides.get_or_default(tenant, defaults),
        usage_by_day,
        today,
        default_retention,
        trash_period: service.trash_period(),
        has_bucket: service.engine.uses_tiering(),
        addr_flag: &service.addr_flag,
    };
    let replica_note = snapshot.has_replicas.then(|| "Sizes are per replica.".to_owned());
    let sentences = [Some(outcome.describe()), replica_note, usage.caveat()];
    let effect = sentences.into_iter().flatten().collect::<Vec<_>>().join(" ");
    let limit = |policy: TenantPolicy| policy.max_bytes.unwrap_or(u64::MAX);
    Ok(TenantChangePlan {
        changes,
        effect,
        is_too_early,
        quota_change: limit(policy).cmp(&limit(before.policy)),
        extended_retention: extended_retention(before.policy, policy, default_retention),
    })
}

fn metadata_error(error: MetadataError) -> AdminError {
    match error {
        MetadataError::Propose(ProposeError::Rejected(error)) => AdminError::bad_request(error),
        MetadataError::Propose(error) => AdminError::not_applied(error, "`vtctl tenants` shows the current settings"),
        error => error.into(),
    }
}

async fn execute(
    service: &TenantPolicyService,
    request: &TenantPolicyRequest,
    scope: &AdminScope,
    audit: &AuditContext,
) -> AdminResult<TenantPolicyOutcome> {
    let tenant = parse_tenant(request).map_err(AdminError::bad_request)?;
    let forbidden = |reason: &str| {
        audit.add_detail("tenant", tenant.to_string());
        audit.record_rejection(reason);
        AdminError(StatusCode::FORBIDDEN, reason.to_owned())
    };
    if !scope.includes(tenant) {
        return Err(forbidden("the user has no permission to administer this tenant"));
    }
    let deadline = Instant::now() + DELETION_WAIT_TIMEOUT;
    // Wait for running deletions. Otherwise some nodes would keep spans that others have deleted, and results would
    // depend on which node is queried.
    let TenantChangePlan {
        changes,
        mut effect,
        quota_change,
        extended_retention,
        ..
    } = loop {
        let usage = service.collect_usage(vec![tenant]).await.map_err(metadata_error)?;
        let snapshot = service.latest_snapshot().await.map_err(metadata_error)?;
        let planned = plan_changes(service, &snapshot, &usage, request).map_err(AdminError::bad_request)?;
        match planned.is_too_early && !request.dry_run {
            false => break planned,
            true if Instant::now() < deadline => sleep(RETRY_INTERVAL).await,
            true => return Err(AdminError::conflict(DELETION_IN_PROGRESS)),
        }
    };
    // These limits protect the other tenants, who share the disks.
    if !scope.is_cluster_wide() {
        if let Some(max) = service.engine.max_retention_for_tenant_admins()
            && extended_retention.is_some_and(|retention| retention > max)
        {
            return Err(forbidden(&format!(
                "a retention of more than {max} requires the admin permission (--retention.maxForTenantAdmins)"
            )));
        }
        match quota_change {
            Ordering::Greater => return Err(forbidden("raising or removing a quota requires the admin permission")),
            Ordering::Less => effect.push_str(" Only a user with the admin permission can raise the quota again."),
            Ordering::Equal => {}
        }
    }
    if request.dry_run {
        audit.mark_read_only();
        return Ok(TenantPolicyOutcome::DryRun(AdminEffectResponse { effect }));
    }
    audit.add_detail("tenant", tenant.to_string());
    audit.add_detail("effect", &effect);
    for change in changes {
        service.commit(change).await.map_err(metadata_error)?;
    }
    tracing::warn!("an operator changed a tenant's retention or quota. {effect}");
    let listing = service.list_tenants(scope).await.map_err(metadata_error)?;
    Ok(TenantPolicyOutcome::Applied(listing))
}

/// Lists the tenants that have their own retention or quota.
///
/// A user with the `tenant_admin` permission sees only that user's tenants.
#[utoipa::path(
    get,
    path = "/cluster/tenants",
    responses(
        (status = 200, description = "The tenants", body = TenantPoliciesResponse),
        (status = 503, description = "The settings or the usage are unavailable", body = AdminErrorResponse),
    )
)]
async fn list_tenant_policies(State(service): State<TenantPolicyService>, scope: AdminScope) -> AdminResult {
    Ok(json_response(StatusCode::OK, service.list_tenants(&scope).await?))
}

/// Changes a tenant's retention or quota.
///
/// A user with the `tenant_admin` permission gets 403 for other tenants, for raising or removing a quota, and for
/// extending a retention beyond `--retention.maxForTenantAdmins`.
#[utoipa::path(
    post,
    path = "/cluster/tenants",
    request_body = TenantPolicyRequest,
    responses(
        (status = 200, description = "The change was applied, or the dry run succeeded", body = TenantPolicyOutcome),
        (status = 400, description = "The request is invalid", body = AdminErrorResponse),
        (
            status = 409,
            description = "The affected partitions are being deleted: retry later",
            body = AdminErrorResponse
        ),
        (
            status = 503,
            description = "The change could not be committed, or the outcome is unknown",
            body = AdminErrorResponse
        ),
    )
)]
async fn change_tenant_policy(
    State(service): State<TenantPolicyService>,
    scope: AdminScope,
    audit: AuditContext,
    request: Result<Json<TenantPolicyRequest>, JsonRejection>,
) -> AdminResult {
    let outcome = execute(&service, &request?.0, &scope, &audit).await;
    let mut response = outcome.map(|body| json_response(StatusCode::OK, body)).into_response();
    if response.status() == StatusCode::FORBIDDEN {
        ErrorCode::AdminPermissionRequired.add_to(response.headers_mut());
    }
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CURRENT: TenantPolicy = TenantPolicy {
        retention_days: Some(30),
        max_bytes: Some(1_000),
        at_limit: QuotaAction::DropOldestDay,
    };

    fn policy(fields: &str) -> Result<TenantPolicy, String> {
        let request = serde_json::from_str::<TenantPolicyRequest>(&format!(r#"{{"tenant":"5"{fields}}}"#));
        apply_request(&request.map_err(|error| error.to_string())?, CURRENT).map_err(|error| error.to_string())
    }

    #[test]
    fn omitted_settings_stay_unchanged() {
        let retention_days = Some(14);
        assert_eq!(
            policy(r#","retention":"2w""#),
            Ok(TenantPolicy {
                retention_days,
                ..CURRENT
            })
        );
        let max_bytes = Some(2_048);
        assert_eq!(
            policy(r#","max_bytes":"2KiB""#),
            Ok(TenantPolicy { max_bytes, ..CURRENT })
        );
        assert_eq!(
            policy(r#","retention":"default","max_bytes":"none""#),
            Ok(TenantPolicy::default())
        );
    }

    #[test]
    fn only_a_longer_or_newly_pinned_retention_is_an_extension() {
        let with_days = |retention_days| TenantPolicy {
            retention_days,
            ..CURRENT
        };
        for (before, after, expected) in [
            (None, None, None),
            (Some(90), Some(90), None),
            (Some(90), Some(60), None),
            (Some(90), None, None),
            (Some(60), Some(90), Some(90)),
            (Some(7), None, Some(30)),
            (None, Some(30), Some(30)),
        ] {
            let extended = extended_retention(with_days(before), with_days(after), Period::from_days(30));
            assert_eq!(extended, expected.map(Period::from_days), "{before:?} to {after:?}");
        }
    }

    #[test]
    fn invalid_requests_are_rejected_with_a_reason() {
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
            let error = policy(fields).unwrap_err();
            assert!(error.contains(part), "{fields}: {error}");
        }
    }
}
