//! Serializers for field types that have a special representation in protobuf's JSON mapping. `build.rs` refers to them
//! by name.

use super::message::PartialStatus;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Serializer;

/// Returns true if a field has its default value.
pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Serializes a 64-bit integer as a string.
pub(super) fn text<T: ToString, S: Serializer>(number: &T, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&number.to_string())
}

/// Serializes whole numbers without a decimal point, and NaN and infinities as strings.
pub(super) fn double<S: Serializer>(number: &f64, serializer: S) -> Result<S::Ok, S::Error> {
    /// 2^53. Above this, an `f64` cannot represent every integer.
    const MAX_EXACT_INTEGER: f64 = 9_007_199_254_740_992.0;
    match *number {
        number if number.is_nan() => serializer.serialize_str("NaN"),
        f64::INFINITY => serializer.serialize_str("Infinity"),
        f64::NEG_INFINITY => serializer.serialize_str("-Infinity"),
        number if number.fract() == 0.0 && number.abs() < MAX_EXACT_INTEGER => serializer.serialize_i64(number as i64),
        number => serializer.serialize_f64(number),
    }
}

pub(super) fn bytes<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&STANDARD.encode(bytes))
}

/// Serializes a `PartialStatus` as its name.
pub(super) fn status<S: Serializer>(status: &i32, serializer: S) -> Result<S::Ok, S::Error> {
    let status = PartialStatus::try_from(*status).unwrap_or_default();
    serializer.serialize_str(status.as_str_name())
}
