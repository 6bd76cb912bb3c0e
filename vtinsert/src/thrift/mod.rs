//! Thrift's binary and compact protocols (thrift.apache.org, "Thrift Binary protocol encoding", "Thrift Compact protocol
//! encoding"), read from a slice without copying. Structs and lists are found first and read when they are asked for, so nothing
//! is kept of what a message claims to have. The crate of Apache's project builds every list and text as it comes.

mod reader;
#[cfg(test)]
pub(crate) mod testing;

pub(crate) use reader::{Form, List, Reader, Value};

/// Why bytes are not what they should be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ThriftError {
    #[error("truncated Thrift message")]
    Truncated,
    #[error("invalid Thrift number")]
    BadNumber,
    #[error("unknown Thrift type {0}")]
    BadType(u8),
    #[error("Thrift message nested too deeply")]
    TooDeep,
    #[error("invalid Thrift call header")]
    NoCall,
}
