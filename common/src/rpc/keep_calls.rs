//! The calls of a [`Keeper`] over the network, on both sides. Reports and orders are two calls, as only orders need credentials.

use super::proto::KeepMessage;
use super::{RemoteNode, status};
use crate::cluster::{KeepOrder, KeepReport, Keeper};
use crate::contract::WriteError;
use async_trait::async_trait;
use serde::Serialize;
use std::sync::Arc;
use tonic::Status;

fn unreadable(error: serde_json::Error) -> WriteError {
    WriteError::Unavailable(format!("cannot decode a retention rules message: {error}"))
}

fn message(of: &impl Serialize) -> Result<KeepMessage, WriteError> {
    let json = serde_json::to_vec(of).map_err(unreadable)?.into();
    Ok(KeepMessage { json })
}

fn unable() -> Status {
    Status::unimplemented("this node's storage engine does not support downsampling")
}

/// Has a node report.
///
/// # Errors
/// Those of the node.
pub async fn report(node: Option<Arc<dyn Keeper>>) -> Result<KeepMessage, Status> {
    let report = node.ok_or_else(unable)?.report().await;
    let answer = report.and_then(|report| message(&report));
    answer.map_err(|error| status::of_write(&error))
}

/// Has a node take an order.
///
/// # Errors
/// Those of the node, and where it is no order.
pub async fn take_order(node: Option<Arc<dyn Keeper>>, order: KeepMessage) -> Result<KeepMessage, Status> {
    let order = serde_json::from_slice(&order.json).map_err(|error| status::of_write(&unreadable(error)))?;
    let taken = node.ok_or_else(unable)?.order(order).await;
    taken.map_err(|error| status::of_write(&error))?;
    Ok(KeepMessage::default())
}

fn failed(node: &RemoteNode, why: &Status) -> WriteError {
    match why.code() {
        tonic::Code::Unimplemented => WriteError::Invalid(format!(
            "the storage node at {} runs a release that does not support retention rules: upgrade it",
            node.addr()
        )),
        _ => status::to_write(why),
    }
}

#[async_trait]
impl Keeper for RemoteNode {
    async fn report(&self) -> Result<KeepReport, WriteError> {
        let answer = self.kept().await.map_err(|why| failed(self, &why))?;
        serde_json::from_slice(&answer.json).map_err(unreadable)
    }

    async fn order(&self, order: KeepOrder) -> Result<(), WriteError> {
        let answer = self.keep(message(&order)?).await;
        answer.map(drop).map_err(|why| failed(self, &why))
    }
}
