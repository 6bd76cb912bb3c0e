//! Assembles the OpenAPI description of the admin API from the descriptions of its routers.

use super::in_sync::InSyncApiDoc;
use super::internal::InternalApiDoc;
use super::planned_stop::PlannedStopApiDoc;
use super::rebalancing::RebalancingApiDoc;
use super::settings::SettingsApiDoc;
use super::standalone_status::StandaloneStatusApiDoc;
use super::status::StatusApiDoc;
use super::verification::VerificationApiDoc;
use crate::backups::BackupApiDoc;
use crate::lifecycle::TenantsApiDoc;
use crate::lifecycle::TieringApiDoc;
use crate::snapshots::SnapshotApiDoc;
use common_server::http::openapi::with_tag;
use common_server::running_queries::queries_openapi;
use utoipa::OpenApi as _;
use utoipa::openapi::OpenApi;

/// Describes the admin API of a standalone store.
pub fn standalone_openapi() -> OpenApi {
    store_openapi().merge_from(StandaloneStatusApiDoc::openapi())
}

/// Describes the admin API of a storage node in a cluster.
pub(crate) fn cluster_openapi() -> OpenApi {
    store_openapi()
        .merge_from(StatusApiDoc::openapi())
        .merge_from(InSyncApiDoc::openapi())
        .merge_from(PlannedStopApiDoc::openapi())
        .merge_from(with_tag(RebalancingApiDoc::openapi(), "membership"))
        .merge_from(VerificationApiDoc::openapi())
}

/// Describes the routes that both kinds of store serve.
fn store_openapi() -> OpenApi {
    with_tag(InternalApiDoc::openapi(), "storage")
        .merge_from(SettingsApiDoc::openapi())
        .merge_from(with_tag(SnapshotApiDoc::openapi(), "snapshots"))
        .merge_from(with_tag(BackupApiDoc::openapi(), "backups"))
        .merge_from(with_tag(TenantsApiDoc::openapi(), "settings"))
        .merge_from(with_tag(TieringApiDoc::openapi(), "tiering"))
        .merge_from(queries_openapi())
}
