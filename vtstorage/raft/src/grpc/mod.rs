//! The gRPC transport for membership traffic between storage nodes: client and server of `vt.v1.Raft`.

mod client;
mod messages;
mod service;

pub use client::RemotePeers;
pub use service::routes;
