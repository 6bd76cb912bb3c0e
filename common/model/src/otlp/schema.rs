//! Schema tables for OTLP trace and log messages (opentelemetry-proto 1.x): field names, field numbers and the JSON
//! representation of values. Fields of older versions are listed next to their replacements.

/// Numbers of the fields that are written directly, without a lookup by name.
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

/// The schema of a message type.
#[derive(Debug)]
pub(super) struct MessageSchema {
    pub fields: &'static [FieldSchema],
    /// True if at most one field is set, and that field is significant even with an empty or zero value.
    pub is_union: bool,
    /// True for arrays and maps of values, whose nesting depth is limited. The first field holds the items.
    pub is_container: bool,
    /// True for a key-value pair.
    pub is_pair: bool,
}

/// The schema of a message field.
#[derive(Debug)]
pub(super) struct FieldSchema {
    /// The JSON name, in lower camel case.
    pub json: &'static str,
    /// The name in the `.proto` file.
    pub proto: &'static str,
    pub number: u32,
    pub kind: OtlpFieldType,
}

/// The encoding of a field in JSON and in protobuf.
#[derive(Debug, Clone, Copy)]
pub(super) enum OtlpFieldType {
    Text,
    /// Bytes, written as hexadecimal digits.
    HexId,
    /// Bytes, written as base64.
    Base64,
    Bool,
    Uint32,
    Int64,
    Fixed32,
    Fixed64,
    Double,
    /// An enum, with its names in numeric order.
    Enum(&'static [&'static str]),
    Message(&'static MessageSchema),
    Messages(&'static MessageSchema),
    Texts,
    /// A wrapper whose fields belong to the enclosing message. Go's standard JSON encoder adds this extra level around
    /// a value.
    Flattened(&'static MessageSchema),
    /// A field that some senders write but that has no meaning for spans.
    Skipped,
}

use OtlpFieldType::{
    Base64, Bool, Double, Enum, Fixed32, Fixed64, Flattened, HexId, Int64, Message, Messages, Skipped, Text, Texts,
    Uint32,
};

const fn field(json: &'static str, proto: &'static str, number: u32, kind: OtlpFieldType) -> FieldSchema {
    FieldSchema {
        json,
        proto,
        number,
        kind,
    }
}

const fn message(fields: &'static [FieldSchema]) -> MessageSchema {
    MessageSchema {
        fields,
        is_union: false,
        is_container: false,
        is_pair: false,
    }
}

impl MessageSchema {
    /// Looks up a field by its JSON name. The name may differ in case, `_` and `-`, because many senders write
    /// `trace_id`, `traceID` or `TraceId`.
    pub(super) fn field(&self, name: &str) -> Option<&'static FieldSchema> {
        let is_exact = |field: &&FieldSchema| field.json == name || field.proto == name;
        let exact = self.fields.iter().find(is_exact);
        exact.or_else(|| {
            self.fields
                .iter()
                .find(|field| normalized_name(field.json).eq(normalized_name(name)))
        })
    }

    /// Returns the type of the field with the given protobuf number.
    pub(super) fn kind(&self, number: u32) -> Option<OtlpFieldType> {
        let field = self.fields.iter().find(|field| field.number == number);
        field.map(|field| field.kind)
    }
}

fn normalized_name(name: &str) -> impl Iterator<Item = u8> {
    let bytes = name.bytes().filter(|byte| !matches!(byte, b'_' | b'-'));
    bytes.map(|byte| byte.to_ascii_lowercase())
}

pub(super) static REQUEST: MessageSchema =
    message(&[field("resourceSpans", "resource_spans", 1, Messages(&RESOURCE_SPANS))]);

pub(super) static RESOURCE_SPANS: MessageSchema = message(&[
    field("resource", "resource", 1, Message(&RESOURCE)),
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
pub(super) static LOGS_REQUEST: MessageSchema =
    message(&[field("resourceLogs", "resource_logs", 1, Messages(&RESOURCE_LOGS))]);

static RESOURCE_LOGS: MessageSchema = message(&[
    field("resource", "resource", 1, Message(&RESOURCE)),
    field("scopeLogs", "scope_logs", 2, Messages(&SCOPE_LOGS)),
    field("schemaUrl", "schema_url", 3, Text),
]);

static SCOPE_LOGS: MessageSchema = message(&[
    field("scope", "scope", 1, Message(&SCOPE)),
    field("logRecords", "log_records", 2, Messages(&LOG_RECORD)),
    field("schemaUrl", "schema_url", 3, Text),
]);

static LOG_RECORD: MessageSchema = message(&[
    field("timeUnixNano", "time_unix_nano", 1, Fixed64),
    field("severityNumber", "severity_number", 0, Skipped),
    field("severityText", "severity_text", 0, Skipped),
    field("body", "body", 5, Message(&ANY_VALUE)),
    field("attributes", "attributes", 6, Messages(&KEY_VALUE)),
    field("droppedAttributesCount", "dropped_attributes_count", 7, Uint32),
    field("flags", "flags", 0, Skipped),
    field("traceId", "trace_id", 9, HexId),
    field("spanId", "span_id", 10, HexId),
    field("observedTimeUnixNano", "observed_time_unix_nano", 11, Fixed64),
    field("eventName", "event_name", 12, Text),
]);

static RESOURCE: MessageSchema = message(&[
    field("attributes", "attributes", 1, Messages(&KEY_VALUE)),
    field("droppedAttributesCount", "dropped_attributes_count", 2, Uint32),
    field("entityRefs", "entity_refs", 3, Messages(&ENTITY_REF)),
    // The JavaScript SDK repeats the schema URL of the enclosing `ResourceSpans` here.
    field("schemaUrl", "schema_url", 0, Skipped),
]);

pub(super) static ENTITY_REF: MessageSchema = message(&[
    field("schemaUrl", "schema_url", 1, Text),
    field("type", "type", 2, Text),
    field("idKeys", "id_keys", 3, Texts),
    field("descriptionKeys", "description_keys", 4, Texts),
]);

static SCOPE_SPANS: MessageSchema = message(&[
    field("scope", "scope", 1, Message(&SCOPE)),
    field("spans", "spans", 2, Messages(&SPAN)),
    field("schemaUrl", "schema_url", 3, Text),
    field("instrumentationLibrary", "instrumentation_library", 1, Message(&SCOPE)),
]);

static SCOPE: MessageSchema = message(&[
    field("name", "name", 1, Text),
    field("version", "version", 2, Text),
    field("attributes", "attributes", 3, Messages(&KEY_VALUE)),
    field("droppedAttributesCount", "dropped_attributes_count", 4, Uint32),
]);

static SPAN: MessageSchema = message(&[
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
    field("status", "status", 15, Message(&STATUS)),
    field("flags", "flags", 16, Fixed32),
    field("type", "type", 17, Text),
]);

static SPAN_KINDS: [&str; 6] = [
    "SPAN_KIND_UNSPECIFIED",
    "SPAN_KIND_INTERNAL",
    "SPAN_KIND_SERVER",
    "SPAN_KIND_CLIENT",
    "SPAN_KIND_PRODUCER",
    "SPAN_KIND_CONSUMER",
];

static EVENT: MessageSchema = message(&[
    field("timeUnixNano", "time_unix_nano", 1, Fixed64),
    field("name", "name", 2, Text),
    field("attributes", "attributes", 3, Messages(&KEY_VALUE)),
    field("droppedAttributesCount", "dropped_attributes_count", 4, Uint32),
]);

pub(super) static LINK: MessageSchema = message(&[
    field("traceId", "trace_id", 1, HexId),
    field("spanId", "span_id", 2, HexId),
    field("traceState", "trace_state", 3, Text),
    field("attributes", "attributes", 4, Messages(&KEY_VALUE)),
    field("droppedAttributesCount", "dropped_attributes_count", 5, Uint32),
    field("flags", "flags", 6, Fixed32),
]);

static STATUS: MessageSchema = message(&[
    field("message", "message", 2, Text),
    field("code", "code", 3, Enum(&STATUS_CODES)),
    field("deprecatedCode", "deprecated_code", 0, Skipped),
]);

static STATUS_CODES: [&str; 3] = ["STATUS_CODE_UNSET", "STATUS_CODE_OK", "STATUS_CODE_ERROR"];

static KEY_VALUE: MessageSchema = MessageSchema {
    is_pair: true,
    ..message(&[
        field("key", "key", number::KEY, Text),
        field("value", "value", 2, Message(&ANY_VALUE)),
        field("keyStrindex", "key_strindex", 0, Skipped),
    ])
};

/// `KeyValue.value`
pub(super) static VALUE: FieldSchema = field("value", "value", 2, Message(&ANY_VALUE));

pub(super) static ANY_VALUE: MessageSchema = MessageSchema {
    is_union: true,
    ..message(&[
        field("stringValue", "string_value", number::STRING_VALUE, Text),
        field("boolValue", "bool_value", number::BOOL_VALUE, Bool),
        field("intValue", "int_value", number::INT_VALUE, Int64),
        field("doubleValue", "double_value", number::DOUBLE_VALUE, Double),
        field("arrayValue", "array_value", number::ARRAY_VALUE, Message(&ARRAY_VALUE)),
        field("kvlistValue", "kvlist_value", 6, Message(&KEY_VALUE_LIST)),
        field("bytesValue", "bytes_value", number::BYTES_VALUE, Base64),
        field("stringValueStrindex", "string_value_strindex", 0, Skipped),
        field("value", "value", 0, Flattened(&ANY_VALUE)),
    ])
};

pub(super) static ARRAY_VALUE: MessageSchema = MessageSchema {
    is_container: true,
    ..message(&[field("values", "values", 1, Messages(&ANY_VALUE))])
};

static KEY_VALUE_LIST: MessageSchema = MessageSchema {
    is_container: true,
    ..message(&[field("values", "values", 1, Messages(&KEY_VALUE))])
};
