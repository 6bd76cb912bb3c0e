//! Property tests with random text, random tokens and mutations of valid queries. Each input must be rejected or
//! round-trip through its canonical text.

use super::{assert_rejected_or_round_trips, parse};
use proptest::prelude::*;

/// Returns the seed corpus of the fuzzer.
fn corpus() -> Vec<String> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../fuzz/corpus/logsql_parse");
    let files = std::fs::read_dir(folder).expect("the corpus");
    files
        .map(|file| std::fs::read_to_string(file.expect("a file").path()).expect("a query"))
        .collect()
}

#[test]
fn the_corpus_of_the_fuzzer_parses() {
    let corpus = corpus();
    assert!(corpus.len() > 30);
    for query in &corpus {
        assert_rejected_or_round_trips(query);
        parse(query);
    }
}

/// Words, punctuation and fragments from which queries are generated.
const VOCABULARY: &[&str] = &[
    "a",
    "b.c",
    "_msg",
    "_time",
    "_stream",
    "_stream_id",
    "foo*",
    "\"x y\"",
    "''",
    "`\\z`",
    "й",
    "0",
    "1.5",
    "10",
    "-1",
    "5m",
    "1h30m",
    "1KiB",
    "inf",
    "nan",
    "0x1f",
    "1e3",
    "/24",
    "now",
    "2024-05-06",
    "2024-05-06T07:08:09Z",
    "08:00",
    "Mon",
    "1.2.3.4",
    "1.2.0.0/16",
    "(",
    ")",
    "[",
    "]",
    "{",
    "}",
    ",",
    ":",
    "|",
    "*",
    "=",
    "!=",
    "~",
    "!~",
    "=~",
    ">",
    "<",
    ">=",
    "!",
    "-",
    "+",
    "/",
    "%",
    "^",
    "&",
    "and",
    "or",
    "not",
    "in",
    "not_in",
    "i",
    "re",
    "seq",
    "range",
    "exact",
    "eq_field",
    "len_range",
    "string_range",
    "ipv4_range",
    "value_type",
    "contains_any",
    "pattern_match",
    "offset",
    "options",
    "concurrency",
    "day_range",
    "week_range",
    "by",
    "as",
    "if",
    "at",
    "from",
    "on",
    "with",
    "desc",
    "asc",
    "rank",
    "partition",
    "prefix",
    "inner",
    "default",
    "hits",
    "fields",
    "keep",
    "delete",
    "copy",
    "rename",
    "filter",
    "stats",
    "sort",
    "first",
    "last",
    "limit",
    "top",
    "uniq",
    "math",
    "format",
    "extract",
    "\"<a>b\"",
    "extract_regexp",
    "'(?P<q>.)'",
    "join",
    "union",
    "unpack_json",
    "unpack_syslog",
    "unpack_words",
    "unroll",
    "replace",
    "replace_regexp",
    "pack_json",
    "facets",
    "field_values",
    "field_names",
    "stream_context",
    "before",
    "after",
    "sample",
    "split",
    "running_stats",
    "coalesce",
    "time_add",
    "count",
    "sum",
    "quantile",
    "row_max",
    "json_values",
    "histogram",
    "rate",
    "any",
    "min",
    "max",
    "abs",
    "round",
    "result_prefix",
    "keep_original_fields",
    "skip_empty_results",
    "(a)",
    "(a, b)",
    "(a | fields b)",
    "if (a)",
    "count()",
    "sum(a) as x",
    "\"",
    "'",
    "\\",
    "#",
    "\n",
    "\u{0}",
    "\u{a0}",
    "$",
    "&&",
];

fn random_tokens() -> impl Strategy<Value = String> {
    let word = (
        prop::sample::select(VOCABULARY),
        prop::sample::select(&["", " ", " ", " "][..]),
    );
    prop::collection::vec(word, 0..24)
        .prop_map(|words| words.into_iter().flat_map(|(word, space)| [word, space]).collect())
}

/// Generates a corpus query in which some pieces are deleted, inserted, duplicated or replaced.
fn mutated() -> impl Strategy<Value = String> {
    let edit = (
        any::<prop::sample::Index>(),
        any::<prop::sample::Index>(),
        prop::sample::select(VOCABULARY),
        0..4u8,
    );
    (prop::sample::select(corpus()), prop::collection::vec(edit, 1..4)).prop_map(|(mut query, edits)| {
        for (from, to, word, kind) in edits {
            let boundaries: Vec<usize> = query
                .char_indices()
                .map(|(offset, _)| offset)
                .chain([query.len()])
                .collect();
            let a = *from.get(&boundaries);
            let b = *to.get(&boundaries);
            let (a, b) = (a.min(b), a.max(b));
            match kind {
                0 => query.replace_range(a..b, ""),
                1 => query.insert_str(a, word),
                2 => query.replace_range(a..b, word),
                _ => {
                    let piece = query[a..b].to_owned();
                    query.insert_str(b, &piece);
                }
            }
        }
        query
    })
}

proptest! {
    #[test]
    fn any_text_is_rejected_or_round_trips(text in "\\PC*") {
        assert_rejected_or_round_trips(&text);
    }

    #[test]
    fn any_bytes_are_rejected_or_round_trip(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        assert_rejected_or_round_trips(&String::from_utf8_lossy(&bytes));
    }

    #[test]
    fn any_tokens_are_rejected_or_round_trip(text in random_tokens()) {
        assert_rejected_or_round_trips(&text);
    }

    #[test]
    fn any_pipes_are_rejected_or_round_trip(text in random_tokens()) {
        assert_rejected_or_round_trips(&format!("* | {text}"));
    }

    #[test]
    fn any_mutated_query_is_rejected_or_round_trips(text in mutated()) {
        assert_rejected_or_round_trips(&text);
    }
}
