//! Handlers for the endpoints under `/select/erase`.

use super::request::{self, CONFIRMATION_PARAMS, ConfirmedErasureForm, ErasureCaller, ErasureForm, WithdrawalForm};
use super::response::{backup_exposure, estimate, request_status, search_warnings, status_without_backups};
use super::selection::{ErasureSelection, SelectionMode, SerializedErasureList};
use super::stores::{ClusterErasureView, StoreErasureView, unavailable};
use super::uncovered::SelectedData;
use super::{EraseApi, ErasureApiError};
use axum::Json;
use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::response::IntoResponse;
use bytes::Bytes;
use common_cluster::{ErasureId, ErasureRecord, ErasureRequest};
use common_model::erasure::ErasureList;
use common_model::time::UnixNanos;
use common_server::access::{Permission, Principal};
use common_server::api::erasure::{
    BackupExposure, ErasureEstimate, ErasureProgressState, ErasureRequestsResponse, ErasureStatusResponse,
    UncoveredCopies,
};
use common_server::audit::AuditContext;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use vtselect_runner::http::openapi::TenantHeaders;
use vtselect_runner::http::read_body;

type ErasureApiState = State<Arc<EraseApi>>;

/// Upper bounds on the size of one line and of the header of an erasure list, in bytes.
const MAX_LIST_LINE_BYTES: usize = 128;
const MAX_LIST_HEADER_BYTES: usize = 4 << 10;
/// How long to wait for all nodes to remove the tombstones of a withdrawn request.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_secs(15);

/// Reports what an erasure request would erase.
///
/// This dry run changes nothing. It lists the values that matched. A filter fails with 502 while a replica, a member or
/// the archive cannot be read.
#[utoipa::path(
    post,
    path = "/select/erase/count",
    params(TenantHeaders),
    request_body(content = ErasureForm, content_type = "application/x-www-form-urlencoded"),
    responses((status = 200, description = "The affected data.", body = ErasureEstimate))
)]
pub(super) async fn estimate_erasure(
    State(api): ErasureApiState,
    request: Request,
) -> Result<Json<ErasureEstimate>, ErasureApiError> {
    AuditContext::from_extensions(request.extensions()).mark_read_only();
    let (caller, params, form) = request::read_form(request, &[]).await?;
    let scope = api.open_scope(&caller).await?;
    let mut stores = ClusterErasureView(Vec::new());
    let mut exposure = BackupExposure::default();
    if scope.has_own_storage() {
        stores = api.client.fetch_reports().await?;
        exposure = backup_exposure(None, &stores).await;
    }
    let matches = api.find_matches(&caller, &scope, &params).await?;
    let selected = api.build_list(&caller, &scope, &params, &matches).await?;
    let preview = api
        .preview_values(&caller, &scope, &matches.list, matches.conditions)
        .await?;
    let data = SelectedData {
        list: selected.list.clone(),
        reason: &params.reason,
        form: Some(&form),
    };
    let mut uncovered = api.find_uncovered(&caller, &scope, &data).await;
    uncovered.search_warnings.clone_from(&selected.warnings);
    uncovered.search_warnings.extend(preview.warnings);
    let mut estimate = estimate(&selected, preview.matched, &stores, exposure, uncovered);
    if !scope.has_own_storage() {
        // No request can be submitted here.
        estimate.counts.entries = 0;
    }
    Ok(Json(estimate))
}

/// Returns the spans that an erasure request would delete or modify.
///
/// Also requires the `select` permission.
#[utoipa::path(
    post,
    path = "/select/erase/spans",
    params(TenantHeaders),
    request_body(content = ErasureForm, content_type = "application/x-www-form-urlencoded"),
    responses((status = 200, description = "The spans in OTLP/JSON: an object with `resourceSpans`.", body = Object))
)]
pub(super) async fn get_spans_to_erase(
    State(api): ErasureApiState,
    request: Request,
) -> Result<impl IntoResponse, ErasureApiError> {
    AuditContext::from_extensions(request.extensions()).mark_read_only();
    let principal = request.extensions().get::<Principal>();
    if principal.is_some_and(|principal| !principal.has_permission(Permission::Select)) {
        return Err(ErasureApiError::new(
            StatusCode::FORBIDDEN,
            "the user has no permission to select",
        ));
    }
    let (caller, params, _) = request::read_form(request, &[]).await?;
    let scope = api.open_scope(&caller).await?;
    let candidates = api.find_matches(&caller, &scope, &params).await?.list;
    let (_, json) = api
        .select(
            &caller,
            candidates,
            SelectionMode::CollectSpans,
            ErasureSelection::to_json,
        )
        .await?;
    Ok(([(CONTENT_TYPE, "application/json")], json))
}

/// Submits an erasure request.
///
/// The filter must still match what the dry run counted. Responds as soon as the request is stored.
#[utoipa::path(
    post,
    path = "/select/erase",
    params(TenantHeaders),
    request_body(content = ConfirmedErasureForm, content_type = "application/x-www-form-urlencoded"),
    responses(
        (status = 200, description = "The record of the erasure request.", body = ErasureStatusResponse),
        (status = 409, description = "`count` or `list` is outdated, or the request is rejected.", body = String),
    )
)]
pub(super) async fn submit_erasure(
    State(api): ErasureApiState,
    request: Request,
) -> Result<Json<ErasureStatusResponse>, ErasureApiError> {
    let (caller, erase_params, params) = request::read_form(request, &CONFIRMATION_PARAMS).await?;
    let count = params.get("count").and_then(|count| count.parse::<usize>().ok());
    let count = count.ok_or_else(|| {
        ErasureApiError::bad_request("count must be equal to the count returned by POST /select/erase/count")
    })?;
    let scope = api.open_scope(&caller).await?;
    let matches = api.find_matches(&caller, &scope, &erase_params).await?;
    let selected = api.build_list(&caller, &scope, &erase_params, &matches).await?;
    let conflict = |message: String| {
        Err(ErasureApiError::new(
            StatusCode::CONFLICT,
            format!("nothing was erased: {message}"),
        ))
    };
    if selected.stored.list.len() != count {
        return conflict(format!(
            "the count is now {}, not {count}. Count again; if matching spans are still arriving, set an end time",
            selected.stored.list.len()
        ));
    }
    if params
        .get("list")
        .is_some_and(|counted_sha256| counted_sha256 != selected.stored_sha256)
    {
        return conflict(
            "the count is the same, but the filter now matches different traces or spans. Count again".to_owned(),
        );
    }
    if selected.list.is_empty() {
        return Err(ErasureApiError::bad_request(
            "count must be greater than 0, because the filter matches nothing",
        ));
    }
    let data = SelectedData {
        list: selected.list,
        reason: &erase_params.reason,
        form: Some(&params),
    };
    let filter_sha256 = Some(erase_params.filter_sha256.clone());
    let mut status = api
        .submit_request(&caller, &selected.stored, &data, filter_sha256)
        .await?;
    status.uncovered = api.find_uncovered(&caller, &scope, &data).await;
    status.uncovered.search_warnings = selected.warnings;
    Ok(Json(status))
}

/// Resubmits an exported erasure list.
///
/// The whole list applies, including entries that match nothing currently stored. A body that is signed with the admin
/// token is limited to 1 MiB.
#[utoipa::path(
    post,
    path = "/select/erase/again",
    params(TenantHeaders),
    request_body(content = String, content_type = "text/plain", description = "An exported erasure list."),
    responses(
        (status = 200, description = "The record of the erasure request.", body = ErasureStatusResponse),
        (status = 409, description = "Storage rejected the request.", body = String),
    )
)]
pub(super) async fn resubmit_erasure_list(
    State(api): ErasureApiState,
    request: Request,
) -> Result<Json<ErasureStatusResponse>, ErasureApiError> {
    let (parts, body) = request.into_parts();
    let caller = ErasureCaller::from_parts(&parts)?;
    let text = read_body(
        body,
        api.max_entries * MAX_LIST_LINE_BYTES + MAX_LIST_HEADER_BYTES,
        "list",
    )
    .await?;
    let reason = ErasureList::parse_reason(&text);
    let reason = request::parse_reason(reason.as_deref().unwrap_or("an exported list, ordered again"))?;
    let candidates = parse_list(text).await?;
    if candidates.tenant() != caller.tenant {
        let message = format!(
            "the list belongs to tenant {}, not to tenant {}",
            candidates.tenant(),
            caller.tenant
        );
        return Err(ErasureApiError::bad_request(message));
    }
    if candidates.is_empty() {
        return Err(ErasureApiError::bad_request("the list is empty"));
    }
    request::validate_target(candidates.target())?;
    let scope = api.open_scope(&caller).await?;
    let selected = api.select(&caller, candidates.clone(), SelectionMode::CountOnly, |_| Ok(()));
    let (selection, ()) = selected.await?;
    let data = SelectedData {
        list: candidates,
        reason: &reason,
        form: None,
    };
    let mut status = api.submit_request(&caller, &selection, &data, None).await?;
    status.uncovered = api.find_uncovered(&caller, &scope, &data).await;
    Ok(Json(status))
}

async fn parse_list(text: Bytes) -> Result<Arc<ErasureList>, ErasureApiError> {
    let list = tokio::task::spawn_blocking(move || ErasureList::parse(&text)).await;
    let list = list.map_err(|error| ErasureApiError::internal(error.to_string()))?;
    list.map(Arc::new)
        .map_err(|error| ErasureApiError::bad_request(error.to_string()))
}

impl EraseApi {
    /// Without a filter, the record has the hash of the list in its place.
    async fn submit_request(
        &self,
        caller: &ErasureCaller,
        selection: &ErasureSelection,
        data: &SelectedData<'_>,
        filter_sha256: Option<String>,
    ) -> Result<ErasureStatusResponse, ErasureApiError> {
        let list = data.list.clone();
        let list = tokio::task::spawn_blocking(move || SerializedErasureList::from_list(&list)).await;
        let list = list.map_err(|error| ErasureApiError::internal(error.to_string()))?;
        let stores = self.client.fetch_reports().await?;
        let active = stores.erasures().iter().filter(|erasure| erasure.is_active());
        let active_entries: u64 = active.map(|erasure| erasure.request.entries).sum();
        if active_entries + list.entries as u64 > self.max_entries as u64 {
            let message = format!(
                "active erasure requests already list {active_entries} traces and spans, and the total limit is {} (--erase.maxEntries): withdraw \
                 some completed requests. Their data stays erased, also when a backup is restored",
                self.max_entries
            );
            return Err(ErasureApiError::new(StatusCode::UNPROCESSABLE_ENTITY, message));
        }
        let now = UnixNanos::now();
        let request = ErasureRequest {
            id: ErasureId(rand::random()),
            tenant: caller.tenant,
            target: selection.list.target().clone(),
            user: caller.identity.user.as_deref().map(str::to_owned),
            requested_at: now.0 / 1_000_000_000,
            reason: data.reason.to_owned(),
            filter_sha256: filter_sha256.unwrap_or_else(|| list.sha256.clone()),
            list_sha256: list.sha256,
            entries: list.entries as u64,
            traces: selection.traces,
            spans: selection.spans,
            days: selection.days.clone(),
            unsearched: BTreeSet::new(),
        };
        record_audit_details(&caller.audit, &request);
        stores.submit(&request, &list.text).await?;
        let stores = self.client.fetch_reports().await?;
        let submitted = stores
            .erasures()
            .iter()
            .find(|erasure| erasure.request.id == request.id);
        let submitted = submitted.ok_or_else(|| {
            unavailable("the erasure request was submitted, but no storage node has reported its id yet")
        })?;
        log_erasure(submitted, caller, "erasure request submitted");
        Ok(request_status(submitted, &stores).await)
    }
}

/// Adds the request's details to the audit log. Call this before submitting, because the client may disconnect. The
/// audit log outlives the erased data, so it gets neither the reason, which may name a person, nor the filter's hash,
/// which could be used to verify a guess.
fn record_audit_details(audit: &AuditContext, request: &ErasureRequest) {
    audit.add_detail("target", &request.target);
    audit.add_detail("traces", request.traces);
    audit.add_detail("spans", request.spans);
    audit.add_detail("list_sha256", &request.list_sha256);
}

/// Logs the event, for operators who retain logs longer than the cluster retains erasure requests.
fn log_erasure(
    ErasureRecord {
        number, request: order, ..
    }: &ErasureRecord,
    caller: &ErasureCaller,
    what: &str,
) {
    caller.audit.add_detail("erasure", number);
    tracing::warn!(
        number,
        user = caller.identity.user.as_deref(),
        client = caller.identity.client.map(tracing::field::display),
        tenant = %order.tenant,
        what = ?order.target,
        traces = order.traces,
        spans = order.spans,
        reason = order.reason,
        filter_sha256 = order.filter_sha256,
        "{what}"
    );
}

/// Lists the tenant's erasure requests, newest first.
#[utoipa::path(
    get,
    path = "/select/erase",
    params(TenantHeaders),
    responses((status = 200, description = "The erasure requests.", body = ErasureRequestsResponse))
)]
pub(super) async fn list_erasures(
    State(api): ErasureApiState,
    parts: Parts,
) -> Result<Json<ErasureRequestsResponse>, ErasureApiError> {
    let caller = ErasureCaller::from_parts(&parts)?;
    let stores = api.client.fetch_reports().await?;
    let tenant_erasures = stores
        .erasures()
        .iter()
        .rev()
        .filter(|erasure| erasure.request.tenant == caller.tenant);
    Ok(Json(ErasureRequestsResponse {
        needs_token: caller.identity.user.is_none(),
        orders: tenant_erasures
            .map(|erasure| status_without_backups(erasure, &stores))
            .collect(),
    }))
}

/// Returns the status of one erasure request.
#[utoipa::path(
    get,
    path = "/select/erase/{number}",
    params(TenantHeaders, ("number" = u64, Path, description = "The number of the erasure request.")),
    responses(
        (status = 200, description = "The record of the erasure request.", body = ErasureStatusResponse),
        (status = 404, description = "The tenant has no such erasure request.", body = String),
    )
)]
pub(super) async fn get_erasure(
    State(api): ErasureApiState,
    Path(number): Path<String>,
    parts: Parts,
) -> Result<Json<ErasureStatusResponse>, ErasureApiError> {
    let caller = ErasureCaller::from_parts(&parts)?;
    let stores = api.client.fetch_reports().await?;
    let erasure = stores.find_by_number(caller.tenant, &number)?;
    Ok(Json(request_status(erasure, &stores).await))
}

/// Exports the erasure list of an active request.
#[utoipa::path(
    get,
    path = "/select/erase/{number}/list",
    params(TenantHeaders, ("number" = u64, Path, description = "The number of the erasure request.")),
    responses(
        (status = 200, description = "The ids of the erased traces or spans.", body = String),
        (status = 404, description = "The erasure request does not exist or is no longer active.", body = String),
    )
)]
pub(super) async fn export_erasure_list(
    State(api): ErasureApiState,
    Path(number): Path<String>,
    parts: Parts,
) -> Result<impl IntoResponse, ErasureApiError> {
    let caller = ErasureCaller::from_parts(&parts)?;
    let stores = api.client.fetch_reports().await?;
    let erasure = stores.find_by_number(caller.tenant, &number)?;
    let text = fetch_active_list(&stores, erasure).await?;
    Ok(([(CONTENT_TYPE, "text/plain; charset=utf-8")], text))
}

async fn fetch_active_list(stores: &ClusterErasureView, erasure: &ErasureRecord) -> Result<Bytes, ErasureApiError> {
    if !erasure.is_active() {
        return Err(ErasureApiError::not_found(
            "the erasure request is no longer active, and its list has been deleted",
        ));
    }
    stores.fetch_list(erasure.request.id).await
}

/// Reports which other deployments still store data of an active request.
///
/// Looks up its ids in the archive and in the federation's members, and returns the commands that erase them there.
#[utoipa::path(
    get,
    path = "/select/erase/{number}/uncovered",
    params(TenantHeaders, ("number" = u64, Path, description = "The number of the erasure request.")),
    responses(
        (status = 200, description = "The matches in other deployments.", body = UncoveredCopies),
        (status = 404, description = "The erasure request does not exist or is no longer active.", body = String),
    )
)]
pub(super) async fn get_uncovered_copies(
    State(api): ErasureApiState,
    Path(number): Path<String>,
    parts: Parts,
) -> Result<Json<UncoveredCopies>, ErasureApiError> {
    let caller = ErasureCaller::from_parts(&parts)?;
    let stores = api.client.fetch_reports().await?;
    let erasure = stores.find_by_number(caller.tenant, &number)?;
    let scope = api.open_scope(&caller).await?;
    if !scope.has_others() {
        return Ok(Json(UncoveredCopies::default()));
    }
    let data = SelectedData {
        list: parse_list(fetch_active_list(&stores, erasure).await?).await?,
        reason: &erasure.request.reason,
        form: None,
    };
    let mut uncovered = api.find_uncovered(&caller, &scope, &data).await;
    uncovered.search_warnings = search_warnings(&erasure.request);
    Ok(Json(uncovered))
}

/// Withdraws an erasure request, so that its spans are accepted again.
///
/// Responds only after all nodes have removed its tombstones, because until then one replica could accept a span that
/// another drops. A restore of an older backup or snapshot still applies the request, unless `allow_restore` is set.
#[utoipa::path(
    post,
    path = "/select/erase/{number}/withdraw",
    request_body(content = Option<WithdrawalForm>, content_type = "application/x-www-form-urlencoded"),
    params(TenantHeaders, ("number" = u64, Path, description = "The number of the erasure request.")),
    responses(
        (status = 200, description = "The record of the erasure request.", body = ErasureStatusResponse),
        (status = 404, description = "The tenant has no such erasure request.", body = String),
        (status = 409, description = "A node or the backup location is down, or the erasure is incomplete.", body = String),
    )
)]
pub(super) async fn withdraw_erasure(
    State(api): ErasureApiState,
    Path(number): Path<String>,
    request: Request,
) -> Result<Json<ErasureStatusResponse>, ErasureApiError> {
    let (parts, body) = request.into_parts();
    let caller = ErasureCaller::from_parts(&parts)?;
    let form = WithdrawalForm::read(body).await?;
    let stores = api.client.fetch_reports().await?;
    let erasure = stores.find_by_number(caller.tenant, &number)?;
    if let Some(down_node) = stores.0.iter().find(|node| node.report().is_none()) {
        let message = format!(
            "{} is down and would keep dropping the spans: start the node or remove it",
            down_node.name
        );
        return Err(ErasureApiError::new(StatusCode::CONFLICT, message));
    }
    // Without its tombstones and its list, a restore or a damaged block could bring the data back.
    let mut nodes = status_without_backups(erasure, &stores).nodes.into_iter();
    if !form.allow_restore
        && let Some(node) = nodes.find(|node| node.state != ErasureProgressState::Done)
    {
        let reason = node.error.map(|error| format!(": {error}")).unwrap_or_default();
        let message = format!(
            "the erasure request was not withdrawn, because {} has not finished it{reason}",
            node.node
        );
        return Err(ErasureApiError::new(StatusCode::CONFLICT, message));
    }
    let id = erasure.request.id;
    record_audit_details(&caller.audit, &erasure.request);
    if form.allow_restore {
        caller.audit.add_detail("allow_restore", true);
        stores.revoke(id).await?;
    } else {
        stores.withdraw(id).await?;
    }
    let deadline = Instant::now() + WITHDRAWAL_TIMEOUT;
    log_erasure(erasure, &caller, "erasure request withdrawn");
    loop {
        let stores = api.client.fetch_reports().await?;
        let may_have_tombstones =
            |node: &&StoreErasureView| node.report().is_none_or(|report| report.progress.contains_key(&id));
        match stores.0.iter().find(may_have_tombstones) {
            None => {
                let erasure = stores.find_by_number(caller.tenant, &number)?;
                return Ok(Json(request_status(erasure, &stores).await));
            }
            Some(node) if Instant::now() >= deadline => {
                let message = format!(
                    "the erasure request is withdrawn, but {} still drops the spans: repeat this request before you resend them",
                    node.name
                );
                return Err(unavailable(message));
            }
            Some(_) => sleep(Duration::from_millis(100)).await,
        }
    }
}
