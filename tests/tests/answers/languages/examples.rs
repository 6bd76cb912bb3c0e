//! Parses example files, whose format is described in `tests/languages/README.md`.

use std::path::{Path, PathBuf};

/// Placeholder for omitted result lines.
const ELLIPSIS: &str = "…";

/// A part of an example file, and of the reference page generated from it.
pub enum ExampleFileItem {
    Text(String),
    Entry(ReferenceEntry),
}

/// One or more keywords of a language, with their examples.
pub struct ReferenceEntry {
    /// The `##` heading above the entry.
    pub section: String,
    pub names: Vec<String>,
    pub meaning: String,
    pub examples: Vec<QueryExample>,
}

/// A query and its expected result.
#[derive(Default)]
pub struct QueryExample {
    pub line: usize,
    /// The input rows. Empty if the query runs on the example spans.
    pub input: Vec<String>,
    pub query: String,
    pub expected_lines: Vec<String>,
    pub is_ordered: bool,
    /// A substring of the expected error, if the query must fail.
    pub error: Option<String>,
}

impl QueryExample {
    /// True if `actual` is the expected result. The order of words within a line is ignored.
    pub fn matches(&self, actual: &Result<Vec<String>, String>) -> bool {
        let actual = match (actual, &self.error) {
            (Ok(actual), None) => actual,
            (Err(error), Some(expected)) => return error.contains(expected),
            _ => return false,
        };
        let sorted = |line: &String| {
            let mut words = words(line);
            words.sort();
            words
        };
        let expected = self
            .expected_lines
            .iter()
            .filter(|line| *line != "nothing" && *line != ELLIPSIS);
        let mut expected: Vec<_> = expected.map(sorted).collect();
        let mut actual: Vec<_> = actual.iter().map(sorted).collect();
        if self.expected_lines.iter().any(|line| line == ELLIPSIS) {
            actual.retain(|line| expected.contains(line));
        }
        if !self.is_ordered {
            expected.sort();
            actual.sort();
        }
        expected == actual
    }
}

/// Splits a line into words. Single quotes group words and are removed.
pub fn words(line: &str) -> Vec<String> {
    let mut words = vec![String::new()];
    let mut is_quoted = false;
    for c in line.chars() {
        match (c, words.last_mut()) {
            ('\'', _) => is_quoted = !is_quoted,
            (c, Some(word)) if c != ' ' || is_quoted => word.push(c),
            _ => words.push(String::new()),
        }
    }
    words.retain(|word| !word.is_empty());
    words
}

/// Parses the names and values of a line such as `a=1 b='x y'`.
pub fn pairs(line: &str) -> Vec<(String, String)> {
    let pair = |word: String| {
        let (name, value) = word.split_once('=').unwrap_or_else(|| panic!("no `=` in {word}"));
        (name.to_owned(), value.replace('␛', "\x1b"))
    };
    words(line).into_iter().map(pair).collect()
}

/// Returns the path of a file in the repository.
pub fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(name)
}

pub fn read_repo_file(name: &str) -> String {
    std::fs::read_to_string(path(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

pub fn read(language: &str) -> Vec<ExampleFileItem> {
    let mut reader = ExampleFileParser::default();
    for (line, text) in (1..).zip(read_repo_file(&format!("tests/languages/{language}.txt")).lines()) {
        let is_valid = reader.parse_line(line, text).is_some();
        assert!(is_valid, "{language}.txt:{line}: unexpected line: {text}");
    }
    for example in entries(&reader.paragraphs).flat_map(|entry| &entry.examples) {
        let has_result_or_error = example.expected_lines.is_empty() == example.error.is_some();
        assert!(
            has_result_or_error,
            "{language}.txt:{}: needs `out` or `fails`",
            example.line
        );
    }
    reader.paragraphs
}

pub fn entries(paragraphs: &[ExampleFileItem]) -> impl Iterator<Item = &ReferenceEntry> {
    paragraphs.iter().filter_map(|paragraph| match paragraph {
        ExampleFileItem::Entry(entry) => Some(entry),
        ExampleFileItem::Text(_) => None,
    })
}

#[derive(Default)]
struct ExampleFileParser {
    paragraphs: Vec<ExampleFileItem>,
    section: String,
    input: Vec<String>,
    /// True once a query has used the input. The next `in` line then starts a new input.
    is_input_used: bool,
}

impl ExampleFileParser {
    fn parse_line(&mut self, line: usize, text: &str) -> Option<()> {
        if let Some(step) = text.strip_prefix("  ") {
            let (word, rest) = step.split_once(' ')?;
            return self.parse_directive(line, word, rest.to_owned());
        }
        if let Some(entry) = text.strip_prefix("@ ") {
            let (names, meaning) = entry.split_once(" -- ")?;
            self.paragraphs.push(ExampleFileItem::Entry(ReferenceEntry {
                section: self.section.clone(),
                names: words(names),
                meaning: meaning.to_owned(),
                examples: Vec::new(),
            }));
            return Some(());
        }
        if text.starts_with('#') {
            self.input.clear();
        }
        if let Some(section) = text.strip_prefix("## ") {
            section.clone_into(&mut self.section);
        }
        self.paragraphs.push(ExampleFileItem::Text(text.to_owned()));
        Some(())
    }

    fn parse_directive(&mut self, line: usize, word: &str, rest: String) -> Option<()> {
        let ExampleFileItem::Entry(ReferenceEntry { examples, .. }) = self.paragraphs.last_mut()? else {
            return None;
        };
        match word {
            "in" if std::mem::take(&mut self.is_input_used) => self.input = vec![rest],
            "in" => self.input.push(rest),
            "ask" => {
                self.is_input_used = true;
                examples.push(QueryExample {
                    line,
                    input: self.input.clone(),
                    query: rest,
                    ..QueryExample::default()
                });
            }
            "out" | "then" => {
                let example = examples.last_mut()?;
                example.expected_lines.push(rest);
                example.is_ordered |= word == "then";
            }
            "fails" => examples.last_mut()?.error = Some(rest),
            _ => return None,
        }
        Some(())
    }
}

#[test]
fn example_matches_only_its_expected_result() {
    let lines = |lines: &[&str]| lines.iter().map(|line| (*line).to_owned()).collect::<Vec<_>>();
    let is_match = |expected: &[&str], is_ordered, actual: &[&str]| {
        let example = QueryExample {
            expected_lines: lines(expected),
            is_ordered,
            ..QueryExample::default()
        };
        assert!(!example.matches(&Err("refused".to_owned())));
        example.matches(&Ok(lines(actual)))
    };
    assert!(is_match(&["a=1 b='x y'", "a=2"], false, &["a=2", "b='x y' a='1'"]));
    assert!(!is_match(&["a=1", "a=2"], true, &["a=2", "a=1"]));
    assert!(!is_match(&["a=1"], false, &["a=1", "a=1"]));
    assert!(!is_match(&["nothing"], false, &["a=1"]));
    assert!(is_match(&["a=1", ELLIPSIS], false, &["a=2", "a=1"]));
    assert!(!is_match(&["a=1", ELLIPSIS], false, &["a=2"]));
}
