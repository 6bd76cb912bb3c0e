//! The values that made a filter match, as `/select/logsql/matches` and the dry run of an erasure report them.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The distinct values that satisfy the conditions of a filter. Negated conditions have none, nor do conditions on a
/// span's kind, status code, start, end or duration.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct MatchedValues {
    /// Most frequent first.
    pub values: Vec<MatchedValue>,
    /// True if other values may have matched too.
    pub truncated: bool,
    /// The reasons for `truncated`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<String>,
}

/// One value of one field.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct MatchedValue {
    /// The name of the field in LogsQL. Fields of events and links have no index.
    pub field: String,
    /// The whole value or, if there is an `excerpt`, the words of a long value that contain the first match.
    pub value: String,
    /// Number of spans.
    pub spans: u64,
    /// The text around `value` in one of these spans. Omitted if `value` is whole.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub excerpt: Option<String>,
}
