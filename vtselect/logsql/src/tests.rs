//! Tests of the language as a whole: error messages, syntax from newer releases, limits, and arbitrary input. The
//! examples in `tests/languages` cover the rest.

mod fuzz_corpus;
mod random_input;

use super::ast::LogsqlQuery;
use super::parse::parse_pipe;
use super::{ParseContext, parse_filter, parse_query};

const CONTEXT: ParseContext = ParseContext {
    now: 1_700_000_000_000_000_000,
    zone_offset: 0,
};

fn parse(text: &str) -> LogsqlQuery {
    parse_query(text, &CONTEXT).unwrap_or_else(|error| panic!("{error}"))
}

fn canonical(text: &str) -> String {
    parse(text).to_string()
}

/// Asserts that `text` is either rejected with a position inside it, or parses to a tree whose canonical text parses to
/// an equal tree.
fn assert_rejected_or_round_trips(text: &str) {
    match parse_query(text, &CONTEXT) {
        Err(error) => {
            assert!(error.position() <= text.len() && !error.reason().is_empty());
            assert!(error.to_string().ends_with('^'));
        }
        Ok(query) => {
            let printed = query.to_string();
            let again = parse_query(&printed, &CONTEXT)
                .unwrap_or_else(|error| panic!("{text:?} prints as a query that is rejected: {error}"));
            assert_eq!(again.to_string(), printed, "{text:?}");
            assert!(
                again == query,
                "{text:?} prints as {printed:?}, which is {again:#?}, not {query:#?}"
            );
        }
    }
}

#[test]
fn errors_report_the_position_and_what_was_expected() {
    for (query, position, reason) in [
        ("", 0, "expected a filter, found the end of the query"),
        ("foo:(", 5, "expected a filter after '(', found the end of the query"),
        ("a (b", 4, "expected ')', found the end of the query"),
        ("a | fields b c", 13, "expected '|' or the end of the query, found 'c'"),
        ("a | limit x", 10, "expected a number of rows, found 'x'"),
        (
            "stats count()",
            0,
            "a filter cannot start with 'stats', the name of a pipe or a function; put it in quotes",
        ),
        (
            "a | stats sum(b) if (c:in(d | limit 5)) x",
            37,
            "expected values or a query that ends with a 'fields'",
        ),
        (
            "a | sort by (b) limit 5 limit 6",
            24,
            "this clause is given more than once",
        ),
        ("a:~\"b(\"", 3, "invalid regular expression 'b(': unclosed group"),
        ("_time:[5m, 2023-13-01]", 11, "expected a time, found '2023-13-01'"),
        (
            "a | stats count() x, sum(y) x",
            21,
            "the result name 'x' is already used in this pipe",
        ),
        ("a | stats count() by (b)", 21, "write stats by (...) count()"),
        ("a | count() n by (b)", 14, "write stats by (...) count()"),
        ("a \"b", 2, "found an unterminated string"),
        ("options(foo=1) a", 8, "unknown option 'foo'"),
        ("foo(bar)", 3, "expected whitespace between a word and '('"),
        (
            "a | (b) count() if (c d",
            23,
            "expected ')', found the end of the query",
        ),
        ("{a=b", 4, "expected ',', 'or' or '}' in the stream selector"),
    ] {
        let error = parse_query(query, &CONTEXT).expect_err(query);
        assert!(error.reason().contains(reason), "{query}: {}", error.reason());
        assert_eq!(error.position(), position, "{query}: {}", error.reason());
    }
}

#[test]
fn newer_syntax_is_accepted_where_it_is_unambiguous() {
    for (given, expected) in [
        ("*foo* a:*\"b c\"*", "*foo* a:*\"b c\"*"),
        ("a:pattern_match(\"x <N>\")", "a:pattern_match(\"x <N>\")"),
        ("pattern_match_full(<IP4>)", "pattern_match_full(\"<IP4>\")"),
        ("pattern_match (a)", "pattern_match a"),
        (
            "t:json_array_contains_any(a, \"b c\")",
            "t:json_array_contains_any(a,\"b c\")",
        ),
        (
            "ip:ipv6_range(2001:db8::/32)",
            "ip:ipv6_range(2001:db8::, 2001:db8:ffff:ffff:ffff:ffff:ffff:ffff)",
        ),
        ("equals_common_case(Foo, b)", "equals_common_case(Foo,b)"),
        ("contains_common_case('Foo b')", "contains_common_case(\"Foo b\")"),
        ("split any | any(a) b, any", "split any | stats any(a) as b, any"),
        (
            "options(parallel_readers=4, allow_partial_response=t, time_offset=1h, global_filter=(a b)) c",
            "options(parallel_readers=4, allow_partial_response=true, time_offset=1h, global_filter=(a b)) c",
        ),
        ("* | coalesce(a, b*) default x c", ""),
        (
            "* | coalesce(a, b*) default x as c",
            "* | coalesce(a, b*) default x as c",
        ),
        (
            r#"* | fields "a:"*, b | copy "c:"* "d"* | sum("e."*) s"#,
            r#"* | fields "a:"*, b | copy "c:"* as d* | stats sum(e.*) as s"#,
        ),
        (
            r#"* | union rows({a=1 "b c":-2.5,d:e:f}{},) | union rows()"#,
            r#"* | union rows({"a":"1","b c":"-2.5","d":"e:f"},{}) | union rows()"#,
        ),
        (
            r#"* | join on (a) rows({"a":"1"}) prefix p inner"#,
            r#"* | join by (a) rows({"a":"1"}) inner prefix p"#,
        ),
        (
            "* | unpack_json preserve_keys (a, b.c) result_prefix p",
            "* | unpack_json preserve_keys (a, b.c) result_prefix p",
        ),
        ("* | unpack_logfmt preserve_keys (a)", ""),
        ("* | generate_sequence 1e3", "* | generate_sequence 1000"),
        (
            "* | json_array_concat \", \" x y",
            "* | json_array_concat \", \" from x as y",
        ),
        (
            "* | running_stats (a) count(), first(b) offset 2 c",
            "* | running_stats by (a) count(*) as \"count(*)\", first(b) offset 2 as c",
        ),
        (
            "* | count() switch(case (a) as x, default y, if (b) z), sum(c) switch",
            "* | stats count(*) if (a) as x, count(*) if (!(a or b)) as y, count(*) if (b) as z, sum(c) as switch",
        ),
        ("* | count() switch(default x)", "* | stats count(*) as x"),
        (
            "* | uniq a filter 'b c' hits",
            "* | uniq by (a) filter \"b c\" with hits",
        ),
        (
            "* | field_values (a) filter b limit 2",
            "* | field_values a filter b limit 2",
        ),
        ("* | field_names filter b c", "* | field_names filter b as c"),
        ("* | total_stats sum(a) s", "* | total_stats sum(a) as s"),
        (
            "* | set_stream_fields if (a) b, c*",
            "* | set_stream_fields if (a) b, c*",
        ),
        ("* | split , from a as b", ""),
        ("* | split \",\" a b", "* | split \",\" from a as b"),
        ("* | time_add -1h at t", "* | time_add -1h at t"),
        ("* | query_stats", "* | query_stats"),
        (
            "* | stddev(a) s, field_max(b, c) m, json_values(d) sort by (e desc) limit 3 j",
            "* | stats stddev(a) as s, field_max(b, c) as m, json_values(d) sort by (e desc) limit 3 as j",
        ),
    ] {
        match parse_query(given, &CONTEXT) {
            Ok(query) => assert_eq!(query.to_string(), expected, "{given}"),
            Err(error) => assert!(expected.is_empty() || expected.contains(", any"), "{error}"),
        }
    }
}

#[test]
fn words_that_follow_a_value_keep_their_meaning_in_quotes() {
    for pipe in [
        "format \"if\" as x",
        "split \"from\" as \"offset\"",
        "json_array_concat \"as\" from from as as",
        "set_stream_fields \"if\", if",
        "copy as as b, a as as",
        "sort by (desc, a desc)",
        "top by (a) hits as as rank as as",
        "coalesce(a) default as as x",
        "unpack_words from drop_duplicates as from drop_duplicates",
    ] {
        let parsed = parse_pipe(pipe, &CONTEXT).unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(parsed.to_string(), pipe);
    }
}

#[test]
fn quoted_stars_and_odd_literals_survive_printing() {
    for (given, expected) in [
        ("a:in(\"*\")", "a:in(\"*\")"),
        ("a:in(b:range[1, 2) | keep a)", "a:in(b:range[1, 2) | fields a)"),
        ("a:in(b[1], c)", "a:in(\"b[1]\",c)"),
        ("a:=*", "a:=\"\"*"),
        ("a:>\"2024-01-01 00:00:00Z\"", "a:>\"2024-01-01 00:00:00Z\""),
        ("a:>nan", "a:>nan"),
        ("a:!=\"b\"* -c:!~d", "!a:=b* c:~d"),
        ("i(\"\"*)", "i(*)"),
        ("\"_time\":5m", "_time:5m"),
        (
            "_msg:* | unroll if () a | top 10 5",
            "* | unroll if (*) by (a) | top by (5)",
        ),
    ] {
        assert_eq!(canonical(given), expected, "{given}");
        assert_rejected_or_round_trips(given);
    }
}

#[test]
fn subqueries_inherit_options() {
    let query = "options(concurrency=2000) a:in(options(ignore_global_time_filter=1) b | keep c) | union (d)";
    let expected = "options(concurrency=1024) a:in(options(concurrency=1024, ignore_global_time_filter=true) b | fields c) \
                    | union (options(concurrency=1024) d)";
    assert_eq!(canonical(query), expected);
}

#[test]
fn nesting_and_ambiguity_are_bounded() {
    for (open, close) in [
        ("(", ")"),
        ("!", ""),
        ("- ", ""),
        ("a:", ""),
        (":", ""),
        ("\"\":", ""),
        ("a:in(", "| fields x)"),
        ("a:contains_any(b c:in(", ")"),
        ("_stream_id:in(", ")"),
        ("* | union (", ")"),
        ("* | (a) count (x) if (x:in(", "))"),
        ("* | (a) b (x:in(", "))"),
        ("* | math (", ") as x"),
        ("* | math -", " as x"),
        ("* | math abs(", ") as x"),
        ("options(global_filter=(", ")) a"),
        ("* | format if (", ") x"),
        ("{a=", "}"),
        ("'", "'"),
        ("`", ""),
        ("\"\\q", ""),
        ("#", "\n"),
    ] {
        for depth in [10, 100, 5_000] {
            assert_rejected_or_round_trips(&format!("{}a{}", open.repeat(depth), close.repeat(depth)));
            assert_rejected_or_round_trips(&format!("* {}", open.repeat(depth)));
        }
    }
    let ambiguous = "* | (a) count (x) if (x:in(".repeat(60);
    let error = parse_query(&ambiguous, &CONTEXT).expect_err("endless");
    assert!(
        error.reason().contains("ambiguous") || error.reason().contains("deeper"),
        "{error}"
    );
}

#[test]
fn copies_of_global_filters_are_bounded() {
    let nested = |levels: usize| {
        (0..levels).fold("a".to_owned(), |inner, _| {
            format!(
                "options(global_filter=(a:in({inner} | fields a))) {}",
                "b:in(c | fields c) ".repeat(3)
            )
        })
    };
    parse(&nested(2));
    let error = parse_query(&nested(8), &CONTEXT).expect_err("each level has four times as many copies");
    assert!(error.reason().contains("a shorter 'global_filter'"), "{error}");
}

#[test]
fn literal_rows_are_bounded() {
    let accepts = |names: usize, empty_rows: usize| {
        let fields: Vec<String> = (0..names).map(|i| format!("f{i}=1")).collect();
        let query = format!("* | union rows({{{}}}{})", fields.join(","), "{}".repeat(empty_rows));
        parse_query(&query, &CONTEXT).is_ok()
    };
    assert!(accepts(1_000, 999));
    assert!(!accepts(1_001, 0));
    assert!(!accepts(1_000, 1_000));
}

#[test]
fn wide_queries_do_not_hit_the_depth_limit() {
    let words = vec!["a"; 10_000];
    for query in [
        words.join(" "),
        words.join(" or "),
        format!("a:in({})", words.join(",")),
        words.join(" | fields "),
    ] {
        assert_rejected_or_round_trips(&query);
    }
    // This would take minutes if parsing each filter rescanned all the previous ones.
    let joined = "=a*".repeat(100_000);
    assert!(parse_query(&joined, &CONTEXT).is_ok());
}

#[test]
fn a_filter_has_no_pipes() {
    assert!(parse_filter("a | fields b", &CONTEXT).is_err());
    assert_eq!(
        parse_filter("a | filter b", &CONTEXT).map(|filter| filter.to_string()),
        Ok("a b".to_owned())
    );
}

#[test]
fn nested_switches_cannot_grow_exponentially() {
    let nest = |inner: String, _| format!("* | count() switch(case (a:in({inner} | fields x)) x, default y)");
    assert!(parse_query(&(0..3).fold("*".to_owned(), nest), &CONTEXT).is_ok());
    let error = parse_query(&(0..16).fold("*".to_owned(), nest), &CONTEXT).expect_err("too many copies");
    assert!(error.to_string().contains("which have copies of them"), "{error}");
}
