//! Span links that identify consumed messages, following OpenTelemetry's messaging conventions. These are the links of
//! consumer spans and of client spans with a receive operation. A link to the span's own parent is redundant and
//! ignored.

use crate::query::{Column, CompareOp, LinkField, Predicate, SpanField, SpanFilter};
use common_model::span::{Span, SpanKind, SpanLink};
use common_model::value::{AttrValue, find_path};

/// Attribute keys for the messaging operation of a span: the current key and the deprecated one.
pub const MESSAGING_OPERATION_KEYS: [&str; 2] = ["messaging.operation.type", "messaging.operation"];
/// The operation of a client span that fetches messages. Client spans that send or settle messages also have links.
pub const RECEIVE_OPERATION: &str = "receive";

/// Returns the links of a span that identify messages it consumed.
pub fn message_links(span: &Span) -> impl Iterator<Item = &SpanLink> {
    let receives = |key: &&str| matches!(find_path(&span.attributes, key), Some(AttrValue::Str(operation)) if &**operation == RECEIVE_OPERATION);
    let consumes = span.kind == SpanKind::CONSUMER
        || span.kind == SpanKind::CLIENT && MESSAGING_OPERATION_KEYS.iter().any(receives);
    let parent = span.parent_span_id.unwrap_or_default();
    span.links.iter().filter(move |link| consumes && link.span_id != parent)
}

/// Returns a filter that matches every span with a message link, provided that the link has a span id.
pub fn message_link_filter() -> SpanFilter {
    let has_kind =
        |kind: SpanKind| SpanFilter::Test(Column::Field(SpanField::Kind), Predicate::Is(i64::from(kind.0).into()));
    let receives = MESSAGING_OPERATION_KEYS.map(|key| SpanFilter::text_equals(Column::span(key), RECEIVE_OPERATION));
    let consumes = vec![
        has_kind(SpanKind::CONSUMER),
        has_kind(SpanKind::CLIENT).and(SpanFilter::any(receives.into())),
    ];
    let link = |field| Column::Link { field, index: None };
    let parent = || Column::Field(SpanField::ParentSpanId);
    // Every link has flags, which are much faster to read than ids.
    let has_link = SpanFilter::Test(link(LinkField::Flags), Predicate::Exists);
    let links_to_non_parent = vec![
        !SpanFilter::Test(parent(), Predicate::Exists),
        SpanFilter::compare(link(LinkField::SpanId), CompareOp::NotEqual, parent()),
    ];
    SpanFilter::any(consumes)
        .and(has_link)
        .and(SpanFilter::any(links_to_non_parent))
}
