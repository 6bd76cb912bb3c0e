//! The storage node. It builds a service from the storage engine ([`vtstorage_engine`]), cluster membership
//! ([`vtstorage_raft`]) and object storage ([`vtstorage_object_storage`]). It is independent of any HTTP query API or
//! query language.
//!
//! | Module | Contents |
//! |---|---|
//! | [`node`] | The process: startup, wiring and shutdown. Start here |
//! | [`server`], [`local_node`] | The gRPC server, and the node API that it exposes |
//! | [`hints`] | Hinted handoff: delivers the writes that other nodes missed |
//! | [`transfer`] | Rebalancing and repair |
//! | [`lifecycle`] | Tenant retention and quotas, erasure, downsampling and tiering |
//! | [`snapshots`] | Local snapshots, and restoring from them |
//! | [`backups`] | Backups of snapshots in object storage |
//! | [`admin`] | The admin API, readiness and cluster metrics |

pub mod admin;
mod admin_response;
pub mod backups;
pub mod hints;
mod job;
pub mod lifecycle;
pub mod local_node;
pub mod node;
mod ownership;
pub mod server;
pub mod snapshots;
pub mod transfer;
