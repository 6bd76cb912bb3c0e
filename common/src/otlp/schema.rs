//! The messages of OTLP traces and logs (opentelemetry-proto 1.x) as tables: names and numbers of fields, and how JSON says
//! their values. Fields of older versions stand beside those that took their place.

/// Numbers of fields that are written without their name being read.
pub(super) mod number {
    pub(in crate::otlp) const STRING_VALUE: u32 = 1;
    pub(in crate::otlp) const BOOL_VALUE: u32 = 2;
    pub(in crate::otlp) const INT_VALUE: u32 = 3;
    pub(in crate::otlp) const DOUBLE_VALUE: u32 = 4;
    pub(in crate::otlp) const ARRAY_VALUE: u32 = 5;
    pub(in crate::otlp) const BYTES_VALUE: u32 = 7;
    pub(in crate::otlp) const KEY: u32 = 1;
    pub(in crate::otlp) const SCOPE_SPANS: u32 = 2;
    /// `ResourceSpans.instrumentation_library_spans` of versions 0.15 to 0.19: `scope_spans` in all but name and number
    pub(in crate::otlp) const LIBRARY_SPANS: u32 = 1000;
}

/// A message type.
#[derive(Debug)]
pub(super) struct Message {
    pub fields: &'static [Field],
    /// At most one field is set, and one that is set counts even with an empty or zero value.
    pub is_union: bool,
    /// A value within a value: its depth is limited. Its first field are its items.
    pub nests: bool,
    /// A key and its value
    pub is_pair: bool,
}

/// A field of a message.
#[derive(Debug)]
pub(super) struct Field {
    /// Lower camel case
    pub json: &'static str,
    /// As in the `.proto` file
    pub proto: &'static str,
    pub number: u32,
    pub kind: Kind,
}

/// How a field is written in JSON and in protobuf.
#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    Text,
    /// Bytes as hexadecimal digits
    HexId,
    /// Bytes as base64
    Base64,
    Bool,
    Uint32,
    Int64,
    Fixed32,
    Fixed64,
    Double,
    /// The names in the order of their numbers
    Enum(&'static [&'static str]),
    Message(&'static Message),
    Messages(&'static Message),
    Texts,
    /// Its fields are those of the message around it: Go's own JSON writer puts one more level around a value
    Same(&'static Message),
    /// Written by some senders, and of no meaning for spans
    Skipped,
}

use Kind::{Base64, Bool, Double, Enum, Fixed32, Fixed64, HexId, Int64, Messages, Same, Skipped, Text, Texts, Uint32};

const fn field(json: &'static str, proto: &'static str, number: u32, kind: Kind) -> Field {
    Field {
        json,
        proto,
        number,
        kind,
    }
}

const fn message(fields: &'static [Field]) -> Message {
    Message {
        fields,
        is_union: false,
        nests: false,
        is_pair: false,
    }
}

impl Message {
    /// The field of a name in JSON. Names may also differ from the right one in case, `_` and `-`: many senders write
    /// `trace_id`, `traceID` or `TraceId`.
    pub(super) fn field(&self, name: &str) -> Option<&'static Field> {
        let same = |field: &&Field| field.json == name || field.proto == name;
        let exact = self.fields.iter().find(same);
        exact.or_else(|| self.fields.iter().find(|field| letters(field.json).eq(letters(name))))
    }

    /// The kind of the field with a number in protobuf.
    pub(super) fn kind(&self, number: u32) -> Option<Kind> {
        let field = self.fields.iter().find(|field| field.number == number);
        field.map(|field| field.kind)
    }
}

fn letters(name: &str) -> impl Iterator<Item = u8> {
    let bytes = name.bytes().filter(|byte| !matches!(byte, b'_' | b'-'));
    bytes.map(|byte| byte.to_ascii_lowercase())
}

pub(super) static REQUEST: Message = message(&[field("resourceSpans", "resource_spans", 1, Messages(&RESOURCE_SPANS))]);

pub(super) static RESOURCE_SPANS: Message = message(&[
    field("resource", "resource", 1, Kind::Message(&RESOURCE)),
    field("scopeSpans", "scope_spans", number::SCOPE_SPANS, Messages(&SCOPE_SPANS)),
    field("schemaUrl", "schema_url", 3, Text),
    field(
        "instrumentationLibrarySpans",
        "instrumentation_library_spans",
        number::SCOPE_SPANS,
        Messages(&SCOPE_SPANS),
    ),
]);

/// `ExportLogsServiceRequest`
pub(super) static LOGS_REQUEST: Message =
    message(&[field("resourceLogs", "resource_logs", 1, Messages(&RESOURCE_LOGS))]);

static RESOURCE_LOGS: Message = message(&[
    field("resource", "resource", 1, Kind::Message(&RESOURCE)),
    field("scopeLogs", "scope_logs", 2, Messages(&SCOPE_LOGS)),
    field("schemaUrl", "schema_url", 3, Text),
]);

static SCOPE_LOGS: Message = message(&[
    field("scope", "scope", 1, Kind::Message(&SCOPE)),
    field("logRecords", "log_records", 2, Messages(&LOG_RECORD)),
    field("schemaUrl", "schema_url", 3, Text),
]);

static LOG_RECORD: Message = message(&[
    field("timeUnixNano", "time_unix_nano", 1, Fixed64),
    field("severityNumber", "severity_number", 0, Skipped),
    field("severityText", "severity_text", 0, Skipped),
    field("body", "body", 5, Kind::Message(&ANY_VALUE)),
    field("attributes", "attributes", 6, Messages(&KEY_VALUE)),
    field("droppedAttributesCount", "dropped_attributes_count", 7, Uint32),
    field("flags", "flags", 0, Skipped),
    field("traceId", "trace_id", 9, HexId),
    field("spanId", "span_id", 10, HexId),
    field("observedTimeUnixNano", "observed_time_unix_nano", 11, Fixed64),
    field("eventName", "event_name", 12, Text),
]);

static RESOURCE: Message = message(&[
    field("attributes", "attributes", 1, Messages(&KEY_VALUE)),
    field("droppedAttributesCount", "dropped_attributes_count", 2, Uint32),
    field("entityRefs", "entity_refs", 3, Messages(&ENTITY_REF)),
    // JavaScript's SDK repeats here what it says of the resource's spans.
    field("schemaUrl", "schema_url", 0, Skipped),
]);

static ENTITY_REF: Message = message(&[
    field("schemaUrl", "schema_url", 1, Text),
    field("type", "type", 2, Text),
    field("idKeys", "id_keys", 3, Texts),
    field("descriptionKeys", "description_keys", 4, Texts),
]);

static SCOPE_SPANS: Message = message(&[
    field("scope", "scope", 1, Kind::Message(&SCOPE)),
    field("spans", "spans", 2, Messages(&SPAN)),
    field("schemaUrl", "schema_url", 3, Text),
    field(
        "instrumentationLibrary",
        "instrumentation_library",
        1,
        Kind::Message(&SCOPE),
    ),
]);

static SCOPE: Message = message(&[
    field("name", "name", 1, Text),
    field("version", "version", 2, Text),
    field("attributes", "attributes", 3, Messages(&KEY_VALUE)),
    field("droppedAttributesCount", "dropped_attributes_count", 4, Uint32),
]);

static SPAN: Message = message(&[
    field("traceId", "trace_id", 1, HexId),
    field("spanId", "span_id", 2, HexId),
    field("traceState", "trace_state", 3, Text),
    field("parentSpanId", "parent_span_id", 4, HexId),
    field("name", "name", 5, Text),
    field("kind", "kind", 6, Enum(&SPAN_KINDS)),
    field("startTimeUnixNano", "start_time_unix_nano", 7, Fixed64),
    field("endTimeUnixNano", "end_time_unix_nano", 8, Fixed64),
    field("attributes", "attributes", 9, Messages(&KEY_VALUE)),
    field("droppedAttributesCount", "dropped_attributes_count", 10, Uint32),
    field("events", "events", 11, Messages(&EVENT)),
    field("droppedEventsCount", "dropped_events_count", 12, Uint32),
    field("links", "links", 13, Messages(&LINK)),
    field("droppedLinksCount", "dropped_links_count", 14, Uint32),
    field("status", "status", 15, Kind::Message(&STATUS)),
    field("flags", "flags", 16, Fixed32),
]);

static SPAN_KINDS: [&str; 6] = [
    "SPAN_KIND_UNSPECIFIED",
    "SPAN_KIND_INTERNAL",
    "SPAN_KIND_SERVER",
    "SPAN_KIND_CLIENT",
    "SPAN_KIND_PRODUCER",
    "SPAN_KIND_CONSUMER",
];

static EVENT: Message = message(&[
    field("timeUnixNano", "time_unix_nano", 1, Fixed64),
    field("name", "name", 2, Text),
    field("attributes", "attributes", 3, Messages(&KEY_VALUE)),
    field("droppedAttributesCount", "dropped_attributes_count", 4, Uint32),
]);

pub(super) static LINK: Message = message(&[
    field("traceId", "trace_id", 1, HexId),
    field("spanId", "span_id", 2, HexId),
    field("traceState", "trace_state", 3, Text),
    field("attributes", "attributes", 4, Messages(&KEY_VALUE)),
    field("droppedAttributesCount", "dropped_attributes_count", 5, Uint32),
    field("flags", "flags", 6, Fixed32),
]);

static STATUS: Message = message(&[
    field("message", "message", 2, Text),
    field("code", "code", 3, Enum(&STATUS_CODES)),
    field("deprecatedCode", "deprecated_code", 0, Skipped),
]);

static STATUS_CODES: [&str; 3] = ["STATUS_CODE_UNSET", "STATUS_CODE_OK", "STATUS_CODE_ERROR"];

static KEY_VALUE: Message = Message {
    is_pair: true,
    ..message(&[
        field("key", "key", number::KEY, Text),
        field("value", "value", 2, Kind::Message(&ANY_VALUE)),
        field("keyStrindex", "key_strindex", 0, Skipped),
    ])
};

/// `KeyValue.value`
pub(super) static VALUE: Field = field("value", "value", 2, Kind::Message(&ANY_VALUE));

pub(super) static ANY_VALUE: Message = Message {
    is_union: true,
    ..message(&[
        field("stringValue", "string_value", number::STRING_VALUE, Text),
        field("boolValue", "bool_value", number::BOOL_VALUE, Bool),
        field("intValue", "int_value", number::INT_VALUE, Int64),
        field("doubleValue", "double_value", number::DOUBLE_VALUE, Double),
        field(
            "arrayValue",
            "array_value",
            number::ARRAY_VALUE,
            Kind::Message(&ARRAY_VALUE),
        ),
        field("kvlistValue", "kvlist_value", 6, Kind::Message(&KEY_VALUE_LIST)),
        field("bytesValue", "bytes_value", number::BYTES_VALUE, Base64),
        field("stringValueStrindex", "string_value_strindex", 0, Skipped),
        field("value", "value", 0, Same(&ANY_VALUE)),
    ])
};

pub(super) static ARRAY_VALUE: Message = Message {
    nests: true,
    ..message(&[field("values", "values", 1, Messages(&ANY_VALUE))])
};

static KEY_VALUE_LIST: Message = Message {
    nests: true,
    ..message(&[field("values", "values", 1, Messages(&KEY_VALUE))])
};
