//! The layout of the text that `vtctl` prints. Scripts find a line by its label and a column by its position. So a new
//! label may appear anywhere, but a new column only after the released ones.

use super::InterfaceItems;
use super::responses::{FieldDetail, is_data};
use tests::process::Server;
use tests::vtctl::vtctl;

/// The table of `vtctl usage` whose rows start with labels instead of data.
const TABLE_WITH_ROW_LABELS: &str = "disk";
/// Empty rows are omitted, and the sizes of these depend on the machine's free space or on compactions.
const OPTIONAL_ROWS: [&str; 4] = ["hints", "other", "replaced", "reserve"];

pub(super) fn layout(node: &Server, command: &str, detail: FieldDetail) -> InterfaceItems {
    let line = format!("{command} --addr {}", node.http_addr());
    parse_layout(&vtctl(&line.split(' ').collect::<Vec<_>>(), &[]).stdout, detail)
}

/// Cells are separated by at least two spaces.
fn split_cells(line: &str) -> Vec<&str> {
    line.split("  ")
        .map(str::trim)
        .filter(|cell| !cell.is_empty())
        .collect()
}

fn parse_layout(text: &str, detail: FieldDetail) -> InterfaceItems {
    let mut items = InterfaceItems::new();
    let mut labels = Vec::new();
    let mut title = None;
    let mut table = None;
    for line in text.lines() {
        let cells = split_cells(line);
        let is_indented = line.starts_with(' ');
        if cells.len() < 2 {
            table = None;
            title = cells.first().copied().filter(|_| !line.contains(' '));
        } else if let Some(name) = table {
            if name == TABLE_WITH_ROW_LABELS && !OPTIONAL_ROWS.contains(&cells[0]) {
                items.insert(format!("table {name}, row {}", cells[0]));
            }
        } else if cells.len() == 2 && !is_indented {
            labels.push(cells[0]);
        } else {
            // A table without a title is named after its first column.
            let name = title.unwrap_or(cells[0]);
            let columns = (1..).zip(&cells);
            items.extend(columns.map(|(number, column)| format!("table {name}, column {number:02}: {column}")));
            table = Some(name);
        }
    }
    labels.retain(|label| !label.split('.').any(is_data));
    items.extend(label_order(&labels, detail));
    items
}

/// A recording has each label with the next one. A comparison has it with all later ones, to allow new labels between.
fn label_order(labels: &[&str], detail: FieldDetail) -> InterfaceItems {
    let successor_count = match detail {
        FieldDetail::Leaves => 1,
        FieldDetail::All => labels.len(),
    };
    let mut items = InterfaceItems::new();
    for (index, label) in labels.iter().enumerate() {
        items.insert(format!("label {label}"));
        let successors = labels[index + 1..].iter().take(successor_count);
        items.extend(successors.map(|successor| format!("label {label} precedes {successor}")));
    }
    items
}

#[test]
fn labels_may_be_inserted_and_columns_appended() {
    let text = "in_sync  true\nleader   s1\n\nmembers\n  addr  state\n  s1    active\n";
    let released = parse_layout(text, FieldDetail::Leaves);
    let may_replace =
        |old: &str, new: &str| released.is_subset(&parse_layout(&text.replace(old, new), FieldDetail::All));
    assert!(may_replace("s1", "s2"));
    assert!(may_replace("leader", "epoch  1\nleader"));
    assert!(may_replace("state", "state  zone"));
    assert!(!may_replace("state", "zone  state"));
    assert!(!may_replace("state", "status"));
    assert!(!may_replace("members", "nodes"));
    assert!(!may_replace("leader", "primary"));
    assert!(!may_replace("in_sync  true\nleader", "leader  s1\nin_sync"));
}
