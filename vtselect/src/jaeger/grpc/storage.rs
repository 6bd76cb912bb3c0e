//! `jaeger.storage.v2`: what a Jaeger binary asks when its `jaeger_storage` names this address.

use super::super::handlers::Call;
use super::asking::{self, Answers, Api, Search, count, newest, root_of, services_of, summaries_shape};
use super::message::storage::capabilities_server::{Capabilities, CapabilitiesServer};
use super::message::storage::dependency_reader_server::{DependencyReader, DependencyReaderServer};
use super::message::storage::trace_reader_server::{TraceReader, TraceReaderServer};
use super::message::storage::{
    FindTraceIDsResponse, FindTraceSummariesResponse, FindTracesRequest, FoundTraceId, GetCapabilitiesRequest,
    GetCapabilitiesResponse, GetDependenciesRequest, GetDependenciesResponse, GetOperationsRequest,
    GetOperationsResponse, GetServicesRequest, GetServicesResponse, GetTracesRequest, KeyValue, Time,
    TraceQueryParameters, TraceSummary, TracesData,
};
use async_trait::async_trait;
use common::otlp::decode::any_value;
use common::query::traces::TraceSummary as Found;
use common::query::{Plan, Shape};
use prost::Message as _;
use tonic::codec::CompressionEncoding::{Gzip, Zstd};
use tonic::{Request, Response, Status};

/// Traces as they are stored: the Jaeger that asks repairs them itself.
const RAW: bool = true;

/// The service of all.
pub(super) struct Storage(Api);

pub(super) fn trace_reader(api: Api) -> TraceReaderServer<Storage> {
    TraceReaderServer::new(Storage(api))
        .accept_compressed(Gzip)
        .accept_compressed(Zstd)
}

pub(super) fn dependency_reader(api: Api) -> DependencyReaderServer<Storage> {
    DependencyReaderServer::new(Storage(api))
        .accept_compressed(Gzip)
        .accept_compressed(Zstd)
}

pub(super) fn capabilities(api: Api) -> CapabilitiesServer<Storage> {
    CapabilitiesServer::new(Storage(api))
        .accept_compressed(Gzip)
        .accept_compressed(Zstd)
}

#[async_trait]
impl TraceReader for Storage {
    type GetTracesStream = Answers<TracesData>;
    type FindTracesStream = Answers<TracesData>;
    type FindTraceSummariesStream = Answers<FindTraceSummariesResponse>;

    /// Unknown traces are left out: Jaeger takes any error for a failure of the storage.
    async fn get_traces(&self, request: Request<GetTracesRequest>) -> Result<Response<Answers<TracesData>>, Status> {
        let call = Call::of_grpc(&request, "GetTraces");
        let ids = request.get_ref().query.iter().map(|of| asking::trace_id(&of.trace_id));
        let plan = Plan::traces_by_id(call.tenant()?, ids.collect::<Result<_, _>>()?);
        let traces = asking::traces(&self.0, &call, plan, RAW).await?;
        Ok(Response::new(asking::otlp(traces)))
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

    async fn find_traces(&self, request: Request<FindTracesRequest>) -> Result<Response<Answers<TracesData>>, Status> {
        let call = Call::of_grpc(&request, "FindTraces");
        let plan = self.plan(&call, request.into_inner(), newest)?;
        let traces = asking::traces(&self.0, &call, plan, RAW).await?;
        Ok(Response::new(asking::otlp(traces)))
    }

    async fn find_trace_i_ds(
        &self,
        request: Request<FindTracesRequest>,
    ) -> Result<Response<FindTraceIDsResponse>, Status> {
        let call = Call::of_grpc(&request, "FindTraceIDs");
        let plan = self.plan(&call, request.into_inner(), summaries_shape)?;
        let found = asking::summaries(&self.0, &call, plan).await?;
        let trace_ids = found.iter().map(|summary| FoundTraceId {
            trace_id: summary.trace_id.0.to_vec(),
            start: Some(Time::of(summary.start.0)),
            end: Some(Time::of(summary.end.0)),
        });
        let trace_ids = trace_ids.collect();
        Ok(Response::new(FindTraceIDsResponse { trace_ids }))
    }

    async fn find_trace_summaries(
        &self,
        request: Request<FindTracesRequest>,
    ) -> Result<Response<Answers<FindTraceSummariesResponse>>, Status> {
        let call = Call::of_grpc(&request, "FindTraceSummaries");
        let plan = self.plan(&call, request.into_inner(), summaries_shape)?;
        let found = asking::summaries(&self.0, &call, plan).await?;
        let summary = |summary: &Found| {
            let (root_service_name, root_operation_name) = root_of(summary);
            let counts = summary.counts();
            TraceSummary {
                trace_id: summary.trace_id.0.to_vec(),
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
}

#[async_trait]
impl DependencyReader for Storage {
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

#[async_trait]
impl Capabilities for Storage {
    async fn get_capabilities(
        &self,
        _: Request<GetCapabilitiesRequest>,
    ) -> Result<Response<GetCapabilitiesResponse>, Status> {
        Ok(Response::new(asking::capabilities()))
    }
}

impl Storage {
    fn plan(&self, call: &Call, request: FindTracesRequest, shape: fn(usize) -> Shape) -> Result<Plan, Status> {
        let query: TraceQueryParameters = request.query.unwrap_or_default();
        let search = Search {
            service: &query.service_name,
            operation: &query.operation_name,
            attributes: query.attributes.iter().map(attribute).collect::<Result<_, _>>()?,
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

/// Attributes are compared by their texts, as over HTTP.
fn attribute(of: &KeyValue) -> Result<(String, String), Status> {
    let value = any_value(&of.value);
    let value = value.map_err(|why| Status::invalid_argument(format!("attribute {:?}: {why}", of.key)))?;
    Ok((of.key.clone(), value.to_text()))
}
