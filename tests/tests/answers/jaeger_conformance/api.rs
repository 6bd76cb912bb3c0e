//! Clients for the Jaeger APIs other than HTTP v1: v3 over HTTP, and the gRPC services.

use super::searches::{json_string, json_strings};
use super::target::JaegerTarget;
use super::version3::{decode_spans, sorted};
use super::wire::{
    DependencyListResponse, EmptyRequest, FoundTrace, FoundTraces, GetDependencies, GetOperations, GetTrace, GetTraces,
    JaegerFindRequest, JaegerQueryParameters, JaegerTraceSummary, Operation, OperationListResponse, ProtoTime,
    QueryAttribute, ServiceListResponse, SummaryListResponse, V2OperationListResponse, V2SpanChunk,
};
use common_model::ids::{SpanId, TraceId};
use common_model::otlp::decode;
use common_model::span::Span;
use common_model::time::UnixNanos;
use common_plan::query::scalar::{format_rfc3339, parse_rfc3339};
use opentelemetry_proto::tonic::common::v1::{AnyValue, any_value::Value as Typed};
use opentelemetry_proto::tonic::trace::v1::TracesData;
use prost::Message;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use tonic::{Code, Status};

/// One of the Jaeger APIs that run the same cases as HTTP v1.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum JaegerApi {
    /// `/api/v3`
    Http,
    /// `jaeger.api_v3`
    V3,
    /// `jaeger.storage.v2`
    Storage,
    /// `jaeger.api_v2`, which has its own span model and no summaries
    V2,
}

/// Search parameters, including the time range, under their HTTP names.
pub type SearchParamList<'p> = [(&'p str, String)];

impl JaegerApi {
    pub const ALL: [Self; 4] = [Self::Http, Self::V3, Self::Storage, Self::V2];
    pub const WITH_SUMMARIES: [Self; 3] = [Self::Http, Self::V3, Self::Storage];

    fn call<A: Message + Default + 'static>(
        self,
        target: &JaegerTarget,
        account: u32,
        method: &str,
        request: impl Message + 'static,
    ) -> Result<Vec<A>, Status> {
        let service = match (self, method) {
            (Self::Storage, "GetDependencies") => "jaeger.storage.v2.DependencyReader",
            (Self::Storage, _) => "jaeger.storage.v2.TraceReader",
            (Self::V2, _) => "jaeger.api_v2.QueryService",
            (Self::Http | Self::V3, _) => "jaeger.api_v3.QueryService",
        };
        target.call(account, &format!("/{service}/{method}"), request)
    }

    /// Makes a unary call and returns its response.
    fn call_unary<A: Message + Default + 'static>(
        self,
        target: &JaegerTarget,
        account: u32,
        method: &str,
        request: impl Message + 'static,
    ) -> A {
        let responses = self.call::<A>(target, account, method, request);
        let responses = responses.unwrap_or_else(|status| panic!("{self:?}: {method}: {status}"));
        let [response] =
            <[A; 1]>::try_from(responses).unwrap_or_else(|all| panic!("{self:?}: {method}: {} answers", all.len()));
        response
    }

    pub fn services(self, target: &JaegerTarget, account: u32) -> Vec<String> {
        match self {
            Self::Http => json_strings(&get_json(target, account, "/api/v3/services", &[])["services"]),
            _ => {
                self.call_unary::<ServiceListResponse>(target, account, "GetServices", EmptyRequest {})
                    .services
            }
        }
    }

    /// Returns the name and span kind of each operation.
    pub fn operations(self, target: &JaegerTarget, account: u32, service: &str) -> Vec<(String, String)> {
        let request = GetOperations {
            service: service.to_owned(),
            span_kind: String::new(),
        };
        let found = match self {
            Self::Http => {
                let response = get_json(
                    target,
                    account,
                    "/api/v3/operations",
                    &[("service", service.to_owned())],
                );
                let list = response["operations"].as_array().expect("operations").iter();
                return list
                    .map(|operation| (json_string(&operation["name"]), json_string(&operation["spanKind"])))
                    .collect();
            }
            Self::V2 => {
                let found: V2OperationListResponse = self.call_unary(target, account, "GetOperations", request);
                let names: BTreeSet<_> = found
                    .operations
                    .iter()
                    .map(|operation| operation.name.clone())
                    .collect();
                assert_eq!(found.names, names.into_iter().collect::<Vec<_>>());
                found.operations
            }
            _ => {
                self.call_unary::<OperationListResponse>(target, account, "GetOperations", request)
                    .operations
            }
        };
        let pair = |Operation { name, span_kind }| (name, span_kind);
        found.into_iter().map(pair).collect()
    }

    /// Returns the raw spans of a trace, or none if the trace is unknown.
    pub fn trace(self, target: &JaegerTarget, account: u32, id: &str) -> Vec<Span> {
        let trace: TraceId = id.parse().expect("a trace id");
        let request = |trace_id: &[u8]| GetTrace {
            trace_id: trace_id.to_vec(),
            start_time: Some(ProtoTime::from_nanos(1)),
            end_time: Some(ProtoTime::from_nanos(2)),
            raw_traces: self != Self::Storage,
        };
        match self {
            Self::Http => {
                let reply = target.get(account, &format!("/api/v3/traces/{id}?rawTraces=true"));
                match reply.status {
                    404 => Vec::new(),
                    status => {
                        assert_eq!(status, 200, "{reply:?}");
                        decode_spans(&reply.json()["result"])
                    }
                }
            }
            Self::V3 => spans_from_otlp(&empty_if_not_found(self.call(
                target,
                account,
                "GetTrace",
                request(id.as_bytes()),
            ))),
            Self::V2 => spans_from_v2(empty_if_not_found(self.call(
                target,
                account,
                "GetTrace",
                request(&trace.0),
            ))),
            Self::Storage => {
                let query = vec![request(&trace.0), request(&[0xee; 16])];
                let response = self.call(target, account, "GetTraces", GetTraces { query });
                spans_from_otlp(&response.expect("no error, whatever is known"))
            }
        }
    }

    /// Returns the raw spans of all traces that a search finds.
    pub fn traces(self, target: &JaegerTarget, account: u32, params: &SearchParamList) -> Vec<Span> {
        match self {
            Self::Http => {
                let raw = [params, &[("query.rawTraces", "true".to_owned())]].concat();
                decode_spans(&get_json(target, account, "/api/v3/traces", &raw)["result"])
            }
            Self::V2 => spans_from_v2(self.find(target, account, "FindTraces", params)),
            _ => spans_from_otlp(&self.find(target, account, "FindTraces", params)),
        }
    }

    /// Returns the summaries of the traces that a search finds, in the JSON format of the HTTP API.
    pub fn summaries(self, target: &JaegerTarget, account: u32, params: &SearchParamList) -> Vec<Value> {
        if self == Self::Http {
            let mut response = get_json(target, account, "/api/v3/trace-summaries", params);
            return response["summaries"]
                .as_array_mut()
                .map(std::mem::take)
                .expect("summaries");
        }
        let responses: Vec<SummaryListResponse> = self.find(target, account, "FindTraceSummaries", params);
        let found: Vec<JaegerTraceSummary> = responses.into_iter().flat_map(|response| response.summaries).collect();
        if self == Self::Storage {
            let ids: Vec<FoundTraces> = self.find(target, account, "FindTraceIDs", params);
            let ids = ids.iter().flat_map(|response| &response.trace_ids);
            let times = |trace: &FoundTrace| [trace.start, trace.end].map(|time| time.map(ProtoTime::as_nanos));
            let ids: Vec<_> = ids.map(|trace| (&trace.trace_id, times(trace))).collect();
            let times =
                |trace: &JaegerTraceSummary| [trace.min_start_time_unix_nano, trace.max_end_time_unix_nano].map(Some);
            let expected: Vec<_> = found.iter().map(|trace| (&trace.trace_id, times(trace))).collect();
            assert_eq!(ids, expected);
        }
        found.into_iter().map(|summary| self.summary_to_json(summary)).collect()
    }

    fn summary_to_json(self, summary: JaegerTraceSummary) -> Value {
        let services = summary
            .services
            .iter()
            .map(|service| json!({"name": service.name, "spanCount": service.span_count, "errorSpanCount": service.error_span_count}));
        let id = match self {
            Self::Storage => trace_id(&summary.trace_id).to_string(),
            _ => String::from_utf8(summary.trace_id).expect("hexadecimal digits"),
        };
        json!({
            "traceId": id,
            "rootServiceName": summary.root_service_name,
            "rootOperationName": summary.root_operation_name,
            "minStartTimeUnixNano": summary.min_start_time_unix_nano.to_string(),
            "maxEndTimeUnixNano": summary.max_end_time_unix_nano.to_string(),
            "spanCount": summary.span_count,
            "errorSpanCount": summary.error_span_count,
            "orphanSpanCount": summary.orphan_span_count,
            "services": services.collect::<Vec<_>>(),
        })
    }

    /// Returns the number of calls between services, for spans that started between two times in nanoseconds.
    pub fn dependencies(
        self,
        target: &JaegerTarget,
        account: u32,
        start: u64,
        end: u64,
    ) -> BTreeMap<(String, String), u64> {
        let [start, end] = [start, end].map(|nanos| i64::try_from(nanos).expect("a time of this century"));
        if self == Self::Http {
            let window = [("startTime", format_rfc3339(start)), ("endTime", format_rfc3339(end))];
            let response = get_json(target, account, "/api/v3/dependencies", &window);
            let calls = |dependency: &Value| json_string(&dependency["callCount"]).parse::<u64>().expect("a number");
            let edge = |dependency: &Value| {
                (
                    (json_string(&dependency["parent"]), json_string(&dependency["child"])),
                    calls(dependency),
                )
            };
            return response["dependencies"]
                .as_array()
                .expect("a list")
                .iter()
                .map(edge)
                .collect();
        }
        let request = GetDependencies {
            start_time: Some(ProtoTime::from_nanos(start)),
            end_time: Some(ProtoTime::from_nanos(end)),
        };
        let response: DependencyListResponse = self.call_unary(target, account, "GetDependencies", request);
        let edges = response.dependencies.into_iter();
        edges
            .map(|dependency| ((dependency.parent, dependency.child), dependency.call_count))
            .collect()
    }

    fn find<A: Message + Default + 'static>(
        self,
        target: &JaegerTarget,
        account: u32,
        method: &str,
        params: &SearchParamList,
    ) -> Vec<A> {
        let query = Some(self.query(params));
        let responses = self.call(target, account, method, JaegerFindRequest { query });
        responses.unwrap_or_else(|status| panic!("{self:?}: {method}: {params:?}: {status}"))
    }

    fn query(self, params: &SearchParamList) -> JaegerQueryParameters {
        let get = |name: &str| {
            let given = params
                .iter()
                .find(|(full, _)| full.strip_prefix("query.") == Some(name));
            given.map_or("", |(_, value)| value.as_str())
        };
        let time = |name| parse_rfc3339(get(name)).map(ProtoTime::from_nanos);
        let duration = |name| {
            Some(ProtoTime::from_nanos(
                get(name).strip_suffix("ns")?.parse().expect("nanoseconds"),
            ))
        };
        let attributes: BTreeMap<String, String> = serde_json::from_str(get("attributes")).unwrap_or_default();
        let attributes = attributes.into_iter().map(|(key, value)| QueryAttribute {
            key,
            value: match self {
                Self::Storage => encode_typed_value(value),
                _ => value.into_bytes(),
            },
        });
        JaegerQueryParameters {
            service_name: get("serviceName").to_owned(),
            operation_name: get("operationName").to_owned(),
            attributes: attributes.collect(),
            start_time_min: time("startTimeMin"),
            start_time_max: time("startTimeMax"),
            duration_min: duration("durationMin"),
            duration_max: duration("durationMax"),
            search_depth: get("searchDepth").parse().unwrap_or_default(),
            // The storage API uses this field number for another field.
            raw_traces: self != Self::Storage,
        }
    }

    /// Reduces spans to the fields that the cases can compare through this API.
    pub fn comparable_spans(self, spans: &[Span]) -> Vec<Span> {
        let identity = |span: &Span| Span {
            trace_id: span.trace_id,
            span_id: span.span_id,
            name: span.name.clone(),
            start: span.start,
            end: span.end,
            ..Span::default()
        };
        match self {
            Self::V2 => spans.iter().map(identity).collect(),
            _ => spans.to_vec(),
        }
    }
}

fn get_json(target: &JaegerTarget, account: u32, path: &str, params: &SearchParamList) -> Value {
    let pairs = params.iter().map(|(name, value)| (*name, value.as_str()));
    let reply = target.query(account, path, pairs);
    assert_eq!(reply.status, 200, "{path}: {params:?}: {reply:?}");
    reply.json()
}

/// Encodes an attribute value as Jaeger does when it knows the type.
fn encode_typed_value(text: String) -> Vec<u8> {
    let value = match serde_json::from_str(&text) {
        Ok(Value::Bool(bool)) => Typed::BoolValue(bool),
        Ok(Value::Number(number)) => match number.as_i64() {
            Some(int) => Typed::IntValue(int),
            None => Typed::DoubleValue(number.as_f64().expect("a number")),
        },
        _ => Typed::StringValue(text),
    };
    AnyValue { value: Some(value) }.encode_to_vec()
}

/// Returns the messages of a trace, or none if the call failed with `NotFound`.
fn empty_if_not_found<A>(response: Result<Vec<A>, Status>) -> Vec<A> {
    match response {
        Ok(messages) => {
            assert!(!messages.is_empty(), "an unknown trace is an error");
            messages
        }
        Err(status) => {
            assert_eq!(status.code(), Code::NotFound, "{status}");
            Vec::new()
        }
    }
}

fn trace_id(bytes: &[u8]) -> TraceId {
    TraceId(bytes.try_into().expect("16 bytes"))
}

fn spans_from_otlp(messages: &[TracesData]) -> Vec<Span> {
    let spans = messages.iter().flat_map(|message| {
        let spans = decode::spans(&message.encode_to_vec()).expect("OTLP");
        let traces: BTreeSet<_> = spans.iter().map(|span| span.trace_id).collect();
        assert_eq!(traces.len(), 1, "a message has spans of one trace");
        spans
    });
    sorted(spans.collect())
}

fn spans_from_v2(chunks: Vec<V2SpanChunk>) -> Vec<Span> {
    let spans = chunks.into_iter().flat_map(|chunk| chunk.spans).map(|span| {
        let start = span.start_time.expect("a start").as_nanos();
        Span {
            trace_id: trace_id(&span.trace_id),
            span_id: SpanId(span.span_id.try_into().expect("8 bytes")),
            name: span.operation_name.into(),
            start: UnixNanos(start),
            end: UnixNanos(start + span.duration.expect("a duration").as_nanos()),
            ..Span::default()
        }
    });
    sorted(spans.collect())
}
