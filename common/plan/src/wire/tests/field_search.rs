//! Tests for the additions of schema V6: searches in several fields, and the qualifiers of databases.

use super::*;
use crate::query::graph::{ConnectionType, ServiceGraphQuery, stored_database_name};
use crate::query::traces::{SpanGroupsQuery, SpanSelector, SpanSetStage};
use common_testing::golden;

fn plan(filter: SpanFilter, shape: QueryShape) -> QueryPlan {
    QueryPlan {
        tenant: TenantId::new(3, 4),
        range: TimeRange::new(UnixNanos(5), UnixNanos::MAX),
        filter,
        shape,
    }
}

#[test]
fn searches_in_several_fields_require_schema_v6() {
    let search = SpanFilter::AnyField(Box::new(FieldSearch {
        fields: FieldSet {
            columns: vec![Column::Field(SpanField::Name)],
            key_prefixes: vec![(AttrOwner::SPAN, "k".into()), (AttrOwner::Event, "".into())],
        },
        filter: TextFilter::Phrase("a".into()),
    }));
    let in_filter = plan(search.clone(), QueryShape::Columns);
    let bytes = encode_plan(&in_filter, WireSchema::V6).unwrap();
    golden::assert_bytes_match("plans-v6.txt", "field search", &bytes);
    // Retention rules store such filters.
    golden::assert_bytes_match("plans-v6.txt", "field search", &encode_stored_plan(&in_filter).unwrap());
    assert_eq!(decode_plan(&bytes, WireSchema::V6).unwrap(), in_filter);

    let sides = (
        SpanSelector::Spans(SpanFilter::All),
        SpanSelector::Spans(search.clone()),
    );
    let groups = SpanGroupsQuery {
        stages: vec![SpanSetStage::Select(SpanSelector::Both(sides.into()))],
        by: Vec::new(),
        functions: Vec::new(),
        per_field: Vec::new(),
    };
    let count = AggregateQuery {
        by: Vec::new(),
        functions: vec![AggregateFunction {
            kind: FunctionKind::Count,
            columns: Vec::new(),
            condition: Some(!search),
        }],
    };
    let in_shape = |shape| plan(SpanFilter::All, shape);
    for plan in [
        in_filter,
        in_shape(QueryShape::Aggregate(count)),
        in_shape(QueryShape::SpanGroups(groups)),
    ] {
        let refused = encode_plan(&plan, WireSchema::V5);
        assert!(matches!(refused, Err(WireError::Unsupported(_))), "{refused:?}");
    }
}

#[test]
fn databases_have_no_qualifiers_in_schema_v5() {
    let calls_to = |servers: &[&str]| {
        let states = [State::Count(Count::default())];
        let mut groups = AggregateGroups::new(3, &states);
        for server in servers {
            let key = [
                GroupKeyValue::Text("shop"),
                GroupKeyValue::Text(server),
                ConnectionType::Database.key(),
            ];
            let key: Vec<u8> = key.into_iter().flat_map(GroupKeyValue::to_bytes).collect();
            groups.get_or_insert(&key, &states);
        }
        let stats = ScanStats::default();
        QueryResult::Groups { groups, stats }
    };
    let on_port = |port| stored_database_name("app", "", "db.internal", port);
    let without_host = stored_database_name("app", "mysql", "", "");
    let stored = calls_to(&[&on_port("5432"), &on_port("6379"), &without_host]);
    let graph = plan(SpanFilter::All, QueryShape::ServiceGraph(ServiceGraphQuery::default()));
    let sent_in = |schema| result_adapter(&graph, schema)(stored.clone());
    assert_eq!(sent_in(WireSchema::V5), calls_to(&["db.internal", "app"]));
    assert_eq!(sent_in(WireSchema::V6), stored);
}
