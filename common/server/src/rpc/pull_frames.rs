//! Splits the data that a node sends for a transfer into the frames of a stream, and reassembles it.

use super::proto::{self, BlockFrame, PullEnd, PullFrame, PullRequest};
use super::write_frames::{self, WriteAssembler};
use super::{MAX_FRAME_PAYLOAD_BYTES, messages};
use bytes::{Bytes, BytesMut};
use common_cluster::{DigestKind, PullItem, PullScope, Slot, SlotDigest, SpanPullRequest, TransferStep};
use common_model::date::Date;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::WriteError;
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum size of a block. Typical blocks have a few MiB, but one holds at least a whole write.
const MAX_BLOCK_BYTES: usize = 2 * write_frames::MAX_WRITE_BYTES;

/// Encodes a pull request.
pub fn request_to_proto(pull: &SpanPullRequest) -> PullRequest {
    let mut request = PullRequest {
        version: pull.version,
        scope: Some(messages::extent_to_proto(&pull.extent)),
        accepts_partial: pull.accepts_partial,
        ..PullRequest::default()
    };
    match pull.scope {
        PullScope::Day(day) => request.day = Some(day.0),
        PullScope::ReceivedWithin(time) => request.came_within_seconds = Some(time.as_secs()),
        PullScope::NextStep { from, max_bytes } => {
            request.next_step = Some(proto::NextStep {
                first_start: from.0,
                max_bytes,
            });
        }
        PullScope::Step(starts) => request.step = Some(range_to_proto(starts)),
        PullScope::Digests(kind, starts) => {
            request.step = Some(range_to_proto(starts));
            request.set_digests(match kind {
                DigestKind::Partition => proto::DigestKind::Partition,
                DigestKind::Step => proto::DigestKind::Step,
                DigestKind::Contents => proto::DigestKind::Contents,
            });
        }
    }
    request
}

fn range_to_proto(starts: TimeRange) -> proto::StepRange {
    proto::StepRange {
        first_start: starts.start.0,
        last_start: starts.end.0,
    }
}

/// The inverse of [`request_to_proto`].
///
/// # Errors
/// [`WriteError::Invalid`] if the request is malformed.
pub fn request_from_proto(request: &PullRequest) -> Result<SpanPullRequest, WriteError> {
    let extent = messages::extent_from_proto(request.scope.as_ref());
    Ok(SpanPullRequest {
        version: request.version,
        extent: extent.ok_or_else(|| invalid("no scope"))?,
        scope: scope_from_proto(request).ok_or_else(|| invalid("no day, time or step"))?,
        accepts_partial: request.accepts_partial,
    })
}

fn scope_from_proto(request: &PullRequest) -> Option<PullScope> {
    if let Some(next) = &request.next_step {
        return Some(PullScope::NextStep {
            from: UnixNanos(next.first_start),
            max_bytes: next.max_bytes,
        });
    }
    if let Some(step) = &request.step {
        let starts = TimeRange::new(UnixNanos(step.first_start), UnixNanos(step.last_start));
        if request.digests.is_none() {
            return Some(PullScope::Step(starts));
        }
        let kind = match request.digests() {
            proto::DigestKind::Partition => DigestKind::Partition,
            proto::DigestKind::Step => DigestKind::Step,
            proto::DigestKind::Contents => DigestKind::Contents,
        };
        return Some(PullScope::Digests(kind, starts));
    }
    match (request.day, request.came_within_seconds) {
        (Some(day), _) => Some(PullScope::Day(Date(day))),
        (None, seconds) => seconds.map(Duration::from_secs).map(PullScope::ReceivedWithin),
    }
}

/// Encodes one item of a transfer as frames.
///
/// # Errors
/// [`WriteError::Invalid`] if a write is too large.
pub fn frames(pulled: PullItem) -> Result<Vec<PullFrame>, WriteError> {
    match pulled {
        PullItem::Write(write) => {
            let frames = write_frames::frames(write, None)?.into_iter();
            let frame = |write| PullFrame {
                write: Some(write),
                ..PullFrame::default()
            };
            Ok(frames.map(frame).collect())
        }
        PullItem::Block(block) => Ok(block_frames(block)),
        PullItem::Step(step) => Ok(vec![PullFrame {
            step: Some(proto::TransferStep {
                last_start: step.end.0,
                digests: digests_to_proto(step.digests),
                bytes: step.bytes,
                later_bytes: step.later_bytes,
            }),
            ..PullFrame::default()
        }]),
        PullItem::End => Ok(vec![PullFrame {
            end: Some(PullEnd {}),
            ..PullFrame::default()
        }]),
    }
}

fn block_frames(mut block: Bytes) -> Vec<PullFrame> {
    let mut frames = Vec::new();
    while !block.is_empty() {
        let data = block.split_to(block.len().min(MAX_FRAME_PAYLOAD_BYTES));
        let more = !block.is_empty();
        frames.push(PullFrame {
            block: Some(BlockFrame { data, more }),
            ..PullFrame::default()
        });
    }
    frames
}

/// Reassembles frames into the items of a transfer.
#[derive(Default)]
pub struct PullAssembler {
    write: Option<WriteAssembler>,
    block: BytesMut,
}

impl PullAssembler {
    /// Adds the next frame. Returns `None` while the current item is incomplete.
    ///
    /// # Errors
    /// [`WriteError::Invalid`] if the frames are malformed.
    pub fn add(&mut self, frame: PullFrame) -> Result<Option<PullItem>, WriteError> {
        if (self.write.is_some() && frame.write.is_none()) || (!self.block.is_empty() && frame.block.is_none()) {
            return Err(invalid("a write or a block is incomplete"));
        }
        if frame.end.is_some() {
            return Ok(Some(PullItem::End));
        }
        if let Some(step) = frame.step {
            return Ok(Some(PullItem::Step(TransferStep {
                end: UnixNanos(step.last_start),
                digests: digests_from_proto(&step.digests)?,
                bytes: step.bytes,
                later_bytes: step.later_bytes,
            })));
        }
        if let Some(block) = frame.block {
            if self.block.len() + block.data.len() > MAX_BLOCK_BYTES {
                return Err(invalid("a block is too large"));
            }
            self.block.extend_from_slice(&block.data);
            return Ok((!block.more).then(|| PullItem::Block(self.block.split().freeze())));
        }
        let frame = frame.write.ok_or_else(|| invalid("an empty frame"))?;
        let assembler = match self.write.take() {
            None => WriteAssembler::begin(frame)?,
            Some(mut assembler) => {
                assembler.add(&frame)?;
                assembler
            }
        };
        if !assembler.is_complete() {
            self.write = Some(assembler);
            return Ok(None);
        }
        let (write, _) = assembler.finish()?;
        Ok(Some(PullItem::Write(write)))
    }
}

fn digests_to_proto(digests: BTreeMap<Slot, SlotDigest>) -> Vec<proto::SlotDigest> {
    let digest = |(slot, digest): (Slot, SlotDigest)| proto::SlotDigest {
        slot: slot.0.into(),
        spans: digest.spans,
        sum: digest.sum,
    };
    digests.into_iter().map(digest).collect()
}

fn digests_from_proto(digests: &[proto::SlotDigest]) -> Result<BTreeMap<Slot, SlotDigest>, WriteError> {
    let digest = |digest: &proto::SlotDigest| {
        let slot = u16::try_from(digest.slot).map_err(|_| invalid("no such slot"))?;
        let spans = digest.spans;
        let sum = digest.sum;
        Ok((Slot(slot), SlotDigest { spans, sum }))
    };
    digests.iter().map(digest).collect()
}

fn invalid(reason: &str) -> WriteError {
    WriteError::Invalid(format!("invalid transfer between nodes: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::Extent;

    #[test]
    fn steps_and_large_blocks_round_trip() {
        let from = UnixNanos(5);
        let end = UnixNanos(9);
        for scope in [
            PullScope::NextStep { from, max_bytes: 7 },
            PullScope::Step(TimeRange::new(from, end)),
            PullScope::Digests(DigestKind::Partition, TimeRange::new(from, end)),
            PullScope::Digests(DigestKind::Step, TimeRange::new(from, end)),
            PullScope::Digests(DigestKind::Contents, TimeRange::new(from, end)),
        ] {
            let pull = SpanPullRequest {
                extent: Extent::all(16),
                scope,
                version: 3,
                accepts_partial: true,
            };
            assert_eq!(request_from_proto(&request_to_proto(&pull)).unwrap(), pull);
        }
        let step = PullItem::Step(TransferStep {
            end,
            digests: [(Slot(7), SlotDigest { spans: 2, sum: 3 })].into(),
            bytes: 4,
            later_bytes: 6,
        });
        let block = PullItem::Block(vec![1_u8; MAX_FRAME_PAYLOAD_BYTES + 1].into());
        let mut assembler = PullAssembler::default();
        for item in [block.clone(), step] {
            let sent = frames(item.clone()).unwrap().into_iter();
            let received: Vec<_> = sent.filter_map(|frame| assembler.add(frame).unwrap()).collect();
            assert_eq!(received, [item]);
        }
        assert!(assembler.add(frames(block).unwrap().remove(0)).unwrap().is_none());
        let early_end = frames(PullItem::End).unwrap().remove(0);
        assert!(assembler.add(early_end).is_err());
    }
}
