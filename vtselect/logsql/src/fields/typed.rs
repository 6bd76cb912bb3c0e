//! Converts values as users type them to the form in which the intrinsic fields of spans store them.

use common_model::ids::{SpanId, TraceId};
use common_model::pasted::{PastedId, PastedIdError};
use common_plan::query::derived::{DerivedField, Outcome};
use common_plan::query::{Column, EventField, LinkField, SpanField};

use super::{LogsqlField, STATUS_CODE};
use crate::value::{format_float, parse_int, parse_number, parse_quantity, parse_rfc3339};

const STATUSES: [(&str, &str); 3] = [("unset", "0"), ("ok", "1"), ("error", "2")];
const KINDS: [(&str, &str); 6] = [
    ("unspecified", ""),
    ("internal", "1"),
    ("server", "2"),
    ("client", "3"),
    ("producer", "4"),
    ("consumer", "5"),
];

/// The type of an intrinsic field's values.
enum FieldValueKind {
    /// A lower-case hexadecimal id, with the function that converts pasted text to it.
    Id(fn(&str) -> Result<String, PastedIdError>),
    Number,
    Nanoseconds,
    Time,
    Enum {
        prefix: &'static str,
        names: &'static [(&'static str, &'static str)],
    },
}

impl FieldValueKind {
    /// Returns the kind of `field`, or `None` if it can hold any string.
    fn for_field(field: &str) -> Option<Self> {
        let (LogsqlField::Column(column) | LogsqlField::AnyOf(column)) = LogsqlField::resolve(field) else {
            return None;
        };
        Some(match column {
            Column::Field(SpanField::TraceId)
            | Column::Link {
                field: LinkField::TraceId,
                ..
            } => Self::Id(stored_id::<TraceId>),
            Column::Field(SpanField::SpanId | SpanField::ParentSpanId)
            | Column::Link {
                field: LinkField::SpanId,
                ..
            } => Self::Id(stored_id::<SpanId>),
            Column::Field(SpanField::Duration) => Self::Nanoseconds,
            Column::Field(SpanField::Start | SpanField::End)
            | Column::Event {
                field: EventField::Time,
                ..
            } => Self::Time,
            Column::Field(SpanField::StatusCode) => Self::Enum {
                prefix: "status_code_",
                names: &STATUSES,
            },
            Column::Field(SpanField::Kind) => Self::Enum {
                prefix: "span_kind_",
                names: &KINDS,
            },
            Column::Field(
                SpanField::Flags
                | SpanField::DroppedAttributesCount
                | SpanField::DroppedEventsCount
                | SpanField::DroppedLinksCount,
            ) => Self::Number,
            _ => return None,
        })
    }
}

fn stored_id<I: PastedId>(input: &str) -> Result<String, PastedIdError> {
    I::from_pasted_in_filter(input).map(|id| id.to_string())
}

/// True if the values of `field` are numbers.
pub fn is_numeric(field: &str) -> bool {
    !matches!(FieldValueKind::for_field(field), None | Some(FieldValueKind::Id(_)))
}

/// Converts the user's `input` to the value that spans store in `field`. Returns `None` if it is unchanged or cannot be
/// interpreted.
pub fn to_stored_value(field: &str, input: &str) -> Option<String> {
    let stored = match FieldValueKind::for_field(field)? {
        FieldValueKind::Id(to_stored) => to_stored(input).ok()?,
        // Rows omit the field when its value is 0.
        FieldValueKind::Number | FieldValueKind::Enum { .. } if input == "0" && field != STATUS_CODE => String::new(),
        FieldValueKind::Number => return None,
        _ if input.is_empty() || parse_int(input).is_some() => return None,
        FieldValueKind::Nanoseconds => {
            let number = parse_number(input).or_else(|| parse_quantity(input).map(|(number, _)| number))?;
            format_float(number)
        }
        FieldValueKind::Time => parse_rfc3339(input)?.to_string(),
        FieldValueKind::Enum { prefix, names } => {
            let name = input.trim().to_lowercase();
            let name = name.strip_prefix(prefix).unwrap_or(&name);
            let (_, number) = names.iter().find(|(known, _)| *known == name)?;
            (*number).to_owned()
        }
    };
    (stored != input).then_some(stored)
}

/// For a numeric, enum or id field, describes the valid values if no span can have `input` as its value.
pub fn expected_value_hint(field: &str, input: &str) -> Option<String> {
    if field == DerivedField::Outcome.name() && !input.is_empty() && Outcome::from_name(input).is_none() {
        return Some(format!("one of {}", Outcome::ALL.map(Outcome::name).join(", ")));
    }
    let kind = FieldValueKind::for_field(field)?;
    if parse_number(input).is_some_and(|number| is_http_status_mixup(field, number)) {
        return Some(SPAN_STATUS_HINT.to_owned());
    }
    let is_number = parse_number(input).is_some() && !matches!(kind, FieldValueKind::Id(_));
    if input.is_empty() || is_number || to_stored_value(field, input).is_some() {
        return None;
    }
    Some(match kind {
        FieldValueKind::Id(to_stored) => to_stored(input).err()?.expected(),
        FieldValueKind::Number => "a number".to_owned(),
        FieldValueKind::Nanoseconds => {
            "a duration, such as 100ms or 1.5s, or a range, such as range[5ms, 10ms]".to_owned()
        }
        FieldValueKind::Time => "a Unix timestamp in nanoseconds, or a time such as 2026-12-20T15:48:00Z".to_owned(),
        FieldValueKind::Enum { names, .. } => {
            let names: Vec<&str> = names.iter().map(|(name, _)| *name).collect();
            format!("one of {}", names.join(", "))
        }
    })
}

/// Describes the valid span statuses, for users who confuse them with HTTP status codes.
pub const SPAN_STATUS_HINT: &str =
    "one of unset, ok, error (the HTTP status is \"span_attr:http.response.status_code\")";

/// True if `field` is the span status and `number` looks like an HTTP status code.
pub fn is_http_status_mixup(field: &str, number: f64) -> bool {
    field == STATUS_CODE && (100.0..600.0).contains(&number)
}

/// For an enum field, returns the stored values whose names satisfy `test`.
pub fn stored_values_by_name(field: &str, test: impl Fn(&str) -> bool) -> Vec<String> {
    match FieldValueKind::for_field(field) {
        Some(FieldValueKind::Enum { names, .. }) => {
            let found = names.iter().filter(|(name, _)| test(name));
            found.map(|(_, number)| (*number).to_owned()).collect()
        }
        _ => Vec::new(),
    }
}

/// Like [`to_stored_value`], but for a prefix of the value.
pub fn to_stored_prefix(field: &str, input: &str) -> Option<String> {
    match FieldValueKind::for_field(field)? {
        FieldValueKind::Id(_) => normalize_hex(input).filter(|prefix| prefix != input),
        _ => None,
    }
}

/// Returns the digits of a hexadecimal id in lower case, without dashes and whitespace.
fn normalize_hex(input: &str) -> Option<String> {
    let digits: String = input
        .chars()
        .filter(|c| *c != '-' && !c.is_whitespace())
        .map(|c| c.to_ascii_lowercase())
        .collect();
    (!digits.is_empty() && digits.bytes().all(|digit| digit.is_ascii_hexdigit())).then_some(digits)
}
