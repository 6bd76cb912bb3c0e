//! Maps LogsQL field names to span columns, or to values derived from columns.
//!
//! | Field | Source |
//! |---|---|
//! | `resource_attr:K`, `scope_attr:K`, `span_attr:K` | attribute `K` at that level |
//! | `event:event_attr:K:I`, `event:event_name:I`, `event:event_time_unix_nano:I`, … | the event at index `I` |
//! | `link:link_attr:K:I`, `link:link_trace_id:I`, … | the link at index `I` |
//! | the same without `:I` | any event or link; allowed only in filters |
//! | `trace_id`, `name`, `duration`, … | an intrinsic field of the span |
//! | `genai:model`, `genai:cost`, … | a computed column: see [`vtselect_genai::GenAiField`] |
//! | `derived:peer`, … | a computed column: see [`common_plan::query::derived::DerivedField`] |
//! | `_time` | the start of the span |
//! | `_stream`, `_stream_id` | the service and the name of the span |
//! | `_msg` | always `-` |
//!
//! This module is independent of queries: it takes names and returns columns and strings.

mod computed;
mod field;
mod flatten;
mod name_table;
mod names;
mod prefix;
mod span_lines;
pub mod span_rows;
mod status;
mod stream;
mod suggest;
#[cfg(test)]
mod tests;
mod typed;
mod values;

pub use computed::{add_computed_fields, has_computed_prefix, unknown_computed_field_error};
pub use field::LogsqlField;
pub use names::{column_name, column_rank};
pub use prefix::{is_searched, is_span_field_prefix, stored_fields};
pub use span_lines::SpanLineWriter;
pub use span_rows::span_rows;
pub use status::{STATUS_CODE, is_status, matches_unset_status, show_unset_status, unset_status_filter};
pub(crate) use stream::stream_text;
pub use stream::{StreamLabels, StreamNameCache};
pub use suggest::{guess_attribute_field, suggest_field};
pub use typed::{
    SPAN_STATUS_HINT, expected_value_hint, is_http_status_mixup, is_numeric, stored_values_by_name, to_stored_prefix,
    to_stored_value,
};
pub use values::{column_strings, format_time_field, value_text};

/// The start time of a span, formatted as RFC 3339.
pub const TIME: &str = "_time";
/// The labels of the stream that a span belongs to.
pub const STREAM: &str = "_stream";
/// The id of the stream that a span belongs to.
pub const STREAM_ID: &str = "_stream_id";
/// The message of a log line. Spans have none.
pub const MESSAGE: &str = "_msg";
/// The placeholder that spans have as their message.
pub const NO_MESSAGE: &str = "-";
