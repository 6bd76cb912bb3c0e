//! Reads spans back from a server through the Jaeger API.

use super::{RequestEntry, span_name};
use crate::process::Client;
use serde::Deserialize;
use std::collections::{BTreeMap, HashMap};

/// Number of trace ids per query.
const IDS_PER_QUERY: usize = 100;

#[derive(Deserialize)]
pub(super) struct JaegerResponse {
    data: Vec<JaegerTrace>,
}

#[derive(Deserialize)]
struct JaegerTrace {
    #[serde(rename = "traceID")]
    id: String,
    spans: Vec<JaegerSpan>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct JaegerSpan {
    #[serde(rename = "traceID")]
    trace: String,
    #[serde(rename = "spanID")]
    id: String,
    operation_name: String,
}

pub(super) fn query_traces(server: &Client, query: &str) -> JaegerResponse {
    let body = server
        .try_get_complete(&format!("/select/jaeger/api/traces?{query}"))
        .expect("a response");
    serde_json::from_str(&body).unwrap_or_else(|error| panic!("{query}: {error}"))
}

/// Looks up all traces in the history by id. Returns a map from span id to trace id.
pub(super) fn found_by_id(server: &Client, history: &BTreeMap<u64, RequestEntry>) -> HashMap<u64, u128> {
    let ids = history.values().flat_map(|entry| &entry.spans).map(|ids| ids.trace);
    let ids: Vec<u128> = ids.collect::<std::collections::BTreeSet<_>>().into_iter().collect();
    let mut found = HashMap::new();
    for ids in ids.chunks(IDS_PER_QUERY) {
        let query: Vec<String> = ids.iter().map(|id| format!("traceID={id:032x}")).collect();
        collect(query_traces(server, &query.join("&")), &mut found);
    }
    found
}

pub(super) fn collect(response: JaegerResponse, found: &mut HashMap<u64, u128>) {
    for trace in response.data {
        for span in trace.spans {
            assert_eq!(span.trace, trace.id, "a span in another trace");
            let id = u64::from_str_radix(&span.id, 16).expect("a span id");
            assert_eq!(span.operation_name, span_name(id), "the name of span {id:x}");
            let trace = u128::from_str_radix(&trace.id, 16).expect("a trace id");
            assert_eq!(found.insert(id, trace), None, "span {id:x} is duplicated");
        }
    }
}
