//! `jaeger.storage.v2`: the remote storage API that a Jaeger binary calls when its `jaeger_storage` points to this
//! address.

use super::JaegerGrpcService;
use super::message::storage::capabilities_server::Capabilities;
use super::message::storage::dependency_reader_server::DependencyReader;
use super::message::storage::trace_reader_server::TraceReader;
use super::message::storage::{
    FindTraceIDsResponse, FindTraceSummariesResponse, FindTracesRequest, FoundTraceId, GetCapabilitiesRequest,
    GetCapabilitiesResponse, GetDependenciesRequest, GetDependenciesResponse, GetOperationsRequest,
    GetOperationsResponse, GetServicesRequest, GetServicesResponse, GetTracesRequest, KeyValue, Time,
    TraceQueryParameters, TracesData,
};
use super::shared::{self, GrpcResponseStream, GrpcResult, JaegerGrpcSearch, search_shape, summaries_shape};
use crate::jaeger::handlers::JaegerApiCall;
use common_macros::boxed_async;
use common_model::otlp::decode::any_value;
use common_plan::query::{QueryPlan, QueryShape};
use tonic::{Request, Response, Status};

/// Traces are returned unadjusted, because the calling Jaeger adjusts them itself.
const RAW_TRACES: bool = true;

#[boxed_async]
impl TraceReader for JaegerGrpcService {
    type GetTracesStream = GrpcResponseStream<TracesData>;
    type FindTracesStream = GrpcResponseStream<TracesData>;
    type FindTraceSummariesStream = GrpcResponseStream<FindTraceSummariesResponse>;

    /// Unknown traces are omitted, because Jaeger treats any error as a storage failure.
    async fn get_traces(&self, request: Request<GetTracesRequest>) -> GrpcResult<GrpcResponseStream<TracesData>> {
        let call = JaegerApiCall::from_grpc(&request, "GetTraces");
        let ids = request
            .get_ref()
            .query
            .iter()
            .map(|params| shared::trace_id_from_bytes(&params.trace_id));
        let plan = QueryPlan::traces_by_id(call.tenant()?, ids.collect::<Result<_, _>>()?);
        let traces = shared::fetch_traces(&self.0, &call, plan, RAW_TRACES).await?;
        Ok(Response::new(shared::stream_otlp(traces)?))
    }

    async fn get_services(&self, request: Request<GetServicesRequest>) -> GrpcResult<GetServicesResponse> {
        let services = shared::fetch_services(&self.0, &request).await?;
        Ok(Response::new(GetServicesResponse { services }))
    }

    async fn get_operations(&self, request: Request<GetOperationsRequest>) -> GrpcResult<GetOperationsResponse> {
        let operations = shared::fetch_operations(&self.0, &request).await?;
        Ok(Response::new(GetOperationsResponse { operations }))
    }

    async fn find_traces(&self, request: Request<FindTracesRequest>) -> GrpcResult<GrpcResponseStream<TracesData>> {
        let call = JaegerApiCall::from_grpc(&request, "FindTraces");
        let plan = self.storage_plan(&call, request.into_inner(), search_shape)?;
        let traces = shared::fetch_traces(&self.0, &call, plan, RAW_TRACES).await?;
        Ok(Response::new(shared::stream_otlp(traces)?))
    }

    async fn find_trace_i_ds(&self, request: Request<FindTracesRequest>) -> GrpcResult<FindTraceIDsResponse> {
        let call = JaegerApiCall::from_grpc(&request, "FindTraceIDs");
        let plan = self.storage_plan(&call, request.into_inner(), summaries_shape)?;
        let found = shared::fetch_summaries(&self.0, &call, plan).await?;
        let trace_ids = found.iter().map(|summary| FoundTraceId {
            trace_id: summary.trace_id.0.to_vec(),
            start: Some(Time::from_nanos(summary.start.0)),
            end: Some(Time::from_nanos(summary.end.0)),
        });
        let trace_ids = trace_ids.collect();
        Ok(Response::new(FindTraceIDsResponse { trace_ids }))
    }

    async fn find_trace_summaries(
        &self,
        request: Request<FindTracesRequest>,
    ) -> GrpcResult<GrpcResponseStream<FindTraceSummariesResponse>> {
        let call = JaegerApiCall::from_grpc(&request, "FindTraceSummaries");
        let plan = self.storage_plan(&call, request.into_inner(), summaries_shape)?;
        let found = shared::fetch_summaries(&self.0, &call, plan).await?;
        Ok(Response::new(shared::stream_summaries(&found, |id| id.0.to_vec())))
    }
}

#[boxed_async]
impl DependencyReader for JaegerGrpcService {
    async fn get_dependencies(&self, request: Request<GetDependenciesRequest>) -> GrpcResult<GetDependenciesResponse> {
        Ok(Response::new(shared::fetch_dependencies(&self.0, &request).await?))
    }
}

#[boxed_async]
impl Capabilities for JaegerGrpcService {
    async fn get_capabilities(&self, _: Request<GetCapabilitiesRequest>) -> GrpcResult<GetCapabilitiesResponse> {
        Ok(Response::new(shared::capabilities()))
    }
}

impl JaegerGrpcService {
    fn storage_plan(
        &self,
        call: &JaegerApiCall,
        request: FindTracesRequest,
        shape: fn(usize) -> QueryShape,
    ) -> Result<QueryPlan, Status> {
        let query: TraceQueryParameters = request.query.unwrap_or_default();
        let search = JaegerGrpcSearch {
            service: &query.service_name,
            operation: &query.operation_name,
            attributes: query
                .attributes
                .iter()
                .map(attribute_to_strings)
                .collect::<Result<_, _>>()?,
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

/// Converts an attribute to a key and a string value. Attributes are compared as strings, as in the HTTP API.
fn attribute_to_strings(attribute: &KeyValue) -> Result<(String, String), Status> {
    let value = any_value(&attribute.value);
    let value = value.map_err(|reason| Status::invalid_argument(format!("attribute {:?}: {reason}", attribute.key)))?;
    Ok((attribute.key.clone(), value.to_text()))
}
