//! Operations: the groups of spans that are compared with each other.

use super::reader::{group_by, string_filter, strings_filter};
use common_model::span::{Span, SpanKind};
use common_plan::query::{Column, GroupKey, GroupKeyValue, Predicate, SpanField, SpanFilter, TextMatch};
use std::sync::Arc;

/// Identifies the spans of one service that have the same name and kind.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SpanOperation {
    pub service: Arc<str>,
    /// `None` stands for all names together, if there are too many to group by name or no single one dominates
    pub name: Option<Arc<str>>,
    pub kind: SpanKind,
}

impl SpanOperation {
    /// Returns the group-by keys that [`Self::from_group_key`] reads.
    pub(super) fn group_keys() -> Vec<GroupKey> {
        let [kind, name] = [SpanField::Kind, SpanField::Name].map(Column::Field);
        [Column::service(), kind, name].map(group_by).into()
    }

    /// Consumes the next parts of a group's key.
    pub(super) fn from_group_key<'k>(key: &mut impl Iterator<Item = GroupKeyValue<'k>>) -> Self {
        let [service, kind, name] = [(); 3].map(|()| key.next().map(GroupKeyValue::text));
        Self::from_strings(&service.unwrap_or_default(), name.as_deref(), &kind.unwrap_or_default())
    }

    pub(super) fn from_strings(service: &str, name: Option<&str>, kind: &str) -> Self {
        Self {
            service: service.into(),
            name: name.map(Arc::from),
            kind: SpanKind(kind.parse().unwrap_or_default()),
        }
    }

    pub(super) fn from_span(span: &Span) -> Self {
        Self {
            service: span.service_name().into(),
            name: Some(span.name.clone()),
            kind: span.kind,
        }
    }

    /// Returns the operation that stands for all names of this service and kind.
    pub(super) fn without_name(&self) -> Self {
        Self {
            name: None,
            ..self.clone()
        }
    }

    /// True if a span can belong to both operations.
    pub(super) fn intersects(&self, other: &Self) -> bool {
        (&self.service, self.kind) == (&other.service, other.kind)
            && (self.name.is_none() || other.name.is_none() || self.name == other.name)
    }

    pub(super) fn matches(&self, span: &Span) -> bool {
        span.kind == self.kind
            && self.name.as_ref().is_none_or(|name| *name == span.name)
            && span.service_name() == *self.service
    }

    pub(super) fn filter(&self) -> SpanFilter {
        let name_filter = |name: &Arc<str>| string_filter(Column::Field(SpanField::Name), name);
        string_filter(Column::service(), &self.service)
            .and(self.name.as_ref().map_or(SpanFilter::All, name_filter))
            .and(kind_filter(self.kind))
    }

    /// Returns a filter for the spans of any of the operations. Each condition costs a pass over a block, so operations
    /// share them, and the service is not tested for those that `is_unambiguous` accepts.
    pub(super) fn filter_any(mut operations: Vec<&Self>, is_unambiguous: impl Fn(&Self) -> bool) -> SpanFilter {
        operations.sort_by_key(|operation| (operation.kind, &operation.name));
        let of_name = |operations: &[&Self]| {
            let services = operations.iter().map(|operation| operation.service.clone());
            strings_filter(Column::service(), services).and(names_filter(&operations[..1]))
        };
        let of_kind = |operations: &[&Self]| {
            let (unambiguous, others): (Vec<&Self>, Vec<&Self>) =
                operations.iter().partition(|operation| is_unambiguous(operation));
            let mut alternatives = Vec::from_iter(others.chunk_by(|a, b| a.name == b.name).map(of_name));
            alternatives.extend((!unambiguous.is_empty()).then(|| names_filter(&unambiguous)));
            kind_filter(operations[0].kind).and(SpanFilter::any(alternatives))
        };
        SpanFilter::any(operations.chunk_by(|a, b| a.kind == b.kind).map(of_kind).collect())
    }

    /// True if the operation handles an incoming request or message.
    pub fn is_request(&self) -> bool {
        matches!(self.kind, SpanKind::SERVER | SpanKind::CONSUMER)
    }
}

fn names_filter(operations: &[&SpanOperation]) -> SpanFilter {
    let names = operations.iter().map(|operation| operation.name.clone());
    match names.collect() {
        Some(names) => SpanFilter::Test(Column::Field(SpanField::Name), Predicate::Text(TextMatch::In(names))),
        None => SpanFilter::All,
    }
}

pub(super) fn kind_filter(kind: SpanKind) -> SpanFilter {
    match u64::try_from(kind.0) {
        Ok(kind) if kind > 0 => SpanFilter::between(SpanField::Kind, kind, kind),
        _ => !SpanFilter::between(SpanField::Kind, 1, u64::MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::span::Resource;
    use common_model::value::Attribute;
    use common_plan::query::eval;

    #[test]
    fn filter_of_several_operations_matches_exactly_their_spans() {
        let operations = [
            ("cart", Some("GET"), "2"),
            ("web", Some("PUT"), "2"),
            ("cart", Some(""), "2"),
            ("web", None, "3"),
            ("web", Some("GET"), "2"),
        ]
        .map(|(service, name, kind)| SpanOperation::from_strings(service, name, kind));
        let filter = SpanOperation::filter_any(operations.iter().collect(), |_| false)
            .compile()
            .unwrap();
        for (service, kind) in [("cart", 2), ("cart", 3), ("web", 2), ("web", 3)] {
            for name in ["GET", "PUT", ""] {
                let span = Span {
                    name: name.into(),
                    kind: SpanKind(kind),
                    resource: Arc::new(Resource {
                        attributes: vec![Attribute::new("service.name", service)],
                        ..Resource::default()
                    }),
                    ..Span::default()
                };
                let expected = operations.iter().any(|operation| operation.matches(&span));
                assert_eq!(eval::matches(&filter, &span), expected, "{service} {kind} {name}");
            }
        }
    }
}
