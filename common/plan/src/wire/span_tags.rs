//! Presence bits and type tags in the rows of a span table.

/// Presence bits for the optional parts of a span. Each row starts with them.
pub(super) const PARENT: u64 = 1;
pub(super) const TRACE_STATE: u64 = 1 << 1;
/// A status code or message.
pub(super) const STATUS: u64 = 1 << 2;
/// Flags, or counts of dropped attributes, events or links.
pub(super) const COUNTS: u64 = 1 << 3;
pub(super) const EVENTS: u64 = 1 << 4;
pub(super) const LINKS: u64 = 1 << 5;

/// Type tags of attribute values.
pub(super) const EMPTY: u8 = 0;
pub(super) const TEXT: u8 = 1;
pub(super) const INT: u8 = 2;
pub(super) const FALSE: u8 = 3;
pub(super) const TRUE: u8 = 4;
pub(super) const DOUBLE: u8 = 5;
pub(super) const BYTES: u8 = 6;
pub(super) const ARRAY: u8 = 7;
pub(super) const MAP: u8 = 8;
/// The bytes of an OTLP `ArrayValue` or `KeyValueList`.
pub(super) const OTLP_ARRAY: u8 = 9;
pub(super) const OTLP_MAP: u8 = 10;

/// The first tag of a resource or scope, which is followed either by its fields or by its OTLP bytes.
pub(super) const FIELDS: u64 = 0;
pub(super) const OTLP: u64 = 1;

/// In a key list, where string ids are offset by one: the value is a map whose entries are themselves attributes.
pub(super) const INLINE_MAP_KEY: u64 = 0;
