//! `jaeger.api_v3.QueryService`.

use super::super::envelope::ApiError;
use super::super::handlers::Call;
use super::super::ids::parse_trace_id;
use super::asking::{self, Answers, Api, Search, count, newest, root_of, services_of, summaries_shape};
use super::message::api_v3::capabilities_server::{Capabilities, CapabilitiesServer};
use super::message::api_v3::query_service_server::{QueryService, QueryServiceServer};
use super::message::api_v3::{
    FindTraceSummariesResponse, FindTracesRequest, GetServicesRequest, GetTraceRequest, TraceQueryParameters,
    TraceSummary,
};
use super::message::storage::{
    GetCapabilitiesRequest, GetCapabilitiesResponse, GetDependenciesRequest, GetDependenciesResponse,
    GetOperationsRequest, GetOperationsResponse, GetServicesResponse, TracesData,
};
use async_trait::async_trait;
use common::query::traces::TraceSummary as Found;
use common::query::{Plan, Shape};
use prost::Message as _;
use tonic::codec::CompressionEncoding::{Gzip, Zstd};
use tonic::{Request, Response, Status};

pub(super) struct Service(Api);

pub(super) fn server(api: Api) -> QueryServiceServer<Service> {
    QueryServiceServer::new(Service(api))
        .accept_compressed(Gzip)
        .accept_compressed(Zstd)
}

pub(super) fn capabilities(api: Api) -> CapabilitiesServer<Service> {
    CapabilitiesServer::new(Service(api))
        .accept_compressed(Gzip)
        .accept_compressed(Zstd)
}

#[async_trait]
impl Capabilities for Service {
    async fn get_capabilities(
        &self,
        _: Request<GetCapabilitiesRequest>,
    ) -> Result<Response<GetCapabilitiesResponse>, Status> {
        Ok(Response::new(asking::capabilities()))
    }
}

#[async_trait]
impl QueryService for Service {
    type GetTraceStream = Answers<TracesData>;
    type FindTracesStream = Answers<TracesData>;
    type FindTraceSummariesStream = Answers<FindTraceSummariesResponse>;

    async fn get_trace(&self, request: Request<GetTraceRequest>) -> Result<Response<Answers<TracesData>>, Status> {
        let call = Call::of_grpc(&request, "GetTrace");
        let GetTraceRequest { trace_id, raw_traces } = request.get_ref();
        let id = parse_trace_id(trace_id).map_err(|why| Status::invalid_argument(format!("trace_id: {why}")))?;
        let plan = Plan::traces_by_id(call.tenant()?, vec![id]);
        let traces = asking::traces(&self.0, &call, plan, *raw_traces).await?;
        match traces.is_empty() {
            true => Err(ApiError::trace_not_found().into()),
            false => Ok(Response::new(asking::otlp(traces))),
        }
    }

    async fn find_traces(&self, request: Request<FindTracesRequest>) -> Result<Response<Answers<TracesData>>, Status> {
        let call = Call::of_grpc(&request, "FindTraces");
        let query = request.into_inner().query.unwrap_or_default();
        let traces = asking::traces(&self.0, &call, self.plan(&call, &query, newest)?, query.raw_traces).await?;
        Ok(Response::new(asking::otlp(traces)))
    }

    async fn find_trace_summaries(
        &self,
        request: Request<FindTracesRequest>,
    ) -> Result<Response<Answers<FindTraceSummariesResponse>>, Status> {
        let call = Call::of_grpc(&request, "FindTraceSummaries");
        let query = request.into_inner().query.unwrap_or_default();
        let found = asking::summaries(&self.0, &call, self.plan(&call, &query, summaries_shape)?).await?;
        let summary = |summary: &Found| {
            let (root_service_name, root_operation_name) = root_of(summary);
            let counts = summary.counts();
            TraceSummary {
                trace_id: summary.trace_id.to_string(),
                root_service_name,
                root_operation_name,
                min_start_time_unix_nano: summary.start.0,
                max_end_time_unix_nano: summary.end.0,
                span_count: count(counts.spans),
                error_span_count: count(counts.errors),
                orphan_span_count: count(summary.orphans),
                services: services_of(summary),
            }
        };
        let write = |found: &[Found]| FindTraceSummariesResponse {
            summaries: found.iter().map(summary).collect(),
        };
        Ok(Response::new(asking::found(&found, write, |message| {
            message.encoded_len()
        })))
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
        Ok(Response::new(GetOperationsResponse { operations }))
    }

    async fn get_dependencies(
        &self,
        request: Request<GetDependenciesRequest>,
    ) -> Result<Response<GetDependenciesResponse>, Status> {
        let call = Call::of_grpc(&request, "GetDependencies");
        let GetDependenciesRequest { start_time, end_time } = *request.get_ref();
        let found = asking::dependencies(&self.0, &call, start_time, end_time).await?;
        Ok(found.map(|dependencies| GetDependenciesResponse { dependencies }))
    }
}

impl Service {
    fn plan(&self, call: &Call, query: &TraceQueryParameters, shape: fn(usize) -> Shape) -> Result<Plan, Status> {
        if query.pagination.is_some() {
            // Whoever asks for pages takes an answer without a next one for all there is.
            return Err(Status::invalid_argument(
                "pagination is not supported over gRPC: use GET /api/v3/trace-summaries",
            ));
        }
        if query.start_time_min.is_none() || query.start_time_max.is_none() {
            return Err(Status::invalid_argument(
                "start_time_min and start_time_max are required",
            ));
        }
        let search = Search {
            service: &query.service_name,
            operation: &query.operation_name,
            attributes: query.attributes.clone(),
            start: query.start_time_min,
            end: query.start_time_max,
            min_duration: query.duration_min,
            max_duration: query.duration_max,
            depth: query.search_depth,
            filter: query.filter.as_ref(),
        };
        search.plan(&self.0, call, shape)
    }
}
