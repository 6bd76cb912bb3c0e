//! `jaeger.api_v3.QueryService`, which returns traces as OTLP.

use super::JaegerGrpcService;
use super::message::api_v3::capabilities_server::Capabilities;
use super::message::api_v3::query_service_server::QueryService;
use super::message::api_v3::{FindTracesRequest, GetServicesRequest, GetTraceRequest, TraceQueryParameters};
use super::message::storage::{
    FindTraceSummariesResponse, GetCapabilitiesRequest, GetCapabilitiesResponse, GetDependenciesRequest,
    GetDependenciesResponse, GetOperationsRequest, GetOperationsResponse, GetServicesResponse, TracesData,
};
use super::shared::{self, GrpcResponseStream, GrpcResult, JaegerGrpcSearch, search_shape, summaries_shape};
use crate::jaeger::handlers::JaegerApiCall;
use common_macros::boxed_async;
use common_model::ids::TraceId;
use common_model::pasted::PastedId as _;
use common_plan::query::{QueryPlan, QueryShape};
use tonic::{Request, Response, Status};

#[boxed_async]
impl Capabilities for JaegerGrpcService {
    async fn get_capabilities(&self, _: Request<GetCapabilitiesRequest>) -> GrpcResult<GetCapabilitiesResponse> {
        Ok(Response::new(shared::capabilities()))
    }
}

#[boxed_async]
impl QueryService for JaegerGrpcService {
    type GetTraceStream = GrpcResponseStream<TracesData>;
    type FindTracesStream = GrpcResponseStream<TracesData>;
    type FindTraceSummariesStream = GrpcResponseStream<FindTraceSummariesResponse>;

    async fn get_trace(&self, request: Request<GetTraceRequest>) -> GrpcResult<GrpcResponseStream<TracesData>> {
        let call = JaegerApiCall::from_grpc(&request, "GetTrace");
        let GetTraceRequest { trace_id, raw_traces } = request.get_ref();
        let id =
            TraceId::from_pasted(trace_id).map_err(|reason| Status::invalid_argument(format!("trace_id: {reason}")))?;
        let traces = shared::fetch_trace(&self.0, &call, id, *raw_traces).await?;
        Ok(Response::new(shared::stream_otlp(traces)?))
    }

    async fn find_traces(&self, request: Request<FindTracesRequest>) -> GrpcResult<GrpcResponseStream<TracesData>> {
        let call = JaegerApiCall::from_grpc(&request, "FindTraces");
        let query = request.into_inner().query.unwrap_or_default();
        let plan = self.api_v3_plan(&call, &query, search_shape)?;
        let traces = shared::fetch_traces(&self.0, &call, plan, query.raw_traces).await?;
        Ok(Response::new(shared::stream_otlp(traces)?))
    }

    async fn find_trace_summaries(
        &self,
        request: Request<FindTracesRequest>,
    ) -> GrpcResult<GrpcResponseStream<FindTraceSummariesResponse>> {
        let call = JaegerApiCall::from_grpc(&request, "FindTraceSummaries");
        let query = request.into_inner().query.unwrap_or_default();
        let found = shared::fetch_summaries(&self.0, &call, self.api_v3_plan(&call, &query, summaries_shape)?).await?;
        Ok(Response::new(shared::stream_summaries(&found, |id| {
            id.to_string().into_bytes()
        })))
    }

    async fn get_services(&self, request: Request<GetServicesRequest>) -> GrpcResult<GetServicesResponse> {
        let services = shared::fetch_services(&self.0, &request).await?;
        Ok(Response::new(GetServicesResponse { services }))
    }

    async fn get_operations(&self, request: Request<GetOperationsRequest>) -> GrpcResult<GetOperationsResponse> {
        let operations = shared::fetch_operations(&self.0, &request).await?;
        Ok(Response::new(GetOperationsResponse { operations }))
    }

    async fn get_dependencies(&self, request: Request<GetDependenciesRequest>) -> GrpcResult<GetDependenciesResponse> {
        Ok(Response::new(shared::fetch_dependencies(&self.0, &request).await?))
    }
}

impl JaegerGrpcService {
    fn api_v3_plan(
        &self,
        call: &JaegerApiCall,
        query: &TraceQueryParameters,
        shape: fn(usize) -> QueryShape,
    ) -> Result<QueryPlan, Status> {
        if query.pagination.is_some() {
            // A client that requests pagination would treat a response without a next page as complete.
            return Err(Status::invalid_argument(
                "pagination is not supported over gRPC: use GET /api/v3/trace-summaries",
            ));
        }
        if query.start_time_min.is_none() || query.start_time_max.is_none() {
            return Err(Status::invalid_argument(
                "start_time_min and start_time_max are required",
            ));
        }
        let search = JaegerGrpcSearch {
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
        search.into_plan(&self.0, call, shape)
    }
}
