//! Classifies the rows at a position in a query, for typo detection.

/// The kind of rows at a position in a query. It determines which fields the user can plausibly refer to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RowKind {
    /// Spans, with their stored fields.
    Spans,
    /// Computed rows, with the fields that the query names.
    Computed,
    /// Rows that may have any field, including a message.
    Arbitrary,
}
