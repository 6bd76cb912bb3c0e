//! The storage node: the engine that stores spans, and the leaf that executes query plans over them. It is independent
//! of any HTTP query API or query language.

pub mod admin;
mod admin_response;
pub mod cluster;
pub mod engine;
#[cfg(test)]
#[path = "../../common/src/golden.rs"]
mod golden;
pub mod hints;
mod job;
pub mod leaf;
pub mod lifecycle;
pub mod local_node;
pub mod node;
pub mod object_storage;
pub mod replicas;
mod reserve;
pub mod server;
#[cfg(test)]
mod small_disk;
pub mod snapshots;
mod sync_marker_file;
pub mod transfer;

pub use engine::store::{Engine, StorageConfig};
