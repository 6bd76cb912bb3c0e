//! Graphs with more links than are followed. Which links are calls is a case of the contract suite, which every kind of store has to pass.

use super::*;
use common::contract::{BatchWrite, SpanSink as _};
use common::ids::{RequestId, SpanId, TenantId, TraceId};
use common::memory::MemoryStore;
use common::otlp::encode::protobuf;
use common::query::graph::ServiceEdge;
use common::span::{Link, Resource, SERVICE_NAME, SpanKind};
use common::value::Attribute;
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_128;

/// A message from `shop` to a service, each side in a trace of its own.
fn message(to: &str, number: u64) -> [Span; 2] {
    let span = |service: &str, kind| Span {
        trace_id: TraceId(xxh3_128(format!("{service} {to} {number}").as_bytes()).to_be_bytes()),
        span_id: SpanId((number + 1).to_be_bytes()),
        kind,
        resource: Arc::new(Resource {
            attributes: vec![Attribute::new(SERVICE_NAME, service)],
            ..Resource::default()
        }),
        ..Span::default()
    };
    let (producer, mut consumer) = (span("shop", SpanKind::PRODUCER), span(to, SpanKind::CONSUMER));
    consumer.links.push(Link {
        trace_id: producer.trace_id,
        span_id: producer.span_id,
        ..Link::default()
    });
    [producer, consumer]
}

/// The numbers of calls to a service with 20,000 messages and to one with three.
async fn calls(most_links: u64, context: QueryContext) -> Result<Vec<u64>, QueryError> {
    let frequent = (0..20_000).flat_map(|number| message("mailer", number));
    let spans: Vec<Span> = frequent
        .chain((0..3).flat_map(|number| message("refunds", number)))
        .collect();
    let (store, tenant, otlp) = (MemoryStore::new(), TenantId::default(), protobuf(&spans));
    let write = BatchWrite {
        tenant,
        request_id: RequestId::of(tenant, &otlp),
        otlp: otlp.into(),
    };
    store.write(write).await.unwrap();
    let plan = Plan {
        shape: Shape::ServiceGraph(GraphQuery::summary()),
        ..Plan::traces_by_id(tenant, Vec::new())
    };
    let source = WithMessages::new(Arc::new(store), most_links);
    let Answer::Groups { groups, .. } = collect(&source, plan, context).await? else {
        panic!("no graph")
    };
    Ok(ServiceEdge::all(&groups).iter().map(|edge| edge.calls).collect())
}

#[tokio::test]
async fn links_are_followed_up_to_the_limit_and_estimated_beyond_it() {
    let context = QueryContext::unlimited();
    assert_eq!(calls(20_003, context.clone()).await.unwrap(), [20_000, 3]);
    assert_eq!((context.memory_used(), context.is_estimated()), (0, false));
    let small = || QueryContext::new(Duration::from_secs(600), 1 << 20);
    let refused = calls(20_003, small()).await;
    assert!(matches!(refused, Err(QueryError::OverBudget { .. })), "{refused:?}");
    // One of 32 is followed: 625 of them, give or take 25.
    let context = small();
    let estimated = calls(1_000, context.clone()).await.unwrap();
    assert!(context.is_estimated());
    assert!(
        estimated[0].abs_diff(20_000) < 4 * 25 * 32 && estimated[1] == 3,
        "{estimated:?}"
    );
}
