//! A Thrift encoder for building client requests in tests.

use super::ThriftProtocol;

/// A value of one of the Thrift types that spans use.
#[derive(Clone, Debug)]
pub(crate) enum ThriftTestValue {
    Bool(bool),
    I16(i16),
    I32(i32),
    I64(i64),
    Double(f64),
    Bytes(Vec<u8>),
    List(Vec<ThriftTestValue>),
    Struct(Vec<(u8, ThriftTestValue)>),
}

impl ThriftTestValue {
    pub(crate) fn string(text: &str) -> Self {
        Self::Bytes(text.as_bytes().to_vec())
    }

    /// Encodes the value, without its type.
    pub(crate) fn to_bytes(&self, protocol: ThriftProtocol) -> Vec<u8> {
        match (self, protocol) {
            (Self::Bool(value), _) => vec![(*value).into()],
            (Self::I16(number), ThriftProtocol::Binary) => number.to_be_bytes().to_vec(),
            (Self::I32(number), ThriftProtocol::Binary) => number.to_be_bytes().to_vec(),
            (Self::I64(number), ThriftProtocol::Binary) => number.to_be_bytes().to_vec(),
            (Self::I16(number), ThriftProtocol::Compact) => zigzag((*number).into()),
            (Self::I32(number), ThriftProtocol::Compact) => zigzag((*number).into()),
            (Self::I64(number), ThriftProtocol::Compact) => zigzag(*number),
            (Self::Double(number), ThriftProtocol::Binary) => number.to_be_bytes().to_vec(),
            (Self::Double(number), ThriftProtocol::Compact) => number.to_le_bytes().to_vec(),
            (Self::Bytes(bytes), ThriftProtocol::Binary) => [&(bytes.len() as u32).to_be_bytes()[..], bytes].concat(),
            (Self::Bytes(bytes), ThriftProtocol::Compact) => [varint(bytes.len() as u64), bytes.clone()].concat(),
            (Self::List(items), _) => {
                let kind = items.first().map_or(12, |item| item.type_code(protocol));
                let mut out = match protocol {
                    ThriftProtocol::Binary => [&[kind][..], &(items.len() as u32).to_be_bytes()].concat(),
                    ThriftProtocol::Compact if items.len() < 15 => vec![(items.len() as u8) << 4 | kind],
                    ThriftProtocol::Compact => [vec![0xf0 | kind], varint(items.len() as u64)].concat(),
                };
                out.extend(items.iter().flat_map(|item| item.to_bytes(protocol)));
                out
            }
            (Self::Struct(fields), _) => {
                let mut out = Vec::new();
                for (number, item) in fields {
                    out.push(item.type_code(protocol));
                    match protocol {
                        ThriftProtocol::Binary => out.extend([0, *number]),
                        ThriftProtocol::Compact => out.extend(zigzag((*number).into())),
                    }
                    // In the compact protocol, the field type encodes a boolean's value.
                    if !matches!((protocol, item), (ThriftProtocol::Compact, Self::Bool(_))) {
                        out.extend(item.to_bytes(protocol));
                    }
                }
                out.push(0);
                out
            }
        }
    }

    fn type_code(&self, protocol: ThriftProtocol) -> u8 {
        let (binary, compact) = match self {
            Self::Bool(value) => (2, if *value { 1 } else { 2 }),
            Self::I16(_) => (6, 4),
            Self::I32(_) => (8, 5),
            Self::I64(_) => (10, 6),
            Self::Double(_) => (4, 7),
            Self::Bytes(_) => (11, 8),
            Self::List(_) => (15, 9),
            Self::Struct(_) => (12, 12),
        };
        match protocol {
            ThriftProtocol::Binary => binary,
            ThriftProtocol::Compact => compact,
        }
    }
}

/// Encodes a one-way call, as sent to Jaeger agents.
pub(crate) fn encode_call(name: &str, arguments: &ThriftTestValue, protocol: ThriftProtocol) -> Vec<u8> {
    let name = ThriftTestValue::string(name).to_bytes(protocol);
    let head = match protocol {
        ThriftProtocol::Binary => [b"\x80\x01\0\x04".to_vec(), name, vec![0; 4]],
        ThriftProtocol::Compact => [b"\x82\x81\0".to_vec(), name, Vec::new()],
    };
    [head.concat(), arguments.to_bytes(protocol)].concat()
}

fn zigzag(number: i64) -> Vec<u8> {
    varint((number << 1 ^ number >> 63).cast_unsigned())
}

fn varint(mut number: u64) -> Vec<u8> {
    let mut out = Vec::new();
    while number >= 0x80 {
        out.push((number & 0x7f) as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
    out
}
