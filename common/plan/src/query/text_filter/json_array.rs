//! Matches the items of a JSON array as strings.

use serde_json::value::RawValue;

/// True if `value` is a JSON array with an item that `accept` accepts. String items are passed unquoted, and all others
/// verbatim.
pub(super) fn any_item(value: &str, accept: impl Fn(&str) -> bool) -> bool {
    // Fast path that rejects most non-JSON strings. JSON allows leading whitespace.
    if !value.trim_start_matches([' ', '\t', '\n', '\r']).starts_with('[') {
        return false;
    }
    let items: Vec<&RawValue> = serde_json::from_str(value).unwrap_or_default();
    items.into_iter().any(|item| {
        let raw = item.get();
        if raw.starts_with('"') {
            serde_json::from_str::<String>(raw).is_ok_and(|text| accept(&text))
        } else {
            accept(raw)
        }
    })
}
