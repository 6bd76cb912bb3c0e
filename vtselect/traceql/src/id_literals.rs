//! Reads the strings that a query compares with trace and span ids.

use crate::ast::FieldExpr;
use crate::attribute::{AttributeName, IntrinsicField};
use common_model::ids::{SpanId, TraceId};
use common_model::pasted::{PastedId as _, PastedIdError};

/// Returns the id in `text` in the form in which `field` stores it. Returns `None` if `field` is not an id, or if
/// `text` is empty, which stands for no id.
pub(crate) fn stored_id(field: &FieldExpr, text: &str) -> Option<Result<String, PastedIdError>> {
    let FieldExpr::Attribute(attribute) = field else {
        return None;
    };
    match attribute.name {
        _ if text.is_empty() => None,
        AttributeName::Intrinsic(IntrinsicField::TraceId | IntrinsicField::LinkTraceId, _) => {
            Some(TraceId::from_pasted_in_filter(text).map(|id| id.to_string()))
        }
        AttributeName::Intrinsic(IntrinsicField::SpanId | IntrinsicField::ParentId | IntrinsicField::LinkSpanId, _) => {
            Some(SpanId::from_pasted_in_filter(text).map(|id| id.to_string()))
        }
        _ => None,
    }
}

/// Regex metacharacters, except `|`.
const REGEX_METACHARACTERS: &str = r"\.+*?()[]{}^$";

/// Returns the alternatives of a regex that is only a list of strings, as Grafana generates for a variable with several
/// values: `a|b` or `(a|b)`.
pub(crate) fn literal_alternatives(pattern: &str) -> Option<impl Iterator<Item = &str>> {
    let inside = pattern.strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
    let list = inside.unwrap_or(pattern);
    (!list.contains(|c| REGEX_METACHARACTERS.contains(c))).then(|| list.split('|'))
}
