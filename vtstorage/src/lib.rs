//! The storage node: the engine that stores spans, and the leaf that executes query plans over them. It is independent
//! of any HTTP query API or query language.

pub mod admin;
mod admin_response;
pub mod hints;
mod job;
pub mod lifecycle;
pub mod local_node;
pub mod node;
pub mod server;
pub mod snapshots;
pub mod transfer;
