//! Applies the rule `credential` to an encoded OTLP request. It is a pass of its own, because it selects by key and
//! not by the prefilter, and follows the other rules, so that these can hash or drop the original value.

use super::builtin::credential::{CredentialCarrier, is_header_key};
use super::key_pattern::ValueLevel;
use super::outcome::{MaskMatchCounts, MaskOutcome};
use super::request::{
    ARRAY, BYTES, ITEM, MAP, MaskChange, MaskedRequest, OtlpFieldContent, OtlpMessageType, STRING, VALUE,
    attribute_key, bytes_fields, charge_growth, rewrite, rewrite_value,
};
use super::rules::{MaskRules, MaskScope};
use common_model::otlp::fast_path::{self, FastPathValue};
use common_model::otlp::view::MAX_VALUE_DEPTH;
use common_model::otlp::wire::ProtobufValue;

/// False if [`MaskRules::mask_credentials`] would find nothing under the `key` of this `KeyValue`. A caller that visits
/// all keys anyway, including those of nested maps, can use it to skip that pass.
#[inline]
pub fn may_have_credential(key: &[u8], key_value: &[u8]) -> bool {
    match CredentialCarrier::from_key(key) {
        None => false,
        Some(carrier @ (CredentialCarrier::Url | CredentialCarrier::ConnectionString)) => {
            CredentialCarrier::may_be_in_address(key_value)
                && bytes_fields(key_value, VALUE).any(|value| has_credential(carrier, value, 0))
        }
        // These also depend on the enclosing keys.
        Some(_) => true,
    }
}

fn has_credential(carrier: CredentialCarrier, any_value: &[u8], depth: usize) -> bool {
    let has_credential_in = |text| !carrier.find(&to_text(text), || false).is_empty();
    if let Some(FastPathValue::Text(text)) = FastPathValue::parse(any_value) {
        return has_credential_in(text);
    }
    let mut texts = bytes_fields(any_value, STRING).chain(bytes_fields(any_value, BYTES));
    let mut items = bytes_fields(any_value, ARRAY).flat_map(|array| bytes_fields(array, ITEM));
    texts.any(has_credential_in)
        || (depth < MAX_VALUE_DEPTH && items.any(|item| has_credential(carrier, item, depth + 1)))
}

fn to_text(bytes: &[u8]) -> std::borrow::Cow<'_, str> {
    std::str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Into::into)
}

impl MaskRules {
    /// Like [`Self::mask_request`], for the rule `credential`, which must be applied last.
    pub fn mask_credentials(&self, request: &[u8], max_growth: usize) -> Option<MaskedRequest> {
        self.credential_pass(request, max_growth, None)
    }

    pub(super) fn credential_pass(
        &self,
        request: &[u8],
        max_growth: usize,
        changes: Option<&mut Vec<MaskChange>>,
    ) -> Option<MaskedRequest> {
        let mut masker = CredentialMasker {
            rules: self,
            growth_budget: Some(max_growth),
            counts: MaskMatchCounts::default(),
            changes,
        };
        let otlp = if self.masks_credentials() {
            masker.mask_message(OtlpMessageType::Request, request)
        } else {
            None
        };
        let counts = masker.counts;
        masker.growth_budget.map(|_| MaskedRequest { otlp, counts })
    }
}

/// The position of a value in its attribute.
#[derive(Clone, Copy)]
struct AttributePath<'a> {
    key: &'a str,
    /// The rules that apply outside of `key`.
    outer_scope: MaskScope,
    is_in_headers: bool,
    /// Number of enclosing arrays and maps.
    depth: usize,
}

impl AttributePath<'_> {
    fn is_header(&self) -> bool {
        self.is_in_headers || is_header_key(self.key.as_bytes())
    }
}

/// The state of one pass over a request.
struct CredentialMasker<'a> {
    rules: &'a MaskRules,
    /// See [`charge_growth`].
    growth_budget: Option<usize>,
    counts: MaskMatchCounts,
    changes: Option<&'a mut Vec<MaskChange>>,
}

impl CredentialMasker<'_> {
    fn mask_message(&mut self, message: OtlpMessageType, bytes: &[u8]) -> Option<Vec<u8>> {
        rewrite(bytes, |field| {
            let outcome = match (message.content(field.number), field.value) {
                (OtlpFieldContent::Message(nested), ProtobufValue::Bytes(bytes)) => {
                    self.mask_message(nested, bytes).into()
                }
                (OtlpFieldContent::Attribute(level), ProtobufValue::Bytes(bytes)) => self.mask_attribute(bytes, level),
                _ => MaskOutcome::Unchanged,
            };
            outcome.map(|new| (field.number, new))
        })
    }

    #[inline]
    fn mask_attribute(&mut self, bytes: &[u8], level: ValueLevel) -> MaskOutcome<Vec<u8>> {
        if let Some((key, value)) = fast_path::key_value(bytes)
            && CredentialCarrier::from_key(key).is_none()
            && FastPathValue::parse(value).is_some()
        {
            return MaskOutcome::Unchanged;
        }
        let root = AttributePath {
            key: "",
            outer_scope: self.rules.scope_at(level),
            is_in_headers: false,
            depth: 0,
        };
        self.mask_key_value(bytes, root)
    }

    fn mask_key_value(&mut self, bytes: &[u8], outer: AttributePath<'_>) -> MaskOutcome<Vec<u8>> {
        let path = AttributePath {
            key: attribute_key(bytes),
            ..outer
        };
        rewrite_value(bytes, |field| match (field.number, field.value) {
            (VALUE, ProtobufValue::Bytes(value)) => self.mask_any_value(value, path).map(|new| (VALUE, new)),
            _ => MaskOutcome::Unchanged,
        })
    }

    fn mask_any_value(&mut self, bytes: &[u8], path: AttributePath<'_>) -> MaskOutcome<Vec<u8>> {
        let depth = path.depth + 1;
        rewrite_value(bytes, |field| {
            let outcome = match (field.number, field.value) {
                (STRING | BYTES, ProtobufValue::Bytes(text)) => self.mask_string(text, path),
                (ARRAY, ProtobufValue::Bytes(items)) if path.depth <= MAX_VALUE_DEPTH => {
                    self.mask_array(items, AttributePath { depth, ..path })
                }
                (MAP, ProtobufValue::Bytes(items)) if path.depth <= MAX_VALUE_DEPTH => {
                    self.mask_map(items, AttributePath { depth, ..path })
                }
                _ => MaskOutcome::Unchanged,
            };
            outcome.map(|new| (field.number, new))
        })
    }

    fn mask_array(&mut self, items: &[u8], path: AttributePath<'_>) -> MaskOutcome<Vec<u8>> {
        rewrite_value(items, |field| match (field.number, field.value) {
            (ITEM, ProtobufValue::Bytes(item)) => self.mask_any_value(item, path).map(|new| (ITEM, new)),
            _ => MaskOutcome::Unchanged,
        })
    }

    fn mask_map(&mut self, items: &[u8], path: AttributePath<'_>) -> MaskOutcome<Vec<u8>> {
        let inner = AttributePath {
            outer_scope: self.rules.scope_for_key(path.outer_scope, path.key),
            is_in_headers: path.is_header(),
            ..path
        };
        let changed = rewrite(items, |field| match (field.number, field.value) {
            (ITEM, ProtobufValue::Bytes(item)) => self.mask_key_value(item, inner).map(|new| (ITEM, new)),
            _ => MaskOutcome::Unchanged,
        });
        changed.into()
    }

    fn mask_string(&mut self, bytes: &[u8], path: AttributePath<'_>) -> MaskOutcome<Vec<u8>> {
        let Some(carrier) = CredentialCarrier::from_key(path.key.as_bytes()) else {
            return MaskOutcome::Unchanged;
        };
        let text = to_text(bytes);
        let ranges = carrier.find(&text, || path.is_header());
        if ranges.is_empty() {
            return MaskOutcome::Unchanged;
        }
        let scope = self.rules.scope_for_key(path.outer_scope, path.key);
        let mut counts = MaskMatchCounts::default();
        let outcome = self.rules.replace_credentials(&text, ranges, scope, &mut counts);
        self.counts.add_all(&counts);
        if let Some(changes) = self.changes.as_mut().filter(|_| outcome != MaskOutcome::Unchanged) {
            changes.push(MaskChange {
                name: path.key.to_owned(),
                before: text.into_owned(),
                after: match &outcome {
                    MaskOutcome::Changed(masked) => Some(masked.clone()),
                    MaskOutcome::Unchanged | MaskOutcome::Dropped => None,
                },
                rules: counts,
            });
        }
        charge_growth(&mut self.growth_budget, bytes.len(), outcome.map(String::into_bytes))
    }
}
