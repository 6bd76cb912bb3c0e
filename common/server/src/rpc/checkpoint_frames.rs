//! Splits the remote write checkpoint into frames, in both directions, because it grows with the number of series.

use super::MAX_FRAME_PAYLOAD_BYTES;
use super::proto::CheckpointFrame;
use bytes::Bytes;
use tonic::{Status, Streaming};

/// Returns at least one frame.
pub fn frames(mut checkpoint: Bytes) -> Vec<CheckpointFrame> {
    let mut frames = Vec::new();
    loop {
        let data = checkpoint.split_to(checkpoint.len().min(MAX_FRAME_PAYLOAD_BYTES));
        let has_more = !checkpoint.is_empty();
        frames.push(CheckpointFrame { data, has_more });
        if !has_more {
            return frames;
        }
    }
}

/// # Errors
/// Fails if the stream fails, or ends before its last frame.
pub async fn assemble(mut frames: Streaming<CheckpointFrame>) -> Result<Bytes, Status> {
    let mut checkpoint = Vec::new();
    while let Some(frame) = frames.message().await? {
        checkpoint.extend_from_slice(&frame.data);
        if !frame.has_more {
            return Ok(checkpoint.into());
        }
    }
    Err(Status::invalid_argument("the checkpoint is incomplete"))
}
