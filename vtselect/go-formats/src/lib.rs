//! Go's text formats for booleans, durations, quoted strings and logfmt, which several query APIs and languages use.

pub mod duration;
pub mod logfmt;
pub mod quote;

/// Parses the spellings of Go's `strconv.ParseBool`.
pub fn go_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}
