//! What an erasure removes. The filter of an order often is the very text that has to go, so it is answered once and never stored:
//! the order is a list of identities ([`ErasureList`]). [`Doors`] judge spans by all lists in force, those that are stored and those
//! that come. Pure: every node comes to the same verdict, whatever language the filter was in.

mod doors;
mod list;
mod listed_span;
mod target;
#[cfg(test)]
mod tests;

pub use doors::Doors;
pub use list::{BadList, ErasureList, Verdict, sha256};
pub use listed_span::ListedSpan;
pub use target::{Holder, Target};
