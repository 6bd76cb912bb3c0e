//! `/cluster/status` of a standalone node: its version, health, disk and settings.

use super::capacity::early_deletion_warning;
use super::fault::NodeFault;
use super::replication_report::{WRITES_STALLED, bucket_warnings, lifecycle_warnings, pending_changes_warning};
use super::settings::SettingsApi;
use crate::admin_response::json_response;
use crate::backups::RestoreReport;
use crate::job;
use crate::lifecycle::{quota_warnings, restore_hold_warnings};
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::middleware::from_fn;
use axum::response::Response;
use axum::routing::get;
use common_base::telemetry::MetricsRegistry;
use common_cluster::StoreStats;
use common_server::api::standalone_status::{StandaloneDiskInfo, StandaloneStatusResponse};
use common_server::http::count_requests;
use utoipa::OpenApi;
use vtstorage_engine::store::{Engine, UnresponsiveDisk};

#[derive(OpenApi)]
#[openapi(paths(overview))]
pub(super) struct StandaloneStatusApiDoc;

#[derive(Clone)]
struct StandaloneStatusApi {
    settings: SettingsApi,
    metrics: MetricsRegistry,
    restore: RestoreReport,
}

/// Returns the route for `/cluster/status`.
pub fn standalone_status_router(settings: SettingsApi, metrics: MetricsRegistry, restore: RestoreReport) -> Router {
    Router::new()
        .route("/cluster/status", get(overview))
        .layer(from_fn(count_requests))
        .with_state(StandaloneStatusApi {
            settings,
            metrics,
            restore,
        })
}

/// Returns an overview of this standalone node.
#[utoipa::path(
    get,
    path = "/cluster/status",
    operation_id = "get_standalone_status",
    tag = "storage",
    responses(
        (status = 200, description = "The overview, also if the node is not healthy", body = StandaloneStatusResponse),
    )
)]
async fn overview(State(api): State<StandaloneStatusApi>) -> Response {
    let engine = &api.settings.engine;
    let stats = engine.summary();
    let settings = api.settings.settings(&engine.standalone_state(), None);
    let failing_jobs = job::failing_jobs(&api.metrics.render());
    let reasons = describe_faults(
        engine.unresponsive_disk(),
        engine.are_writes_stalled(),
        &stats,
        &failing_jobs,
    );
    let mut warnings = collect_warnings(engine, !settings.waiting.is_empty());
    warnings.extend(api.restore.warnings);
    let status = StandaloneStatusResponse {
        healthy: reasons.is_empty(),
        reasons,
        warnings,
        restore: api.restore.summary,
        failing_jobs,
        app_version: env!("CARGO_PKG_VERSION").to_owned(),
        commit: common_base::version::commit().to_owned(),
        disk: StandaloneDiskInfo {
            total_bytes: stats.disk_bytes,
            free_bytes: stats.free_bytes,
            data_bytes: stats.data_bytes,
            full: stats.is_read_only,
        },
        settings,
    };
    json_response(StatusCode::OK, status)
}

fn describe_faults(
    unresponsive_disk: Option<UnresponsiveDisk>,
    are_writes_stalled: bool,
    stats: &StoreStats,
    failing_jobs: &[String],
) -> Vec<String> {
    let mut faults = Vec::new();
    if let Some(disk) = unresponsive_disk {
        faults.push(NodeFault::DiskUnresponsive(disk).to_string());
    }
    if are_writes_stalled {
        faults.push(WRITES_STALLED.to_owned());
    }
    if stats.is_read_only {
        faults.push("the disk is nearly full, so spans are rejected (see VtReadOnly in docs/runbooks.md)".to_owned());
    }
    if stats.damaged > 0 {
        faults.push("some stored data is unreadable or corrupt (see VtDataDamaged in docs/runbooks.md)".to_owned());
    }
    for name in failing_jobs {
        faults.push(format!("the background job {name} is failing: the log has its error"));
    }
    faults
}

fn collect_warnings(engine: &Engine, has_pending_changes: bool) -> Vec<String> {
    let state = engine.standalone_state();
    let report = engine.tiering_report().map(|report| ("this node".to_owned(), report));
    let mut warnings = Vec::new();
    warnings.extend(has_pending_changes.then(pending_changes_warning));
    warnings.extend(quota_warnings(&state.tenants));
    warnings.extend(lifecycle_warnings(&state));
    warnings.extend(early_deletion_warning(&state));
    warnings.extend(restore_hold_warnings(&state, engine));
    warnings.extend(bucket_warnings(&state, report.as_slice()));
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalled_writes_a_full_disk_corruption_and_failing_jobs_are_faults() {
        assert!(describe_faults(None, false, &StoreStats::default(), &[]).is_empty());
        let stats = StoreStats {
            is_read_only: true,
            damaged: 1,
            ..StoreStats::default()
        };
        let faults = describe_faults(None, true, &stats, &["tiering".to_owned()]);
        assert_eq!(faults.len(), 4, "{faults:?}");
        for (fault, expected) in faults
            .iter()
            .zip(["VtWritesStalled", "VtReadOnly", "VtDataDamaged", "job tiering"])
        {
            assert!(fault.contains(expected), "{fault}");
        }
    }
}
