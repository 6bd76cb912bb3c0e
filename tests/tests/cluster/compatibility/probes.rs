//! The request parameters of routes that have no OpenAPI description. These routes ignore unknown parameters, so a
//! parameter exists if it changes the response.

use super::responses::url_encode;
use super::{InterfaceItems, corpus};
use tests::process::Client;

/// The value of a probe that has none. It is no valid number, time or query, and matches no span.
const INVALID_VALUE: &str = "((";

/// Splits `PATH?PARAMETERS WITH PROBE…` into the request and its probes, each `NAME` or `NAME=VALUE`.
pub(super) fn parse(line: &str) -> (&str, Vec<&str>) {
    let (target, probes) = line.split_once(" WITH ").expect("a request and its probes");
    (target, probes.split(' ').collect())
}

/// Sends the request once with each probe, and returns an item for each probe that has an effect.
pub(super) fn effects(node: &Client, line: &str) -> InterfaceItems {
    let (target, probes) = parse(line);
    let (path, parameters) = target.split_once('?').unwrap_or((target, ""));
    let path = corpus::expand_placeholders(path);
    let get = |parameters: &str| {
        let query = url_encode(&corpus::expand_placeholders(parameters));
        node.try_get(&format!("{path}?{query}"))
    };
    let Some((200, baseline)) = get(parameters) else {
        return InterfaceItems::new();
    };
    let mut items = InterfaceItems::new();
    let mut changes = Vec::new();
    for probe in probes {
        let (name, value) = probe.split_once('=').unwrap_or((probe, INVALID_VALUE));
        let pairs = parameters.split('&');
        let others: Vec<&str> = pairs.filter(|pair| pair.split('=').next() != Some(name)).collect();
        match get(&format!("{}&{name}={value}", others.join("&"))) {
            Some((400 | 422, _)) => {
                items.insert(format!("{probe}: rejected"));
            }
            Some((200 | 404, body)) if body != baseline => changes.push(format!("{probe}: changes the response")),
            _ => {}
        }
    }
    // A difference proves nothing if the response also varies without a probe.
    if !changes.is_empty() && get(parameters) == Some((200, baseline)) {
        items.extend(changes);
    }
    items
}
