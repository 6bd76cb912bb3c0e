//! Splits the data that a node sends for a transfer into the frames of a stream, and reassembles it.

use super::messages;
use super::proto::{self, PullEnd, PullFrame, PullRequest};
use super::write_frames::{self, WriteAssembler};
use common_cluster::{PullItem, PullScope, Slot, SlotDigest, SpanPullRequest};
use common_model::date::Date;
use common_plan::contract::WriteError;
use std::collections::BTreeMap;
use std::time::Duration;

/// Encodes a pull request.
pub fn request_to_proto(pull: &SpanPullRequest) -> PullRequest {
    let (day, came_within_seconds) = match pull.scope {
        PullScope::All => (None, None),
        PullScope::Day(day) => (Some(day.0), None),
        PullScope::ReceivedWithin(time) => (None, Some(time.as_secs())),
    };
    PullRequest {
        version: pull.version,
        scope: Some(messages::extent_to_proto(&pull.extent)),
        day,
        came_within_seconds,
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
        scope: match (request.day, request.came_within_seconds) {
            (Some(day), _) => PullScope::Day(Date(day)),
            (None, Some(seconds)) => PullScope::ReceivedWithin(Duration::from_secs(seconds)),
            (None, None) => PullScope::All,
        },
    })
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
                end: None,
            };
            Ok(frames.map(frame).collect())
        }
        PullItem::End(digests) => {
            let digest = |(slot, digest): (Slot, SlotDigest)| proto::SlotDigest {
                slot: slot.0.into(),
                spans: digest.spans,
                sum: digest.sum,
            };
            let digests = digests.into_iter().map(digest).collect();
            Ok(vec![PullFrame {
                write: None,
                end: Some(PullEnd { digests }),
            }])
        }
    }
}

/// Reassembles frames into the items of a transfer.
#[derive(Default)]
pub struct PullAssembler(Option<WriteAssembler>);

impl PullAssembler {
    /// Adds the next frame. Returns `None` while the current write is incomplete.
    ///
    /// # Errors
    /// [`WriteError::Invalid`] if the frames are malformed.
    pub fn add(&mut self, frame: PullFrame) -> Result<Option<PullItem>, WriteError> {
        if let Some(end) = frame.end {
            return match self.0 {
                None => digests_from_proto(&end).map(Some),
                Some(_) => Err(invalid("the stream ends in the middle of a write")),
            };
        }
        let frame = frame.write.ok_or_else(|| invalid("an empty frame"))?;
        let assembler = match self.0.take() {
            None => WriteAssembler::begin(frame)?,
            Some(mut assembler) => {
                assembler.add(&frame)?;
                assembler
            }
        };
        if !assembler.is_complete() {
            self.0 = Some(assembler);
            return Ok(None);
        }
        let (write, _) = assembler.finish()?;
        Ok(Some(PullItem::Write(write)))
    }
}

fn digests_from_proto(end: &PullEnd) -> Result<PullItem, WriteError> {
    let digest = |digest: &proto::SlotDigest| {
        let slot = u16::try_from(digest.slot).map_err(|_| invalid("no such slot"))?;
        let spans = digest.spans;
        let sum = digest.sum;
        Ok((Slot(slot), SlotDigest { spans, sum }))
    };
    let digests: Result<BTreeMap<_, _>, WriteError> = end.digests.iter().map(digest).collect();
    digests.map(PullItem::End)
}

fn invalid(reason: &str) -> WriteError {
    WriteError::Invalid(format!("invalid transfer between nodes: {reason}"))
}
