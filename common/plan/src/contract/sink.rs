//! The write interface between roles.

use super::WriteError;
use bytes::Bytes;
use common_macros::boxed_async;
use common_model::ids::{RequestId, TenantId};

/// One validated client request to be stored.
#[derive(Clone, Debug)]
pub struct BatchWrite {
    pub tenant: TenantId,
    /// A request whose id was accepted within the last hour is acknowledged again, but not stored again.
    pub request_id: RequestId,
    /// An OTLP `ExportTraceServiceRequest` (or the equivalent `TracesData`) in protobuf. The writer has validated it:
    /// every span is well formed, has valid ids and is within the accepted time window.
    pub otlp: Bytes,
}

/// Accepts spans. Once a write returns `Ok`, its spans survive a process crash and are visible to every query.
#[boxed_async]
pub trait SpanSink: Send + Sync + 'static {
    /// Writes a whole batch or nothing.
    async fn write(&self, batch: BatchWrite) -> Result<(), WriteError>;
}
