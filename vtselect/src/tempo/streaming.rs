//! `tempopb.StreamingQuerier`: the gRPC version of the HTTP endpoints. Grafana uses it to show traces while a search is
//! still running. If the client cancels a call, its queries are canceled too.

use super::TempoApi;
use super::error::TempoApiError;
use super::handlers;
use super::message::streaming_querier_server::{self as service, StreamingQuerierServer};
use super::message::{
    QueryInstantRequest, QueryInstantResponse, QueryRangeRequest, QueryRangeResponse, SearchRequest, SearchResponse,
    SearchTagValuesRequest, SearchTagValuesResponse, SearchTagValuesV2Response, SearchTagsRequest, SearchTagsResponse,
    SearchTagsV2Response,
};
use super::message_split;
use super::metrics::{self, StreamingRangeQuery};
use super::request::TempoCall;
use super::search_execution::{RunningTempoSearch, SearchDelivery};
use common_macros::boxed_async;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use tonic::codec::CompressionEncoding;
use tonic::{Request, Response, Status};

/// The gRPC service. Cheap to clone.
#[derive(Clone)]
pub(crate) struct StreamingQuerier(Arc<TempoApi>);

impl StreamingQuerier {
    pub(crate) fn server(api: TempoApi) -> StreamingQuerierServer<Self> {
        StreamingQuerierServer::new(Self(Arc::new(api)))
            .accept_compressed(CompressionEncoding::Gzip)
            .accept_compressed(CompressionEncoding::Zstd)
    }

    /// Tempo's messages cannot name a missing member, so the metadata has to, and waits for the first message.
    async fn respond<T: Send + 'static>(&self, messages: TempoResponseStream<T>) -> Response<TempoResponseStream<T>> {
        if self.0.runner.federation().remote_member_names().is_empty() {
            return Response::new(messages);
        }
        let mut rest = messages.fuse();
        let first = rest.next().await;
        Response::new(stream::iter(first).chain(rest).boxed())
    }
}

type TempoResponseStream<T> = BoxStream<'static, Result<T, Status>>;

#[boxed_async]
impl service::StreamingQuerier for StreamingQuerier {
    type SearchStream = TempoResponseStream<SearchResponse>;
    type SearchTagsStream = TempoResponseStream<SearchTagsResponse>;
    type SearchTagsV2Stream = TempoResponseStream<SearchTagsV2Response>;
    type SearchTagValuesStream = TempoResponseStream<SearchTagValuesResponse>;
    type SearchTagValuesV2Stream = TempoResponseStream<SearchTagValuesV2Response>;
    type MetricsQueryRangeStream = TempoResponseStream<QueryRangeResponse>;
    type MetricsQueryInstantStream = TempoResponseStream<QueryInstantResponse>;

    async fn search(&self, request: Request<SearchRequest>) -> Result<Response<Self::SearchStream>, Status> {
        let message = request.get_ref();
        let params = [
            ("q", message.query.clone()),
            ("tags", logfmt_param(&message.tags)),
            ("minDuration", millis_param(message.min_duration_ms)),
            ("maxDuration", millis_param(message.max_duration_ms)),
            ("limit", number_param(message.limit)),
            ("spss", number_param(message.spans_per_span_set)),
            ("start", number_param(message.start)),
            ("end", number_param(message.end)),
        ];
        let call = TempoCall::from_grpc(&request, "Search", &params)?;
        let searching = RunningTempoSearch::begin(&self.0, &call, SearchDelivery::Streaming).await?;
        let responses = stream::try_unfold(searching, |mut searching| async move {
            match searching.next().await? {
                Some(response) => Ok::<_, Status>(Some((response, searching))),
                None => {
                    searching.into_session().finish();
                    Ok(None)
                }
            }
        });
        let messages = responses
            .map_ok(|response| stream::iter(message_split::split_search_response(response).into_iter().map(Ok)));
        Ok(self.respond(messages.try_flatten().boxed()).await)
    }

    async fn search_tags(
        &self,
        request: Request<SearchTagsRequest>,
    ) -> Result<Response<Self::SearchTagsStream>, Status> {
        let api = self.0.clone();
        let call = tag_names_call(&request, "SearchTags")?;
        let message = async move { Ok(handlers::list_tag_names(&api, &call).await?.0) };
        Ok(self.respond(single_message_stream(message)).await)
    }

    async fn search_tags_v2(
        &self,
        request: Request<SearchTagsRequest>,
    ) -> Result<Response<Self::SearchTagsV2Stream>, Status> {
        let api = self.0.clone();
        let call = tag_names_call(&request, "SearchTagsV2")?;
        let message = async move { Ok(handlers::list_tag_names_by_scope(&api, &call).await?.0) };
        Ok(self.respond(single_message_stream(message)).await)
    }

    async fn search_tag_values(
        &self,
        request: Request<SearchTagValuesRequest>,
    ) -> Result<Response<Self::SearchTagValuesStream>, Status> {
        let api = self.0.clone();
        let call = tag_values_call(&request, "SearchTagValues")?;
        let tag = request.into_inner().tag_name;
        let message = async move { Ok(handlers::list_tag_values(&api, &call, &tag).await?.0) };
        Ok(self.respond(single_message_stream(message)).await)
    }

    async fn search_tag_values_v2(
        &self,
        request: Request<SearchTagValuesRequest>,
    ) -> Result<Response<Self::SearchTagValuesV2Stream>, Status> {
        let api = self.0.clone();
        let call = tag_values_call(&request, "SearchTagValuesV2")?;
        let tag = request.into_inner().tag_name;
        let message = async move { Ok(handlers::list_typed_tag_values(&api, &call, &tag).await?.0) };
        Ok(self.respond(single_message_stream(message)).await)
    }

    async fn metrics_query_range(
        &self,
        request: Request<QueryRangeRequest>,
    ) -> Result<Response<Self::MetricsQueryRangeStream>, Status> {
        let message = request.get_ref();
        let params = [
            ("q", message.query.clone()),
            ("start", number_param(message.start)),
            ("end", number_param(message.end)),
            ("step", nanos_param(message.step)),
            ("exemplars", number_param(message.exemplars)),
            ("maxSeries", number_param(message.max_series)),
            (
                "instant",
                message.instant.map(|instant| instant.to_string()).unwrap_or_default(),
            ),
        ];
        let call = TempoCall::from_grpc(&request, "MetricsQueryRange", &params)?;
        let batches = stream::try_unfold(
            StreamingRangeQuery::begin(&self.0, &call).await?,
            StreamingRangeQuery::next,
        );
        let messages = batches.map_ok(|messages| stream::iter(messages.into_iter().map(Ok)));
        Ok(Response::new(messages.map_err(Status::from).try_flatten().boxed()))
    }

    async fn metrics_query_instant(
        &self,
        request: Request<QueryInstantRequest>,
    ) -> Result<Response<Self::MetricsQueryInstantStream>, Status> {
        let message = request.get_ref();
        let params = [
            ("q", message.query.clone()),
            ("start", number_param(message.start)),
            ("end", number_param(message.end)),
        ];
        let api = self.0.clone();
        let call = TempoCall::from_grpc(&request, "MetricsQueryInstant", &params)?;
        let message = async move { metrics::query_instant(&api, &call).await };
        Ok(self.respond(single_message_stream(message)).await)
    }
}

/// Returns a stream of one message, which is computed when the stream is first polled.
fn single_message_stream<T: 'static>(
    response: impl Future<Output = Result<T, TempoApiError>> + Send + 'static,
) -> TempoResponseStream<T> {
    let response = async { response.await.map_err(Status::from) };
    stream::once(response).boxed()
}

fn tag_names_call(request: &Request<SearchTagsRequest>, method: &str) -> Result<TempoCall, TempoApiError> {
    let message = request.get_ref();
    let params = [
        ("scope", message.scope.clone()),
        ("q", message.query.clone()),
        ("limit", number_param(message.max_tags_per_scope)),
        ("start", number_param(message.start)),
        ("end", number_param(message.end)),
    ];
    TempoCall::from_grpc(request, method, &params)
}

fn tag_values_call(request: &Request<SearchTagValuesRequest>, method: &str) -> Result<TempoCall, TempoApiError> {
    let message = request.get_ref();
    let params = [
        ("q", message.query.clone()),
        ("limit", number_param(message.max_tag_values)),
        ("start", number_param(message.start)),
        ("end", number_param(message.end)),
    ];
    TempoCall::from_grpc(request, method, &params)
}

/// Formats a number as a parameter. 0 means unset and becomes an empty string.
fn number_param(number: impl Into<u64>) -> String {
    match number.into() {
        0 => String::new(),
        number => number.to_string(),
    }
}

fn nanos_param(nanos: u64) -> String {
    match nanos {
        0 => String::new(),
        nanos => format!("{nanos}ns"),
    }
}

fn millis_param(millis: u32) -> String {
    match millis {
        0 => String::new(),
        millis => format!("{millis}ms"),
    }
}

fn logfmt_param(tags: &BTreeMap<String, String>) -> String {
    let escape = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
    let tags = tags.iter().map(|(key, value)| format!("{key}=\"{}\"", escape(value)));
    tags.collect::<Vec<_>>().join(" ")
}
