//! Runs the contract suite on a union in which nearly every trace with several spans crosses.

use super::fixture::{MemberStore, federate, request};
use common_macros::boxed_async;
use common_model::otlp::decode;
use common_model::span::Span;
use common_plan::contract::{
    BatchWrite, QueryContext, QueryError, QueryResultStream, SpanSink, SpanSource, WriteError,
};
use common_plan::query::QueryPlan;
use std::sync::Arc;
use tests::contract_suite::{self, StoreUnderTest};
use vtselect_runner::query::federation::{Federation, UnionSource};

struct ScatteredStore {
    members: [MemberStore; 2],
    federation: Arc<Federation>,
}

/// All records of a span go to the same member, which deduplicates them.
fn is_in_first_member(span: &Span) -> bool {
    (span.trace_id.0[15] ^ span.span_id.0[7]).is_multiple_of(2)
}

#[boxed_async]
impl SpanSink for ScatteredStore {
    async fn write(&self, batch: BatchWrite) -> Result<(), WriteError> {
        let spans = decode::spans(&batch.otlp).map_err(|error| WriteError::Invalid(error.to_string()))?;
        let (first, second): (Vec<Span>, Vec<Span>) = spans.into_iter().partition(is_in_first_member);
        self.members[0].write(batch.tenant, &first).await;
        self.members[1].write(batch.tenant, &second).await;
        Ok(())
    }
}

#[boxed_async]
impl SpanSource for ScatteredStore {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        let source = UnionSource::new(self.federation.clone(), plan.tenant, &request(&[]));
        source.query(plan, context).await
    }
}

async fn store() -> StoreUnderTest {
    let members = [MemberStore::in_memory(), MemberStore::in_memory()];
    let store = Arc::new(ScatteredStore {
        federation: federate(vec![members[0].member("eu"), members[1].member("us")]),
        members,
    });
    StoreUnderTest::new(store.clone(), store)
}

#[tokio::test]
async fn a_union_keeps_the_contract() {
    contract_suite::run(store).await;
}
