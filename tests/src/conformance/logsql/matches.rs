//! Table-driven cases that match a filter against a single string.

use common_plan::query::text_filter::TextFilter;

use super::CaseFields;
use super::tables::TableRunners;
use crate::conformance::CaseOutcome;

pub(super) const TABLES: TableRunners = &[
    ("TestMatchPhrase", |args| {
        check_match(args, TextFilter::Phrase(string_arg(args, "phrase")))
    }),
    ("TestMatchPrefix", |args| {
        check_match(args, TextFilter::Prefix(string_arg(args, "prefix")))
    }),
    ("TestMatchAnyCasePhrase", |args| {
        check_match(args, TextFilter::AnyCasePhrase(string_arg(args, "phraseLowercase")))
    }),
    ("TestMatchAnyCasePrefix", |args| {
        check_match(args, TextFilter::AnyCasePrefix(string_arg(args, "prefixLowercase")))
    }),
    ("TestMatchSequence", |args| {
        check_match(args, TextFilter::Sequence(args.list("phrases")))
    }),
    ("TestMatchStringRange", |args| {
        let min = string_arg(args, "minValue");
        let max = Some(string_arg(args, "maxValue"));
        check_match(args, TextFilter::StringRange { min, max })
    }),
    ("TestMatchLenRange", |args| {
        let min = integer_arg(args, "minLen");
        let max = integer_arg(args, "maxLen");
        check_match(args, TextFilter::Length { min, max })
    }),
    ("TestMatchIPv4Range", |args| {
        let min = integer_arg(args, "minValue");
        let max = integer_arg(args, "maxValue");
        check_match(args, TextFilter::Ipv4 { min, max })
    }),
    ("TestFilterAnd", skip_missing_rows),
    ("TestFilterOr", skip_missing_rows),
];

fn check_match(args: &CaseFields<'_>, filter: TextFilter) -> CaseOutcome {
    CaseOutcome::equal(Some(filter.matches(args.string("s"))), args.get("resultExpected"))
}

fn string_arg(args: &CaseFields<'_>, key: &str) -> String {
    args.string(key).to_owned()
}

fn integer_arg<T: serde::de::DeserializeOwned + Default>(args: &CaseFields<'_>, key: &str) -> T {
    args.get(key).unwrap_or_default()
}

fn skip_missing_rows(_: &CaseFields<'_>) -> CaseOutcome {
    CaseOutcome::Skipped("the table does not give the rows; its cases are also in logsql_filters.jsonl".to_owned())
}
