//! The query plan that every query API translates to, and the answers to it. Plain data: the plan travels between nodes and
//! is executed where the spans lie. Nothing here knows a query language.
//!
//! | What | Where |
//! |---|---|
//! | what is asked | [`Plan`]: a [`Filter`] over [`Column`]s or an [`Expr`]ession, and the [`Shape`] of the answer |
//! | columns that are not stored | [`ComputedColumn`] |
//! | what is answered | [`Answer`], [`Groups`] of spans with the [`states`] of their functions |
//! | conditions on whole traces | [`traces`] |
//! | what spans cost | [`usage`] |
//! | tests of a text | [`text_filter`], [`regexp`], [`TextMatch`] |
//! | numbers, times and the like in texts | [`scalar`], [`natural_order`] |
//! | what each condition means for a span | [`eval`] |

mod aggregate;
mod answer;
pub mod chars;
mod column;
mod compare;
mod compute;
mod computed_column;
mod differences;
pub mod eval;
mod expr;
mod field_text;
mod filter;
pub mod graph;
mod groups;
pub mod natural_order;
mod plan;
mod present;
pub mod regexp;
mod rows;
pub mod scalar;
pub mod states;
mod text;
pub mod text_filter;
pub mod traces;
pub mod usage;
mod visit;

pub use aggregate::{AggregateQuery, Function, FunctionKind, GroupKey};
pub use answer::{Answer, CallEdge, FoundTrace, Operation, ScanStats};
pub use column::{AttrLevel, Column, EventField, LinkField, SpanField};
pub use compare::{is_like, is_unlike};
pub use compute::{Cells, any_result, first_result};
pub use computed_column::ComputedColumn;
pub use differences::{Counted, CountedOf, DifferencesQuery, FieldValues};
pub use expr::{Arithmetic, Case, Comparison, Expr, TraceField};
pub use field_text::{EMPTY as EMPTY_TEXT, attribute_text, double_text, field_text, is_always_shown};
pub use filter::{Filter, Predicate};
pub use groups::{Groups, KeyList, KeyTable, KeyValue, exceeds_soft_limit, soft_memory_limit};
pub use plan::{CatalogueQuery, Order, Plan, Shape};
pub use present::{
    EVENT_FIELDS, LINK_FIELDS, SPAN_FIELDS, has_text, inner_keys, own_attributes, present_columns, present_keys,
};
pub use rows::{ColumnRows, Projection, RowOrder, RowPart, RowValues, RowsQuery};
pub use text::{TextMatch, TextMatcher};
