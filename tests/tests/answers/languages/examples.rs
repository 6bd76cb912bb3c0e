//! A file of examples, as `tests/languages/README.md` describes it.

use std::path::{Path, PathBuf};

/// Stands for further lines of an answer.
const MORE: &str = "…";

/// A part of a file, and of the page that is written from it.
pub enum Paragraph {
    Text(String),
    Entry(Entry),
}

/// Some words of a language, and their examples.
pub struct Entry {
    /// The `##` heading that it stands below
    pub section: String,
    pub names: Vec<String>,
    pub meaning: String,
    pub examples: Vec<Example>,
}

#[derive(Default)]
pub struct Example {
    pub line: usize,
    /// Rows; none where the spans are asked
    pub input: Vec<String>,
    pub query: String,
    pub answer: Vec<String>,
    pub is_ordered: bool,
    /// A part of the error, in place of an answer
    pub error: Option<String>,
}

impl Example {
    /// Whether this is what came. The order of words within a line does not matter.
    pub fn is_met_by(&self, came: &Result<Vec<String>, String>) -> bool {
        let came = match (came, &self.error) {
            (Ok(came), None) => came,
            (Err(error), Some(wanted)) => return error.contains(wanted),
            _ => return false,
        };
        let sorted = |line: &String| {
            let mut words = words(line);
            words.sort();
            words
        };
        let wanted = self.answer.iter().filter(|line| *line != "nothing" && *line != MORE);
        let mut wanted: Vec<_> = wanted.map(sorted).collect();
        let mut came: Vec<_> = came.iter().map(sorted).collect();
        if self.answer.iter().any(|line| line == MORE) {
            came.retain(|line| wanted.contains(line));
        }
        if !self.is_ordered {
            wanted.sort();
            came.sort();
        }
        wanted == came
    }
}

/// The words of a line, without the single quotes that keep some together.
pub fn words(line: &str) -> Vec<String> {
    let (mut words, mut is_quoted) = (vec![String::new()], false);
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

/// The names and values of `a=1 b='x y'`.
pub fn pairs(line: &str) -> Vec<(String, String)> {
    let pair = |word: String| {
        let (name, value) = word.split_once('=').unwrap_or_else(|| panic!("no `=` in {word}"));
        (name.to_owned(), value.replace('␛', "\x1b"))
    };
    words(line).into_iter().map(pair).collect()
}

/// A file of the repository.
pub fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(name)
}

pub fn text_of(name: &str) -> String {
    std::fs::read_to_string(path(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

pub fn read(language: &str) -> Vec<Paragraph> {
    let mut reader = Reader::default();
    for (line, text) in (1..).zip(text_of(&format!("tests/languages/{language}.txt")).lines()) {
        let is_read = reader.take(line, text).is_some();
        assert!(is_read, "{language}.txt:{line}: this cannot stand here: {text}");
    }
    for example in entries(&reader.paragraphs).flat_map(|entry| &entry.examples) {
        let has_one = example.answer.is_empty() == example.error.is_some();
        assert!(has_one, "{language}.txt:{}: needs `out` or `fails`", example.line);
    }
    reader.paragraphs
}

pub fn entries(paragraphs: &[Paragraph]) -> impl Iterator<Item = &Entry> {
    paragraphs.iter().filter_map(|paragraph| match paragraph {
        Paragraph::Entry(entry) => Some(entry),
        Paragraph::Text(_) => None,
    })
}

#[derive(Default)]
struct Reader {
    paragraphs: Vec<Paragraph>,
    section: String,
    input: Vec<String>,
    /// A query has had the input: the next row begins another one
    is_input_used: bool,
}

impl Reader {
    fn take(&mut self, line: usize, text: &str) -> Option<()> {
        if let Some(step) = text.strip_prefix("  ") {
            let (word, rest) = step.split_once(' ')?;
            return self.step(line, word, rest.to_owned());
        }
        if let Some(entry) = text.strip_prefix("@ ") {
            let (names, meaning) = entry.split_once(" -- ")?;
            self.paragraphs.push(Paragraph::Entry(Entry {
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
        self.paragraphs.push(Paragraph::Text(text.to_owned()));
        Some(())
    }

    fn step(&mut self, line: usize, word: &str, rest: String) -> Option<()> {
        let Paragraph::Entry(Entry { examples, .. }) = self.paragraphs.last_mut()? else {
            return None;
        };
        match word {
            "in" if std::mem::take(&mut self.is_input_used) => self.input = vec![rest],
            "in" => self.input.push(rest),
            "ask" => {
                self.is_input_used = true;
                examples.push(Example {
                    line,
                    input: self.input.clone(),
                    query: rest,
                    ..Example::default()
                });
            }
            "out" | "then" => {
                let example = examples.last_mut()?;
                example.answer.push(rest);
                example.is_ordered |= word == "then";
            }
            "fails" => examples.last_mut()?.error = Some(rest),
            _ => return None,
        }
        Some(())
    }
}

#[test]
fn an_example_is_met_by_its_answer_only() {
    let lines = |lines: &[&str]| lines.iter().map(|line| (*line).to_owned()).collect::<Vec<_>>();
    let is_met = |answer: &[&str], is_ordered, came: &[&str]| {
        let example = Example {
            answer: lines(answer),
            is_ordered,
            ..Example::default()
        };
        assert!(!example.is_met_by(&Err("refused".to_owned())));
        example.is_met_by(&Ok(lines(came)))
    };
    assert!(is_met(&["a=1 b='x y'", "a=2"], false, &["a=2", "b='x y' a='1'"]));
    assert!(!is_met(&["a=1", "a=2"], true, &["a=2", "a=1"]));
    assert!(!is_met(&["a=1"], false, &["a=1", "a=1"]));
    assert!(!is_met(&["nothing"], false, &["a=1"]));
    assert!(is_met(&["a=1", MORE], false, &["a=2", "a=1"]));
    assert!(!is_met(&["a=1", MORE], false, &["a=2"]));
}
