//! RPC between nodes: the gRPC services on each storage node's single port, and their clients. This module converts
//! between the contracts and protobuf messages. The meaning of each call is documented with its contract in
//! [`common_cluster`].
//!
//! A client uses [`StorageNodeClient`]s, usually obtained from a [`RemoteClusterView`]. A server wraps its routes with
//! [`with_auth`], and uses [`result_frames`], [`write_frames`], [`messages`] and [`status`] to encode and decode the
//! same messages.

mod channel;
pub mod checkpoint_frames;
mod cluster_check;
mod config;
mod connection;
mod credentials;
pub mod downsampling_calls;
pub mod erase_frames;
mod guard;
pub mod messages;
mod node;
mod nodes;
mod notices;
mod port_probe;
pub mod proto;
pub mod pull_frames;
mod rejections;
pub mod result_frames;
mod revocations;
mod secrets;
mod state;
pub mod status;
mod tenant_messages;
mod tenant_names;
#[cfg(test)]
mod tests;
mod view;
pub mod write_frames;
pub mod write_stream;

pub use channel::{IdleKeepalive, connect_lazily};
pub use cluster_check::{SEVERAL_CLUSTERS_WARNING, UNUSED_CLUSTERS_METRIC, group_by_cluster};
pub use config::{NodeAddressError, SecretConfig, SecretError, StorageNodesConfig, node_address};
pub use credentials::{CredentialsInterceptor, NodeCredentials, PROTOCOL_VERSION};
pub use guard::{CallerCheck, with_auth};
pub use node::{NodeHandshake, RELAY_GENERATION, StorageNodeClient};
pub use nodes::NodeClientPool;
pub use notices::{EXCHANGE_TIMEOUT, NoticeExchange, NoticeTopic};
pub use rejections::{REJECTION_REPORT_INTERVAL, RejectionReport, RequestRejections, ServiceRejection};
pub use secrets::SharedSecret;
pub use state::{lease_from_proto, lease_to_proto, state_frame, state_from_frame};
pub use tenant_messages::tenant_usage_to_proto;
pub(crate) use tenant_names::ClusterTenantNames;
pub use view::RemoteClusterView;

/// Maximum size of a gRPC message.
pub const MAX_MESSAGE_BYTES: usize = 4 << 20;

/// Maximum size of the payload chunk in one message. The rest of the message size is left for its header.
pub const MAX_FRAME_PAYLOAD_BYTES: usize = 2 << 20;

/// Maximum size of a message that contains the cluster state, which is not split into frames.
pub const MAX_STATE_MESSAGE_BYTES: usize = 64 << 20;
