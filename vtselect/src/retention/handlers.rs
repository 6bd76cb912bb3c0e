//! Handlers for the endpoints under `/select/retention`. Request bodies are JSON, and unknown fields are rejected.

use super::overview::{ClusterDownsamplingView, PartitionInventory, overview_response};
use super::{RetentionApi, RetentionApiError, effect, rules_file};
use axum::Json;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use common_cluster::{DownsamplingRequest, RetentionRules};
use common_model::date::Date;
use common_model::erasure::sha256;
use common_model::ids::TenantId;
use common_plan::contract::WriteError;
use common_plan::query::QueryPlan;
use common_server::access::{Permission, Principal};
use common_server::api::retention_rules::{
    ALL_DAYS, DisableDownsamplingBody, DownsamplingResponse, PartitionActionBody, RetentionOverviewResponse,
    RulesTrialBody, RulesTrialResponse, SetRulesBody,
};
use common_server::audit::AuditContext;
use common_server::running_queries::QueryCaller;
use common_server::tenancy::{MemberSelection, tenant_from_headers};
use serde::de::DeserializeOwned;
use std::sync::Arc;
use vtselect_runner::http::read_body;
use vtselect_runner::query::{QueryRequest, ResultKind};

type RetentionApiState = State<Arc<RetentionApi>>;

/// The identity, permissions and audit context of the client.
pub(super) struct RetentionCaller {
    pub(super) identity: QueryCaller,
    principal: Option<Principal>,
    audit: AuditContext,
}

impl RetentionCaller {
    fn from_parts(parts: &Parts) -> Result<Self, RetentionApiError> {
        MemberSelection::Local
            .select_from_url(&parts.uri)
            .map_err(|error| RetentionApiError::bad_request(error.to_string()))?;
        let principal = parts.extensions.get::<Principal>().cloned();
        // If no users are configured, a proxy may restrict its clients by setting their tenant headers.
        if principal.is_none() && tenant_from_headers(&parts.headers).ok() != Some(TenantId::default()) {
            let reason = "retention rules and partitions are shared by all tenants: send the request without a tenant";
            return Err(RetentionApiError::new(StatusCode::FORBIDDEN, reason));
        }
        Ok(Self {
            identity: QueryCaller::from_extensions(&parts.extensions),
            principal,
            audit: AuditContext::from_extensions(&parts.extensions),
        })
    }

    /// True if the caller may query `tenant`. A dry run requires this, because the number of matching traces reveals
    /// their contents.
    pub(super) fn may_read(&self, tenant: TenantId) -> bool {
        (self.principal.as_ref()).is_none_or(|principal| principal.has_permission_in(Permission::Select, tenant))
    }
}

async fn read_json<T: DeserializeOwned>(request: Request) -> Result<(RetentionCaller, T), RetentionApiError> {
    let (parts, body) = request.into_parts();
    let caller = RetentionCaller::from_parts(&parts)?;
    // Reject URL parameters, so that `?dry_run=true` is never silently ignored.
    if parts.uri.query().is_some_and(|query| !query.is_empty()) {
        return Err(RetentionApiError::bad_request(
            "send parameters in the request body, not in the URL",
        ));
    }
    let body = read_body(body, 2 * RetentionRules::MAX_BYTES, "body").await?;
    let body = serde_json::from_slice(&body)
        .map_err(|error| RetentionApiError::bad_request(format!("invalid JSON body: {error}")))?;
    Ok((caller, body))
}

fn parse_day(text: &str) -> Result<Date, RetentionApiError> {
    text.parse()
        .map_err(|error| RetentionApiError::bad_request(format!("day: {error}")))
}

/// Returns the retention rules and the state of each partition.
#[utoipa::path(
    get,
    path = "/select/retention",
    responses((status = 200, description = "The rules and partitions.", body = RetentionOverviewResponse))
)]
pub(super) async fn get_retention_overview(
    State(api): RetentionApiState,
    parts: Parts,
) -> Result<Json<RetentionOverviewResponse>, RetentionApiError> {
    let caller = RetentionCaller::from_parts(&parts)?;
    let (stores, inventory) = tokio::try_join!(api.fetch_reports(), api.fetch_inventory(&caller, true))?;
    Ok(Json(overview_response(&stores, &inventory, &api.prices)))
}

/// Tests retention rules on a stored partition.
///
/// This changes nothing. Tenants for which the user lacks the `select` permission are skipped.
#[utoipa::path(
    post,
    path = "/select/retention/try",
    request_body = RulesTrialBody,
    responses(
        (status = 200, description = "The estimated effect of the rules.", body = RulesTrialResponse),
        (status = 409, description = "The partition is empty, downsampled or only in object storage.", body = String),
    )
)]
pub(super) async fn try_retention_rules(
    State(api): RetentionApiState,
    request: Request,
) -> Result<Json<RulesTrialResponse>, RetentionApiError> {
    AuditContext::from_extensions(request.extensions()).mark_read_only();
    let (caller, RulesTrialBody { rules, day }) = read_json(request).await?;
    let rules = api.parse_rules(&caller, rules).await?;
    let day = day.as_deref().map(parse_day).transpose()?;
    Ok(Json(api.run_trial(&caller, &rules, day).await?))
}

/// Replaces the retention rules.
#[utoipa::path(
    post,
    path = "/select/retention/set",
    request_body = SetRulesBody,
    responses(
        (status = 200, description = "The effect of the request.", body = DownsamplingResponse),
        (status = 409, description = "A trial produced warnings, or storage rejected the rules.", body = String),
    )
)]
pub(super) async fn set_retention_rules(
    State(api): RetentionApiState,
    request: Request,
) -> Result<Json<DownsamplingResponse>, RetentionApiError> {
    let (caller, SetRulesBody { rules, force, dry_run }) = read_json(request).await?;
    caller.record_dry_run(dry_run);
    // Log only a hash, because searches may name people and the audit log outlives erasures.
    caller.audit.add_detail("rules_sha256", sha256(rules.as_bytes()));
    let rules = api.parse_rules(&caller, rules).await?;
    if !force {
        let warnings = api.run_trial(&caller, &rules, None).await?.warnings.join("; ");
        if !warnings.is_empty() {
            let reason = format!("the rules were not applied: {warnings}. To apply them anyway, add \"force\": true");
            return Err(RetentionApiError::new(StatusCode::CONFLICT, reason));
        }
    }
    api.submit(&caller, DownsamplingRequest::SetRules(Some(rules)), dry_run)
        .await
}

/// Disables downsampling.
///
/// Downsampled partitions stay downsampled.
#[utoipa::path(
    post,
    path = "/select/retention/off",
    request_body = DisableDownsamplingBody,
    responses(
        (status = 200, description = "The effect of the request.", body = DownsamplingResponse),
        (status = 409, description = "Storage rejected the request.", body = String),
    )
)]
pub(super) async fn disable_downsampling(
    State(api): RetentionApiState,
    request: Request,
) -> Result<Json<DownsamplingResponse>, RetentionApiError> {
    let (caller, DisableDownsamplingBody { dry_run }) = read_json(request).await?;
    caller.record_dry_run(dry_run);
    api.submit(&caller, DownsamplingRequest::SetRules(None), dry_run).await
}

/// Restores the full copy of a downsampled partition.
#[utoipa::path(
    post,
    path = "/select/retention/undo",
    request_body = PartitionActionBody,
    responses(
        (status = 200, description = "The effect of the request.", body = DownsamplingResponse),
        (status = 409, description = "The partition's state does not allow this.", body = String),
    )
)]
pub(super) async fn undo_downsampling(
    State(api): RetentionApiState,
    request: Request,
) -> Result<Json<DownsamplingResponse>, RetentionApiError> {
    api.handle_day_request(request, |day| DownsamplingRequest::Undo { day })
        .await
}

/// Downsamples a restored partition again, with the current rules.
#[utoipa::path(
    post,
    path = "/select/retention/redo",
    request_body = PartitionActionBody,
    responses(
        (status = 200, description = "The effect of the request.", body = DownsamplingResponse),
        (status = 409, description = "The partition's state does not allow this.", body = String),
    )
)]
pub(super) async fn redo_downsampling(
    State(api): RetentionApiState,
    request: Request,
) -> Result<Json<DownsamplingResponse>, RetentionApiError> {
    api.handle_day_request(request, |day| DownsamplingRequest::Redo { day })
        .await
}

/// Permanently deletes the full copy of a downsampled partition.
#[utoipa::path(
    post,
    path = "/select/retention/confirm",
    request_body = PartitionActionBody,
    responses(
        (status = 200, description = "The effect of the request.", body = DownsamplingResponse),
        (status = 409, description = "The partition's state does not allow this.", body = String),
    )
)]
pub(super) async fn confirm_downsampling(
    State(api): RetentionApiState,
    request: Request,
) -> Result<Json<DownsamplingResponse>, RetentionApiError> {
    api.handle_day_request(request, |day| DownsamplingRequest::Confirm { day })
        .await
}

impl RetentionCaller {
    fn record_dry_run(&self, dry_run: bool) {
        if dry_run {
            self.audit.mark_read_only();
        }
    }

    /// Logs the request. Call this before submitting it, because the client may disconnect.
    fn record_request(&self, effect: &str) {
        self.audit.add_detail("effect", effect);
        let user = self.identity.user.as_deref();
        tracing::warn!(user, effect, "downsampling operation submitted");
    }
}

pub(super) fn conflict(reason: impl std::fmt::Display) -> RetentionApiError {
    RetentionApiError::new(StatusCode::CONFLICT, reason.to_string())
}

fn submit_error(error: WriteError) -> RetentionApiError {
    match error {
        WriteError::Invalid(reason) => conflict(reason),
        other => RetentionApiError::new(StatusCode::BAD_GATEWAY, other.to_string()),
    }
}

impl RetentionApi {
    /// Parses a rules file on a blocking thread, because regular expressions can be slow to compile.
    async fn parse_rules(&self, caller: &RetentionCaller, text: String) -> Result<RetentionRules, RetentionApiError> {
        let prices = self.runner.prices();
        let keys = if text.contains(vtselect_genai::PREFIX) {
            self.fetch_usage_keys(caller).await?
        } else {
            vtselect_genai::UsageKeys::default()
        };
        let parsed = tokio::task::spawn_blocking(move || rules_file::parse(&text, &prices, &keys)).await;
        let parsed = parsed.map_err(|error| RetentionApiError::internal(error.to_string()))?;
        parsed.map_err(|error| RetentionApiError::bad_request(error.to_string()))
    }

    pub(super) async fn fetch_reports(&self) -> Result<ClusterDownsamplingView, RetentionApiError> {
        ClusterDownsamplingView::from_reports(self.downsampling.reports().await)
    }

    pub(super) async fn fetch_inventory(
        &self,
        caller: &RetentionCaller,
        allow_partial: bool,
    ) -> Result<PartitionInventory, RetentionApiError> {
        let request = QueryRequest {
            caller: caller.identity.clone(),
            text: "partition sizes".to_owned(),
            kind: ResultKind::Numbers,
            allow_partial: Some(allow_partial),
        };
        let plan = QueryPlan::disk_usage(TenantId::default());
        let groups = self.runner.run(plan, request).await?.result.into_groups()?;
        Ok(PartitionInventory::from_groups(&groups))
    }

    async fn handle_day_request(
        &self,
        request: Request,
        make_request: fn(Date) -> DownsamplingRequest,
    ) -> Result<Json<DownsamplingResponse>, RetentionApiError> {
        let (caller, PartitionActionBody { day, dry_run }) = read_json(request).await?;
        caller.record_dry_run(dry_run);
        if day == ALL_DAYS {
            caller.audit.add_detail("day", ALL_DAYS);
            return self.submit_for_all_days(&caller, make_request, dry_run).await;
        }
        let day = parse_day(&day)?;
        caller.audit.add_detail("day", day.to_string());
        self.submit(&caller, make_request(day), dry_run).await
    }

    /// Submits the request for every applicable partition, oldest first, because their undo periods end first. A
    /// partition that is rejected because its period has just ended does not block the others.
    async fn submit_for_all_days(
        &self,
        caller: &RetentionCaller,
        make_request: fn(Date) -> DownsamplingRequest,
        dry_run: bool,
    ) -> Result<Json<DownsamplingResponse>, RetentionApiError> {
        let stores = self.fetch_reports().await?;
        let (requests, effect) = effect::expand_to_all_days(make_request, stores.downsampling()).map_err(conflict)?;
        let mut failures = Vec::new();
        if !dry_run {
            caller.record_request(&effect);
            for request in &requests {
                match self.downsampling.submit(request, &stores.responding_nodes()).await {
                    Ok(()) => {}
                    Err(WriteError::Invalid(reason)) => failures.push(reason),
                    Err(other) => return Err(submit_error(other)),
                }
            }
        }
        if failures.is_empty() {
            Ok(Json(DownsamplingResponse { effect, done: !dry_run }))
        } else {
            Err(conflict(format!(
                "{}. All other partitions were processed",
                failures.join("; ")
            )))
        }
    }

    async fn submit(
        &self,
        caller: &RetentionCaller,
        request: DownsamplingRequest,
        dry_run: bool,
    ) -> Result<Json<DownsamplingResponse>, RetentionApiError> {
        let stores = self.fetch_reports().await?;
        // Only new rules need the inventory. An undo must not depend on a query succeeding.
        let inventory = match request {
            DownsamplingRequest::SetRules(Some(_)) => self.fetch_inventory(caller, true).await?,
            _ => PartitionInventory::default(),
        };
        let effect = effect::describe(&request, &stores, &inventory).map_err(conflict)?;
        if !dry_run {
            caller.record_request(&effect);
            let result = self.downsampling.submit(&request, &stores.responding_nodes()).await;
            result.map_err(submit_error)?;
        }
        Ok(Json(DownsamplingResponse { effect, done: !dry_run }))
    }
}
