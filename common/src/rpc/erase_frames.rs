//! The calls of an [`Eraser`] over the network, on both sides. Lists and reports may be larger than a message: what is said is cut
//! into frames, in both directions.

use super::proto::EraseFrame;
use super::{MAX_PIECE, RemoteNode, status};
use crate::cluster::{Eraser, ErasureId, ErasureOrder, ErasureReport};
use crate::contract::WriteError;
use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use tonic::{Status, Streaming};

/// The longest text of a list.
pub const MAX_LIST: usize = 512 << 20;

#[derive(Serialize, Deserialize)]
enum EraseCall {
    Report,
    /// The data is the list
    KeepList(ErasureId),
    List(ErasureId),
    Order(Box<ErasureOrder>),
    Withdraw(ErasureId),
}

/// At least one; the first has the call.
fn frames(call: Bytes, data: &Bytes) -> Vec<EraseFrame> {
    let head = EraseFrame {
        call,
        length: data.len() as u64,
        data: Bytes::new(),
    };
    let pieces = data.chunks(MAX_PIECE).map(|piece| EraseFrame {
        data: data.slice_ref(piece),
        ..EraseFrame::default()
    });
    std::iter::once(head).chain(pieces).collect()
}

/// Reads [`frames`]: the call and the data.
async fn joined(mut frames: Streaming<EraseFrame>) -> Result<(Bytes, Bytes), Status> {
    let broken = || Status::data_loss("an erasure message does not have its declared length");
    let head = frames.message().await?.ok_or_else(broken)?;
    let length = usize::try_from(head.length).ok().filter(|length| *length <= MAX_LIST);
    let (length, mut data) = (length.ok_or_else(broken)?, BytesMut::new());
    while let Some(frame) = frames.message().await? {
        if data.len() + frame.data.len() > length {
            return Err(broken());
        }
        data.extend_from_slice(&frame.data);
    }
    match data.len() == length {
        true => Ok((head.call, data.freeze())),
        false => Err(broken()),
    }
}

fn unreadable(error: serde_json::Error) -> WriteError {
    WriteError::Unavailable(format!("cannot decode an erasure message: {error}"))
}

/// Has a node answer a call.
///
/// # Errors
/// Those of the node, and where it is no call.
pub async fn answer(node: &dyn Eraser, asked: Streaming<EraseFrame>) -> Result<Vec<EraseFrame>, Status> {
    let (call, data) = joined(asked).await?;
    let answer = carry_out(node, &call, data).await;
    Ok(frames(Bytes::new(), &answer.map_err(|error| status::of_write(&error))?))
}

async fn carry_out(node: &dyn Eraser, call: &[u8], data: Bytes) -> Result<Bytes, WriteError> {
    match serde_json::from_slice(call).map_err(unreadable)? {
        EraseCall::Report => return Ok(serde_json::to_vec(&node.report().await?).map_err(unreadable)?.into()),
        EraseCall::List(id) => return node.list(id).await,
        EraseCall::KeepList(id) => node.keep_list(id, data).await?,
        EraseCall::Order(order) => node.order(*order).await?,
        EraseCall::Withdraw(id) => node.withdraw(id).await?,
    }
    Ok(Bytes::new())
}

async fn ask(node: &RemoteNode, call: &EraseCall, data: &Bytes) -> Result<Bytes, WriteError> {
    let call = serde_json::to_vec(call).map_err(unreadable)?;
    let answer = async { joined(node.erase(frames(call.into(), data)).await?).await };
    match answer.await {
        Ok((_, data)) => Ok(data),
        Err(status) if status.code() == tonic::Code::Unimplemented => Err(WriteError::Invalid(format!(
            "the storage node at {} runs a release that does not support erasure: upgrade it",
            node.addr()
        ))),
        Err(status) => Err(status::to_write(&status)),
    }
}

#[async_trait]
impl Eraser for RemoteNode {
    async fn report(&self) -> Result<ErasureReport, WriteError> {
        serde_json::from_slice(&ask(self, &EraseCall::Report, &Bytes::new()).await?).map_err(unreadable)
    }

    async fn keep_list(&self, id: ErasureId, list: Bytes) -> Result<(), WriteError> {
        ask(self, &EraseCall::KeepList(id), &list).await.map(drop)
    }

    async fn list(&self, id: ErasureId) -> Result<Bytes, WriteError> {
        ask(self, &EraseCall::List(id), &Bytes::new()).await
    }

    async fn order(&self, order: ErasureOrder) -> Result<(), WriteError> {
        ask(self, &EraseCall::Order(order.into()), &Bytes::new())
            .await
            .map(drop)
    }

    async fn withdraw(&self, id: ErasureId) -> Result<(), WriteError> {
        ask(self, &EraseCall::Withdraw(id), &Bytes::new()).await.map(drop)
    }
}
