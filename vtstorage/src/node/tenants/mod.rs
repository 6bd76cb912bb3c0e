//! Retentions and quotas of tenants, in a cluster and in a store that is alone. What they mean is in
//! [`common::cluster::ListedTenants`].
//!
//! | Room | What |
//! |---|---|
//! | `census` | What tenants store, of all nodes together |
//! | `keeper` | Where their days are written down: in the cluster's state, or in the store |
//! | `effect`, `listing` | What operators read |
//! | `orders` | `/cluster/tenants` |
//! | `watch` | Holds tenants to their quotas |

mod census;
mod effect;
mod keeper;
mod listing;
mod orders;
mod watch;

pub use keeper::TenantKeeper;
pub(super) use listing::quota_warnings;
