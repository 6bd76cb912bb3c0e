//! The client and server sides of the [`ErasureAdmin`] RPCs. Erasure lists and reports can exceed the message size
//! limit, so requests and responses are split into frames.

use super::proto::EraseFrame;
use super::{MAX_FRAME_PAYLOAD_BYTES, StorageNodeClient, status};
use bytes::{Bytes, BytesMut};
use common_cluster::{ErasureAdmin, ErasureBackupReport, ErasureId, ErasureRecord, ErasureReport, ErasureRequest};
use common_macros::boxed_async;
use common_plan::contract::WriteError;
use serde::{Deserialize, Serialize};
use tonic::{Status, Streaming};

/// Maximum size of an encoded erasure list.
pub const MAX_ERASURE_LIST_BYTES: usize = 512 << 20;

/// The method and arguments of an erasure RPC, encoded as JSON in the first frame.
#[derive(Serialize, Deserialize)]
enum EraseCall {
    Report,
    /// Stores an erasure list, which is sent as the call's data.
    KeepList(ErasureId),
    List(ErasureId),
    Order(Box<ErasureRequest>),
    Withdraw(ErasureId),
    Revoke(ErasureId),
    ReportBackups(Option<Box<ErasureRecord>>),
}

/// Splits a call and its data into frames. There is always a first frame, which contains the call.
fn frames(call: Bytes, data: &Bytes) -> Vec<EraseFrame> {
    let head = EraseFrame {
        call,
        length: data.len() as u64,
        data: Bytes::new(),
    };
    let pieces = data.chunks(MAX_FRAME_PAYLOAD_BYTES).map(|piece| EraseFrame {
        data: data.slice_ref(piece),
        ..EraseFrame::default()
    });
    std::iter::once(head).chain(pieces).collect()
}

/// Reassembles the call and the data from [`frames`].
async fn join_frames(mut frames: Streaming<EraseFrame>) -> Result<(Bytes, Bytes), Status> {
    let length_error = || Status::data_loss("an erasure message does not have its declared length");
    let head = frames.message().await?.ok_or_else(length_error)?;
    let length = usize::try_from(head.length)
        .ok()
        .filter(|length| *length <= MAX_ERASURE_LIST_BYTES);
    let length = length.ok_or_else(length_error)?;
    let mut data = BytesMut::new();
    while let Some(frame) = frames.message().await? {
        if data.len() + frame.data.len() > length {
            return Err(length_error());
        }
        data.extend_from_slice(&frame.data);
    }
    if data.len() == length {
        Ok((head.call, data.freeze()))
    } else {
        Err(length_error())
    }
}

fn decode_error(error: serde_json::Error) -> WriteError {
    WriteError::Unavailable(format!("cannot decode an erasure message: {error}"))
}

/// Handles a call on the server.
///
/// # Errors
/// Returns the node's error, or an error if the request is malformed.
pub async fn handle_request(
    node: &dyn ErasureAdmin,
    request: Streaming<EraseFrame>,
) -> Result<Vec<EraseFrame>, Status> {
    let (call, data) = join_frames(request).await?;
    let response = dispatch(node, &call, data).await;
    Ok(frames(
        Bytes::new(),
        &response.map_err(|error| status::from_write_error(&error))?,
    ))
}

async fn dispatch(node: &dyn ErasureAdmin, call: &[u8], data: Bytes) -> Result<Bytes, WriteError> {
    match serde_json::from_slice(call).map_err(decode_error)? {
        EraseCall::Report => return Ok(serde_json::to_vec(&node.report().await?).map_err(decode_error)?.into()),
        EraseCall::List(id) => return node.list(id).await,
        EraseCall::KeepList(id) => node.store_list(id, data).await?,
        EraseCall::Order(order) => node.submit(*order).await?,
        EraseCall::Withdraw(id) => node.withdraw(id).await?,
        EraseCall::Revoke(id) => node.revoke(id).await?,
        EraseCall::ReportBackups(erasure) => {
            let report = node.report_backups(erasure.map(|erasure| *erasure)).await?;
            return Ok(serde_json::to_vec(&report).map_err(decode_error)?.into());
        }
    }
    Ok(Bytes::new())
}

async fn send_call(node: &StorageNodeClient, call: &EraseCall, data: &Bytes) -> Result<Bytes, WriteError> {
    let call = serde_json::to_vec(call).map_err(decode_error)?;
    let response = async { join_frames(node.erase(frames(call.into(), data)).await?).await };
    let (_, data) = response.await.map_err(|status| status::to_write_error(&status))?;
    Ok(data)
}

#[boxed_async]
impl ErasureAdmin for StorageNodeClient {
    async fn report(&self) -> Result<ErasureReport, WriteError> {
        serde_json::from_slice(&send_call(self, &EraseCall::Report, &Bytes::new()).await?).map_err(decode_error)
    }

    async fn store_list(&self, id: ErasureId, list: Bytes) -> Result<(), WriteError> {
        send_call(self, &EraseCall::KeepList(id), &list).await.map(drop)
    }

    async fn list(&self, id: ErasureId) -> Result<Bytes, WriteError> {
        send_call(self, &EraseCall::List(id), &Bytes::new()).await
    }

    async fn submit(&self, order: ErasureRequest) -> Result<(), WriteError> {
        send_call(self, &EraseCall::Order(order.into()), &Bytes::new())
            .await
            .map(drop)
    }

    async fn withdraw(&self, id: ErasureId) -> Result<(), WriteError> {
        send_call(self, &EraseCall::Withdraw(id), &Bytes::new()).await.map(drop)
    }

    async fn revoke(&self, id: ErasureId) -> Result<(), WriteError> {
        send_call(self, &EraseCall::Revoke(id), &Bytes::new()).await.map(drop)
    }

    async fn report_backups(&self, erasure: Option<ErasureRecord>) -> Result<ErasureBackupReport, WriteError> {
        let call = EraseCall::ReportBackups(erasure.map(Box::new));
        serde_json::from_slice(&send_call(self, &call, &Bytes::new()).await?).map_err(decode_error)
    }
}
