//! What takes many starts of programs.

mod alone;
mod in_cluster;
mod killed;
mod recovered;
