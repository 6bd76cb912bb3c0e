//! Flattens attributes into fields, joining the keys of nested maps with dots.

use common_model::value::{AttrValue, Attribute, find};
use std::cmp::Reverse;
use std::sync::Arc;

/// Calls `visit` with the key and value of each field. The value is `None` if the field shows nothing. If a key occurs
/// more than once, the first call wins. The order matches [`common_model::value::find_path`].
pub(super) fn flatten<'s>(attributes: &'s [Attribute], visit: &mut dyn FnMut(&Arc<str>, Option<&'s AttrValue>)) {
    flatten_under(None, attributes, visit);
}

fn flatten_under<'s>(
    prefix: Option<&str>,
    attributes: &'s [Attribute],
    visit: &mut dyn FnMut(&Arc<str>, Option<&'s AttrValue>),
) {
    let mut maps = Vec::new();
    for (i, Attribute { key: local_key, value }) in attributes.iter().enumerate() {
        let joined: Arc<str>;
        let key = match prefix {
            None => local_key,
            Some(prefix) => {
                joined = format!("{prefix}.{local_key}").into();
                &joined
            }
        };
        match value {
            // A key whose value is empty or a map shadows later occurrences of the same key.
            AttrValue::Empty => visit(key, None),
            AttrValue::Map(entries) => {
                let earlier = attributes.get(..i).unwrap_or_default();
                if find(earlier, local_key).is_none() {
                    maps.push((key.clone(), entries));
                }
                visit(key, None);
            }
            value => visit(key, Some(value)),
        }
    }
    maps.sort_by_key(|(key, _)| Reverse(key.len()));
    for (key, entries) in maps {
        flatten_under(Some(&key), entries, visit);
    }
}
