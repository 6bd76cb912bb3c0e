//! How much of what an order names is erased.

use crate::span::Span;
use crate::value::{AttrValue, Attribute, find_path, map_keys};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// What goes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", tag = "what")]
pub enum Target {
    /// All spans of the traces, also those that come later
    Traces,
    Spans,
    /// One attribute of the spans. Keys with dots are also those inside of maps, as in queries
    Attribute {
        level: Holder,
        key: String,
    },
}

/// The part of a span that has an attribute.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Holder {
    Span,
    Resource,
    Scope,
    /// Any of its events
    Event,
    /// Any of its links
    Link,
}

impl Holder {
    /// Takes an attribute out of a span. Whether it had one.
    pub(super) fn strip(self, span: &mut Span, key: &str) -> bool {
        match self {
            Self::Span => remove(&mut span.attributes, key),
            // Other spans share these two: they are copied, and only if they change.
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
    lists.fold(false, |had, attributes| remove(attributes, key) | had)
}

/// Removes all that a query could find under the key, and not only the first: the next one would take its place.
fn remove(attributes: &mut Vec<Attribute>, key: &str) -> bool {
    let before = attributes.len();
    attributes.retain(|attribute| &*attribute.key != key);
    let mut had = attributes.len() < before;
    for (map, inner) in map_keys(key) {
        for attribute in attributes.iter_mut().filter(|attribute| &*attribute.key == map) {
            if let AttrValue::Map(entries) = &mut attribute.value {
                had |= remove(entries, inner);
            }
        }
    }
    had
}
