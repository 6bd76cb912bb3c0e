//! Round-trip tests for the plans and results of the search for crossing traces.

use super::*;
use crate::query::graph::ServiceGraphQuery;
use crate::query::parts::{HiddenSpans, HiddenTraces, PartInventory, PartQuery, RestrictedQuery, TraceGrouping};
use common_testing::golden;
use std::time::Duration;

const STARTS: TimeRange = TimeRange {
    start: UnixNanos(5),
    end: UnixNanos(6),
};
const TRACE: TraceId = TraceId([7; 16]);

#[test]
fn plans_for_parts_require_schema_v4() {
    let hidden = |traces| HiddenSpans {
        starts: STARTS.into(),
        traces,
    };
    let restricted = RestrictedQuery {
        grouping: TraceGrouping::Calls(ServiceGraphQuery::default()),
        hidden: vec![
            hidden(HiddenTraces::Listed(vec![TRACE])),
            hidden(HiddenTraces::Unlisted {
                slots: vec![true, false],
                listed: vec![TRACE],
            }),
        ],
    };
    let starts = STARTS.into();
    for (name, shape) in [
        ("inventory", QueryShape::Part(PartQuery::Inventory { all_days: true })),
        ("matching traces", QueryShape::Part(PartQuery::Matching { limit: 9 })),
        (
            "rootless traces",
            QueryShape::Part(PartQuery::Rootless { starts, limit: 9 }),
        ),
        ("stored traces", QueryShape::Part(PartQuery::Stored(vec![TRACE]))),
        ("restricted service graph", QueryShape::Restricted(restricted)),
    ] {
        let plan = QueryPlan {
            shape,
            ..QueryPlan::traces_by_id(TenantId::new(3, 4), Vec::new())
        };
        let bytes = encode_plan(&plan, WireSchema::V5).unwrap();
        golden::assert_bytes_match("plans-v4.txt", name, &bytes);
        assert_eq!(decode_plan(&bytes, WireSchema::V5).unwrap(), plan);
    }
}

#[test]
fn results_for_parts_round_trip() {
    let mut inventory = PartInventory {
        max_trace_duration: Some(Duration::from_secs(2)),
        longest_block: Duration::from_secs(3),
        ..PartInventory::default()
    };
    inventory.add(STARTS, 9);
    for (name, result) in [
        ("inventory", QueryResult::Inventory(inventory)),
        ("trace ids", QueryResult::TraceIds(vec![TRACE])),
    ] {
        let bytes = encode_result(&result, WireSchema::V5).unwrap();
        golden::assert_bytes_match("answers-v4.txt", name, &bytes);
        assert_eq!(decode_result(&bytes, WireSchema::V5).unwrap(), result);
    }
}
