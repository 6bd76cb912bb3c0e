//! Receives writes from other nodes within a memory budget.

use common_cluster::{NodeId, ReplicaWrite};
use common_plan::contract::WriteError;
use common_server::rpc::proto::WriteFrame;
use common_server::rpc::{status, write_frames};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::{Status, Streaming};

/// The delay after which a rejected sender should retry.
const RETRY_AFTER: Duration = Duration::from_secs(1);

pub(super) struct ReceivedWrite {
    pub(super) write: ReplicaWrite,
    /// For a hint: its target, and the generation of that node's stale marker.
    pub(super) hint: Option<(NodeId, u64)>,
    /// The payload's share of the memory budget. It must be held until the write is done.
    pub(super) permit: OwnedSemaphorePermit,
}

/// The memory budget for write payloads, with one permit per KiB.
pub(super) struct WriteMemoryBudget {
    free: Arc<Semaphore>,
    total_kib: u32,
}

impl WriteMemoryBudget {
    pub(super) fn new(bytes: usize) -> Self {
        let total_kib = u32::try_from(bytes >> 10).unwrap_or(u32::MAX).max(1);
        Self {
            free: Arc::new(Semaphore::new(total_kib as usize)),
            total_kib,
        }
    }

    /// Reserves memory for a payload. A payload larger than the whole budget reserves all of it.
    pub(super) fn reserve(&self, bytes: u32) -> Result<OwnedSemaphorePermit, WriteError> {
        let kib = (bytes >> 10).saturating_add(1).min(self.total_kib);
        let reserved = self.free.clone().try_acquire_many_owned(kib);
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
    let first = frames.message().await?;
    let first =
        first.ok_or_else(|| write_status(WriteError::Invalid("a write between nodes has no frames".to_owned())))?;
    let bytes = first.head.as_ref().map_or(0, |head| head.payload_length);
    let permit = budget.reserve(bytes).map_err(write_status)?;
    let mut assembler = write_frames::WriteAssembler::begin(first).map_err(write_status)?;
    while let Some(frame) = frames.message().await? {
        assembler.add(&frame).map_err(write_status)?;
    }
    let (write, hint) = assembler.finish().map_err(write_status)?;
    Ok(ReceivedWrite { write, hint, permit })
}

pub(super) fn write_status(error: WriteError) -> Status {
    status::from_write_error(&error)
}
