//! Decodes Thrift structs, lists and calls.

use super::ThriftError;

/// The Thrift protocol, which determines how numbers, types and lengths are encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ThriftProtocol {
    Binary,
    Compact,
}

/// A cursor over Thrift-encoded bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ThriftReader<'a> {
    rest: &'a [u8],
    protocol: ThriftProtocol,
}

/// A Thrift value. Structs and lists are represented by a reader at their position.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ThriftValue<'a> {
    Bool(bool),
    /// An integer of 8 to 64 bits.
    Int(i64),
    Double(f64),
    /// Binary data or a string.
    Bytes(&'a [u8]),
    Struct(ThriftReader<'a>),
    /// A list or set.
    List(ThriftList<'a>),
    Map,
}

/// An iterator over the elements of a list.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ThriftList<'a> {
    reader: ThriftReader<'a>,
    kind: ThriftType,
    remaining: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ThriftType {
    /// A boolean field in the compact protocol, whose value is encoded in its type.
    InlineBool(bool),
    Bool,
    Byte,
    I16,
    I32,
    I64,
    Double,
    Bytes,
    Struct,
    List,
    Map,
}

/// Maximum nesting depth. Real span messages nest four levels deep.
const MAX_DEPTH: u32 = 32;

/// The base for the field ID delta of the first field in a struct.
const INITIAL_FIELD_ID: i16 = 0;

impl<'a> ThriftReader<'a> {
    pub(crate) fn new(bytes: &'a [u8], protocol: ThriftProtocol) -> Self {
        Self { rest: bytes, protocol }
    }

    /// Calls `visit` with the ID and value of each field of a struct.
    pub(crate) fn for_each_field<E: From<ThriftError>>(
        mut self,
        mut visit: impl FnMut(i16, ThriftValue<'a>) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut number = INITIAL_FIELD_ID;
        while let Some((next, kind)) = self.read_field_header(number)? {
            number = next;
            let value = self.read_value(kind, MAX_DEPTH)?;
            visit(number, value)?;
        }
        Ok(())
    }

    /// Reads a top-level list, as in Zipkin requests.
    pub(crate) fn read_list(mut self) -> Result<ThriftList<'a>, ThriftError> {
        let (kind, remaining) = self.read_list_header()?;
        Ok(ThriftList {
            reader: self,
            kind,
            remaining,
        })
    }

    /// Reads a call header. Returns the method name and a reader for the arguments struct.
    pub(crate) fn read_call(mut self) -> Result<(&'a [u8], ThriftReader<'a>), ThriftError> {
        let name = match self.protocol {
            ThriftProtocol::Compact => {
                let [0x82, _version_and_kind] = self.read_array()? else {
                    return Err(ThriftError::InvalidCallHeader);
                };
                self.read_varint()?;
                self.read_bytes()?
            }
            ThriftProtocol::Binary => match self.rest.first() {
                // The old encoding without a version starts with the name.
                Some(0) => {
                    let name = self.read_bytes()?;
                    self.read_array::<5>()?;
                    name
                }
                Some(0x80) => {
                    self.read_array::<4>()?;
                    let name = self.read_bytes()?;
                    self.read_array::<4>()?;
                    name
                }
                _ => return Err(ThriftError::InvalidCallHeader),
            },
        };
        Ok((name, self))
    }

    /// Reads the ID and type of the next field. `previous_id` is the ID of the preceding field.
    fn read_field_header(&mut self, previous_id: i16) -> Result<Option<(i16, ThriftType)>, ThriftError> {
        let [head] = self.read_array()?;
        if head == 0 {
            return Ok(None);
        }
        Ok(Some(match self.protocol {
            ThriftProtocol::Binary => (i16::from_be_bytes(self.read_array()?), ThriftType::from_binary(head)?),
            ThriftProtocol::Compact => {
                let number = match head >> 4 {
                    0 => i16::try_from(self.read_zigzag()?).map_err(|_| ThriftError::BadNumber)?,
                    delta => previous_id.wrapping_add(i16::from(delta)),
                };
                let kind = match head & 15 {
                    1 => ThriftType::InlineBool(true),
                    2 => ThriftType::InlineBool(false),
                    kind => ThriftType::from_compact(kind)?,
                };
                (number, kind)
            }
        }))
    }

    fn read_value(&mut self, kind: ThriftType, depth: u32) -> Result<ThriftValue<'a>, ThriftError> {
        let depth = depth.checked_sub(1).ok_or(ThriftError::TooDeep)?;
        Ok(match kind {
            ThriftType::InlineBool(value) => ThriftValue::Bool(value),
            ThriftType::Bool => ThriftValue::Bool(self.read_array()? == [1]),
            ThriftType::Byte => ThriftValue::Int(i8::from_be_bytes(self.read_array()?).into()),
            ThriftType::I16 | ThriftType::I32 | ThriftType::I64 => ThriftValue::Int(self.read_int(kind)?),
            ThriftType::Double => ThriftValue::Double(match self.protocol {
                ThriftProtocol::Binary => f64::from_be_bytes(self.read_array()?),
                ThriftProtocol::Compact => f64::from_le_bytes(self.read_array()?),
            }),
            ThriftType::Bytes => ThriftValue::Bytes(self.read_bytes()?),
            ThriftType::Struct => {
                let start = *self;
                let mut number = INITIAL_FIELD_ID;
                while let Some((next, kind)) = self.read_field_header(number)? {
                    number = next;
                    self.read_value(kind, depth)?;
                }
                ThriftValue::Struct(start)
            }
            ThriftType::List => {
                let (kind, remaining) = self.read_list_header()?;
                let start = *self;
                for _ in 0..remaining {
                    self.read_value(kind, depth)?;
                }
                ThriftValue::List(ThriftList {
                    reader: start,
                    kind,
                    remaining,
                })
            }
            ThriftType::Map => {
                self.skip_map(depth)?;
                ThriftValue::Map
            }
        })
    }

    fn read_int(&mut self, kind: ThriftType) -> Result<i64, ThriftError> {
        match (self.protocol, kind) {
            (ThriftProtocol::Compact, _) => self.read_zigzag(),
            (ThriftProtocol::Binary, ThriftType::I16) => Ok(i16::from_be_bytes(self.read_array()?).into()),
            (ThriftProtocol::Binary, ThriftType::I32) => Ok(i32::from_be_bytes(self.read_array()?).into()),
            (ThriftProtocol::Binary, _) => Ok(i64::from_be_bytes(self.read_array()?)),
        }
    }

    /// Reads the element type and length of a list. Each element takes at least one byte.
    fn read_list_header(&mut self) -> Result<(ThriftType, u32), ThriftError> {
        let [head] = self.read_array()?;
        Ok(match self.protocol {
            ThriftProtocol::Binary => (ThriftType::from_binary(head)?, u32::from_be_bytes(self.read_array()?)),
            ThriftProtocol::Compact => {
                let kind = ThriftType::from_compact(head & 15)?;
                let length = match head >> 4 {
                    15 => self.read_length()?,
                    short => short.into(),
                };
                (kind, length)
            }
        })
    }

    fn skip_map(&mut self, depth: u32) -> Result<(), ThriftError> {
        let (keys, values, length) = match self.protocol {
            ThriftProtocol::Binary => {
                let [keys, values] = self.read_array()?;
                let length = u32::from_be_bytes(self.read_array()?);
                (ThriftType::from_binary(keys)?, ThriftType::from_binary(values)?, length)
            }
            ThriftProtocol::Compact => match self.read_length()? {
                0 => return Ok(()),
                length => {
                    let [kinds] = self.read_array()?;
                    (
                        ThriftType::from_compact(kinds >> 4)?,
                        ThriftType::from_compact(kinds & 15)?,
                        length,
                    )
                }
            },
        };
        for _ in 0..length {
            self.read_value(keys, depth)?;
            self.read_value(values, depth)?;
        }
        Ok(())
    }

    fn read_bytes(&mut self) -> Result<&'a [u8], ThriftError> {
        let length = match self.protocol {
            ThriftProtocol::Binary => u32::from_be_bytes(self.read_array()?),
            ThriftProtocol::Compact => self.read_length()?,
        };
        let length = usize::try_from(length).map_err(|_| ThriftError::Truncated)?;
        let (bytes, rest) = self.rest.split_at_checked(length).ok_or(ThriftError::Truncated)?;
        self.rest = rest;
        Ok(bytes)
    }

    fn read_length(&mut self) -> Result<u32, ThriftError> {
        u32::try_from(self.read_varint()?).map_err(|_| ThriftError::BadNumber)
    }

    fn read_zigzag(&mut self) -> Result<i64, ThriftError> {
        let number = self.read_varint()?;
        Ok((number >> 1).cast_signed() ^ -(number & 1).cast_signed())
    }

    fn read_varint(&mut self) -> Result<u64, ThriftError> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let [byte] = self.read_array()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(ThriftError::BadNumber)
    }

    fn read_array<const N: usize>(&mut self) -> Result<[u8; N], ThriftError> {
        let (head, rest) = self.rest.split_first_chunk().ok_or(ThriftError::Truncated)?;
        self.rest = rest;
        Ok(*head)
    }
}

impl ThriftList<'_> {
    /// True if the list declares more than `limit` elements.
    pub(crate) fn has_more_than(&self, limit: usize) -> bool {
        usize::try_from(self.remaining).map_or(true, |remaining| remaining > limit)
    }
}

impl<'a> Iterator for ThriftList<'a> {
    type Item = Result<ThriftValue<'a>, ThriftError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.remaining = self.remaining.checked_sub(1)?;
        let value = self.reader.read_value(self.kind, MAX_DEPTH);
        if value.is_err() {
            self.remaining = 0;
        }
        Some(value)
    }
}

impl ThriftType {
    fn from_binary(number: u8) -> Result<Self, ThriftError> {
        Ok(match number {
            2 => Self::Bool,
            3 => Self::Byte,
            4 => Self::Double,
            6 => Self::I16,
            8 => Self::I32,
            10 => Self::I64,
            11 => Self::Bytes,
            12 => Self::Struct,
            13 => Self::Map,
            14 | 15 => Self::List,
            _ => return Err(ThriftError::BadType(number)),
        })
    }

    /// Decodes the type of a list element. Boolean struct fields are handled separately, since their type encodes the
    /// value.
    fn from_compact(number: u8) -> Result<Self, ThriftError> {
        Ok(match number {
            1 | 2 => Self::Bool,
            3 => Self::Byte,
            4 => Self::I16,
            5 => Self::I32,
            6 => Self::I64,
            7 => Self::Double,
            8 => Self::Bytes,
            9 | 10 => Self::List,
            11 => Self::Map,
            12 => Self::Struct,
            _ => return Err(ThriftError::BadType(number)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Formats the fields of a struct, including nested structs and lists.
    fn format_struct(reader: ThriftReader<'_>) -> Result<String, ThriftError> {
        let mut text = String::new();
        reader.for_each_field(|number, value| {
            text += &format!("{number}={} ", format_value(value)?);
            Ok::<_, ThriftError>(())
        })?;
        Ok(text)
    }

    fn format_value(value: ThriftValue<'_>) -> Result<String, ThriftError> {
        Ok(match value {
            ThriftValue::Bool(value) => value.to_string(),
            ThriftValue::Int(value) => value.to_string(),
            ThriftValue::Double(value) => value.to_string(),
            ThriftValue::Bytes(value) => String::from_utf8_lossy(value).into_owned(),
            ThriftValue::Struct(reader) => format!("{{{}}}", format_struct(reader)?),
            ThriftValue::List(list) => {
                let items: Result<Vec<String>, _> = list.map(|item| format_value(item?)).collect();
                format!("[{}]", items?.join(","))
            }
            ThriftValue::Map => "map".to_owned(),
        })
    }

    #[test]
    fn both_protocols_decode_to_the_same_values() {
        // 1: true, 3: -2 (i32), 4: "ab", 5: [1, 2] (i64), 6: {1: 0.5}, 20: {} (map)
        let binary = [
            &[2, 0, 1, 1][..],
            &[8, 0, 3, 0xff, 0xff, 0xff, 0xfe],
            &[11, 0, 4, 0, 0, 0, 2, b'a', b'b'],
            &[15, 0, 5, 10, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2],
            &[12, 0, 6, 4, 0, 1, 0x3f, 0xe0, 0, 0, 0, 0, 0, 0, 0],
            &[13, 0, 20, 11, 8, 0, 0, 0, 0, 0],
        ]
        .concat();
        let compact = [
            &[0x11][..],
            &[0x25, 3],
            &[0x18, 2, b'a', b'b'],
            &[0x19, 0x26, 2, 4],
            &[0x1c, 0x17, 0, 0, 0, 0, 0, 0, 0xe0, 0x3f, 0],
            &[0xeb, 0, 0],
        ]
        .concat();
        for (bytes, protocol) in [(binary, ThriftProtocol::Binary), (compact, ThriftProtocol::Compact)] {
            assert_eq!(
                format_struct(ThriftReader::new(&bytes, protocol)).unwrap(),
                "1=true 3=-2 4=ab 5=[1,2] 6={1=0.5 } 20=map ",
                "{protocol:?}"
            );
            for end in 0..bytes.len() {
                assert!(
                    format_struct(ThriftReader::new(&bytes[..end], protocol)).is_err(),
                    "{protocol:?} cut at {end}"
                );
            }
        }
    }

    #[test]
    fn calls_have_a_name_and_arguments() {
        for (bytes, protocol) in [
            (&b"\x82\x21\x05\x04emit\x00"[..], ThriftProtocol::Compact),
            (b"\x80\x01\0\x04\0\0\0\x04emit\0\0\0\x05\0", ThriftProtocol::Binary),
            (b"\0\0\0\x04emit\x04\0\0\0\x05\0", ThriftProtocol::Binary),
        ] {
            let (name, arguments) = ThriftReader::new(bytes, protocol).read_call().unwrap();
            assert_eq!((name, format_struct(arguments).unwrap()), (&b"emit"[..], String::new()));
        }
        assert_eq!(
            ThriftReader::new(b"GET /", ThriftProtocol::Binary)
                .read_call()
                .unwrap_err(),
            ThriftError::InvalidCallHeader
        );
    }

    #[test]
    fn huge_declared_length_and_deep_nesting_fail_early() {
        let list = [15, 0xff, 0xff, 0xff, 0xff];
        let list = ThriftReader::new(&list, ThriftProtocol::Binary).read_list().unwrap();
        assert_eq!(list.take(10).filter(Result::is_err).count(), 1);
        let nested = [12, 0, 1].repeat(100_000);
        assert_eq!(
            format_struct(ThriftReader::new(&nested, ThriftProtocol::Binary)).unwrap_err(),
            ThriftError::TooDeep
        );
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200), small in any::<bool>()) {
            // Small byte values are more often valid types and lengths.
            let bytes: Vec<u8> = if small { bytes.iter().map(|byte| byte % 16).collect() } else { bytes };
            for protocol in [ThriftProtocol::Binary, ThriftProtocol::Compact] {
                let _ = format_struct(ThriftReader::new(&bytes, protocol));
                let _ = ThriftReader::new(&bytes, protocol).read_call();
                let _ = ThriftReader::new(&bytes, protocol).read_list().map(|list| list.take(1000).count());
            }
        }
    }
}
