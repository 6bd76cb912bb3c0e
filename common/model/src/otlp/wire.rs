//! A zero-copy reader of the protobuf wire format (protobuf.dev/programming-guides/encoding).

use crate::invariant::DebugUnwrap;

/// An error from parsing a protobuf message. All numbers in it are 32 bits wide, like the number in [`ProtobufField`].
/// With other widths at the same position in a `Result`, the compiler passes every field through memory, which takes
/// longer than parsing it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ProtobufError {
    #[error("truncated protobuf message")]
    Truncated,
    #[error("invalid protobuf varint")]
    BadVarint,
    #[error("invalid protobuf tag")]
    BadTag,
    #[error("invalid protobuf wire type {wire} for field {field}")]
    WrongType { field: u32, wire: u32 },
    #[error("field {0} is not valid UTF-8")]
    NotUtf8(u32),
    #[error("protobuf message nested too deeply")]
    TooDeep,
}

/// The value of one field, by wire type.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum ProtobufValue<'a> {
    Varint(u64),
    Fixed64(u64),
    Bytes(&'a [u8]),
    Fixed32(u32),
}

/// A field value together with its field number, which conversion errors report.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ProtobufField<'a> {
    pub number: u32,
    pub value: ProtobufValue<'a>,
}

/// Iterates over the fields of one message.
#[derive(Debug, Clone)]
pub struct ProtobufReader<'a> {
    rest: &'a [u8],
}

impl<'a> ProtobufReader<'a> {
    pub fn new(message: &'a [u8]) -> Self {
        Self { rest: message }
    }

    /// Returns the unread bytes. After an error, they start where parsing failed.
    #[inline]
    pub fn remaining(&self) -> &'a [u8] {
        self.rest
    }

    /// Returns the next field, or `None` at the end of the message. Groups are skipped.
    ///
    /// The encodings that make up nearly all of OTLP are parsed inline. Other encodings and errors go through a
    /// function call that returns through memory, which takes longer than the parsing itself.
    #[inline(always)]
    pub fn next_field(&mut self) -> Result<Option<ProtobufField<'a>>, ProtobufError> {
        match self.next_field_fast() {
            Some((field, rest)) => {
                self.rest = rest;
                Ok(Some(field))
            }
            None if self.rest.is_empty() => Ok(None),
            None => self.next_field_slow(),
        }
    }

    /// The fast path. Parses a field with a one-byte tag (a string or message under 16 KiB, a fixed64, or a varint
    /// below 128), or a fixed32 with a two-byte tag, such as a span's flags. Returns the field and the remaining bytes.
    #[inline(always)]
    fn next_field_fast(&self) -> Option<(ProtobufField<'a>, &'a [u8])> {
        let (tag, rest) = self.rest.split_first()?;
        let number = u32::from(tag >> 3);
        let (number, value, rest) = match tag & 0x87 {
            _ if *tag < 8 => return None,
            2 => {
                let (length, rest) = match rest {
                    [length @ ..0x80, rest @ ..] => (usize::from(*length), rest),
                    [low, high @ ..0x80, rest @ ..] => (usize::from(low & 0x7f) | usize::from(*high) << 7, rest),
                    _ => return None,
                };
                let (bytes, rest) = rest.split_at_checked(length)?;
                (number, ProtobufValue::Bytes(bytes), rest)
            }
            1 => {
                let (bits, rest) = rest.split_first_chunk()?;
                (number, ProtobufValue::Fixed64(u64::from_le_bytes(*bits)), rest)
            }
            0 => match rest {
                [bits @ ..0x80, rest @ ..] => (number, ProtobufValue::Varint(u64::from(*bits)), rest),
                _ => return None,
            },
            0x85 => match rest {
                [high @ 1..0x80, rest @ ..] => {
                    let (bits, rest) = rest.split_first_chunk()?;
                    let number = number & 15 | u32::from(*high) << 4;
                    (number, ProtobufValue::Fixed32(u32::from_le_bytes(*bits)), rest)
                }
                _ => return None,
            },
            _ => return None,
        };
        Some((ProtobufField { number, value }, rest))
    }

    /// The slow path, which parses any field.
    #[inline(never)]
    fn next_field_slow(&mut self) -> Result<Option<ProtobufField<'a>>, ProtobufError> {
        loop {
            if self.rest.is_empty() {
                return Ok(None);
            }
            let tag = self.varint()?;
            let number = u32::try_from(tag >> 3).map_err(|_| ProtobufError::BadTag)?;
            if number == 0 || number > MAX_FIELD_NUMBER {
                return Err(ProtobufError::BadTag);
            }
            let wire = (tag & 7) as u32;
            let value = match wire {
                0 => ProtobufValue::Varint(self.varint()?),
                1 => ProtobufValue::Fixed64(u64::from_le_bytes(self.array()?)),
                2 => {
                    let len = usize::try_from(self.varint()?).map_err(|_| ProtobufError::Truncated)?;
                    ProtobufValue::Bytes(self.take(len)?)
                }
                5 => ProtobufValue::Fixed32(u32::from_le_bytes(self.array()?)),
                3 => {
                    self.skip_group(number, MAX_GROUP_DEPTH)?;
                    continue;
                }
                _ => return Err(ProtobufError::WrongType { field: number, wire }),
            };
            return Ok(Some(ProtobufField { number, value }));
        }
    }

    #[inline]
    fn take(&mut self, len: usize) -> Result<&'a [u8], ProtobufError> {
        let (head, rest) = self.rest.split_at_checked(len).ok_or(ProtobufError::Truncated)?;
        self.rest = rest;
        Ok(head)
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N], ProtobufError> {
        let (head, rest) = self.rest.split_first_chunk::<N>().ok_or(ProtobufError::Truncated)?;
        self.rest = rest;
        Ok(*head)
    }

    #[inline]
    fn varint(&mut self) -> Result<u64, ProtobufError> {
        if let [first, rest @ ..] = self.rest
            && *first < 0x80
        {
            self.rest = rest;
            return Ok(u64::from(*first));
        }
        self.long_varint()
    }

    fn long_varint(&mut self) -> Result<u64, ProtobufError> {
        let mut value = 0u64;
        for (i, byte) in self.rest.iter().take(10).enumerate() {
            if i == 9 && *byte > 1 {
                return Err(ProtobufError::BadVarint);
            }
            value |= u64::from(byte & 0x7f) << (7 * i);
            if *byte < 0x80 {
                self.rest = self.rest.get(i + 1..).debug_unwrap_or_default();
                return Ok(value);
            }
        }
        Err(if self.rest.len() < 10 {
            ProtobufError::Truncated
        } else {
            ProtobufError::BadVarint
        })
    }

    fn skip_group(&mut self, group: u32, depth: usize) -> Result<(), ProtobufError> {
        if depth == 0 {
            return Err(ProtobufError::TooDeep);
        }
        loop {
            let tag = self.varint()?;
            let number = u32::try_from(tag >> 3).map_err(|_| ProtobufError::BadTag)?;
            match tag & 7 {
                0 => drop(self.varint()?),
                1 => drop(self.array::<8>()?),
                2 => {
                    let len = usize::try_from(self.varint()?).map_err(|_| ProtobufError::Truncated)?;
                    self.take(len)?;
                }
                3 => self.skip_group(number, depth - 1)?,
                4 if number == group => return Ok(()),
                5 => drop(self.array::<4>()?),
                wire => {
                    return Err(ProtobufError::WrongType {
                        field: number,
                        wire: wire as u32,
                    });
                }
            }
        }
    }
}

const MAX_FIELD_NUMBER: u32 = (1 << 29) - 1;
const MAX_GROUP_DEPTH: usize = 100;

impl<'a> ProtobufField<'a> {
    fn wrong_type<T>(&self) -> Result<T, ProtobufError> {
        let wire = match self.value {
            ProtobufValue::Varint(_) => 0,
            ProtobufValue::Fixed64(_) => 1,
            ProtobufValue::Bytes(_) => 2,
            ProtobufValue::Fixed32(_) => 5,
        };
        Err(ProtobufError::WrongType {
            field: self.number,
            wire,
        })
    }

    /// `bytes` or an embedded message.
    #[inline]
    pub fn bytes(&self) -> Result<&'a [u8], ProtobufError> {
        match self.value {
            ProtobufValue::Bytes(b) => Ok(b),
            _ => self.wrong_type(),
        }
    }

    /// `string`.
    #[inline]
    pub fn text(&self) -> Result<&'a str, ProtobufError> {
        std::str::from_utf8(self.bytes()?).map_err(|_| ProtobufError::NotUtf8(self.number))
    }

    /// `uint64`, `int64` (cast), `bool` (not zero).
    #[inline]
    pub fn varint(&self) -> Result<u64, ProtobufError> {
        match self.value {
            ProtobufValue::Varint(v) => Ok(v),
            _ => self.wrong_type(),
        }
    }

    /// `uint32`, `int32` and enums: the low 32 bits, as protobuf specifies.
    #[inline]
    pub fn low32(&self) -> Result<u32, ProtobufError> {
        Ok((self.varint()? & 0xffff_ffff) as u32)
    }

    #[inline]
    pub fn fixed64(&self) -> Result<u64, ProtobufError> {
        match self.value {
            ProtobufValue::Fixed64(v) => Ok(v),
            _ => self.wrong_type(),
        }
    }

    #[inline]
    pub fn fixed32(&self) -> Result<u32, ProtobufError> {
        match self.value {
            ProtobufValue::Fixed32(v) => Ok(v),
            _ => self.wrong_type(),
        }
    }
}
