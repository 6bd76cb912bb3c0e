//! Errors in trace files, with their location.

use common_model::otlp::json::OtlpJsonError;
use common_model::otlp::wire::ProtobufError;
use std::fmt;
use std::io;

/// A position or a range in a file, after decompression.
#[derive(Clone, Copy, PartialEq, Eq, Debug, derive_more::Display)]
pub enum FileLocation {
    /// Counted from 1.
    #[display("line {_0}")]
    Line(u64),
    /// An offset in a binary file.
    #[display("byte {_0}")]
    Byte(u64),
    /// The first and the last line.
    #[display("lines {_0} to {_1}")]
    Lines(u64, u64),
    /// The offsets of the first and the last byte.
    #[display("bytes {_0} to {_1}")]
    Bytes(u64, u64),
}

impl FileLocation {
    pub(crate) fn lines(first: u64, last: u64) -> Self {
        if first < last {
            Self::Lines(first, last)
        } else {
            Self::Line(first)
        }
    }

    pub(crate) fn bounds(self) -> (u64, u64) {
        match self {
            Self::Line(only) | Self::Byte(only) => (only, only),
            Self::Lines(first, last) | Self::Bytes(first, last) => (first, last),
        }
    }
}

/// A part of a file that cannot be read.
#[derive(Debug, thiserror::Error)]
pub struct TraceFileError {
    pub location: FileLocation,
    pub cause: RecordError,
    /// Number of intact spans in that part, which are returned as records.
    pub salvaged_spans: usize,
}

impl fmt::Display for TraceFileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.location, self.cause)?;
        match self.salvaged_spans {
            0 => Ok(()),
            1 => f.write_str("; 1 intact span was read"),
            count => write!(f, "; {count} intact spans were read"),
        }
    }
}

/// The reason why a record or a whole file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    #[error("the file is empty")]
    Empty,
    /// The file is recognized, but cannot be read as it is. Holds a description with the remedy.
    #[error("{0}")]
    Unsupported(&'static str),
    #[error("not a trace file: expected OTLP, Jaeger or Zipkin spans as JSON, or OTLP as protobuf")]
    UnknownFormat,
    #[error("the record is truncated")]
    Truncated,
    #[error("the start of the record is missing")]
    MissingStart,
    #[error("not a valid record")]
    NoRecord,
    /// Holds the number of lines and their first ranges.
    #[error("skipped binary data in {0}")]
    BinaryLines(String),
    /// Lines between the records, such as a program's log. Unlike the other errors, this one is no sign of a loss.
    #[error("skipped {0} without spans")]
    OtherText(String),
    #[error("the compressed data is truncated")]
    TruncatedStream,
    #[error("the record is larger than {0} bytes")]
    TooLarge(usize),
    #[error("the file is too large")]
    FileTooLarge,
    #[error("expected a JSON object or array{0}")]
    NotJson(&'static str),
    #[error("invalid JSON at line {line}, column {column}: {message}")]
    InvalidJson {
        line: usize,
        column: usize,
        message: String,
    },
    #[error("no spans in a known format: {0}")]
    UnknownContent(String),
    #[error("this is an error response, not a trace: {0}")]
    ErrorResponse(String),
    /// Holds the name of the format.
    #[error("this format is not supported: {0}")]
    OtherFormat(&'static str),
    #[error("most spans are empty")]
    EmptySpans,
    #[error("invalid OTLP: {0}")]
    OtlpJson(#[from] OtlpJsonError),
    #[error("invalid OTLP protobuf: {0}")]
    Protobuf(#[from] ProtobufError),
    #[error(transparent)]
    Io(io::Error),
}

impl From<io::Error> for RecordError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Self::TruncatedStream,
            io::ErrorKind::FileTooLarge => Self::FileTooLarge,
            _ => Self::Io(error),
        }
    }
}

impl RecordError {
    pub(crate) fn at(self, location: FileLocation) -> TraceFileError {
        TraceFileError {
            location,
            cause: self,
            salvaged_spans: 0,
        }
    }
}
