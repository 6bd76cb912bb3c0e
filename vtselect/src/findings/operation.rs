//! Operations: the spans that are compared with each other.

use super::reader::{between, has_text, key};
use common::query::{Column, Filter, GroupKey, KeyValue, SpanField};
use common::span::{Span, SpanKind};
use std::sync::Arc;

/// The spans of one service with one name and kind.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Operation {
    pub service: Arc<str>,
    /// `None` for all names together, where there are too many to tell them apart
    pub name: Option<Arc<str>>,
    pub kind: SpanKind,
}

impl Operation {
    /// What spans are grouped by for [`Self::of_key`].
    pub(super) fn keys() -> Vec<GroupKey> {
        let [kind, name] = [SpanField::Kind, SpanField::Name].map(Column::Field);
        [Column::service(), kind, name].map(key).into()
    }

    /// Reads the next parts of a group's key.
    pub(super) fn of_key<'k>(key: &mut impl Iterator<Item = KeyValue<'k>>) -> Self {
        let [service, kind, name] = [(); 3].map(|()| key.next().map(KeyValue::text));
        Self::of_texts(&service.unwrap_or_default(), name.as_deref(), &kind.unwrap_or_default())
    }

    pub(super) fn of_texts(service: &str, name: Option<&str>, kind: &str) -> Self {
        Self {
            service: service.into(),
            name: name.map(Arc::from),
            kind: SpanKind(kind.parse().unwrap_or_default()),
        }
    }

    pub(super) fn of_span(span: &Span) -> Self {
        Self {
            service: span.service_name().into(),
            name: Some(span.name.clone()),
            kind: span.kind,
        }
    }

    pub(super) fn has(&self, span: &Span) -> bool {
        span.kind == self.kind
            && self.name.as_ref().is_none_or(|name| *name == span.name)
            && span.service_name() == *self.service
    }

    pub(super) fn filter(&self) -> Filter {
        let named = |name: &Arc<str>| has_text(Column::Field(SpanField::Name), name);
        has_text(Column::service(), &self.service)
            .and(self.name.as_ref().map_or(Filter::All, named))
            .and(of_kind(self.kind))
    }

    /// Whether a service does it for somebody else.
    pub fn is_request(&self) -> bool {
        matches!(self.kind, SpanKind::SERVER | SpanKind::CONSUMER)
    }
}

pub(super) fn of_kind(kind: SpanKind) -> Filter {
    match u64::try_from(kind.0) {
        Ok(kind) if kind > 0 => between(SpanField::Kind, kind, kind),
        _ => !between(SpanField::Kind, 1, u64::MAX),
    }
}
