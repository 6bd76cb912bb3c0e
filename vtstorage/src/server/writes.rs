//! Receives writes from other nodes within a memory budget.

use common::cluster::{NodeId, ReplicaWrite};
use common::contract::WriteError;
use common::rpc::proto::WriteFrame;
use common::rpc::{status, write_frames};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::{Status, Streaming};

/// The delay after which a rejected sender should retry.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// A received write; for a hint, its target and the generation of that node's stale marker; and the memory permit,
/// which is held until the write is done.
pub(super) type ReceivedWrite = (ReplicaWrite, Option<(NodeId, u64)>, OwnedSemaphorePermit);

/// The memory budget for write payloads, in units of 1 KiB.
pub(super) struct WriteMemoryBudget {
    free: Arc<Semaphore>,
    total_units: u32,
}

impl WriteMemoryBudget {
    pub(super) fn new(bytes: usize) -> Self {
        let total_units = u32::try_from(bytes >> 10).unwrap_or(u32::MAX).max(1);
        Self {
            free: Arc::new(Semaphore::new(total_units as usize)),
            total_units,
        }
    }

    /// Reserves memory for a payload. A payload larger than the whole budget reserves all of it.
    pub(super) fn reserve(&self, bytes: u32) -> Result<OwnedSemaphorePermit, WriteError> {
        let units = (bytes >> 10).saturating_add(1).min(self.total_units);
        let reserved = self.free.clone().try_acquire_many_owned(units);
        reserved.map_err(|_| WriteError::Overloaded {
            reason: "too many bytes are being written".to_owned(),
            retry_after: RETRY_AFTER,
        })
    }
}

/// Reads the frames of one write.
pub(super) async fn receive_write(
    mut frames: Streaming<WriteFrame>,
    budget: &WriteMemoryBudget,
) -> Result<ReceivedWrite, Status> {
    let to_status = |error: WriteError| status::from_write_error(&error);
    let first = frames.message().await?;
    let first =
        first.ok_or_else(|| to_status(WriteError::Invalid("a write between nodes has no frames".to_owned())))?;
    let bytes = first.head.as_ref().map_or(0, |head| head.payload_length);
    let reserved = budget.reserve(bytes).map_err(to_status)?;
    let mut assembly = write_frames::WriteAssembler::begin(first).map_err(to_status)?;
    while let Some(frame) = frames.message().await? {
        assembly.add(&frame).map_err(to_status)?;
    }
    let (write, hint) = assembly.finish().map_err(to_status)?;
    Ok((write, hint, reserved))
}
