//! Detects word searches in the message. Log lines have a message in `_msg`, but spans do not, so such a search matches
//! nothing and its negation excludes nothing.

use crate::ast::{FieldTest, LogsqlFilter, MESSAGE};
use crate::exec::filters::text_filter;
use crate::fields::NO_MESSAGE;
use crate::parse::cursor::{CursorMark, LogsqlCursor};
use crate::parse::operators::source_text;
use crate::parse::row_kind::RowKind;
use crate::parse::typo::{TypoDiagnostic, TypoSeverity};

/// Maximum length in characters of a filter that is repeated in an error message.
const MAX_ECHOED_FILTER_CHARS: usize = 50;

/// Search words that suggest the user wants spans with an error status. Other words could be in any field.
const FAILURE_WORDS: [&str; 6] = ["error", "errors", "failed", "failure", "failures", "exception"];

/// Checks a filter, parsed starting at `mark`, that names no field or names `_msg`.
pub(in crate::parse) fn check_message_search(
    c: &mut LogsqlCursor<'_>,
    mark: CursorMark,
    field: Option<&str>,
    filter: &LogsqlFilter,
) {
    let names_msg_explicitly = match field {
        // The filter after the field name has already been checked on its own.
        None if matches!(c.since(mark), [name, colon, ..] if name.text == MESSAGE && colon.raw == ":") => return,
        None => false,
        Some(MESSAGE) => true,
        Some(_) => return,
    };
    let LogsqlFilter::Field(filter_field, test) = filter else {
        return;
    };
    if filter_field != MESSAGE || c.row_kind == RowKind::Arbitrary || can_match(c.row_kind, names_msg_explicitly, test)
    {
        return;
    }
    let filter_text = source_text(c.since(mark));
    let filter_text = filter_text.trim_start_matches(':');
    let reason = match test {
        FieldTest::Phrase(word) if word.is_empty() => "expected a filter, found ''; write * for all spans".to_owned(),
        _ => {
            let expectation = if names_msg_explicitly {
                "a field other than"
            } else {
                "a field before"
            };
            let found = if names_msg_explicitly { MESSAGE } else { filter_text };
            let suggestion = suggest_search(c.row_kind, test, filter_text);
            format!(
                "expected {expectation} '{found}': words without a field are searched in '{MESSAGE}', which spans do not have; write {suggestion}"
            )
        }
    };
    c.record_typo(
        mark,
        TypoDiagnostic::from(reason).with_severity(TypoSeverity::UnknownField),
    );
}

/// True if the test can match the rows' placeholder message, or an empty message, since pipes may have removed it.
fn can_match(row_kind: RowKind, names_msg_explicitly: bool, test: &FieldTest) -> bool {
    // Comparisons between fields need the whole row, so assume that they can match.
    let Some(test) = text_filter(test) else { return true };
    test.matches(NO_MESSAGE) || (names_msg_explicitly || row_kind != RowKind::Spans) && test.matches("")
}

/// Suggests the same search in a field that does contain text.
fn suggest_search(row_kind: RowKind, test: &FieldTest, filter_text: &str) -> String {
    if row_kind != RowKind::Spans {
        return format!("FIELD:{filter_text} with one of the fields that the query produces");
    }
    if filter_text.chars().count() > MAX_ECHOED_FILTER_CHARS {
        return "name:... or status_message:...".to_owned();
    }
    match test {
        FieldTest::Phrase(word) | FieldTest::AnyCasePhrase(word) if FAILURE_WORDS.contains(&&*word.to_lowercase()) => {
            format!("status_code:=error, or name:{filter_text}")
        }
        _ => format!("name:{filter_text}, status_message:{filter_text}, or *:{filter_text} for any field"),
    }
}
