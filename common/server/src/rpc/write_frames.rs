//! Splits a write into the frames of a stream, and reassembles it.

use super::MAX_FRAME_PAYLOAD_BYTES;
use super::messages::{id_from_bytes, id_to_bytes};
use super::proto::{self, HintTarget, WriteFrame, WriteHead};
use bytes::{Bytes, BytesMut};
use common_cluster::{NodeId, ReplicaWrite, RequestPart, SlotSet};
use common_model::ids::{Epoch, RequestId, TenantId};
use common_plan::contract::WriteError;

/// Maximum payload size of a write.
pub const MAX_WRITE_BYTES: usize = 256 << 20;

/// Encodes a write as frames: a single one unless the payload is large. The payload is not copied.
///
/// # Errors
/// [`WriteError::Invalid`] if the payload exceeds [`MAX_WRITE_BYTES`].
pub fn frames(write: ReplicaWrite, hint: Option<(NodeId, u64)>) -> Result<Vec<WriteFrame>, WriteError> {
    let ReplicaWrite {
        tenant,
        epoch,
        parts,
        length,
        mut payload,
        compressed,
    } = write;
    let payload_length = u32::try_from(payload.len())
        .ok()
        .filter(|length| *length as usize <= MAX_WRITE_BYTES);
    let payload_length = payload_length.ok_or_else(too_large)?;
    let part = |part: RequestPart| proto::RequestPart {
        id: id_to_bytes(part.id.0),
        slots: part.slots.to_bytes().into(),
        bytes: part.bytes,
    };
    let head = WriteHead {
        tenant: tenant.0,
        epoch: epoch.0,
        parts: parts.into_iter().map(part).collect(),
        length,
        compressed,
        payload_length,
        hint: hint.map(|(node, generation)| HintTarget {
            node: node.0,
            generation,
        }),
    };
    let first = payload.split_to(payload.len().min(MAX_FRAME_PAYLOAD_BYTES));
    let mut frames = vec![WriteFrame {
        head: Some(head),
        payload: first,
    }];
    while !payload.is_empty() {
        let piece = payload.split_to(payload.len().min(MAX_FRAME_PAYLOAD_BYTES));
        frames.push(WriteFrame {
            head: None,
            payload: piece,
        });
    }
    Ok(frames)
}

fn too_large() -> WriteError {
    WriteError::Invalid(format!("the write is larger than {MAX_WRITE_BYTES} bytes"))
}

/// Reassembles a write from its frames.
pub struct WriteAssembler {
    head: WriteHead,
    payload: Bytes,
}

/// Appends a chunk. A buffer that stays a single chunk is never copied, and one that has grown is reused.
pub(super) fn append(buffer: &mut Bytes, chunk: &[u8]) {
    let mut all = BytesMut::from(std::mem::take(buffer));
    all.extend_from_slice(chunk);
    *buffer = all.freeze();
}

impl WriteAssembler {
    /// Starts with the first frame of a stream.
    ///
    /// # Errors
    /// [`WriteError::Invalid`] if the frame has no header or the write is too large.
    pub fn begin(frame: WriteFrame) -> Result<Self, WriteError> {
        let head = frame.head.ok_or_else(|| invalid("the first frame has no header"))?;
        if head.payload_length as usize > MAX_WRITE_BYTES {
            return Err(too_large());
        }
        let assembler = Self {
            head,
            payload: frame.payload,
        };
        assembler.check()?;
        Ok(assembler)
    }

    /// Adds another frame.
    ///
    /// # Errors
    /// [`WriteError::Invalid`] if the payload grows longer than its header declares.
    pub fn add(&mut self, frame: &WriteFrame) -> Result<(), WriteError> {
        if frame.head.is_some() {
            return Err(invalid("duplicate header"));
        }
        append(&mut self.payload, &frame.payload);
        self.check()
    }

    /// True if the entire payload has arrived.
    pub fn is_complete(&self) -> bool {
        self.payload.len() == self.head.payload_length as usize
    }

    /// Returns the write and, for a hint, the target node and the generation of its stale marker.
    ///
    /// # Errors
    /// [`WriteError::Invalid`] if the payload is truncated, or a request id or slot set is invalid.
    pub fn finish(self) -> Result<(ReplicaWrite, Option<(NodeId, u64)>), WriteError> {
        let Self { head, payload } = self;
        if payload.len() != head.payload_length as usize {
            return Err(invalid("the payload is truncated"));
        }
        let parts = head.parts.iter().map(part_from_proto).collect::<Result<_, _>>()?;
        let write = ReplicaWrite {
            tenant: TenantId(head.tenant),
            epoch: Epoch(head.epoch),
            parts,
            length: head.length,
            payload,
            compressed: head.compressed,
        };
        Ok((write, head.hint.map(|hint| (NodeId(hint.node), hint.generation))))
    }

    fn check(&self) -> Result<(), WriteError> {
        if self.payload.len() <= self.head.payload_length as usize {
            Ok(())
        } else {
            Err(invalid("the payload is longer than its header declares"))
        }
    }
}

fn part_from_proto(part: &proto::RequestPart) -> Result<RequestPart, WriteError> {
    Ok(RequestPart {
        id: RequestId(id_from_bytes(&part.id).ok_or_else(|| invalid("a request id must have 16 bytes"))?),
        slots: SlotSet::from_bytes(&part.slots).ok_or_else(|| invalid("invalid slot set"))?,
        bytes: part.bytes,
    })
}

fn invalid(reason: &str) -> WriteError {
    WriteError::Invalid(format!("invalid write between nodes: {reason}"))
}
