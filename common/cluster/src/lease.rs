//! The duration of read leases. Defined here because storage nodes use it to grant leases, and insert nodes to wait for
//! their expiry.

use std::time::Duration;

/// Maximum duration of a read lease. A node that has not heard from the leader for this long no longer serves reads as
/// an in-sync replica.
pub const READ_LEASE_DURATION: Duration = Duration::from_secs(2);

/// Time after which a node that was marked as stale is certain to hold no lease. Includes a margin for clock drift
/// between nodes.
pub const READ_LEASE_EXPIRY_WAIT: Duration = READ_LEASE_DURATION.saturating_add(Duration::from_millis(200));
