//! The types of values, which batches and blocks share.

/// The type of a value. The discriminants are part of the block format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
#[repr(u8)]
pub enum CellKind {
    Empty = 0,
    Str = 1,
    Bool = 2,
    Int = 3,
    Double = 4,
    Bytes = 5,
    /// An encoded `ArrayValue`.
    Array = 6,
    /// An encoded `KeyValueList`.
    Map = 7,
}

impl CellKind {
    /// Returns the kind with this stored discriminant.
    pub fn from_number(number: u8) -> Option<Self> {
        Some(match number {
            0 => Self::Empty,
            1 => Self::Str,
            2 => Self::Bool,
            3 => Self::Int,
            4 => Self::Double,
            5 => Self::Bytes,
            6 => Self::Array,
            7 => Self::Map,
            _ => return None,
        })
    }

    /// True if every value of this kind is displayed under its own key. Maps are displayed under their nested keys, and
    /// empty values are not displayed at all. See [`common_plan::query::has_text`].
    pub fn is_plain(self) -> bool {
        !matches!(self, Self::Empty | Self::Bytes | Self::Map)
    }

    /// True if values of this kind are stored as byte strings.
    pub fn is_byte_string(self) -> bool {
        matches!(self, Self::Str | Self::Bytes | Self::Array | Self::Map)
    }
}
