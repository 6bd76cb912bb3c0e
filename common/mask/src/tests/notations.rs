//! Tests of the notations in which a rule names attributes.

use super::{MaskRules, masked, rules, text};
use opentelemetry_proto::tonic::common::v1::InstrumentationScope;
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::span::{Event, Link};
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, Status, TracesData};
use prost::Message as _;

const PLACES: [&str; 8] = [
    "resource", "scope", "span", "event", "link", "literal", "title", "status",
];

fn file(entry: &str) -> String {
    format!("[[rule]]\nname = 'person'\nattributes = [{entry:?}]")
}

/// Returns the places in a span that a rule with this entry masks.
fn masked_places(entry: &str) -> String {
    let value = |place: &str| format!("<{place}>");
    let attributes = |place| vec![text("user.name", &value(place))];
    let span = Span {
        name: value("title"),
        attributes: [attributes("span"), vec![text("span.user.name", &value("literal"))]].concat(),
        events: vec![Event {
            attributes: attributes("event"),
            ..Event::default()
        }],
        links: vec![Link {
            attributes: attributes("link"),
            ..Link::default()
        }],
        status: Some(Status {
            message: value("status"),
            code: 2,
        }),
        ..Span::default()
    };
    let group = ResourceSpans {
        resource: Some(Resource {
            attributes: attributes("resource"),
            ..Resource::default()
        }),
        scope_spans: vec![ScopeSpans {
            scope: Some(InstrumentationScope {
                attributes: attributes("scope"),
                ..InstrumentationScope::default()
            }),
            spans: vec![span],
            ..ScopeSpans::default()
        }],
        ..ResourceSpans::default()
    };
    let resource_spans = vec![group];
    let sent = TracesData { resource_spans }.encode_to_vec();
    let stored = masked(&rules(&file(entry)), &sent).unwrap_or(sent);
    let stored = String::from_utf8_lossy(&stored);
    let places: Vec<&str> = PLACES.into_iter().filter(|it| !stored.contains(&value(it))).collect();
    places.join(" ")
}

#[test]
fn a_notation_masks_exactly_its_level() {
    let all_levels = "resource scope span event link";
    for (entry, expected) in [
        ("user.name", all_levels),
        (".user.name", all_levels),
        (r#"attributes["user.name"]"#, all_levels),
        ("tags.user.name", all_levels),
        ("@user.name", all_levels),
        ("span.user.name", "span literal"),
        (r#"span."user.name""#, "span"),
        ("span_attr:user.name", "span"),
        (r#""span_attr:user.*""#, "span"),
        (r#"span.attributes["user.name"]"#, "span"),
        ("SpanAttributes['user.name']", "span"),
        ("resource.user.name", "resource"),
        ("resource_attr:user.name", "resource"),
        ("instrumentation.user.name", "scope"),
        ("scope_attr:user.name", "scope"),
        ("event.*", "event"),
        ("event:event_attr:user.name:0", "event"),
        ("link:link_attr:user.name", "link"),
        ("span:name", "title"),
        ("statusMessage", "status"),
        ("status_message", "status"),
        ("tags.*", ""),
        ("user[name]", ""),
    ] {
        assert_eq!(masked_places(entry), expected, "{entry}");
    }
}

#[test]
fn other_notations_are_refused_by_name() {
    for entry in [
        "span:user.name",
        "trace:rootName",
        "span:id",
        "span.",
        r#"{ span.user.name != "" }"#,
        "user.name=*",
        ".*password.*",
        "user.+",
        "(?i)user",
        "user[0-9]",
        "name$",
        "/user/",
        "%user%",
    ] {
        let error = MaskRules::parse(&file(entry), None).err().expect(entry).to_string();
        assert!(
            error.starts_with(&format!("rule 1 (person): `attributes` contains {entry:?}")),
            "{error}"
        );
    }
}

#[test]
fn ambiguous_rules_get_a_warning() {
    let with_slashes = "[[rule]]\nname = 'person'\npattern = '/ann/i'".to_owned();
    for file in [file("name"), file("span.name"), file("attr:user.name"), with_slashes] {
        let rules = rules(&file);
        assert!(
            matches!(rules.warnings(), [text] if text.starts_with("rule 1 (person): ")),
            "{file}"
        );
    }
    for entry in [".name", ".attr:user.name", "span:name", "span_attr:user.name"] {
        assert!(rules(&file(entry)).warnings().is_empty(), "{entry}");
    }
}
