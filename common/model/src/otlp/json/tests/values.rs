//! Tests of the conversion of numbers and attribute values.

use super::span;
use crate::otlp::decode;
use crate::otlp::json::to_protobuf;
use crate::otlp::view::MAX_VALUE_DEPTH;
use crate::span::{SpanKind, StatusCode};
use crate::value::{AttrValue, Attribute};

/// Converts `json` as the value of an attribute.
fn value(json: &str) -> AttrValue {
    span(&format!(r#""attributes":[{{"key":"k","value":{json}}}]"#))
        .attributes
        .remove(0)
        .value
}

#[test]
fn values_keep_their_types() {
    assert_eq!(
        value(r#"{"stringValue":"a\"ä\u00e4\ud83d\ude00"}"#),
        AttrValue::from("a\"ää😀")
    );
    assert_eq!(value(r#"{"stringValue":""}"#), AttrValue::from(""));
    assert_eq!(value(r#"{"boolValue":false}"#), AttrValue::Bool(false));
    for int in [r#""-9223372036854775808""#, "-9223372036854775808"] {
        assert_eq!(value(&format!(r#"{{"intValue":{int}}}"#)), AttrValue::Int(i64::MIN));
    }
    assert_eq!(value(r#"{"intValue":0}"#), AttrValue::Int(0));
    assert_eq!(value(r#"{"intValue":1e3}"#), AttrValue::Int(1000));
    assert_eq!(value(r#"{"intValue":"5.0"}"#), AttrValue::Int(5));
    assert_eq!(value(r#"{"doubleValue":3}"#), AttrValue::Double(3.0));
    assert_eq!(
        value(r#"{"doubleValue":"-Infinity"}"#),
        AttrValue::Double(f64::NEG_INFINITY)
    );
    assert_eq!(value(r#"{"doubleValue":"2.5"}"#), AttrValue::Double(2.5));
    assert!(matches!(value(r#"{"doubleValue":"NaN"}"#), AttrValue::Double(d) if d.is_nan()));
    let exact = 0.177_827_941_003_892_3;
    assert_eq!(
        value(&format!(r#"{{"doubleValue":{exact:?}}}"#)),
        AttrValue::Double(exact)
    );
    for text in ["+/+/", "-_-_"] {
        assert_eq!(
            value(&format!(r#"{{"bytesValue":"{text}"}}"#)),
            AttrValue::Bytes([0xfb, 0xff, 0xbf][..].into())
        );
    }
    for text in ["AQI=", "AQI"] {
        assert_eq!(
            value(&format!(r#"{{"bytesValue":"{text}"}}"#)),
            AttrValue::Bytes([1, 2][..].into())
        );
    }
    let map = r#"{"kvlistValue":{"values":[{"key":"a","value":{"arrayValue":{"values":[{"intValue":"1"},{}]}}}]}}"#;
    let array = AttrValue::Array(vec![AttrValue::Int(1), AttrValue::Empty]);
    assert_eq!(
        value(map),
        AttrValue::Map(vec![Attribute {
            key: "a".into(),
            value: array
        }])
    );
    for empty in ["null", "{}", r#"{"stringValue":null}"#] {
        assert_eq!(value(empty), AttrValue::Empty, "{empty}");
    }
}

#[test]
fn numbers_are_coerced_to_the_nearest_value_of_the_field_type() {
    let time = 1_766_245_680_123_456_789_u64;
    for text in [
        format!("{time}"),
        format!("\"{time}\""),
        format!("\"{time}.5\""),
        format!(r#"{{"low":{},"high":{}}}"#, (time as u32).cast_signed(), time >> 32),
    ] {
        assert_eq!(span(&format!(r#""startTimeUnixNano":{text}"#)).start.0, time, "{text}");
    }
    for text in ["1.766245680e18", "\"1.766245680E+18\"", "1766245680000000000.0"] {
        let start = span(&format!(r#""startTimeUnixNano":{text}"#)).start.0;
        assert_eq!(start, 1_766_245_680_000_000_000, "{text}");
    }
    for (count, expected) in [
        ("-1", 0),
        ("-0", 0),
        ("5e9", u32::MAX),
        ("4294967296", u32::MAX),
        ("2.0", 2),
        ("\"3\"", 3),
    ] {
        let span = span(&format!(r#""droppedAttributesCount":{count}"#));
        assert_eq!(span.dropped_attributes_count, expected, "{count}");
    }
    assert_eq!(span(r#""flags":-2147483391"#).flags, 0x8000_0101);
    assert_eq!(&*span(r#""name":5"#).name, "5");
    for kind in ["SERVER", "server", "span_kind_server", "2", "2.0"] {
        assert_eq!(span(&format!(r#""kind":"{kind}""#)).kind, SpanKind::SERVER, "{kind}");
    }
    assert_eq!(span(r#""status":{"code":"error"}"#).status_code, StatusCode::ERROR);
}

#[test]
fn values_that_do_not_fit_their_declared_type_change_type() {
    let double = AttrValue::Double;
    for (json, expected) in [
        (r#"{"intValue":1e+21}"#, double(1e21)),
        (r#"{"intValue":"1e+21"}"#, double(1e21)),
        (
            r#"{"intValue":9223372036854776000}"#,
            double(9_223_372_036_854_776_000.0),
        ),
        (
            r#"{"intValue":"-9223372036854775809"}"#,
            double(-9_223_372_036_854_775_808.0),
        ),
        (r#"{"intValue":1.5}"#, double(1.5)),
        (r#"{"intValue":1e18}"#, AttrValue::Int(1_000_000_000_000_000_000)),
        (r#"{"intValue":-0}"#, AttrValue::Int(0)),
        (r#"{"intValue":-0.0}"#, AttrValue::Int(0)),
        (r#"{"intValue":"many"}"#, "many".into()),
        (r#"{"intValue":true}"#, true.into()),
        (
            r#"{"intValue":{"low":-1,"high":-1,"unsigned":false}}"#,
            AttrValue::Int(-1),
        ),
        (r#"{"doubleValue":-0.0}"#, double(-0.0)),
        (r#"{"doubleValue":1e999}"#, "1e999".into()),
        (r#"{"doubleValue":"1e999"}"#, "1e999".into()),
        (r#"{"doubleValue":NaN}"#, double(f64::NAN)),
        (r#"{"doubleValue":-Infinity}"#, double(f64::NEG_INFINITY)),
        (r#"{"doubleValue":"fast"}"#, "fast".into()),
        (r#"{"doubleValue":false}"#, false.into()),
        (r#"{"boolValue":"True"}"#, true.into()),
        (r#"{"boolValue":0}"#, false.into()),
        (r#"{"boolValue":"maybe"}"#, "maybe".into()),
        (r#"{"stringValue":200}"#, "200".into()),
        (r#"{"stringValue":1.5}"#, "1.5".into()),
        (r#"{"stringValue":true}"#, "true".into()),
        (
            r#"{"bytesValue":{"0":1,"1":255}}"#,
            AttrValue::Bytes([1, 255][..].into()),
        ),
        (r#"{"bytesValue":{}}"#, AttrValue::Bytes([][..].into())),
        (
            r#"{"bytesValue":{"type":"Buffer","data":[1,255]}}"#,
            AttrValue::Bytes([1, 255][..].into()),
        ),
        (r#"{"bytesValue":[1,255]}"#, AttrValue::Bytes([1, 255][..].into())),
        (r#"{"bytesValue":"no base64"}"#, "no base64".into()),
        (r#""plain""#, "plain".into()),
        ("7", 7i64.into()),
        ("[1,\"a\"]", AttrValue::Array(vec![1i64.into(), "a".into()])),
        (
            r#"{"arrayValue":[{"intValue":1},"a"]}"#,
            AttrValue::Array(vec![1i64.into(), "a".into()]),
        ),
        (
            r#"{"arrayValue":{"values":[{"intValue":1},null,{"intValue":3}]}}"#,
            AttrValue::Array(vec![1i64.into(), AttrValue::Empty, 3i64.into()]),
        ),
        (
            r#"{"kvlistValue":[{"key":"a","value":1}]}"#,
            AttrValue::Map(vec![Attribute::new("a", 1i64)]),
        ),
        // Go's encoding/json
        (r#"{"Value":{"StringValue":"x"}}"#, "x".into()),
        (
            r#"{"Value":{"ArrayValue":{"values":[{"Value":{"IntValue":1}}]}}}"#,
            AttrValue::Array(vec![1i64.into()]),
        ),
    ] {
        let got = value(json);
        assert!(got.bitwise_eq(&expected), "{json}: {got:?}");
    }
}

#[test]
fn attributes_may_be_an_object() {
    let span = span(r#""attributes":{"a":1,"b":"x","c":{"boolValue":true}}"#);
    let expected = [
        Attribute::new("a", 1i64),
        Attribute::new("b", "x"),
        Attribute::new("c", true),
    ];
    assert_eq!(span.attributes, expected);
}

/// A value of `levels` nested arrays.
fn nested(levels: usize) -> String {
    let open = r#"{"arrayValue":{"values":["#;
    let close = "]}}";
    format!("{}{}", open.repeat(levels), close.repeat(levels))
}

#[test]
fn values_deeper_than_the_protobuf_limit_are_truncated() {
    let attribute = |levels| {
        let json = format!(
            r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{{"attributes":[{{"key":"k","value":{}}}],"name":"n"}}]}}]}}]}}"#,
            nested(levels)
        );
        decode::spans(&to_protobuf(json.as_bytes()).unwrap().otlp)
    };
    assert_eq!(&*attribute(MAX_VALUE_DEPTH).unwrap()[0].name, "n");
    for levels in [MAX_VALUE_DEPTH + 1, 100_000] {
        assert!(attribute(levels).is_err(), "{levels}");
    }
}
