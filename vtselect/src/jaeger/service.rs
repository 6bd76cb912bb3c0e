//! Maps between stored and displayed service names. Spans whose resource has no service name are displayed and
//! searchable as `unknown_service`, the default of the OpenTelemetry SDKs.

use common_plan::query::{Column, Predicate, SpanFilter};
use std::borrow::Cow;

const UNKNOWN_SERVICE: &str = "unknown_service";

/// Returns the display name for a stored service name.
pub(crate) fn display_name<'n>(stored: impl Into<Cow<'n, str>>) -> Cow<'n, str> {
    let stored = stored.into();
    if stored.is_empty() {
        Cow::Borrowed(UNKNOWN_SERVICE)
    } else {
        stored
    }
}

/// Returns the stored names that are displayed as `name`.
pub(crate) fn stored_names(name: &str) -> impl Iterator<Item = &str> {
    [Some(name), (name == UNKNOWN_SERVICE).then_some("")]
        .into_iter()
        .flatten()
}

/// Returns a filter for the spans of the service that is displayed as `name`.
pub(crate) fn name_filter(name: &str) -> SpanFilter {
    let mut names: Vec<SpanFilter> = stored_names(name)
        .map(|name| SpanFilter::text_equals(Column::service(), name))
        .collect();
    if names.len() > 1 {
        names.push(!SpanFilter::Test(Column::service(), Predicate::Exists));
    }
    SpanFilter::any(names)
}
