//! The services as Jaeger's binary and clients call them, over spans in memory.

use super::message::api_v2::query_service_client::QueryServiceClient as V2;
use super::message::api_v3::capabilities_client::CapabilitiesClient as CapabilitiesV3;
use super::message::api_v3::query_service_client::QueryServiceClient as V3;
use super::message::storage::capabilities_client::CapabilitiesClient;
use super::message::storage::dependency_reader_client::DependencyReaderClient;
use super::message::storage::trace_reader_client::TraceReaderClient;
use super::message::storage::{
    FindTracesRequest, GetCapabilitiesRequest, GetDependenciesRequest, GetOperationsRequest, GetServicesRequest,
    GetTraceParams, GetTracesRequest, KeyValue, Time, TraceQueryParameters, TracesData,
};
use super::message::{api_v2, api_v3, expression};
use super::*;
use crate::SelectConfig;
use crate::query::QueryRunner;
use async_trait::async_trait;
use axum::Router;
use common::contract::{AnswerStream, BatchWrite, QueryContext, QueryError, SpanSink as _, SpanSource};
use common::http::Lifecycle;
use common::ids::{RequestId, SpanId, TenantId, TraceId};
use common::memory::MemoryStore;
use common::otlp::decode;
use common::otlp::encode::protobuf;
use common::query::Plan;
use common::schedule::WorkPool;
use common::span::{Resource, Span, SpanKind, StatusCode};
use common::time::UnixNanos;
use common::value::{AttrValue, Attribute};
use futures::TryStreamExt as _;
use prost::Message as _;
use tonic::Code;
use tonic::codec::CompressionEncoding::{Gzip, Zstd};

const START: u64 = 1_700_000_000_000_000_000;

fn span(trace: u8, id: u8, parent: Option<u8>, service: &str) -> Span {
    let resource = Resource {
        attributes: vec![Attribute::new("service.name", service)],
        ..Resource::default()
    };
    Span {
        trace_id: TraceId([trace; 16]),
        span_id: SpanId([id; 8]),
        parent_span_id: parent.map(|id| SpanId([id; 8])),
        name: format!("op{id}").into(),
        kind: if id == 1 { SpanKind::SERVER } else { SpanKind::CLIENT },
        start: UnixNanos(START + u64::from(id)),
        end: UnixNanos(START + 1_000_000),
        status_code: if id == 2 { StatusCode::ERROR } else { StatusCode::UNSET },
        attributes: vec![Attribute::new("n", i64::from(id))],
        resource: resource.into(),
        ..Span::default()
    }
}

/// Two traces: one of two services, one of a single span.
async fn served() -> Router {
    let spans = [
        span(7, 1, None, "shop"),
        span(7, 2, Some(1), "mail"),
        span(8, 3, None, "mail"),
    ];
    served_with(&spans).await
}

async fn served_with(spans: &[Span]) -> Router {
    router(Arc::new(stored(spans).await)).await
}

async fn stored(spans: &[Span]) -> MemoryStore {
    let (store, tenant) = (MemoryStore::new(), TenantId::default());
    let otlp = protobuf(spans);
    let batch = BatchWrite {
        tenant,
        request_id: RequestId::of(tenant, &otlp),
        otlp: otlp.into(),
    };
    store.write(batch).await.unwrap();
    store
}

async fn router(source: Arc<dyn SpanSource>) -> Router {
    let config = SelectConfig::default();
    let runner = QueryRunner::new(&config, source, Arc::new(WorkPool::new("test", 2).unwrap()));
    let services = add_to(GrpcServices::default(), JaegerApi::new(&config, Arc::new(runner)));
    services.into_router(&Lifecycle::new()).await
}

/// Has some spans, and says that others cannot be reached.
struct Short(MemoryStore);

#[async_trait]
impl SpanSource for Short {
    async fn query(&self, plan: Plan, context: QueryContext) -> Result<AnswerStream, QueryError> {
        context.mark_partial();
        self.0.query(plan, context).await
    }
}

fn spans(messages: &[TracesData]) -> Vec<Span> {
    let spans = messages
        .iter()
        .flat_map(|message| decode::spans(&message.encode_to_vec()).unwrap());
    spans.collect()
}

fn all() -> TraceQueryParameters {
    TraceQueryParameters {
        start_time_min: Some(Time::of(START)),
        start_time_max: Some(Time::of(START + 1_000_000_000)),
        ..TraceQueryParameters::default()
    }
}

#[tokio::test]
async fn a_jaeger_binary_reads_traces() {
    let mut client = TraceReaderClient::new(served().await);
    let get = |ids: &[u8]| GetTracesRequest {
        query: ids
            .iter()
            .map(|id| GetTraceParams {
                trace_id: vec![*id; 16],
            })
            .collect(),
    };
    let answer = client.get_traces(get(&[7, 9])).await.unwrap().into_inner();
    let answer: Vec<TracesData> = answer.try_collect().await.unwrap();
    assert_eq!((answer.len(), spans(&answer).len()), (1, 2));
    // Nothing is no error: Jaeger would take the storage for broken.
    let answer = client.get_traces(get(&[9])).await.unwrap().into_inner();
    assert_eq!(answer.try_collect::<Vec<_>>().await.unwrap(), []);

    let services = client
        .get_services(GetServicesRequest {})
        .await
        .unwrap()
        .into_inner()
        .services;
    assert_eq!(services, ["mail", "shop"]);
    let operations = GetOperationsRequest {
        service: "mail".into(),
        span_kind: "client".into(),
    };
    let operations = client.get_operations(operations).await.unwrap().into_inner().operations;
    let names: Vec<_> = operations.iter().map(|of| (&*of.name, &*of.span_kind)).collect();
    assert_eq!(names, [("op2", "client"), ("op3", "client")]);
}

#[tokio::test]
async fn a_jaeger_binary_searches() {
    let mut client = TraceReaderClient::new(served().await);
    let search = |service: &str| {
        let query = TraceQueryParameters {
            service_name: service.into(),
            ..all()
        };
        FindTracesRequest { query: Some(query) }
    };
    let found = client.find_traces(search("shop")).await.unwrap().into_inner();
    let found: Vec<TracesData> = found.try_collect().await.unwrap();
    assert_eq!(spans(&found).len(), 2);
    let ids = client
        .find_trace_i_ds(search("mail"))
        .await
        .unwrap()
        .into_inner()
        .trace_ids;
    let ids: Vec<u8> = ids.iter().map(|of| of.trace_id[0]).collect();
    assert_eq!(ids, [8, 7]);
    let summaries = client.find_trace_summaries(search("shop")).await.unwrap().into_inner();
    let summaries: Vec<_> = summaries.try_collect().await.unwrap();
    let summary = &summaries[0].summaries[0];
    assert_eq!(
        (&*summary.root_service_name, &*summary.root_operation_name),
        ("shop", "op1")
    );
    assert_eq!(
        (summary.span_count, summary.error_span_count, summary.services.len()),
        (2, 1, 2)
    );
    let nothing = client.find_trace_summaries(search("none")).await.unwrap().into_inner();
    assert_eq!(nothing.try_collect::<Vec<_>>().await.unwrap(), []);
    let json = r#"{"op":"eq","args":[{"field":{"name":"status","level":"span"}},{"scalar":{"value":"error"}}]}"#;
    let filter: expression::Call = serde_json::from_str(json).unwrap();
    for (service, found) in [("", Ok(2)), ("shop", Err(Code::InvalidArgument))] {
        let mut request = search(service);
        request.query.as_mut().unwrap().filter = Some(filter.clone());
        let answer = match client.find_traces(request).await {
            Ok(answer) => Ok(spans(&answer.into_inner().try_collect::<Vec<_>>().await.unwrap()).len()),
            Err(status) => Err(status.code()),
        };
        assert_eq!(answer, found, "{service}");
    }
}

#[tokio::test]
async fn a_jaeger_binary_learns_what_searches_can_do() {
    let mut client = CapabilitiesClient::new(served().await);
    let answer = client.get_capabilities(GetCapabilitiesRequest {}).await.unwrap();
    let search = answer.into_inner().search.unwrap();
    assert!(search.without_service_name && search.same_span_conjunction);
    let filter = search.filter.unwrap();
    // Without operators it would send no filters, and with nothing but levels refuse them.
    assert_eq!((filter.levels.len(), filter.operators.len()), (5, 13));
}

/// What the ids of traces begin with that a search finds, by message.
async fn found(router: &Router, query: TraceQueryParameters) -> Vec<u8> {
    let request = FindTracesRequest { query: Some(query) };
    let answer = TraceReaderClient::new(router.clone()).find_traces(request).await;
    let answer: Vec<TracesData> = answer.unwrap().into_inner().try_collect().await.unwrap();
    let trace = |message: &TracesData| spans(std::slice::from_ref(message))[0].trace_id.0[0];
    answer.iter().map(trace).collect()
}

#[tokio::test]
async fn searches_have_a_limit_of_traces_and_may_find_none() {
    let router = served().await;
    for (search_depth, traces) in [(1, vec![8]), (2, vec![8, 7]), (0, vec![8, 7]), (-1, vec![8, 7])] {
        let query = TraceQueryParameters { search_depth, ..all() };
        assert_eq!(found(&router, query).await, traces, "{search_depth}");
    }
    let service_name = "none".to_owned();
    let query = TraceQueryParameters { service_name, ..all() };
    assert!(found(&router, query).await.is_empty());
}

#[tokio::test]
async fn attributes_of_each_type_are_found() {
    let double = [&[33][..], &72.5f64.to_le_bytes()].concat();
    let list = AttrValue::Array(vec![AttrValue::Int(1), AttrValue::from("b")]);
    let map = AttrValue::Map(vec![Attribute::new("c", 2i64)]);
    let values: [(AttrValue, &[u8]); 7] = [
        (AttrValue::from("a"), &[10, 1, b'a']),
        (AttrValue::Bool(true), &[16, 1]),
        (AttrValue::Int(5), &[24, 5]),
        (AttrValue::Double(72.5), &double),
        (list, &[42, 9, 10, 2, 24, 1, 10, 3, 10, 1, b'b']),
        (map, &[50, 9, 10, 7, 10, 1, b'c', 18, 2, 24, 2]),
        (AttrValue::Bytes(vec![0, 255].into()), &[58, 2, 0, 255]),
    ];
    let with = |(id, (value, _)): (u8, &(AttrValue, &[u8]))| Span {
        attributes: vec![Attribute::new("of", value.clone())],
        ..span(id, id, None, "shop")
    };
    let spans: Vec<Span> = (1..).zip(&values).map(with).collect();
    let router = served_with(&spans).await;
    let search = |value: &[u8]| {
        let (key, value) = ("of".to_owned(), value.to_vec());
        TraceQueryParameters {
            attributes: vec![KeyValue { key, value }],
            ..all()
        }
    };
    for (id, (value, bytes)) in (1..).zip(&values) {
        assert_eq!(found(&router, search(bytes)).await, [id], "{value:?}");
    }
    let query = Some(search(&[10]));
    let refused = TraceReaderClient::new(router)
        .find_traces(FindTracesRequest { query })
        .await;
    assert_eq!(refused.unwrap_err().code(), Code::InvalidArgument);
}

#[tokio::test]
async fn large_traces_come_in_several_messages() {
    let large = |id| Span {
        attributes: vec![Attribute::new("text", "x".repeat(1_000_000))],
        ..span(7, id, None, "shop")
    };
    let spans: Vec<Span> = (1..=6).map(large).chain([span(8, 9, None, "shop")]).collect();
    let router = served_with(&spans).await;
    assert_eq!(found(&router, all()).await, [8, 7, 7]);
}

#[tokio::test]
async fn calls_of_a_thinned_day_are_marked_in_the_metadata() {
    let (start_time, end_time) = (Some(Time::of(START)), Some(Time::of(START + 1_000_000_000)));
    let between = GetDependenciesRequest { start_time, end_time };
    let is_marked = |metadata: &tonic::metadata::MetadataMap| metadata.contains_key("x-estimated-response");
    for weight in [1, 20] {
        let mut spans = [span(7, 1, None, "shop"), span(7, 2, Some(1), "mail")];
        spans.iter_mut().for_each(|span| span.set_weight(weight));
        let router = served_with(&spans).await;
        let mut of_storage = DependencyReaderClient::new(router.clone());
        let of_storage = of_storage.get_dependencies(between).await.unwrap();
        assert_eq!(of_storage.get_ref().dependencies[0].call_count, u64::from(weight));
        let of_v3 = V3::new(router.clone()).get_dependencies(between).await.unwrap();
        let between = api_v2::GetDependenciesRequest { start_time, end_time };
        let of_v2 = V2::new(router).get_dependencies(between).await.unwrap();
        let all = [of_storage.metadata(), of_v3.metadata(), of_v2.metadata()];
        assert_eq!(all.map(is_marked), [weight > 1; 3]);
    }
}

#[tokio::test]
async fn a_jaeger_binary_draws_the_architecture() {
    let mut client = DependencyReaderClient::new(served().await);
    let between = |start_time, end_time| GetDependenciesRequest { start_time, end_time };
    let (start, end) = (Some(Time::of(START)), Some(Time::of(START + 1_000_000_000)));
    let edges = client
        .get_dependencies(between(start, end))
        .await
        .unwrap()
        .into_inner()
        .dependencies;
    let edges: Vec<_> = edges
        .iter()
        .map(|of| (&*of.parent, &*of.child, of.call_count))
        .collect();
    assert_eq!(edges, [("shop", "mail", 1)]);
    for bad in [
        between(start, None),
        between(None, end),
        between(end, start),
        between(end, end),
    ] {
        let refused = client.get_dependencies(bad).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument);
    }
}

#[tokio::test]
async fn clients_of_versions_2_and_3_find_the_same() {
    let router = served().await;
    let mut client = V3::new(router.clone());
    let get = |trace_id: String| api_v3::GetTraceRequest {
        trace_id,
        raw_traces: true,
    };
    let found = client
        .get_trace(get(TraceId([7; 16]).to_string()))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(spans(&found.try_collect::<Vec<_>>().await.unwrap()).len(), 2);
    assert_eq!(
        client.get_trace(get("9".into())).await.unwrap_err().code(),
        Code::NotFound
    );
    assert_eq!(
        client.get_trace(get("x".into())).await.unwrap_err().code(),
        Code::InvalidArgument
    );
    // Both times are needed, whatever else is asked, and there are no pages.
    let whole = api_v3::TraceQueryParameters {
        start_time_min: Some(Time::of(START)),
        start_time_max: Some(Time::of(START + 1_000_000_000)),
        ..Default::default()
    };
    let page = api_v3::TraceQueryParameters {
        pagination: Some(api_v3::Pagination { page_size: 20 }),
        ..whole.clone()
    };
    for (query, code) in [
        (whole, Code::Ok),
        (page, Code::InvalidArgument),
        (Default::default(), Code::InvalidArgument),
    ] {
        let query = Some(query);
        let answer = client.find_traces(api_v3::FindTracesRequest { query }).await;
        assert_eq!(answer.map_or_else(|status| status.code(), |_| Code::Ok), code);
    }

    let mut client = V2::new(router);
    let get = |id: u8| api_v2::GetTraceRequest {
        trace_id: vec![id; 16],
        raw_traces: false,
    };
    let found = client.get_trace(get(7)).await.unwrap().into_inner();
    let found: Vec<_> = found.try_collect().await.unwrap();
    let failed = found[0].spans.iter().find(|span| span.operation_name == "op2").unwrap();
    assert_eq!(failed.references[0].span_id, [1; 8]);
    assert_eq!(failed.process.as_ref().unwrap().service_name, "mail");
    let keys: Vec<&str> = failed.tags.iter().map(|tag| &*tag.key).collect();
    assert_eq!(keys, ["n", "span.kind", "otel.status_code", "error"]);
    assert_eq!(client.get_trace(get(9)).await.unwrap_err().code(), Code::NotFound);
    assert_eq!(
        client.archive_trace(get(7)).await.unwrap_err().code(),
        Code::Unimplemented
    );
}

#[tokio::test]
async fn requests_come_compressed_too() {
    let router = served().await;
    let (start_time, end_time) = (Some(Time::of(START)), Some(Time::of(START + 1_000_000_000)));
    for encoding in [Gzip, Zstd] {
        let mut client = TraceReaderClient::new(router.clone()).send_compressed(encoding);
        let services = client.get_services(GetServicesRequest {}).await.unwrap().into_inner();
        assert_eq!(services.services, ["mail", "shop"]);
        let mut client = DependencyReaderClient::new(router.clone()).send_compressed(encoding);
        let between = GetDependenciesRequest { start_time, end_time };
        let calls = client.get_dependencies(between).await.unwrap().into_inner();
        assert_eq!(calls.dependencies.len(), 1);
        let mut client = CapabilitiesClient::new(router.clone()).send_compressed(encoding);
        let search = client.get_capabilities(GetCapabilitiesRequest {}).await.unwrap();
        assert!(search.into_inner().search.is_some());
        let mut client = CapabilitiesV3::new(router.clone()).send_compressed(encoding);
        let search = client.get_capabilities(GetCapabilitiesRequest {}).await.unwrap();
        assert!(search.into_inner().search.is_some());
        let mut client = V3::new(router.clone()).send_compressed(encoding);
        let services = client.get_services(api_v3::GetServicesRequest {}).await.unwrap();
        assert_eq!(services.into_inner().services, ["mail", "shop"]);
        let mut client = V2::new(router.clone()).send_compressed(encoding);
        let services = client.get_services(api_v2::GetServicesRequest {}).await.unwrap();
        assert_eq!(services.into_inner().services, ["mail", "shop"]);
    }
}

#[tokio::test]
async fn a_jaeger_binary_is_told_that_spans_may_be_missing() {
    let store = stored(&[span(7, 1, None, "shop"), span(7, 2, Some(1), "mail")]).await;
    let mut client = TraceReaderClient::new(router(Arc::new(Short(store))).await);
    let search = |service: &str| {
        let service_name = service.to_owned();
        let query = Some(TraceQueryParameters { service_name, ..all() });
        FindTracesRequest { query }
    };
    let found = client.find_traces(search("shop")).await.unwrap().into_inner();
    let found = spans(&found.try_collect::<Vec<_>>().await.unwrap());
    let has_warning = |span: &&Span| span.attributes.iter().any(|of| &*of.key == "@jaeger@warnings");
    let warned: Vec<SpanId> = found.iter().filter(has_warning).map(|span| span.span_id).collect();
    assert_eq!((found.len(), warned), (2, vec![SpanId([1; 8])]));
    // That there is nothing is not known.
    let refused = client.find_trace_summaries(search("none")).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable);
}
