//! Round-trip tests for service graph queries.

use super::*;
use crate::query::graph::{CallFunction, CallKey, CallSide, ServiceGraphQuery};
use common_testing::golden;

#[test]
fn service_graph_plans_round_trip() {
    let key = |side| CallKey {
        side,
        key: GroupKey {
            column: Column::span("k"),
            bucket: None,
        },
    };
    let query = ServiceGraphQuery {
        by: [CallSide::Client, CallSide::Server, CallSide::Call].map(key).to_vec(),
        functions: vec![
            CallFunction::Calls,
            CallFunction::Failed,
            CallFunction::Time(CallSide::Client),
            CallFunction::Times(CallSide::Server),
            CallFunction::Within {
                side: CallSide::Call,
                nanos: 300,
            },
        ],
    };
    let plan = QueryPlan {
        shape: QueryShape::ServiceGraph(query),
        ..QueryPlan::traces_by_id(TenantId::new(3, 4), Vec::new())
    };
    let bytes = encode_plan(&plan, WireSchema::V5).unwrap();
    golden::assert_bytes_match("plans-v2.txt", "service graph", &bytes);
    assert_eq!(decode_plan(&bytes, WireSchema::V5).unwrap(), plan);
}

#[test]
fn wait_times_and_addresses_round_trip() {
    let plan = |query| QueryPlan {
        shape: QueryShape::ServiceGraph(query),
        ..QueryPlan::traces_by_id(TenantId::new(3, 4), Vec::new())
    };
    let mut query = ServiceGraphQuery::details();
    let client_key = |key: &str| CallKey {
        side: CallSide::Client,
        key: GroupKey {
            column: Column::span(key),
            bucket: None,
        },
    };
    query.by = vec![client_key("server.address"), client_key("server.port")];
    query
        .functions
        .retain(|function| *function != CallFunction::Times(CallSide::Client));
    let details = plan(query);
    let bytes = encode_plan(&details, WireSchema::V5).unwrap();
    golden::assert_bytes_match("plans-v3.txt", "service graph with waits and addresses", &bytes);
    assert_eq!(decode_plan(&bytes, WireSchema::V5).unwrap(), details);
}
