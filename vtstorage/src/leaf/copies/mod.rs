//! The copies that other nodes have of the spans here: digests compare them, exports give them away, and what is missing
//! here is stored anew. The thinned edition of a day is a copy, too, which each node makes for itself.

mod digest;
mod edition;
mod export;
mod identity;
mod refill;
mod refill_lost;
#[cfg(test)]
mod tests;

pub(crate) use digest::Digests;
pub use edition::EditionOrder;
pub(crate) use edition::{Traces, thinned_rows, traces_in};
pub use export::Exports;
pub(crate) use identity::identity_hashes;
pub use refill::DaySpans;
pub use refill_lost::Stored;
