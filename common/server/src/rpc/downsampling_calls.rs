//! The client and server sides of the [`DownsamplingAdmin`] RPCs. Reports and admin requests are separate calls,
//! because only admin requests need credentials.

use super::proto::KeepMessage;
use super::{StorageNodeClient, status};
use common_cluster::{DownsamplingAdmin, DownsamplingReport, DownsamplingRequest};
use common_macros::boxed_async;
use common_plan::contract::WriteError;
use serde::Serialize;
use std::sync::Arc;
use tonic::Status;

fn decode_error(error: serde_json::Error) -> WriteError {
    WriteError::Unavailable(format!("cannot decode a retention rules message: {error}"))
}

fn encode_message(value: &impl Serialize) -> Result<KeepMessage, WriteError> {
    let json = serde_json::to_vec(value).map_err(decode_error)?.into();
    Ok(KeepMessage { json })
}

fn unsupported_error() -> Status {
    Status::unimplemented("this node's storage engine does not support downsampling")
}

/// Handles a request for the node's downsampling report.
///
/// # Errors
/// Returns the node's error.
pub async fn handle_report(node: Option<Arc<dyn DownsamplingAdmin>>) -> Result<KeepMessage, Status> {
    let report = node.ok_or_else(unsupported_error)?.report().await;
    let response = report.and_then(|report| encode_message(&report));
    response.map_err(|error| status::from_write_error(&error))
}

/// Handles an admin request for downsampling.
///
/// # Errors
/// Returns the node's error, or an error if the request is malformed.
pub async fn handle_request(
    node: Option<Arc<dyn DownsamplingAdmin>>,
    request: KeepMessage,
) -> Result<KeepMessage, Status> {
    let request =
        serde_json::from_slice(&request.json).map_err(|error| status::from_write_error(&decode_error(error)))?;
    let result = node.ok_or_else(unsupported_error)?.submit(request).await;
    result.map_err(|error| status::from_write_error(&error))?;
    Ok(KeepMessage::default())
}

#[boxed_async]
impl DownsamplingAdmin for StorageNodeClient {
    async fn report(&self) -> Result<DownsamplingReport, WriteError> {
        let response = self
            .fetch_downsampling_report()
            .await
            .map_err(|status| status::to_write_error(&status))?;
        serde_json::from_slice(&response.json).map_err(decode_error)
    }

    async fn submit(&self, order: DownsamplingRequest) -> Result<(), WriteError> {
        let response = self.send_downsampling_request(encode_message(&order)?).await;
        response.map(drop).map_err(|status| status::to_write_error(&status))
    }
}
