//! Words that are looked for in messages. Log lines have one, in `_msg`; spans have none, so such a search finds nothing, and its
//! opposite leaves nothing out.

use super::super::super::ast::{FieldTest, Filter, MESSAGE};
use super::super::super::exec::filters::text_filter;
use super::super::super::fields::NO_MESSAGE;
use super::super::cursor::{Cursor, Mark};
use super::super::row_kind::RowKind;
use super::super::signs::text;

/// Longest test that an error repeats.
const SHOWN: usize = 50;

/// What people look for by a word alone that is a status of a span. Others may stand in any field.
const FAILED: [&str; 6] = ["error", "errors", "failed", "failure", "failures", "exception"];

/// Looks at a filter that was read from `mark` on, and that is about no field or about the message.
pub(in super::super) fn in_message(c: &mut Cursor<'_>, mark: Mark, field: Option<&str>, filter: &Filter) {
    let is_named = match field {
        // The test behind the name was looked at alone.
        None if matches!(c.since(mark), [name, colon, ..] if name.text == MESSAGE && colon.raw == ":") => return,
        None => false,
        Some(MESSAGE) => true,
        Some(_) => return,
    };
    let Filter::Field(about, test) = filter else { return };
    if about != MESSAGE || c.rows == RowKind::Any || can_match(c.rows, is_named, test) {
        return;
    }
    let typed = text(c.since(mark));
    let typed = typed.trim_start_matches(':');
    let reason = match test {
        FieldTest::Phrase(word) if word.is_empty() => "expected a filter, found ''; write * for all spans".to_owned(),
        _ => {
            let place = if is_named {
                "a field other than"
            } else {
                "a field before"
            };
            let found = if is_named { MESSAGE } else { typed };
            let meant = meant(c.rows, test, typed);
            format!(
                "expected {place} '{found}': words without a field are searched in '{MESSAGE}', which spans do not have; write {meant}"
            )
        }
    };
    c.typo(mark, reason);
}

/// Whether the message that rows have passes the test, if there is any. Pipes may have removed it.
fn can_match(rows: RowKind, is_named: bool, test: &FieldTest) -> bool {
    // What compares fields with each other needs the row.
    let Some(test) = text_filter(test) else { return true };
    test.matches(NO_MESSAGE) || (is_named || rows != RowKind::Spans) && test.matches("")
}

/// The same search in a field that has such texts.
fn meant(rows: RowKind, test: &FieldTest, typed: &str) -> String {
    if rows != RowKind::Spans {
        return format!("FIELD:{typed} with one of the fields that the query produces");
    }
    if typed.chars().count() > SHOWN {
        return "name:... or status_message:...".to_owned();
    }
    match test {
        FieldTest::Phrase(word) | FieldTest::AnyCasePhrase(word) if FAILED.contains(&&*word.to_lowercase()) => {
            format!("status_code:=error, or name:{typed}")
        }
        _ => format!("name:{typed}, status_message:{typed} or another field"),
    }
}
