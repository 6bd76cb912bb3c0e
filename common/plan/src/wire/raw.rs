//! Serializes a byte slice as a whole rather than element by element.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A borrowed byte slice that serde treats as a byte string.
pub(crate) struct RawBytes<'b>(pub(crate) &'b [u8]);

impl Serialize for RawBytes<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

impl<'de: 'b, 'b> Deserialize<'de> for RawBytes<'b> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <&[u8]>::deserialize(deserializer).map(Self)
    }
}
