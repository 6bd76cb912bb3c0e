//! The lifecycle of stored data: the metadata store that holds its state, and the services that act on that state. They
//! are the same in a cluster and in a standalone store. A service has its own admin routes, if it needs any.
//!
//! | Module | Purpose |
//! |---|---|
//! | `metadata_store` | The state and its commands, in Raft or in a local record. Start here |
//! | `services` | Creates the services and starts their jobs |
//! | `tenants`, `erasure`, `downsampling`, `tiering` | One service each |
//! | `rollups` | The job that precomputes span metrics |
//! | `standalone_import` | Imports the state of a standalone store into its cluster |
//! | `closing_gate`, `epochs` | When partitions may become read-only, and when writes to them have ended |
//! | `restore_hold` | Pauses deletions by the settings of a backup until an operator decides |
//! | `revocations` | Ended browser sessions |
//! | `trash_period` | How long deletions can be undone |
//! | `state_cache` | Caches values that are derived from the metadata |

mod closing_gate;
mod downsampling;
mod epochs;
mod erasure;
mod metadata_store;
mod restore_hold;
mod revocations;
mod rollups;
mod services;
mod standalone_import;
mod state_cache;
mod tenants;
mod tiering;
mod trash_period;

pub use downsampling::DownsamplingService;
pub(crate) use epochs::{EpochTracker, EpochWriteGuard};
pub use erasure::{ErasureArchive, ErasureService};
pub(crate) use metadata_store::RaftMetadataStore;
pub use metadata_store::{LocalMetadataStore, MetadataError, MetadataStore, ReplicaHealth};
pub(crate) use restore_hold::restore_hold_warnings;
pub use revocations::StoredRevocations;
pub use services::LifecycleServices;
pub(crate) use tenants::{ClusterSpanTotals, TenantPolicyService, TenantsApiDoc, quota_warnings};
pub use tiering::{ConfiguredBucket, TieringConfig, TieringService};
pub(crate) use tiering::{TieringApiDoc, load_store_name};
pub(crate) use trash_period::{describe_recovery_after_trash, trash_period, trash_period_for_display};
