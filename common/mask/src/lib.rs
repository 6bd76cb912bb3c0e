//! Masking: removes secrets and personal data from spans before they are stored. It is pure and deterministic: the same
//! request always produces the same bytes, so a request that is sent twice is still stored once. It does not depend on
//! any receiver or store.
//!
//! - `rules_file` parses [`MaskRules`], and `rules` determines which of them apply to an attribute.
//! - `key_pattern` reads the notations in which rules name attributes.
//! - `prefilter` scans the bytes of a whole request for the few positions at which a `builtin` rule may match.
//! - `request` descends to those positions, and copies only the messages that change.
//! - `credentials` then applies the default rule, which selects attributes by key.
//! - `text` masks one string, and `json` masks a string that must remain valid JSON.

mod builtin;
mod credentials;
mod json;
mod key_pattern;
mod outcome;
mod prefilter;
mod request;
mod rules;
mod rules_file;
#[cfg(test)]
mod tests;
mod text;

pub use credentials::may_have_credential;
pub use key_pattern::KeyPatternError;
pub use outcome::MaskMatchCounts;
pub use request::{MaskChange, MaskedRequest};
pub use rules::{MaskRule, MaskRuleAction, MaskRules};
pub use rules_file::{MaskError, MaskHashKey, MaskRulesError};
