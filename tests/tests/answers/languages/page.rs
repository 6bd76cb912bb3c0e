//! The reference page of a language: its file of examples, with a table for each run of entries.

use super::examples::{Entry, Example, Paragraph, entries, text_of};

pub fn written(language: &str, paragraphs: &[Paragraph]) -> String {
    let mut page = format!("<!-- Written from tests/languages/{language}.txt, as the README beside it says. -->\n");
    let are_entries = |a: &Paragraph, b: &Paragraph| matches!((a, b), (Paragraph::Entry(_), Paragraph::Entry(_)));
    for run in paragraphs.chunk_by(are_entries) {
        page += &match run {
            [Paragraph::Text(text)] if text == "SPANS" => text_of("tests/languages/spans.md"),
            [Paragraph::Text(text)] => format!("{text}\n"),
            _ => table(&entries(run).collect::<Vec<_>>()),
        };
    }
    page
}

fn table(entries: &[&Entry]) -> String {
    let mut examples = entries.iter().flat_map(|entry| &entry.examples);
    let has_input = examples.any(|example| !example.input.is_empty());
    let mut table = String::from(match has_input {
        true => "| What | Input | Query | Answer |\n|---|---|---|---|\n",
        false => "| What | Query | Answer |\n|---|---|---|\n",
    });
    let mut last_input: &[String] = &[];
    for entry in entries {
        let mut what = format!("{}: {}", code(&entry.names, " "), entry.meaning);
        for example in &entry.examples {
            let mut cells = vec![std::mem::take(&mut what)];
            cells.extend(has_input.then(|| match example.input == last_input {
                true => "the same".to_owned(),
                false => code(&example.input, "<br>"),
            }));
            cells.extend([format!("`{}`", example.query), answer(example)]);
            let cells: Vec<String> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
            table += &format!("| {} |\n", cells.join(" | "));
            last_input = &example.input;
        }
    }
    table
}

fn answer(example: &Example) -> String {
    if let Some(error) = &example.error {
        return format!("an error: `… {error}`");
    }
    let line = |(number, line): (usize, &String)| match line.as_str() {
        "nothing" | "…" => line.clone(),
        _ if example.is_ordered => format!("{number}. `{line}`"),
        _ => format!("`{line}`"),
    };
    (1..).zip(&example.answer).map(line).collect::<Vec<_>>().join("<br>")
}

fn code(texts: &[String], between: &str) -> String {
    let texts: Vec<String> = texts.iter().map(|text| format!("`{text}`")).collect();
    texts.join(between)
}
