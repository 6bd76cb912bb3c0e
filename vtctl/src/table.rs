//! Renders a JSON response as human-readable text: fields become lines, and lists of records become tables. The order
//! of fields does not depend on their values. Does no I/O.

use super::escaped_output::escape_line;
use super::fields::{format_value, label, rank};
use common_plan::query::natural_order::compare_natural;
use indexmap::{IndexMap, IndexSet};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Consecutive records that differ only in this field are merged into one row with a range.
const RANGE_FIELD: &str = "slot";

/// Fields that hold lists of sentences. Each sentence is printed on its own line.
const SENTENCE_FIELDS: [&str; 2] = ["reasons", "warnings"];

/// Records of nodes are sorted by this field.
const ADDRESS_FIELD: &str = "addr";

/// Placeholder for a field that a record lacks.
const MISSING_VALUE: &str = "-";

/// A JSON value that preserves the order of object fields.
#[derive(Deserialize, Serialize)]
#[serde(untagged)]
pub(crate) enum OrderedJson {
    List(Vec<OrderedJson>),
    Object(IndexMap<String, OrderedJson>),
    Scalar(Value),
}

/// Renders a whole response. Every line ends with a newline.
pub(crate) fn render(response: &OrderedJson) -> String {
    let mut out = String::new();
    match response {
        OrderedJson::Object(fields) => render_fields(&mut out, fields),
        OrderedJson::List(records) => render_table(&mut out, records, ""),
        OrderedJson::Scalar(_) => push_line(&mut out, &to_inline_string(response)),
    }
    out
}

/// Renders the scalar fields first, then each list of records as a table under its name.
fn render_fields(out: &mut String, fields: &IndexMap<String, OrderedJson>) {
    let mut flat = Vec::new();
    for (name, value) in prefer_addresses(fields) {
        if !is_table(value) {
            flatten(name, value, &mut flat);
        }
    }
    flat.sort_by_key(|(name, _)| {
        let mut parts = name.split('.').map(rank);
        (parts.next(), parts.next_back())
    });
    let mut rows = Vec::new();
    for (name, text) in flat {
        let text = format_value(&name, &text);
        let names = std::iter::once(label(&name)).chain(std::iter::repeat(" ".to_owned()));
        rows.extend(
            names
                .zip(text.split('\n'))
                .map(|(name, line)| vec![name, line.to_owned()]),
        );
    }
    render_rows(out, &rows, "");
    for (name, table) in fields.iter().filter(|(_, value)| is_table(value)) {
        if !out.is_empty() {
            out.push('\n');
        }
        push_line(out, &label(name));
        if let OrderedJson::List(records) = table {
            render_table(out, records, "  ");
        }
    }
}

/// Replaces node ids with addresses where the response has both (`leader_addr` for `leader`, and `out_of_sync_addrs`
/// for `out_of_sync`).
fn prefer_addresses(fields: &IndexMap<String, OrderedJson>) -> Vec<(&str, &OrderedJson)> {
    const SUFFIXES: [&str; 2] = ["_addr", "_addrs"];
    let addresses = |name: &str| {
        SUFFIXES
            .iter()
            .find_map(|suffix| fields.get(&format!("{name}{suffix}")))
    };
    let is_address_of_id = |name: &str| {
        let id = SUFFIXES.iter().find_map(|suffix| name.strip_suffix(*suffix));
        id.is_some_and(|id| fields.contains_key(id))
    };
    let visible = fields.iter().filter(|(name, _)| !is_address_of_id(name));
    visible
        .map(|(name, value)| (name.as_str(), addresses(name).unwrap_or(value)))
        .collect()
}

fn is_table(value: &OrderedJson) -> bool {
    let is_record = |value: &OrderedJson| matches!(value, OrderedJson::Object(_));
    matches!(value, OrderedJson::List(list) if !list.is_empty() && list.iter().all(is_record))
}

fn render_table(out: &mut String, records: &[OrderedJson], indent: &str) {
    let mut records: Vec<IndexMap<&str, String>> = records.iter().map(cells).collect();
    let mut columns: IndexSet<&str> = records.iter().flat_map(|record| record.keys().copied()).collect();
    columns.sort_by(|a, b| rank(a).cmp(&rank(b)));
    let header: Vec<String> = columns.iter().map(|name| label(name)).collect();
    let range_column = columns.get_index_of(RANGE_FIELD);
    if range_column.is_none() {
        // Nodes are sorted in natural order (2 before 10). Other records keep their order.
        let addr = |record: &IndexMap<&str, String>| record.get(ADDRESS_FIELD).cloned().unwrap_or_default();
        records.sort_by(|a, b| compare_natural(&addr(a), &addr(b)));
    }
    let mut rows: Vec<Vec<String>> = Vec::new();
    for record in &records {
        // An empty cell is shown as the placeholder.
        let cell = |column: &&str| record.get(*column).cloned().unwrap_or_default();
        let row: Vec<String> = columns.iter().map(cell).collect();
        match (rows.last_mut(), range_column) {
            (Some(last), Some(column_index)) if extends_range(last, &row, column_index) => {
                if let (Some(range), Some(number)) = (last.get_mut(column_index), row.get(column_index)) {
                    let first = range.split('-').next().unwrap_or_default();
                    *range = format!("{first}-{number}");
                }
            }
            _ => rows.push(row),
        }
    }
    if rows.is_empty() {
        return push_line(out, &format!("{indent}none"));
    }
    rows.insert(0, header);
    render_rows(out, &rows, indent);
}

/// Returns exactly one cell per field, even for nested values, so that the set of columns does not depend on the
/// values.
fn cells(record: &OrderedJson) -> IndexMap<&str, String> {
    match record {
        OrderedJson::Object(fields) => fields
            .iter()
            .map(|(name, value)| (name.as_str(), format_value(name, &to_inline_string(value))))
            .collect(),
        other => IndexMap::from([("", to_inline_string(other))]),
    }
}

/// True if `row` has the next number after the range in `last`, and is otherwise equal to it.
fn extends_range(last: &[String], row: &[String], column_index: usize) -> bool {
    let end = |row: &[String]| -> Option<u64> { row.get(column_index)?.rsplit('-').next()?.parse().ok() };
    let mut others = last
        .iter()
        .zip(row)
        .enumerate()
        .filter(|(column, _)| *column != column_index);
    end(last).is_some_and(|end| end.checked_add(1) == number(row, column_index)) && others.all(|(_, (a, b))| a == b)
}

fn number(row: &[String], column_index: usize) -> Option<u64> {
    row.get(column_index)?.parse().ok()
}

/// Flattens nested fields into dotted names, and joins lists into one string.
fn flatten(name: &str, value: &OrderedJson, flat: &mut Vec<(String, String)>) {
    match value {
        OrderedJson::Scalar(_) => flat.push((name.to_owned(), to_inline_string(value))),
        OrderedJson::List(list) if list.is_empty() => flat.push((name.to_owned(), "none".to_owned())),
        OrderedJson::List(list) => {
            let separator = if SENTENCE_FIELDS.contains(&name) { "\n" } else { ", " };
            flat.push((
                name.to_owned(),
                list.iter().map(to_inline_string).collect::<Vec<_>>().join(separator),
            ));
        }
        OrderedJson::Object(fields) => {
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

fn to_inline_string(value: &OrderedJson) -> String {
    match value {
        OrderedJson::Scalar(Value::Null) => String::new(),
        OrderedJson::Scalar(Value::String(text)) => text.clone(),
        // JSON would write the weight 1 as `1.0`, and a short time as `1e-6`.
        OrderedJson::Scalar(number) if number.is_f64() => number.as_f64().unwrap_or_default().to_string(),
        OrderedJson::Scalar(other) => other.to_string(),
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

/// Like [`render_rows`], for a table without indentation.
pub(crate) fn format_table(rows: &[Vec<String>]) -> String {
    let mut out = String::new();
    render_rows(&mut out, rows, "");
    out
}

/// Pads each column to its widest cell, with two spaces between columns. Cells are escaped, so each row is one line.
pub(crate) fn render_rows(out: &mut String, rows: &[Vec<String>], indent: &str) {
    let escape_row = |row: &Vec<String>| Vec::from_iter(row.iter().map(|cell| escape_line(cell)));
    let rows: Vec<Vec<String>> = rows.iter().map(escape_row).collect();
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column: usize| {
        rows.iter()
            .filter_map(|row| Some(row.get(column)?.chars().count()))
            .max()
    };
    let widths: Vec<usize> = (0..columns).map(|column| width(column).unwrap_or(0)).collect();
    for row in &rows {
        let mut text = indent.to_owned();
        for (cell, width) in row.iter().zip(&widths) {
            let cell = if cell.is_empty() { MISSING_VALUE } else { cell };
            let pad = width.saturating_sub(cell.chars().count()) + 2;
            text.push_str(cell);
            text.extend(std::iter::repeat_n(' ', pad));
        }
        push_line(out, text.trim_end());
    }
}

fn push_line(out: &mut String, text: &str) {
    out.push_str(text);
    out.push('\n');
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rendered(json: &str) -> String {
        render(&serde_json::from_str(json).unwrap())
    }

    #[test]
    fn fields_come_first_in_their_order_then_tables() {
        let json = r#"{"epoch":7,"nodes":[{"id":"b","mark":null,"tags":["x","y"]},{"id":"longer","lag":2.5}],
            "cluster":"c1","raft":{"term":3,"leader":true},"in_sync":null,"left":[]}"#;
        let expected = "\
in_sync      unknown
left         none
epoch        7
cluster      c1
raft.leader  true
raft.term    3

nodes
  stale  id      tags  lag
  -      b       x, y  -
  -      longer  -     2.5
";
        assert_eq!(rendered(json), expected);
    }

    #[test]
    fn a_cell_cannot_start_a_row() {
        assert_eq!(rendered(r#"[{"id":"a\nb"}]"#), "id\na\\nb\n");
    }

    #[test]
    fn floats_have_no_needless_fraction_or_exponent() {
        assert_eq!(rendered(r#"{"weight":1.0}"#), "weight  1\n");
        assert_eq!(rendered(r#"{"seconds":1e-6}"#), "seconds  0.000001\n");
    }

    #[test]
    fn slots_with_the_same_nodes_share_a_row() {
        let json = r#"{"slots":[{"slot":0,"replicas":["a","b"]},{"slot":1,"replicas":["a","b"]},
            {"slot":2,"replicas":["a","b"]},{"slot":3,"replicas":["c"]},{"slot":5,"replicas":["c"]}]}"#;
        assert_eq!(
            rendered(json),
            "slots\n  slot  replicas\n  0-2   a, b\n  3     c\n  5     c\n"
        );
    }

    #[test]
    fn addresses_replace_ids_and_sentences_get_their_own_lines() {
        let json = r#"{"leader":"9f","leader_addr":"s2:1","out_of_sync":["7a"],"out_of_sync_addrs":["s3:1"],
            "reasons":["s3:1 does not respond","4 slot replicas must be created"],"warnings":[]}"#;
        let expected = "\
leader       s2:1
reasons      s3:1 does not respond
             4 slot replicas must be created
warnings     none
out_of_sync  s3:1
";
        assert_eq!(rendered(json), expected);
        assert_eq!(rendered(r#"{"leader":"9f"}"#), "leader  9f\n");
        assert_eq!(rendered(r#"{"leader":null,"leader_addr":null}"#), "leader  unknown\n");
    }

    #[test]
    fn nodes_are_listed_by_their_addresses() {
        let json = r#"{"members":[{"id":"a","addr":"s10:1"},{"id":"b","addr":"s9:1"},{"id":"c","addr":"s1:1"}]}"#;
        assert_eq!(
            rendered(json),
            "members\n  addr   id\n  s1:1   c\n  s9:1   b\n  s10:1  a\n"
        );
    }

    #[test]
    fn columns_do_not_change_when_a_node_is_marked_stale() {
        let table = |mark: &str| {
            let json =
                r#"[{"addr":"x:1","id":"a","in_sync":false,"live":true,"mark":MARK,"state":"active","zone":""}]"#;
            rendered(&json.replace("MARK", mark))
        };
        let columns = |table: String| {
            let first = table
                .lines()
                .next()
                .map(|line| line.split_whitespace().map(str::to_owned));
            first.into_iter().flatten().collect::<Vec<_>>()
        };
        let expected = ["addr", "state", "live", "in_sync", "stale", "zone", "id"];
        assert_eq!(columns(table("null")), expected);
        let marked = table(r#"{"closing":true,"generation":2}"#);
        assert!(marked.contains("closing=true generation=2"), "{marked}");
        assert_eq!(columns(marked), expected);
    }

    #[test]
    fn new_member_columns_come_last_so_that_scripts_keep_working() {
        let table = rendered(r#"[{"addr":"x:1","crowded":false,"full":false,"id":"a","voter":true,"zone":"z"}]"#);
        let columns = table.lines().next().unwrap().split_whitespace();
        assert!(
            columns.eq(["addr", "full", "voter", "zone", "id", "disk_pressure"]),
            "{table}"
        );
    }

    #[test]
    fn fields_tables_and_columns_are_labeled_with_standard_terms() {
        assert_eq!(rendered(r#"{"trouble":"bin"}"#), "last_error  bin\n");
        assert_eq!(rendered(r#"{"node":{"damaged_blocks":1}}"#), "node.corrupt_blocks  1\n");
        assert_eq!(
            rendered(r#"{"waiting":[{"accept":"x"}]}"#),
            "pending_changes\n  confirm\n  x\n"
        );
        assert_eq!(rendered(r#"[{"state":"away"}]"#), "state\ndown\n");
    }

    #[test]
    fn any_json_value_can_be_rendered() {
        assert_eq!(rendered("[]"), "none\n");
        assert_eq!(rendered("3"), "3\n");
        assert_eq!(rendered("{}"), "");
        assert_eq!(rendered(r#"{"a":[]}"#), "a  none\n");
        assert_eq!(rendered(r#"{"a":[[1,2],{"b":1}]}"#), "a  1, 2, b=1\n");
    }
}
