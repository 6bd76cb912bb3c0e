//! Detects values that cannot be what the operator meant. Compose files, Kubernetes manifests and environment files pass
//! on characters that a shell would have removed or expanded, and a path or a name would accept them silently.
//!
//! Such a value is rejected and never corrected, because an earlier start may have stored data under its literal meaning.

mod advice;
#[cfg(test)]
mod tests;

pub(super) use advice::respell_number;

use super::effective::is_secret;
use super::redact::redact_secrets;
use clap::{Arg, ArgAction};
use std::any::TypeId;
use std::path::{Path, PathBuf};

/// ASCII quotes, and those that word processors substitute for them.
const QUOTES: [char; 8] = ['"', '\'', '`', '“', '”', '„', '‘', '’'];
/// A byte order mark and a zero-width space.
const INVISIBLE: [char; 2] = ['\u{feff}', '\u{200b}'];
const COMMENT_START: &str = " # ";
const FILE_SCHEME: &str = "file://";

/// A mistake in a value, with the way to correct it.
#[derive(Debug, thiserror::Error)]
#[error("{kind}{advice}")]
pub struct ValueMistake {
    kind: MistakeKind,
    advice: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum MistakeKind {
    #[error("the quotes are part of the value")]
    Quotes,
    #[error("it starts or ends with whitespace, or contains a control character, as from a Windows line ending")]
    Whitespace,
    #[error("~ is not expanded to the home directory")]
    Tilde,
    #[error("it contains an unexpanded variable")]
    Variable,
    #[error("a comment is part of the value")]
    Comment,
    #[error("it contains another flag: give each flag its own argument and a value")]
    Flag,
    #[error("it starts with an extra =")]
    EqualsSign,
    #[error("expected a path in the file system, not a URL")]
    Url,
}

/// Determines which characters are mistakes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ValueKind {
    /// May contain anything.
    Password,
    /// Free text, in which `$`, `~` and spaces have their own meaning.
    Text,
    Path,
    /// Any other string that is used as it is written, such as a name or the URL of a bucket.
    Literal,
    /// Has a parser that ignores or rejects whitespace, as numbers, durations and addresses do.
    Parsed,
}

impl ValueKind {
    fn from_arg(arg: &Arg) -> Self {
        let placeholder = arg.get_value_names().and_then(<[_]>::first);
        let value_type = arg.get_value_parser().type_id();
        match placeholder.map_or("", |name| name.as_str()) {
            "PASSWORD" => Self::Password,
            "REGEX" | "TEXT" | "HEADERS" => Self::Text,
            "ADDR" | "TOKEN" => Self::Parsed,
            "URL" if value_type == TypeId::of::<PathBuf>() => Self::Literal,
            "FILE" => Self::Path,
            _ if value_type == TypeId::of::<PathBuf>() => Self::Path,
            _ if value_type == TypeId::of::<String>() => Self::Literal,
            _ => Self::Parsed,
        }
    }
}

/// Checks one value of a flag, before it is parsed or split at commas. The flag's type and placeholder determine the rules.
///
/// # Errors
/// Returns the first mistake. Its message contains no secret.
pub fn check_value(arg: &Arg, value: &str) -> Result<(), ValueMistake> {
    let value_kind = ValueKind::from_arg(arg);
    let items = if arg.get_value_delimiter().is_some() && matches!(arg.get_action(), ArgAction::Append) {
        value.split(',').collect()
    } else {
        vec![value]
    };
    let Some((item, kind)) = items
        .iter()
        .find_map(|item| Some((*item, find_mistake(item, value_kind)?)))
    else {
        return Ok(());
    };
    let location = local_path(item, value_kind);
    if location.is_some_and(is_meant_literally) {
        return Ok(());
    }
    let has_secret = arg.get_long().is_some_and(is_secret) || redact_secrets(value) != value;
    let spelling = advice::respell(&items, value_kind).filter(|_| !has_secret);
    let advice = advice::describe(item, location, spelling.as_deref());
    Err(ValueMistake { kind, advice })
}

fn find_mistake(value: &str, kind: ValueKind) -> Option<MistakeKind> {
    let trimmed = trim(value);
    match kind {
        ValueKind::Password | ValueKind::Text if value.ends_with('\r') => return Some(MistakeKind::Whitespace),
        ValueKind::Text if is_quoted(trimmed) => return Some(MistakeKind::Quotes),
        ValueKind::Password | ValueKind::Text => return None,
        ValueKind::Path | ValueKind::Literal | ValueKind::Parsed => {}
    }
    let is_http_url = trimmed.starts_with("http://") || trimmed.starts_with("https://");
    let is_whitespace_ignored = kind == ValueKind::Parsed || (is_http_url && kind != ValueKind::Path);
    let significant = if is_whitespace_ignored { value.trim() } else { value };
    // The credentials and the query of a URL may contain anything.
    let redacted = redact_secrets(trimmed);
    let public = match redacted.split_once('?') {
        Some((before_query, _)) if is_http_url => before_query,
        _ => &redacted,
    };
    let path = public.strip_prefix(FILE_SCHEME).unwrap_or(public);
    let has_control_character = kind != ValueKind::Parsed && trimmed.contains(char::is_control);
    if path.starts_with(QUOTES) || has_unpaired_quote(path) {
        Some(MistakeKind::Quotes)
    } else if significant != trimmed || has_control_character {
        Some(MistakeKind::Whitespace)
    } else if kind != ValueKind::Parsed && path.starts_with('~') {
        Some(MistakeKind::Tilde)
    } else if has_variable(path) {
        Some(MistakeKind::Variable)
    } else if path.contains(COMMENT_START) {
        Some(MistakeKind::Comment)
    } else if has_flag(path) {
        Some(MistakeKind::Flag)
    } else if path.starts_with('=') {
        Some(MistakeKind::EqualsSign)
    } else if kind == ValueKind::Path && public.contains("://") {
        Some(MistakeKind::Url)
    } else {
        None
    }
}

fn trim(value: &str) -> &str {
    value.trim_matches(|c: char| c.is_whitespace() || INVISIBLE.contains(&c))
}

/// True if the whole value is one quoted string.
fn is_quoted(value: &str) -> bool {
    let inner = value.strip_prefix(QUOTES).and_then(|rest| rest.strip_suffix(QUOTES));
    inner.is_some_and(|inner| !inner.contains(QUOTES))
}

/// An apostrophe is no mistake, and neither is a pair of quotes within a value.
fn has_unpaired_quote(value: &str) -> bool {
    value.matches('"').count() % 2 == 1
}

/// Finds `${NAME}`, `$(NAME)`, `{{ name }}` and `$NAME`. In names such as `robot$backup` and `span.$ai_model`, the sign is no variable.
fn has_variable(value: &str) -> bool {
    let is_variable = |(index, _): (usize, &str)| {
        let (before, after) = value.split_at(index);
        match after.chars().nth(1) {
            Some('{' | '(' | '_' | 'A'..='Z') => true,
            Some('a'..='z') => !before.ends_with(|c: char| c.is_alphanumeric() || c == '.'),
            _ => false,
        }
    };
    // VictoriaTraces expands `%{NAME}`.
    value.contains("{{") || value.contains("%{") || value.match_indices('$').any(is_variable)
}

/// A flag without a value takes the next flag as its value, and one argument of a manifest may hold several flags.
fn has_flag(value: &str) -> bool {
    value.split(' ').any(|word| {
        let name = word.trim_start_matches('-');
        let has_dashes = word.starts_with("--") || (word.starts_with('-') && name.contains(['=', '.']));
        has_dashes && name.starts_with(|c: char| c.is_ascii_lowercase())
    })
}

/// Returns the path in the file system that a value names literally, if it is a path or a `file://` URL.
fn local_path(value: &str, kind: ValueKind) -> Option<&str> {
    match kind {
        ValueKind::Path => Some(value),
        ValueKind::Literal => {
            Some(value.strip_prefix(FILE_SCHEME).unwrap_or(value)).filter(|path| path.starts_with('/'))
        }
        ValueKind::Password | ValueKind::Text | ValueKind::Parsed => None,
    }
}

/// A file that exists was meant. A directory that exists may have been created by the mistake itself, so it must be written
/// as an absolute path with a final slash.
fn is_meant_literally(path: &str) -> bool {
    let is_confirmed = path.starts_with('/') && path.ends_with('/');
    Path::new(path).is_file() || (is_confirmed && Path::new(path).is_dir())
}
