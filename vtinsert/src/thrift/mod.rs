//! Zero-copy reader for Thrift's binary and compact protocols (thrift.apache.org, "Thrift Binary protocol encoding",
//! "Thrift Compact protocol encoding"). Structs and lists are located first and decoded on demand, so no memory is
//! allocated for the sizes that a message declares. Apache's crate, in contrast, allocates every list and string as it
//! reads them.

mod reader;
#[cfg(test)]
pub(crate) mod testing;

pub(crate) use reader::{ThriftList, ThriftProtocol, ThriftReader, ThriftValue};

/// An error in decoding a Thrift message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ThriftError {
    #[error("truncated Thrift message")]
    Truncated,
    #[error("invalid Thrift number")]
    BadNumber,
    #[error("unknown Thrift type {0}")]
    BadType(u8),
    #[error("Thrift message nested too deeply")]
    TooDeep,
    #[error("invalid Thrift call header")]
    InvalidCallHeader,
}
