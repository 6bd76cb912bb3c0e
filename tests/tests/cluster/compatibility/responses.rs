//! The fields of JSON responses, as `PATH: TYPE`.

use super::{InterfaceItems, corpus};
use serde_json::Value;
use tests::process::Server;
use tests::vtctl::vtctl;
use url::form_urlencoded::Serializer;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FieldDetail {
    /// For recording: only values without fields or items. A `null` has the type `any`.
    Leaves,
    /// For comparing: all values, each also listed with the type `any`.
    All,
}

/// Returns the fields of the response to a line of `tests/released/requests.txt`, or none if the request fails.
pub(super) fn fields(node: &Server, request: &str, detail: FieldDetail) -> InterfaceItems {
    let mut items = InterfaceItems::new();
    let body = send(node, &corpus::expand_placeholders(request)).unwrap_or_default();
    // LogsQL responses have one JSON value per line.
    for value in serde_json::Deserializer::from_str(&body)
        .into_iter()
        .map_while(Result::ok)
    {
        collect("$", &value, detail, &mut items);
    }
    items
}

fn send(node: &Server, request: &str) -> Option<String> {
    let (method, target) = request.split_once(' ').expect("a method");
    let (status, body) = match method {
        "GET" => match target.split_once('?') {
            Some((path, parameters)) => node.try_get(&format!("{path}?{}", url_encode(parameters)))?,
            None => node.try_get(target)?,
        },
        "POST" => {
            let (path, body) = target.split_once(' ').unwrap_or((target, ""));
            post(node, path, "application/json", body.as_bytes())
        }
        "FORM" => {
            let (path, form) = target.split_once(' ').expect("a form");
            post(
                node,
                path,
                "application/x-www-form-urlencoded",
                url_encode(form).as_bytes(),
            )
        }
        "VTCTL" => {
            let line = format!("{target} --json --addr {}", node.http_addr());
            return Some(vtctl(&line.split(' ').collect::<Vec<_>>(), &[]).stdout);
        }
        _ => panic!("unknown method in {request}"),
    };
    (status == 200).then_some(body)
}

/// Sends the admin token if the node demands it.
fn post(node: &Server, path: &str, content_type: &str, body: &[u8]) -> (u16, String) {
    let token_file = regex::Regex::new(r"/\S*operator\.token").unwrap();
    // Select nodes on one host share the file, and each rewrites it when it rejects a request.
    tests::wait::eventually(|| {
        let (status, text) = node.post(path, content_type, body);
        let Some(file) = token_file.find(&text).filter(|_| status == 401) else {
            return Ok((status, text));
        };
        let token = std::fs::read_to_string(file.as_str()).expect("the admin token");
        let authorization = format!("Bearer {}", token.trim_end());
        match node
            .with_headers(&[("Authorization", &authorization)])
            .post(path, content_type, body)
        {
            (401, text) => Err(text),
            response => Ok(response),
        }
    })
}

pub(super) fn url_encode(parameters: &str) -> String {
    let pairs = parameters.split('&').filter_map(|pair| pair.split_once('='));
    Serializer::new(String::new()).extend_pairs(pairs).finish()
}

fn collect(path: &str, value: &Value, detail: FieldDetail, items: &mut InterfaceItems) {
    let (kind, is_leaf) = match value {
        Value::Null => ("any", true),
        Value::Bool(_) => ("boolean", true),
        Value::Number(_) => ("number", true),
        Value::String(_) => ("string", true),
        Value::Array(values) => {
            for value in values {
                collect(&format!("{path}[]"), value, detail, items);
            }
            ("array", values.is_empty())
        }
        Value::Object(fields) => {
            for (key, value) in fields {
                let key = if is_data(key) { "*" } else { key };
                collect(&format!("{path}.{key}"), value, detail, items);
            }
            ("object", fields.is_empty())
        }
    };
    if is_leaf || detail == FieldDetail::All {
        items.insert(format!("{path}: {kind}"));
    }
    if detail == FieldDetail::All {
        items.insert(format!("{path}: any"));
    }
}

/// True if a key is a number, date, address or id rather than a field name.
pub(super) fn is_data(key: &str) -> bool {
    let is_id = key.len() >= 8 && key.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id || key.starts_with(|first: char| first.is_ascii_digit())
}

#[test]
fn a_field_may_be_added_but_not_renamed_or_retyped() {
    let fields = |json: &str, detail| {
        let mut items = InterfaceItems::new();
        collect("$", &serde_json::from_str(json).unwrap(), detail, &mut items);
        items
    };
    let released = fields(
        r#"{"days":[{"spans":1}],"note":null,"by":{"7":true}}"#,
        FieldDetail::Leaves,
    );
    let is_compatible = |json| released.is_subset(&fields(json, FieldDetail::All));
    assert!(is_compatible(
        r#"{"days":[{"spans":2,"new":1}],"note":"x","by":{"8":false}}"#
    ));
    assert!(!is_compatible(r#"{"days":[{"rows":1}],"note":null,"by":{"7":true}}"#));
    assert!(!is_compatible(
        r#"{"days":[{"spans":"1"}],"note":null,"by":{"7":true}}"#
    ));
    assert!(!is_compatible(r#"{"days":[{"spans":1}],"by":{"7":true}}"#));
}
