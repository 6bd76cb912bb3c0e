//! Masks the bytes of an OTLP request. With built-in rules alone it enters only the messages that have a clue, and whatever does not
//! change keeps its bytes.

use super::clues::Clues;
use super::rules::{Action, Reach, Rules};
use super::verdict::{Judged, Tally, Verdict};
use crate::otlp::view::MAX_VALUE_DEPTH;
use crate::otlp::wire::{Field, Fields, Value};
use crate::otlp::write::MessageWriter;

/// One value that the rules change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The key of the attribute, or a name such as `span:name`
    pub name: String,
    /// Empty for an attribute that is dropped for its key
    pub before: String,
    /// `None` if the attribute is dropped
    pub after: Option<String>,
    pub rules: Tally,
}

/// A request as it is to be stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Masked {
    /// `None` if it is as it came
    pub otlp: Option<Vec<u8>>,
    pub tally: Tally,
}

impl Rules {
    /// Masks an `ExportTraceServiceRequest`, which has to be valid: what cannot be read is left as it is. `None` if stand-ins would
    /// lengthen it by more than `room` bytes.
    pub fn request(&self, request: &[u8], room: usize) -> Option<Masked> {
        let mut walk = Walk::new(self, request, None);
        walk.room = Some(room);
        let otlp = walk.message(Message::Request, request);
        let tally = walk.tally;
        walk.room.map(|_| Masked { otlp, tally })
    }

    /// What [`Self::request`] would change.
    pub fn changes(&self, request: &[u8]) -> Vec<Change> {
        let mut walk = Walk::new(self, request, Some(Vec::new()));
        walk.message(Message::Request, request);
        walk.changes.unwrap_or_default()
    }
}

/// The messages of OTLP above attributes.
#[derive(Clone, Copy)]
enum Message {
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

/// What a field with a length holds.
enum Content {
    Message(Message),
    Attribute,
    /// With its name in rules
    Text(&'static str),
    Id,
    /// Nothing that a store reads
    Unknown,
}

impl Message {
    fn content(self, field: u32) -> Content {
        match (self, field) {
            (Self::Request, 1) => Content::Message(Self::ResourceSpans),
            (Self::ResourceSpans, 1) => Content::Message(Self::Resource),
            (Self::ResourceSpans, 2) => Content::Message(Self::ScopeSpans),
            (Self::ScopeSpans, 1) => Content::Message(Self::Scope),
            (Self::ScopeSpans, 2) => Content::Message(Self::Span),
            (Self::Span, 11) => Content::Message(Self::Event),
            (Self::Span, 13) => Content::Message(Self::Link),
            (Self::Span, 15) => Content::Message(Self::Status),
            (Self::Resource, 1) | (Self::Scope | Self::Event, 3) | (Self::Span, 9) | (Self::Link, 4) => {
                Content::Attribute
            }
            (Self::ResourceSpans, 3) => Content::Text("resource:schemaUrl"),
            (Self::ScopeSpans, 3) => Content::Text("instrumentation:schemaUrl"),
            (Self::Scope, 1) => Content::Text("instrumentation:name"),
            (Self::Scope, 2) => Content::Text("instrumentation:version"),
            (Self::Span, 3) => Content::Text("span:traceState"),
            (Self::Span, 5) => Content::Text("span:name"),
            (Self::Status, 2) => Content::Text("span:statusMessage"),
            (Self::Event, 2) => Content::Text("event:name"),
            (Self::Link, 3) => Content::Text("link:traceState"),
            (Self::Span, 1 | 2 | 4) | (Self::Link, 1 | 2) => Content::Id,
            _ => Content::Unknown,
        }
    }
}

/// Fields of `KeyValue`
const KEY: u32 = 1;
const VALUE: u32 = 2;
/// Fields of `AnyValue`
const STRING: u32 = 1;
const BOOL: u32 = 2;
const INT: u32 = 3;
const DOUBLE: u32 = 4;
const ARRAY: u32 = 5;
const MAP: u32 = 6;
const BYTES: u32 = 7;
/// The field of `ArrayValue` and `KeyValueList`
const ITEM: u32 = 1;

/// Bytes of a resource up to which its verdict is remembered.
const LARGEST_REMEMBERED: usize = 64 << 10;

/// What becomes of a field: the number and the bytes of the one that takes its place.
type Edit = Verdict<(u32, Vec<u8>)>;

/// Where a value stands.
#[derive(Clone, Copy)]
struct Position<'a> {
    /// The keys that lead to it, joined by dots
    name: &'a str,
    reach: Reach,
    /// Arrays and maps around it
    depth: usize,
}

struct Walk<'a> {
    rules: &'a Rules,
    clues: Clues<'a>,
    reads_all: bool,
    /// Bytes by which values may still grow. `None` when they have grown more: nothing is copied then
    room: Option<usize>,
    tally: Tally,
    changes: Option<Vec<Change>>,
}

impl<'a> Walk<'a> {
    fn new(rules: &'a Rules, request: &'a [u8], changes: Option<Vec<Change>>) -> Self {
        Self {
            rules,
            clues: rules.clues.search(request),
            reads_all: !rules.are_all_builtin(),
            room: Some(usize::MAX),
            tally: Tally::default(),
            changes,
        }
    }

    fn message(&mut self, message: Message, bytes: &[u8]) -> Option<Vec<u8>> {
        rewrite(bytes, |field| match field.value {
            Value::Bytes(bytes) if self.reads_all || self.clues.are_in(bytes) => {
                let verdict = self.field(message.content(field.number), bytes);
                verdict.map(|new| (field.number, new))
            }
            _ => Verdict::Same,
        })
    }

    fn field(&mut self, content: Content, bytes: &[u8]) -> Verdict<Vec<u8>> {
        let outermost = |name, reach| Position { name, reach, depth: 0 };
        match content {
            Content::Message(Message::Resource) if self.changes.is_none() && bytes.len() <= LARGEST_REMEMBERED => {
                self.resource(bytes)
            }
            Content::Message(message) => self.message(message, bytes).into(),
            Content::Attribute => self.attribute(bytes, outermost("", self.rules.outermost())),
            Content::Text(name) => self.text(bytes, outermost(name, self.rules.of_field(name))),
            Content::Id => Verdict::Same,
            // It is not stored, but a hint would keep it on a disk.
            Content::Unknown => match self.text(bytes, outermost("", self.rules.outermost())) {
                Verdict::Same => Verdict::Same,
                Verdict::Changed(_) | Verdict::Dropped => Verdict::Dropped,
            },
        }
    }

    /// Senders repeat theirs in every request.
    fn resource(&mut self, bytes: &[u8]) -> Verdict<Vec<u8>> {
        let rules = self.rules;
        let (verdict, tally) = rules.verdicts.of(bytes, None, || {
            let mut walk = Walk::new(rules, bytes, None);
            (walk.message(Message::Resource, bytes).into(), walk.tally)
        });
        self.tally.add_all(&tally);
        self.within_room(bytes.len(), verdict)
    }

    /// The verdict on a value of so many bytes, while there is room for it.
    fn within_room(&mut self, before: usize, verdict: Verdict<Vec<u8>>) -> Verdict<Vec<u8>> {
        if let Verdict::Changed(new) = &verdict {
            self.room = self
                .room
                .and_then(|room| room.checked_sub(new.len().saturating_sub(before)));
        }
        self.room.map_or(Verdict::Same, |_| verdict)
    }

    /// A `KeyValue`, of a span or of a map at `outer`.
    fn attribute(&mut self, bytes: &[u8], outer: Position<'_>) -> Verdict<Vec<u8>> {
        let (rules, key) = (self.rules, key_of(bytes));
        let mut at = Position {
            name: key,
            reach: rules.under(outer.reach, key),
            depth: outer.depth,
        };
        let path;
        if outer.depth > 0 && (rules.name_attributes() || self.changes.is_some()) {
            path = format!("{}.{key}", outer.name);
            (at.name, at.reach) = (&path, rules.under(at.reach, &path));
        }
        if rules
            .taking_whole(at.reach)
            .is_some_and(|(_, rule)| rule.action == Action::Drop)
        {
            return self.note("", at, rules.judge("", at.reach));
        }
        let of_key = Position {
            reach: rules.of_name(outer.reach),
            ..at
        };
        rewrite_value(bytes, |field| match (field.number, field.value) {
            (KEY, Value::Bytes(key)) => self.text(key, of_key).map(|new| (KEY, new)),
            (VALUE, Value::Bytes(value)) => self.value(value, at).map(|new| (VALUE, new)),
            _ => Verdict::Same,
        })
    }

    /// An `AnyValue`.
    fn value(&mut self, bytes: &[u8], at: Position<'_>) -> Verdict<Vec<u8>> {
        let is_taken = self.rules.taking_whole(at.reach).is_some();
        let below = Position {
            depth: at.depth + 1,
            ..at
        };
        rewrite_value(bytes, |field| match (field.number, field.value) {
            (ARRAY | MAP, _) if at.depth > MAX_VALUE_DEPTH => Verdict::Dropped,
            (ARRAY, Value::Bytes(items)) => self.array(items, below).map(|new| (ARRAY, new)),
            (MAP, Value::Bytes(items)) => self.map(items, below).map(|new| (MAP, new)),
            (STRING | BYTES, Value::Bytes(text)) => self.text(text, at).map(|new| (field.number, new)),
            (BOOL, Value::Varint(bits)) if is_taken => self.number(&(bits != 0).to_string(), at),
            (DOUBLE, Value::Fixed64(bits)) if is_taken => self.number(&f64::from_bits(bits).to_string(), at),
            (INT, Value::Varint(bits)) if is_taken => self.number(&bits.cast_signed().to_string(), at),
            // Patterns are for texts: a duration or a size must not become one because it has nine digits.
            (INT, Value::Varint(bits)) if at.reach.about.card => {
                let reach = self.rules.of_number(at.reach);
                self.number(&bits.cast_signed().to_string(), Position { reach, ..at })
            }
            _ => Verdict::Same,
        })
    }

    fn array(&mut self, items: &[u8], at: Position<'_>) -> Verdict<Vec<u8>> {
        rewrite_value(items, |field| match (field.number, field.value) {
            (ITEM, Value::Bytes(item)) => self.value(item, at).map(|new| (ITEM, new)),
            _ => Verdict::Same,
        })
    }

    fn map(&mut self, items: &[u8], at: Position<'_>) -> Verdict<Vec<u8>> {
        let changed = rewrite(items, |field| match (field.number, field.value) {
            (ITEM, Value::Bytes(item)) => self.attribute(item, at).map(|new| (ITEM, new)),
            _ => Verdict::Same,
        });
        changed.into()
    }

    /// `bytes` are a part of the request. If they are no text and something is found in them, what is no character is lost.
    fn text(&mut self, bytes: &[u8], at: Position<'_>) -> Verdict<Vec<u8>> {
        let reach = self.rules.narrowed(at.reach, self.clues.are_in(bytes));
        if !self.rules.may_hold_below(reach) {
            return Verdict::Same;
        }
        let text = std::str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Into::into);
        self.note(&text, at, self.rules.judge(&text, reach))
    }

    /// What takes its place is a text.
    fn number(&mut self, text: &str, at: Position<'_>) -> Edit {
        let verdict = self.note(text, at, self.rules.judge(text, at.reach));
        verdict.map(|new| (STRING, new))
    }

    fn note(&mut self, before: &str, at: Position<'_>, (verdict, rules): Judged) -> Verdict<Vec<u8>> {
        self.tally.add_all(&rules);
        if let Some(changes) = &mut self.changes {
            let after = match &verdict {
                Verdict::Same => return verdict,
                Verdict::Changed(new) => Some(String::from_utf8_lossy(new).into_owned()),
                Verdict::Dropped => None,
            };
            changes.push(Change {
                name: self.rules.message(at.name),
                before: before.to_owned(),
                after,
                rules,
            });
        }
        self.within_room(before.len(), verdict)
    }
}

/// The last one counts, as for those who store it.
fn key_of(key_value: &[u8]) -> &str {
    let (mut fields, mut key) = (Fields::new(key_value), "");
    while let Ok(Some(field)) = fields.next_field() {
        if field.number == KEY {
            key = field.text().unwrap_or_default();
        }
    }
    key
}

/// A message with its fields as `edit` says, without those that are dropped; `None` if all stay.
fn rewrite(message: &[u8], mut edit: impl FnMut(Field<'_>) -> Edit) -> Option<Vec<u8>> {
    let mut fields = Fields::new(message);
    let (mut out, mut done) = (None, 0);
    loop {
        let start = message.len() - fields.remaining().len();
        let Ok(Some(field)) = fields.next_field() else { break };
        let verdict = edit(field);
        if matches!(verdict, Verdict::Same) {
            continue;
        }
        let writer = out.get_or_insert_with(|| MessageWriter::with_capacity(message.len() + message.len() / 16 + 32));
        writer.raw(message.get(done..start).unwrap_or_default());
        if let Verdict::Changed((number, bytes)) = verdict {
            writer.bytes(number, &bytes);
        }
        done = message.len() - fields.remaining().len();
    }
    out.map(|mut writer| {
        writer.raw(message.get(done..).unwrap_or_default());
        writer.finish()
    })
}

/// The same of a message that is dropped with any of its fields.
fn rewrite_value(message: &[u8], mut edit: impl FnMut(Field<'_>) -> Edit) -> Verdict<Vec<u8>> {
    let mut is_dropped = false;
    let changed = rewrite(message, |field| {
        let verdict = edit(field);
        is_dropped |= matches!(verdict, Verdict::Dropped);
        verdict
    });
    match is_dropped {
        true => Verdict::Dropped,
        false => changed.into(),
    }
}
