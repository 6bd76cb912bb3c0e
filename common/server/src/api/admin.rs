//! Responses that several admin endpoints share.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The response to an admin request that failed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct AdminErrorResponse {
    /// The cause, and the fix if there is one.
    pub error: String,
}

/// Describes what an admin request did or, for a dry run, would do.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct AdminEffectResponse {
    /// The description, for an operator to read.
    pub effect: String,
}
