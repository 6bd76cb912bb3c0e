//! Applies the options `ignore_fields` and `extra_fields` of VictoriaTraces, which name fields as LogsQL does.
//!
//! Masking rules cannot do this: they match a key at any level and in any case, and would drop more than was asked.

use crate::admission::RequestMemory;
use crate::error::InsertError;
use axum::http::request;
use bytes::Bytes;
use common_base::config::ByteSize;
use common_model::otlp::wire::{ProtobufError, ProtobufReader};
use common_model::otlp::write::MessageWriter;
use common_model::span::weight::WEIGHT_KEY;
use common_server::http::victoriatraces::{EXTRA_FIELDS, IGNORE_FIELDS, RouteGroup, check_options};

/// Each field of a request is compared with each entry of the options.
const MAX_ENTRIES: usize = 256;
const RESOURCE_PREFIX: &str = "resource_attr:";
const SPAN_PREFIX: &str = "span_attr:";
/// Field number of `KeyValue.key`.
const KEY: u32 = 1;

/// Spans cannot be stored without these.
const REQUIRED_FIELDS: [&str; 7] = [
    "trace_id",
    "span_id",
    "kind",
    "start_time_unix_nano",
    "end_time_unix_nano",
    "duration",
    "_time",
];

/// The editable fields of an OTLP message, by number.
type MessageLayout = &'static [(u32, FieldRole)];

enum FieldRole {
    /// A value with this name.
    Value(&'static str),
    /// An attribute, whose name is this prefix and its key.
    Attribute(&'static str),
    Message(MessageLayout),
    /// An event or link. The names of its fields start with this prefix, and end with its index.
    Numbered(&'static str, MessageLayout),
}

use FieldRole::{Attribute, Message, Numbered, Value};

const REQUEST: MessageLayout = &[(1, Message(&[(1, Message(RESOURCE)), (2, Message(SCOPE_SPANS))]))];
const RESOURCE: MessageLayout = &[(1, Attribute(RESOURCE_PREFIX))];
const SCOPE_SPANS: MessageLayout = &[(1, Message(SCOPE)), (2, Message(SPAN))];
const SCOPE: MessageLayout = &[
    (1, Value("scope_name")),
    (2, Value("scope_version")),
    (3, Attribute("scope_attr:")),
];
const SPAN: MessageLayout = &[
    (3, Value("trace_state")),
    (4, Value("parent_span_id")),
    (5, Value("name")),
    (9, Attribute(SPAN_PREFIX)),
    (10, Value("dropped_attributes_count")),
    (11, Numbered("event:", EVENT)),
    (12, Value("dropped_events_count")),
    (13, Numbered("link:", LINK)),
    (14, Value("dropped_links_count")),
    (15, Message(&[(2, Value("status_message")), (3, Value("status_code"))])),
    (16, Value("flags")),
];
const EVENT: MessageLayout = &[
    (1, Value("event:event_time_unix_nano")),
    (2, Value("event:event_name")),
    (3, Attribute("event:event_attr:")),
    (4, Value("event:event_dropped_attributes_count")),
];
const LINK: MessageLayout = &[
    (1, Value("link:link_trace_id")),
    (2, Value("link:link_span_id")),
    (3, Value("link:link_trace_state")),
    (4, Attribute("link:link_attr:")),
    (5, Value("link:link_dropped_attributes_count")),
    (6, Value("link:link_flags")),
];

/// The fields to drop from the spans of a request, and the attributes to add.
#[derive(Default)]
pub(crate) struct FieldEdits {
    /// Names, or prefixes followed by `*`.
    ignored: Vec<String>,
    /// Names and values.
    added: Vec<(String, String)>,
}

#[derive(Debug, thiserror::Error)]
enum EditError {
    #[error(transparent)]
    Protobuf(#[from] ProtobufError),
    #[error("the result is too large")]
    TooLarge,
}

impl FieldEdits {
    /// Reads the edits of a request, and rejects the options that cannot be applied.
    pub(crate) fn from_request(head: &request::Parts) -> Result<Self, InsertError> {
        check_options(RouteGroup::Insert, head.uri.query().unwrap_or_default(), &head.headers)?;
        let mut edits = Self {
            ignored: split_lists(&IGNORE_FIELDS.values(&head.uri, &head.headers))?,
            added: Vec::new(),
        };
        if let Some(name) = REQUIRED_FIELDS.iter().find(|name| edits.ignores(name)) {
            return Err(InsertError::BadRequest(format!(
                "ignore_fields includes {name}, which each span needs"
            )));
        }
        for entry in split_lists(&EXTRA_FIELDS.values(&head.uri, &head.headers))? {
            let (name, value) = parse_extra_field(&entry)?;
            // The parameter comes first, and takes precedence over the header.
            if edits.added.iter().all(|(earlier, _)| *earlier != name) {
                edits.added.push((name, value));
            }
        }
        Ok(edits)
    }

    pub(crate) fn adds_attributes(&self) -> bool {
        !self.added.is_empty()
    }

    /// Edits a valid request. The result may have up to `limit` bytes.
    pub(crate) fn apply(&self, otlp: Bytes, limit: ByteSize, memory: &mut RequestMemory) -> Result<Bytes, InsertError> {
        if self.ignored.is_empty() && self.added.is_empty() {
            return Ok(otlp);
        }
        // Added attributes can make the result much larger, so it is built again with more memory until it fits.
        let mut reserved = 0;
        loop {
            let max_bytes = (2 * reserved).max(2 * otlp.len()).min(limit.as_usize());
            memory.add(max_bytes - reserved)?;
            reserved = max_bytes;
            let mut editor = Editor {
                edits: self,
                out: MessageWriter::with_capacity(otlp.len()),
                max_bytes,
            };
            match editor.copy_fields(&otlp, REQUEST, None) {
                Ok(()) => return Ok(editor.out.finish().into()),
                Err(EditError::TooLarge) if reserved < limit.as_usize() => {}
                Err(EditError::TooLarge) => {
                    return Err(InsertError::TooLarge {
                        what: "request with its extra_fields",
                        limit,
                    });
                }
                Err(error) => return Err(InsertError::BadRequest(error.to_string())),
            }
        }
    }

    fn ignores(&self, name: &str) -> bool {
        self.ignored.iter().any(|pattern| match pattern.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => name == pattern,
        })
    }

    /// A field of an event or link matches with and without its index.
    fn drops(&self, name: &str, index: Option<usize>) -> bool {
        // Counts of imported, downsampled spans would be wrong without it.
        if name.strip_prefix(SPAN_PREFIX) == Some(WEIGHT_KEY) {
            return false;
        }
        self.ignores(name)
            || index.is_some_and(|index| self.ignores(&format!("{name}:{index}")))
            || self.added.iter().any(|(added, _)| added == name)
    }
}

struct Editor<'a> {
    edits: &'a FieldEdits,
    out: MessageWriter,
    max_bytes: usize,
}

impl Editor<'_> {
    /// `index` is that of the message if it is an event or a link.
    fn copy_fields(&mut self, message: &[u8], layout: MessageLayout, index: Option<usize>) -> Result<(), EditError> {
        let mut counts = vec![0; layout.len()];
        let mut reader = ProtobufReader::new(message);
        let mut start = 0;
        while let Some(field) = reader.next_field()? {
            let end = message.len() - reader.remaining().len();
            let encoded = message.get(start..end).unwrap_or_default();
            start = end;
            let Some(((_, role), count)) = layout
                .iter()
                .zip(&mut counts)
                .find(|((number, _), _)| *number == field.number)
            else {
                self.out.raw(encoded);
                continue;
            };
            match role {
                Value(name) if self.edits.drops(name, index) => {}
                Attribute(prefix)
                    if self
                        .edits
                        .drops(&[prefix, attribute_key(field.bytes()?)?].concat(), index) => {}
                Numbered(prefix, _) if self.edits.ignores(prefix) => {}
                Value(_) | Attribute(_) => self.out.raw(encoded),
                Message(inner) => self.copy_message(field.number, field.bytes()?, inner, None)?,
                Numbered(_, inner) => self.copy_message(field.number, field.bytes()?, inner, Some(*count))?,
            }
            *count += 1;
        }
        for ((number, role), count) in layout.iter().zip(counts) {
            match role {
                Attribute(prefix) => self.add_attributes(*number, prefix),
                // A sender may omit an empty resource.
                Message([(_, Attribute(RESOURCE_PREFIX))]) if count == 0 => {
                    self.copy_message(*number, &[], RESOURCE, None)?
                }
                _ => {}
            }
        }
        if self.out.len() > self.max_bytes {
            return Err(EditError::TooLarge);
        }
        Ok(())
    }

    fn copy_message(
        &mut self,
        number: u32,
        message: &[u8],
        layout: MessageLayout,
        index: Option<usize>,
    ) -> Result<(), EditError> {
        let open = self.out.open(number);
        self.copy_fields(message, layout, index)?;
        self.out.close(open);
        Ok(())
    }

    fn add_attributes(&mut self, number: u32, prefix: &str) {
        for (name, value) in &self.edits.added {
            let Some(key) = name.strip_prefix(prefix) else { continue };
            self.out.string_attribute(number, key, value.as_bytes());
        }
    }
}

fn attribute_key(attribute: &[u8]) -> Result<&str, ProtobufError> {
    let mut key = "";
    let mut reader = ProtobufReader::new(attribute);
    while let Some(field) = reader.next_field()? {
        if field.number == KEY {
            key = field.text()?;
        }
    }
    Ok(key)
}

fn split_lists(lists: &[String]) -> Result<Vec<String>, InsertError> {
    let entries = lists.iter().flat_map(|list| list.split(',')).map(str::trim);
    let entries: Vec<String> = entries.filter(|entry| !entry.is_empty()).map(str::to_owned).collect();
    if entries.len() > MAX_ENTRIES {
        return Err(InsertError::BadRequest(format!(
            "ignore_fields and extra_fields may each have at most {MAX_ENTRIES} entries"
        )));
    }
    Ok(entries)
}

/// Spans have no free-standing fields, so a name without a prefix becomes a resource attribute.
fn parse_extra_field(entry: &str) -> Result<(String, String), InsertError> {
    let Some((name, value)) = entry.split_once('=').filter(|(name, _)| !name.is_empty()) else {
        return Err(InsertError::BadRequest(format!(
            "extra_fields: expected NAME=VALUE, found {entry:?}"
        )));
    };
    if name.strip_prefix(SPAN_PREFIX) == Some(WEIGHT_KEY) {
        return Err(InsertError::BadRequest(format!(
            "extra_fields: {WEIGHT_KEY} is reserved for downsampling"
        )));
    }
    let has_prefix = name.starts_with(SPAN_PREFIX) || name.starts_with(RESOURCE_PREFIX);
    let prefix = if has_prefix { "" } else { RESOURCE_PREFIX };
    Ok((format!("{prefix}{name}"), value.to_owned()))
}
