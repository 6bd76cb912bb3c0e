//! What the threads of the store tell each other, and what they know together: small pieces of shared state, each with its
//! own lock. They know nothing of the store as a whole, so that they can be used and tested alone.
//!
//! # Locks
//! Each is held for a few steps in memory, by whoever holds nothing or `commit`. Three are exceptions:
//! [`MergeControl`](merges::MergeControl) looks at the heads while it plans, and [`Damages`](damages::Damages) and
//! [`OwnBin`](own_bin::OwnBin) are held while they are written down, so that a later change cannot be overtaken by an earlier one.

pub(super) mod arrivals;
pub(crate) mod background;
pub(super) mod commit_queue;
pub(super) mod counters;
pub(super) mod damages;
pub(super) mod day;
pub(super) mod editions;
pub(super) mod epoch_groups;
pub(super) mod erasures;
pub(super) mod expiry;
pub(super) mod flushes;
pub(super) mod hint_ledger;
pub(super) mod hints;
pub(super) mod merges;
pub(super) mod moved;
pub(super) mod own_bin;
pub(super) mod own_tenants;
pub(super) mod query_cpu;
pub(crate) mod retention;
pub(super) mod retention_floor;
pub(super) mod retired;
pub(super) mod signal;
pub(super) mod syncer;
pub(super) mod waiting_events;
