//! Invariants of the Thrift translators that must hold for arbitrary input. Shared by the fuzz targets and by the test
//! that runs their corpora.

use super::translators::translate_and_check;
use vtinsert::{JAEGER_BATCH, JAEGER_BINARY_CALL, JAEGER_COMPACT_CALL, ZIPKIN_THRIFT};

const BINARY_CALL_HEADER: &[u8] = b"\x80\x01\0\x04\0\0\0\x09emitBatch\0\0\0\0";
const COMPACT_CALL_HEADER: &[u8] = b"\x82\x81\0\x09emitBatch";

/// Type codes of the binary protocol.
const STOP: u8 = 0;
const BOOL: u8 = 2;
const BYTE: u8 = 3;
const DOUBLE: u8 = 4;
const I16: u8 = 6;
const I32: u8 = 8;
const I64: u8 = 10;
const STRING: u8 = 11;
const STRUCT: u8 = 12;
const MAP: u8 = 13;
const SET: u8 = 14;
const LIST: u8 = 15;

/// The binary type codes in the order of their compact codes, which start at 2.
const COMPACT_ORDER: [u8; 11] = [BOOL, BYTE, I16, I32, I64, DOUBLE, STRING, LIST, SET, MAP, STRUCT];

/// Checks arbitrary bytes as a Jaeger batch, and as an agent call in both protocols. A batch must give the same OTLP in
/// the binary and in the compact protocol.
pub(crate) fn jaeger(data: &[u8]) {
    for translator in [JAEGER_BATCH, JAEGER_BINARY_CALL, JAEGER_COMPACT_CALL] {
        translate_and_check(&translator, data);
    }
    // The batch is field 1 of the call's arguments.
    let arguments = [&[STRUCT, 0, 1][..], data, &[STOP]].concat();
    let binary_call = [BINARY_CALL_HEADER, arguments.as_slice()].concat();
    let Some(binary) = translate_and_check(&JAEGER_BINARY_CALL, &binary_call) else {
        return;
    };
    let mut transcoder = CompactTranscoder {
        binary: &arguments,
        compact: COMPACT_CALL_HEADER.to_vec(),
    };
    transcoder.copy_struct();
    let compact = translate_and_check(&JAEGER_COMPACT_CALL, &transcoder.compact).expect("the compact call is accepted");
    assert_eq!(compact.otlp, binary.otlp);
    assert_eq!(compact.rejections, binary.rejections);
}

/// Checks arbitrary bytes as a list of Zipkin v1 spans.
pub(crate) fn zipkin(data: &[u8]) {
    translate_and_check(&ZIPKIN_THRIFT, data);
}

/// Converts the binary protocol to the compact one, independently of the reader under test. Panics on invalid input,
/// which that reader must have rejected.
struct CompactTranscoder<'a> {
    binary: &'a [u8],
    compact: Vec<u8>,
}

impl CompactTranscoder<'_> {
    fn copy_struct(&mut self) {
        let mut previous_id = 0;
        loop {
            let [kind] = self.read();
            if kind == STOP {
                self.compact.push(STOP);
                return;
            }
            let id = i64::from(i16::from_be_bytes(self.read()));
            // The value of a boolean field is part of its type: 1 is true, and 2 is false.
            let is_true = kind == BOOL && self.read::<1>() == [1];
            let code = if is_true { 1 } else { compact_code(kind) };
            if let delta @ 1..=15 = id - previous_id {
                self.compact.push(((delta as u8) << 4) | code);
            } else {
                self.compact.push(code);
                self.write_zigzag(id);
            }
            previous_id = id;
            if kind != BOOL {
                self.copy_value(kind);
            }
        }
    }

    fn copy_value(&mut self, kind: u8) {
        match kind {
            BOOL | BYTE => {
                let [byte] = self.read();
                self.compact.push(byte);
            }
            DOUBLE => {
                let bits = u64::from_be_bytes(self.read());
                self.compact.extend(bits.to_le_bytes());
            }
            I16 => {
                let number = i16::from_be_bytes(self.read());
                self.write_zigzag(number.into());
            }
            I32 => {
                let number = i32::from_be_bytes(self.read());
                self.write_zigzag(number.into());
            }
            I64 => {
                let number = i64::from_be_bytes(self.read());
                self.write_zigzag(number);
            }
            STRING => {
                let length = u32::from_be_bytes(self.read());
                self.write_varint(length.into());
                (0..length).for_each(|_| self.copy_value(BYTE));
            }
            STRUCT => self.copy_struct(),
            MAP => self.copy_map(),
            SET | LIST => self.copy_list(),
            _ => panic!("the unknown type {kind} was accepted"),
        }
    }

    fn copy_list(&mut self) {
        let [kind] = self.read();
        let length = u32::from_be_bytes(self.read());
        self.compact.push(((length.min(15) as u8) << 4) | compact_code(kind));
        if length >= 15 {
            self.write_varint(length.into());
        }
        (0..length).for_each(|_| self.copy_value(kind));
    }

    fn copy_map(&mut self) {
        let [keys, values] = self.read();
        let length = u32::from_be_bytes(self.read());
        self.write_varint(length.into());
        if length > 0 {
            self.compact.push((compact_code(keys) << 4) | compact_code(values));
        }
        for _ in 0..length {
            self.copy_value(keys);
            self.copy_value(values);
        }
    }

    fn read<const N: usize>(&mut self) -> [u8; N] {
        let (head, rest) = self
            .binary
            .split_first_chunk::<N>()
            .expect("an accepted message is complete");
        self.binary = rest;
        *head
    }

    fn write_zigzag(&mut self, number: i64) {
        self.write_varint(((number << 1) ^ (number >> 63)).cast_unsigned());
    }

    fn write_varint(&mut self, number: u64) {
        prost::encoding::encode_varint(number, &mut self.compact);
    }
}

fn compact_code(binary_code: u8) -> u8 {
    let index = COMPACT_ORDER.iter().position(|code| *code == binary_code);
    index.expect("an accepted message has known types") as u8 + 2
}
