//! Finds the root spans in a request. They show how often an operation starts a trace, and some also record their
//! sampling probability.

use common_model::otlp::view::{
    AttrView, GroupView, OriginView, SpanRepeatedFields, SpanView, ValueView, resource_spans,
};
use common_model::otlp::wire::{ProtobufError, ProtobufReader};

/// The sampling-related fields of a root span.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct SampledRootSpan<'a> {
    pub(super) operation: &'a str,
    pub(super) sampler: RootSampler,
}

/// The sampler that selected a trace, according to the tags set by Jaeger clients. OpenTelemetry SDKs do not set them.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum RootSampler {
    Unknown,
    /// A probabilistic sampler with this probability, which is above 0.
    Probability(f64),
    /// A sampler that is not probabilistic.
    Other,
}

/// Calls `visit` with the root spans of each service in an `ExportTraceServiceRequest`.
///
/// # Errors
/// Fails if the request cannot be decoded.
pub(super) fn for_each_service_roots(
    request: &[u8],
    mut visit: impl FnMut(&str, &[SampledRootSpan<'_>]),
) -> Result<(), ProtobufError> {
    let mut lists = SpanRepeatedFields::default();
    for group in resource_spans(request) {
        let group = GroupView::read(group?)?;
        let mut found = Vec::new();
        for scope in &group.items {
            for span in GroupView::read(scope)?.items {
                if !has_parent(span)? {
                    let view = SpanView::read(span, &mut lists)?;
                    found.push(SampledRootSpan {
                        operation: view.name,
                        sampler: sampler_from_attributes(&lists.attributes),
                    });
                }
            }
        }
        if !found.is_empty() {
            let mut resource = OriginView::default();
            for message in &group.origin {
                resource.read_resource(message)?;
            }
            if let Some(ValueView::Str(service)) = attribute_value(&resource.attributes, "service.name") {
                visit(service, &found);
            }
        }
    }
    Ok(())
}

/// True if the span has a parent. Most spans do, and then need no further decoding.
fn has_parent(span: &[u8]) -> Result<bool, ProtobufError> {
    let mut fields = ProtobufReader::new(span);
    while let Some(field) = fields.next_field()? {
        if field.number == 4 && field.bytes()?.iter().any(|byte| *byte != 0) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn sampler_from_attributes(attributes: &[AttrView<'_>]) -> RootSampler {
    match attribute_value(attributes, "sampler.type") {
        None => RootSampler::Unknown,
        Some(ValueView::Str("probabilistic")) => {
            let probability = match attribute_value(attributes, "sampler.param") {
                Some(ValueView::Double(probability)) => probability,
                Some(ValueView::Int(1)) => 1.0,
                Some(ValueView::Str(text)) => text.parse().unwrap_or_default(),
                _ => 0.0,
            };
            if probability > 0.0 && probability <= 1.0 {
                RootSampler::Probability(probability)
            } else {
                RootSampler::Unknown
            }
        }
        Some(_) => RootSampler::Other,
    }
}

fn attribute_value<'a>(attributes: &[AttrView<'a>], key: &str) -> Option<ValueView<'a>> {
    let last = attributes.iter().rev().find(|attribute| attribute.key == key);
    last.map(|attribute| attribute.value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::translate::{BorrowedTag, BorrowedTagValue, write_attributes};
    use common_model::otlp::write::MessageWriter;

    #[test]
    fn root_spans_are_found_with_their_service_and_sampler() {
        let text = |key: &'static str, text: &'static str| BorrowedTag {
            key: key.as_bytes(),
            value: BorrowedTagValue::Text(text.as_bytes()),
        };
        let probabilistic = |value| {
            let param = BorrowedTag {
                key: b"sampler.param",
                value,
            };
            vec![text("sampler.type", "probabilistic"), param]
        };
        let spans: [(&str, &[u8], Vec<BorrowedTag<'_>>); 7] = [
            ("child", &[1; 8], vec![]),
            ("plain", &[], vec![text("a", "b")]),
            ("zeros", &[0; 8], vec![]),
            ("half", &[], probabilistic(BorrowedTagValue::Double(0.5))),
            ("text", &[], probabilistic(BorrowedTagValue::Text(b"0.25"))),
            ("never", &[], probabilistic(BorrowedTagValue::Double(0.0))),
            ("bound", &[], vec![text("sampler.type", "lowerbound")]),
        ];
        let mut out = MessageWriter::default();
        let resource_spans = out.open(1);
        let scope_spans = out.open(2);
        for (name, parent, tags) in spans {
            let span = out.open(2);
            out.bytes(4, parent);
            out.bytes(5, name.as_bytes());
            write_attributes(&mut out, 9, &tags);
            out.close(span);
        }
        out.close(scope_spans);
        let resource = out.open(1);
        write_attributes(&mut out, 1, &[text("service.name", "shop")]);
        out.close(resource);
        out.close(resource_spans);

        let mut found = Vec::new();
        for_each_service_roots(&out.finish(), |service, roots| {
            assert_eq!(service, "shop");
            found.extend(roots.iter().map(|root| (root.operation.to_owned(), root.sampler)));
        })
        .unwrap();
        let expected = [
            ("plain", RootSampler::Unknown),
            ("zeros", RootSampler::Unknown),
            ("half", RootSampler::Probability(0.5)),
            ("text", RootSampler::Probability(0.25)),
            ("never", RootSampler::Unknown),
            ("bound", RootSampler::Other),
        ];
        assert_eq!(found, expected.map(|(name, sampler)| (name.to_owned(), sampler)));
    }
}
