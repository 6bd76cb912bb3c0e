//! Masking: takes secrets and personal data out of spans before they are stored. Pure, and the same request always gives the same
//! bytes, so that what is sent twice is still stored once. It knows no receiver and no store.
//!
//! - `file` reads [`Rules`], and `rules` says which of them hold for an attribute.
//! - `clues` finds in the bytes of a whole request the few places where a `builtin` rule may find something.
//! - `request` walks down to these places, and copies only the messages in which something changes.
//! - `text` judges one text, and `json` one that has to stay JSON.

mod builtin;
mod clues;
mod file;
mod json;
mod request;
mod rules;
#[cfg(test)]
mod tests;
mod text;
mod verdict;

pub use file::{HashKey, MaskError};
pub use request::{Change, Masked};
pub use rules::{Action, Rule, Rules};
pub use verdict::Tally;
