//! Values as people write them, and as spans have them in their own fields.

use common::query::{Column, EventField, LinkField, SpanField};

use super::super::value::{format_float, parse_int, parse_number, parse_quantity, parse_rfc3339};
use super::Field;

const STATUSES: [(&str, &str); 3] = [("unset", ""), ("ok", "1"), ("error", "2")];
const KINDS: [(&str, &str); 6] = [
    ("unspecified", ""),
    ("internal", "1"),
    ("server", "2"),
    ("client", "3"),
    ("producer", "4"),
    ("consumer", "5"),
];

/// What the values of a field are.
enum Kind {
    /// Lower-case hexadecimal of so many digits
    Id(usize),
    Number,
    Nanoseconds,
    Time,
    Names {
        prefix: &'static str,
        names: &'static [(&'static str, &'static str)],
    },
}

impl Kind {
    /// `None` for fields of any text.
    fn of(field: &str) -> Option<Self> {
        let (Field::Column(column) | Field::AnyOf(column)) = Field::of(field) else {
            return None;
        };
        Some(match column {
            Column::Field(SpanField::TraceId)
            | Column::Link {
                field: LinkField::TraceId,
                ..
            } => Self::Id(32),
            Column::Field(SpanField::SpanId | SpanField::ParentSpanId)
            | Column::Link {
                field: LinkField::SpanId,
                ..
            } => Self::Id(16),
            Column::Field(SpanField::Duration) => Self::Nanoseconds,
            Column::Field(SpanField::Start | SpanField::End)
            | Column::Event {
                field: EventField::Time,
                ..
            } => Self::Time,
            Column::Field(SpanField::StatusCode) => Self::Names {
                prefix: "status_code_",
                names: &STATUSES,
            },
            Column::Field(SpanField::Kind) => Self::Names {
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

/// Whether the values of a field are numbers.
pub fn is_numeric(field: &str) -> bool {
    !matches!(Kind::of(field), None | Some(Kind::Id(_)))
}

/// The text that spans have in a field where a person writes `typed`; `None` where that is the same, or means nothing.
pub fn stored_text(field: &str, typed: &str) -> Option<String> {
    let stored = match Kind::of(field)? {
        Kind::Id(digits) => {
            let id = hexadecimal(typed)?;
            // Ids of 64 bits are the lower half.
            if id.len() != digits && id.len() != 16 {
                return None;
            }
            format!("{id:0>digits$}")
        }
        // Where the number is 0, spans do not have the field.
        Kind::Number | Kind::Names { .. } if typed == "0" => String::new(),
        Kind::Number => return None,
        _ if typed.is_empty() || parse_int(typed).is_some() => return None,
        Kind::Nanoseconds => {
            let number = parse_number(typed).or_else(|| parse_quantity(typed).map(|(number, _)| number))?;
            format_float(number)
        }
        Kind::Time => parse_rfc3339(typed)?.to_string(),
        Kind::Names { prefix, names } => {
            let name = typed.trim().to_lowercase();
            let name = name.strip_prefix(prefix).unwrap_or(&name);
            let (_, number) = names.iter().find(|(known, _)| *known == name)?;
            (*number).to_owned()
        }
    };
    (stored != typed).then_some(stored)
}

/// What a person may write in a field whose values are numbers or have names, where `typed` is nothing that a span can
/// have there.
pub fn expected_instead(field: &str, typed: &str) -> Option<String> {
    let kind = Kind::of(field)?;
    if parse_number(typed).is_some_and(|number| is_of_http(field, number)) {
        return Some(NOT_OF_HTTP.to_owned());
    }
    if typed.is_empty() || parse_number(typed).is_some() || stored_text(field, typed).is_some() {
        return None;
    }
    Some(match kind {
        Kind::Id(_) => return None,
        Kind::Number => "a number".to_owned(),
        Kind::Nanoseconds => "a duration, such as 100ms or 1.5s, or a range, such as range[5ms, 10ms]".to_owned(),
        Kind::Time => "a Unix timestamp in nanoseconds, or a time such as 2026-12-20T15:48:00Z".to_owned(),
        Kind::Names { names, .. } => {
            let names: Vec<&str> = names.iter().map(|(name, _)| *name).collect();
            format!("one of {}", names.join(", "))
        }
    })
}

/// What the status of a span is, for those who mean that of HTTP.
pub const NOT_OF_HTTP: &str = "one of unset, ok, error (the HTTP status is \"span_attr:http.response.status_code\")";

/// Whether a number that the status of a span is compared with is one of HTTP.
pub fn is_of_http(field: &str, number: f64) -> bool {
    field == "status_code" && (100.0..600.0).contains(&number)
}

/// The stored texts whose names pass a test, where fields have names for their values.
pub fn stored_by_name(field: &str, test: impl Fn(&str) -> bool) -> Vec<String> {
    match Kind::of(field) {
        Some(Kind::Names { names, .. }) => {
            let found = names.iter().filter(|(name, _)| test(name));
            found.map(|(_, number)| (*number).to_owned()).collect()
        }
        _ => Vec::new(),
    }
}

/// As [`stored_text`], for what the text begins with.
pub fn stored_prefix(field: &str, typed: &str) -> Option<String> {
    match Kind::of(field)? {
        Kind::Id(_) => hexadecimal(typed).filter(|prefix| prefix != typed),
        _ => None,
    }
}

/// The digits of an id in lower case, without what is between them.
fn hexadecimal(typed: &str) -> Option<String> {
    let digits: String = typed
        .chars()
        .filter(|c| *c != '-' && !c.is_whitespace())
        .map(|c| c.to_ascii_lowercase())
        .collect();
    (!digits.is_empty() && digits.bytes().all(|digit| digit.is_ascii_hexdigit())).then_some(digits)
}
