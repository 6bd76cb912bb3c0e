//! Gives attribute values their types back. VictoriaTraces stores all as strings, which TraceQL does not compare with
//! numbers. A value is converted only if its string form in LogsQL stays the same.

use common_model::span::weight::WEIGHT_KEY;
use common_model::value::AttrValue;
use common_plan::query::field_text::attribute_text;
use serde_json::Value;

/// The namespaces of the semantic conventions, in which the last word of a key tells its type.
const NAMESPACES: &str = "android aws azure browser cicd client cloud cloudevents cloudfoundry code container db \
    deployment device dns enduser error exception faas feature_flag file gcp gen_ai geo graphql heroku host http k8s \
    llm messaging net network os otel peer process rpc server service session telemetry test url user user_agent vcs \
    webengine";

/// The last words of the keys in these namespaces whose values are strings.
const STRING_WORDS: &str = "address body collection description environment family flavor fragment group hash id key \
    message model name namespace operation path query revision route service statement stepping subject summary table \
    tag target text type uid user uuid variant version";

/// Strings that these words do not cover, including those of OpenInference.
const STRING_KEYS: &[&str] = &[
    "db.response.status_code",
    "geo.postal_code",
    "input.value",
    "output.value",
    "rpc.response.status_code",
    "thread.name",
    // Only stores assign weights.
    WEIGHT_KEY,
];

/// Each of these is followed by a name that the user chooses, and has a string or an array of strings.
const STRING_TEMPLATES: &[&str] = &[
    ".annotation.",
    ".environment_variable.",
    ".header.",
    ".label.",
    ".metadata.",
    ".parameter.",
];

/// Numbers despite their last word.
const NUMERIC_KEYS: &[&str] = &[
    "messaging.rabbitmq.message.delivery_tag",
    "process.real_user.id",
    "process.saved_user.id",
    "process.user.id",
    "rpc.message.id",
];

/// Returns the value that an attribute most likely had when it was sent.
pub(super) fn restore_type(key: &str, text: &str) -> AttrValue {
    let is_string = |value: &AttrValue| value.as_str().is_some();
    let fits_key = |value: &AttrValue| match value {
        AttrValue::Array(items) if items.iter().all(is_string) => true,
        _ => !is_conventional_string(key),
    };
    parse(text)
        .filter(|value| attribute_text(value) == text && fits_key(value))
        .unwrap_or_else(|| text.into())
}

/// Objects and nested arrays stay strings, because instrumentations send such JSON as strings.
fn parse(text: &str) -> Option<AttrValue> {
    if text.starts_with('[') {
        let items: Vec<Value> = serde_json::from_str(text).ok()?;
        let item = |item: Value| match item {
            Value::String(text) => Some(AttrValue::from(text)),
            Value::Bool(_) | Value::Number(_) => parse_scalar(&item.to_string()),
            _ => None,
        };
        items.into_iter().map(item).collect::<Option<_>>().map(AttrValue::Array)
    } else {
        parse_scalar(text)
    }
}

fn parse_scalar(text: &str) -> Option<AttrValue> {
    // Digits that exceed an integer are an ID rather than a double.
    if text.contains(['.', '+']) || text.contains("e-") {
        let number = text.parse::<f64>().ok();
        number.filter(|number| number.is_finite()).map(AttrValue::Double)
    } else {
        let boolean = || text.parse().ok().map(AttrValue::Bool);
        text.parse().ok().map(AttrValue::Int).or_else(boolean)
    }
}

/// True if the semantic conventions define the attribute as a string.
fn is_conventional_string(key: &str) -> bool {
    let has = |words: &str, word: Option<&str>| words.split(' ').any(|listed| Some(listed) == word);
    let is_string_by_name = || {
        has(STRING_WORDS, key.rsplit(['.', '_']).next())
            || STRING_TEMPLATES.iter().any(|template| key.contains(template))
    };
    let namespace = key.split_once('.').map(|(namespace, _)| namespace);
    STRING_KEYS.contains(&key) || (has(NAMESPACES, namespace) && is_string_by_name() && !NUMERIC_KEYS.contains(&key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_converted_if_its_text_stays_the_same() {
        for (text, expected) in [
            ("503", AttrValue::Int(503)),
            ("-9223372036854775808", AttrValue::Int(i64::MIN)),
            ("true", AttrValue::Bool(true)),
            ("1.5", AttrValue::Double(1.5)),
            ("0.0000001", AttrValue::Double(1e-7)),
            ("[1e-7]", AttrValue::Array(vec![AttrValue::Double(1e-7)])),
            (
                "[1,2.5]",
                AttrValue::Array(vec![AttrValue::Int(1), AttrValue::Double(2.5)]),
            ),
            (r#"["a","7"]"#, AttrValue::Array(vec!["a".into(), "7".into()])),
        ] {
            assert_eq!(restore_type("custom", text), expected);
        }
        let strings =
            "01234 1e-7 +1 -0 1.0 1.10 .5 True NaN +Inf - 10000000000000000000 [1,2 [1.0] [[1]] [{}] [null] {}";
        for text in strings.split(' ').chain(["[1, 2]", " 1", ""]) {
            assert_eq!(restore_type("custom", text), AttrValue::from(text));
        }
    }

    #[test]
    fn the_semantic_conventions_decide_between_strings_and_numbers() {
        for key in [
            "service.name",
            "service.version",
            "user.id",
            "error.type",
            "http.flavor",
            "messaging.message.conversation_id",
            "db.query.parameter.0",
            "db.response.status_code",
            WEIGHT_KEY,
        ] {
            assert_eq!(restore_type(key, "12"), AttrValue::from("12"), "{key}");
        }
        for key in [
            "http.status_code",
            "server.port",
            "thread.id",
            "process.user.id",
            "order.id",
        ] {
            assert_eq!(restore_type(key, "12"), AttrValue::Int(12), "{key}");
        }
        let header = restore_type("http.request.header.x-id", r#"["12"]"#);
        assert_eq!(header, AttrValue::Array(vec!["12".into()]));
    }
}
