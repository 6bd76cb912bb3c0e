//! One reading of the spans of language models, tools and agents, however an instrumentation names their attributes. It knows no query
//! language and no HTTP.
//!
//! | What | Where |
//! |---|---|
//! | what each instrumentation calls what | `dialects` |
//! | the fields that are made of that, as computed columns of plans | `field`, `formulas` |
//! | what tokens cost | `prices` |
//! | the same of one span at hand, and sums of some | `reading` |
//! | what was said, and what tools took and gave | [`messages`] |
//!
//! Storage nodes and [`Reading`] compute the same columns: so pages and queries cannot disagree.

mod dialects;
mod field;
mod formulas;
pub mod messages;
mod prices;
mod reading;
#[cfg(test)]
mod tests;

pub use field::{Field, PREFIX, in_conversation, of_genai};
pub use prices::{Prices, PricesConfig};
pub use reading::{Reading, Role, Tokens, Usage};
