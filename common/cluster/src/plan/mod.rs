//! Decisions derived from the cluster state: which nodes to read from, which data to move, and which replicas are
//! missing. All functions are pure.

pub(super) mod drain;
pub(super) mod hint_action;
pub(super) mod history;
pub(super) mod loss_recovery;
pub(super) mod peer_sync;
mod reader_balance;
mod reader_choice;
pub(super) mod readers;
#[cfg(test)]
mod readers_tests;
pub(super) mod reads;
#[cfg(test)]
mod reads_tests;
pub(super) mod rebalancing;
#[cfg(test)]
mod rebalancing_tests;
pub(super) mod remaining;
pub(super) mod repair;
pub(super) mod replication;
#[cfg(test)]
mod replication_tests;
pub(super) mod space;
pub(super) mod trace_reads;
