//! Records of the write-ahead log: a decoded batch, or a message as another node packed it, with what is needed to take it
//! back.

use crate::engine::batch::SpanBatch;
use crate::engine::error::StorageError;
use bytes::Bytes;
use common::ids::{Epoch, RequestId, TenantId};
use common::time::UnixNanos;
use parking_lot::Mutex;
use zstd::bulk::{Compressor, Decompressor};

/// What a record says of its spans.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct WalHeader {
    pub(crate) tenant: TenantId,
    pub(crate) epoch: Epoch,
    /// Of the message, or of its first part: for whoever looks into the log
    pub(crate) request: RequestId,
    /// When the message came
    pub(crate) received: UnixNanos,
}

/// The spans of a record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Content<'a> {
    /// An `ExportTraceServiceRequest`
    Message(Bytes),
    /// What [`SpanBatch::write_record`] wrote
    Batch { texts: Bytes, rows: &'a [u8] },
}

const VERSION: u8 = 1;
/// The fastest level that still makes repeated resources small.
const LEVEL: i32 = -3;
/// Forms: a message as it is, a message in zstd frames, a batch.
const RAW: u8 = 0;
const ZSTD: u8 = 1;
const BATCH: u8 = 2;
/// Version, form, tenant, epoch, request, received, length of the message or of the batch's texts.
const HEADER: usize = 1 + 1 + 8 + 4 + 16 + 8 + 4;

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

/// Writes records of batches; compressors and their buffers are used again.
#[derive(Default)]
pub(crate) struct WalPacker {
    idle: Mutex<Vec<Scratch>>,
}

struct Scratch {
    compressor: Compressor<'static>,
    texts: Vec<u8>,
    rows: Vec<u8>,
}

/// Larger buffers are not kept.
const MAX_SCRATCH: usize = 4 << 20;

impl std::fmt::Debug for WalPacker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WalPacker").finish_non_exhaustive()
    }
}

impl WalPacker {
    /// The record of a batch: the size of its rows, rows, and texts in a zstd frame.
    pub(crate) fn pack(&self, header: &WalHeader, batch: &SpanBatch) -> Result<Vec<u8>, StorageError> {
        let idle = self.idle.lock().pop();
        let mut scratch = match idle {
            Some(scratch) => scratch,
            None => Scratch {
                compressor: Compressor::new(LEVEL).map_err(failed)?,
                texts: Vec::new(),
                rows: Vec::new(),
            },
        };
        let Scratch {
            compressor,
            texts,
            rows,
        } = &mut scratch;
        texts.clear();
        rows.clear();
        batch.write_record(texts, rows);
        let size = |bytes: &[u8]| u32::try_from(bytes.len()).map_err(|_| corrupt("over 4 GiB"));
        let start = HEADER + 4 + rows.len();
        let mut record = Vec::with_capacity(start + zstd::zstd_safe::compress_bound(texts.len()));
        header.write(BATCH, size(texts)?, &mut record);
        record.extend(size(rows)?.to_be_bytes());
        record.extend_from_slice(rows);
        let mut room = std::io::Cursor::new(record);
        room.set_position(start as u64);
        compressor.compress_to_buffer(texts, &mut room).map_err(failed)?;
        if texts.capacity() + rows.capacity() <= MAX_SCRATCH {
            self.idle.lock().push(scratch);
        }
        Ok(room.into_inner())
    }
}

/// The record of a message that came packed: `payload` is one or more zstd frames where it is `compressed`, and
/// `length` bytes long without.
pub(crate) fn message_record(header: &WalHeader, payload: &[u8], compressed: bool, length: u32) -> Vec<u8> {
    let mut record = Vec::with_capacity(HEADER + payload.len());
    header.write(if compressed { ZSTD } else { RAW }, length, &mut record);
    record.extend_from_slice(payload);
    record
}

fn corrupt(why: &str) -> StorageError {
    StorageError::corrupt("wal record", why)
}

fn failed(e: std::io::Error) -> StorageError {
    corrupt(&e.to_string())
}

fn decompress(frames: &[u8], length: u32) -> Result<Vec<u8>, StorageError> {
    let unpacked = Decompressor::new().and_then(|mut d| d.decompress(frames, length as usize));
    let unpacked = unpacked.map_err(failed)?;
    match unpacked.len() == length as usize {
        true => Ok(unpacked),
        false => Err(corrupt("length")),
    }
}

/// The header and the spans of a record.
pub(crate) fn unpack(record: &[u8]) -> Result<(WalHeader, Content<'_>), StorageError> {
    let (header, payload) = record
        .split_first_chunk::<HEADER>()
        .ok_or_else(|| corrupt("too short"))?;
    let [version, form, fields @ ..] = header;
    if *version > VERSION {
        return Err(StorageError::newer("a WAL record", *version, VERSION));
    }
    if *version != VERSION {
        return Err(corrupt(&format!("version {version}")));
    }
    let (header, length) = fields_of(fields).ok_or_else(|| corrupt("header"))?;
    let message = match *form {
        RAW => payload.to_vec(),
        ZSTD => decompress(payload, length)?,
        BATCH => {
            let (size, rest) = payload.split_first_chunk().ok_or_else(|| corrupt("too short"))?;
            let parts = rest.split_at_checked(u32::from_be_bytes(*size) as usize);
            let (rows, texts) = parts.ok_or_else(|| corrupt("too short"))?;
            let texts = decompress(texts, length)?.into();
            return Ok((header, Content::Batch { texts, rows }));
        }
        form => return Err(corrupt(&format!("form {form}"))),
    };
    match message.len() == length as usize {
        true => Ok((header, Content::Message(message.into()))),
        false => Err(corrupt("length")),
    }
}

/// When the message of a record came, also where its content cannot be read; 0 where that cannot be read either.
pub(crate) fn received(record: &[u8]) -> UnixNanos {
    let header = record.split_first_chunk::<HEADER>();
    let fields = header.and_then(|([_, _, fields @ ..], _)| fields_of(fields));
    fields.map_or(UnixNanos(0), |(header, _)| header.received)
}

fn fields_of(bytes: &[u8]) -> Option<(WalHeader, u32)> {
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

    const HEAD: WalHeader = WalHeader {
        tenant: TenantId(u64::MAX),
        epoch: Epoch(3),
        request: RequestId(1 << 100),
        received: UnixNanos(1_700_000_000_000_000_000),
    };

    #[test]
    fn messages_come_out_as_they_went_in() {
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
            let record = message_record(&HEAD, payload, compressed, message.len() as u32);
            let name = format!("log record of {} bytes, compressed: {compressed}", payload.len());
            crate::golden::same("records.txt", &name, &record);
            assert_eq!(unpack(&record).unwrap(), (HEAD, Content::Message(message.into())));
        }
    }

    #[test]
    fn batches_come_out_as_they_went_in() {
        let (packer, batch) = (WalPacker::default(), SpanBatch::default());
        let [mut texts, mut rows] = [Vec::new(), Vec::new()];
        batch.write_record(&mut texts, &mut rows);
        for _ in 0..2 {
            let record = packer.pack(&HEAD, &batch).unwrap();
            crate::golden::same("records.txt", "log record of a batch", &record);
            let texts = texts.clone().into();
            assert_eq!(unpack(&record).unwrap(), (HEAD, Content::Batch { texts, rows: &rows }));
        }
    }

    #[test]
    fn damaged_records_are_errors() {
        let payload = zstd::bulk::compress(&[1; 1_000], 1).unwrap();
        let record = message_record(&HEAD, &payload, true, 1_000);
        for length in 0..record.len() {
            assert!(unpack(&record[..length]).is_err(), "{length}");
        }
        for version in [0, 2] {
            let mut other = record.clone();
            other[0] = version;
            assert!(unpack(&other).is_err());
            assert_eq!(received(&other), HEAD.received);
        }
        assert_eq!(received(&record[..5]), UnixNanos(0));
    }
}
