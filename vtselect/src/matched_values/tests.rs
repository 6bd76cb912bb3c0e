//! Tests of the values that are listed for LogsQL filters.

use super::*;
use common_model::span::{Resource, SpanEvent, SpanKind};
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use vtselect_logsql::{ParseContext, parse_filter};

fn with_mail(mail: &str) -> Span {
    Span {
        kind: SpanKind::SERVER,
        attributes: vec![Attribute::new("mail", mail)],
        ..Span::default()
    }
}

fn tally(filter: &str, spans: impl IntoIterator<Item = Span>, limit: usize) -> MatchedValues {
    let filter = parse_filter(filter, &ParseContext::at(0)).unwrap();
    let mut tally = ValueTally::new(ValueConditions::from_logsql(&filter).unwrap());
    for span in spans {
        tally.add(&span);
    }
    tally.finish(limit, Vec::new())
}

fn lines(matched: &MatchedValues) -> Vec<String> {
    let line = |value: &MatchedValue| format!("{} {} {}", value.spans, value.field, value.value);
    matched.values.iter().map(line).collect()
}

#[test]
fn each_matching_value_of_any_level_counts_once_per_span() {
    let event = SpanEvent {
        attributes: vec![Attribute::new("to", "ann@example.com")],
        ..SpanEvent::default()
    };
    let resource = Resource {
        attributes: vec![Attribute::new("owner", "ANN@example.com")],
        ..Resource::default()
    };
    let elsewhere = Span {
        events: vec![event.clone(), event],
        resource: resource.into(),
        ..with_mail("bob@example.com")
    };
    let spans = [
        with_mail("joann@example.com"),
        with_mail("joann@example.com"),
        elsewhere,
    ];
    let matched = tally(r#"*:~"(?i)ann@" *:~"nn@example" kind:=2"#, spans, 10);
    let expected = [
        "2 span_attr:mail joann@example.com",
        "1 event:event_attr:to ann@example.com",
        "1 resource_attr:owner ANN@example.com",
    ];
    assert_eq!(lines(&matched), expected);
    assert!(!matched.truncated);
}

#[test]
fn spans_that_the_filter_excludes_add_no_value() {
    let late = Span {
        start: UnixNanos(1_700_000_000_000_000_000),
        ..with_mail("late.ann")
    };
    let client = Span {
        kind: SpanKind::CLIENT,
        ..with_mail("client.ann")
    };
    let spans = [with_mail("ann"), with_mail("joann"), late, client];
    let filter = r#""span_attr:mail":~"ann" !"span_attr:mail":=joann kind:=2 _time:<2020-01-01T00:00:00Z"#;
    assert_eq!(lines(&tally(filter, spans, 10)), ["1 span_attr:mail ann"]);
}

#[test]
fn a_condition_on_another_span_of_the_trace_has_values_too() {
    let filter = r#"name:=checkout trace_id:in("span_attr:mail":~"ann" | fields trace_id)"#;
    let matched = tally(filter, [with_mail("joann"), with_mail("bob")], 10);
    assert_eq!(lines(&matched), ["1 span_attr:mail joann"]);
    assert!(!matched.truncated);
}

#[test]
fn a_rare_address_is_listed_among_many_distinct_long_texts() {
    let filler = "Answer briefly. ".repeat(10);
    let prompt = |number: u32, mail: &str| with_mail(&format!("{filler}Order {number} of {mail} is late. {filler}"));
    let common = (0..500).map(|number| prompt(number, "ann@example.com"));
    let spans = common.chain([prompt(7, "joann@example.com")]);
    let matched = tally(r#""span_attr:mail":~"ann@example""#, spans, 2);
    let expected = [
        "500 span_attr:mail ann@example.com",
        "1 span_attr:mail joann@example.com",
    ];
    assert_eq!(lines(&matched), expected);
    let excerpt = matched.values[1].excerpt.as_deref().unwrap();
    assert!(excerpt.contains("Order 7 of joann@example.com is late"), "{excerpt}");
    assert!(!matched.truncated);
}

#[test]
fn the_result_says_what_it_omits() {
    // More distinct values than the tally keeps.
    let distinct = MAX_TALLY_BYTES / ENTRY_BYTES + 1;
    let others = (0..distinct).map(|number| with_mail(&format!("ann{number}")));
    let spans = [with_mail("ann")].into_iter().chain(others).chain([with_mail("ann")]);
    let matched = tally(r#""span_attr:mail":~"ann""#, spans, 1);
    assert_eq!(lines(&matched), ["2 span_attr:mail ann"]);
    assert!(matched.truncated);
    assert_eq!(
        matched.left_out,
        [format!("{distinct} matches of other values are not listed")]
    );

    let compared = tally(r#""span_attr:mail":eq_field(name)"#, [with_mail("ann")], 1);
    assert!(compared.values.is_empty() && compared.truncated);
}
