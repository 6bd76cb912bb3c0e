//! Tests the gRPC services as the Jaeger binary and Jaeger clients call them, against an in-memory store.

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
use axum::Router;
use common_macros::boxed_async;
use common_memory_store::MemoryStore;
use common_model::ids::{RequestId, SpanId, TenantId, TraceId};
use common_model::otlp::decode;
use common_model::otlp::encode::protobuf;
use common_model::span::{Resource, Span, SpanKind, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::{AttrValue, Attribute};
use common_plan::contract::{BatchWrite, QueryContext, QueryError, QueryResultStream, SpanSink as _, SpanSource};
use common_plan::query::QueryPlan;
use common_plan::schedule::QueryThreadPool;
use common_server::http::ServerLifecycle;
use futures::TryStreamExt as _;
use prost::Message as _;
use tonic::Code;
use tonic::codec::CompressionEncoding::{Gzip, Zstd};
use vtselect_runner::query::QueryRunner;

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

/// Returns a router over two traces: one that spans two services and one with a single span.
async fn default_router() -> Router {
    let spans = [
        span(7, 1, None, "shop"),
        span(7, 2, Some(1), "mail"),
        span(8, 3, None, "mail"),
    ];
    router_with_spans(&spans).await
}

async fn router_with_spans(spans: &[Span]) -> Router {
    router(Arc::new(store_with_spans(spans).await)).await
}

async fn store_with_spans(spans: &[Span]) -> MemoryStore {
    let store = MemoryStore::new();
    let tenant = TenantId::default();
    let otlp = protobuf(spans);
    let batch = BatchWrite {
        tenant,
        request_id: RequestId::from_body(tenant, &otlp),
        otlp: otlp.into(),
    };
    store.write(batch).await.unwrap();
    store
}

async fn router(source: Arc<dyn SpanSource>) -> Router {
    let config = SelectConfig::default();
    let runner = QueryRunner::new(
        config.runner_options(),
        source,
        Arc::new(QueryThreadPool::new("test", 2).unwrap()),
    );
    let services = register_services(GrpcServices::default(), JaegerApi::new(&config, Arc::new(runner)));
    services.into_router(&ServerLifecycle::new()).await
}

/// A source that returns its spans but flags every result as partial.
struct PartialResultSource(MemoryStore);

#[boxed_async]
impl SpanSource for PartialResultSource {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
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

fn match_all_query() -> TraceQueryParameters {
    TraceQueryParameters {
        start_time_min: Some(Time::from_nanos(START)),
        start_time_max: Some(Time::from_nanos(START + 1_000_000_000)),
        ..TraceQueryParameters::default()
    }
}

#[tokio::test]
async fn storage_api_returns_traces_services_and_operations() {
    let mut client = TraceReaderClient::new(default_router().await);
    let get = |ids: &[u8]| GetTracesRequest {
        query: ids
            .iter()
            .map(|id| GetTraceParams {
                trace_id: vec![*id; 16],
            })
            .collect(),
    };
    let response = client.get_traces(get(&[7, 9])).await.unwrap().into_inner();
    let response: Vec<TracesData> = response.try_collect().await.unwrap();
    assert_eq!((response.len(), spans(&response).len()), (1, 2));
    // An empty result is not an error, which Jaeger would treat as a storage failure.
    let response = client.get_traces(get(&[9])).await.unwrap().into_inner();
    assert_eq!(response.try_collect::<Vec<_>>().await.unwrap(), []);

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
    let names: Vec<_> = operations
        .iter()
        .map(|operation| (&*operation.name, &*operation.span_kind))
        .collect();
    assert_eq!(names, [("op2", "client"), ("op3", "client")]);
}

#[tokio::test]
async fn storage_api_searches_traces() {
    let mut client = TraceReaderClient::new(default_router().await);
    let search = |service: &str| {
        let query = TraceQueryParameters {
            service_name: service.into(),
            ..match_all_query()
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
    let ids: Vec<u8> = ids.iter().map(|found_id| found_id.trace_id[0]).collect();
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
        let response = match client.find_traces(request).await {
            Ok(response) => Ok(spans(&response.into_inner().try_collect::<Vec<_>>().await.unwrap()).len()),
            Err(status) => Err(status.code()),
        };
        assert_eq!(response, found, "{service}");
    }
}

#[tokio::test]
async fn storage_api_reports_search_capabilities() {
    let mut client = CapabilitiesClient::new(default_router().await);
    let response = client.get_capabilities(GetCapabilitiesRequest {}).await.unwrap();
    let search = response.into_inner().search.unwrap();
    assert!(search.without_service_name && search.same_span_conjunction);
    let filter = search.filter.unwrap();
    // Without operators Jaeger would send no filters, and with only levels it would reject them.
    assert_eq!((filter.levels.len(), filter.operators.len()), (5, 13));
}

/// Runs a search and returns the first byte of the trace id in each response message.
async fn search_trace_ids(router: &Router, query: TraceQueryParameters) -> Vec<u8> {
    let request = FindTracesRequest { query: Some(query) };
    let response = TraceReaderClient::new(router.clone()).find_traces(request).await;
    let response: Vec<TracesData> = response.unwrap().into_inner().try_collect().await.unwrap();
    let trace = |message: &TracesData| spans(std::slice::from_ref(message))[0].trace_id.0[0];
    response.iter().map(trace).collect()
}

#[tokio::test]
async fn search_respects_the_trace_limit_and_may_be_empty() {
    let router = default_router().await;
    for (search_depth, traces) in [(1, vec![8]), (2, vec![8, 7]), (0, vec![8, 7]), (-1, vec![8, 7])] {
        let query = TraceQueryParameters {
            search_depth,
            ..match_all_query()
        };
        assert_eq!(search_trace_ids(&router, query).await, traces, "{search_depth}");
    }
    let service_name = "none".to_owned();
    let query = TraceQueryParameters {
        service_name,
        ..match_all_query()
    };
    assert!(search_trace_ids(&router, query).await.is_empty());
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
    let span_with_value = |(id, (value, _)): (u8, &(AttrValue, &[u8]))| Span {
        attributes: vec![Attribute::new("of", value.clone())],
        ..span(id, id, None, "shop")
    };
    let spans: Vec<Span> = (1..).zip(&values).map(span_with_value).collect();
    let router = router_with_spans(&spans).await;
    let search = |value: &[u8]| {
        let key = "of".to_owned();
        let value = value.to_vec();
        TraceQueryParameters {
            attributes: vec![KeyValue { key, value }],
            ..match_all_query()
        }
    };
    for (id, (value, bytes)) in (1..).zip(&values) {
        assert_eq!(search_trace_ids(&router, search(bytes)).await, [id], "{value:?}");
    }
    let query = Some(search(&[10]));
    let rejected = TraceReaderClient::new(router)
        .find_traces(FindTracesRequest { query })
        .await;
    assert_eq!(rejected.unwrap_err().code(), Code::InvalidArgument);
}

#[tokio::test]
async fn large_traces_are_split_into_several_messages() {
    let large = |id| Span {
        attributes: vec![Attribute::new("text", "x".repeat(1_000_000))],
        ..span(7, id, None, "shop")
    };
    let spans: Vec<Span> = (1..=6).map(large).chain([span(8, 9, None, "shop")]).collect();
    let router = router_with_spans(&spans).await;
    assert_eq!(search_trace_ids(&router, match_all_query()).await, [8, 7, 7]);
}

#[tokio::test]
async fn resource_that_each_span_repeats_is_split_into_several_messages() {
    let resource = Arc::new(Resource {
        attributes: vec![Attribute::new("command", "x".repeat(1_000_000))],
        ..Resource::default()
    });
    let with_resource = |id| Span {
        resource: resource.clone(),
        ..span(7, id, None, "shop")
    };
    let spans: Vec<Span> = (1..=9).map(with_resource).collect();
    let request = api_v2::GetTraceRequest {
        trace_id: vec![7; 16],
        ..api_v2::GetTraceRequest::default()
    };
    let chunks = V2::new(router_with_spans(&spans).await).get_trace(request).await;
    let chunks: Vec<_> = chunks.unwrap().into_inner().try_collect().await.unwrap();
    let sizes: Vec<usize> = chunks.iter().map(|chunk| chunk.spans.len()).collect();
    assert_eq!(sizes, [2, 2, 2, 3]);
    let ids = chunks.iter().flat_map(|chunk| &chunk.spans).map(|span| span.span_id[0]);
    assert!(ids.eq(1..=9));
}

#[tokio::test]
async fn downsampled_dependencies_are_flagged_as_estimated_in_metadata() {
    let start_time = Some(Time::from_nanos(START));
    let end_time = Some(Time::from_nanos(START + 1_000_000_000));
    let request = GetDependenciesRequest { start_time, end_time };
    let is_estimated = |metadata: &tonic::metadata::MetadataMap| metadata.contains_key("x-estimated-response");
    for weight in [1, 20] {
        let mut spans = [span(7, 1, None, "shop"), span(7, 2, Some(1), "mail")];
        spans.iter_mut().for_each(|span| span.set_weight(weight));
        let router = router_with_spans(&spans).await;
        let mut storage_client = DependencyReaderClient::new(router.clone());
        let storage_response = storage_client.get_dependencies(request).await.unwrap();
        assert_eq!(storage_response.get_ref().dependencies[0].call_count, u64::from(weight));
        let v3_response = V3::new(router.clone()).get_dependencies(request).await.unwrap();
        let v2_response = V2::new(router).get_dependencies(request).await.unwrap();
        let all = [
            storage_response.metadata(),
            v3_response.metadata(),
            v2_response.metadata(),
        ];
        assert_eq!(all.map(is_estimated), [weight > 1; 3]);
    }
}

#[tokio::test]
async fn storage_api_returns_dependencies() {
    let mut client = DependencyReaderClient::new(default_router().await);
    let request = |start_time, end_time| GetDependenciesRequest { start_time, end_time };
    let start = Some(Time::from_nanos(START));
    let end = Some(Time::from_nanos(START + 1_000_000_000));
    let edges = client
        .get_dependencies(request(start, end))
        .await
        .unwrap()
        .into_inner()
        .dependencies;
    let edges: Vec<_> = edges
        .iter()
        .map(|edge| (&*edge.parent, &*edge.child, edge.call_count))
        .collect();
    assert_eq!(edges, [("shop", "mail", 1)]);
    for bad in [
        request(start, None),
        request(None, end),
        request(end, start),
        request(end, end),
    ] {
        let rejected = client.get_dependencies(bad).await.unwrap_err();
        assert_eq!(rejected.code(), Code::InvalidArgument);
    }
}

#[tokio::test]
async fn v2_and_v3_apis_return_the_same_traces() {
    let router = default_router().await;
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
    // Both times are always required, and pagination is not supported.
    let unpaginated = api_v3::TraceQueryParameters {
        start_time_min: Some(Time::from_nanos(START)),
        start_time_max: Some(Time::from_nanos(START + 1_000_000_000)),
        ..Default::default()
    };
    let page = api_v3::TraceQueryParameters {
        pagination: Some(api_v3::Pagination { page_size: 20 }),
        ..unpaginated.clone()
    };
    for (query, code) in [
        (unpaginated, Code::Ok),
        (page, Code::InvalidArgument),
        (Default::default(), Code::InvalidArgument),
    ] {
        let query = Some(query);
        let response = client.find_traces(api_v3::FindTracesRequest { query }).await;
        assert_eq!(response.map_or_else(|status| status.code(), |_| Code::Ok), code);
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
async fn compressed_requests_are_accepted() {
    let router = default_router().await;
    let start_time = Some(Time::from_nanos(START));
    let end_time = Some(Time::from_nanos(START + 1_000_000_000));
    for encoding in [Gzip, Zstd] {
        let mut client = TraceReaderClient::new(router.clone()).send_compressed(encoding);
        let services = client.get_services(GetServicesRequest {}).await.unwrap().into_inner();
        assert_eq!(services.services, ["mail", "shop"]);
        let mut client = DependencyReaderClient::new(router.clone()).send_compressed(encoding);
        let request = GetDependenciesRequest { start_time, end_time };
        let calls = client.get_dependencies(request).await.unwrap().into_inner();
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
async fn storage_api_warns_about_partial_results() {
    let store = store_with_spans(&[span(7, 1, None, "shop"), span(7, 2, Some(1), "mail")]).await;
    let mut client = TraceReaderClient::new(router(Arc::new(PartialResultSource(store))).await);
    let search = |service: &str| {
        let service_name = service.to_owned();
        let query = Some(TraceQueryParameters {
            service_name,
            ..match_all_query()
        });
        FindTracesRequest { query }
    };
    let query = vec![GetTraceParams { trace_id: vec![7; 16] }];
    let found = client
        .get_traces(GetTracesRequest { query })
        .await
        .unwrap()
        .into_inner();
    let found = spans(&found.try_collect::<Vec<_>>().await.unwrap());
    let has_warning = |span: &&Span| {
        span.attributes
            .iter()
            .any(|attribute| &*attribute.key == "@jaeger@warnings")
    };
    let warned: Vec<SpanId> = found.iter().filter(has_warning).map(|span| span.span_id).collect();
    assert_eq!((found.len(), warned), (2, vec![SpanId([1; 8])]));
    // A list has no place for a warning.
    let rejected = client.find_trace_summaries(search("shop")).await.unwrap_err();
    assert_eq!(rejected.code(), Code::Unavailable);
}
