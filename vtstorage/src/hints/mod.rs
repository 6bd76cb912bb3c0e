//! Hinted handoff. A *hint* is a write that this node stores for another node, its *target*, which missed it. As soon
//! as the target is reachable again, its hints are sent to it, oldest first and several at a time, and are deleted once
//! it has accepted them. A hint that is delivered twice is stored once.

mod combine;
mod config;
mod delivery;
mod queue;
mod rate_limiter;
#[cfg(test)]
mod tests;

pub use config::HintConfig;
pub use delivery::{HintDelivery, HintRecipient, HintRecipientLookup};
pub use queue::HintQueue;
pub(crate) use rate_limiter::ByteRateLimiter;
