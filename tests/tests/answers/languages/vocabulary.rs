//! Each word of a language has an example. The words are read from the tables of the parsers, so that a new one is missed at once.

use super::LANGUAGES;
use super::examples::{entries, read, text_of};
use regex::Regex;
use vtselect::logsql::{ParseContext, parse_query};

/// Language, the section of its examples (any, if empty), a file in `vtselect/src`, and what finds the words there.
#[rustfmt::skip]
const TABLES: [(&str, &str, &str, &str); 13] = [
    ("logsql", "Filters", "logsql/parse/filters/mod.rs", r#"(?:reserved|contextual)\("(\w+)""#),
    ("logsql", "Pipes", "logsql/parse/pipes/mod.rs", r#"(?m)^    \w+\(\w+\) +"(\w+)""#),
    ("logsql", "Functions of stats", "logsql/parse/stats/mod.rs", r#"(?m)^    \w+\(\w+\) +"(\w+)""#),
    ("logsql", "Functions of running", "logsql/parse/pipes/running_stats.rs", r#"eat\("(\w+)"\) \{\n.*RunningFunc"#),
    ("logsql", "Math", "logsql/parse/pipes/math.rs", r#"(?m)^    \w+ "(\S+)" \d"#),
    ("logsql", "Forms", "logsql/exec/pipes/format.rs", r#""(\w+)" =>"#),
    ("traceql", "Attributes", "tempo/traceql/attribute.rs", r#"\("(\S+)", Intrinsic::"#),
    ("traceql", "", "tempo/traceql/lexer.rs", r#""([-+*/%^&|!<>=~]+)","#),
    ("traceql", "", "tempo/traceql/parse/pipeline.rs", r#"take_call\("(\w+)"\)"#),
    ("traceql", "Functions", "tempo/traceql/parse/metrics.rs", r#"(?m)(?:take_call|^ +)\("(\w+)""#),
    ("promql", "Functions", "prometheus/lower/functions.rs", r#""(\w+)"(?: =>| \||, \[)"#),
    ("promql", "Aggregations", "prometheus/lower/mod.rs", r"T_(\w+) => Aggregator"),
    ("promql", "Operators", "prometheus/lower/mod.rs", r"T_(\w+) => (?:Operator|compare)"),
];

/// How the operators are written that PromQL's parser has names for.
const SIGNS: &str =
    "add + sub - mul * div / mod % pow ^ eqlc == neq != lss < lte <= gtr > gte >= land and lor or lunless unless";

fn found_in(file: &str, pattern: &str) -> Vec<String> {
    let (text, pattern) = (text_of(&format!("vtselect/src/{file}")), Regex::new(pattern).unwrap());
    let words: Vec<String> = pattern.captures_iter(&text).map(|found| found[1].to_owned()).collect();
    assert!(words.len() > 3, "{file} has no table that {pattern} finds any more");
    words
}

fn as_written(word: String) -> String {
    if word.contains(char::is_lowercase) {
        return word;
    }
    let (word, signs) = (word.to_lowercase(), SIGNS.split(' ').collect::<Vec<_>>());
    let sign = signs.chunks(2).find(|pair| pair[0] == word);
    sign.map_or(word.clone(), |pair| pair[1].to_owned())
}

#[test]
fn each_word_of_the_parsers_has_an_entry() {
    let mut missing = Vec::new();
    for (language, section, file, pattern) in TABLES {
        let paragraphs = read(language);
        let of_section = entries(&paragraphs).filter(|entry| entry.section.starts_with(section));
        let names: Vec<&String> = of_section.flat_map(|entry| &entry.names).collect();
        let words = found_in(file, pattern).into_iter().map(as_written);
        let without = words.filter(|word| !names.contains(&word));
        missing.extend(without.map(|word| format!("{language}.txt has no `@ {word}` below `## {section}…`")));
    }
    assert!(missing.is_empty(), "{}", missing.join("\n"));
}

#[test]
fn each_entry_asks_what_it_names() {
    for language in LANGUAGES {
        for entry in entries(&read(language)) {
            for name in &entry.names {
                let is_asked = entry.examples.iter().any(|example| example.query.contains(name));
                assert!(is_asked, "{language}.txt: no query of `@ {name}` has it");
            }
        }
    }
}

/// Many filters are signs, and stand in no table.
#[test]
fn each_kind_of_logsql_filter_is_asked() {
    let paragraphs = read("logsql");
    let examples = entries(&paragraphs).flat_map(|entry| &entry.examples);
    let queries = examples.filter_map(|example| parse_query(&example.query, &ParseContext::at(0)).ok());
    let trees: String = queries.map(|query| format!(" {:?}", query.filter)).collect();
    for kind in found_in("logsql/ast/filter.rs", r"(?m)^    ([A-Z]\w+)\(.*\),$") {
        let is_asked = Regex::new(&format!(r"\b{kind}\(")).unwrap().is_match(&trees);
        assert!(is_asked, "logsql.txt has no filter of the kind {kind}");
    }
}
