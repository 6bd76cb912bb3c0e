//! Adjustments to span, event and resource attributes.

use super::add_warning;
use common_model::span::{Resource, Span};
use common_model::value::{AttrValue, Attribute, find};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Attributes that describe the telemetry SDK. They belong on the resource, not on the span.
const LIBRARY_KEYS: [&str; 5] = [
    "telemetry.sdk.language",
    "telemetry.sdk.name",
    "telemetry.sdk.version",
    "telemetry.distro.name",
    "telemetry.distro.version",
];
const LIBRARY_PREFIX: &str = "telemetry.";

/// Orders attributes by key and events by time.
pub(crate) fn sort(spans: &mut [Span]) {
    for span in spans {
        span.attributes.sort_by(|a, b| a.key.cmp(&b.key));
        span.events.sort_by_key(|event| event.time);
        for event in &mut span.events {
            event.attributes.sort_by(|a, b| a.key.cmp(&b.key));
        }
    }
}

/// Converts IPv4 addresses that are stored as numbers to dotted notation.
pub(crate) fn format_ip_addresses(spans: &mut [Span]) {
    let mut converted_resources: Vec<(Arc<Resource>, Arc<Resource>)> = Vec::new();
    for span in spans {
        span.attributes.iter_mut().for_each(format_ip_address);
        if !span.resource.attributes.iter().any(|a| numeric_ip_address(a).is_some()) {
            continue;
        }
        let cached = converted_resources
            .iter()
            .find(|(stored, _)| Arc::ptr_eq(stored, &span.resource));
        let converted = match cached {
            Some((_, converted)) => converted.clone(),
            None => {
                let mut resource = Resource::clone(&span.resource);
                resource.attributes.iter_mut().for_each(format_ip_address);
                let converted = Arc::new(resource);
                converted_resources.push((span.resource.clone(), converted.clone()));
                converted
            }
        };
        span.resource = converted;
    }
}

fn format_ip_address(attribute: &mut Attribute) {
    if let Some(address) = numeric_ip_address(attribute) {
        attribute.value = address.to_string().into();
    }
}

fn numeric_ip_address(attribute: &Attribute) -> Option<Ipv4Addr> {
    if !matches!(&*attribute.key, "ip" | "peer.ipv4") {
        return None;
    }
    let bits = match attribute.value {
        AttrValue::Int(number) => number as u64,
        AttrValue::Double(number) => number as u64,
        _ => return None,
    };
    // Use the low 32 bits, as Jaeger does.
    Some(Ipv4Addr::from_bits((bits & 0xffff_ffff) as u32))
}

/// Moves telemetry SDK attributes from spans to their resource. The updated resource applies to all spans that share
/// it.
pub(crate) fn move_library_attributes(spans: &mut [Span]) {
    let has_any = |span: &Span| span.attributes.iter().any(|a| is_library(&a.key));
    if !spans.iter().any(has_any) {
        return;
    }
    let mut moved: Vec<(Arc<Resource>, Resource)> = Vec::new();
    for span in spans.iter_mut().filter(|span| has_any(span)) {
        let index = match moved
            .iter()
            .position(|(stored, _)| is_same_resource(stored, &span.resource))
        {
            Some(index) => index,
            None => {
                moved.push((span.resource.clone(), Resource::clone(&span.resource)));
                moved.len() - 1
            }
        };
        if let Some((_, resource)) = moved.get_mut(index) {
            move_attributes(span, resource);
        }
    }
    let moved: Vec<_> = moved
        .into_iter()
        .map(|(stored, resource)| (stored, Arc::new(resource)))
        .collect();
    for span in spans {
        if let Some((_, resource)) = moved
            .iter()
            .find(|(stored, _)| is_same_resource(stored, &span.resource))
        {
            span.resource = resource.clone();
        }
    }
}

fn is_same_resource(a: &Arc<Resource>, b: &Arc<Resource>) -> bool {
    Arc::ptr_eq(a, b) || a == b
}

fn is_library(key: &str) -> bool {
    key.starts_with(LIBRARY_PREFIX) && LIBRARY_KEYS.contains(&key)
}

fn move_attributes(span: &mut Span, resource: &mut Resource) {
    let mut conflicts = Vec::new();
    span.attributes.retain(|attribute| {
        if !is_library(&attribute.key) {
            return true;
        }
        match find(&resource.attributes, &attribute.key) {
            None => resource.attributes.push(attribute.clone()),
            Some(AttrValue::Str(existing)) if attribute.value.as_str() == Some(existing) => {}
            Some(_) => {
                conflicts.push(attribute.key.clone());
                return true;
            }
        }
        false
    });
    for key in conflicts {
        add_warning(
            span,
            format!("conflicting values between Span and Resource for attribute {key}"),
        );
    }
}
