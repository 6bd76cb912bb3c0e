//! `/cluster/settings`: reads and changes the cluster-wide settings.

use super::effect::{self, RetentionOverview};
use super::lifecycle_report;
use super::pending_changes::{self, PendingChangeReporter};
use super::state::{AdminApiState, respond_with_state};
use super::trash;
use crate::admin_response::{error_response, json_response, not_applied_response};
use crate::lifecycle::MetadataError;
use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::get;
use axum::{Json, Router};
use common_base::config::Period;
use common_cluster::{
    ClusterCommand, ClusterSettings, ClusterState, CommandRejection, DiskLimit, ExplicitFlags, NodeId, PendingChange,
};
use common_model::date::{Date, DateError};
use common_model::time::UnixNanos;
use common_server::api::admin::AdminErrorResponse;
use common_server::api::settings::{
    ClusterSettingsDryRun, ClusterSettingsInfo, ClusterSettingsOutcome, ClusterSettingsRequest,
    ClusterSettingsResponse, PendingChangeInfo, TrashAction,
};
use common_server::audit::AuditContext;
use utoipa::OpenApi;
use vtstorage_engine::store::Engine;
use vtstorage_raft::{MAX_REPLICATION_FACTOR, ProposeError};

/// The reason why a settings request is invalid.
#[derive(PartialEq, Debug, thiserror::Error)]
pub(super) enum InvalidSettings {
    #[error("specify one of {0}")]
    NotExactlyOne(&'static str),
    #[error("a replication factor of {0} is more than {MAX_REPLICATION_FACTOR}")]
    TooManyReplicas(u8),
    /// Holds the parser's message.
    #[error("{0}")]
    Retention(String),
    #[error("a retention of {0} is less than a day")]
    RetentionTooShort(Period),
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

/// Returns the route for `/cluster/settings`.
pub(super) fn settings_router() -> Router<AdminApiState> {
    Router::new().route("/cluster/settings", get(get_settings).post(change_settings))
}

pub(super) fn settings_info(state: &ClusterState) -> ClusterSettingsInfo {
    let settings = &state.settings;
    ClusterSettingsInfo {
        replication_factor: settings.replication_factor,
        slots: settings.slots,
        retention_seconds: settings.retention_seconds,
        today: state.today.map(|day| day.to_string()),
        kept_from: state.oldest_day.to_string(),
        lifecycle: lifecycle_report::effective_values(state),
        read_only: lifecycle_report::read_only_status(&state.downsampling, state.today),
    }
}

/// Lists the flags that have no effect: the retention and replication flags of this node, and the lifecycle flags of
/// any member.
pub(super) fn ineffective_flags(flags: ExplicitFlags, state: &ClusterState) -> Vec<String> {
    let mut all = differing_local_flags(flags, &state.settings);
    all.extend(lifecycle_report::differing_flags(state));
    all
}

/// Lists the flags of this node that differ from the cluster's settings.
fn differing_local_flags(flags: ExplicitFlags, settings: &ClusterSettings) -> Vec<String> {
    let copies = flags
        .replication_factor
        .filter(|copies| *copies != settings.replication_factor);
    let copies = copies.map(|copies| {
        format!(
            "--replicationFactor={copies}, but the cluster's is {}",
            settings.replication_factor
        )
    });
    let retention = flags
        .retention_seconds
        .filter(|seconds| *seconds != settings.retention_seconds);
    let retention = retention.map(|seconds| {
        format!(
            "--retentionPeriod={}, but the cluster's is {}",
            Period::from_secs(seconds),
            Period::from_secs(settings.retention_seconds)
        )
    });
    copies.into_iter().chain(retention).collect()
}

/// Lists the changes that need confirmation, with their effect on the spans of this node.
pub(super) fn pending_changes(api: &AdminApiState, state: &ClusterState) -> Vec<PendingChangeInfo> {
    pending_changes::list_for_cluster(state, &RetentionOverview::new(&api.engine, state))
}

/// Logs changes of the settings. It remembers what it has logged, to avoid repetition.
#[derive(Default)]
pub(crate) struct SettingsLogger {
    settings: Option<ClusterSettings>,
    differing_flags: Vec<String>,
    pending_reporter: PendingChangeReporter,
}

impl SettingsLogger {
    /// Logs changed settings, flags of this node that differ from them, and changes that need confirmation.
    pub(crate) fn log_changes(&mut self, state: &ClusterState, node: NodeId, flags: ExplicitFlags, engine: &Engine) {
        self.pending_reporter.report(&pending_changes::list_for_cluster(
            state,
            &RetentionOverview::new(engine, state),
        ));
        let settings = &state.settings;
        if self.settings.as_ref().is_some_and(|before| before != settings) {
            let copies = settings.replication_factor;
            let retention = Period::from_secs(settings.retention_seconds);
            tracing::info!(copies, %retention, "the settings of the cluster have changed");
        }
        self.settings = Some(settings.clone());
        // Until the cluster knows the flags that this node was started with, it may still adopt them.
        let local_member = state.member(node).filter(|member| member.explicit_flags == Some(flags));
        // Pending changes were already logged, with the command that confirms them.
        let differing = match local_member {
            Some(local_member) if local_member.pending.unconfirmed().next().is_none() => {
                differing_local_flags(flags, settings)
            }
            _ => Vec::new(),
        };
        if differing != self.differing_flags {
            for flag in &differing {
                tracing::warn!("a flag of this node differs from the cluster settings, which take precedence: {flag}");
            }
            self.differing_flags = differing;
        }
    }
}

/// Returns the settings of the cluster.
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
async fn get_settings(State(api): State<AdminApiState>) -> Response {
    respond_with_state(&api, |state| settings_response(&api, state))
}

/// Returns the settings together with the pending flag changes and the contents of the trash.
fn settings_response(api: &AdminApiState, state: &ClusterState) -> ClusterSettingsResponse {
    ClusterSettingsResponse {
        settings: settings_info(state),
        waiting: pending_changes(api, state),
        bin: trash::describe_cluster_trash(state, &api.engine),
    }
}

/// Converts a request to a command. `clock_day` is the current day by this node's clock.
fn to_command(
    request: &ClusterSettingsRequest,
    current: &ClusterState,
    clock_day: Date,
) -> Result<ClusterCommand, InvalidSettings> {
    let mut commands = [
        request
            .replication_factor
            .map(|copies| replication_factor_command(copies, current)),
        request.retention.as_deref().map(retention_command),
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
        _ => Err(InvalidSettings::NotExactlyOne(
            "replication_factor, retention, today, kept_from, bin, max_disk_usage_percent and max_disk_space_usage_bytes",
        )),
    }
}

fn replication_factor_command(copies: u8, current: &ClusterState) -> Result<ClusterCommand, InvalidSettings> {
    if copies > MAX_REPLICATION_FACTOR {
        return Err(InvalidSettings::TooManyReplicas(copies));
    }
    // Use a command that nodes of the first release also support.
    Ok(ClusterCommand::SetSettings(ClusterSettings {
        replication_factor: copies,
        ..current.settings.clone()
    }))
}

/// Parses a retention in the format of `--retentionPeriod`.
pub(super) fn retention_command(text: &str) -> Result<ClusterCommand, InvalidSettings> {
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

pub(super) fn kept_from_command(from: &str, current: &ClusterState) -> Result<ClusterCommand, InvalidSettings> {
    let from: Date = from.parse()?;
    if from > current.oldest_day {
        Err(InvalidSettings::AlreadyKept {
            day: from,
            oldest: current.oldest_day,
        })
    } else {
        Ok(ClusterCommand::RestoreDaysFrom(from))
    }
}

/// Confirms a disk limit that a node is waiting for. The limits themselves are set by flags.
fn confirm_limit_command(limit: DiskLimit, current: &ClusterState) -> Result<ClusterCommand, InvalidSettings> {
    let is_pending = |change: &PendingChange| matches!(change, PendingChange::DiskLimit { limit: pending_limit, .. } if *pending_limit == limit);
    if current.pending_changes().keys().any(is_pending) {
        Ok(ClusterCommand::ConfirmDiskLimit(limit))
    } else {
        Err(InvalidSettings::LimitNotPending)
    }
}

/// Changes one setting of the cluster, or confirms a pending change.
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
    State(api): State<AdminApiState>,
    audit: AuditContext,
    request: Result<Json<ClusterSettingsRequest>, JsonRejection>,
) -> Response {
    let request = match request {
        Ok(Json(request)) => request,
        Err(error) => return error_response(StatusCode::BAD_REQUEST, error.body_text()),
    };
    if api.cluster.state().is_none() {
        return error_response(
            StatusCode::SERVICE_UNAVAILABLE,
            "this node has not joined a cluster yet",
        );
    }
    // Some commands carry all settings: if this node were behind, they would undo changes made through other nodes.
    let state = match api.cluster.newest_state().await {
        Ok(state) => state,
        Err(error) => return error_response(StatusCode::SERVICE_UNAVAILABLE, error),
    };
    let command = match to_command(&request, &state, UnixNanos::now().day()) {
        Ok(command) => command,
        Err(error) => return error_response(StatusCode::BAD_REQUEST, error),
    };
    let mut next = ClusterState::clone(&state);
    if let Err(rejection) = next.apply(&command) {
        return error_response(StatusCode::BAD_REQUEST, rejection);
    }
    let effect = describe_command(&command, &state, &next, &RetentionOverview::new(&api.engine, &state));
    audit.add_detail("effect", &effect);
    if request.dry_run {
        audit.mark_read_only();
        let settings = settings_info(&next);
        return json_response(StatusCode::OK, ClusterSettingsDryRun { settings, effect });
    }
    match api.metadata.commit_when_supported(command).await {
        Ok(()) => json_response(StatusCode::OK, settings_response(&api, &next)),
        Err(MetadataError::Propose(ProposeError::Rejected(error))) => error_response(StatusCode::BAD_REQUEST, error),
        Err(MetadataError::Propose(error)) => {
            not_applied_response(error, "`vtctl settings` shows the current settings")
        }
        Err(error) => error_response(StatusCode::SERVICE_UNAVAILABLE, error),
    }
}

/// Describes the effect of a command on all spans, and on those of this node.
fn describe_command(
    command: &ClusterCommand,
    current: &ClusterState,
    next: &ClusterState,
    overview: &RetentionOverview<'_>,
) -> String {
    let accepted = match command {
        ClusterCommand::ConfirmDiskLimit(accepted) => accepted,
        ClusterCommand::EmptyTrash { before } => return overview.describe_empty_trash(*before),
        _ => return effect::describe_state_change(current, next, overview),
    };
    let first_day = current.pending_changes().into_keys().filter_map(|change| match change {
        PendingChange::DiskLimit { limit, first_day_kept } if limit == *accepted => Some(first_day_kept),
        _ => None,
    });
    overview.describe_disk_limit(first_day.max().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::apply;
    use vtstorage_raft::testing::state_with_members;

    const TODAY: Date = Date(20_807);
    /// A month later: the cluster was shut down in between.
    const CLOCK_DAY: Date = TODAY.saturating_add(31);

    /// Returns the state of two nodes that retain spans for a week.
    fn state() -> ClusterState {
        let mut state = Some(state_with_members(1..=2));
        for command in [
            ClusterCommand::SetRetention { seconds: 7 * 86_400 },
            ClusterCommand::SetToday {
                day: TODAY,
                is_jump: true,
            },
            ClusterCommand::SetOldestDay(TODAY - 3),
        ] {
            apply(&mut state, &command).unwrap();
        }
        state.unwrap()
    }

    /// Returns the effect of a request body.
    fn dry_run(body: &str) -> Result<String, String> {
        dry_run_on(state(), Period::from_secs(0), body)
    }

    fn dry_run_on(before: ClusterState, trash_period: Period, body: &str) -> Result<String, String> {
        let change: ClusterSettingsRequest = serde_json::from_str(body).map_err(|error| error.to_string())?;
        let overview = RetentionOverview {
            first_day: before.oldest_day,
            trash: before.trash.clone(),
            trash_period,
            is_cluster: true,
            has_bucket: false,
            tenants: before.tenants.clone(),
            count_spans: Box::new(|days| 17 * u64::from(days.end.days_since(days.start))),
        };
        let command = to_command(&change, &before, CLOCK_DAY).map_err(|error| error.to_string())?;
        let mut after = Some(before.clone());
        apply(&mut after, &command).map_err(|rejection| rejection.to_string())?;
        Ok(describe_command(&command, &before, &after.unwrap(), &overview))
    }

    #[test]
    fn dry_run_describes_what_a_change_deletes() {
        for (body, effect) in [
            (
                r#"{"replication_factor":1}"#,
                "The replication factor will be 1 instead of 2. With fewer replicas, fewer failures are enough to \
                 lose spans.",
            ),
            (
                r#"{"replication_factor":3}"#,
                "The replication factor will be 3 instead of 2. More replicas need more disk space and take time to \
                 create. Until there are 3 storage nodes (2 now), each node has one replica.",
            ),
            (r#"{"retention":"30d"}"#, "Spans will be kept for 30d instead of 7d."),
            (
                r#"{"retention":"1d"}"#,
                "Spans will be kept for 1d instead of 7d. Spans that started before 2026-12-18 will be deleted on all \
                 storage nodes immediately, 17 of them on this one. After that, only a backup can restore them.",
            ),
            (
                r#"{"kept_from":"2026-12-13"}"#,
                "Spans from 2026-12-13 on will be accepted again. Permanently deleted spans are not restored.",
            ),
            (
                r#"{"today":"2026-12-20"}"#,
                "Nothing changes: spans are kept for 7d, and 2026-12-17 is the first day that is kept.",
            ),
        ] {
            assert_eq!(dry_run(body).as_deref(), Ok(effect), "{body}");
        }
        let jump = dry_run(r#"{"today":"2027-01-20"}"#).unwrap();
        assert!(jump.starts_with(
            "The reference date for retention will be 2027-01-20. Spans that started before 2027-01-12 will"
        ));
    }

    #[test]
    fn dry_run_describes_the_effect_on_the_trash() {
        let mut before = state();
        before.trash.update_first_day(TODAY - 6, TODAY - 3, true);
        for (body, effect) in [
            (
                r#"{"retention":"1d"}"#,
                "Spans will be kept for 1d instead of 7d. Spans that started before 2026-12-18 will be deleted on all \
                 storage nodes, 17 of them on this one. They disappear from queries immediately, and stay in the \
                 trash for 12h unless their disk space is needed: until then, you can restore them by reverting the \
                 setting. After that, only a backup can restore them.",
            ),
            (
                r#"{"kept_from":"2026-12-13"}"#,
                "Spans from 2026-12-13 on will be accepted again. Spans in the trash will be restored, 51 of them on \
                 this node. Permanently deleted spans are not restored.",
            ),
            (
                r#"{"bin":"empty"}"#,
                "Spans in the trash that started before 2026-12-17 will be deleted on all storage nodes immediately, \
                 51 of them on this one. After that, only a backup can restore them.",
            ),
        ] {
            let description = dry_run_on(before.clone(), Period::from_secs(12 * 3_600), body);
            assert_eq!(description.as_deref(), Ok(effect), "{body}");
        }
        assert_eq!(
            dry_run(r#"{"bin":"empty"}"#).as_deref(),
            Ok("Nothing changes: the trash is empty.")
        );
        assert!(dry_run(r#"{"bin":"full"}"#).is_err());
    }

    #[test]
    fn invalid_requests_are_rejected_with_a_reason() {
        for (body, part) in [
            (r#"{"replication_factor":17}"#, "more than 16"),
            (r#"{"replication_factor":0}"#, "at least 1"),
            (r#"{"today":"2027-01-22"}"#, "agree that today is 2027-01-20"),
            (r#"{"kept_from":"2026-12-18"}"#, "because a disk was full"),
        ] {
            let rejection = dry_run(body).unwrap_err();
            assert!(rejection.contains(part), "{body}: {rejection}");
        }
    }

    #[test]
    fn one_setting_is_changed_at_a_time() {
        for wrong in [
            "{}",
            r#"{"slots":5}"#,
            r#"{"retention":"5h"}"#,
            r#"{"retention":"long"}"#,
            r#"{"today":"tomorrow"}"#,
            r#"{"retention":"3d","replication_factor":3}"#,
        ] {
            assert!(dry_run(wrong).is_err(), "{wrong}");
        }
    }
}
