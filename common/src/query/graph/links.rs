//! The links by which a span names the messages that it takes, as OpenTelemetry's conventions for messaging have them: those of
//! consumers, and of clients that say that they receive. A link to the span's parent tells nothing new.

use crate::query::{Column, Comparison, Filter, LinkField, Predicate, SpanField};
use crate::span::{Link, Span, SpanKind};
use crate::value::{AttrValue, find_path};

/// The attributes that say what a span does with messages: today's, and the former one.
pub const OPERATIONS: [&str; 2] = ["messaging.operation.type", "messaging.operation"];
/// What they say of a client that fetches messages. Clients that send or settle them have links as well.
pub const RECEIVE: &str = "receive";

/// The links of a span that name messages which it takes.
pub fn links_of_messages(span: &Span) -> impl Iterator<Item = &Link> {
    let receives =
        |key: &&str| matches!(find_path(&span.attributes, key), Some(AttrValue::Str(does)) if &**does == RECEIVE);
    let takes = span.kind == SpanKind::CONSUMER || span.kind == SpanKind::CLIENT && OPERATIONS.iter().any(receives);
    let parent = span.parent_span_id.unwrap_or_default();
    span.links.iter().filter(move |link| takes && link.span_id != parent)
}

/// Holds for all spans that have such links, if these name a span.
pub fn may_have_links_of_messages() -> Filter {
    let of_kind =
        |kind: SpanKind| Filter::Test(Column::Field(SpanField::Kind), Predicate::Is(i64::from(kind.0).into()));
    let receives = OPERATIONS.map(|key| Filter::text_equals(Column::span(key), RECEIVE));
    let takes = vec![
        of_kind(SpanKind::CONSUMER),
        of_kind(SpanKind::CLIENT).and(Filter::any(receives.into())),
    ];
    let link = |field| Column::Link { field, index: None };
    let parent = || Column::Field(SpanField::ParentSpanId);
    // Each link has flags, and these are read much faster than ids.
    let has_link = Filter::Test(link(LinkField::Flags), Predicate::Exists);
    let to_another = vec![
        !Filter::Test(parent(), Predicate::Exists),
        Filter::compare(link(LinkField::SpanId), Comparison::NotEqual, parent()),
    ];
    Filter::any(takes).and(has_link).and(Filter::any(to_another))
}
