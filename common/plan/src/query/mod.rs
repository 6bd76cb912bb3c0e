//! The query plan that every query API translates to, and its results. Plans are plain data: they are sent between
//! nodes and executed where the spans are stored. This module is independent of any query language.
//!
//! | Topic | Where |
//! |---|---|
//! | queries | [`QueryPlan`]: a [`SpanFilter`] over [`Column`]s or a [`SpanExpr`], and a [`QueryShape`] |
//! | conditions on many fields | [`FieldSearch`] |
//! | columns that are not stored | [`ComputedColumn`] |
//! | the peer, error and operation of a span | [`derived`] |
//! | results | [`QueryResult`], and [`AggregateGroups`] of spans with the [`states`] of their functions |
//! | trace-level conditions | [`traces`] |
//! | traces that are stored on several nodes | [`parts`] |
//! | sampling rates that senders record | [`sampling`] |
//! | samples of whole traces | [`trace_sample`] |
//! | storage and CPU usage | [`usage`] |
//! | string matching | [`text_filter`], [`regexp`], [`TextMatch`] |
//! | parsing and ordering of numbers, times and similar values in strings | [`scalar`], [`natural_order`] |
//! | reference semantics of filters, and of the shapes that read single spans | [`eval`], [`span_results`] |

mod aggregate;
pub mod chars;
mod column;
mod compare;
mod compute;
mod computed_column;
pub mod derived;
mod differences;
pub mod eval;
mod expr;
mod field_search;
pub mod field_text;
mod filter;
pub mod graph;
mod groups;
pub mod natural_order;
pub mod number_patterns;
pub mod parts;
mod plan;
mod present;
pub mod regexp;
mod result;
mod rows;
pub mod sampling;
pub mod scalar;
pub mod span_results;
pub mod states;
mod text;
pub mod text_filter;
pub mod trace_sample;
pub mod traces;
pub mod usage;
mod visit;

pub use aggregate::{AggregateFunction, AggregateQuery, FunctionKind, GroupKey};
pub use column::{AttrLevel, Column, EventField, LinkField, SpanField};
pub use compare::{is_like, is_unlike};
pub use compute::{ColumnAccess, any_expr_value, first_expr_value};
pub use computed_column::ComputedColumn;
pub use differences::{DifferenceCategory, DifferenceCount, DifferencesQuery, TrackedFieldValues};
pub use expr::{ArithmeticOp, CompareOp, PatternCase, SpanExpr, TraceField};
pub use field_search::{AttrOwner, FieldSearch, FieldSet, any_attribute_match};
pub use field_text::{EMPTY as EMPTY_TEXT, attribute_text, displays_zero_values, double_text, field_text};
pub use filter::{Predicate, SpanFilter};
pub use groups::{AggregateGroups, GroupKeyValue, KeyList, KeyTable, exceeds_soft_limit, soft_memory_limit};
pub use plan::{CatalogQuery, QueryPlan, QueryShape, TraceOrder};
pub use present::{
    EVENT_FIELDS, LINK_FIELDS, SPAN_FIELDS, collect_nested_keys, has_text, present_columns, present_keys,
    span_event_and_link_attributes,
};
pub use result::{QueryResult, RankedTrace, ScanStats, ServiceOperation, span_bytes};
pub use rows::{ColumnRows, ResultRowBatch, RowOrder, RowProjection, RowValues, RowsQuery};
pub use text::{TextMatch, TextMatcher};
