//! Follows the JSON text with the tables of [`schema`](crate::otlp::schema) and writes protobuf as it goes, keeping the path
//! to the value at hand. What it cannot take is left out and named; only a text that is no JSON ends it.

use super::scalar::{Scalar, expected, shown, write, write_value};
use super::{JsonError, LeftOut, odd};
use crate::otlp::schema::{ARRAY_VALUE, Field, Kind, Message, REQUEST, VALUE, number};
use crate::otlp::view::MAX_VALUE_DEPTH;
use crate::otlp::write::MessageWriter;
use serde::Deserialize as _;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::fmt::{self, Display, Write as _};

/// The state of one conversion.
pub(super) struct Converter {
    out: MessageWriter,
    path: Vec<Step>,
    /// Arrays and maps around the value at hand
    depth: usize,
    left_out: LeftOut,
}

/// A step on the way to a value.
enum Step {
    Field(&'static str),
    Index(usize),
}

impl Converter {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            out: MessageWriter::with_capacity(capacity),
            path: Vec::new(),
            depth: 0,
            left_out: LeftOut::default(),
        }
    }

    pub(super) fn convert(mut self, request: &'static Message, text: &str) -> Result<(Vec<u8>, LeftOut), JsonError> {
        let mut json = serde_json::Deserializer::from_str(text);
        // Depth is bounded here, by MAX_VALUE_DEPTH; skipping unknown fields does not recurse.
        json.disable_recursion_limit();
        if let Err(error) = json.deserialize_any(Root(&mut self, request)) {
            return Err(JsonError(self.path_text() + &crate::text::json_error(text, &error)));
        }
        match json.end() {
            Ok(()) => Ok((self.out.finish(), self.left_out)),
            Err(error) => Err(JsonError(format!(
                "{error}: a request must be a single JSON object; if the file has one object per line, send each line \
                 as a separate request"
            ))),
        }
    }

    /// `resourceSpans[0].scopeSpans[1].spans[7].traceId: `, or nothing at the top.
    fn path_text(&self) -> String {
        let mut text = String::new();
        for step in &self.path {
            let dot = if text.is_empty() { "" } else { "." };
            let _ = match step {
                Step::Field(name) => write!(text, "{dot}{name}"),
                Step::Index(index) => write!(text, "[{index}]"),
            };
        }
        if !text.is_empty() {
            text.push_str(": ");
        }
        text
    }

    /// Names what stands at the present path and is not taken.
    #[cold]
    fn leave_out(&mut self, why: impl Display) {
        let path = &*self;
        let text = || format!("{}{why}", path.path_text());
        let text = self.left_out.has_room().then(text);
        self.left_out.add(text);
    }

    /// Reads the fields of a message. On an error the path stays where it is.
    fn fields<'de, A: MapAccess<'de>>(&mut self, message: &'static Message, mut map: A) -> Result<(), A::Error> {
        let start = self.out.len();
        while let Some(name) = map.next_key_seed(Name(message))? {
            match name {
                Ok(field) => {
                    self.path.push(Step::Field(field.json));
                    let place = if message.is_union { Place::Value } else { Place::Field };
                    let before = self.out.len();
                    map.next_value_seed(At { to: self, field, place })?;
                    self.path.pop();
                    if message.is_union && before > start && self.out.len() > before {
                        self.leave_out(format_args!("expected one value, but {} overrides another", field.json));
                    }
                }
                Err(name) => {
                    if map.next_value::<Option<IgnoredAny>>()?.is_some() {
                        self.leave_out(format_args!("unknown field {name:?}"));
                    }
                }
            }
        }
        Ok(())
    }

    /// Writes one nested message.
    fn message<'de, A: MapAccess<'de>>(
        &mut self,
        number: u32,
        message: &'static Message,
        map: A,
    ) -> Result<(), A::Error> {
        let open = self.out.open(number);
        if message.nests && self.depth == MAX_VALUE_DEPTH {
            odd::skip_map(map)?;
        } else {
            self.depth += usize::from(message.nests);
            self.fields(message, map)?;
            self.depth -= usize::from(message.nests);
        }
        self.out.close(open);
        Ok(())
    }

    /// Writes the items of a repeated field.
    fn items<'de, A: SeqAccess<'de>>(&mut self, field: &'static Field, mut seq: A) -> Result<(), A::Error> {
        self.path.push(Step::Index(0));
        let place = Place::Item;
        while seq.next_element_seed(At { to: self, field, place })?.is_some() {
            if let Some(Step::Index(index)) = self.path.last_mut() {
                *index += 1;
            }
        }
        self.path.pop();
        Ok(())
    }

    /// Writes the items of an `ArrayValue` or `KeyValueList` that is only a list: `"arrayValue": [1, 2]`.
    fn bare_list<'de, A: SeqAccess<'de>>(
        &mut self,
        number: u32,
        list: &'static Message,
        seq: A,
    ) -> Result<(), A::Error> {
        let open = self.out.open(number);
        match list.fields.first() {
            Some(values) if self.depth < MAX_VALUE_DEPTH => {
                self.depth += 1;
                self.items(values, seq)?;
                self.depth -= 1;
            }
            _ => odd::skip_list(seq)?,
        }
        self.out.close(open);
        Ok(())
    }

    /// Writes the fields of an object as attributes: `"attributes": {"http.route": "/"}`.
    fn bare_attributes<'de, A: MapAccess<'de>>(&mut self, number: u32, mut map: A) -> Result<(), A::Error> {
        while let Some(key) = map.next_key::<Cow<'_, str>>()? {
            let open = self.out.open(number);
            self.out.bytes(number::KEY, key.as_bytes());
            map.next_value_seed(At {
                to: self,
                field: &VALUE,
                place: Place::Field,
            })?;
            self.out.close(open);
        }
        Ok(())
    }
}

/// The request itself.
struct Root<'c>(&'c mut Converter, &'static Message);

impl<'de> Visitor<'de> for Root<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match std::ptr::eq(self.1, &raw const REQUEST) {
            true => "an ExportTraceServiceRequest object",
            false => "an ExportLogsServiceRequest object",
        })
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<(), A::Error> {
        self.0.fields(self.1, map)
    }
}

/// The name of a field of a message.
struct Name(&'static Message);

/// Longer unknown names are cut where they are told of.
const MAX_NAME: usize = 60;

impl<'de> DeserializeSeed<'de> for Name {
    type Value = Result<&'static Field, Box<str>>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl Visitor<'_> for Name {
    type Value = Result<&'static Field, Box<str>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field name")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Self::Value, E> {
        let unknown = || name.chars().take(MAX_NAME).collect();
        Ok(self.0.field(name).ok_or_else(unknown))
    }
}

/// Where a value stands.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Field,
    /// In an `AnyValue`
    Value,
    /// In the list of a repeated field
    Item,
}

/// Writes the value of a field, or one item of a repeated field.
struct At<'c> {
    to: &'c mut Converter,
    field: &'static Field,
    place: Place,
}

impl At<'_> {
    fn scalar(self, scalar: Scalar<'_>) {
        let (field, out) = (self.field, &mut self.to.out);
        match field.kind {
            kind if self.place == Place::Value => write_value(out, kind, scalar),
            // A value without an object that names its type.
            Kind::Message(inner) | Kind::Messages(inner) if inner.is_union => {
                let open = out.open(field.number);
                write_value(out, field.kind, scalar);
                out.close(open);
            }
            Kind::Messages(_) => self.unlike(&shown(scalar)),
            _ => {
                if let Err(why) = write(out, field, scalar) {
                    self.to.leave_out(why);
                }
            }
        }
    }

    fn unlike(self, got: &str) {
        let expected = match (self.field.kind, self.place) {
            (Kind::Messages(_), Place::Item) => "an object",
            (Kind::Texts, Place::Item) => "a string",
            (kind, _) => expected(kind),
        };
        self.to.leave_out(format_args!("expected {expected}, got {got}"));
    }
}

impl<'de> DeserializeSeed<'de> for At<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        match self.field.kind {
            Kind::Double => {}
            Kind::Skipped => return IgnoredAny::deserialize(deserializer).map(drop),
            _ => return deserializer.deserialize_any(self),
        }
        // serde_json reads a double some last bits off; the standard library reads it exactly.
        let raw: &RawValue = <&RawValue>::deserialize(deserializer)?;
        let text = raw.get();
        match text.as_bytes().first() {
            Some(b'"') => {
                let text: Cow<'_, str> = serde_json::from_str(text).map_err(D::Error::custom)?;
                self.scalar(Scalar::Text(&text));
            }
            Some(b'n') => {}
            Some(b't') => self.scalar(Scalar::Bool(true)),
            Some(b'f') => self.scalar(Scalar::Bool(false)),
            Some(b'[') => self.unlike("an array"),
            Some(b'{') => self.unlike("an object"),
            _ => match text.parse::<f64>() {
                Ok(number) if number.is_finite() => self.scalar(Scalar::Float(number)),
                _ => self.scalar(Scalar::Text(text)),
            },
        }
        Ok(())
    }
}

impl<'de> Visitor<'de> for At<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(expected(self.field.kind))
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        // Without it, the items behind it would change their places.
        if self.place == Place::Item
            && let Kind::Messages(inner) = self.field.kind
            && inner.is_union
        {
            self.to.out.bytes(self.field.number, b"");
        }
        Ok(())
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        self.scalar(Scalar::Bool(value));
        Ok(())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<(), E> {
        self.scalar(Scalar::Int(value.into()));
        Ok(())
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<(), E> {
        self.scalar(Scalar::Int(value.into()));
        Ok(())
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<(), E> {
        self.scalar(Scalar::Float(value));
        Ok(())
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<(), E> {
        self.scalar(Scalar::Text(value));
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, seq: A) -> Result<(), A::Error> {
        let (field, to) = (self.field, &mut *self.to);
        match field.kind {
            Kind::Messages(_) | Kind::Texts if self.place == Place::Field => to.items(field, seq)?,
            Kind::Message(list) if list.nests => to.bare_list(field.number, list, seq)?,
            Kind::Message(inner) | Kind::Messages(inner) if inner.is_union => {
                let open = to.out.open(field.number);
                to.bare_list(number::ARRAY_VALUE, &ARRAY_VALUE, seq)?;
                to.out.close(open);
            }
            Kind::Base64 | Kind::HexId => match odd::listed_bytes(seq)? {
                Some(bytes) => to.out.bytes(field.number, &bytes),
                None => self.unlike("an array"),
            },
            _ => {
                odd::skip_list(seq)?;
                self.unlike("an array");
            }
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<(), A::Error> {
        let (field, to) = (self.field, &mut *self.to);
        match field.kind {
            Kind::Messages(inner) if inner.is_pair && self.place == Place::Field => {
                to.bare_attributes(field.number, map)?;
            }
            Kind::Message(inner) | Kind::Messages(inner) => to.message(field.number, inner, map)?,
            Kind::Same(inner) if to.depth < MAX_VALUE_DEPTH => {
                to.depth += 1;
                to.fields(inner, map)?;
                to.depth -= 1;
            }
            Kind::Base64 | Kind::HexId => match odd::bytes(map)? {
                Some(bytes) => to.out.bytes(field.number, &bytes),
                None => self.unlike("an object"),
            },
            Kind::Fixed64 => match odd::integer(map)? {
                Some(number) => self.scalar(Scalar::Int(number.into())),
                None => self.unlike("an object"),
            },
            Kind::Int64 => match odd::integer(map)? {
                Some(number) => self.scalar(Scalar::Int(number.cast_signed().into())),
                None => self.unlike("an object"),
            },
            _ => {
                odd::skip_map(map)?;
                self.unlike("an object");
            }
        }
        Ok(())
    }
}
