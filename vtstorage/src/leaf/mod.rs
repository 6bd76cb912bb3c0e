//! Leaf query execution: runs a plan over the blocks and heads of one node. It knows no query language.
//!
//! `filter` makes of a plan's filter the set of matching rows of a block or head batch; what is done with them is a
//! file per shape of answer: `search`, `traces`, `calls`, `catalogue`, `columns`, `attribute_keys`, `rows`, `aggregate`, `summaries`.
//! `weights` says for how many spans rows count. `extent` restricts them to slots and epochs. `execute` runs them on the query pool, `fanout` spreads their work over
//! its threads, `stream` carries the answer back. `copies` is for other nodes that have the same spans.
//! `older` adds days that lie elsewhere.

mod aggregate;
mod attribute_keys;
mod calls;
mod catalogue;
mod columns;
mod copies;
mod execute;
mod extent;
mod fanout;
pub mod filter;
mod older;
mod query;
mod rows;
mod search;
mod source;
mod sources;
mod stream;
mod summaries;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod top;
mod traces;
mod weights;

use crate::engine::store::Engine;

pub use copies::{DaySpans, EditionOrder, Exports, Stored};
pub(crate) use copies::{Digests, Traces, identity_hashes, thinned_rows, traces_in};
pub(crate) use older::OlderDays;
pub use query::{Damage, TraceIndex};

/// About how many times as large owned spans are as the rows of a batch that they are made of.
const OWNED_GROWTH: usize = 3;

/// Reads an engine for other nodes, and stores anew what it lacks of their spans. For whole answers to a plan, the engine
/// itself is a [`SpanSource`](common::contract::SpanSource).
#[derive(Clone, Copy, Debug)]
pub struct Leaf<'a>(pub &'a Engine);
