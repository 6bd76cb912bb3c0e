//! Questions for the service graph cross the wire.

use super::*;
use crate::golden;
use crate::query::graph::{CallFunction, CallKey, GraphQuery, Side};

#[test]
fn service_graphs_survive() {
    let key = |of| CallKey {
        of,
        key: GroupKey {
            column: Column::span("k"),
            bucket: None,
        },
    };
    let query = GraphQuery {
        by: [Side::Client, Side::Server, Side::Call].map(key).to_vec(),
        functions: vec![
            CallFunction::Calls,
            CallFunction::Failed,
            CallFunction::Time(Side::Client),
            CallFunction::Times(Side::Server),
            CallFunction::Within {
                side: Side::Call,
                nanos: 300,
            },
        ],
    };
    let plan = Plan {
        shape: Shape::ServiceGraph(query),
        ..Plan::traces_by_id(TenantId::new(3, 4), Vec::new())
    };
    let bytes = encode_plan(&plan, Schema::V2).unwrap();
    golden::same("plans-v2.txt", "service graph", &bytes);
    assert_eq!(decode_plan(&bytes, Schema::V2).unwrap(), plan);
    assert_eq!(Schema::for_plan(&plan, &[1]), None);
}

#[test]
fn waits_and_addresses_are_asked_only_of_nodes_that_know_them() {
    let plan = |query| Plan {
        shape: Shape::ServiceGraph(query),
        ..Plan::traces_by_id(TenantId::new(3, 4), Vec::new())
    };
    let details = plan(GraphQuery::details());
    let bytes = encode_plan(&details, Schema::V3).unwrap();
    golden::same("plans-v3.txt", "service graph with waits and addresses", &bytes);
    assert_eq!(decode_plan(&bytes, Schema::V3).unwrap(), details);
    assert_eq!(Schema::for_plan(&details, &[1, 2]), None);
    assert_eq!(
        Schema::for_plan(&plan(GraphQuery::summary()), &[1, 2]),
        Some(Schema::V2)
    );
}
