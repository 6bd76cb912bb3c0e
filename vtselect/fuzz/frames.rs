//! Invariants of the messages of federation that must hold for arbitrary input. Shared by the fuzz target and by the
//! test that runs its corpus. Both include federation's private `protocol` module next to this one.

use super::protocol::{PlanFrame, PlanRequest};
use bytes::BytesMut;
use common_model::otlp::ResourceCache;
use common_plan::contract::{QueryContext, QueryMemoryPool};
use common_plan::wire::WireSchema;
use common_server::rpc::messages::query_from_proto;
use common_server::rpc::result_frames::{ReceivedResultItem, ResultAssembler};
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

const MEMORY_LIMIT_BYTES: usize = 16 << 20;

pub(crate) struct FrameChecker {
    memory: Arc<QueryMemoryPool>,
    resources: Arc<ResourceCache>,
    runtime: Runtime,
}

impl FrameChecker {
    pub(crate) fn new() -> Self {
        let memory = QueryMemoryPool::new(MEMORY_LIMIT_BYTES, MEMORY_LIMIT_BYTES, 1, "fuzz", None);
        Self {
            memory: Arc::new(memory),
            resources: Arc::default(),
            runtime: Builder::new_current_thread().enable_time().build().unwrap(),
        }
    }

    /// Checks the input as a request, as a response, and as a single frame. Returns whether it is any of them.
    pub(crate) fn check(&self, data: &[u8]) -> bool {
        // With a computed prefix, a mutation can change the length of the frame.
        let length = u32::try_from(data.len()).unwrap().to_be_bytes();
        let framed = [length.as_slice(), data].concat();
        self.runtime.block_on(async {
            let is_request = self.read_request(data);
            let is_response = self.read_response(data).await;
            let is_frame = self.read_response(&framed).await;
            is_request || is_response || is_frame
        })
    }

    fn read_request(&self, data: &[u8]) -> bool {
        let request = PlanRequest::decode(data).unwrap_or_default();
        request
            .query
            .is_some_and(|query| query_from_proto(&query, &self.memory).is_ok())
    }

    /// Returns whether the frames are valid up to an end or an error.
    async fn read_response(&self, data: &[u8]) -> bool {
        let context = QueryContext::new(Duration::from_secs(3_600), MEMORY_LIMIT_BYTES);
        let mut assembler = ResultAssembler::new(context, self.resources.clone(), WireSchema::V5);
        let mut buffer = BytesMut::from(data);
        while let Ok(Some(frame)) = PlanFrame::take_from(&mut buffer) {
            if frame.to_error().is_some() {
                return true;
            }
            let Some(result) = frame.result else { continue };
            let is_valid = match assembler.add(result) {
                Ok(Some(ReceivedResultItem::End { .. })) => return true,
                Ok(Some(ReceivedResultItem::Part(part))) => part.decode().await.is_ok(),
                Ok(None) => true,
                Err(_) => false,
            };
            if !is_valid {
                break;
            }
        }
        false
    }
}
