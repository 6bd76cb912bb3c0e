//! Checks that a single span, resource or scope is well-formed and within the limits, independently of the enclosing
//! message. This is on the hot path: each field is visited once and nothing is allocated.

use super::SpanLimits;
use super::framing::{self, FramedField, FramingReader, MalformedRequest};
use super::reason::{RejectLocation, SpanRejectReason};
use common_mask::may_have_credential;
use common_model::otlp::fast_path::{self, FastPathValue};
use common_model::otlp::view::{AttrView, ValueView};
use common_model::otlp::wire::{ProtobufField, ProtobufReader};
use common_model::span::weight::{MAX_WEIGHT, WEIGHT_KEY};
use common_model::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use std::cell::Cell;

/// Any non-empty attribute, event or link takes more bytes than this. Storage needs tens of bytes for each, so a span
/// full of empty ones, which compress to almost nothing, would use far more memory than its request.
const MIN_BYTES_PER_ELEMENT: usize = 8;
/// Up to this many attributes, events and links are harmless even if they are empty.
const MAX_UNCHECKED_ELEMENTS: usize = 16;

/// Field number of `Span.attributes`.
pub(super) const SPAN_ATTRIBUTES: u32 = 9;
/// Field number of `Span.type`.
pub(super) const SPAN_TYPE: u32 = 17;

/// Checks individual spans, resources and scopes against the limits.
pub(super) struct SpanChecker {
    pub limits: SpanLimits,
    pub start_range: TimeRange,
    /// True if a valid weight stays on its span.
    pub keeps_weights: bool,
    /// Set once an attribute may hold a credential. Noting that here saves most requests a second pass over their keys.
    pub may_have_credentials: Cell<bool>,
}

/// What the check of a valid span has found.
pub(super) struct ValidSpan {
    pub(super) start: UnixNanos,
    /// True if it has a weight attribute that must be removed.
    pub(super) has_weight: bool,
    /// True if it has a type, which must become an attribute.
    pub(super) has_type: bool,
}

impl SpanChecker {
    /// Checks the fields shared by all spans of a `ResourceSpans` or `ScopeSpans`: the resource or scope, and the
    /// schema URL.
    pub(super) fn check_group(
        &self,
        group: &[u8],
        body: &[u8],
        location: RejectLocation,
    ) -> Result<Result<(), SpanRejectReason>, MalformedRequest> {
        let mut items = FramingReader::new(group, body);
        let mut verdict = Ok(());
        while let Some(item) = items.next_item()? {
            verdict = verdict.and(self.check_group_field(&item, location)?);
        }
        Ok(verdict)
    }

    /// Checks one field of a `ResourceSpans` or `ScopeSpans`. Nested scopes and spans are ignored.
    pub(super) fn check_group_field(
        &self,
        item: &FramedField<'_>,
        location: RejectLocation,
    ) -> Result<Result<(), SpanRejectReason>, MalformedRequest> {
        Ok(match item.number {
            framing::RESOURCE_OR_SCOPE if location == RejectLocation::Resource => self.check_resource(item.bytes()?),
            framing::RESOURCE_OR_SCOPE => self.check_scope(item.bytes()?),
            framing::SCHEMA_URL => check_utf8(item.bytes()?),
            _ => Ok(()),
        })
    }

    /// Checks a `Resource`.
    fn check_resource(&self, message: &[u8]) -> Result<(), SpanRejectReason> {
        let mut attributes = 0;
        let mut fields = ProtobufReader::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                1 => self.check_attribute(&field, &mut attributes)?,
                2 => drop(field.low32()?),
                3 => check_entity_ref(field.bytes()?)?,
                _ => {}
            }
        }
        self.check_attribute_count(attributes)
    }

    /// Checks an `InstrumentationScope`.
    fn check_scope(&self, message: &[u8]) -> Result<(), SpanRejectReason> {
        let mut attributes = 0;
        let mut fields = ProtobufReader::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                1 | 2 => check_utf8(field.bytes()?)?,
                3 => self.check_attribute(&field, &mut attributes)?,
                4 => drop(field.low32()?),
                _ => {}
            }
        }
        self.check_attribute_count(attributes)
    }

    /// Checks a `Span`.
    pub(super) fn check_span(&self, message: &[u8]) -> Result<ValidSpan, SpanRejectReason> {
        let mut trace_id: &[u8] = &[];
        let mut span_id: &[u8] = &[];
        let mut parent: &[u8] = &[];
        let mut start = 0;
        let mut has_type = false;
        let mut weights = 0;
        let mut last_weight: &[u8] = &[];
        let mut attributes = 0;
        let mut nested_elements = 0;
        let mut fields = ProtobufReader::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                1 => trace_id = field.bytes()?,
                2 => span_id = field.bytes()?,
                3 | 5 => check_utf8(field.bytes()?)?,
                4 => parent = field.bytes()?,
                6 | 10 | 12 | 14 => drop(field.low32()?),
                7 => start = field.fixed64()?,
                8 => drop(field.fixed64()?),
                SPAN_ATTRIBUTES => {
                    self.check_attribute(&field, &mut attributes)?;
                    if has_key(field.bytes()?, WEIGHT_KEY) {
                        weights += 1;
                        last_weight = field.bytes()?;
                    }
                }
                11 => nested_elements += 1 + self.check_event(field.bytes()?)?,
                13 => nested_elements += 1 + self.check_link(field.bytes()?)?,
                15 => check_status(field.bytes()?)?,
                16 => drop(field.fixed32()?),
                SPAN_TYPE => {
                    check_utf8(field.bytes()?)?;
                    has_type |= !field.bytes()?.is_empty();
                }
                _ => {}
            }
        }
        attributes += usize::from(has_type);
        self.check_attribute_count(attributes)?;
        let elements = attributes + nested_elements;
        if elements > MAX_UNCHECKED_ELEMENTS && elements * MIN_BYTES_PER_ELEMENT > message.len() {
            return Err(SpanRejectReason::MostlyEmpty);
        }
        check_ids(trace_id, span_id, parent)?;
        self.check_start_time(UnixNanos(start))?;
        Ok(ValidSpan {
            start: UnixNanos(start),
            has_weight: weights > 0 && !(self.keeps_weights && weights == 1 && is_valid_weight(last_weight)),
            has_type,
        })
    }

    /// Checks an event and returns its number of attributes.
    fn check_event(&self, message: &[u8]) -> Result<usize, SpanRejectReason> {
        let mut attributes = 0;
        let mut fields = ProtobufReader::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                1 => drop(field.fixed64()?),
                2 => check_utf8(field.bytes()?)?,
                3 => self.check_attribute(&field, &mut attributes)?,
                4 => drop(field.low32()?),
                _ => {}
            }
        }
        self.check_attribute_count(attributes)?;
        Ok(attributes)
    }

    /// Checks a link and returns its number of attributes. Link IDs of any length are accepted.
    fn check_link(&self, message: &[u8]) -> Result<usize, SpanRejectReason> {
        let mut attributes = 0;
        let mut fields = ProtobufReader::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                1 | 2 => drop(field.bytes()?),
                3 => check_utf8(field.bytes()?)?,
                4 => self.check_attribute(&field, &mut attributes)?,
                5 => drop(field.low32()?),
                6 => drop(field.fixed32()?),
                _ => {}
            }
        }
        self.check_attribute_count(attributes)?;
        Ok(attributes)
    }

    #[inline]
    fn check_attribute(&self, field: &ProtobufField<'_>, count: &mut usize) -> Result<(), SpanRejectReason> {
        *count += 1;
        self.check_key_value(field.bytes()?, self.limits.max_value_depth)
    }

    #[inline]
    fn check_key_value(&self, message: &[u8], depth: usize) -> Result<(), SpanRejectReason> {
        if let Some((key, value)) = fast_path::key_value(message) {
            self.check_key(key)?;
            self.note_credential(key, message);
            return self.check_any_value(value, depth);
        }
        let mut key: &[u8] = &[];
        let mut fields = ProtobufReader::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                1 => {
                    key = field.bytes()?;
                    self.check_key(key)?;
                }
                2 => self.check_any_value(field.bytes()?, depth)?,
                3 => drop(field.low32()?),
                _ => {}
            }
        }
        self.note_credential(key, message);
        Ok(())
    }

    #[inline]
    fn note_credential(&self, key: &[u8], key_value: &[u8]) {
        if !self.may_have_credentials.get() && may_have_credential(key, key_value) {
            self.may_have_credentials.set(true);
        }
    }

    #[inline]
    fn check_key(&self, key: &[u8]) -> Result<(), SpanRejectReason> {
        if key.len() > self.limits.max_key_length {
            return Err(SpanRejectReason::KeyTooLong);
        }
        check_utf8(key)
    }

    #[inline]
    fn check_any_value(&self, message: &[u8], depth: usize) -> Result<(), SpanRejectReason> {
        match FastPathValue::parse(message) {
            Some(FastPathValue::Text(value)) => return check_utf8(value),
            Some(_) => return Ok(()),
            None => {}
        }
        let mut fields = ProtobufReader::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                1 => check_utf8(field.bytes()?)?,
                2 | 3 | 8 => drop(field.varint()?),
                4 => drop(field.fixed64()?),
                5 => self.check_list(field.bytes()?, depth, Self::check_any_value)?,
                6 => self.check_list(field.bytes()?, depth, Self::check_key_value)?,
                7 => drop(field.bytes()?),
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks an `ArrayValue` or `KeyValueList` by applying `check` to each item.
    #[inline(never)]
    fn check_list(
        &self,
        message: &[u8],
        depth: usize,
        check: fn(&Self, &[u8], usize) -> Result<(), SpanRejectReason>,
    ) -> Result<(), SpanRejectReason> {
        let remaining_depth = depth.checked_sub(1).ok_or(SpanRejectReason::ValueTooDeep)?;
        let mut fields = ProtobufReader::new(message);
        while let Some(field) = fields.next_field()? {
            if field.number == 1 {
                check(self, field.bytes()?, remaining_depth)?;
            }
        }
        Ok(())
    }

    #[inline]
    fn check_attribute_count(&self, attributes: usize) -> Result<(), SpanRejectReason> {
        if attributes > self.limits.max_attributes {
            Err(SpanRejectReason::TooManyAttributes)
        } else {
            Ok(())
        }
    }

    fn check_start_time(&self, start: UnixNanos) -> Result<(), SpanRejectReason> {
        if start < self.start_range.start {
            Err(if start.0 < NANOS_PER_YEAR {
                SpanRejectReason::StartIn1970
            } else {
                SpanRejectReason::StartTooOld
            })
        } else if start > self.start_range.end {
            Err(SpanRejectReason::StartTooNew)
        } else {
            Ok(())
        }
    }
}

/// One year in nanoseconds. A current timestamp in microseconds that is misread as nanoseconds is below this value.
const NANOS_PER_YEAR: u64 = 365 * NANOS_PER_DAY;

/// True if a `KeyValue` has the key `expected`.
#[inline]
pub(super) fn has_key(attribute: &[u8], expected: &str) -> bool {
    if let Some((key, _)) = fast_path::key_value(attribute) {
        return key == expected.as_bytes();
    }
    let mut fields = ProtobufReader::new(attribute);
    let mut all_fields = std::iter::from_fn(|| fields.next_field().ok().flatten());
    all_fields.any(|field| field.number == 1 && field.bytes().is_ok_and(|key| key == expected.as_bytes()))
}

/// True if a `KeyValue` is a weight as downsampling writes it. Stores expect no other value under this key.
fn is_valid_weight(attribute: &[u8]) -> bool {
    let Ok(AttrView {
        key: WEIGHT_KEY,
        value: ValueView::Int(weight),
    }) = AttrView::read(attribute)
    else {
        return false;
    };
    (1..=i64::from(MAX_WEIGHT)).contains(&weight)
}

fn check_ids(trace_id: &[u8], span_id: &[u8], parent: &[u8]) -> Result<(), SpanRejectReason> {
    let is_id = |bytes: &[u8], len| bytes.len() == len && bytes.iter().any(|byte| *byte != 0);
    if !is_id(trace_id, 16) {
        Err(SpanRejectReason::InvalidTraceId)
    } else if !is_id(span_id, 8) {
        Err(SpanRejectReason::InvalidSpanId)
    } else if !(parent.is_empty() || parent.len() == 8) {
        Err(SpanRejectReason::InvalidParentId)
    } else {
        Ok(())
    }
}

fn check_status(message: &[u8]) -> Result<(), SpanRejectReason> {
    let mut fields = ProtobufReader::new(message);
    while let Some(field) = fields.next_field()? {
        match field.number {
            2 => check_utf8(field.bytes()?)?,
            3 => drop(field.low32()?),
            _ => {}
        }
    }
    Ok(())
}

/// Checks an `EntityRef`, whose fields are all strings.
fn check_entity_ref(message: &[u8]) -> Result<(), SpanRejectReason> {
    let mut fields = ProtobufReader::new(message);
    while let Some(field) = fields.next_field()? {
        if (1..=4).contains(&field.number) {
            field.text()?;
        }
    }
    Ok(())
}

#[inline]
fn check_utf8(bytes: &[u8]) -> Result<(), SpanRejectReason> {
    if fast_path::is_utf8(bytes) {
        Ok(())
    } else {
        Err(SpanRejectReason::NotUtf8)
    }
}
