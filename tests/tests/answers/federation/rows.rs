//! Tests results with more rows than a union buffers.

use super::comparison::row_spans;
use super::fixture::{
    EndpointFault, MemberStore, TENANT, client_span, federate, union_of, wait_until_memory_is_released,
};
use super::plans::{plan, rows};
use crate::open_engine;
use common_model::ids::TenantId;
use common_model::span::Span;
use common_model::value::Attribute;
use common_plan::contract::{PlanOptions, QueryContext, QueryError, SpanSource as _, collect};
use futures::StreamExt as _;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tests::process::TEST_TIMEOUT;
use vtselect_runner::query::federation::{LOCAL_MEMBER, Member};

const SPANS_PER_TENANT: usize = 512;

/// Returns 2 MiB of spans, which differ from those of other tenants.
fn large_spans(tenant: TenantId) -> Vec<Span> {
    let span = |trace: u64| Span {
        attributes: vec![Attribute::new("payload", format!("{trace:08}").repeat(512).as_str())],
        ..client_span(trace)
    };
    let first = tenant.0 * SPANS_PER_TENANT as u64;
    (first..).take(SPANS_PER_TENANT).map(span).collect()
}

fn partial_context() -> QueryContext {
    QueryContext::unlimited().with_options(PlanOptions {
        partial_allowed: true,
        ..PlanOptions::default()
    })
}

#[tokio::test]
async fn more_tenants_than_query_threads_stream_from_one_engine() {
    let directory = tempfile::tempdir().unwrap();
    let engine = open_engine(directory.path(), &[]);
    let store = MemberStore::new(engine.clone());
    let tenants = [TENANT, TenantId(2), TenantId(3), TenantId(4)];
    for tenant in tenants {
        engine.force_flush().await.unwrap();
        store.write(tenant, &large_spans(tenant)).await;
    }
    // Only the responses of remote members have a buffer each.
    for name in [LOCAL_MEMBER, "eu"] {
        let source = union_of(&federate(vec![store.member(name)]), &tenants[1..]);
        let context = QueryContext::new(TEST_TIMEOUT, usize::MAX);
        let mut abandoned = source.query(plan(rows(None)), context.clone()).await.unwrap();
        abandoned.next().await.unwrap().unwrap();
        drop(abandoned);

        let result = collect(&source, plan(rows(None)), context.clone()).await.unwrap();
        let spans = row_spans(&result);
        assert_eq!(spans.len(), tenants.len() * SPANS_PER_TENANT);
        assert_eq!(
            BTreeSet::from_iter(spans.iter().map(|span| span.trace_id)).len(),
            spans.len()
        );
        wait_until_memory_is_released(&context).await;
    }
}

#[tokio::test]
async fn a_mirror_does_not_repeat_rows_that_were_forwarded() {
    let store = MemberStore::with_spans(&large_spans(TENANT)).await;
    let failing = store.endpoint();
    *failing.fault.lock() = Some((EndpointFault::Truncation(1), 0));
    let federation = federate(vec![Member::new(
        "eu",
        vec![Arc::new(failing), Arc::new(store.endpoint())],
    )]);

    let outcome = collect(&union_of(&federation, &[]), plan(rows(None)), QueryContext::unlimited()).await;
    assert!(matches!(outcome, Err(QueryError::Unavailable(_))));

    let context = partial_context();
    let result = collect(&union_of(&federation, &[]), plan(rows(None)), context.clone()).await;
    assert_eq!(row_spans(&result.unwrap()).len(), SPANS_PER_TENANT);
    assert!(context.is_partial());
}

/// The consumer sends its response headers with the first rows.
#[tokio::test(start_paused = true)]
async fn a_distant_member_that_is_down_is_reported_before_the_first_rows() {
    let near = MemberStore::with_spans(&large_spans(TENANT)).await;
    let mut distant = MemberStore::in_memory().endpoint();
    distant.latency = Duration::from_millis(100);
    *distant.fault.lock() = Some((EndpointFault::Rejection, 0));
    let source = union_of(&federate(vec![near.member("eu"), distant.into_member("us")]), &[]);
    let context = partial_context();
    let mut parts = source.query(plan(rows(None)), context.clone()).await.unwrap();
    parts.next().await.unwrap().unwrap();
    assert!(context.is_partial());
}
