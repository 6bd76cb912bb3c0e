//! Tests of parsing, canonical formatting and error messages.

mod fuzz_corpus;

use super::*;

fn canonical(query: &str) -> String {
    parse(query).map_or_else(|error| panic!("{query}: {error}"), |query| query.to_string())
}

#[test]
fn operator_precedence_matches_tempo() {
    for (query, expected) in [
        ("{}", "{ true }"),
        ("{ .a + .b * .c = -.d }", "{ (.a + (.b * .c)) = (-.d) }"),
        ("{ .a ^ .b ^ 2 > 1 }", "{ (.a ^ (.b ^ 2)) > 1 }"),
        ("{ .a && .b || .c }", "{ (.a && .b) || .c }"),
        ("{ .a && .b && .c }", "{ (.a && .b) && .c }"),
        ("{ !.a = .b && -2 < duration }", "{ ((!.a) = .b) && (-2 < duration) }"),
        (
            "{ true } && { false } >> { .a } || {}",
            "(({ true }) && (({ false }) >> ({ .a }))) || ({ true })",
        ),
        (
            "({ .a } | { .b }) !~ ({ .c } | count() > 1)",
            "({ .a }|{ .b }) !~ ({ .c }|(count()) > 1)",
        ),
        (
            "{} | by(name) | avg(duration) > 2 * min(duration) | select(.a, resource.b)",
            "{ true }|by(name)|(avg(duration)) > (2 * (min(duration)))|select(.a,resource.b)",
        ),
        (
            "({status=error} | rate()) / ({} | rate() by (name)) * 100 | topk(5) > 10s with(sample=0.5)",
            "(({ status = error } | rate()) / ({ true } | rate()by(name))) * 100 | topk(5) > 10 with(sample=0.5)",
        ),
    ] {
        assert_eq!(canonical(query), expected);
        assert_eq!(canonical(expected), expected, "the canonical text of {query}");
    }
}

#[test]
fn attribute_names_and_literals_are_parsed() {
    for (text, expected) in [
        (".http-status", ".http-status"),
        ("span.\"foo bar\".b", "span.\"foo bar.b\""),
        ("parent.duration", "parent.duration"),
        ("parent.resource.name", "parent.resource.name"),
        ("span:childCount", "span:childCount"),
    ] {
        assert_eq!(parse_attribute(text).unwrap().to_string(), expected);
    }
    for (text, expected) in [
        ("1.5m", "1m30s"),
        ("1d2h", "26h0m0s"),
        (".3", "0.3"),
        ("1e3", "1000"),
        ("minInt", "minInt"),
        ("`a\"`", "`a\"`"),
        ("\"a\\tb\"", "`a\tb`"),
        ("“a b”", "`a b`"),
        ("„a b“", "`a b`"),
        ("«a b»", "`a b`"),
    ] {
        let query = format!("{{ .a = {text} }} // as it is");
        assert_eq!(canonical(&query), format!("{{ .a = {expected} }}"));
    }
}

#[test]
fn errors_report_the_position_and_what_was_expected() {
    for (query, expected) in [
        (
            "{ .a < }",
            "line 1, column 8: expected an attribute, a value or a condition, got `}`",
        ),
        (
            "{ .a = 1\n && \"b\" = 2 }",
            "line 2, column 9: `b` is a string, and `2` is a number",
        ),
        ("{ .a == 1 }", "column 6: use a single `=` to compare values"),
        (
            "{ service.name = `a` }",
            "column 3: expected an attribute with its scope, such as resource.service.name",
        ),
        ("{ .a = 'b' }", "column 8: strings must be in double quotes"),
        ("{ status }", "column 3: expected a condition, but `status` is a status"),
        ("{ \"a\" }", "column 3: expected a condition, but `a` is a string"),
        (
            "{} | by(\"a\")",
            "expected a span field or attribute, but `a` is a constant",
        ),
        ("{} | count()", "expected a comparison such as `{ true }|count() > 1`"),
        (
            "{} | rate() | count() > 1",
            "column 15: expected topk(5) or bottomk(5), got `count`",
        ),
        (
            "{} | rate() by (name) * 100",
            "column 23: `*` needs the query before it in parentheses",
        ),
        ("{} | count() == 1", "column 14: use a single `=` to compare values"),
        (
            "{} | count() with(most_recent=true)",
            "column 14: expected a comparison such as `> 1` after a number, got `with`",
        ),
        (
            "{} with(most_recent=true) | select(name)",
            "column 27: expected the end of the query after with(...), got `|`",
        ),
        (
            "{} | compare({ status = error }) by (name)",
            "column 34: expected `|`, an operator or the end of the query, got `by`",
        ),
        ("{ .a =~ \"(\" }", "column 6: invalid regular expression"),
        ("{ name = nil }", "`name` is never nil"),
        (
            "{ status = \"Error\" }",
            "column 10: expected error without quotes: it is a status",
        ),
        (
            "{ \"server\" = kind }",
            "expected server without quotes: it is a span kind",
        ),
        ("{ } && count() > 3", "column 5: `&&` combines spansets"),
        ("{ } | count() > 1 || count() < 9", "`||` combines spansets"),
        (
            "{ trace:name = `a` }",
            "column 3: unknown field `trace:name`: expected one such as trace:duration, trace:id",
        ),
        (
            "{ :duration > 1s }",
            "unknown field `:duration`: expected one such as duration, span:id",
        ),
        (
            "{ parent = nil }",
            "unknown field `parent`: expected one such as parent.name",
        ),
        ("coalesce()", "column 1: coalesce() merges groups"),
        (
            "{ resource.service.name = shop }",
            "got `shop`; put strings in quotes: \"shop\"",
        ),
        ("{ status = failed }", "got `failed`; write unset, ok or error"),
        ("{ kind != http }", "got `http`; write server, client"),
        ("{ duration > 500 ms }", "got `ms`; write 500ms"),
        ("{ duration > 1.5 s }", "got `s`; write 1.5s"),
        ("{ status = error AND name = \"a\" }", "got `AND`; write &&"),
        ("{ name like \"GET%\" }", "got `like`; write =~"),
        ("{ name in (\"a\", \"b\") }", "got `in`; write =~ \"a|b\""),
    ] {
        let error = parse(query).unwrap_err().to_string();
        assert!(error.contains(expected), "{query}: {error}");
    }
}

#[test]
fn long_and_deep_queries_do_not_overflow_the_stack() {
    let many = vec![".a = 1"; 5_000].join(" || ");
    assert!(parse(&format!("{{ {many} }}")).is_ok());
    for operator in [" || ", " && "] {
        assert!(parse(&vec!["{ .a = 1 }"; 5_000].join(operator)).is_ok());
    }
    for deep in [
        format!("{{ {}.a{} }}", "(".repeat(50_000), ")".repeat(50_000)),
        format!("{{ {}.a }}", "!".repeat(50_000)),
        format!("{{ 1{} = 1 }}", " + 1".repeat(20_000)),
        vec!["{}"; 20_000].join(" > "),
        format!("{}{{}}", "(".repeat(50_000)),
    ] {
        let error = parse(&deep).unwrap_err().to_string();
        assert!(error.contains("nested too deeply"), "{error}");
    }
}

#[test]
fn unfinished_conditions_match_all_spans() {
    for (query, expected) in [
        ("{ .a = 1 && .b = }", "{ (.a = 1) && true }"),
        ("{ .a = 1 && .b", "{ (.a = 1) && .b }"),
        ("{ (.a = && .b = 1", "{ true && (.b = 1) }"),
        ("{", "{ true }"),
    ] {
        assert_eq!(parse_unfinished(query).unwrap().to_string(), expected);
    }
    assert!(parse_unfinished("{ .a = \"b").is_err());
}
