//! Responses of the archive API under `/select/archive`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The copy of a trace in the archive.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ArchivedTrace {
    pub trace_id: String,
    /// Number of spans in the archive of this deployment.
    pub spans: u64,
    /// The first UTC day on which the archive's current retention no longer covers the whole trace, such as
    /// `2028-12-20`. `null` if the archive did not report its retention.
    #[schema(required)]
    pub expires_on: Option<String>,
    /// The members of the federation that have archived their spans of the trace in their own archives.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub archived_members: Vec<String>,
    /// The members of the federation with spans of the trace that are not archived. Each must archive its own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub uncovered_members: Vec<String>,
}
