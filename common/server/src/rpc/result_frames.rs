//! Splits a node's query result into the frames of a stream, and reassembles it.

use super::MAX_FRAME_PAYLOAD_BYTES;
use super::proto::{AnswerEnd, AnswerFrame, ResultCaveat, TruncatedTrace};
use super::write_frames::append;
use bytes::Bytes;
use common_cluster::NodeResponsePart;
use common_model::ids::TraceId;
use common_model::otlp::ResourceCache;
use common_model::span::sampling::{SamplingSigns, TraceStateWeights};
use common_plan::contract::{
    Caveat, CaveatReason, Estimate, ObjectStorageCost, QueryCaveats, QueryContext, QueryError,
};
use common_plan::query::QueryResult;
use common_plan::wire::{WireSchema, decode_result_with_cache, encode_result};
use std::sync::Arc;

/// Parts of at least this size are compressed. Smaller ones take about one packet either way.
const MIN_COMPRESSED_PART_BYTES: usize = 2 << 10;
/// Compressing a part of this size takes about a millisecond.
const MIN_SLOW_PART_BYTES: usize = 256 << 10;
/// A fast level, because networks between nodes are fast.
const ZSTD_LEVEL: i32 = 1;
/// Maximum size of one result part.
const MAX_PART_BYTES: u64 = 4 << 30;
/// Parts of at least this size are decoded on a blocking thread instead of on the async runtime.
const MIN_BLOCKING_DECODE_BYTES: usize = 64 << 10;

/// The activity that out-of-memory errors report for frame buffers.
const RECEIVE_ACTIVITY: &str = "receiving a response";

/// Encodes one item of a node's result as frames, in the wire schema of the request. Takes milliseconds of CPU time for
/// a large part.
///
/// # Errors
/// [`QueryError::Storage`] if the part cannot be encoded.
pub fn frames(part: NodeResponsePart, schema: WireSchema) -> Result<Vec<AnswerFrame>, QueryError> {
    match part {
        NodeResponsePart::Part(result) => {
            let encoded = encode_result(&result, schema).map_err(|error| QueryError::Storage(error.to_string()))?;
            split_into_frames(encoded)
        }
        NodeResponsePart::Encoded(part) => split_into_frames(part),
        NodeResponsePart::End { in_sync } => Ok(vec![AnswerFrame {
            end: Some(AnswerEnd {
                in_sync,
                ..AnswerEnd::default()
            }),
            ..AnswerFrame::default()
        }]),
    }
}

/// Adds the caveats of a node's result to the end of its response.
pub fn write_caveats(caveats: &QueryCaveats, end: &mut AnswerEnd) {
    end.thinned = caveats.has_estimate(Estimate::Downsampled);
    end.sampled = caveats.has_estimate(Estimate::Sampled);
    end.sampling_signs = caveats.sampling_signs().0;
    let weights = caveats.trace_state_weights();
    end.root_weights.extend(weights.roots);
    end.inherited_weights.extend(weights.inherited);
    // Select nodes of 0.7.0 add a warning unless these two are set.
    end.reads_sampling_settings = true;
    end.reads_matches_overlap = true;
    end.reads_arrivals = true;
    end.partial_cause = caveats.recorded_causes();
    end.out_of_scope.extend(caveats.out_of_scope());
    for (trace, stored_spans) in caveats.truncated_traces() {
        let trace_id = Bytes::copy_from_slice(&trace.0);
        end.truncated_traces.push(TruncatedTrace { trace_id, stored_spans });
    }
    for Caveat { reason, message } in caveats.added() {
        let reason = reason.name().to_owned();
        end.caveats.push(ResultCaveat { reason, message });
    }
}

fn read_caveats(end: &AnswerEnd, context: &QueryContext) -> Result<(), QueryError> {
    let caveats = context.caveats();
    caveats.add_estimate_if(Estimate::Downsampled, end.thinned);
    caveats.add_estimate_if(Estimate::Sampled, end.sampled);
    caveats.add_sampling_signs(SamplingSigns(end.sampling_signs));
    caveats.add_trace_state_weights(TraceStateWeights {
        roots: end.root_weights.iter().copied().collect(),
        inherited: end.inherited_weights.iter().copied().collect(),
    });
    caveats.add_cause(&end.partial_cause);
    if !end.reads_arrivals && context.options().hints.arrivals.is_some() {
        caveats.add(
            CaveatReason::LongSpans,
            "a node runs 0.7.0, so its spans are skipped if they arrive over a minute late or last over an hour",
        );
    }
    for truncated in &end.truncated_traces {
        let id = <[u8; 16]>::try_from(&truncated.trace_id[..]);
        let id = id.map_err(|_| invalid_response("the id of a truncated trace does not have 16 bytes"))?;
        caveats.add_truncated_trace(TraceId(id), truncated.stored_spans);
    }
    for message in &end.out_of_scope {
        caveats.add_out_of_scope(message);
    }
    for caveat in &end.caveats {
        // A node of a later release may have further reasons.
        let reason = CaveatReason::from_name(&caveat.reason).unwrap_or(CaveatReason::OmittedData);
        caveats.add(reason, &caveat.message);
    }
    Ok(())
}

/// True if framing a part of `encoded_len` bytes is slow, because there is much to compress.
pub fn is_slow_to_frame(encoded_len: usize) -> bool {
    encoded_len >= MIN_SLOW_PART_BYTES
}

fn split_into_frames(encoded: Vec<u8>) -> Result<Vec<AnswerFrame>, QueryError> {
    let length = encoded.len() as u64;
    let compressed = if encoded.len() >= MIN_COMPRESSED_PART_BYTES {
        Some(zstd::bulk::compress(&encoded, ZSTD_LEVEL).map_err(|error| QueryError::Storage(error.to_string()))?)
    } else {
        None
    };
    // Ids and hashes do not compress.
    let compressed = compressed.filter(|compressed| compressed.len() < encoded.len());
    let is_compressed = compressed.is_some();
    let mut data = Bytes::from(compressed.unwrap_or(encoded));
    let data_length = data.len() as u64;
    let first = data.split_to(data.len().min(MAX_FRAME_PAYLOAD_BYTES));
    let mut frames = vec![AnswerFrame {
        data: first,
        more: !data.is_empty(),
        compressed: is_compressed,
        data_length,
        length,
        end: None,
    }];
    while !data.is_empty() {
        let piece = data.split_to(data.len().min(MAX_FRAME_PAYLOAD_BYTES));
        frames.push(AnswerFrame {
            data: piece,
            more: !data.is_empty(),
            ..AnswerFrame::default()
        });
    }
    Ok(frames)
}

/// An item that was reassembled from frames.
pub enum ReceivedResultItem {
    /// One part of the result, still encoded.
    Part(EncodedResultPart),
    /// The end of the result.
    End { in_sync: bool },
}

/// Reassembles frames into result parts. The buffered bytes count against the query's memory budget.
pub struct ResultAssembler {
    context: QueryContext,
    resources: Arc<ResourceCache>,
    schema: WireSchema,
    part: Option<EncodedResultPart>,
}

impl ResultAssembler {
    /// The decoded parts share `resources`. `schema` is the wire schema of the request.
    pub fn new(context: QueryContext, resources: Arc<ResourceCache>, schema: WireSchema) -> Self {
        Self {
            context,
            resources,
            schema,
            part: None,
        }
    }

    /// Adds the next frame. Returns `None` while the current part is incomplete.
    ///
    /// # Errors
    /// [`QueryError::OverBudget`], or [`QueryError::Unavailable`] if the frames are malformed.
    pub fn add(&mut self, frame: AnswerFrame) -> Result<Option<ReceivedResultItem>, QueryError> {
        if let Some(end) = frame.end {
            read_caveats(&end, &self.context)?;
            self.context.rollup_rows().add(end.rollup_rows);
            let requests = end.bucket_requests;
            let price = end.bucket_price;
            self.context.cost().add(ObjectStorageCost { requests, price });
            return match self.part {
                None => Ok(Some(ReceivedResultItem::End { in_sync: end.in_sync })),
                Some(_) => Err(invalid_response("the stream ends in the middle of a part")),
            };
        }
        let more = frame.more;
        let part = match self.part.take() {
            Some(mut part) => {
                part.extend(&frame.data)?;
                part
            }
            None => EncodedResultPart::begin(frame, self)?,
        };
        if more {
            self.part = Some(part);
            return Ok(None);
        }
        if part.data.len() as u64 == part.data_length {
            Ok(Some(ReceivedResultItem::Part(part)))
        } else {
            Err(invalid_response("a part is truncated"))
        }
    }
}

/// A complete result part that has not been decoded yet.
pub struct EncodedResultPart {
    data: Bytes,
    data_length: u64,
    length: usize,
    compressed: bool,
    resources: Arc<ResourceCache>,
    schema: WireSchema,
    memory: FrameMemoryReservation,
}

impl EncodedResultPart {
    fn begin(frame: AnswerFrame, assembler: &ResultAssembler) -> Result<Self, QueryError> {
        let AnswerFrame {
            data,
            data_length,
            length,
            compressed,
            ..
        } = frame;
        if length > MAX_PART_BYTES || data_length > MAX_PART_BYTES || !compressed && length != data_length {
            return Err(invalid_response("a part has an invalid length"));
        }
        let mut part = Self {
            data: Bytes::new(),
            data_length,
            length: usize::try_from(length).map_err(|_| invalid_response("a part has an invalid length"))?,
            compressed,
            resources: assembler.resources.clone(),
            schema: assembler.schema,
            memory: FrameMemoryReservation::new(&assembler.context),
        };
        part.reserve(data.len())?;
        part.data = data;
        Ok(part)
    }

    fn extend(&mut self, data: &[u8]) -> Result<(), QueryError> {
        self.reserve(data.len())?;
        append(&mut self.data, data);
        Ok(())
    }

    fn reserve(&mut self, additional: usize) -> Result<(), QueryError> {
        if (self.data.len() + additional) as u64 > self.data_length {
            return Err(invalid_response("a part is longer than its declared length"));
        }
        self.memory.grow(additional)
    }

    /// Decodes the part. A large part is decoded on a blocking thread, so that it does not stall the runtime.
    ///
    /// # Errors
    /// [`QueryError::Unavailable`] if the part is malformed, or [`QueryError::OverBudget`].
    pub async fn decode(self) -> Result<QueryResult, QueryError> {
        if self.length < MIN_BLOCKING_DECODE_BYTES {
            return self.decode_blocking();
        }
        let decoded = tokio::task::spawn_blocking(|| self.decode_blocking()).await;
        decoded.unwrap_or_else(|error| Err(QueryError::Storage(error.to_string())))
    }

    fn decode_blocking(mut self) -> Result<QueryResult, QueryError> {
        let decoded = if self.compressed {
            self.memory.grow(self.length)?;
            let bytes = zstd::bulk::decompress(&self.data, self.length)
                .map_err(|error| invalid_response(&error.to_string()))?;
            decode_result_with_cache(&bytes, &self.resources, self.schema)
        } else {
            decode_result_with_cache(&self.data, &self.resources, self.schema)
        };
        decoded.map_err(|error| invalid_response(&error.to_string()))
    }
}

/// A reservation of query memory that is released on drop.
struct FrameMemoryReservation {
    context: QueryContext,
    bytes: usize,
}

impl FrameMemoryReservation {
    fn new(context: &QueryContext) -> Self {
        Self {
            context: context.clone(),
            bytes: 0,
        }
    }

    fn grow(&mut self, bytes: usize) -> Result<(), QueryError> {
        // A rejected reservation is accounted too, so it must also be released.
        self.bytes += bytes;
        self.context.reserve(bytes, RECEIVE_ACTIVITY)
    }
}

impl Drop for FrameMemoryReservation {
    fn drop(&mut self) {
        self.context.release(self.bytes);
    }
}

fn invalid_response(reason: &str) -> QueryError {
    QueryError::Unavailable(format!("invalid response between nodes: {reason}"))
}
