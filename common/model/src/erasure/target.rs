//! The scope of an erasure: whole traces, single spans, or one attribute.

use crate::span::Span;
use crate::value::{AttrValue, Attribute, find_path, map_keys};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The part of the listed data that is erased.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", tag = "what")]
pub enum ErasureTarget {
    /// All spans of the traces, including spans that arrive later.
    Traces,
    Spans,
    /// One attribute of the spans. As in queries, a dotted key also matches entries of nested maps.
    Attribute {
        level: AttributeOwner,
        key: String,
    },
}

/// The part of a span that an attribute belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AttributeOwner {
    Span,
    Resource,
    Scope,
    /// Any of the span's events.
    Event,
    /// Any of the span's links.
    Link,
}

impl AttributeOwner {
    /// Returns the name of the level in the API and in `vtctl`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Span => "span",
            Self::Resource => "resource",
            Self::Scope => "scope",
            Self::Event => "event",
            Self::Link => "link",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        let levels = [Self::Span, Self::Resource, Self::Scope, Self::Event, Self::Link];
        levels.into_iter().find(|level| level.name() == name)
    }

    /// Removes an attribute from a span. Returns true if it was present.
    pub(super) fn strip(self, span: &mut Span, key: &str) -> bool {
        match self {
            Self::Span => remove(&mut span.attributes, key),
            // The resource and the scope are shared with other spans, so they are copied on write, and only if they
            // change.
            Self::Resource => {
                has(&span.resource.attributes, key) && remove(&mut Arc::make_mut(&mut span.resource).attributes, key)
            }
            Self::Scope => {
                has(&span.scope.attributes, key) && remove(&mut Arc::make_mut(&mut span.scope).attributes, key)
            }
            Self::Event => remove_from_all(span.events.iter_mut().map(|event| &mut event.attributes), key),
            Self::Link => remove_from_all(span.links.iter_mut().map(|link| &mut link.attributes), key),
        }
    }
}

fn has(attributes: &[Attribute], key: &str) -> bool {
    find_path(attributes, key).is_some()
}

fn remove_from_all<'a>(lists: impl Iterator<Item = &'a mut Vec<Attribute>>, key: &str) -> bool {
    lists.fold(false, |removed, attributes| remove(attributes, key) | removed)
}

/// Removes every value that a query could find under the key. Removing only the first would expose the next one.
fn remove(attributes: &mut Vec<Attribute>, key: &str) -> bool {
    let before = attributes.len();
    attributes.retain(|attribute| &*attribute.key != key);
    let mut removed = attributes.len() < before;
    for (map, inner) in map_keys(key) {
        for attribute in attributes.iter_mut().filter(|attribute| &*attribute.key == map) {
            if let AttrValue::Map(entries) = &mut attribute.value {
                removed |= remove(entries, inner);
            }
        }
    }
    removed
}
