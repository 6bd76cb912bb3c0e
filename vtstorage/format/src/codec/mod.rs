//! Encodings for streams of values. A stream is split into pages (the unit of decoding: 1,024 values, or 8 KiB of
//! strings), and its pages are packed into segments (the unit of storage). The encoding of a stream is chosen based on
//! its values.

pub mod fixed;
pub mod ints;
mod pco_pages;
pub mod pool;
pub mod segment;
pub mod strings;
pub mod zstd_pages;

pub use fixed::FixedStream;
pub use ints::IntStream;
pub use pool::{TextPool, TextPoolWriter};
pub use segment::{PageSegment, SegmentWriter, StreamSegments};
pub use strings::{PREFETCH_BATCH_SIZE, StringStream, prefetch_strings};
pub use zstd_pages::{compress_page, decompress_page};

use serde::{Deserialize, Deserializer, Serialize};

/// Number of values in a page of integers, codes or ids.
pub const PAGE_VALUES: usize = 1_024;

/// Approximate uncompressed size of a string page. A point lookup has to decompress this much.
pub const STRING_PAGE_BYTES: usize = 8 << 10;

/// A single-segment stream up to this size is inlined in the block header. This mostly applies to small dictionaries.
pub const MAX_INLINE_SEGMENT_BYTES: usize = 512;

/// A single-segment stream up to this size shares a chunk with other streams, so that reading a trace takes fewer
/// reads.
pub const MAX_SHARED_SEGMENT_BYTES: usize = 8 << 10;

/// Approximate size of a segment. A point lookup has to read this much.
pub const SEGMENT_BYTES: usize = 16 << 10;

/// How the 64-bit values of a stream are interpreted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IntKind {
    Unsigned,
    Signed,
    Double,
}

/// Copies a byte string of a header at once. The derived code would decode it byte by byte, from the same encoding.
fn deserialize_bytes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    <&[u8]>::deserialize(deserializer).map(<[u8]>::to_vec)
}
