//! The in-memory store. It holds each tenant's deduplicated spans in arrival order.

use super::evaluate::{evaluate_plan, spans_within_horizon};
use common_macros::boxed_async;
use common_model::ids::{RequestId, SpanId, TenantId, TraceId};
use common_model::otlp::decode;
use common_model::span::Span;
use common_model::span::dedup::deduplicate;
use common_plan::contract::{
    BatchWrite, QueryContext, QueryError, QueryResultStream, SpanSink, SpanSource, WriteError,
};
use common_plan::query::traces::TraceHorizon;
use common_plan::query::{QueryPlan, QueryShape};
use futures::stream::{self, StreamExt};
use parking_lot::RwLock;
use std::collections::{HashMap, HashSet};
use std::time::Duration;

/// Holds spans in memory until it is dropped. Request ids never expire.
#[derive(Debug, Default)]
pub struct MemoryStore {
    tenants: RwLock<HashMap<TenantId, MemoryStoreTenant>>,
}

#[derive(Debug, Default)]
struct MemoryStoreTenant {
    requests: HashSet<RequestId>,
    ids: HashSet<(TraceId, SpanId)>,
    spans: Vec<Span>,
}

impl MemoryStoreTenant {
    fn add(&mut self, spans: Vec<Span>) {
        self.ids.extend(spans.iter().map(|span| (span.trace_id, span.span_id)));
        self.spans.extend(spans);
        if self.ids.len() < self.spans.len() {
            self.spans = deduplicate(std::mem::take(&mut self.spans));
        }
    }
}

impl MemoryStore {
    pub fn new() -> Self {
        Self::default()
    }
}

#[boxed_async]
impl SpanSink for MemoryStore {
    async fn write(&self, batch: BatchWrite) -> Result<(), WriteError> {
        let spans = decode::spans(&batch.otlp).map_err(|e| WriteError::Invalid(e.to_string()))?;
        let mut tenants = self.tenants.write();
        let tenant = tenants.entry(batch.tenant).or_default();
        if tenant.requests.insert(batch.request_id) {
            tenant.add(spans);
        }
        Ok(())
    }
}

/// The default of `--storage.maxTraceDuration`.
const MAX_TRACE_DURATION: Duration = Duration::from_secs(86_400);

#[boxed_async]
impl SpanSource for MemoryStore {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        context.check()?;
        let tenants = self.tenants.read();
        let spans = tenants
            .get(&plan.tenant)
            .map(|tenant| tenant.spans.as_slice())
            .unwrap_or_default();
        let result = match plan.shape {
            QueryShape::Summaries(_) | QueryShape::SpanGroups(_) if !context.is_for_erasure() => {
                let horizon = TraceHorizon::new(plan.range, MAX_TRACE_DURATION);
                evaluate_plan(&plan, &spans_within_horizon(spans, horizon), &context)?
            }
            _ => evaluate_plan(&plan, spans, &context)?,
        };
        Ok(stream::once(async move { Ok(result) }).boxed())
    }
}
