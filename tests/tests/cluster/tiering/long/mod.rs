//! Tiering tests that need many process starts.

mod disaster_recovery;
mod in_cluster;
mod killed;
mod lost_replicas;
mod partial_restore;
mod rules_during_move;
mod standalone;
