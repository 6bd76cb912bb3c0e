//! `jaeger.api_v2.QueryService`, used by older clients. It returns spans in Jaeger's own data model.

use super::JaegerGrpcService;
use super::message::api_v2::query_service_server::QueryService;
use super::message::api_v2::{
    ArchiveTraceResponse, FindTracesRequest, GetOperationsResponse, GetServicesRequest, GetServicesResponse,
    GetTraceRequest, SpansResponseChunk,
};
use super::message::storage::{GetDependenciesRequest, GetDependenciesResponse, GetOperationsRequest};
use super::model;
use super::shared::{self, GrpcResponseStream, GrpcResult, JaegerGrpcSearch, search_shape};
use crate::archive::ArchiveCaller;
use crate::jaeger::handlers::JaegerApiCall;
use common_macros::boxed_async;
use common_model::span::Span;
use prost::Message as _;
use tonic::{Request, Response, Status};

#[boxed_async]
impl QueryService for JaegerGrpcService {
    type GetTraceStream = GrpcResponseStream<SpansResponseChunk>;
    type FindTracesStream = GrpcResponseStream<SpansResponseChunk>;

    async fn get_trace(&self, request: Request<GetTraceRequest>) -> GrpcResult<GrpcResponseStream<SpansResponseChunk>> {
        let call = JaegerApiCall::from_grpc(&request, "GetTrace");
        let id = shared::trace_id_from_bytes(&request.get_ref().trace_id)?;
        let traces = shared::fetch_trace(&self.0, &call, id, request.get_ref().raw_traces).await?;
        Ok(Response::new(shared::stream_traces(traces, span_chunk)?))
    }

    async fn archive_trace(&self, request: Request<GetTraceRequest>) -> GrpcResult<ArchiveTraceResponse> {
        if self.0.archiver.archive().is_none() {
            return Err(Status::unimplemented("archive storage is not configured"));
        }
        let id = shared::trace_id_from_bytes(&request.get_ref().trace_id)?;
        let caller = ArchiveCaller::from_grpc(&request)?;
        self.0.archiver.add_whole(&caller, id).await?;
        Ok(Response::new(ArchiveTraceResponse::default()))
    }

    async fn find_traces(
        &self,
        request: Request<FindTracesRequest>,
    ) -> GrpcResult<GrpcResponseStream<SpansResponseChunk>> {
        let call = JaegerApiCall::from_grpc(&request, "FindTraces");
        let query = request.into_inner().query.unwrap_or_default();
        let search = JaegerGrpcSearch {
            service: &query.service_name,
            operation: &query.operation_name,
            attributes: query.tags,
            start: query.start_time_min,
            end: query.start_time_max,
            min_duration: query.duration_min,
            max_duration: query.duration_max,
            depth: query.search_depth,
            filter: None,
        };
        let plan = search.into_plan(&self.0, &call, search_shape)?;
        let traces = shared::fetch_traces(&self.0, &call, plan, query.raw_traces).await?;
        Ok(Response::new(shared::stream_traces(traces, span_chunk)?))
    }

    async fn get_services(&self, request: Request<GetServicesRequest>) -> GrpcResult<GetServicesResponse> {
        let services = shared::fetch_services(&self.0, &request).await?;
        Ok(Response::new(GetServicesResponse { services }))
    }

    async fn get_operations(&self, request: Request<GetOperationsRequest>) -> GrpcResult<GetOperationsResponse> {
        let operations = shared::fetch_operations(&self.0, &request).await?;
        let mut operation_names: Vec<String> = operations.iter().map(|operation| operation.name.clone()).collect();
        operation_names.dedup();
        Ok(Response::new(GetOperationsResponse {
            operation_names,
            operations,
        }))
    }

    async fn get_dependencies(&self, request: Request<GetDependenciesRequest>) -> GrpcResult<GetDependenciesResponse> {
        Ok(Response::new(shared::fetch_dependencies(&self.0, &request).await?))
    }
}

/// Returns `None` if the message would exceed `max_bytes`. Each span has its own copy of its resource.
fn span_chunk(spans: &[Span], max_bytes: usize) -> Option<SpansResponseChunk> {
    let mut chunk = SpansResponseChunk::default();
    let mut bytes = 0;
    for span in spans {
        let span = model::span(span);
        let length = span.encoded_len();
        // The field's tag takes one byte.
        bytes += 1 + prost::length_delimiter_len(length) + length;
        if bytes > max_bytes {
            return None;
        }
        chunk.spans.push(span);
    }
    Some(chunk)
}
