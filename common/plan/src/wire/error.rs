//! The error type for encoding and decoding plans and results.

/// A plan or result could not be encoded or decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    #[error("encoding: {0}")]
    Encode(String),
    #[error("decoding: {0}")]
    Decode(String),
    /// The schema of the receiver cannot express this feature of a plan.
    #[error("{0} needs a newer release: upgrade all storage nodes and federation members")]
    Unsupported(&'static str),
    /// This many bytes remain after the decoded value.
    #[error("decoding: {0} trailing bytes")]
    TrailingBytes(usize),
}
