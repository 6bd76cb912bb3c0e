//! Responses about the verification of replicas.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The last and the next comparison of all replicas.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct VerificationInfo {
    /// Number of the last finished round; 0 if there is none.
    pub round: u64,
    /// When that round began, in RFC 3339. All replicas hold the same spans of those received before, each once,
    /// except in `differing_days` and `slots_with_duplicates`.
    pub verified_until: Option<String>,
    /// Spans that it copied to a replica that lacked them.
    pub added_spans: u64,
    /// Duplicates that it merged, counted on each replica.
    pub merged_spans: u64,
    /// The partitions whose replicas still differed at its end.
    pub differing_days: Vec<String>,
    /// Slots with spans that count twice until rebalancing has moved them.
    pub slots_with_duplicates: usize,
    /// What the next round is doing or waiting for. `null` if none is due.
    pub progress: Option<String>,
}

/// The response to `POST /cluster/verify`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct VerifyResponse {
    /// The verification is done once `verification.round` in `/cluster/status` has reached this number.
    pub round: u64,
}
