//! Tests service graphs with more links than the limit. Which links count as calls is tested by the contract suite,
//! which every store implementation must pass.

use super::*;
use common_memory_store::MemoryStore;
use common_model::ids::{RequestId, SpanId, TenantId, TraceId};
use common_model::otlp::encode::protobuf;
use common_model::span::sampling::SamplingRules;
use common_model::span::{Resource, SERVICE_NAME, SpanKind, SpanLink};
use common_model::value::Attribute;
use common_plan::contract::{BatchWrite, Estimate, PlanOptions, SpanSink as _};
use common_plan::query::graph::{ENVIRONMENT_KEYS, ServiceEdge};
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_128;

/// Returns the spans of a message from `shop` to the service `to`, each in its own trace.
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
    let producer = span("shop", SpanKind::PRODUCER);
    let mut consumer = span(to, SpanKind::CONSUMER);
    consumer.links.push(SpanLink {
        trace_id: producer.trace_id,
        span_id: producer.span_id,
        ..SpanLink::default()
    });
    [producer, consumer]
}

async fn store_with(spans: &[Span]) -> MemoryStore {
    let store = MemoryStore::new();
    let tenant = TenantId::default();
    let otlp = protobuf(spans);
    let write = BatchWrite {
        tenant,
        request_id: RequestId::from_body(tenant, &otlp),
        otlp: otlp.into(),
    };
    store.write(write).await.unwrap();
    store
}

/// Returns the call counts of a service with 20,000 messages and of one with three.
async fn call_counts(max_links: u64, context: QueryContext) -> Result<Vec<u64>, QueryError> {
    let frequent = (0..20_000).flat_map(|number| message("mailer", number));
    let spans: Vec<Span> = frequent
        .chain((0..3).flat_map(|number| message("refunds", number)))
        .collect();
    let store = store_with(&spans).await;
    let plan = QueryPlan {
        shape: QueryShape::ServiceGraph(ServiceGraphQuery::summary()),
        ..QueryPlan::traces_by_id(TenantId::default(), Vec::new())
    };
    let source = MessageLinkSource::new(Arc::new(store), max_links);
    let QueryResult::Groups { groups, .. } = collect(&source, plan, context).await? else {
        panic!("no graph")
    };
    Ok(ServiceEdge::all(&groups).iter().map(|edge| edge.calls).collect())
}

#[tokio::test]
async fn links_are_followed_up_to_the_limit_and_estimated_beyond_it() {
    let context = QueryContext::unlimited();
    assert_eq!(call_counts(20_003, context.clone()).await.unwrap(), [20_000, 3]);
    assert_eq!(
        (
            context.memory_used(),
            context.caveats().has_estimate(Estimate::SampledLinks)
        ),
        (0, false)
    );
    for (max_links, memory_bytes) in [(1_000, usize::MAX), (20_003, 1 << 20)] {
        let context = QueryContext::new(Duration::from_secs(600), memory_bytes);
        assert_eq!(call_counts(max_links, context.clone()).await.unwrap(), [20_000, 3]);
        assert!(context.caveats().has_estimate(Estimate::SampledLinks));
    }
}

#[tokio::test]
async fn only_the_selected_environment_leaves_caveats_about_sampling() {
    let server = |trace: u8, number: u8, environment: &str, trace_state: &str| Span {
        // The randomness of these ids is above every threshold.
        trace_id: TraceId((u128::MAX - u128::from(trace)).to_be_bytes()),
        span_id: SpanId([number; 8]),
        parent_span_id: (number > 1).then(|| SpanId([number - 1; 8])),
        kind: SpanKind::SERVER,
        trace_state: trace_state.into(),
        resource: Arc::new(Resource {
            attributes: vec![
                Attribute::new(SERVICE_NAME, ["shop", "cart"][usize::from(number - 1)]),
                Attribute::new(ENVIRONMENT_KEYS[0], environment),
            ],
            ..Resource::default()
        }),
        ..Span::default()
    };
    let spans = [
        server(1, 1, "prod", ""),
        server(1, 2, "prod", ""),
        server(2, 1, "test", "ot=th:c"),
        server(3, 1, "eu", "ot=th:c"),
        server(3, 2, "eu", ""),
    ];
    let source = MessageLinkSource::new(Arc::new(store_with(&spans).await), 0);
    // Whether the result is an estimate, and whether it has the warning that only roots record a rate.
    for (environment, expected) in [("prod", (false, false)), ("test", (true, false)), ("eu", (true, true))] {
        let plan = QueryPlan {
            tenant: TenantId::default(),
            range: TimeRange::ALL,
            filter: SpanFilter::text_equals(Column::resource(ENVIRONMENT_KEYS[0]), environment),
            shape: QueryShape::ServiceGraph(ServiceGraphQuery::summary()),
        };
        let context = QueryContext::unlimited().with_options(PlanOptions {
            sampling: Some(SamplingRules::default()),
            ..PlanOptions::default()
        });
        collect(&source, plan, context.clone()).await.unwrap();
        let caveats = context.caveats();
        let has_warning = caveats.sampling_signs().warning().is_some();
        assert_eq!((caveats.has_estimate(Estimate::Sampled), has_warning), expected);
    }
}

#[test]
fn a_sample_with_few_spans_is_widened_once() {
    let mut sample = LinkSample::new([("batches".to_owned(), 1_000_000)].into(), 200_000, LINKS_PER_ESTIMATE);
    let narrow = sample.filter();
    assert!(sample.widen() && sample.filter() != narrow);
    assert!(!sample.widen());
}
