//! The write stream: one call that carries the writes of all tenants to a storage node, in compressed
//! batches. Each write has its own outcome.
//!
//! The stream only saves work. Either side may end it at any time, and a write that is left without an outcome is sent
//! again in a call of its own, which also reports why the node cannot be reached. That is safe because writes are
//! idempotent.

mod client;
mod codec;
mod resources;

pub(super) use client::WriteStreamClient;
pub use codec::{BatchDecoder, CompressionWindow, MAX_WRITES_PER_BATCH};

use super::proto::{WriteFailure, WriteOutcomes};
use super::status;
use bytes::Bytes;
use common_plan::contract::WriteError;
use std::time::Duration;
use tonic::{Code, Status};

/// How long a sender uses one stream. Then both sides release its contexts. It is below the default of
/// `--http.readTimeout`, which limits the duration of a request body.
pub const STREAM_LIFETIME: Duration = Duration::from_secs(30);

/// The id of a write within its stream, and its result.
pub type WriteOutcome = (u64, Result<(), WriteError>);

/// Encodes outcomes as one message.
pub fn outcomes_to_proto(outcomes: Vec<WriteOutcome>) -> WriteOutcomes {
    let mut message = WriteOutcomes::default();
    for (id, result) in outcomes {
        match result {
            Ok(()) => message.stored.push(id),
            Err(error) => message.failed.push(WriteFailure {
                id,
                detail: Bytes::copy_from_slice(status::from_write_error(&error).details()),
            }),
        }
    }
    message
}

fn outcomes_from_proto(message: WriteOutcomes) -> Vec<WriteOutcome> {
    let mut outcomes: Vec<WriteOutcome> = message.stored.into_iter().map(|id| (id, Ok(()))).collect();
    for failure in message.failed {
        let status = Status::with_details(Code::Unknown, "", failure.detail);
        outcomes.push((failure.id, Err(status::to_write_error(&status))));
    }
    outcomes
}

fn invalid(reason: impl std::fmt::Display) -> Status {
    Status::invalid_argument(format!("invalid write stream: {reason}"))
}
