//! What takes many starts of programs.

mod alone;
mod in_cluster;
mod killed;
mod lost_replicas;
mod recovered;
mod rules_during_move;
