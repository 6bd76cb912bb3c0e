//! Tests that results round-trip and are encoded as in the last release.

use super::*;
use common_testing::golden;

/// Checks a result against its golden file. For groups, that has the serde form, which large keys are sent in.
fn check(name: &str, result: &QueryResult) {
    let serde_form = postcard::to_stdvec(result).unwrap();
    let sent = encode_result(result, WireSchema::V5).unwrap();
    match result {
        QueryResult::Groups { .. } => golden::assert_bytes_match("groups-v2.txt", name, &serde_form),
        _ => golden::assert_bytes_match("answers-v1.txt", name, &sent),
    }
    for bytes in [serde_form, sent] {
        let received = decode_result(&bytes, WireSchema::V5).unwrap();
        // The debug comparison handles NaNs.
        assert!(
            debug_eq(&received, result) || received == *result,
            "{name}: {received:?}"
        );
    }
}

fn columns() -> ColumnRows {
    let values = [
        AttrValue::Empty,
        "text".into(),
        false.into(),
        (-7i64).into(),
        f64::NAN.into(),
        AttrValue::Bytes([1, 2].as_slice().into()),
        AttrValue::Array(vec![1i64.into()]),
        AttrValue::Map(vec![Attribute::new("k", true)]),
    ];
    ColumnRows {
        len: 9,
        columns: vec![
            RowValues::Dict {
                values: vec!["x".into()],
                codes: [vec![None; 8], vec![Some(0)]].concat(),
            },
            RowValues::Values(values.into_iter().map(Some).chain([None]).collect()),
        ],
    }
}

#[test]
fn each_kind_of_result_round_trips() {
    let operation = ServiceOperation {
        name: "GET".into(),
        kind: SpanKind::SERVER,
    };
    let mut keyless = AggregateGroups::new(0, &[]);
    keyless.get_or_insert(&[], &[]);
    let levels = [AttrLevel::Resource, AttrLevel::Scope, AttrLevel::Span];
    let full = super::traces::full();
    let found = RankedTrace {
        rank: 9,
        trace: Trace {
            trace_id: full.trace_id,
            spans: vec![full.clone(), Span::default()],
        },
    };
    let results = [
        QueryResult::Traces {
            found: vec![found],
            stats: stats(),
        },
        QueryResult::Services(["a".into(), "b".into()].into()),
        QueryResult::Operations([operation].into()),
        QueryResult::AttributeNames(levels.map(|level| (level, "k".into())).into()),
        QueryResult::Rows {
            parts: vec![ResultRowBatch::Spans(vec![full]), ResultRowBatch::Columns(columns())],
            stats: stats(),
        },
        QueryResult::Groups {
            groups: keyless,
            stats: stats(),
        },
        QueryResult::Columns {
            spans: [(Column::span("k"), 2), (Column::Field(SpanField::Name), 3)].into(),
            stats: stats(),
        },
    ];
    // Each is named after its variant, and variant 4 is reserved.
    for (index, result) in [0, 1, 2, 3, 5, 6, 7].into_iter().zip(&results) {
        check(&format!("answer {index}"), result);
    }
}

/// The hashes that nodes use to distinguish values must also be the same in all releases.
#[test]
fn each_kind_of_state_round_trips() {
    let values = [("12", 5), ("12", 5), ("x", -7), ("30ms", 1_000)].map(|(text, number)| (text.to_owned(), number));
    let names = ["count", "sum", "least", "greatest", "quantile", "uniq"];
    for (name, state) in names.into_iter().zip(states(&values, false)) {
        let result = QueryResult::Groups {
            groups: group(state),
            stats: stats(),
        };
        check(name, &result);
    }
}

#[test]
fn typed_keys_round_trip() {
    let values = [
        GroupKeyValue::Missing,
        GroupKeyValue::Text("200"),
        GroupKeyValue::Text(""),
        GroupKeyValue::Int(200),
        GroupKeyValue::Double(0.5),
        GroupKeyValue::Bool(false),
        GroupKeyValue::Bool(true),
        GroupKeyValue::TraceId(TraceId([1; 16])),
        GroupKeyValue::SpanId(SpanId([2; 8])),
        GroupKeyValue::Formatted("[1]"),
    ];
    let mut count = Count::default();
    count.add(1);
    let initial_states = [State::from(count)];
    let mut groups = AggregateGroups::new(1, &initial_states);
    for value in values {
        let mut key = Vec::new();
        value.write(&mut key);
        groups.get_or_insert(&key, &initial_states);
    }
    let result = QueryResult::Groups { groups, stats: stats() };
    check("keys", &result);
}

#[test]
fn picked_spans_round_trip() {
    let mut picked = PickedSpan::new(PickStrategy::By(MinOrMax::Greatest));
    let value = crate::query::natural_order::OrderKey::integer(7);
    picked.offer(value, super::traces::full(), 100);
    let result = QueryResult::Groups {
        groups: group(picked.into()),
        stats: stats(),
    };
    check("picked span", &result);
}

#[test]
fn groups_with_invalid_lengths_are_rejected() {
    let decode_groups = |width: usize, len: usize, keys: &[u8]| {
        let states: Vec<u8> = Vec::new();
        let fields = (6u8, width, len, crate::wire::raw::RawBytes(keys), states, stats());
        decode_result(&postcard::to_stdvec(&fields).unwrap(), WireSchema::V5)
    };
    assert!(decode_groups(0, 1, &[]).is_ok() && decode_groups(1, 2, &[0, 4]).is_ok());
    for (width, len, keys) in [
        (0, usize::MAX, &[][..]),
        (1, 3, &[0, 4]),
        (1, 1, &[0, 4]),
        (1, 1, &[99]),
        (1, 1, &[1, 5]),
    ] {
        assert!(decode_groups(width, len, keys).is_err(), "{width} {len} {keys:?}");
    }
}
