//! Generates the reference page of a language from its example file, with one table for each sequence of entries.

use super::examples::{ExampleFileItem, QueryExample, ReferenceEntry, entries, read_repo_file};

pub fn render(language: &str, paragraphs: &[ExampleFileItem]) -> String {
    let mut page = format!("<!-- Written from tests/languages/{language}.txt, as the README beside it says. -->\n");
    let are_entries = |a: &ExampleFileItem, b: &ExampleFileItem| {
        matches!((a, b), (ExampleFileItem::Entry(_), ExampleFileItem::Entry(_)))
    };
    for run in paragraphs.chunk_by(are_entries) {
        page += &match run {
            [ExampleFileItem::Text(text)] if text == "SPANS" => read_repo_file("tests/languages/spans.md"),
            [ExampleFileItem::Text(text)] => format!("{text}\n"),
            _ => table(&entries(run).collect::<Vec<_>>()),
        };
    }
    page
}

fn table(entries: &[&ReferenceEntry]) -> String {
    let mut examples = entries.iter().flat_map(|entry| &entry.examples);
    let has_input = examples.any(|example| !example.input.is_empty());
    let mut table = String::from(if has_input {
        "| What | Input | Query | Answer |\n|---|---|---|---|\n"
    } else {
        "| What | Query | Answer |\n|---|---|---|\n"
    });
    let mut last_input: &[String] = &[];
    for entry in entries {
        let mut description = format!("{}: {}", format_code(&entry.names, " "), entry.meaning);
        for example in &entry.examples {
            let mut cells = vec![std::mem::take(&mut description)];
            cells.extend(has_input.then(|| {
                if example.input == last_input {
                    "the same".to_owned()
                } else {
                    format_code(&example.input, "<br>")
                }
            }));
            cells.extend([format!("`{}`", example.query), format_result(example)]);
            let cells: Vec<String> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
            table += &format!("| {} |\n", cells.join(" | "));
            last_input = &example.input;
        }
    }
    table
}

fn format_result(example: &QueryExample) -> String {
    if let Some(error) = &example.error {
        return format!("an error: `… {error}`");
    }
    let line = |(number, line): (usize, &String)| match line.as_str() {
        "nothing" | "…" => line.clone(),
        _ if example.is_ordered => format!("{number}. `{line}`"),
        _ => format!("`{line}`"),
    };
    (1..)
        .zip(&example.expected_lines)
        .map(line)
        .collect::<Vec<_>>()
        .join("<br>")
}

fn format_code(texts: &[String], separator: &str) -> String {
    let texts: Vec<String> = texts.iter().map(|text| format!("`{text}`")).collect();
    texts.join(separator)
}
