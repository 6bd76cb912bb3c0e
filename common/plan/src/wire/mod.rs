//! The encoding of query plans and results between nodes, and helpers that encode their parts efficiently. The input is
//! untrusted: invalid bytes cause an error rather than a panic, and memory use is bounded by a multiple of the input
//! length. This module is independent of the transport.

mod codec;
mod cursor;
mod error;
mod group_columns;
mod key_columns;
mod owned_spans;
pub(crate) mod packed;
pub(crate) mod raw;
mod schema;
mod span_lists;
mod span_reader;
mod span_table;
mod span_tags;
mod span_writer;
mod string_table;
#[cfg(test)]
mod tests;

pub use codec::{
    decode_plan, decode_result, decode_result_with_cache, decode_stored_plan, encode_plan, encode_result,
    encode_stored_plan, result_adapter,
};
pub use error::WireError;
pub use schema::{ReservedVariant, WireSchema};
pub(crate) use span_lists::{spans, traces};
pub use span_writer::{SpanTableWriter, WireAttrValue, WireSpanFields};
