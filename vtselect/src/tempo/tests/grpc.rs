//! Tests of the gRPC service, including streaming of results.

use super::*;
use crate::tempo::message::QueryRangeResponse;
use prost::Message as _;
use tonic::codec::CompressionEncoding;

#[tokio::test]
async fn search_results_are_streamed_incrementally() {
    let spans: Vec<Span> = (1..=9)
        .map(|number| single_span_trace(number, "shop", 60 * u64::from(number), &[]))
        .collect();
    let router = apis_with_spans(&spans)
        .await
        .grpc
        .into_router(&ServerLifecycle::new())
        .await;
    let mut client = StreamingQuerierClient::new(router);
    for (limit, first, all) in [(20, 1, 9), (3, 1, 3)] {
        let request = SearchRequest {
            query: "{ }".to_owned(),
            limit,
            ..SearchRequest::default()
        };
        let mut responses = client.search(request).await.unwrap().into_inner();
        let mut found = Vec::new();
        while let Some(response) = responses.message().await.unwrap() {
            found.push(response);
        }
        let metrics = found.last().unwrap().metrics.as_ref().unwrap();
        assert!(
            found.len() > 1 && metrics.completed_jobs == metrics.total_jobs,
            "{metrics:?}"
        );
        assert!(found[0].traces.len() <= first && metrics.inspected_spans > 0);
        let ids: Vec<&str> = found
            .iter()
            .flat_map(|part| &part.traces)
            .map(|trace| &trace.trace_id[..2])
            .collect();
        let expected: Vec<String> = (1..=all).map(|number| format!("0{number}")).collect();
        assert_eq!(ids, expected);
    }
}

/// A source that never returns results. It reports the context of each query.
struct NeverRespondingSource(mpsc::Sender<QueryContext>);

#[boxed_async]
impl SpanSource for NeverRespondingSource {
    async fn query(&self, _: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        self.0.send(context).await.unwrap();
        Ok(futures::stream::pending().boxed())
    }
}

#[tokio::test]
async fn dropping_the_stream_cancels_the_query() {
    let (sender, mut contexts) = mpsc::channel(1);
    let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
    let apis = query_apis(
        &SelectConfig::default(),
        Arc::new(NeverRespondingSource(sender)),
        pool,
        None,
    );
    let mut client = StreamingQuerierClient::new(apis.grpc.into_router(&ServerLifecycle::new()).await);
    let request = SearchRequest {
        query: "{ }".to_owned(),
        ..SearchRequest::default()
    };
    let mut responses = client.search(request).await.unwrap().into_inner();
    let context = tokio::select! {
        _ = responses.message() => panic!("no response"),
        context = contexts.recv() => context.unwrap(),
    };
    assert!(context.check().is_ok());
    drop(responses);
    assert!(matches!(context.ended().await, QueryError::Cancelled));
}

#[tokio::test]
async fn many_series_are_split_into_several_messages() {
    let start = UnixNanos::now().0 - 60_000 * MILLI;
    let named = |number: u32| Span {
        name: format!("GET /{number}").into(),
        ..span(1, 0, "shop", (start, 1), Vec::new())
    };
    let spans: Vec<Span> = (0..300).map(named).collect();
    let router = apis_with_spans(&spans)
        .await
        .grpc
        .into_router(&ServerLifecycle::new())
        .await;
    let request = QueryRangeRequest {
        query: "{ } | rate() by (name)".to_owned(),
        start: start - 1_000_000 * MILLI,
        end: start + 1_000 * MILLI,
        step: 1_000 * MILLI,
        ..QueryRangeRequest::default()
    };
    let responses = StreamingQuerierClient::new(router).metrics_query_range(request).await;
    let mut responses = responses.unwrap().into_inner();
    let mut counts = Vec::new();
    while let Some(response) = responses.message().await.unwrap() {
        let progress = response.metrics.unwrap();
        counts.extend((progress.completed_jobs == progress.total_jobs).then_some(response.series.len()));
    }
    assert!(counts.len() > 1 && counts.iter().sum::<usize>() == 300, "{counts:?}");
}

/// Returns all samples with their labels and timestamps, sorted.
fn samples(responses: &[QueryRangeResponse]) -> Vec<String> {
    let mut samples = Vec::new();
    for series in responses.iter().flat_map(|response| &response.series) {
        samples.extend(
            series
                .samples
                .iter()
                .map(|sample| format!("{:?} {sample:?}", series.labels)),
        );
    }
    samples.sort();
    samples
}

#[tokio::test]
async fn metrics_are_streamed_incrementally_without_duplicates() {
    let spans = [(1, "shop", 3), (2, "shop", 50), (3, "mail", 20), (4, "bank", 55)];
    let apis =
        apis_with_spans(&spans.map(|(number, service, minutes)| single_span_trace(number, service, minutes, &[])))
            .await;
    let mut client = StreamingQuerierClient::new(apis.grpc.into_router(&ServerLifecycle::new()).await);
    let end = UnixNanos::now().0 - 120_000 * MILLI;
    let start = end - 3_600_000 * MILLI;
    for (query, subrange_count, max_series) in [
        ("{ } | rate() by (resource.service.name)", 4, 0),
        ("{ } | count_over_time() by (resource.service.name)", 4, 1),
        ("{ name = \"none\" } | rate()", 4, 0),
        ("{ } | max_over_time(duration) by (resource.service.name)", 4, 0),
        (
            "{ } | quantile_over_time(duration, 0.5, 0.9) by (resource.service.name)",
            4,
            0,
        ),
        ("{ } | histogram_over_time(duration) by (resource.service.name)", 4, 0),
        ("{ } | rate() by (resource.service.name) | bottomk(1)", 1, 0),
    ] {
        let request = QueryRangeRequest {
            query: query.to_owned(),
            start,
            end,
            step: 60_000 * MILLI,
            max_series,
            ..QueryRangeRequest::default()
        };
        let responses = client.metrics_query_range(request).await.unwrap().into_inner();
        let responses: Vec<QueryRangeResponse> = responses.map(Result::unwrap).collect().await;
        let done = responses
            .iter()
            .map(|response| response.metrics.as_ref().unwrap().completed_jobs);
        assert!(done.eq(1..=subrange_count), "{query}");
        assert!(
            responses.iter().all(|response| response.step == 60_000 * MILLI),
            "{query}"
        );
        let encoded: String = url::form_urlencoded::byte_serialize(query.as_bytes()).collect();
        let path =
            format!("/api/metrics/query_range?q={encoded}&start={start}&end={end}&step=1m&maxSeries={max_series}");
        let http_response =
            QueryRangeResponse::decode(&*get_bytes(&apis.http, &path, "application/protobuf").await.1).unwrap();
        assert_eq!(responses.last().unwrap().status, http_response.status, "{query}");
        assert!(!http_response.series.is_empty(), "{query}");
        assert_eq!(samples(&responses), samples(&[http_response]), "{query}");
    }
}

#[tokio::test]
async fn grpc_calls_return_the_same_results_as_http() {
    let start = UnixNanos::now().0 - 60_000 * MILLI;
    let router = apis_with_spans(&cart_trace(start))
        .await
        .grpc
        .into_router(&ServerLifecycle::new())
        .await;
    let mut client = StreamingQuerierClient::new(router).send_compressed(CompressionEncoding::Gzip);
    let request = SearchTagsRequest {
        scope: "span".to_owned(),
        ..SearchTagsRequest::default()
    };
    let mut names = client.search_tags_v2(request.clone()).await.unwrap().into_inner();
    let names = names.message().await.unwrap().unwrap();
    assert_eq!(names.scopes[0].tags, ["http.status_code", "ratio", "tags"]);
    let mut names = client.search_tags(request).await.unwrap().into_inner();
    assert_eq!(names.message().await.unwrap().unwrap().tag_names.len(), 3);
    let request = |tag_name: &str| SearchTagValuesRequest {
        tag_name: tag_name.to_owned(),
        query: "{ kind = client }".to_owned(),
        ..SearchTagValuesRequest::default()
    };
    let mut values = client
        .search_tag_values_v2(request("span.ratio"))
        .await
        .unwrap()
        .into_inner();
    let values = values.message().await.unwrap().unwrap();
    assert_eq!(
        (&*values.tag_values[0].r#type, &*values.tag_values[0].value),
        ("float", "0.25")
    );
    let mut values = client
        .search_tag_values(request("service.name"))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(values.message().await.unwrap().unwrap().tag_values, ["frontend"]);
    let bad = SearchRequest {
        query: "{ .a = }".to_owned(),
        ..SearchRequest::default()
    };
    let status = client.search(bad).await.unwrap_err();
    assert_eq!(status.code(), tonic::Code::InvalidArgument);
    assert!(status.message().contains("column 8"), "{status}");
}
