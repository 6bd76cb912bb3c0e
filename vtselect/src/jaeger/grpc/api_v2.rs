//! `jaeger.api_v2.QueryService`, for older clients: spans in Jaeger's own form.

use super::super::envelope::ApiError;
use super::super::handlers::Call;
use super::asking::{self, Answers, Api, Search, newest};
use super::message::api_v2::query_service_server::{QueryService, QueryServiceServer};
use super::message::api_v2::{
    ArchiveTraceResponse, DependencyLink, FindTracesRequest, GetDependenciesRequest, GetDependenciesResponse,
    GetOperationsRequest, GetOperationsResponse, GetServicesRequest, GetServicesResponse, GetTraceRequest,
    SpansResponseChunk,
};
use super::message::storage::Dependency;
use super::model;
use async_trait::async_trait;
use common::query::Plan;
use common::span::Trace;
use prost::Message as _;
use tonic::codec::CompressionEncoding::{Gzip, Zstd};
use tonic::{Request, Response, Status};

pub(super) struct Service(Api);

pub(super) fn server(api: Api) -> QueryServiceServer<Service> {
    QueryServiceServer::new(Service(api))
        .accept_compressed(Gzip)
        .accept_compressed(Zstd)
}

#[async_trait]
impl QueryService for Service {
    type GetTraceStream = Answers<SpansResponseChunk>;
    type FindTracesStream = Answers<SpansResponseChunk>;

    async fn get_trace(
        &self,
        request: Request<GetTraceRequest>,
    ) -> Result<Response<Answers<SpansResponseChunk>>, Status> {
        let call = Call::of_grpc(&request, "GetTrace");
        let id = asking::trace_id(&request.get_ref().trace_id)?;
        let plan = Plan::traces_by_id(call.tenant()?, vec![id]);
        let traces = asking::traces(&self.0, &call, plan, request.get_ref().raw_traces).await?;
        match traces.is_empty() {
            true => Err(ApiError::trace_not_found().into()),
            false => Ok(Response::new(chunks(traces))),
        }
    }

    /// As over HTTP: everything is kept as long as the retention says.
    async fn archive_trace(&self, _: Request<GetTraceRequest>) -> Result<Response<ArchiveTraceResponse>, Status> {
        Err(Status::unimplemented("archive storage is not configured"))
    }

    async fn find_traces(
        &self,
        request: Request<FindTracesRequest>,
    ) -> Result<Response<Answers<SpansResponseChunk>>, Status> {
        let call = Call::of_grpc(&request, "FindTraces");
        let query = request.into_inner().query.unwrap_or_default();
        let search = Search {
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
        let plan = search.plan(&self.0, &call, newest)?;
        let traces = asking::traces(&self.0, &call, plan, query.raw_traces).await?;
        Ok(Response::new(chunks(traces)))
    }

    async fn get_services(
        &self,
        request: Request<GetServicesRequest>,
    ) -> Result<Response<GetServicesResponse>, Status> {
        let call = Call::of_grpc(&request, "GetServices");
        let services = asking::services(&self.0, &call).await?;
        Ok(Response::new(GetServicesResponse { services }))
    }

    async fn get_operations(
        &self,
        request: Request<GetOperationsRequest>,
    ) -> Result<Response<GetOperationsResponse>, Status> {
        let call = Call::of_grpc(&request, "GetOperations");
        let GetOperationsRequest { service, span_kind } = request.get_ref();
        let operations = asking::operations(&self.0, &call, service, span_kind).await?;
        let mut operation_names: Vec<String> = operations.iter().map(|of| of.name.clone()).collect();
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
        let call = Call::of_grpc(&request, "GetDependencies");
        let GetDependenciesRequest { start_time, end_time } = *request.get_ref();
        let found = asking::dependencies(&self.0, &call, start_time, end_time).await?;
        let link = |of: Dependency| DependencyLink {
            parent: of.parent,
            child: of.child,
            call_count: of.call_count,
            source: of.source,
        };
        Ok(found.map(|found| GetDependenciesResponse {
            dependencies: found.into_iter().map(link).collect(),
        }))
    }
}

fn chunks(traces: Vec<Trace>) -> Answers<SpansResponseChunk> {
    let write = |spans: &[_]| SpansResponseChunk {
        spans: spans.iter().map(model::span).collect(),
    };
    asking::messages(traces, write, |chunk| chunk.encoded_len())
}
