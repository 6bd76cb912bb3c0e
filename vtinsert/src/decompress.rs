//! Decompresses request bodies without exceeding the size limit or the memory reservation.

use crate::admission::RequestMemory;
use crate::error::InsertError;
use bytes::Bytes;
use common_base::config::ByteSize;
use std::io::{self, Read};

/// Supported values of `Content-Encoding` and `grpc-encoding`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ContentEncoding {
    Identity,
    Gzip,
    Zstd,
    Snappy,
    Deflate,
    Lz4,
}

/// Value of the `Accept-Encoding` and `grpc-accept-encoding` headers.
pub(crate) const ACCEPTED_ENCODINGS: &str = "gzip,zstd,snappy,deflate,identity,lz4,zlib";

/// The first chunk of the framed snappy format.
const SNAPPY_STREAM_MAGIC: &[u8] = b"\xff\x06\x00\x00sNaPpY";

/// Initial buffer size for a body that does not declare its decompressed size.
const INITIAL_BUFFER_BYTES: usize = 256 << 10;

/// HTTP clients may always use a window of this size (RFC 9659).
const MIN_ZSTD_WINDOW_BYTES: usize = 8 << 20;
/// The default limit of zstd decoders.
const MAX_ZSTD_WINDOW_BYTES: usize = 128 << 20;

impl ContentEncoding {
    /// Parses a header value. An absent or empty value means [`Self::Identity`]. Also accepts the names from the
    /// OpenTelemetry Collector's configuration, which it sends verbatim.
    pub(crate) fn from_header(value: Option<&[u8]>) -> Result<Self, InsertError> {
        let name = value.unwrap_or_default().trim_ascii().to_ascii_lowercase();
        match name.as_slice() {
            b"" | b"identity" => Ok(Self::Identity),
            b"gzip" | b"x-gzip" => Ok(Self::Gzip),
            b"zstd" => Ok(Self::Zstd),
            b"snappy" | b"x-snappy-framed" => Ok(Self::Snappy),
            b"deflate" | b"zlib" => Ok(Self::Deflate),
            b"lz4" => Ok(Self::Lz4),
            other => Err(InsertError::Unsupported(format!(
                "unsupported content encoding {:?}: expected one of {ACCEPTED_ENCODINGS}",
                String::from_utf8_lossy(other.get(..40).unwrap_or(other))
            ))),
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Identity => "identity",
            Self::Gzip => "gzip",
            Self::Zstd => "zstd",
            Self::Snappy => "snappy",
            Self::Deflate => "deflate",
            Self::Lz4 => "lz4",
        }
    }

    /// Detects the actual encoding from the body's magic bytes, which take precedence over the header. Some clients
    /// compress without declaring it, and some proxies decompress a body but keep the header. No OTLP message starts
    /// with the magic bytes of an encoding.
    fn detect(self, body: &[u8]) -> Self {
        match (self, body) {
            (Self::Identity, [0x1f, 0x8b, ..]) => Self::Gzip,
            (Self::Identity, [0x28, 0xb5, 0x2f, 0xfd, ..]) => Self::Zstd,
            (Self::Identity, [0x04, 0x22, 0x4d, 0x18, ..]) => Self::Lz4,
            (Self::Identity, _) if body.starts_with(SNAPPY_STREAM_MAGIC) => Self::Snappy,
            (Self::Identity, _) if is_zlib(body) => Self::Deflate,
            // Uncompressed protobuf or JSON.
            (Self::Gzip | Self::Zstd | Self::Lz4, [b'\n' | b'{', ..]) => Self::Identity,
            // A Zipkin JSON array. Skippable zstd and lz4 frames may also start with a bracket, but it is followed by
            // an asterisk.
            (Self::Gzip | Self::Zstd | Self::Lz4, [b'[', next, ..]) if *next != b'*' => Self::Identity,
            _ => self,
        }
    }

    /// True if `body` needs no decompression.
    pub(crate) fn is_uncompressed(self, body: &[u8]) -> bool {
        self.detect(body) == Self::Identity
    }

    /// Decompresses `body` to at most `limit` bytes, growing the `memory` reservation along with the output.
    ///
    /// # Errors
    /// Fails if the data is corrupt or truncated, exceeds `limit`, or does not fit in the memory currently available.
    pub(crate) fn decompress(
        self,
        body: Bytes,
        limit: usize,
        memory: &mut RequestMemory,
    ) -> Result<Bytes, InsertError> {
        let encoding = self.detect(&body);
        let mut decompressor = BoundedDecompressor {
            encoding,
            limit,
            memory,
        };
        match encoding {
            Self::Identity => Ok(body),
            Self::Gzip => decompressor.read(flate2::bufread::MultiGzDecoder::new(&*body), gzip_size(&body)),
            Self::Zstd => decompressor.read_zstd(&body),
            Self::Snappy if body.starts_with(SNAPPY_STREAM_MAGIC) => {
                decompressor.read(snap::read::FrameDecoder::new(&*body), None)
            }
            Self::Snappy => decompressor.read_snappy_block(&body),
            Self::Deflate if is_zlib(&body) => decompressor.read(flate2::bufread::ZlibDecoder::new(&*body), None),
            Self::Deflate => decompressor.read(flate2::bufread::DeflateDecoder::new(&*body), None),
            Self::Lz4 if !has_lz4_end_mark(&body) => Err(decompressor.corrupt(io::ErrorKind::UnexpectedEof)),
            Self::Lz4 => decompressor.read(lz4_flex::frame::FrameDecoder::new(&*body), None),
        }
    }
}

/// Collects decompressed output within a size limit and a memory reservation.
struct BoundedDecompressor<'m> {
    encoding: ContentEncoding,
    limit: usize,
    memory: &'m mut RequestMemory,
}

impl BoundedDecompressor<'_> {
    /// Reads to the end or to the limit. `expected` is the size that the data declares, used to avoid reallocations.
    fn read(&mut self, mut reader: impl Read, expected: Option<u64>) -> Result<Bytes, InsertError> {
        let max_capacity = self.limit.saturating_add(1);
        let expected = expected
            .and_then(|size| usize::try_from(size).ok())
            .map(|size| size.saturating_add(1));
        let mut capacity = expected.unwrap_or(INITIAL_BUFFER_BYTES).min(max_capacity);
        let mut out = Vec::new();
        loop {
            let spare = capacity.saturating_sub(out.len());
            self.memory.add(spare)?;
            out.reserve_exact(spare);
            reader
                .by_ref()
                .take(spare as u64)
                .read_to_end(&mut out)
                .map_err(|error| self.corrupt(error))?;
            if out.len() > self.limit {
                return Err(self.too_large());
            }
            if out.len() < capacity {
                return Ok(Bytes::from(out));
            }
            capacity = capacity.saturating_mul(2).max(INITIAL_BUFFER_BYTES).min(max_capacity);
        }
    }

    /// The decoder allocates the window that a frame declares, so the size limit also bounds the window.
    fn read_zstd(&mut self, body: &[u8]) -> Result<Bytes, InsertError> {
        let size = zstd::zstd_safe::get_frame_content_size(body).ok().flatten();
        if size.is_some_and(|size| size > self.limit as u64) {
            return Err(self.too_large());
        }
        let window = self.limit.clamp(MIN_ZSTD_WINDOW_BYTES, MAX_ZSTD_WINDOW_BYTES);
        let mut decoder = zstd::stream::read::Decoder::with_buffer(body).map_err(|error| self.corrupt(error))?;
        decoder
            .window_log_max(window.next_power_of_two().ilog2())
            .map_err(|error| self.corrupt(error))?;
        self.read(decoder, size)
    }

    fn read_snappy_block(&mut self, body: &[u8]) -> Result<Bytes, InsertError> {
        let size = snap::raw::decompress_len(body).map_err(|error| self.corrupt(error))?;
        if size > self.limit {
            return Err(self.too_large());
        }
        self.memory.add(size)?;
        let uncompressed = snap::raw::Decoder::new()
            .decompress_vec(body)
            .map_err(|error| self.corrupt(error))?;
        Ok(Bytes::from(uncompressed))
    }

    fn corrupt(&self, error: impl Into<io::Error>) -> InsertError {
        InsertError::BadRequest(format!(
            "cannot decompress the {} body: {}",
            self.encoding.name(),
            error.into()
        ))
    }

    fn too_large(&self) -> InsertError {
        InsertError::TooLarge {
            what: "decompressed body",
            limit: ByteSize::new(self.limit as u64),
        }
    }
}

/// Returns the decompressed size declared in the gzip trailer, if deflate's maximum compression ratio allows it.
fn gzip_size(body: &[u8]) -> Option<u64> {
    let size = u32::from_le_bytes(*body.last_chunk::<4>()?);
    let max_size = (body.len() as u64).saturating_mul(1032);
    Some(u64::from(size)).filter(|size| *size <= max_size)
}

/// True if an lz4 frame has its end mark: four zero bytes before the optional checksum. The decoder itself treats any
/// end of input as the end of the frame.
fn has_lz4_end_mark(body: &[u8]) -> bool {
    const HAS_CHECKSUM: u8 = 1 << 2;
    let end = match body.get(4) {
        Some(flags) if flags & HAS_CHECKSUM != 0 => body.len().checked_sub(4).and_then(|end| body.get(..end)),
        _ => Some(body),
    };
    end.is_some_and(|body| body.ends_with(&[0; 4]))
}

/// True if the bytes start with a zlib header (RFC 1950). Some clients send raw deflate data (RFC 1951) instead.
fn is_zlib(body: &[u8]) -> bool {
    match body {
        [first, second, ..] => first & 0x0f == 8 && u16::from_be_bytes([*first, *second]).is_multiple_of(31),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::AdmissionController;
    use common_model::ids::TenantId;
    use std::io::Write;

    fn memory(bytes: usize) -> RequestMemory {
        AdmissionController::with_memory(bytes).new_reservation(TenantId::default())
    }

    fn sample_data(len: usize) -> Vec<u8> {
        (0..len).map(|i| (i % 251) as u8).collect()
    }

    fn compressed(uncompressed: &[u8]) -> Vec<(ContentEncoding, &'static str, Vec<u8>)> {
        let level = flate2::Compression::fast();
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), level);
        gzip.write_all(uncompressed).unwrap();
        let mut zlib = flate2::write::ZlibEncoder::new(Vec::new(), level);
        zlib.write_all(uncompressed).unwrap();
        let mut deflate = flate2::write::DeflateEncoder::new(Vec::new(), level);
        deflate.write_all(uncompressed).unwrap();
        let mut snappy = snap::write::FrameEncoder::new(Vec::new());
        snappy.write_all(uncompressed).unwrap();
        let mut lz4 = lz4_flex::frame::FrameEncoder::new(Vec::new());
        lz4.write_all(uncompressed).unwrap();
        let mut zstd_stream = zstd::stream::write::Encoder::new(Vec::new(), 1).unwrap();
        zstd_stream.write_all(uncompressed).unwrap();
        vec![
            (ContentEncoding::Gzip, "gzip", gzip.finish().unwrap()),
            (ContentEncoding::Deflate, "zlib", zlib.finish().unwrap()),
            (ContentEncoding::Deflate, "raw deflate", deflate.finish().unwrap()),
            (ContentEncoding::Snappy, "framed snappy", snappy.into_inner().unwrap()),
            (
                ContentEncoding::Snappy,
                "snappy block",
                snap::raw::Encoder::new().compress_vec(uncompressed).unwrap(),
            ),
            (ContentEncoding::Lz4, "lz4", lz4.finish().unwrap()),
            (
                ContentEncoding::Zstd,
                "zstd with size",
                zstd::bulk::compress(uncompressed, 1).unwrap(),
            ),
            (
                ContentEncoding::Zstd,
                "zstd without size",
                zstd_stream.finish().unwrap(),
            ),
        ]
    }

    #[test]
    fn every_encoding_round_trips() {
        for len in [
            0,
            1,
            1000,
            INITIAL_BUFFER_BYTES - 1,
            INITIAL_BUFFER_BYTES,
            INITIAL_BUFFER_BYTES + 1,
            3 * INITIAL_BUFFER_BYTES,
        ] {
            let uncompressed = sample_data(len);
            // Empty input produces no framed snappy stream, which is indistinguishable from a corrupt block.
            for (encoding, name, body) in compressed(&uncompressed)
                .into_iter()
                .filter(|(_, _, body)| !body.is_empty())
            {
                let decoded = encoding.decompress(body.into(), len, &mut memory(64 << 20));
                assert!(
                    decoded.unwrap_or_else(|e| panic!("{name} {len}: {e}")) == uncompressed,
                    "{name} {len}"
                );
            }
        }
    }

    #[test]
    fn magic_bytes_override_the_declared_encoding() {
        let uncompressed = b"\n\x02ab".repeat(50);
        for (encoding, name, body) in compressed(&uncompressed) {
            let decode = |declared: ContentEncoding, body: &[u8]| {
                let body = Bytes::copy_from_slice(body);
                declared.decompress(body, 1 << 20, &mut memory(1 << 20)).unwrap()
            };
            let has_magic = !matches!(name, "raw deflate" | "snappy block");
            if has_magic {
                assert!(!ContentEncoding::Identity.is_uncompressed(&body), "{name}");
                assert_eq!(decode(ContentEncoding::Identity, &body), uncompressed, "{name}");
            }
            if has_magic && !matches!(encoding, ContentEncoding::Snappy | ContentEncoding::Deflate) {
                assert_eq!(decode(encoding, &uncompressed), uncompressed, "{name}");
            }
        }
    }

    #[test]
    fn json_array_decompressed_by_a_proxy_is_detected() {
        for body in ["[{}]", "[\n {}\n]", "[]"] {
            assert!(ContentEncoding::Gzip.is_uncompressed(body.as_bytes()), "{body}");
        }
        assert!(!ContentEncoding::Zstd.is_uncompressed(b"\x5b\x2a\x4d\x18\0\0\0\0"));
    }

    #[test]
    fn oversized_body_is_rejected_using_little_memory() {
        let uncompressed = vec![0; 8 << 20];
        for (encoding, name, body) in compressed(&uncompressed) {
            let mut memory = memory(2 << 20);
            let result = encoding.decompress(body.into(), 1 << 20, &mut memory);
            assert!(
                matches!(result, Err(InsertError::TooLarge { .. })),
                "{name}: {result:?}"
            );
        }
    }

    #[test]
    fn zstd_window_is_bounded_by_the_size_limit() {
        let is_accepted = |window_log: u8, limit: usize| {
            // A frame without a content size, whose only block is the raw byte `x`.
            let frame = vec![0x28, 0xb5, 0x2f, 0xfd, 0, (window_log - 10) << 3, 9, 0, 0, b'x'];
            let decoded = ContentEncoding::Zstd.decompress(frame.into(), limit, &mut memory(1 << 20));
            decoded.is_ok()
        };
        assert!(is_accepted(23, 1_000) && !is_accepted(24, 1_000));
        assert!(is_accepted(26, 64 << 20) && !is_accepted(27, 64 << 20));
    }

    #[test]
    fn body_exceeding_the_memory_budget_is_rejected_as_retryable() {
        let uncompressed = vec![0; 8 << 20];
        for (encoding, name, body) in compressed(&uncompressed) {
            let result = encoding.decompress(body.into(), 64 << 20, &mut memory(2 << 20));
            assert!(matches!(result, Err(InsertError::Write(_))), "{name}: {result:?}");
        }
    }

    #[test]
    fn truncated_and_corrupt_bodies_are_bad_requests() {
        let uncompressed = sample_data(100_000);
        for (encoding, name, body) in compressed(&uncompressed) {
            for len in [1, 5, body.len() / 2, body.len() - 1] {
                let truncated = Bytes::copy_from_slice(&body[..len]);
                let result = encoding.decompress(truncated, 1 << 20, &mut memory(64 << 20));
                assert!(matches!(result, Err(InsertError::BadRequest(_))), "{name} {len}");
            }
        }
        for encoding in [
            ContentEncoding::Gzip,
            ContentEncoding::Zstd,
            ContentEncoding::Snappy,
            ContentEncoding::Deflate,
            ContentEncoding::Lz4,
        ] {
            let result = encoding.decompress(Bytes::from_static(&[0xff; 40]), 1 << 20, &mut memory(64 << 20));
            assert!(
                matches!(result, Err(InsertError::BadRequest(_))),
                "{encoding:?}: {result:?}"
            );
        }
    }

    #[test]
    fn encoding_header_is_case_insensitive() {
        assert_eq!(ContentEncoding::from_header(None).unwrap(), ContentEncoding::Identity);
        assert_eq!(
            ContentEncoding::from_header(Some(b" GZip ")).unwrap(),
            ContentEncoding::Gzip
        );
        for (name, encoding) in [
            ("x-gzip", ContentEncoding::Gzip),
            ("x-snappy-framed", ContentEncoding::Snappy),
            ("zlib", ContentEncoding::Deflate),
            ("lz4", ContentEncoding::Lz4),
        ] {
            assert_eq!(ContentEncoding::from_header(Some(name.as_bytes())).unwrap(), encoding);
        }
        assert!(matches!(
            ContentEncoding::from_header(Some(b"br")),
            Err(InsertError::Unsupported(_))
        ));
    }
}
