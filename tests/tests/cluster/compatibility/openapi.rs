//! The request parameters in a process's OpenAPI description: those in the URL and headers, and the fields of bodies.

use super::InterfaceItems;
use regex::Regex;
use serde_json::Value;
use tests::process::Client;

/// Separates an operation from the list of its required parameters.
pub(super) const REQUIRES: &str = " requires:";

pub(super) fn parameters(node: &Client) -> InterfaceItems {
    parse_document(&node.get_json("/openapi.json"))
}

/// True if `released` lists the required parameters of an operation, and the operation now requires no others.
pub(super) fn requires_no_more(released: &str, current: &InterfaceItems) -> bool {
    let Some((operation, released_names)) = released.split_once(REQUIRES) else {
        return false;
    };
    let was_required = |name: &str| released_names.split_whitespace().any(|released| released == name);
    let mut lists = current.iter().filter_map(|item| item.split_once(REQUIRES));
    lists.any(|(other, names)| other == operation && names.split_whitespace().all(was_required))
}

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn elements(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn string(value: &Value) -> &str {
    value.as_str().expect("a string")
}

fn parse_document(document: &Value) -> InterfaceItems {
    let path_parameter = Regex::new(r"\{[^}]*\}").unwrap();
    let mut items = InterfaceItems::new();
    for (path, operations) in entries(&document["paths"]) {
        // The names of path parameters are not part of the public interface.
        let path = path_parameter.replace_all(path, "{}");
        for (method, operation) in entries(operations) {
            let prefix = format!("{} {path}", method.to_uppercase());
            let parameters = OperationParameters::parse(document, operation);
            items.extend(parameters.accepted.iter().map(|item| format!("{prefix} {item}")));
            let mut required = vec![format!("{prefix}{REQUIRES}")];
            required.extend(parameters.required);
            items.insert(required.join(" "));
        }
    }
    items
}

#[derive(Default)]
struct OperationParameters {
    /// `NAME: TYPE` for each type of a parameter, and `NAME = VALUE` for each value of an enumeration.
    accepted: InterfaceItems,
    required: InterfaceItems,
}

impl OperationParameters {
    fn parse(document: &Value, operation: &Value) -> Self {
        let mut parameters = Self::default();
        for parameter in elements(&operation["parameters"]).filter(|parameter| parameter["in"] != "path") {
            let name = format!("{}.{}", string(&parameter["in"]), string(&parameter["name"]));
            parameters.add_schema(document, &name, &parameter["schema"], false);
            if parameter["required"] == true {
                parameters.required.insert(name);
            }
        }
        let body = &operation["requestBody"];
        if body["required"] == true {
            parameters.required.insert("body".to_owned());
        }
        for (content_type, content) in entries(&body["content"]) {
            parameters.accepted.insert(format!("body as {content_type}"));
            parameters.add_schema(document, "body", &content["schema"], true);
        }
        parameters
    }

    /// A field counts as required only if its parent `is_required`, so that a new optional object may have any fields.
    fn add_schema(&mut self, document: &Value, name: &str, schema: &Value, is_required: bool) {
        if let Some(reference) = schema["$ref"].as_str() {
            let target = document.pointer(reference.trim_start_matches('#')).expect("a schema");
            return self.add_schema(document, name, target, is_required);
        }
        let types = elements(&schema["type"]).map(string).chain(schema["type"].as_str());
        self.accepted.extend(
            types
                .filter(|kind| *kind != "null")
                .map(|kind| format!("{name}: {kind}")),
        );
        self.accepted
            .extend(elements(&schema["enum"]).map(|value| format!("{name} = {value}")));
        for part in elements(&schema["allOf"]) {
            self.add_schema(document, name, part, is_required);
        }
        for alternative in elements(&schema["oneOf"]).chain(elements(&schema["anyOf"])) {
            self.add_schema(document, name, alternative, false);
        }
        if let Some(item) = schema.get("items") {
            self.add_schema(document, &format!("{name}[]"), item, is_required);
        }
        for (key, property) in entries(&schema["properties"]) {
            let field = format!("{name}.{key}");
            let is_required = is_required && elements(&schema["required"]).any(|required| required == key);
            self.add_schema(document, &field, property, is_required);
            if is_required {
                self.required.insert(field);
            }
        }
    }
}

#[test]
fn only_optional_parameters_may_be_added() {
    use serde_json::json;

    let items = |parameters: &[(&str, &str, bool)]| {
        let describe = |(name, kind, is_required): &(&str, &str, bool)| {
            let schema = json!({"type": kind});
            json!({"in": "query", "name": name, "required": is_required, "schema": schema})
        };
        let parameters: Vec<Value> = parameters.iter().map(describe).collect();
        parse_document(&json!({"paths": {"/usage": {"get": {"parameters": parameters}}}}))
    };
    let released = items(&[("by", "string", true)]);
    let is_compatible = |parameters: &[(&str, &str, bool)]| {
        let current = items(parameters);
        released
            .difference(&current)
            .all(|item| requires_no_more(item, &current))
    };
    assert!(is_compatible(&[("by", "string", true), ("step", "string", false)]));
    assert!(is_compatible(&[("by", "string", false)]));
    assert!(!is_compatible(&[("by", "string", true), ("step", "string", true)]));
    assert!(!is_compatible(&[("by", "integer", true)]));
    assert!(!is_compatible(&[("group", "string", false)]));
}
