//! Masks an encoded OTLP request. If all rules are built-in, only messages that contain a prefilter candidate are
//! visited. Unchanged parts keep their original bytes.

use super::builtin::command::CommandArguments;
use super::key_pattern::ValueLevel;
use super::outcome::{CountedMaskOutcome, MaskMatchCounts, MaskOutcome};
use super::prefilter::PrefilterScan;
use super::rules::{MaskRuleAction, MaskRules, MaskScope};
use common_model::otlp::view::MAX_VALUE_DEPTH;
use common_model::otlp::wire::{ProtobufField, ProtobufReader, ProtobufValue};
use common_model::otlp::write::MessageWriter;

/// One value that the rules change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MaskChange {
    /// The attribute key, or a field name such as `span:name`.
    pub name: String,
    /// The original value. Empty for an attribute that is dropped because of its key.
    pub before: String,
    /// The masked value, or `None` if the attribute is dropped.
    pub after: Option<String>,
    pub rules: MaskMatchCounts,
}

/// A request after masking.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MaskedRequest {
    /// The masked request, or `None` if it is unchanged.
    pub otlp: Option<Vec<u8>>,
    pub counts: MaskMatchCounts,
}

impl MaskRules {
    /// Applies all rules but `credential` to an `ExportTraceServiceRequest`. The request must be valid: anything that cannot be parsed is left
    /// unchanged. Returns `None` if placeholders would grow it by more than `max_growth` bytes.
    pub fn mask_request(&self, request: &[u8], max_growth: usize) -> Option<MaskedRequest> {
        let mut masker = RequestMasker::new(self, request, None);
        masker.growth_budget = Some(max_growth);
        let otlp = masker.mask_message(OtlpMessageType::Request, request);
        let counts = masker.counts;
        masker.growth_budget.map(|_| MaskedRequest { otlp, counts })
    }

    /// Returns the changes that [`Self::mask_request`] and [`Self::mask_credentials`] would make.
    pub fn changes(&self, request: &[u8]) -> Vec<MaskChange> {
        let mut masker = RequestMasker::new(self, request, Some(Vec::new()));
        let masked = masker.mask_message(OtlpMessageType::Request, request);
        let mut changes = masker.changes.unwrap_or_default();
        self.credential_pass(masked.as_deref().unwrap_or(request), usize::MAX, Some(&mut changes));
        changes
    }
}

/// The OTLP message types above the level of attributes.
#[derive(Clone, Copy)]
pub(super) enum OtlpMessageType {
    Request,
    ResourceSpans,
    Resource,
    ScopeSpans,
    Scope,
    Span,
    Event,
    Link,
    Status,
}

/// The content of a length-delimited field.
pub(super) enum OtlpFieldContent {
    Message(OtlpMessageType),
    Attribute(ValueLevel),
    /// A string, with the name that rules use for the field.
    Text(&'static str),
    Id,
    /// A field that no store reads.
    Unknown,
}

impl OtlpMessageType {
    pub(super) fn content(self, field: u32) -> OtlpFieldContent {
        match (self, field) {
            (Self::Request, 1) => OtlpFieldContent::Message(Self::ResourceSpans),
            (Self::ResourceSpans, 1) => OtlpFieldContent::Message(Self::Resource),
            (Self::ResourceSpans, 2) => OtlpFieldContent::Message(Self::ScopeSpans),
            (Self::ScopeSpans, 1) => OtlpFieldContent::Message(Self::Scope),
            (Self::ScopeSpans, 2) => OtlpFieldContent::Message(Self::Span),
            (Self::Span, 11) => OtlpFieldContent::Message(Self::Event),
            (Self::Span, 13) => OtlpFieldContent::Message(Self::Link),
            (Self::Span, 15) => OtlpFieldContent::Message(Self::Status),
            (Self::Resource, 1) => OtlpFieldContent::Attribute(ValueLevel::Resource),
            (Self::Scope, 3) => OtlpFieldContent::Attribute(ValueLevel::Scope),
            (Self::Span, 9) => OtlpFieldContent::Attribute(ValueLevel::Span),
            (Self::Event, 3) => OtlpFieldContent::Attribute(ValueLevel::Event),
            (Self::Link, 4) => OtlpFieldContent::Attribute(ValueLevel::Link),
            (Self::ResourceSpans, 3) => OtlpFieldContent::Text("resource:schemaUrl"),
            (Self::ScopeSpans, 3) => OtlpFieldContent::Text("instrumentation:schemaUrl"),
            (Self::Scope, 1) => OtlpFieldContent::Text("instrumentation:name"),
            (Self::Scope, 2) => OtlpFieldContent::Text("instrumentation:version"),
            (Self::Span, 3) => OtlpFieldContent::Text("span:traceState"),
            (Self::Span, 5) => OtlpFieldContent::Text("span:name"),
            (Self::Status, 2) => OtlpFieldContent::Text("span:statusMessage"),
            (Self::Event, 2) => OtlpFieldContent::Text("event:name"),
            (Self::Link, 3) => OtlpFieldContent::Text("link:traceState"),
            (Self::Span, 1 | 2 | 4) | (Self::Link, 1 | 2) => OtlpFieldContent::Id,
            _ => OtlpFieldContent::Unknown,
        }
    }
}

/// Fields of `KeyValue`
const KEY: u32 = 1;
pub(super) const VALUE: u32 = 2;
/// Fields of `AnyValue`
pub(super) const STRING: u32 = 1;
const BOOL: u32 = 2;
const INT: u32 = 3;
const DOUBLE: u32 = 4;
pub(super) const ARRAY: u32 = 5;
pub(super) const MAP: u32 = 6;
pub(super) const BYTES: u32 = 7;
/// The field of `ArrayValue` and `KeyValueList`.
pub(super) const ITEM: u32 = 1;

/// Maximum encoded size of a resource whose masking outcome is cached.
const MAX_CACHED_RESOURCE_BYTES: usize = 64 << 10;

/// The outcome for a field. A change holds the field number and bytes of the replacement.
pub(super) type FieldOutcome = MaskOutcome<(u32, Vec<u8>)>;

/// The location of a value in a request, and the rules that apply there.
#[derive(Clone, Copy)]
struct MaskValueContext<'a> {
    /// The keys on the path to the value, joined by dots.
    name: &'a str,
    scope: MaskScope,
    /// Number of enclosing arrays and maps.
    depth: usize,
}

/// The state of one masking pass over a request.
struct RequestMasker<'a> {
    rules: &'a MaskRules,
    candidates: PrefilterScan<'a>,
    visits_all_fields: bool,
    /// Number of bytes by which values may still grow. `None` once the budget is exceeded; nothing is copied after
    /// that.
    growth_budget: Option<usize>,
    counts: MaskMatchCounts,
    changes: Option<Vec<MaskChange>>,
}

impl<'a> RequestMasker<'a> {
    fn new(rules: &'a MaskRules, request: &'a [u8], changes: Option<Vec<MaskChange>>) -> Self {
        Self {
            rules,
            candidates: rules.prefilter.search(request),
            visits_all_fields: !rules.are_all_builtin(),
            growth_budget: Some(usize::MAX),
            counts: MaskMatchCounts::default(),
            changes,
        }
    }

    fn mask_message(&mut self, message: OtlpMessageType, bytes: &[u8]) -> Option<Vec<u8>> {
        rewrite(bytes, |field| match field.value {
            ProtobufValue::Bytes(bytes) if self.visits_all_fields || self.candidates.has_candidate_in(bytes) => {
                let outcome = self.mask_field(message.content(field.number), bytes);
                outcome.map(|new| (field.number, new))
            }
            _ => MaskOutcome::Unchanged,
        })
    }

    fn mask_field(&mut self, content: OtlpFieldContent, bytes: &[u8]) -> MaskOutcome<Vec<u8>> {
        let top_level = |name, scope| MaskValueContext { name, scope, depth: 0 };
        match content {
            OtlpFieldContent::Message(OtlpMessageType::Resource)
                if self.changes.is_none() && bytes.len() <= MAX_CACHED_RESOURCE_BYTES =>
            {
                self.mask_resource(bytes)
            }
            OtlpFieldContent::Message(message) => self.mask_message(message, bytes).into(),
            OtlpFieldContent::Attribute(level) => self.mask_key_value(bytes, top_level("", self.rules.scope_at(level))),
            OtlpFieldContent::Text(name) => self.mask_string(bytes, top_level(name, self.rules.scope_for_field(name))),
            OtlpFieldContent::Id => MaskOutcome::Unchanged,
            // An unknown field is not stored, but a hint would still write it to disk.
            OtlpFieldContent::Unknown => match self.mask_string(bytes, top_level("", self.rules.root_scope())) {
                MaskOutcome::Unchanged => MaskOutcome::Unchanged,
                MaskOutcome::Changed(_) | MaskOutcome::Dropped => MaskOutcome::Dropped,
            },
        }
    }

    /// Masks a resource through the cache, because senders repeat their resource in every request.
    fn mask_resource(&mut self, bytes: &[u8]) -> MaskOutcome<Vec<u8>> {
        let rules = self.rules;
        let (outcome, counts) = rules.cache.get_or_compute(bytes, None, || {
            let mut masker = RequestMasker::new(rules, bytes, None);
            (
                masker.mask_message(OtlpMessageType::Resource, bytes).into(),
                masker.counts,
            )
        });
        self.counts.add_all(&counts);
        charge_growth(&mut self.growth_budget, bytes.len(), outcome)
    }

    /// Masks a `KeyValue`, either at the top level or in the map at `outer`.
    fn mask_key_value(&mut self, bytes: &[u8], outer: MaskValueContext<'_>) -> MaskOutcome<Vec<u8>> {
        let rules = self.rules;
        let key = attribute_key(bytes);
        let mut context = MaskValueContext {
            name: key,
            scope: rules.scope_for_key(outer.scope, key),
            depth: outer.depth,
        };
        let path;
        if outer.depth > 0 && (rules.has_key_filters() || self.changes.is_some()) {
            path = format!("{}.{key}", outer.name);
            // Hints depend on the key alone, so that a dry run and other rules do not change what is masked.
            let hints = context.scope.hints;
            (context.name, context.scope) = (&path, rules.scope_for_key(context.scope, &path));
            context.scope.hints = hints;
        }
        if rules
            .whole_value_rule(context.scope)
            .is_some_and(|(_, rule)| rule.action == MaskRuleAction::Drop)
        {
            return self.record_outcome("", context, rules.mask_cached("", context.scope));
        }
        let key_context = MaskValueContext {
            scope: rules.scope_for_key_text(outer.scope),
            ..context
        };
        rewrite_value(bytes, |field| match (field.number, field.value) {
            (KEY, ProtobufValue::Bytes(key)) => self.mask_string(key, key_context).map(|new| (KEY, new)),
            (VALUE, ProtobufValue::Bytes(value)) => self.mask_any_value(value, context).map(|new| (VALUE, new)),
            _ => MaskOutcome::Unchanged,
        })
    }

    /// Masks an `AnyValue`.
    fn mask_any_value(&mut self, bytes: &[u8], context: MaskValueContext<'_>) -> MaskOutcome<Vec<u8>> {
        let has_whole_value_rule = self.rules.whole_value_rule(context.scope).is_some();
        let nested = MaskValueContext {
            depth: context.depth + 1,
            ..context
        };
        rewrite_value(bytes, |field| match (field.number, field.value) {
            (ARRAY | MAP, _) if context.depth > MAX_VALUE_DEPTH => MaskOutcome::Dropped,
            (ARRAY, ProtobufValue::Bytes(items)) => self.mask_array(items, nested).map(|new| (ARRAY, new)),
            (MAP, ProtobufValue::Bytes(items)) => self.mask_map(items, nested).map(|new| (MAP, new)),
            (STRING | BYTES, ProtobufValue::Bytes(text)) => {
                self.mask_string(text, context).map(|new| (field.number, new))
            }
            (BOOL, ProtobufValue::Varint(bits)) if has_whole_value_rule => {
                self.mask_number(&(bits != 0).to_string(), context)
            }
            (DOUBLE, ProtobufValue::Fixed64(bits)) if has_whole_value_rule => {
                self.mask_number(&f64::from_bits(bits).to_string(), context)
            }
            (INT, ProtobufValue::Varint(bits)) if has_whole_value_rule => {
                self.mask_number(&bits.cast_signed().to_string(), context)
            }
            // Patterns apply only to strings: a duration or size must not become a string just because it has nine
            // digits.
            (INT, ProtobufValue::Varint(bits)) if context.scope.hints.card || context.scope.hints.secret.is_some() => {
                let scope = self.rules.scope_for_number(context.scope);
                self.mask_number(&bits.cast_signed().to_string(), MaskValueContext { scope, ..context })
            }
            _ => MaskOutcome::Unchanged,
        })
    }

    fn mask_array(&mut self, items: &[u8], context: MaskValueContext<'_>) -> MaskOutcome<Vec<u8>> {
        let mut arguments = CommandArguments::default();
        rewrite_value(items, |field| match (field.number, field.value) {
            (ITEM, ProtobufValue::Bytes(item)) => {
                let mut context = context;
                context.scope.hints = arguments.hints_for_item(context.scope.hints, string_value(item));
                self.mask_any_value(item, context).map(|new| (ITEM, new))
            }
            _ => MaskOutcome::Unchanged,
        })
    }

    fn mask_map(&mut self, items: &[u8], mut context: MaskValueContext<'_>) -> MaskOutcome<Vec<u8>> {
        for item in bytes_fields(items, ITEM) {
            let text = bytes_fields(item, VALUE).last().map(string_value).unwrap_or_default();
            context.scope.hints = context.scope.hints.with_sibling(attribute_key(item).as_bytes(), text);
        }
        let changed = rewrite(items, |field| match (field.number, field.value) {
            (ITEM, ProtobufValue::Bytes(item)) => self.mask_key_value(item, context).map(|new| (ITEM, new)),
            _ => MaskOutcome::Unchanged,
        });
        changed.into()
    }

    /// Masks a string. `bytes` must be a subslice of the request. If they are not valid UTF-8 and a rule matches, the
    /// invalid bytes are lost.
    fn mask_string(&mut self, bytes: &[u8], context: MaskValueContext<'_>) -> MaskOutcome<Vec<u8>> {
        let scope = self
            .rules
            .apply_prefilter(context.scope, self.candidates.has_candidate_in(bytes));
        if !self.rules.may_apply(scope) {
            return MaskOutcome::Unchanged;
        }
        let text = std::str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Into::into);
        self.record_outcome(&text, context, self.rules.mask_cached(&text, scope))
    }

    /// Masks a number or boolean in its string form. The replacement is a string value.
    fn mask_number(&mut self, text: &str, context: MaskValueContext<'_>) -> FieldOutcome {
        let outcome = self.record_outcome(text, context, self.rules.mask_cached(text, context.scope));
        outcome.map(|new| (STRING, new))
    }

    fn record_outcome(
        &mut self,
        before: &str,
        context: MaskValueContext<'_>,
        (outcome, rules): CountedMaskOutcome,
    ) -> MaskOutcome<Vec<u8>> {
        self.counts.add_all(&rules);
        if let Some(changes) = &mut self.changes {
            let after = match &outcome {
                MaskOutcome::Unchanged => return outcome,
                MaskOutcome::Changed(new) => Some(String::from_utf8_lossy(new).into_owned()),
                MaskOutcome::Dropped => None,
            };
            changes.push(MaskChange {
                name: self.rules.mask_text(context.name),
                before: before.to_owned(),
                after,
                rules,
            });
        }
        charge_growth(&mut self.growth_budget, before.len(), outcome)
    }
}

/// Charges the growth of a value of `original_len` bytes to the `budget`, which becomes `None` when it is exceeded.
/// Returns `outcome`, or no change from then on.
pub(super) fn charge_growth(
    budget: &mut Option<usize>,
    original_len: usize,
    outcome: MaskOutcome<Vec<u8>>,
) -> MaskOutcome<Vec<u8>> {
    if let MaskOutcome::Changed(new) = &outcome {
        *budget = budget.and_then(|budget| budget.checked_sub(new.len().saturating_sub(original_len)));
    }
    budget.map_or(MaskOutcome::Unchanged, |_| outcome)
}

/// Returns the key of a `KeyValue`. If the field repeats, the last one wins, as it does in storage.
pub(super) fn attribute_key(key_value: &[u8]) -> &str {
    let mut fields = ProtobufReader::new(key_value);
    let mut key = "";
    while let Ok(Some(field)) = fields.next_field() {
        if field.number == KEY {
            key = field.text().unwrap_or_default();
        }
    }
    key
}

/// Returns the contents of a message's length-delimited fields with this number.
pub(super) fn bytes_fields(message: &[u8], number: u32) -> impl Iterator<Item = &[u8]> {
    let mut reader = ProtobufReader::new(message);
    let fields = std::iter::from_fn(move || reader.next_field().ok().flatten());
    fields.filter_map(move |field| match field.value {
        ProtobufValue::Bytes(bytes) if field.number == number => Some(bytes),
        _ => None,
    })
}

/// Returns the string in an `AnyValue`, or nothing if it has another type.
fn string_value(any_value: &[u8]) -> &[u8] {
    match ProtobufReader::new(any_value).next_field() {
        Ok(Some(ProtobufField {
            number: STRING,
            value: ProtobufValue::Bytes(text),
        })) => text,
        _ => &[],
    }
}

/// Applies `edit` to each field of a message and omits the dropped fields. Returns `None` if no field changes.
pub(super) fn rewrite<'m>(
    message: &'m [u8],
    mut edit: impl FnMut(ProtobufField<'m>) -> FieldOutcome,
) -> Option<Vec<u8>> {
    let mut fields = ProtobufReader::new(message);
    let mut out = None;
    let mut copied_to = 0;
    loop {
        let start = message.len() - fields.remaining().len();
        let Ok(Some(field)) = fields.next_field() else { break };
        let outcome = edit(field);
        if matches!(outcome, MaskOutcome::Unchanged) {
            continue;
        }
        let writer = out.get_or_insert_with(|| MessageWriter::with_capacity(message.len() + message.len() / 16 + 32));
        writer.raw(message.get(copied_to..start).unwrap_or_default());
        if let MaskOutcome::Changed((number, bytes)) = outcome {
            writer.bytes(number, &bytes);
        }
        copied_to = message.len() - fields.remaining().len();
    }
    out.map(|mut writer| {
        writer.raw(message.get(copied_to..).unwrap_or_default());
        writer.finish()
    })
}

/// Like `rewrite`, but drops the whole message if any of its fields is dropped.
pub(super) fn rewrite_value<'m>(
    message: &'m [u8],
    mut edit: impl FnMut(ProtobufField<'m>) -> FieldOutcome,
) -> MaskOutcome<Vec<u8>> {
    let mut is_dropped = false;
    let changed = rewrite(message, |field| {
        let outcome = edit(field);
        is_dropped |= matches!(outcome, MaskOutcome::Dropped);
        outcome
    });
    if is_dropped {
        MaskOutcome::Dropped
    } else {
        changed.into()
    }
}
