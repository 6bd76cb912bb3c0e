//! Advice for a rejected value. It proposes only spellings that keep the meaning, and never one that would leave stored
//! data behind.

use super::{COMMENT_START, FILE_SCHEME, QUOTES, ValueKind, find_mistake, trim};
use std::fs;
use std::path::PathBuf;

/// The largest integer that an `f64` holds exactly.
const MAX_EXACT_INTEGER: f64 = (1u64 << f64::MANTISSA_DIGITS) as f64;

const BUCKET_SCHEMES: [&str; 3] = ["s3://", "gs://", "az://"];

/// Returns the value that a shell would have passed on, if that is certain. `items` are the items of a list, or one value.
pub(super) fn respell(items: &[&str], kind: ValueKind) -> Option<String> {
    let items: Option<Vec<String>> = items.iter().map(|item| respell_item(item, kind)).collect();
    Some(items?.join(","))
}

fn respell_item(item: &str, kind: ValueKind) -> Option<String> {
    let item = item.split_once(COMMENT_START).map_or(item, |(before, _)| before);
    let item = trim(trim(item).trim_start_matches('=').trim_matches(QUOTES));
    let (scheme, path) = match item.strip_prefix(FILE_SCHEME) {
        Some(path) if kind == ValueKind::Path => ("", path),
        Some(path) => (FILE_SCHEME, path),
        None => ("", item),
    };
    let spelling = match path.strip_prefix('~') {
        Some(rest) if kind != ValueKind::Text && (rest.is_empty() || rest.starts_with('/')) => {
            let home = std::env::home_dir()?;
            format!("{scheme}{}{rest}", home.to_str()?.trim_end_matches('/'))
        }
        _ => format!("{scheme}{path}"),
    };
    let is_certain = find_mistake(&spelling, kind).is_none() && !spelling.contains(QUOTES);
    is_certain.then_some(spelling)
}

/// Returns the end of an error message about `value`. `path` is its literal meaning in the file system, if it has one.
pub(super) fn describe(value: &str, path: Option<&str>, spelling: Option<&str>) -> String {
    if let Some(directory) = path.and_then(directory_with_content) {
        let scheme = if path == Some(value) { "" } else { FILE_SCHEME };
        let directory = directory.to_string_lossy();
        let directory = directory.trim_end_matches('/').replace(char::is_control, "?");
        let destination = spelling.map(|spelling| spelling.trim_start_matches(FILE_SCHEME));
        let move_advice = match destination {
            Some(destination) if directory_with_content(destination).is_some() => format!(
                "{destination} is not empty either, and the two cannot be merged. Keep both, and name the one to use"
            ),
            _ => format!(
                "move that directory to {} before you correct the value",
                spelling.unwrap_or("the intended path")
            ),
        };
        let keep_advice = if path.is_some_and(|path| path.contains(char::is_control)) {
            // A control character cannot be copied from the message.
            String::new()
        } else {
            format!(". To keep it where it is, write {scheme}{directory}/")
        };
        return format!(
            ". The directory {directory} is not empty, and may hold data from an earlier start with this value: \
             {move_advice}{keep_advice}"
        );
    }
    let correction = match spelling {
        Some("") => "; leave the value empty".to_owned(),
        Some(spelling) => format!("; write {spelling}"),
        None => String::new(),
    };
    if BUCKET_SCHEMES.iter().any(|scheme| value.starts_with(scheme)) {
        return format!(
            ". If an earlier start used this URL, first copy its objects from that literal prefix to the intended \
             one{correction}"
        );
    }
    correction
}

fn directory_with_content(path: &str) -> Option<PathBuf> {
    let _first_entry = fs::read_dir(path).ok()?.next()?;
    std::path::absolute(path).ok()
}

/// Returns a rejected number in the notation that the flag `name` expects, if it certainly has the same meaning.
pub(in crate::config) fn respell_number(name: &str, value: &str) -> Option<String> {
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if let Some(number) = value.strip_suffix('%') {
        return (name.ends_with("Percent") && is_digits(number)).then(|| number.to_owned());
    }
    // Kubernetes writes binary sizes without the B.
    if ["Ki", "Mi", "Gi", "Ti"]
        .iter()
        .any(|unit| value.strip_suffix(unit).is_some_and(is_digits))
    {
        return Some(format!("{value}B"));
    }
    // Helm prints a million as 1e+06. Without an exponent, the point may separate thousands, or mark a share.
    let number: f64 = value.parse().ok().filter(|_| value.contains(['e', 'E']))?;
    (number.fract() == 0.0 && (1.0..MAX_EXACT_INTEGER).contains(&number)).then(|| number.to_string())
}
