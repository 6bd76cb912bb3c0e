//! Checks that every keyword of each language has an example. The keywords are extracted from the parsers' tables, so a
//! new keyword without an example fails at once.

use super::LANGUAGES;
use super::examples::{entries, read, read_repo_file};
use regex::Regex;
use vtselect_logsql::{ParseContext, parse_query};

/// The language, the section with its examples (any section if empty), a file in `vtselect`, and a regex that
/// extracts the keywords from that file.
#[rustfmt::skip]
const KEYWORD_TABLES: [(&str, &str, &str, &str); 13] = [
    ("logsql", "Filters", "logsql/src/parse/filters/mod.rs", r#"(?:reserved|contextual)\("(\w+)""#),
    ("logsql", "Pipes", "logsql/src/parse/pipes/mod.rs", r#"(?m)^    \w+\(\w+\) +"(\w+)""#),
    ("logsql", "Functions of stats", "logsql/src/parse/stats/mod.rs", r#"(?m)^    \w+\(\w+\) +"(\w+)""#),
    ("logsql", "Functions of running", "logsql/src/parse/pipes/running_stats.rs", r#"eat\("(\w+)"\) \{\n.*RunningFunc"#),
    ("logsql", "Math", "logsql/src/parse/pipes/math.rs", r#"(?m)^    \w+ "(\S+)" \d"#),
    ("logsql", "Forms", "logsql/src/exec/pipes/format.rs", r#""(\w+)" =>"#),
    ("traceql", "Attributes", "traceql/src/attribute.rs", r#"\("(\S+)", IntrinsicField::"#),
    ("traceql", "", "traceql/src/lexer.rs", r#""([-+*/%^&|!<>=~]+)","#),
    ("traceql", "", "traceql/src/parse/pipeline.rs", r#"eat_call\("(\w+)"\)"#),
    ("traceql", "Functions", "traceql/src/parse/metrics.rs", r#"(?m)(?:eat_call|^ +)\("(\w+)""#),
    ("promql", "Functions", "src/prometheus/lower/functions.rs", r#""(\w+)"(?: =>| \||, \[)"#),
    ("promql", "Aggregations", "src/prometheus/lower/mod.rs", r"T_(\w+) => Aggregator"),
    ("promql", "Operators", "src/prometheus/lower/mod.rs", r"T_(\w+) => (?:Operator|compare)"),
];

/// Pairs of a PromQL parser token name and the operator's spelling.
const OPERATOR_SPELLINGS: &str =
    "add + sub - mul * div / mod % pow ^ eqlc == neq != lss < lte <= gtr > gte >= land and lor or lunless unless";

fn extract_keywords(file: &str, pattern: &str) -> Vec<String> {
    let text = read_repo_file(&format!("vtselect/{file}"));
    let pattern = Regex::new(pattern).unwrap();
    let words: Vec<String> = pattern.captures_iter(&text).map(|found| found[1].to_owned()).collect();
    assert!(words.len() > 3, "{file} has no table that matches {pattern}");
    words
}

fn token_spelling(word: String) -> String {
    if word.contains(char::is_lowercase) {
        return word;
    }
    let word = word.to_lowercase();
    let signs = OPERATOR_SPELLINGS.split(' ').collect::<Vec<_>>();
    let sign = signs.chunks(2).find(|pair| pair[0] == word);
    sign.map_or(word.clone(), |pair| pair[1].to_owned())
}

#[test]
fn every_parser_keyword_has_an_entry() {
    let mut missing = Vec::new();
    for (language, section, file, pattern) in KEYWORD_TABLES {
        let paragraphs = read(language);
        let section_entries = entries(&paragraphs).filter(|entry| entry.section.starts_with(section));
        let names: Vec<&String> = section_entries.flat_map(|entry| &entry.names).collect();
        let words = extract_keywords(file, pattern).into_iter().map(token_spelling);
        let undocumented = words.filter(|word| !names.contains(&word));
        missing.extend(undocumented.map(|word| format!("{language}.txt has no `@ {word}` below `## {section}…`")));
    }
    assert!(missing.is_empty(), "{}", missing.join("\n"));
}

#[test]
fn every_entry_has_a_query_that_uses_its_keywords() {
    for language in LANGUAGES {
        for entry in entries(&read(language)) {
            for name in &entry.names {
                let is_used = entry.examples.iter().any(|example| example.query.contains(name));
                assert!(is_used, "{language}.txt: no query of `@ {name}` has it");
            }
        }
    }
}

/// Many filters are written as symbols and are not in any keyword table.
#[test]
fn every_kind_of_logsql_filter_has_an_example() {
    let paragraphs = read("logsql");
    let examples = entries(&paragraphs).flat_map(|entry| &entry.examples);
    let queries = examples.filter_map(|example| parse_query(&example.query, &ParseContext::at(0)).ok());
    let trees: String = queries.map(|query| format!(" {:?}", query.filter)).collect();
    for kind in extract_keywords("logsql/src/ast/filter.rs", r"(?m)^    ([A-Z]\w+)\(.*\),$") {
        let is_used = Regex::new(&format!(r"\b{kind}\(")).unwrap().is_match(&trees);
        assert!(is_used, "logsql.txt has no filter of the kind {kind}");
    }
}
