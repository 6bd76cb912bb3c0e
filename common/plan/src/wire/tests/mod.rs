//! Round-trip and corruption tests for the messages between nodes.

use super::*;
use crate::query::regexp::FilterRegexp;
use crate::query::scalar::{BucketSize, BucketSpec};
use crate::query::states::{Count, Extreme, MinOrMax, PickStrategy, PickedSpan, Quantile, SharedStr, State, Sum, Uniq};
use crate::query::text_filter::{PatternAnchor, TextFilter, ValueType};
use crate::query::*;
use common_model::ids::{SpanId, TenantId, TraceId};
use common_model::span::{InstrumentationScope, Resource, Span, SpanEvent, SpanKind, SpanLink, StatusCode, Trace};
use common_model::time::{TimeRange, UnixNanos};
use common_model::value::{AttrValue, Attribute};
use proptest::prelude::*;
use std::sync::Arc;

mod field_search;
mod fuzz_corpus;
mod graph;
mod group_columns;
mod parts;
mod plans;
mod results;
mod summaries;
mod traces;

fn attribute_value() -> impl Strategy<Value = AttrValue> {
    let leaf = prop_oneof![
        Just(AttrValue::Empty),
        "[a-cé]{0,3}".prop_map(AttrValue::from),
        any::<bool>().prop_map(AttrValue::from),
        any::<i64>().prop_map(AttrValue::from),
        any::<f64>().prop_map(AttrValue::from),
        proptest::collection::vec(any::<u8>(), 0..4).prop_map(|bytes| AttrValue::Bytes(bytes.into())),
    ];
    leaf.prop_recursive(3, 12, 4, |inner| {
        prop_oneof![
            proptest::collection::vec(inner.clone(), 0..4).prop_map(AttrValue::Array),
            proptest::collection::vec(("[ab]", inner), 0..4).prop_map(|entries| {
                AttrValue::Map(
                    entries
                        .into_iter()
                        .map(|(key, value)| Attribute::new(key, value))
                        .collect(),
                )
            }),
        ]
    })
}

fn attributes() -> impl Strategy<Value = Vec<Attribute>> {
    let pairs = proptest::collection::vec(("[a-d]{1,2}", attribute_value()), 0..4);
    pairs.prop_map(|pairs| {
        pairs
            .into_iter()
            .map(|(key, value)| Attribute::new(key, value))
            .collect()
    })
}

fn resource() -> impl Strategy<Value = Arc<Resource>> {
    (attributes(), any::<u32>(), "[st]?").prop_map(|(attributes, dropped_attributes_count, schema_url)| {
        Arc::new(Resource {
            attributes,
            dropped_attributes_count,
            schema_url: schema_url.into(),
        })
    })
}

fn scope() -> impl Strategy<Value = Arc<InstrumentationScope>> {
    (attributes(), any::<u32>(), "[ab]{0,2}", "[ab]{0,2}").prop_map(|(attributes, dropped, name, version)| {
        Arc::new(InstrumentationScope {
            name: name.into(),
            version: version.into(),
            attributes,
            dropped_attributes_count: dropped,
            schema_url: "schema".into(),
        })
    })
}

fn event() -> impl Strategy<Value = SpanEvent> {
    (any::<u64>(), "[a-c]", attributes()).prop_map(|(time, name, attributes)| SpanEvent {
        time: UnixNanos(time),
        name: name.into(),
        attributes,
        dropped_attributes_count: 3,
    })
}

fn link() -> impl Strategy<Value = SpanLink> {
    (any::<[u8; 16]>(), any::<[u8; 8]>(), attributes(), any::<u32>()).prop_map(|(trace, span, attributes, flags)| {
        SpanLink {
            trace_id: TraceId(trace),
            span_id: SpanId(span),
            trace_state: "a=b".into(),
            attributes,
            dropped_attributes_count: 1,
            flags,
        }
    })
}

prop_compose! {
    fn span()(
        trace in 0u8..3, id in any::<[u8; 8]>(), parent in any::<Option<[u8; 8]>>(), name in "[a-c]{0,2}",
        kind in any::<i32>(), start in any::<u64>(), end in any::<u64>(), attributes in attributes(),
        events in proptest::collection::vec(event(), 0..3), links in proptest::collection::vec(link(), 0..3),
        numbers in any::<[u32; 4]>(), status in any::<i32>(), message in "[xy]?", resource in resource(),
        scope in scope(),
    ) -> Span {
        Span {
            trace_id: TraceId([trace; 16]),
            span_id: SpanId(id),
            parent_span_id: parent.map(SpanId),
            trace_state: "s=1".into(),
            flags: numbers[0],
            name: name.into(),
            kind: SpanKind(kind),
            start: UnixNanos(start),
            end: UnixNanos(end),
            attributes,
            dropped_attributes_count: numbers[1],
            events,
            dropped_events_count: numbers[2],
            links,
            dropped_links_count: numbers[3],
            status_code: StatusCode(status),
            status_message: message.into(),
            resource,
            scope,
        }
    }
}

/// Compares the debug output, which covers every field and treats NaNs as equal.
fn debug_eq<T: std::fmt::Debug>(a: &T, b: &T) -> bool {
    format!("{a:?}") == format!("{b:?}")
}

fn round_trip(result: &QueryResult) -> QueryResult {
    decode_result(&encode_result(result, WireSchema::V5).unwrap(), WireSchema::V5).unwrap()
}

/// Returns a single group with a string key.
fn group(state: State) -> AggregateGroups {
    let states = [state];
    let mut groups = AggregateGroups::new(1, &states);
    groups.get_or_insert(&GroupKeyValue::Text("key").to_bytes(), &states);
    groups
}

fn stats() -> ScanStats {
    ScanStats {
        blocks_considered: 1,
        blocks_scanned: 2,
        rows_scanned: u64::MAX,
        bytes_read: 300,
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn spans_survive(spans in proptest::collection::vec(span(), 0..12)) {
        let rows = QueryResult::Rows { parts: vec![ResultRowBatch::Spans(spans.clone())], stats: stats() };
        prop_assert!(debug_eq(&round_trip(&rows), &rows));
        let found = spans.chunks(3).map(|spans| RankedTrace {
            rank: spans.len() as u64,
            trace: Trace { trace_id: spans[0].trace_id, spans: spans.to_vec() },
        });
        let traces = QueryResult::Traces { found: found.collect(), stats: stats() };
        prop_assert!(debug_eq(&round_trip(&traces), &traces));
    }

    #[test]
    fn broken_bytes_give_errors(
        spans in proptest::collection::vec(span(), 1..4),
        changes in proptest::collection::vec((any::<proptest::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let result = QueryResult::Rows { parts: vec![ResultRowBatch::Spans(spans)], stats: stats() };
        let mut bytes = encode_result(&result, WireSchema::V5).unwrap();
        for (place, byte) in changes {
            let place = place.index(bytes.len());
            bytes[place] = byte;
        }
        let _ = decode_result(&bytes, WireSchema::V5);
        let _ = decode_plan(&bytes, WireSchema::V5);
    }

    #[test]
    fn any_bytes_give_no_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        let _ = decode_result(&bytes, WireSchema::V5);
        let _ = decode_plan(&bytes, WireSchema::V5);
    }

    #[test]
    fn states_that_crossed_merge_as_those_that_did_not(
        mine in proptest::collection::vec(("[0-9]{0,4}|[a-z]{1,3}|[0-9]{1,2}ms", any::<i32>()), 0..40),
        theirs in proptest::collection::vec(("[0-9]{0,4}|[a-z]{1,3}|[0-9]{1,2}ms", any::<i32>()), 0..40),
        many in any::<bool>(),
    ) {
        for (mut here, there) in states(&mine, many).into_iter().zip(states(&theirs, many)) {
            let groups = group(there.clone());
            let result = round_trip(&QueryResult::Groups { groups: groups.clone(), stats: stats() });
            let QueryResult::Groups { groups: received, .. } = result else { panic!("expected groups") };
            prop_assert_eq!(&received, &groups);
            let received = received.group_states(0).remove(0);
            let mut local = here.clone();
            local.merge(there).unwrap();
            here.merge(received).unwrap();
            prop_assert_eq!(&here, &local);
        }
    }
}

/// Returns one state of each kind, updated with `values`. If `many` is set, the quantile state gets enough values to
/// become a sketch.
fn states(values: &[(String, i32)], many: bool) -> Vec<State> {
    let mut count = Count::default();
    let mut sum = Sum::default();
    let mut min = Extreme::new(MinOrMax::Least);
    let mut max = Extreme::new(MinOrMax::Greatest);
    let mut quantile = Quantile::default();
    let mut uniq = Uniq::new(0);
    if many {
        quantile.update_i64s(&(0..10_001).collect::<Vec<_>>());
    }
    for (text, number) in values {
        let text: SharedStr = text.as_str().into();
        let float = f64::from(*number) / 3.0;
        count.add(1);
        sum.update_i64(i64::from(*number));
        sum.update_f64(float);
        min.update_text(&text);
        min.update_f64(float);
        max.update_i64(i64::from(*number));
        quantile.update_text(&text);
        quantile.update_f64(float);
        uniq.update_text(&text);
    }
    vec![
        count.into(),
        sum.into(),
        min.into(),
        max.into(),
        quantile.into(),
        uniq.into(),
    ]
}

#[test]
fn trailing_bytes_after_a_result_are_rejected() {
    let mut bytes = encode_result(&QueryResult::Services(["a".into()].into()), WireSchema::V5).unwrap();
    bytes.push(0);
    assert_eq!(decode_result(&bytes, WireSchema::V5), Err(WireError::TrailingBytes(1)));
}

/// Corrupts an encoded quantile sketch so that one bucket index is far out of range.
#[test]
fn sketch_with_an_out_of_range_bucket_is_rejected() {
    let mut quantile = Quantile::default();
    quantile.update_i64s(&[1; 10_001]);
    let bytes = postcard::to_stdvec(&quantile).unwrap();
    let first = ((1.0f64).to_bits() >> 45) as usize;
    let encoded = postcard::to_stdvec(&first).unwrap();
    let offset = bytes.windows(encoded.len()).position(|w| *w == *encoded).unwrap();
    let mut far = bytes.clone();
    far.splice(
        offset..offset + encoded.len(),
        postcard::to_stdvec(&(usize::MAX / 2)).unwrap(),
    );
    assert!(postcard::from_bytes::<Quantile>(&bytes).is_ok());
    assert!(postcard::from_bytes::<Quantile>(&far).is_err());
}

#[test]
fn shared_resource_is_sent_once_and_shared_after_decoding() {
    let one = || {
        Arc::new(Resource {
            attributes: vec![Attribute::new("service.name", "a long name of a service")],
            ..Resource::default()
        })
    };
    let first = one();
    let second = one();
    let spans: Vec<Span> = [&first, &first, &second]
        .into_iter()
        .map(|resource| Span {
            resource: resource.clone(),
            ..Span::default()
        })
        .collect();
    let result = QueryResult::Rows {
        parts: vec![ResultRowBatch::Spans(spans)],
        stats: ScanStats::default(),
    };
    let bytes = encode_result(&result, WireSchema::V5).unwrap();
    let text = b"a long name of a service";
    assert_eq!(bytes.windows(text.len()).filter(|w| w == text).count(), 1);
    let Ok(QueryResult::Rows { parts, .. }) = decode_result(&bytes, WireSchema::V5) else {
        panic!("expected rows")
    };
    let [ResultRowBatch::Spans(spans)] = parts.as_slice() else {
        panic!("expected spans")
    };
    assert!(spans.iter().all(|span| Arc::ptr_eq(&span.resource, &spans[0].resource)));
}
