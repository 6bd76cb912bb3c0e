//! The operator interface: the admin API, readiness, and the metrics and log messages about the cluster.
//!
//! | Module | Purpose |
//! |---|---|
//! | `status`, `in_sync`, `rebalancing` | Routes for the cluster's status and membership |
//! | `standalone_status` | The status of a standalone store |
//! | `settings`, `transfer_rate` | `/cluster/settings`, for a cluster and for a standalone store |
//! | `confirmation` | Confirms pending changes by a flag |
//! | `internal` | Routes that act directly on the engine |
//! | `effect`, `membership_effects`, `loss_estimate` | Describe what a request would do |
//! | `ineffective_flags`, `lifecycle_report`, `pending_changes`, `progress`, `replication_report`, `trash` | Parts of several responses |
//! | `capacity`, `verification` | Disk space for repairs; the comparison of replicas |
//! | `weight_warnings`, `zone_risks` | Weights without effect; what the loss of a zone would cost |
//! | `ready`, `fault`, `gauges`, `disk_pressure` | Readiness, metrics and log messages |
//! | `state`, `openapi` | The handlers' shared state; the API description |

mod capacity;
mod confirmation;
mod dead_nodes;
mod disk_pressure;
mod effect;
mod fault;
mod gauges;
mod in_sync;
mod ineffective_flags;
mod internal;
mod lifecycle_report;
mod loss_estimate;
mod membership_effects;
mod openapi;
mod pending_changes;
mod planned_stop;
mod progress;
mod ready;
mod rebalancing;
mod replication_report;
mod settings;
mod slow_nodes;
mod standalone_status;
mod state;
mod status;
mod transfer_rate;
mod trash;
mod verification;
mod weight_warnings;
mod zone_risks;

pub use confirmation::ConfirmationConfig;
pub(crate) use disk_pressure::DiskPressureReporter;
pub(crate) use gauges::export_cluster_gauges;
pub(crate) use in_sync::in_sync_router;
pub(crate) use ineffective_flags::SettingsLogger;
pub use internal::{INTERNAL_REQUIRED_PERMISSIONS, internal_router};
pub(crate) use openapi::cluster_openapi;
pub use openapi::standalone_openapi;
pub(crate) use progress::ProgressEstimator;
pub(crate) use ready::ReadinessMonitor;
pub use ready::track_disk_readiness;
pub use settings::SettingsApi;
pub use standalone_status::standalone_status_router;
pub(crate) use state::AdminApiState;
pub(crate) use status::status_router;
