//! Encodes and decodes the batches of a write stream. Batches are parts of one zstd frame, so each can refer to the
//! earlier ones. To separate tenants, the sender starts a new frame whenever the tenant changes.

use super::invalid;
use super::resources::{MAX_TABLE_BYTES, ReceivedResources, SentResources};
use crate::rpc::proto::{StreamedWrite, StreamedWrites, WriteBatch, WriteFrame};
use crate::rpc::status;
use crate::rpc::write_frames::WriteAssembler;
use bytes::Bytes;
use common_cluster::ReplicaWrite;
use prost::Message as _;
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use tonic::Status;
use tonic::metadata::{MetadataMap, MetadataValue};
use zstd::stream::raw::{CParameter, DParameter, Decoder, Encoder, InBuffer, Operation as _, OutBuffer};

/// Maximum size of a write in a stream, with its header. A batch ends with the write that brings it to this size.
pub(super) const MAX_STREAMED_BYTES: usize = 512 << 10;

/// Maximum number of writes in a batch.
pub const MAX_WRITES_PER_BATCH: usize = 1_024;

/// Maximum size of a decompressed batch, with and without its resources.
const MAX_BATCH_BYTES: usize = 4 * MAX_STREAMED_BYTES;

/// With many nodes, a context is rarely in the CPU's cache. Higher levels then cost much more time for a few percent of
/// the bytes.
const ZSTD_LEVEL: i32 = 1;

/// The supported windows, as powers of two. Twice the largest would save only 2 % of the bytes.
const WINDOW_LOGS: RangeInclusive<u32> = 15..=19;

/// The compressor's hash table has an entry of four bytes for every 16 bytes of the window.
const WINDOW_BYTES_PER_ENTRY_LOG: u32 = 4;

const MAX_ZSTD_BLOCK_BYTES: usize = 128 << 10;

/// Free space for each call of the compressor.
const MIN_OUTPUT_BYTES: usize = 4 << 10;

const WINDOW_HEADER: &str = "vt-window-log";

/// How far back a batch may refer. It determines the memory of a stream on both sides.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CompressionWindow {
    log: u32,
}

impl CompressionWindow {
    /// Returns the largest window for which a sender needs at most `bytes`.
    pub(super) fn largest_within(bytes: usize) -> Option<Self> {
        let mut windows = WINDOW_LOGS.rev().map(|log| Self { log });
        windows.find(|window| window.sender_bytes() <= bytes)
    }

    /// Returns the window that the sender of a stream has announced.
    ///
    /// # Errors
    /// INVALID_ARGUMENT if it is missing or not supported.
    pub fn from_metadata(metadata: &MetadataMap) -> Result<Self, Status> {
        let text = metadata.get(WINDOW_HEADER).and_then(|value| value.to_str().ok());
        match text.and_then(|text| text.parse::<u32>().ok()) {
            Some(log) if WINDOW_LOGS.contains(&log) => Ok(Self { log }),
            _ => Err(invalid(format!("{WINDOW_HEADER} must be in {WINDOW_LOGS:?}"))),
        }
    }

    pub(super) fn add_to_metadata(self, metadata: &mut MetadataMap) {
        metadata.insert(WINDOW_HEADER, MetadataValue::from(self.log));
    }

    /// Estimates the sender's memory: the window, the table, the buffers for a block, and the resources.
    pub(super) fn sender_bytes(self) -> usize {
        self.bytes() + self.bytes() / 4 + 6 * self.block_bytes() + (64 << 10) + MAX_TABLE_BYTES
    }

    /// Estimates the receiver's memory: the window, the buffers for a block, the context, and the resources.
    pub fn receiver_bytes(self) -> usize {
        self.bytes() + 3 * self.block_bytes() + (160 << 10) + MAX_TABLE_BYTES
    }

    fn bytes(self) -> usize {
        1 << self.log
    }

    fn block_bytes(self) -> usize {
        self.bytes().min(MAX_ZSTD_BLOCK_BYTES)
    }
}

/// The sender's state of a stream.
pub(super) struct BatchEncoder {
    window: CompressionWindow,
    compressor: Encoder<'static>,
    resources: SentResources,
    separates_tenants: bool,
    /// The context that the open frame belongs to: a tenant, or 0 for all.
    open_context: Option<u64>,
}

impl BatchEncoder {
    pub(super) fn new(window: CompressionWindow, separates_tenants: bool) -> io::Result<Self> {
        let table_log = window.log - WINDOW_BYTES_PER_ENTRY_LOG;
        let mut compressor = Encoder::new(ZSTD_LEVEL)?;
        compressor.set_parameter(CParameter::WindowLog(window.log))?;
        compressor.set_parameter(CParameter::HashLog(table_log))?;
        Ok(Self {
            window,
            compressor,
            resources: SentResources::default(),
            separates_tenants,
            open_context: None,
        })
    }

    pub(super) fn window(&self) -> CompressionWindow {
        self.window
    }

    /// Encodes writes, with their ids, as the next batch. It must be sent, because later ones refer to it.
    pub(super) fn encode(&mut self, mut writes: Vec<(u64, Arc<WriteFrame>)>) -> io::Result<WriteBatch> {
        writes.sort_by_key(|(_, frame)| self.context_of(frame));
        let mut prepared = Vec::with_capacity(writes.len());
        for (id, frame) in &writes {
            prepared.push((self.context_of(frame), self.prepare(*id, frame)));
        }
        self.compress(prepared)
    }

    fn context_of(&self, frame: &WriteFrame) -> u64 {
        match &frame.head {
            Some(head) if self.separates_tenants => head.tenant,
            _ => 0,
        }
    }

    fn prepare(&mut self, id: u64, frame: &WriteFrame) -> StreamedWrite {
        let mut write = StreamedWrite {
            id,
            head: frame.head.clone(),
            ..StreamedWrite::default()
        };
        self.resources.cut(self.context_of(frame), &frame.payload, &mut write);
        write
    }

    /// Compresses writes, each in its context.
    fn compress(&mut self, writes: Vec<(u64, StreamedWrite)>) -> io::Result<WriteBatch> {
        let mut data = Vec::new();
        let mut length = 0;
        for (context, write) in writes {
            if self.open_context.replace(context).is_some_and(|open| open != context) {
                while self.compressor.finish(&mut spare_capacity(&mut data), false)? > 0 {}
            }
            // Concatenated messages are one message with all their writes.
            let plain = StreamedWrites { writes: vec![write] }.encode_to_vec();
            length += plain.len();
            let mut input = InBuffer::around(&plain);
            while input.pos() < plain.len() {
                self.compressor.run(&mut input, &mut spare_capacity(&mut data))?;
            }
        }
        while self.compressor.flush(&mut spare_capacity(&mut data))? > 0 {}
        Ok(WriteBatch {
            length: u32::try_from(length).unwrap_or(u32::MAX),
            data: data.into(),
        })
    }
}

/// Returns an output buffer that appends to `data`.
fn spare_capacity(data: &mut Vec<u8>) -> OutBuffer<'_, Vec<u8>> {
    data.reserve(MIN_OUTPUT_BYTES);
    let end = data.len();
    OutBuffer::around_pos(data, end)
}

/// The receiver's state of a stream.
pub struct BatchDecoder {
    decompressor: Decoder<'static>,
    resources: ReceivedResources,
}

impl BatchDecoder {
    /// Creates a decoder that rejects data with a larger window.
    ///
    /// # Errors
    /// Fails if zstd cannot allocate memory.
    pub fn new(window: CompressionWindow) -> io::Result<Self> {
        let mut decompressor = Decoder::new()?;
        decompressor.set_parameter(DParameter::WindowLogMax(window.log))?;
        Ok(Self {
            decompressor,
            resources: ReceivedResources::default(),
        })
    }

    /// Returns the writes of the next batch, with their ids. They share no memory with each other.
    ///
    /// # Errors
    /// INVALID_ARGUMENT if the batch is malformed or exceeds a limit. The stream cannot continue after that.
    pub fn decode(&mut self, batch: &WriteBatch) -> Result<Vec<(u64, ReplicaWrite)>, Status> {
        let StreamedWrites { writes } = StreamedWrites::decode(self.decompress(batch)?).map_err(invalid)?;
        if writes.len() > MAX_WRITES_PER_BATCH {
            return Err(invalid("a batch has too many writes"));
        }
        let mut free_bytes = MAX_BATCH_BYTES;
        let mut decoded = Vec::with_capacity(writes.len());
        for write in writes {
            let length = write.head.as_ref().map_or(0, |head| head.payload_length as usize);
            free_bytes = free_bytes.checked_sub(length).ok_or_else(too_large)?;
            let payload = self.resources.restore(&write, length)?;
            let frame = WriteFrame {
                head: write.head,
                payload,
            };
            let assembled = WriteAssembler::begin(frame).and_then(WriteAssembler::finish);
            let (replica_write, _) = assembled.map_err(|error| status::from_write_error(&error))?;
            decoded.push((write.id, replica_write));
        }
        Ok(decoded)
    }

    fn decompress(&mut self, batch: &WriteBatch) -> Result<Bytes, Status> {
        let length = batch.length as usize;
        if length > MAX_BATCH_BYTES {
            return Err(too_large());
        }
        // The spare byte reveals a batch that is longer than it declares.
        let mut plain: Vec<u8> = Vec::with_capacity(length + 1);
        let mut input = InBuffer::around(&batch.data);
        let mut output = OutBuffer::around(&mut plain);
        while input.pos() < batch.data.len() && output.pos() <= length {
            self.decompressor.run(&mut input, &mut output).map_err(invalid)?;
        }
        if output.pos() != length {
            return Err(invalid("the length of a batch differs from its declared length"));
        }
        Ok(plain.into())
    }
}

fn too_large() -> Status {
    invalid(format!("a batch is larger than {MAX_BATCH_BYTES} bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::write_frames;
    use common_model::ids::{Epoch, TenantId};
    use prost::encoding::{WireType, encode_key, encode_varint};

    const WINDOW: CompressionWindow = CompressionWindow { log: 15 };

    fn field(number: u32, content: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        encode_key(number, WireType::LengthDelimited, &mut bytes);
        encode_varint(content.len() as u64, &mut bytes);
        bytes.extend_from_slice(content);
        bytes
    }

    /// Returns incompressible bytes.
    fn noise(mut seed: u64, length: usize) -> Vec<u8> {
        let next = |_| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (seed >> 56) as u8
        };
        (0..length).map(next).collect()
    }

    fn resource_spans(resource: u64, spans: &[u8]) -> Vec<u8> {
        field(1, &[field(1, &noise(resource, 1_000)), field(2, spans)].concat())
    }

    fn write_of(payload: Vec<u8>) -> ReplicaWrite {
        ReplicaWrite {
            tenant: TenantId(3),
            epoch: Epoch(1),
            parts: Vec::new(),
            length: payload.len() as u32,
            payload: payload.into(),
            compressed: false,
        }
    }

    fn prepare(encoder: &mut BatchEncoder, write: &ReplicaWrite) -> StreamedWrite {
        encoder.prepare(7, &write_frames::frames(write.clone(), None).unwrap()[0])
    }

    /// Sends the batches in one stream, checks that they arrive, and returns their compressed sizes.
    fn send_batches(separates_tenants: bool, batches: Vec<Vec<ReplicaWrite>>) -> Vec<usize> {
        let mut encoder = BatchEncoder::new(WINDOW, separates_tenants).unwrap();
        let mut decoder = BatchDecoder::new(WINDOW).unwrap();
        let to_frame = |write: &ReplicaWrite| Arc::new(write_frames::frames(write.clone(), None).unwrap().remove(0));
        let mut sizes = Vec::new();
        for writes in batches {
            let batch = encoder
                .encode((0..).zip(writes.iter().map(to_frame)).collect())
                .unwrap();
            let mut decoded = decoder.decode(&batch).unwrap();
            decoded.sort_by_key(|(id, _)| *id);
            assert!(decoded == Vec::from_iter((0..).zip(writes)));
            sizes.push(batch.data.len());
        }
        sizes
    }

    fn send_all(payloads: Vec<Vec<u8>>) -> Vec<usize> {
        send_batches(true, payloads.into_iter().map(|it| vec![write_of(it)]).collect())
    }

    #[test]
    fn sizes_confirm_no_resource_or_span_of_a_separate_tenant() {
        let write = |tenant, seed| ReplicaWrite {
            tenant: TenantId(tenant),
            ..write_of(resource_spans(seed, &noise(seed + 100, 2_000)))
        };
        let sizes = |separates_tenants, guess| {
            let mixed = vec![write(1, 7), write(2, guess), write(1, 7)];
            let batches = vec![vec![write(1, 7)], vec![write(2, guess)], Vec::new(), mixed];
            send_batches(separates_tenants, batches)
        };
        for (right, wrong) in sizes(true, 7).into_iter().zip(sizes(true, 8)) {
            assert!(right.abs_diff(wrong) < 10, "{right} and {wrong}");
        }
        assert!(sizes(false, 7)[1] < 100 && sizes(false, 8)[1] > 3_000);
    }

    #[test]
    fn any_payload_arrives_unchanged() {
        let more_than_the_table = (0..400).flat_map(|resource| resource_spans(resource, b"spans"));
        let more_than_the_table: Vec<u8> = more_than_the_table.collect();
        let mut truncated = [resource_spans(1, b"a"), resource_spans(2, b"b")].concat();
        truncated.pop();
        send_all(vec![
            Vec::new(),
            truncated,
            more_than_the_table.clone(),
            more_than_the_table,
            noise(1, MAX_STREAMED_BYTES),
        ]);
    }

    #[test]
    fn a_batch_refers_to_earlier_spans() {
        let sizes = send_all(vec![resource_spans(1, &noise(2, 2_000)); 2]);
        assert!(sizes[0] > 3_000 && sizes[1] < 100, "{sizes:?}");
    }

    #[test]
    fn a_resource_is_not_repeated_after_it_has_left_the_window() {
        let other = resource_spans(2, &noise(3, 4 * WINDOW.bytes()));
        let sizes = send_all(vec![resource_spans(1, b"a"), other, resource_spans(1, b"b")]);
        assert!(sizes[0] > 1_000 && sizes[2] < 100, "{sizes:?}");
    }

    #[test]
    fn malformed_batches_are_rejected() {
        let error = |window, edit_write: fn(&mut StreamedWrite), edit_batch: fn(&mut WriteBatch)| {
            let mut encoder = BatchEncoder::new(window, false).unwrap();
            let mut write = prepare(&mut encoder, &write_of(resource_spans(1, b"spans")));
            edit_write(&mut write);
            let mut batch = encoder.compress(vec![(0, write)]).unwrap();
            edit_batch(&mut batch);
            let decoded = BatchDecoder::new(WINDOW).unwrap().decode(&batch);
            decoded.unwrap_err().message().to_owned()
        };
        assert!(error(WINDOW, |write| write.resources[0] = 1, |_| {}).contains("unknown resource"));
        assert!(error(WINDOW, |write| write.gaps[0] = 9_999, |_| {}).contains("outside"));
        assert!(error(WINDOW, |write| write.head = None, |_| {}).contains("longer"));
        assert!(error(WINDOW, |write| write.new_resources.resize(9_999, Bytes::new()), |_| {}).contains("too many"));
        assert!(error(WINDOW, |_| {}, |batch| batch.length -= 9).contains("declared length"));
        assert!(error(WINDOW, |_| {}, |batch| batch.length += 1).contains("declared length"));
        assert!(error(WINDOW, |_| {}, |batch| batch.length = u32::MAX).contains("larger"));
        assert!(error(CompressionWindow { log: 19 }, |_| {}, |_| {}).contains("memory"));
    }

    #[test]
    fn the_window_shrinks_with_the_memory_per_node() {
        let log = |nodes: usize| CompressionWindow::largest_within((64 << 20) / nodes).map(|window| window.log);
        assert_eq!([30, 100, 300].map(log), [Some(19), Some(15), None]);
    }
}
