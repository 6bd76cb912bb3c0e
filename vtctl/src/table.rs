//! Turns an answer into text for people: fields become lines, lists of records become tables, in an order that does not
//! depend on what is in them. Pure.

use super::answer::Answer;
use super::words::{rank, shown};
use common::query::natural_order::compare_natural;
use std::fmt::Write;

/// Consecutive records that differ in this field only become one row with a range.
const NUMBERED: &str = "slot";

/// Lists of sentences: each has a line of its own.
const SENTENCES: [&str; 2] = ["reasons", "warnings"];

/// Records of nodes are listed by this field.
const ADDRESS: &str = "addr";

/// What is shown where a record lacks a field.
const NOTHING: &str = "-";

/// Renders a whole answer, each line ended.
pub(crate) fn render(answer: &Answer) -> String {
    let mut out = String::new();
    match answer {
        Answer::Fields(fields) => render_fields(&mut out, fields),
        Answer::List(records) => render_table(&mut out, records, ""),
        Answer::Text(text) => line(&mut out, text),
    }
    out
}

/// First the plain fields, then each list of records under its name.
fn render_fields(out: &mut String, fields: &[(String, Answer)]) {
    let (tables, plain): (Vec<_>, Vec<_>) = fields.iter().partition(|(_, value)| is_table(value));
    let mut flat = Vec::new();
    for (name, value) in by_address(&plain) {
        flatten(name, value, &mut flat);
    }
    flat.sort_by_key(|(name, _)| {
        let mut parts = name.split('.').map(rank);
        (parts.next(), parts.next_back())
    });
    let rows = flat.into_iter().flat_map(|(name, text)| {
        let text = shown(&name, &text);
        let names = std::iter::once(name).chain(std::iter::repeat(" ".to_owned()));
        let lines: Vec<String> = text.split('\n').map(str::to_owned).collect();
        names.zip(lines).map(|(name, line)| vec![name, line])
    });
    render_rows(out, &rows.collect::<Vec<_>>(), "");
    for (name, table) in tables {
        if !out.is_empty() {
            out.push('\n');
        }
        line(out, name);
        if let Answer::List(records) = table {
            render_table(out, records, "  ");
        }
    }
}

/// The fields as people read them: nodes by their addresses, where the answer has these beside the ids (`leader_addr` beside
/// `leader`, and `out_of_sync_addrs` beside `out_of_sync`).
fn by_address<'f>(fields: &[&'f (String, Answer)]) -> Vec<(&'f str, &'f Answer)> {
    let value_of = |name: String| fields.iter().find(|field| field.0 == name).map(|field| &field.1);
    let addresses = |name: &str| value_of(format!("{name}_addr")).or_else(|| value_of(format!("{name}_addrs")));
    let id_of = |name: &str| {
        name.strip_suffix("_addr")
            .or(name.strip_suffix("_addrs"))
            .map(str::to_owned)
    };
    let is_beside = |name: &str| id_of(name).is_some_and(|id| value_of(id).is_some());
    let shown = fields.iter().filter(|field| !is_beside(&field.0));
    shown
        .map(|field| (field.0.as_str(), addresses(&field.0).unwrap_or(&field.1)))
        .collect()
}

fn is_table(value: &Answer) -> bool {
    let is_record = |value: &Answer| matches!(value, Answer::Fields(_));
    matches!(value, Answer::List(list) if !list.is_empty() && list.iter().all(is_record))
}

fn render_table(out: &mut String, records: &[Answer], indent: &str) {
    let records: Vec<Vec<(String, String)>> = records.iter().map(cells).collect();
    let columns = columns(&records);
    let numbered = columns.iter().position(|column| column == NUMBERED);
    let cell = |record: &[(String, String)], column: &String| {
        let found = record.iter().find(|(name, _)| name == column);
        found.map_or_else(|| NOTHING.to_owned(), |(_, text)| text.clone())
    };
    let mut rows: Vec<Vec<String>> = Vec::new();
    for record in in_order(&records, numbered.is_some()) {
        let row: Vec<String> = columns.iter().map(|column| cell(record, column)).collect();
        match (rows.last_mut(), numbered) {
            (Some(last), Some(at)) if extends(last, &row, at) => {
                if let (Some(range), Some(number)) = (last.get_mut(at), row.get(at)) {
                    let first = range.split('-').next().unwrap_or_default();
                    *range = format!("{first}-{number}");
                }
            }
            _ => rows.push(row),
        }
    }
    if rows.is_empty() {
        return line(out, &format!("{indent}none"));
    }
    rows.insert(0, columns);
    render_rows(out, &rows, indent);
}

/// Nodes by their addresses, the second before the tenth; others as they came.
fn in_order(records: &[Vec<(String, String)>], are_numbered: bool) -> Vec<&Vec<(String, String)>> {
    let mut records: Vec<_> = records.iter().collect();
    let addr = |record: &[(String, String)]| {
        record
            .iter()
            .find(|(name, _)| name == ADDRESS)
            .map(|(_, addr)| addr.clone())
    };
    if !are_numbered {
        records.sort_by(|a, b| compare_natural(&addr(a).unwrap_or_default(), &addr(b).unwrap_or_default()));
    }
    records
}

/// A cell for each field, whatever is in it: a column does not come and go with what a record has.
fn cells(record: &Answer) -> Vec<(String, String)> {
    match record {
        Answer::Fields(fields) => {
            let cell = |(name, value): &(String, Answer)| (name.clone(), shown(name, &plain(value)));
            fields.iter().map(cell).collect()
        }
        other => vec![(String::new(), plain(other))],
    }
}

/// The names of all fields.
fn columns(records: &[Vec<(String, String)>]) -> Vec<String> {
    let mut columns: Vec<String> = Vec::new();
    for (name, _) in records.iter().flatten() {
        if !columns.contains(name) {
            columns.push(name.clone());
        }
    }
    columns.sort_by_key(|column| rank(column));
    columns
}

/// Whether `row` is the next number after the range in `last` and equal otherwise.
fn extends(last: &[String], row: &[String], at: usize) -> bool {
    let end = |row: &[String]| -> Option<u64> { row.get(at)?.rsplit('-').next()?.parse().ok() };
    let mut others = last.iter().zip(row).enumerate().filter(|(column, _)| *column != at);
    end(last).is_some_and(|end| end.checked_add(1) == number(row, at)) && others.all(|(_, (a, b))| a == b)
}

fn number(row: &[String], at: usize) -> Option<u64> {
    row.get(at)?.parse().ok()
}

/// Fields within fields get names with dots; lists of texts become one text.
fn flatten(name: &str, value: &Answer, flat: &mut Vec<(String, String)>) {
    match value {
        Answer::Text(text) => flat.push((name.to_owned(), text.clone())),
        Answer::List(list) if list.is_empty() => flat.push((name.to_owned(), "none".to_owned())),
        Answer::List(list) => {
            let between = if SENTENCES.contains(&name) { "\n" } else { ", " };
            flat.push((
                name.to_owned(),
                list.iter().map(plain).collect::<Vec<_>>().join(between),
            ));
        }
        Answer::Fields(fields) => {
            for (field, value) in fields {
                let name = if name.is_empty() {
                    field.clone()
                } else {
                    format!("{name}.{field}")
                };
                flatten(&name, value, flat);
            }
        }
    }
}

fn plain(value: &Answer) -> String {
    match value {
        Answer::Text(text) => text.clone(),
        other => {
            let mut flat = Vec::new();
            flatten("", other, &mut flat);
            let fields = flat.into_iter().map(|(name, text)| match name.as_str() {
                "" => text,
                _ => format!("{name}={text}"),
            });
            fields.collect::<Vec<_>>().join(" ")
        }
    }
}

/// Columns as wide as their widest cell, two blanks between them.
pub(crate) fn render_rows(out: &mut String, rows: &[Vec<String>], indent: &str) {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column: usize| {
        rows.iter()
            .filter_map(|row| Some(row.get(column)?.chars().count()))
            .max()
    };
    let widths: Vec<usize> = (0..columns).map(|column| width(column).unwrap_or(0)).collect();
    for row in rows {
        let mut text = indent.to_owned();
        for (cell, width) in row.iter().zip(&widths) {
            let cell = if cell.is_empty() { NOTHING } else { cell };
            let pad = width.saturating_sub(cell.chars().count()) + 2;
            text.push_str(cell);
            text.extend(std::iter::repeat_n(' ', pad));
        }
        line(out, text.trim_end());
    }
}

fn line(out: &mut String, text: &str) {
    // Writing to a text cannot fail.
    let _ = writeln!(out, "{text}");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(json: &str) -> String {
        render(&serde_json::from_str(json).unwrap())
    }

    #[test]
    fn fields_come_first_in_their_order_then_tables() {
        let json = r#"{"epoch":7,"nodes":[{"id":"b","mark":null,"tags":["x","y"]},{"id":"longer","lag":2.5}],
            "cluster":"c1","raft":{"term":3,"leader":true},"in_sync":null,"left":[]}"#;
        let wanted = "\
in_sync      unknown
left         none
epoch        7
cluster      c1
raft.leader  true
raft.term    3

nodes
  mark  id      tags  lag
  -     b       x, y  -
  -     longer  -     2.5
";
        assert_eq!(shown(json), wanted);
    }

    #[test]
    fn slots_with_the_same_nodes_share_a_row() {
        let json = r#"{"slots":[{"slot":0,"replicas":["a","b"]},{"slot":1,"replicas":["a","b"]},
            {"slot":2,"replicas":["a","b"]},{"slot":3,"replicas":["c"]},{"slot":5,"replicas":["c"]}]}"#;
        assert_eq!(
            shown(json),
            "slots\n  slot  replicas\n  0-2   a, b\n  3     c\n  5     c\n"
        );
    }

    #[test]
    fn people_read_addresses_and_sentences() {
        let json = r#"{"leader":"9f","leader_addr":"s2:1","out_of_sync":["7a"],"out_of_sync_addrs":["s3:1"],
            "reasons":["s3:1 does not answer","4 copies of slots are to be made"],"warnings":[]}"#;
        let wanted = "\
leader       s2:1
reasons      s3:1 does not answer
             4 copies of slots are to be made
warnings     none
out_of_sync  s3:1
";
        assert_eq!(shown(json), wanted);
        // Of a release that has the ids only.
        assert_eq!(shown(r#"{"leader":"9f"}"#), "leader  9f\n");
        assert_eq!(shown(r#"{"leader":null,"leader_addr":null}"#), "leader  unknown\n");
    }

    #[test]
    fn nodes_are_listed_by_their_addresses() {
        let json = r#"{"members":[{"id":"a","addr":"s10:1"},{"id":"b","addr":"s9:1"},{"id":"c","addr":"s1:1"}]}"#;
        assert_eq!(
            shown(json),
            "members\n  addr   id\n  s1:1   c\n  s9:1   b\n  s10:1  a\n"
        );
    }

    #[test]
    fn columns_stay_where_they_are_when_a_node_is_marked() {
        let table = |mark: &str| {
            let json =
                r#"[{"addr":"x:1","id":"a","in_sync":false,"live":true,"mark":MARK,"state":"active","zone":""}]"#;
            shown(&json.replace("MARK", mark))
        };
        let columns = |table: String| {
            let first = table
                .lines()
                .next()
                .map(|line| line.split_whitespace().map(str::to_owned));
            first.into_iter().flatten().collect::<Vec<_>>()
        };
        let wanted = ["addr", "state", "live", "in_sync", "mark", "zone", "id"];
        assert_eq!(columns(table("null")), wanted);
        let marked = table(r#"{"closing":true,"generation":2}"#);
        assert!(marked.contains("closing=true generation=2"), "{marked}");
        assert_eq!(columns(marked), wanted);
    }

    #[test]
    fn new_columns_of_members_stand_behind_those_that_scripts_count() {
        let table = shown(r#"[{"addr":"x:1","crowded":false,"full":false,"id":"a","voter":true,"zone":"z"}]"#);
        let columns = table.lines().next().unwrap().split_whitespace();
        assert!(
            columns.eq(["addr", "full", "voter", "zone", "id", "crowded"]),
            "{table}"
        );
    }

    #[test]
    fn anything_is_shown_somehow() {
        assert_eq!(shown("[]"), "none\n");
        assert_eq!(shown("3"), "3\n");
        assert_eq!(shown("{}"), "");
        assert_eq!(shown(r#"{"a":[]}"#), "a  none\n");
        assert_eq!(shown(r#"{"a":[[1,2],{"b":1}]}"#), "a  1, 2, b=1\n");
    }
}
