//! `/openapi.json` of every binary agrees with its router and with its real responses.

use crate::json_schema::{resolve, validate};
use crate::routes::{LOG_ROUTES, sockets};
use serde_json::Value;
use std::collections::BTreeSet;
use tests::cluster::ClusterLayout;
use tests::process::{Server, ServerOptions};

/// Prefixes of the routes that need no description.
const UNDESCRIBED_PREFIXES: &[&str] = &[
    // Protocols that other projects define.
    "/.well-known/",
    "/api/",
    "/insert/",
    "/jaeger",
    "/robots.txt",
    "/select/buildinfo",
    "/select/jaeger",
    "/select/logsql",
    "/select/mcp",
    "/select/prometheus",
    "/select/tempo",
    "/select/tenant_ids",
    "/select/zipkin",
    "/v1/",
    "/v1development/",
    // gRPC services.
    "/grpc.health.v1.",
    "/opentelemetry.proto.",
    "/tempopb.",
    "/vt.v1.",
    "/zipkin.proto3.",
    // The binary protocol between deployments.
    "/select/plan",
    // The web UI and its private API.
    "/select/ui/",
    "/select/vmui",
    "/ui",
];

/// Admin requests that every store accepts. They also fill lists that would otherwise be empty in the `GET` responses.
const STORE_REQUESTS: [(&str, &str); 5] = [
    ("/cluster/settings", r#"{"retention":"30d","dry_run":true}"#),
    ("/cluster/settings", r#"{"retention":"30d"}"#),
    ("/cluster/tenants", r#"{"tenant":"5","max_bytes":"1GiB"}"#),
    ("/internal/snapshot/create?name=a", ""),
    ("/internal/snapshot/list", ""),
];

/// Returns the path, the method and the description of each operation.
fn operations(document: &Value) -> Vec<(&str, &str, &Value)> {
    let mut operations = Vec::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            operations.push((path.as_str(), method.as_str(), operation));
        }
    }
    operations
}

/// Returns the methods that a route serves, in lowercase. `HEAD` is left out, because `GET` implies it.
fn served_methods(server: &Server, route: &str) -> Vec<String> {
    // No route supports `TRACE`, so nothing is executed and the response lists the allowed methods.
    let client = tests::http::client();
    let response = client
        .request(reqwest::Method::TRACE, server.url(&route.replace(['{', '}'], "")))
        .send()
        .unwrap();
    let allowed = response
        .headers()
        .get("allow")
        .map_or("*", |value| value.to_str().unwrap());
    let methods = allowed.split(',').map(|method| method.trim().to_lowercase());
    methods.filter(|method| method != "head").collect()
}

fn check_routes(server: &Server, document: &Value) {
    let described: BTreeSet<String> = operations(document)
        .into_iter()
        .map(|(path, method, _)| format!("{method} {path}"))
        .collect();
    let main_socket = sockets(server)
        .into_iter()
        .find(|socket| socket.name == "http")
        .unwrap();
    let mut served = BTreeSet::new();
    for route in main_socket.routes {
        let is_fallback = route == "/" || route.contains("__private__");
        let is_exempt = is_fallback || UNDESCRIBED_PREFIXES.iter().any(|prefix| route.starts_with(prefix));
        if !is_exempt || document["paths"].get(&route).is_some() {
            let methods = served_methods(server, &route);
            served.extend(methods.iter().map(|method| format!("{method} {route}")));
        }
    }
    let undescribed: Vec<_> = served.difference(&described).collect();
    assert!(undescribed.is_empty(), "served but not described: {undescribed:?}");
    let unserved: Vec<_> = described.difference(&served).collect();
    assert!(unserved.is_empty(), "described but not served: {unserved:?}");
}

fn check_references(document: &Value, value: &Value) {
    match value {
        Value::Array(items) => items.iter().for_each(|item| check_references(document, item)),
        Value::Object(fields) => {
            if let Some(Value::String(reference)) = fields.get("$ref") {
                assert!(resolve(document, reference).is_some(), "{reference} does not resolve");
            }
            fields.values().for_each(|field| check_references(document, field));
        }
        _ => {}
    }
}

fn check_operation_ids(document: &Value) {
    let mut ids = BTreeSet::new();
    for (path, method, operation) in operations(document) {
        let id = operation["operationId"].as_str().unwrap();
        assert!(ids.insert(id), "{method} {path} repeats the operation id {id}");
    }
}

fn check_response(document: &Value, method: &str, path: &str, (status, body): (u16, String)) {
    let response = &document["paths"][path][method]["responses"][status.to_string()];
    assert!(
        response.is_object(),
        "{method} {path}: undescribed status {status}: {body}"
    );
    if status >= 400 && serde_json::from_str::<Value>(&body).is_err() {
        let is_described = response["content"]["text/plain"].is_object();
        assert!(
            is_described,
            "{method} {path}: undescribed text with status {status}: {body}"
        );
    } else if let Some(schema) = response["content"]["application/json"].get("schema")
        && let Err(mismatch) = validate(document, schema, &serde_json::from_str(&body).unwrap())
    {
        panic!("{method} {path}: {mismatch}\n{body}");
    }
}

/// Checks the document of one process, the responses of the `GET` operations that require no parameter, and the
/// responses to invalid bodies.
fn check_document(server: &Server, binary: &str) {
    let document = server.get_json("/openapi.json");
    assert_eq!(document["info"]["title"], format!("{binary} HTTP API"));
    assert_eq!(document["info"]["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(document["components"]["securitySchemes"]["bearer"]["scheme"], "bearer");
    check_routes(server, &document);
    check_references(&document, &document);
    check_operation_ids(&document);
    for (path, method, operation) in operations(&document) {
        let mut parameters = operation["parameters"].as_array().into_iter().flatten();
        if method == "get" && !parameters.any(|parameter| parameter["required"] == true) {
            check_response(&document, method, path, server.get(path));
        }
        if method == "post" && operation["requestBody"]["content"]["application/json"].is_object() {
            for (content_type, body) in [("application/json", "{"), ("application/json", "7"), ("text/xml", "7")] {
                let response = server.admin_request(path, content_type, body.as_bytes());
                check_response(&document, method, path, response);
            }
        }
    }
}

/// Sends [`STORE_REQUESTS`], and checks their bodies and responses.
fn check_store_requests(server: &Server) {
    let document = server.get_json("/openapi.json");
    for (target, body) in STORE_REQUESTS {
        let path = target.split('?').next().unwrap();
        if !body.is_empty() {
            let schema = &document["paths"][path]["post"]["requestBody"]["content"]["application/json"]["schema"];
            assert!(schema.is_object(), "{path} has no request schema");
            validate(&document, schema, &serde_json::from_str(body).unwrap()).unwrap();
        }
        let response = server.admin_request(target, "application/json", body.as_bytes());
        assert_eq!(response.0, 200, "{target}: {}", response.1);
        check_response(&document, "post", path, response);
    }
}

#[test]
fn the_document_of_a_single_node_matches_its_routes_and_responses() {
    let server = ServerOptions::default().flag(LOG_ROUTES).start();
    check_store_requests(&server);
    check_document(&server, "vtsingle");
}

#[test]
fn the_document_of_each_cluster_component_matches_its_routes_and_responses() {
    let flags = vec![LOG_ROUTES.to_owned()];
    let layout = ClusterLayout {
        storage: 1,
        storage_flags: flags.clone(),
        insert_flags: flags.clone(),
        select_flags: flags,
        ..ClusterLayout::default()
    };
    let cluster = layout.replication_factor(1).start();
    check_store_requests(&cluster.storage[0]);
    check_document(&cluster.storage[0], "vtstorage");
    check_document(&cluster.insert[0], "vtinsert");
    check_document(&cluster.select[0], "vtselect");
}
