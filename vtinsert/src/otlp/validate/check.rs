//! Whether one span, resource or scope is well formed and within the limits. On the hot path: every field is looked
//! at once, nothing is allocated. It knows nothing of messages around it.

use super::SpanLimits;
use super::framing::{self, Framing, Item, Malformed};
use super::reason::{Place, Reason};
use common::otlp::fast_path::{self, UsualValue};
use common::otlp::wire::{Field, Fields};
use common::span::weight::STANDS_FOR;
use common::time::{NANOS_PER_DAY, TimeRange, UnixNanos};

/// An attribute, event or link that says something has more bytes than this. Storage needs some tens for each, so that a span of
/// empty ones, which compress to nothing, would take far more memory than its request.
const SHORTEST_PART: usize = 8;
/// So few do no harm, whatever they say.
const FEW_PARTS: usize = 16;

/// `Span.attributes`
pub(super) const SPAN_ATTRIBUTES: u32 = 9;

#[derive(Clone, Debug)]
pub(super) struct Checker {
    pub limits: SpanLimits,
    pub starts: TimeRange,
}

impl Checker {
    /// Judges what all spans of a `ResourceSpans` or `ScopeSpans` share: its resource or scope, and its schema URL.
    pub(super) fn group(&self, group: &[u8], body: &[u8], place: Place) -> Result<Result<(), Reason>, Malformed> {
        let mut items = Framing::new(group, body);
        let mut verdict = Ok(());
        while let Some(item) = items.next_item()? {
            verdict = verdict.and(self.shared(&item, place)?);
        }
        Ok(verdict)
    }

    /// Judges one field of a group, unless it is an item.
    pub(super) fn shared(&self, item: &Item<'_>, place: Place) -> Result<Result<(), Reason>, Malformed> {
        Ok(match item.number {
            framing::ORIGIN if place == Place::Resource => self.resource(item.bytes()?),
            framing::ORIGIN => self.scope(item.bytes()?),
            framing::SCHEMA_URL => text(item.bytes()?),
            _ => Ok(()),
        })
    }

    /// A `Resource`.
    fn resource(&self, message: &[u8]) -> Result<(), Reason> {
        let mut attributes = 0;
        let mut fields = Fields::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                1 => self.attribute(&field, &mut attributes)?,
                2 => drop(field.low32()?),
                3 => entity(field.bytes()?)?,
                _ => {}
            }
        }
        self.few(attributes)
    }

    /// An `InstrumentationScope`.
    fn scope(&self, message: &[u8]) -> Result<(), Reason> {
        let mut attributes = 0;
        let mut fields = Fields::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                1 | 2 => text(field.bytes()?)?,
                3 => self.attribute(&field, &mut attributes)?,
                4 => drop(field.low32()?),
                _ => {}
            }
        }
        self.few(attributes)
    }

    /// A `Span`. Gives whether it has a weight, which has to be taken out.
    pub(super) fn span(&self, message: &[u8]) -> Result<bool, Reason> {
        let (mut trace_id, mut span_id, mut parent): (&[u8], &[u8], &[u8]) = (&[], &[], &[]);
        let (mut start, mut has_weight) = (0, false);
        let (mut attributes, mut others) = (0, 0);
        let mut fields = Fields::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                1 => trace_id = field.bytes()?,
                2 => span_id = field.bytes()?,
                3 | 5 => text(field.bytes()?)?,
                4 => parent = field.bytes()?,
                6 | 10 | 12 | 14 => drop(field.low32()?),
                7 => start = field.fixed64()?,
                8 => drop(field.fixed64()?),
                SPAN_ATTRIBUTES => {
                    self.attribute(&field, &mut attributes)?;
                    has_weight |= is_weight(field.bytes()?);
                }
                11 => others += 1 + self.event(field.bytes()?)?,
                13 => others += 1 + self.link(field.bytes()?)?,
                15 => status(field.bytes()?)?,
                16 => drop(field.fixed32()?),
                _ => {}
            }
        }
        self.few(attributes)?;
        let parts = attributes + others;
        if parts > FEW_PARTS && parts * SHORTEST_PART > message.len() {
            return Err(Reason::MostlyEmpty);
        }
        ids(trace_id, span_id, parent)?;
        self.started(UnixNanos(start))?;
        Ok(has_weight)
    }

    /// Gives the number of its attributes.
    fn event(&self, message: &[u8]) -> Result<usize, Reason> {
        let mut attributes = 0;
        let mut fields = Fields::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                1 => drop(field.fixed64()?),
                2 => text(field.bytes()?)?,
                3 => self.attribute(&field, &mut attributes)?,
                4 => drop(field.low32()?),
                _ => {}
            }
        }
        self.few(attributes)?;
        Ok(attributes)
    }

    /// The ids of a link are kept whatever their length. Gives the number of its attributes.
    fn link(&self, message: &[u8]) -> Result<usize, Reason> {
        let mut attributes = 0;
        let mut fields = Fields::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                1 | 2 => drop(field.bytes()?),
                3 => text(field.bytes()?)?,
                4 => self.attribute(&field, &mut attributes)?,
                5 => drop(field.low32()?),
                6 => drop(field.fixed32()?),
                _ => {}
            }
        }
        self.few(attributes)?;
        Ok(attributes)
    }

    #[inline]
    fn attribute(&self, field: &Field<'_>, count: &mut usize) -> Result<(), Reason> {
        *count += 1;
        self.key_value(field.bytes()?, self.limits.max_value_depth)
    }

    #[inline]
    fn key_value(&self, message: &[u8], depth: usize) -> Result<(), Reason> {
        if let Some((key, value)) = fast_path::key_value(message) {
            self.key(key)?;
            return self.any_value(value, depth);
        }
        let mut fields = Fields::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                1 => self.key(field.bytes()?)?,
                2 => self.any_value(field.bytes()?, depth)?,
                3 => drop(field.low32()?),
                _ => {}
            }
        }
        Ok(())
    }

    #[inline]
    fn key(&self, key: &[u8]) -> Result<(), Reason> {
        if key.len() > self.limits.max_key_length {
            return Err(Reason::KeyTooLong);
        }
        text(key)
    }

    #[inline]
    fn any_value(&self, message: &[u8], depth: usize) -> Result<(), Reason> {
        match UsualValue::of(message) {
            Some(UsualValue::Text(value)) => return text(value),
            Some(_) => return Ok(()),
            None => {}
        }
        let mut fields = Fields::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                1 => text(field.bytes()?)?,
                2 | 3 | 8 => drop(field.varint()?),
                4 => drop(field.fixed64()?),
                5 => self.list(field.bytes()?, depth, Self::any_value)?,
                6 => self.list(field.bytes()?, depth, Self::key_value)?,
                7 => drop(field.bytes()?),
                _ => {}
            }
        }
        Ok(())
    }

    /// An `ArrayValue` or `KeyValueList`, whose items `check` judges.
    #[inline(never)]
    fn list(
        &self,
        message: &[u8],
        depth: usize,
        check: fn(&Self, &[u8], usize) -> Result<(), Reason>,
    ) -> Result<(), Reason> {
        let below = depth.checked_sub(1).ok_or(Reason::ValueTooDeep)?;
        let mut fields = Fields::new(message);
        while let Some(field) = fields.next_field()? {
            if field.number == 1 {
                check(self, field.bytes()?, below)?;
            }
        }
        Ok(())
    }

    #[inline]
    fn few(&self, attributes: usize) -> Result<(), Reason> {
        if attributes > self.limits.max_attributes {
            Err(Reason::TooManyAttributes)
        } else {
            Ok(())
        }
    }

    fn started(&self, start: UnixNanos) -> Result<(), Reason> {
        if start < self.starts.start {
            Err(match start.0 < YEAR {
                true => Reason::StartIn1970,
                false => Reason::StartTooOld,
            })
        } else if start > self.starts.end {
            Err(Reason::StartTooNew)
        } else {
            Ok(())
        }
    }
}

/// A time of today in microseconds, taken for nanoseconds, is less.
const YEAR: u64 = 365 * NANOS_PER_DAY;

/// Whether a `KeyValue` of a span is its weight.
#[inline]
pub(super) fn is_weight(attribute: &[u8]) -> bool {
    if let Some((key, _)) = fast_path::key_value(attribute) {
        return key == STANDS_FOR.as_bytes();
    }
    let mut fields = Fields::new(attribute);
    let mut all = std::iter::from_fn(|| fields.next_field().ok().flatten());
    all.any(|field| field.number == 1 && field.bytes().is_ok_and(|key| key == STANDS_FOR.as_bytes()))
}

fn ids(trace_id: &[u8], span_id: &[u8], parent: &[u8]) -> Result<(), Reason> {
    let is_id = |bytes: &[u8], len| bytes.len() == len && bytes.iter().any(|byte| *byte != 0);
    if !is_id(trace_id, 16) {
        Err(Reason::TraceId)
    } else if !is_id(span_id, 8) {
        Err(Reason::SpanId)
    } else if !(parent.is_empty() || parent.len() == 8) {
        Err(Reason::ParentId)
    } else {
        Ok(())
    }
}

fn status(message: &[u8]) -> Result<(), Reason> {
    let mut fields = Fields::new(message);
    while let Some(field) = fields.next_field()? {
        match field.number {
            2 => text(field.bytes()?)?,
            3 => drop(field.low32()?),
            _ => {}
        }
    }
    Ok(())
}

/// An `EntityRef`, all of whose fields are texts.
fn entity(message: &[u8]) -> Result<(), Reason> {
    let mut fields = Fields::new(message);
    while let Some(field) = fields.next_field()? {
        if (1..=4).contains(&field.number) {
            field.text()?;
        }
    }
    Ok(())
}

#[inline]
fn text(bytes: &[u8]) -> Result<(), Reason> {
    if fast_path::is_text(bytes) {
        Ok(())
    } else {
        Err(Reason::NotUtf8)
    }
}
