//! The format of WAL records. A record holds a decoded batch, or a message as another node encoded it, and the metadata
//! needed to replay it.

use bytes::Bytes;
use common_model::ids::{Epoch, RequestId, TenantId};
use common_model::time::UnixNanos;
use parking_lot::Mutex;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::SpanBatch;
use zstd::bulk::{Compressor, Decompressor};

/// The metadata of a WAL record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct WalHeader {
    pub(crate) tenant: TenantId,
    pub(crate) epoch: Epoch,
    /// The request id of the message, or of its first part. Only for inspecting the WAL.
    pub(crate) request: RequestId,
    /// When the message was received.
    pub(crate) received: UnixNanos,
}

/// The spans of a record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum WalPayload<'a> {
    /// An `ExportTraceServiceRequest`
    Message(Bytes),
    /// The output of [`SpanBatch::write_record`].
    Batch { texts: Bytes, rows: &'a [u8] },
}

const VERSION: u8 = 1;
/// The fastest zstd level that still compresses repeated resources well.
const ZSTD_LEVEL: i32 = -3;
/// Payload formats: an uncompressed message, a message in zstd frames, a batch.
const FORMAT_RAW: u8 = 0;
const FORMAT_ZSTD: u8 = 1;
const FORMAT_BATCH: u8 = 2;
/// Header layout: version, payload format, tenant, epoch, request id, time received, length of the message or of the
/// batch's strings.
const HEADER_BYTES: usize = 1 + 1 + 8 + 4 + 16 + 8 + 4;

impl WalHeader {
    fn write(&self, form: u8, length: u32, out: &mut Vec<u8>) {
        out.extend([VERSION, form]);
        out.extend(self.tenant.0.to_be_bytes());
        out.extend(self.epoch.0.to_be_bytes());
        out.extend(self.request.0.to_be_bytes());
        out.extend(self.received.0.to_be_bytes());
        out.extend(length.to_be_bytes());
    }
}

/// Encodes batches as WAL records, reusing compressors and their buffers.
#[derive(Default)]
pub(crate) struct WalEncoder {
    idle: Mutex<Vec<WalEncoderScratch>>,
}

struct WalEncoderScratch {
    compressor: Compressor<'static>,
    texts: Vec<u8>,
    rows: Vec<u8>,
}

/// Larger buffers are not reused.
const MAX_SCRATCH_BYTES: usize = 4 << 20;

impl std::fmt::Debug for WalEncoder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WalEncoder").finish_non_exhaustive()
    }
}

impl WalEncoder {
    /// Encodes the record of a batch: the size of its rows, the rows, and its strings in a zstd frame.
    pub(crate) fn encode(&self, header: &WalHeader, batch: &SpanBatch) -> Result<Vec<u8>, StorageError> {
        let idle = self.idle.lock().pop();
        let mut scratch = match idle {
            Some(scratch) => scratch,
            None => WalEncoderScratch {
                compressor: Compressor::new(ZSTD_LEVEL).map_err(zstd_error)?,
                texts: Vec::new(),
                rows: Vec::new(),
            },
        };
        let WalEncoderScratch {
            compressor,
            texts,
            rows,
        } = &mut scratch;
        texts.clear();
        rows.clear();
        batch.write_record(texts, rows);
        let size = |bytes: &[u8]| u32::try_from(bytes.len()).map_err(|_| corrupt("over 4 GiB"));
        let start = HEADER_BYTES + 4 + rows.len();
        let mut record = Vec::with_capacity(start + zstd::zstd_safe::compress_bound(texts.len()));
        header.write(FORMAT_BATCH, size(texts)?, &mut record);
        record.extend(size(rows)?.to_be_bytes());
        record.extend_from_slice(rows);
        let mut cursor = std::io::Cursor::new(record);
        cursor.set_position(start as u64);
        compressor.compress_to_buffer(texts, &mut cursor).map_err(zstd_error)?;
        if texts.capacity() + rows.capacity() <= MAX_SCRATCH_BYTES {
            self.idle.lock().push(scratch);
        }
        Ok(cursor.into_inner())
    }
}

/// Encodes the record of a message that arrived already encoded. If `compressed`, `payload` is one or more zstd frames.
/// `length` is its uncompressed size.
pub(crate) fn message_record(header: &WalHeader, payload: &[u8], compressed: bool, length: u32) -> Vec<u8> {
    let mut record = Vec::with_capacity(HEADER_BYTES + payload.len());
    header.write(if compressed { FORMAT_ZSTD } else { FORMAT_RAW }, length, &mut record);
    record.extend_from_slice(payload);
    record
}

fn corrupt(reason: &str) -> StorageError {
    StorageError::corrupt("wal record", reason)
}

fn zstd_error(e: std::io::Error) -> StorageError {
    corrupt(&e.to_string())
}

fn decompress(frames: &[u8], length: u32) -> Result<Vec<u8>, StorageError> {
    let decompressed = Decompressor::new().and_then(|mut d| d.decompress(frames, length as usize));
    let decompressed = decompressed.map_err(zstd_error)?;
    if decompressed.len() == length as usize {
        Ok(decompressed)
    } else {
        Err(corrupt("length"))
    }
}

/// Decodes the header and payload of a record.
pub(crate) fn decode_record(record: &[u8]) -> Result<(WalHeader, WalPayload<'_>), StorageError> {
    let (header, payload) = record
        .split_first_chunk::<HEADER_BYTES>()
        .ok_or_else(|| corrupt("too short"))?;
    let [version, form, fields @ ..] = header;
    if *version > VERSION {
        return Err(StorageError::newer_format("a WAL record", *version, VERSION));
    }
    if *version != VERSION {
        return Err(corrupt(&format!("version {version}")));
    }
    let (header, length) = parse_header_fields(fields).ok_or_else(|| corrupt("header"))?;
    let message = match *form {
        FORMAT_RAW => payload.to_vec(),
        FORMAT_ZSTD => decompress(payload, length)?,
        FORMAT_BATCH => {
            let (size, rest) = payload.split_first_chunk().ok_or_else(|| corrupt("too short"))?;
            let parts = rest.split_at_checked(u32::from_be_bytes(*size) as usize);
            let (rows, texts) = parts.ok_or_else(|| corrupt("too short"))?;
            let texts = decompress(texts, length)?.into();
            return Ok((header, WalPayload::Batch { texts, rows }));
        }
        form => return Err(corrupt(&format!("form {form}"))),
    };
    if message.len() == length as usize {
        Ok((header, WalPayload::Message(message.into())))
    } else {
        Err(corrupt("length"))
    }
}

/// Returns when the message of a record was received, even if its payload is unreadable; 0 if the header is unreadable
/// too.
pub(crate) fn received_time(record: &[u8]) -> UnixNanos {
    let header = record.split_first_chunk::<HEADER_BYTES>();
    let fields = header.and_then(|([_, _, fields @ ..], _)| parse_header_fields(fields));
    fields.map_or(UnixNanos(0), |(header, _)| header.received)
}

fn parse_header_fields(bytes: &[u8]) -> Option<(WalHeader, u32)> {
    let (tenant, bytes) = bytes.split_first_chunk::<8>()?;
    let (epoch, bytes) = bytes.split_first_chunk::<4>()?;
    let (request, bytes) = bytes.split_first_chunk::<16>()?;
    let (received, bytes) = bytes.split_first_chunk::<8>()?;
    let header = WalHeader {
        tenant: TenantId(u64::from_be_bytes(*tenant)),
        epoch: Epoch(u32::from_be_bytes(*epoch)),
        request: RequestId(u128::from_be_bytes(*request)),
        received: UnixNanos(u64::from_be_bytes(*received)),
    };
    Some((header, u32::from_be_bytes(bytes.try_into().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEST_HEADER: WalHeader = WalHeader {
        tenant: TenantId(u64::MAX),
        epoch: Epoch(3),
        request: RequestId(1 << 100),
        received: UnixNanos(1_700_000_000_000_000_000),
    };

    #[test]
    fn message_records_round_trip() {
        let frames = [
            zstd::bulk::compress(b"ab", 1).unwrap(),
            zstd::bulk::compress(b"c", 1).unwrap(),
        ]
        .concat();
        for (payload, compressed, message) in [
            (b"".as_slice(), false, ""),
            (b"abc", false, "abc"),
            (&frames, true, "abc"),
        ] {
            let record = message_record(&TEST_HEADER, payload, compressed, message.len() as u32);
            let name = format!("log record of {} bytes, compressed: {compressed}", payload.len());
            common_testing::golden::assert_bytes_match("records.txt", &name, &record);
            assert_eq!(
                decode_record(&record).unwrap(),
                (TEST_HEADER, WalPayload::Message(message.into()))
            );
        }
    }

    #[test]
    fn batch_records_round_trip() {
        let encoder = WalEncoder::default();
        let batch = SpanBatch::default();
        let [mut texts, mut rows] = [Vec::new(), Vec::new()];
        batch.write_record(&mut texts, &mut rows);
        for _ in 0..2 {
            let record = encoder.encode(&TEST_HEADER, &batch).unwrap();
            common_testing::golden::assert_bytes_match("records.txt", "log record of a batch", &record);
            let texts = texts.clone().into();
            assert_eq!(
                decode_record(&record).unwrap(),
                (TEST_HEADER, WalPayload::Batch { texts, rows: &rows })
            );
        }
    }

    #[test]
    fn corrupt_records_are_errors() {
        let payload = zstd::bulk::compress(&[1; 1_000], 1).unwrap();
        let record = message_record(&TEST_HEADER, &payload, true, 1_000);
        for length in 0..record.len() {
            assert!(decode_record(&record[..length]).is_err(), "{length}");
        }
        for version in [0, 2] {
            let mut other = record.clone();
            other[0] = version;
            assert!(decode_record(&other).is_err());
            assert_eq!(received_time(&other), TEST_HEADER.received);
        }
        assert_eq!(received_time(&record[..5]), UnixNanos(0));
    }
}
