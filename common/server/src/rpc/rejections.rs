//! The report in which an insert node tells select nodes which spans it has rejected. It is the message of
//! [`NoticeTopic::Rejections`](super::NoticeTopic::Rejections).

use prost::Message;
use std::time::Duration;

/// How often an insert node publishes its report.
pub const REJECTION_REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The recent rejections of one process. Nodes of other releases read this message too, so fields may only be added,
/// with numbers that no other [`NoticeTopic`](super::NoticeTopic) uses.
#[derive(Clone, PartialEq, Message)]
pub struct RejectionReport {
    /// In nanoseconds since the Unix epoch. Zero in the message of another topic.
    #[prost(uint64, tag = "16")]
    pub created_at: u64,
    #[prost(message, repeated, tag = "17")]
    pub rejections: Vec<ServiceRejection>,
    /// True if the process keeps no more entries, so that older ones may have been evicted.
    #[prost(bool, tag = "18")]
    pub is_full: bool,
    #[prost(message, repeated, tag = "19")]
    pub requests: Vec<RequestRejections>,
}

/// The spans of one service that were rejected with the same message.
#[derive(Clone, PartialEq, Message)]
pub struct ServiceRejection {
    #[prost(uint64, tag = "1")]
    pub tenant: u64,
    /// The name after masking. Empty if it is missing or unknown.
    #[prost(string, tag = "2")]
    pub service: String,
    /// The explanation that the sender received. It contains nothing from the request.
    #[prost(string, tag = "3")]
    pub message: String,
    #[prost(uint64, tag = "4")]
    pub spans: u64,
    /// The time of the latest rejection, in nanoseconds since the Unix epoch.
    #[prost(uint64, tag = "5")]
    pub last_at: u64,
}

/// The export requests from one address that were rejected as a whole with the same status.
#[derive(Clone, PartialEq, Message)]
pub struct RequestRejections {
    /// `None` if the requests did not pass access control.
    #[prost(uint64, optional, tag = "1")]
    pub tenant: Option<u64>,
    /// The IP address of the connection. Empty if it is unknown.
    #[prost(string, tag = "2")]
    pub address: String,
    /// The HTTP status, or its equivalent for gRPC. The message is left out, because it may quote the request.
    #[prost(uint32, tag = "3")]
    pub status: u32,
    #[prost(uint64, tag = "4")]
    pub requests: u64,
    /// The time of the latest rejection, in nanoseconds since the Unix epoch.
    #[prost(uint64, tag = "5")]
    pub last_at: u64,
}
