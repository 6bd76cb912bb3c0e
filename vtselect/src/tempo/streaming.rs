//! `tempopb.StreamingQuerier`: the calls of HTTP over gRPC. Grafana asks for traces this way, and shows what has been found while
//! the search goes on. A call that its client gives up ends its queries.

use super::TempoApi;
use super::error::ApiError;
use super::handlers;
use super::message::streaming_querier_server::{self as service, StreamingQuerierServer};
use super::message::{
    QueryInstantRequest, QueryInstantResponse, QueryRangeRequest, QueryRangeResponse, SearchRequest, SearchResponse,
    SearchTagValuesRequest, SearchTagValuesResponse, SearchTagValuesV2Response, SearchTagsRequest, SearchTagsResponse,
    SearchTagsV2Response,
};
use super::metrics::{self, InPieces};
use super::request::Call;
use super::searching::{Answering, Searching};
use super::segments;
use async_trait::async_trait;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use tonic::codec::CompressionEncoding;
use tonic::{Request, Response, Status};

/// The service. Cheap to clone.
#[derive(Clone)]
pub(crate) struct StreamingQuerier(Arc<TempoApi>);

impl StreamingQuerier {
    pub(crate) fn server(api: TempoApi) -> StreamingQuerierServer<Self> {
        StreamingQuerierServer::new(Self(Arc::new(api)))
            .accept_compressed(CompressionEncoding::Gzip)
            .accept_compressed(CompressionEncoding::Zstd)
    }
}

type Answers<T> = BoxStream<'static, Result<T, Status>>;

#[async_trait]
impl service::StreamingQuerier for StreamingQuerier {
    type SearchStream = Answers<SearchResponse>;
    type SearchTagsStream = Answers<SearchTagsResponse>;
    type SearchTagsV2Stream = Answers<SearchTagsV2Response>;
    type SearchTagValuesStream = Answers<SearchTagValuesResponse>;
    type SearchTagValuesV2Stream = Answers<SearchTagValuesV2Response>;
    type MetricsQueryRangeStream = Answers<QueryRangeResponse>;
    type MetricsQueryInstantStream = Answers<QueryInstantResponse>;

    async fn search(&self, request: Request<SearchRequest>) -> Result<Response<Self::SearchStream>, Status> {
        let of = request.get_ref();
        let params = [
            ("q", of.query.clone()),
            ("tags", logfmt(&of.tags)),
            ("minDuration", millis(of.min_duration_ms)),
            ("maxDuration", millis(of.max_duration_ms)),
            ("limit", number(of.limit)),
            ("spss", number(of.spans_per_span_set)),
            ("start", number(of.start)),
            ("end", number(of.end)),
        ];
        let call = Call::of_grpc(&request, "Search", &params)?;
        let searching = Searching::begin(&self.0, &call, Answering::InPieces).await?;
        let answers = stream::try_unfold(searching, |mut searching| async move {
            match searching.next().await? {
                Some(found) => Ok::<_, Status>(Some((found, searching))),
                None => {
                    searching.into_asking().end();
                    Ok(None)
                }
            }
        });
        let messages = answers.map_ok(|found| stream::iter(segments::of_search(found).into_iter().map(Ok)));
        Ok(Response::new(messages.try_flatten().boxed()))
    }

    async fn search_tags(
        &self,
        request: Request<SearchTagsRequest>,
    ) -> Result<Response<Self::SearchTagsStream>, Status> {
        let (api, call) = (self.0.clone(), tags(&request, "SearchTags")?);
        Ok(once(async move { Ok(handlers::names(&api, &call).await?.0) }))
    }

    async fn search_tags_v2(
        &self,
        request: Request<SearchTagsRequest>,
    ) -> Result<Response<Self::SearchTagsV2Stream>, Status> {
        let (api, call) = (self.0.clone(), tags(&request, "SearchTagsV2")?);
        Ok(once(async move { Ok(handlers::names_by_scope(&api, &call).await?.0) }))
    }

    async fn search_tag_values(
        &self,
        request: Request<SearchTagValuesRequest>,
    ) -> Result<Response<Self::SearchTagValuesStream>, Status> {
        let (api, call) = (self.0.clone(), values(&request, "SearchTagValues")?);
        let tag = request.into_inner().tag_name;
        Ok(once(async move { Ok(handlers::values(&api, &call, &tag).await?.0) }))
    }

    async fn search_tag_values_v2(
        &self,
        request: Request<SearchTagValuesRequest>,
    ) -> Result<Response<Self::SearchTagValuesV2Stream>, Status> {
        let (api, call) = (self.0.clone(), values(&request, "SearchTagValuesV2")?);
        let tag = request.into_inner().tag_name;
        Ok(once(
            async move { Ok(handlers::typed_values(&api, &call, &tag).await?.0) },
        ))
    }

    async fn metrics_query_range(
        &self,
        request: Request<QueryRangeRequest>,
    ) -> Result<Response<Self::MetricsQueryRangeStream>, Status> {
        let of = request.get_ref();
        let params = [
            ("q", of.query.clone()),
            ("start", number(of.start)),
            ("end", number(of.end)),
            ("step", nanos(of.step)),
            ("exemplars", number(of.exemplars)),
            ("maxSeries", number(of.max_series)),
            (
                "instant",
                of.instant.map(|instant| instant.to_string()).unwrap_or_default(),
            ),
        ];
        let call = Call::of_grpc(&request, "MetricsQueryRange", &params)?;
        let pieces = stream::try_unfold(InPieces::begin(&self.0, &call).await?, InPieces::next);
        let messages = pieces.map_ok(|messages| stream::iter(messages.into_iter().map(Ok)));
        Ok(Response::new(messages.map_err(Status::from).try_flatten().boxed()))
    }

    async fn metrics_query_instant(
        &self,
        request: Request<QueryInstantRequest>,
    ) -> Result<Response<Self::MetricsQueryInstantStream>, Status> {
        let of = request.get_ref();
        let params = [
            ("q", of.query.clone()),
            ("start", number(of.start)),
            ("end", number(of.end)),
        ];
        let (api, call) = (self.0.clone(), Call::of_grpc(&request, "MetricsQueryInstant", &params)?);
        Ok(once(async move { metrics::query_instant(&api, &call).await }))
    }
}

/// A stream of one message, which is made once somebody takes it.
fn once<T: 'static>(answer: impl Future<Output = Result<T, ApiError>> + Send + 'static) -> Response<Answers<T>> {
    let answer = async { answer.await.map_err(Status::from) };
    Response::new(stream::once(answer).boxed())
}

fn tags(request: &Request<SearchTagsRequest>, method: &str) -> Result<Call, ApiError> {
    let of = request.get_ref();
    let params = [
        ("scope", of.scope.clone()),
        ("q", of.query.clone()),
        ("limit", number(of.max_tags_per_scope)),
        ("start", number(of.start)),
        ("end", number(of.end)),
    ];
    Call::of_grpc(request, method, &params)
}

fn values(request: &Request<SearchTagValuesRequest>, method: &str) -> Result<Call, ApiError> {
    let of = request.get_ref();
    let params = [
        ("q", of.query.clone()),
        ("limit", number(of.max_tag_values)),
        ("start", number(of.start)),
        ("end", number(of.end)),
    ];
    Call::of_grpc(request, method, &params)
}

/// Nothing for 0, which says nothing.
fn number(number: impl Into<u64>) -> String {
    match number.into() {
        0 => String::new(),
        number => number.to_string(),
    }
}

fn nanos(nanos: u64) -> String {
    match nanos {
        0 => String::new(),
        nanos => format!("{nanos}ns"),
    }
}

fn millis(millis: u32) -> String {
    match millis {
        0 => String::new(),
        millis => format!("{millis}ms"),
    }
}

fn logfmt(tags: &BTreeMap<String, String>) -> String {
    let quoted = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
    let tags = tags.iter().map(|(key, value)| format!("{key}=\"{}\"", quoted(value)));
    tags.collect::<Vec<_>>().join(" ")
}
