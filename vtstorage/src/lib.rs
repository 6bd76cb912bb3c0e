//! Storage node: the engine that keeps spans, and the leaf that answers query plans over them. It knows no HTTP query
//! API and no query language.

pub mod bucket;
pub mod cluster;
pub mod engine;
#[cfg(test)]
#[path = "../../common/src/golden.rs"]
mod golden;
pub mod hints;
pub mod leaf;
pub mod node;
pub mod replicas;
mod reserve;
pub mod server;
#[cfg(test)]
mod small_disk;
pub mod transfer;
mod witness;

pub use engine::store::{Engine, StorageConfig};
