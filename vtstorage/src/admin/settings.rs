//! `/cluster/settings`: reads and changes the settings of a cluster or a standalone node.

use super::confirmation::ConfirmationConfig;
use super::effect::{self, RetentionOverview, describe_standalone_retention, join_sentences};
use super::pending_changes::{self, PendingChangeReporter};
use super::trash;
use super::{lifecycle_report, transfer_rate};
use crate::admin_response::{AdminError, AdminResult, json_response};
use crate::lifecycle::{ClusterSpanTotals, MetadataError, MetadataStore, TenantPolicyService};
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::http::StatusCode;
use axum::middleware::from_fn;
use axum::routing::get;
use axum::{Json, Router};
use common_base::config::Period;
use common_cluster::{ClusterCommand, ClusterSettings, ClusterState, CommandRejection, DiskLimit, PendingChange};
use common_model::date::{Date, DateError};
use common_model::time::UnixNanos;
use common_server::api::admin::AdminErrorResponse;
use common_server::api::settings::{
    ClusterSettingsDryRun, ClusterSettingsInfo, ClusterSettingsOutcome, ClusterSettingsRequest,
    ClusterSettingsResponse, PendingChangeInfo, TrashAction,
};
use common_server::audit::AuditContext;
use common_server::http::count_requests;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use utoipa::OpenApi;
use vtstorage_engine::store::Engine;
use vtstorage_raft::{MAX_REPLICATION_FACTOR, ProposeError};

/// Interval between two checks for changes that need confirmation.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// The reason why a settings request is invalid.
#[derive(PartialEq, Debug, thiserror::Error)]
enum InvalidSettings {
    #[error("specify one of {0}")]
    NotExactlyOne(&'static str),
    #[error("replication_factor, transfer_rate and today apply only to a cluster, and this is a vtsingle")]
    NeedsCluster,
    #[error("a replication factor of {0} is more than {MAX_REPLICATION_FACTOR}")]
    TooManyReplicas(u8),
    /// Holds the parser's message.
    #[error("{0}")]
    Retention(String),
    #[error("a retention of {0} is less than a day")]
    RetentionTooShort(Period),
    #[error(transparent)]
    TransferRate(#[from] transfer_rate::InvalidTransferRate),
    #[error(transparent)]
    Date(#[from] DateError),
    #[error(
        "spans from {oldest} on are kept, and kept_from={day} would not delete any. It applies to partitions before \
         {oldest} that were dropped because a disk was full: it restores them from the trash and accepts late spans \
         for them again. To delete spans, shorten the retention"
    )]
    AlreadyKept { day: Date, oldest: Date },
    /// The request treats a disk limit as an ordinary setting.
    #[error(
        "no storage node is waiting for confirmation of this limit. Set disk limits with the flags \
         --retention.maxDiskUsagePercent and --retention.maxDiskSpaceUsageBytes; they need confirmation here only if \
         they would delete spans immediately"
    )]
    LimitNotPending,
    #[error(transparent)]
    Rejected(#[from] CommandRejection),
}

#[derive(OpenApi)]
#[openapi(paths(get_settings, change_settings))]
pub(super) struct SettingsApiDoc;

/// The settings API of a storage node or a standalone node.
#[derive(Clone)]
pub struct SettingsApi {
    pub(super) engine: Arc<Engine>,
    metadata: Arc<dyn MetadataStore>,
    /// The `--addr` flag to append to suggested `vtctl` commands, with a leading space.
    addr_flag: String,
}

impl SettingsApi {
    /// Creates the API. Suggested `vtctl` commands name `addr`, if it is given.
    pub fn new(engine: Arc<Engine>, metadata: Arc<dyn MetadataStore>, addr: Option<SocketAddr>) -> Self {
        let addr = addr.map(|addr| {
            if addr.ip().is_unspecified() {
                SocketAddr::from((Ipv4Addr::LOCALHOST, addr.port()))
            } else {
                addr
            }
        });
        Self {
            engine,
            metadata,
            addr_flag: addr.map_or_else(String::new, |addr| format!(" --addr {addr}")),
        }
    }

    /// Returns the `--addr` flag with which `vtctl` reaches this process, with a leading space.
    pub fn addr_flag(&self) -> String {
        self.addr_flag.clone()
    }

    /// Returns the route for `/cluster/settings`.
    pub fn router(&self) -> Router {
        Router::new()
            .route("/cluster/settings", get(get_settings).post(change_settings))
            .layer(from_fn(count_requests))
            .with_state(self.clone())
    }

    /// Reports changes that need confirmation in the log and metrics, until the future is dropped.
    pub async fn report_pending_changes(self, confirmation: ConfirmationConfig) {
        let mut reporter = PendingChangeReporter::new(&confirmation);
        loop {
            if let Some(state) = self.metadata.state() {
                reporter.report(&self.pending_changes(&state, None));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn is_standalone(&self) -> bool {
        self.metadata.state().is_some_and(|state| state.is_standalone())
    }

    /// Counts the spans of a cluster. If that fails, descriptions fall back to the spans of this node, and say so.
    async fn collect_span_totals(&self, state: &ClusterState) -> Option<ClusterSpanTotals> {
        let service = TenantPolicyService::new(self.engine.clone(), self.metadata.clone(), self.addr_flag());
        service.collect_span_totals(state).await.ok()
    }

    fn pending_changes(&self, state: &ClusterState, totals: Option<&ClusterSpanTotals>) -> Vec<PendingChangeInfo> {
        let mut items = pending_changes::list(state, &self.engine, totals);
        items.iter_mut().for_each(|item| item.accept.push_str(&self.addr_flag));
        items
    }

    pub(super) fn settings(&self, state: &ClusterState, totals: Option<&ClusterSpanTotals>) -> ClusterSettingsResponse {
        let mut trash = trash::describe_trash(state, &self.engine);
        trash.iter_mut().for_each(|batch| batch.undo.push_str(&self.addr_flag));
        ClusterSettingsResponse {
            settings: settings_info(state, &self.engine),
            waiting: self.pending_changes(state, totals),
            bin: trash,
        }
    }

    /// Applies a request, or only describes it if it is a dry run.
    async fn change(&self, request: ClusterSettingsRequest, audit: AuditContext) -> AdminResult {
        self.metadata.require_state()?;
        // Some commands carry all settings: if this node were behind, they would undo changes made through other nodes.
        let state = self.metadata.newest_state().await?;
        // Only a dry run waits for the other nodes, because a real change may be urgent.
        let affects_spans = request.replication_factor.is_none() && request.transfer_rate.is_none();
        let totals = if request.dry_run && affects_spans && !state.is_standalone() {
            self.collect_span_totals(&state).await
        } else {
            None
        };
        let planned = plan_change(&request, &state, &self.engine, totals.as_ref());
        let PlannedChange { command, effect, next } = planned.map_err(AdminError::bad_request)?;
        audit.add_detail("effect", &effect);
        if request.dry_run {
            audit.mark_read_only();
            let settings = self.settings(next.as_ref().unwrap_or(&state), totals.as_ref());
            return Ok(json_response(
                StatusCode::OK,
                ClusterSettingsDryRun { settings, effect },
            ));
        }
        if state.is_standalone() {
            // In a cluster, each node logs the change when it applies it.
            tracing::warn!("an operator is changing the settings. {effect}");
        }
        self.execute(command).await.map_err(|error| match error {
            MetadataError::Propose(ProposeError::Rejected(error)) if next.is_some() => AdminError::bad_request(error),
            MetadataError::Propose(error) => {
                AdminError::not_applied(error, "`vtctl settings` shows the current settings")
            }
            error => error.into(),
        })?;
        let next = next.map_or_else(|| self.engine.standalone_state(), Arc::new);
        Ok(json_response(StatusCode::OK, self.settings(&next, None)))
    }

    pub(super) async fn execute(&self, command: ClusterCommand) -> Result<(), MetadataError> {
        if !self.is_standalone() {
            return self.metadata.commit_for_admin(command).await;
        }
        match command {
            // Disk limits belong to the node. A cluster only relays the confirmation to it.
            ClusterCommand::ConfirmDiskLimit(_) => self.engine.confirm_limits().await?,
            command => self.metadata.commit(command).await?,
        }
        // The response then shows the effect on the disk.
        Ok(self.engine.maintain().await?)
    }
}

pub(super) fn settings_info(state: &ClusterState, engine: &Engine) -> ClusterSettingsInfo {
    let (trash_period, cluster) = if state.is_standalone() {
        (Some(engine.trash_period().as_duration()), None)
    } else {
        let trash_period = state.trash_period(Duration::ZERO).confirmed();
        (trash_period, Some(lifecycle_report::cluster_only_settings(state)))
    };
    ClusterSettingsInfo {
        retention_seconds: state.settings.retention_seconds,
        trash_period_seconds: trash_period.map(|period| period.as_secs()),
        today: state.today.map(|day| day.to_string()),
        kept_from: state.kept_from().to_string(),
        read_only: lifecycle_report::read_only_status(&state.downsampling, state.today),
        cluster,
    }
}

/// Returns the settings.
#[utoipa::path(
    get,
    path = "/cluster/settings",
    operation_id = "get_settings",
    tag = "settings",
    responses(
        (status = 200, description = "The settings", body = ClusterSettingsResponse),
        (status = 503, description = "This node has not joined a cluster yet", body = AdminErrorResponse),
    )
)]
async fn get_settings(State(api): State<SettingsApi>) -> AdminResult {
    let state = api.metadata.require_state()?;
    let totals = if state.is_standalone() || state.pending_changes().is_empty() {
        None
    } else {
        api.collect_span_totals(&state).await
    };
    Ok(json_response(StatusCode::OK, api.settings(&state, totals.as_ref())))
}

/// Changes one setting, or confirms a pending change.
#[utoipa::path(
    post,
    path = "/cluster/settings",
    operation_id = "change_settings",
    tag = "settings",
    request_body = ClusterSettingsRequest,
    responses(
        (status = 200, description = "The change was applied, or the dry run succeeded", body = ClusterSettingsOutcome),
        (status = 400, description = "The request is invalid", body = AdminErrorResponse),
        (status = 503, description = "Not applied, or the outcome is unknown", body = AdminErrorResponse),
    )
)]
async fn change_settings(
    State(api): State<SettingsApi>,
    audit: AuditContext,
    request: Result<Json<ClusterSettingsRequest>, JsonRejection>,
) -> AdminResult {
    api.change(request?.0, audit).await
}

/// A valid request that has not been applied yet.
struct PlannedChange {
    command: ClusterCommand,
    effect: String,
    /// The state of a cluster after the command. `None` for a standalone node, whose next state also depends on its
    /// clock and its disk.
    next: Option<ClusterState>,
}

fn plan_change(
    request: &ClusterSettingsRequest,
    state: &ClusterState,
    engine: &Engine,
    totals: Option<&ClusterSpanTotals>,
) -> Result<PlannedChange, InvalidSettings> {
    let command = to_command(request, state, UnixNanos::now().day())?;
    if state.is_standalone() {
        let effect = describe_standalone_command(&command, state, engine)?;
        return Ok(PlannedChange {
            command,
            effect,
            next: None,
        });
    }
    let mut next = state.clone();
    next.apply(&command)?;
    let effect = describe_command(&command, state, &next, &RetentionOverview::new(engine, state, totals));
    Ok(PlannedChange {
        command,
        effect,
        next: Some(next),
    })
}

/// Converts a request to a command. `clock_day` is the current day by this node's clock.
fn to_command(
    request: &ClusterSettingsRequest,
    current: &ClusterState,
    clock_day: Date,
) -> Result<ClusterCommand, InvalidSettings> {
    let needs_cluster =
        request.replication_factor.is_some() || request.transfer_rate.is_some() || request.today.is_some();
    if needs_cluster && current.is_standalone() {
        return Err(InvalidSettings::NeedsCluster);
    }
    let mut commands = [
        request
            .replication_factor
            .map(|copies| replication_factor_command(copies, current)),
        request.retention.as_deref().map(retention_command),
        request.transfer_rate.as_deref().map(|rate| {
            let bytes_per_second = transfer_rate::parse(rate)?;
            Ok(ClusterCommand::SetTransferRate { bytes_per_second })
        }),
        request
            .today
            .as_deref()
            .map(|today| reference_day_command(today, current, clock_day)),
        request
            .kept_from
            .as_deref()
            .map(|from| kept_from_command(from, current)),
        request.bin.map(|TrashAction::Empty| {
            Ok(ClusterCommand::EmptyTrash {
                before: current.first_day_visible_to_all(),
            })
        }),
        request
            .max_disk_usage_percent
            .map(|percent| confirm_limit_command(DiskLimit::Percent(percent), current)),
        request
            .max_disk_space_usage_bytes
            .map(|bytes| confirm_limit_command(DiskLimit::Bytes(bytes.bytes()), current)),
    ]
    .into_iter()
    .flatten();
    match (commands.next(), commands.next()) {
        (Some(command), None) => command,
        _ if current.is_standalone() => Err(InvalidSettings::NotExactlyOne(
            "retention, kept_from, bin, max_disk_usage_percent and max_disk_space_usage_bytes",
        )),
        _ => Err(InvalidSettings::NotExactlyOne(
            "replication_factor, retention, transfer_rate, today, kept_from, bin, max_disk_usage_percent and \
             max_disk_space_usage_bytes",
        )),
    }
}

fn replication_factor_command(copies: u8, current: &ClusterState) -> Result<ClusterCommand, InvalidSettings> {
    if copies > MAX_REPLICATION_FACTOR {
        return Err(InvalidSettings::TooManyReplicas(copies));
    }
    Ok(ClusterCommand::SetSettings(ClusterSettings {
        replication_factor: copies,
        ..current.settings.clone()
    }))
}

/// Parses a retention in the format of `--retentionPeriod`.
fn retention_command(text: &str) -> Result<ClusterCommand, InvalidSettings> {
    let retention = Period::parse_months(text).map_err(|error| InvalidSettings::Retention(error.to_string()))?;
    if retention < Period::from_days(1) {
        return Err(InvalidSettings::RetentionTooShort(retention));
    }
    let seconds = retention.as_duration().as_secs();
    Ok(ClusterCommand::SetRetention { seconds })
}

fn reference_day_command(
    today: &str,
    current: &ClusterState,
    clock_day: Date,
) -> Result<ClusterCommand, InvalidSettings> {
    let day: Date = today.parse()?;
    let latest_known = current.today.unwrap_or_default().max(clock_day);
    if day > latest_known.saturating_add(1) {
        // All spans would be deleted. The leader also rejects such a day if it comes from another node.
        Err(InvalidSettings::Rejected(CommandRejection::WrongDay {
            day: day.to_string(),
            today: latest_known.to_string(),
        }))
    } else {
        Ok(ClusterCommand::SetToday { day, is_jump: true })
    }
}

fn kept_from_command(from: &str, current: &ClusterState) -> Result<ClusterCommand, InvalidSettings> {
    let from: Date = from.parse()?;
    if from > current.kept_from() {
        Err(InvalidSettings::AlreadyKept {
            day: from,
            oldest: current.kept_from(),
        })
    } else {
        Ok(ClusterCommand::RestoreDaysFrom(from))
    }
}

/// Confirms a disk limit that a node is waiting for. The limits themselves are set by flags.
fn confirm_limit_command(limit: DiskLimit, current: &ClusterState) -> Result<ClusterCommand, InvalidSettings> {
    let is_pending = |change: &PendingChange| matches!(change, PendingChange::DiskLimit { limit: pending_limit, .. } if *pending_limit == limit);
    // The pending limit of a standalone node is not in its state. `describe_standalone_command` checks it.
    if current.is_standalone() || current.pending_changes().keys().any(is_pending) {
        Ok(ClusterCommand::ConfirmDiskLimit(limit))
    } else {
        Err(InvalidSettings::LimitNotPending)
    }
}

/// Describes the effect of a command on the spans of a cluster.
fn describe_command(
    command: &ClusterCommand,
    current: &ClusterState,
    next: &ClusterState,
    overview: &RetentionOverview<'_>,
) -> String {
    let accepted = match command {
        ClusterCommand::ConfirmDiskLimit(accepted) => accepted,
        ClusterCommand::EmptyTrash { before } => return overview.describe_empty_trash(*before),
        ClusterCommand::SetTransferRate { bytes_per_second } => {
            return transfer_rate::describe_effect(*bytes_per_second);
        }
        _ => return effect::describe_state_change(current, next, overview),
    };
    let first_day = current.pending_changes().into_keys().filter_map(|change| match change {
        PendingChange::DiskLimit { limit, first_day_kept } if limit == *accepted => Some(first_day_kept),
        _ => None,
    });
    overview.describe_disk_limit(first_day.max().unwrap_or_default())
}

fn describe_standalone_command(
    command: &ClusterCommand,
    state: &ClusterState,
    engine: &Engine,
) -> Result<String, InvalidSettings> {
    let overview = RetentionOverview::new(engine, state, None);
    let effect = match *command {
        ClusterCommand::SetRetention { seconds } => describe_standalone_retention(engine, state, seconds),
        ClusterCommand::RestoreDaysFrom(day) => {
            let first_day = day.max(engine.first_day_by_age(state.settings.retention_seconds));
            let default_effect = overview.describe_first_day_change(first_day.min(overview.first_day));
            let effect = join_sentences([default_effect, overview.describe_tenant_restore(day)]);
            if effect.is_empty() {
                "Nothing changes: no such partition was moved to the trash by a disk limit.".to_owned()
            } else {
                effect
            }
        }
        ClusterCommand::ConfirmDiskLimit(limit) => {
            let pending = engine.pending_limit_report().filter(|pending| pending.limit == limit);
            overview.describe_disk_limit(pending.ok_or(InvalidSettings::LimitNotPending)?.first_day_kept)
        }
        _ => overview.describe_empty_trash(state.first_day_visible_to_all()),
    };
    Ok(effect)
}

#[cfg(test)]
mod tests;
