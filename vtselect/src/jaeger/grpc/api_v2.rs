//! `jaeger.api_v2.QueryService`, used by older clients. It returns spans in Jaeger's own data model.

use super::message::api_v2::query_service_server::{QueryService, QueryServiceServer};
use super::message::api_v2::{
    ArchiveTraceResponse, DependencyLink, FindTracesRequest, GetDependenciesRequest, GetDependenciesResponse,
    GetOperationsRequest, GetOperationsResponse, GetServicesRequest, GetServicesResponse, GetTraceRequest,
    SpansResponseChunk,
};
use super::message::storage::Dependency;
use super::model;
use super::shared::{self, GrpcResponseStream, JaegerGrpcSearch, SharedJaegerApi, search_shape};
use crate::archive::ArchiveCaller;
use crate::jaeger::envelope::JaegerApiError;
use crate::jaeger::handlers::JaegerApiCall;
use common_macros::boxed_async;
use common_model::span::Span;
use common_plan::query::QueryPlan;
use prost::Message as _;
use tonic::codec::CompressionEncoding::{Gzip, Zstd};
use tonic::{Request, Response, Status};

/// Implements `jaeger.api_v2.QueryService`.
pub(super) struct JaegerV2Service(SharedJaegerApi);

pub(super) fn server(api: SharedJaegerApi) -> QueryServiceServer<JaegerV2Service> {
    QueryServiceServer::new(JaegerV2Service(api))
        .accept_compressed(Gzip)
        .accept_compressed(Zstd)
}

#[boxed_async]
impl QueryService for JaegerV2Service {
    type GetTraceStream = GrpcResponseStream<SpansResponseChunk>;
    type FindTracesStream = GrpcResponseStream<SpansResponseChunk>;

    async fn get_trace(
        &self,
        request: Request<GetTraceRequest>,
    ) -> Result<Response<GrpcResponseStream<SpansResponseChunk>>, Status> {
        let call = JaegerApiCall::from_grpc(&request, "GetTrace");
        let id = shared::trace_id_from_bytes(&request.get_ref().trace_id)?;
        let plan = QueryPlan::traces_by_id(call.tenant()?, vec![id]);
        let traces = shared::fetch_traces(&self.0, &call, plan, request.get_ref().raw_traces).await?;
        if traces.is_empty() {
            Err(JaegerApiError::trace_not_found().into())
        } else {
            Ok(Response::new(shared::stream_traces(traces, span_chunk)?))
        }
    }

    async fn archive_trace(&self, request: Request<GetTraceRequest>) -> Result<Response<ArchiveTraceResponse>, Status> {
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
    ) -> Result<Response<GrpcResponseStream<SpansResponseChunk>>, Status> {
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

    async fn get_services(
        &self,
        request: Request<GetServicesRequest>,
    ) -> Result<Response<GetServicesResponse>, Status> {
        let call = JaegerApiCall::from_grpc(&request, "GetServices");
        let services = shared::fetch_services(&self.0, &call).await?;
        Ok(Response::new(GetServicesResponse { services }))
    }

    async fn get_operations(
        &self,
        request: Request<GetOperationsRequest>,
    ) -> Result<Response<GetOperationsResponse>, Status> {
        let call = JaegerApiCall::from_grpc(&request, "GetOperations");
        let GetOperationsRequest { service, span_kind } = request.get_ref();
        let operations = shared::fetch_operations(&self.0, &call, service, span_kind).await?;
        let mut operation_names: Vec<String> = operations.iter().map(|operation| operation.name.clone()).collect();
        operation_names.dedup();
        Ok(Response::new(GetOperationsResponse {
            operation_names,
            operations,
        }))
    }

    async fn get_dependencies(
        &self,
        request: Request<GetDependenciesRequest>,
    ) -> Result<Response<GetDependenciesResponse>, Status> {
        let call = JaegerApiCall::from_grpc(&request, "GetDependencies");
        let GetDependenciesRequest { start_time, end_time } = *request.get_ref();
        let found = shared::fetch_dependencies(&self.0, &call, start_time, end_time).await?;
        let link = |dependency: Dependency| DependencyLink {
            parent: dependency.parent,
            child: dependency.child,
            call_count: dependency.call_count,
            source: dependency.source,
        };
        Ok(found.map(|found| GetDependenciesResponse {
            dependencies: found.into_iter().map(link).collect(),
        }))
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
