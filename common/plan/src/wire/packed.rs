//! Fixed-width packing of integer lists, for use with `#[serde(with)]`. Encoding a long list costs little more than
//! copying it.

use super::raw::RawBytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// Writes the minimum, the width in bytes, the count, and then each integer's little-endian offset from the minimum.
pub(crate) fn serialize<S: Serializer>(ints: &[i64], serializer: S) -> Result<S::Ok, S::Error> {
    let (min, max) = ints
        .iter()
        .fold((i64::MAX, i64::MIN), |(min, max), int| (min.min(*int), max.max(*int)));
    let min = min.min(max);
    let bits = 64 - max.abs_diff(min).leading_zeros();
    let width = bits.div_ceil(8).max(1) as u8;
    let mut bytes = Vec::with_capacity(ints.len() * usize::from(width));
    let offsets = ints.iter().map(|int| int.wrapping_sub(min).to_le_bytes());
    macro_rules! put {
        ($($width:literal)*) => {
            match width {
                $($width => offsets.for_each(|offset| bytes.extend_from_slice(&offset[..$width])),)*
                _ => {}
            }
        };
    }
    put!(1 2 3 4 5 6 7 8);
    (min, width, ints.len(), RawBytes(&bytes)).serialize(serializer)
}

/// # Errors
/// Fails if the number of bytes does not match the width and count.
pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<i64>, D::Error> {
    let (min, width, len, RawBytes(bytes)) = <(i64, u8, usize, RawBytes<'_>)>::deserialize(deserializer)?;
    // With a width of 0, a few bytes could claim any number of integers.
    if !(1..=8).contains(&width) || usize::from(width).checked_mul(len) != Some(bytes.len()) {
        return Err(de::Error::custom("an integer list has the wrong length"));
    }
    let mut ints = Vec::with_capacity(len);
    macro_rules! take {
        ($($width:literal)*) => {
            match width {
                $($width => ints.extend(bytes.as_chunks::<$width>().0.iter().map(|bytes| {
                    let mut offset = [0; 8];
                    offset[..$width].copy_from_slice(bytes);
                    min.wrapping_add(i64::from_le_bytes(offset))
                })),)*
                _ => {}
            }
        };
    }
    take!(1 2 3 4 5 6 7 8);
    Ok(ints)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[derive(Serialize, Deserialize, PartialEq, Debug)]
    struct List(#[serde(with = "super")] Vec<i64>);

    proptest! {
        #[test]
        fn integers_survive(ints in proptest::collection::vec(any::<i64>(), 0..20), shift in 0..64u32) {
            let list = List(ints.into_iter().map(|int| int >> shift).collect());
            let bytes = postcard::to_stdvec(&list).unwrap();
            prop_assert_eq!(postcard::from_bytes::<List>(&bytes).unwrap(), list);
        }

        #[test]
        fn any_bytes_are_a_list_or_an_error(bytes in proptest::collection::vec(any::<u8>(), 0..40)) {
            let list = postcard::from_bytes::<List>(&bytes);
            prop_assert!(list.map_or(0, |list| list.0.len()) <= bytes.len());
        }
    }
}
