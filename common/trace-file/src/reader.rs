//! Detects the compression and the framing of a file, and iterates over its records.

use crate::compression::{Compression, Decompressor};
use crate::frames::{BinaryFraming, FrameSplitter, RESOURCE_SPANS_TAG};
use crate::lines::{LineSplitter, is_binary, mentions_spans};
use crate::window::InputWindow;
use crate::{FileLocation, ParsedSpans, RecordError, TraceFileError, memory};
use common_model::otlp::json::decode_utf16;
use std::collections::VecDeque;
use std::io::{Cursor, Read};

/// The first bytes of a Parquet file. This crate does not read Parquet, which needs random access.
pub const PARQUET_MAGIC: &[u8] = b"PAR1";

/// Formats that are only recognized: the offset of their signature, the signature, and the error message.
const UNSUPPORTED_FORMATS: [(usize, &[u8], &str); 5] = [
    (
        0,
        PARQUET_MAGIC,
        "this is a Parquet file, which only `vtctl import` reads, and only without outer compression",
    ),
    (0, b"PK\x03\x04", "this is a zip archive: extract its files first"),
    (257, b"ustar", "this is a tar archive: extract its files first"),
    (0, b"BZh", "this file is compressed with bzip2: decompress it first"),
    (0, b"\xfd7zXZ", "this file is compressed with xz: decompress it first"),
];

/// Number of bytes from which the format is detected.
const HEAD_BYTES: usize = 512;

/// Number of bytes that are searched for an intact record if a binary file starts with none.
const DAMAGED_HEAD_BYTES: usize = 4 << 20;

/// A download that was already compressed may have been compressed again.
const MAX_COMPRESSION_LAYERS: usize = 2;

/// Maximum number of damaged compressed members that are skipped to detect the format.
const MAX_LEADING_GAPS: usize = 16;

pub(crate) type RecordResult = Result<TraceRecord, TraceFileError>;

/// Size limits, which apply after decompression.
#[derive(Clone, Copy, Debug)]
pub struct TraceFileLimits {
    pub max_record_bytes: usize,
    pub max_file_bytes: u64,
}

/// One record of a file.
#[derive(Debug)]
pub struct TraceRecord {
    /// Where the record starts.
    pub location: FileLocation,
    pub parsed: ParsedSpans,
}

enum RecordSplitter<'a> {
    Text(LineSplitter<'a>),
    Binary(FrameSplitter<'a>),
}

/// Iterates over the records of a trace file. An error stands for a part that was skipped.
pub struct TraceFileReader<'a> {
    splitter: RecordSplitter<'a>,
    /// The errors that occurred while the format was detected.
    early_errors: VecDeque<TraceFileError>,
    is_over_limit: bool,
}

impl<'a> TraceFileReader<'a> {
    /// Detects the format of `input`.
    ///
    /// # Errors
    /// Fails if the file is empty, or is recognized as one that cannot be read.
    pub fn new(input: impl Read + 'a, limits: TraceFileLimits) -> Result<Self, RecordError> {
        let mut input = InputWindow::new(input, limits.max_file_bytes);
        let mut early_errors = VecDeque::new();
        let mut layers = 0;
        let splitter = loop {
            while input.peek(HEAD_BYTES).is_empty() {
                match input.take_error().filter(|_| early_errors.len() < MAX_LEADING_GAPS) {
                    Some(error) => early_errors.push_back(RecordError::from(error).at(FileLocation::Byte(0))),
                    None => return Err(early_errors.pop_front().map_or(RecordError::Empty, |error| error.cause)),
                }
            }
            match detect_encoding(&mut input, limits)? {
                FileEncoding::Compressed(_) if layers == MAX_COMPRESSION_LAYERS => {
                    return Err(RecordError::UnknownFormat);
                }
                FileEncoding::Compressed(format) => {
                    input = InputWindow::new(Decompressor::new(input, format), limits.max_file_bytes);
                    layers += 1;
                }
                FileEncoding::Binary(framing) => {
                    break RecordSplitter::Binary(FrameSplitter::new(input, framing, limits));
                }
                FileEncoding::Utf8 => break RecordSplitter::Text(LineSplitter::new(input, limits.max_record_bytes)),
                FileEncoding::Utf16 => {
                    let utf8 = convert_utf16(input, limits.max_record_bytes)?;
                    break RecordSplitter::Text(LineSplitter::new(utf8, limits.max_record_bytes));
                }
            }
        };
        Ok(Self {
            splitter,
            early_errors,
            is_over_limit: false,
        })
    }
}

impl Iterator for TraceFileReader<'_> {
    type Item = Result<TraceRecord, TraceFileError>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(error) = self.early_errors.pop_front() {
            return Some(Err(error));
        }
        let record = match &mut self.splitter {
            _ if self.is_over_limit => None,
            RecordSplitter::Text(lines) => lines.next_record(),
            RecordSplitter::Binary(frames) => frames.next_record(),
        }?;
        memory::end_record();
        self.is_over_limit = matches!(&record, Err(error) if matches!(error.cause, RecordError::FileTooLarge));
        Some(record)
    }
}

enum FileEncoding {
    Compressed(Compression),
    Binary(BinaryFraming),
    Utf8,
    /// Windows PowerShell saves redirected output like this.
    Utf16,
}

fn detect_encoding(input: &mut InputWindow<'_>, limits: TraceFileLimits) -> Result<FileEncoding, RecordError> {
    let head = input.peek(HEAD_BYTES);
    if let Some((0, format)) = Compression::find(head) {
        return Ok(FileEncoding::Compressed(format));
    }
    for (offset, signature, message) in UNSUPPORTED_FORMATS {
        if head.get(offset..).is_some_and(|rest| rest.starts_with(signature)) {
            return Err(RecordError::Unsupported(message));
        }
    }
    Ok(match head {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [b'{' | b'[', 0, 1..=0x7f, 0, ..] | [0, b'{' | b'[', 0, _, 0, ..] => {
            FileEncoding::Utf16
        }
        // The first byte does not tell text from protobuf, because the tag of `resource_spans` is a line feed.
        _ if !is_binary(head) => FileEncoding::Utf8,
        [0..RESOURCE_SPANS_TAG, ..] if BinaryFraming::LengthPrefix.plausible_length(head).is_some() => {
            FileEncoding::Binary(BinaryFraming::LengthPrefix)
        }
        _ => search_encoding(input.peek(DAMAGED_HEAD_BYTES), limits),
    })
}

/// Detects the encoding of a file whose start may be damaged. The order matters, because frames contain both protobuf
/// and compressed data.
fn search_encoding(head: &[u8], limits: TraceFileLimits) -> FileEncoding {
    let limits = TraceFileLimits {
        max_record_bytes: limits.max_record_bytes.min(DAMAGED_HEAD_BYTES),
        ..limits
    };
    if BinaryFraming::Protobuf.occurs_in(head, 1, limits) {
        return FileEncoding::Binary(BinaryFraming::Protobuf);
    }
    if BinaryFraming::LengthPrefix.occurs_in(head, head.len(), limits) {
        return FileEncoding::Binary(BinaryFraming::LengthPrefix);
    }
    if BinaryFraming::Protobuf.plausible_length(head).is_some()
        || BinaryFraming::Protobuf.occurs_in(head, head.len(), limits)
    {
        return FileEncoding::Binary(BinaryFraming::Protobuf);
    }
    match (head, Compression::find(head)) {
        ([RESOURCE_SPANS_TAG..b' ', ..], _) if BinaryFraming::LengthPrefix.plausible_length(head).is_some() => {
            FileEncoding::Binary(BinaryFraming::LengthPrefix)
        }
        (_, Some((_, format))) => FileEncoding::Compressed(format),
        ([RESOURCE_SPANS_TAG, ..], _) if !mentions_spans(head) => FileEncoding::Binary(BinaryFraming::Protobuf),
        _ => FileEncoding::Utf8,
    }
}

fn convert_utf16(mut input: InputWindow<'_>, max_bytes: usize) -> Result<InputWindow<'static>, RecordError> {
    let utf16 = input.peek(max_bytes.saturating_add(1));
    if utf16.len() > max_bytes {
        return Err(RecordError::TooLarge(max_bytes));
    }
    let utf8 = decode_utf16(utf16).unwrap_or_default();
    match input.take_error() {
        Some(error) => Err(error.into()),
        None => Ok(InputWindow::new(Cursor::new(utf8), u64::MAX)),
    }
}
