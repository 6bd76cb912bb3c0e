//! Why plans and answers cannot be sent or received.

/// Why bytes are no plan or answer, or cannot be made of one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    #[error("encoding: {0}")]
    Encode(String),
    #[error("decoding: {0}")]
    Decode(String),
    /// Bytes are left over.
    #[error("decoding: {0} trailing bytes")]
    TooLong(usize),
}
