//! Tests every column with every predicate on six single-span traces.

use super::harness::StoreHarness;
use super::spans::{attr, bytes, noon, resource, span, span_id, trace_id};
use common_model::span::{InstrumentationScope, Span, SpanEvent, SpanKind, SpanLink, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::{AttrValue, Attribute};
use common_plan::query::{AttrLevel, Column, EventField, LinkField, Predicate, SpanField, SpanFilter, TextMatch};

/// Trace `n` has the value `values[n]` under the key `v` at every attribute level, and fields that distinguish it from
/// the others.
fn fixture() -> Vec<Span> {
    let values: [AttrValue; 6] = [
        "alpha".into(),
        123i64.into(),
        72.5.into(),
        true.into(),
        bytes(&[0, 1]),
        AttrValue::Array(vec!["a".into()]),
    ];
    values
        .into_iter()
        .enumerate()
        .map(|(n, value)| fixture_span(n as u64, value))
        .collect()
}

fn fixture_span(n: u64, value: AttrValue) -> Span {
    let attributes = vec![Attribute { key: "v".into(), value }];
    let start = noon() + n * 1_000;
    Span {
        parent_span_id: (n > 0).then(|| span_id(n)),
        trace_state: format!("s={n}").into(),
        flags: n as u32,
        name: format!("op-{n}").into(),
        kind: SpanKind(n as i32),
        end: UnixNanos(start + n * 10),
        attributes: attributes.clone(),
        dropped_attributes_count: n as u32,
        events: vec![
            SpanEvent {
                name: "same".into(),
                ..SpanEvent::default()
            },
            SpanEvent {
                time: UnixNanos(start + 5),
                name: format!("event-{n}").into(),
                attributes: attributes.clone(),
                dropped_attributes_count: n as u32,
            },
        ],
        dropped_events_count: n as u32,
        links: vec![SpanLink {
            trace_id: trace_id(u128::from(n)),
            span_id: span_id(n),
            trace_state: format!("l={n}").into(),
            attributes: attributes.clone(),
            dropped_attributes_count: n as u32,
            flags: n as u32,
        }],
        dropped_links_count: n as u32,
        status_code: StatusCode((n % 3) as i32),
        status_message: if n == 2 { "" } else { "m" }.into(),
        resource: resource(attributes.clone()),
        scope: InstrumentationScope {
            name: format!("scope-{n}").into(),
            version: format!("{n}").into(),
            attributes,
            ..InstrumentationScope::default()
        }
        .into(),
        ..span(u128::from(n), n + 1, start)
    }
}

async fn assert_matches(harness: &StoreHarness, column: &Column, predicate: Predicate, expected: &[u128]) {
    let description = format!("{column:?} {predicate:?}");
    let mut got = harness.find(SpanFilter::Test(column.clone(), predicate)).await;
    got.sort_unstable();
    assert_eq!(got, expected, "{description}");
}

fn text(text: &str) -> Predicate {
    Predicate::Text(TextMatch::Equals(text.into()))
}

fn number(n: i128) -> Predicate {
    Predicate::Int { min: n, max: n }
}

/// Returns the fixture with 100 added to each trace id. Trace 0 would have the all-zero id, which receivers reject.
fn fixture_with_valid_ids() -> Vec<Span> {
    let mut spans = fixture();
    for span in &mut spans {
        let n = u128::from_be_bytes(span.trace_id.0);
        span.trace_id = trace_id(n + 100);
    }
    spans
}

pub async fn every_column_and_predicate(harness: &StoreHarness) {
    let all: Vec<u128> = (100..106).collect();
    for part in fixture_with_valid_ids().chunks(2) {
        harness.write(part).await;
    }
    let any_event = |field| Column::Event { field, index: None };
    let any_link = |field| Column::Link { field, index: None };
    let attribute_columns = [
        Column::Attr {
            level: AttrLevel::Span,
            key: "v".into(),
        },
        Column::Attr {
            level: AttrLevel::Resource,
            key: "v".into(),
        },
        Column::Attr {
            level: AttrLevel::Scope,
            key: "v".into(),
        },
        any_event(EventField::Attr("v".into())),
        Column::Event {
            field: EventField::Attr("v".into()),
            index: Some(1),
        },
        any_link(LinkField::Attr("v".into())),
        Column::Link {
            field: LinkField::Attr("v".into()),
            index: Some(0),
        },
    ];
    for column in &attribute_columns {
        assert_matches(harness, column, Predicate::Exists, &all).await;
        assert_matches(harness, column, Predicate::Is("alpha".into()), &[100]).await;
        assert_matches(harness, column, Predicate::Is("123".into()), &[]).await;
        assert_matches(harness, column, Predicate::Is(123i64.into()), &[101]).await;
        assert_matches(harness, column, Predicate::Is(72.5.into()), &[102]).await;
        assert_matches(harness, column, Predicate::Is(true.into()), &[103]).await;
        assert_matches(harness, column, Predicate::Is(bytes(&[0, 1])), &[104]).await;
        assert_matches(
            harness,
            column,
            Predicate::Is(AttrValue::Array(vec!["a".into()])),
            &[105],
        )
        .await;
        assert_matches(harness, column, text("123"), &[101]).await;
        assert_matches(harness, column, text("true"), &[103]).await;
        assert_matches(harness, column, text("AAE="), &[104]).await;
        assert_matches(harness, column, text("[\"a\"]"), &[105]).await;
        assert_matches(
            harness,
            column,
            Predicate::Text(TextMatch::In(vec!["alpha".into(), "72.5".into()])),
            &[100, 102],
        )
        .await;
        assert_matches(harness, column, Predicate::Text(TextMatch::Prefix("1".into())), &[101]).await;
        assert_matches(
            harness,
            column,
            Predicate::Text(TextMatch::Contains("a".into())),
            &[100, 105],
        )
        .await;
        assert_matches(
            harness,
            column,
            Predicate::Text(TextMatch::Regex("^[0-9.]+$".into())),
            &[101, 102],
        )
        .await;
        assert_matches(
            harness,
            column,
            Predicate::Number { min: 72.5, max: 123.0 },
            &[101, 102],
        )
        .await;
        assert_matches(harness, column, Predicate::Int { min: 0, max: 123 }, &[101]).await;
    }
    for (field, trace_3_value) in [
        (SpanField::Flags, "3"),
        (SpanField::Kind, "3"),
        (SpanField::Duration, "30"),
        (SpanField::DroppedAttributesCount, "3"),
        (SpanField::DroppedEventsCount, "3"),
        (SpanField::DroppedLinksCount, "3"),
    ] {
        let column = Column::Field(field);
        assert_matches(harness, &column, text(trace_3_value), &[103]).await;
        assert_matches(harness, &column, number(trace_3_value.parse().unwrap()), &[103]).await;
        assert_matches(
            harness,
            &column,
            Predicate::Is(trace_3_value.parse::<i64>().unwrap().into()),
            &[103],
        )
        .await;
        assert_matches(harness, &column, Predicate::Is(trace_3_value.into()), &[]).await;
        assert_matches(harness, &column, Predicate::Exists, &all).await;
    }
    for (field, trace_3_value) in [
        (SpanField::TraceId, format!("{:032x}", 103)),
        (SpanField::SpanId, format!("{:016x}", 4)),
        (SpanField::ParentSpanId, format!("{:016x}", 3)),
        (SpanField::TraceState, "s=3".to_owned()),
        (SpanField::Name, "op-3".to_owned()),
        (SpanField::ScopeName, "scope-3".to_owned()),
        (SpanField::ScopeVersion, "3".to_owned()),
    ] {
        assert_matches(harness, &Column::Field(field), text(&trace_3_value), &[103]).await;
        assert_matches(
            harness,
            &Column::Field(field),
            Predicate::Is(trace_3_value.as_str().into()),
            &[103],
        )
        .await;
        let last = trace_3_value.get(trace_3_value.len() - 1..).unwrap_or_default();
        let pattern = TextMatch::Regex(format!("{last}$").into());
        assert_matches(harness, &Column::Field(field), Predicate::Text(pattern), &[103]).await;
    }
    let start = i128::from(noon());
    assert_matches(harness, &Column::Field(SpanField::Start), number(start + 3_000), &[103]).await;
    assert_matches(harness, &Column::Field(SpanField::End), number(start + 3_030), &[103]).await;
    assert_matches(
        harness,
        &Column::Field(SpanField::Duration),
        Predicate::Number { min: 19.5, max: 30.0 },
        &[102, 103],
    )
    .await;
    assert_matches(harness, &Column::Field(SpanField::StatusCode), number(1), &[101, 104]).await;
    assert_matches(
        harness,
        &Column::Field(SpanField::StatusMessage),
        text("m"),
        &[100, 101, 103, 104, 105],
    )
    .await;
    assert_matches(harness, &any_event(EventField::Name), text("event-3"), &[103]).await;
    assert_matches(harness, &any_event(EventField::Name), text("same"), &all).await;
    assert_matches(harness, &any_event(EventField::Time), number(start + 3_005), &[103]).await;
    assert_matches(
        harness,
        &any_event(EventField::DroppedAttributesCount),
        number(3),
        &[103],
    )
    .await;
    assert_matches(
        harness,
        &any_link(LinkField::TraceId),
        text(&format!("{:032x}", 3)),
        &[103],
    )
    .await;
    assert_matches(
        harness,
        &any_link(LinkField::SpanId),
        text(&format!("{:016x}", 3)),
        &[103],
    )
    .await;
    assert_matches(harness, &any_link(LinkField::TraceState), text("l=3"), &[103]).await;
    assert_matches(harness, &any_link(LinkField::Flags), number(3), &[103]).await;
    assert_matches(harness, &any_link(LinkField::DroppedAttributesCount), number(3), &[103]).await;
}

pub async fn values_match_their_string_forms(harness: &StoreHarness) {
    let start = noon();
    let map = AttrValue::Map(vec![attr("k", "x"), attr("n", 2i64)]);
    for (n, (value, form)) in [
        (AttrValue::Empty, ""),
        ((-5i64).into(), "-5"),
        (i64::MIN.into(), "-9223372036854775808"),
        (3.0.into(), "3"),
        (0.1.into(), "0.1"),
        (f64::NAN.into(), "NaN"),
        (f64::INFINITY.into(), "+Inf"),
        (false.into(), "false"),
        (map, "{\"k\":\"x\",\"n\":2}"),
    ]
    .into_iter()
    .enumerate()
    {
        assert_eq!(value.to_text(), form);
        let number = n as u128 + 1;
        harness
            .write(&[Span {
                attributes: vec![attr("form", value)],
                ..span(number, 1, start)
            }])
            .await;
        assert_matches(harness, &Column::span("form"), text(form), &[number]).await;
    }
}

pub async fn absent_is_not_empty(harness: &StoreHarness) {
    let start = noon();
    let bare = Span {
        status_message: "".into(),
        ..span(1, 1, start)
    };
    let full = Span {
        parent_span_id: Some(span_id(9)),
        attributes: vec![attr("a", ""), attr("b", AttrValue::Empty)],
        events: vec![SpanEvent::default()],
        links: vec![SpanLink::default()],
        ..span(2, 1, start)
    };
    harness.write(&[bare, full]).await;
    for key in ["a", "b"] {
        assert_matches(harness, &Column::span(key), Predicate::Exists, &[2]).await;
        assert_matches(harness, &Column::span(key), text(""), &[2]).await;
    }
    assert_matches(harness, &Column::span("b"), Predicate::Is(AttrValue::Empty), &[2]).await;
    assert_matches(harness, &Column::span("a"), Predicate::Is(AttrValue::Empty), &[]).await;
    assert_matches(harness, &Column::Field(SpanField::StatusMessage), text(""), &[1, 2]).await;
    assert_matches(
        harness,
        &Column::Field(SpanField::ParentSpanId),
        Predicate::Exists,
        &[2],
    )
    .await;
    let event = |index| Column::Event {
        field: EventField::Name,
        index,
    };
    assert_matches(harness, &event(None), text(""), &[2]).await;
    assert_matches(harness, &event(Some(1)), Predicate::Exists, &[]).await;
    let link = |field| Column::Link { field, index: None };
    assert_matches(harness, &link(LinkField::TraceId), Predicate::Exists, &[]).await;
    assert_matches(harness, &link(LinkField::TraceState), Predicate::Exists, &[2]).await;
    let mut without = harness
        .find(!SpanFilter::Test(Column::span("a"), Predicate::Exists))
        .await;
    without.sort_unstable();
    assert_eq!(without, [1]);
}
