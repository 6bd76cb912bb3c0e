//! Writes rows as CSV (RFC 4180) with a header line.

use std::borrow::Cow;
use std::collections::BTreeSet;
use vtselect_logsql::ast::{FieldPattern, LogsqlQuery, Pipe};
use vtselect_logsql::exec::RowBlock;

/// The characters that start a formula, and their full-width forms, which do so in East Asian locales.
const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

/// The characters besides the comma at which a spreadsheet may start a new cell.
const CELL_BREAKS: [char; 4] = [';', '\t', '\n', '\r'];
/// The last column of a spreadsheet is XFD.
const MAX_COLUMN_LETTERS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CsvStyle {
    /// Text that looks like a formula gets a leading apostrophe. Any caller of a traced application can choose values.
    Spreadsheet,
    /// Only text that a spreadsheet could run or calculate gets the apostrophe, in case the output is opened in one.
    Script,
    /// Values are unchanged.
    Raw,
}

/// Writes rows as CSV lines.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct CsvWriter {
    columns: Vec<String>,
    style: CsvStyle,
}

impl CsvWriter {
    /// Returns a writer for the result of `query`, or `None` if its pipes do not determine a fixed set of columns.
    pub(super) fn for_query(query: &LogsqlQuery, style: CsvStyle) -> Option<Self> {
        let mut columns = query.pipes.iter().fold(None, output_columns)?;
        let only_arranges_rows = |pipe: &&Pipe| matches!(pipe, Pipe::Sort(_) | Pipe::Limit(_) | Pipe::Offset(_));
        let last = query.pipes.iter().rfind(|pipe| !only_arranges_rows(pipe));
        // Scripts that read columns by position rely on the order of VictoriaTraces.
        if !matches!(last, Some(Pipe::Fields(_) | Pipe::Stats(_))) {
            columns.sort_unstable();
        }
        Some(Self { columns, style })
    }

    /// Returns a writer for the fields that have a value in `blocks`, sorted by name, or `None` if there are none.
    pub(super) fn for_rows(blocks: &[RowBlock], style: CsvStyle) -> Option<Self> {
        let all = blocks.iter().flat_map(|rows| &rows.columns);
        let used = all.filter(|column| column.values.iter().any(|value| !value.is_empty()));
        let names: BTreeSet<&str> = used.map(|column| &*column.name).collect();
        let columns: Vec<String> = names.into_iter().map(str::to_owned).collect();
        (!columns.is_empty()).then_some(Self { columns, style })
    }

    /// Appends the header line.
    pub(super) fn write_header(&self, out: &mut String) {
        write_line(self.columns.iter().map(String::as_str), self.style, out);
    }

    /// Appends the rows, and calls `flush` after each.
    pub(super) fn write_and_flush<E>(
        &self,
        rows: &RowBlock,
        out: &mut String,
        flush: impl Fn(&mut String) -> Result<(), E>,
    ) -> Result<(), E> {
        let columns: Vec<_> = self.columns.iter().map(|name| rows.column(name)).collect();
        for row in 0..rows.len() {
            let values = columns
                .iter()
                .map(|column| column.and_then(|column| column.values.get(row)));
            write_line(values.map(|value| value.map_or("", |value| &**value)), self.style, out);
            flush(out)?;
        }
        Ok(())
    }
}

/// Returns the output columns of `pipe`, given its input columns. `None` means that they are unknown.
fn output_columns(columns: Option<Vec<String>>, pipe: &Pipe) -> Option<Vec<String>> {
    match pipe {
        Pipe::Filter(_) | Pipe::Limit(_) | Pipe::Offset(_) | Pipe::Sample(_) => columns,
        Pipe::Sort(sort) => {
            let leading = sort.rank.iter().chain(sort.by.iter().map(|field| &field.name));
            let columns = columns?;
            let mut seen = BTreeSet::new();
            Some(
                leading
                    .chain(&columns)
                    .filter(|name| seen.insert(*name))
                    .cloned()
                    .collect(),
            )
        }
        Pipe::Fields(fields) => fields.fields.iter().map(exact_name).collect(),
        Pipe::Stats(stats) => {
            let by = stats.by.iter().map(|by| by.field.clone());
            Some(by.chain(stats.calls.iter().map(|call| call.result.clone())).collect())
        }
        Pipe::Uniq(uniq) => Some(uniq.by.iter().chain(&uniq.hits).cloned().collect()),
        Pipe::Top(top) => Some(top.by.iter().chain([&top.hits]).chain(&top.rank).cloned().collect()),
        _ => None,
    }
}

fn exact_name(field: &FieldPattern) -> Option<String> {
    field.prefix().is_none().then(|| field.as_str().to_owned())
}

fn write_line<'v>(values: impl Iterator<Item = &'v str>, style: CsvStyle, out: &mut String) {
    let quotes_cell_breaks = style != CsvStyle::Raw;
    for (i, value) in values.enumerate() {
        if i > 0 {
            out.push(',');
        }
        let value = match style {
            CsvStyle::Spreadsheet => escape_formulas(value),
            CsvStyle::Script if has_active_formula(value) => escape_formulas(value),
            CsvStyle::Script | CsvStyle::Raw => Cow::Borrowed(value),
        };
        if value.contains([',', '"', '\n', '\r']) || (quotes_cell_breaks && value.contains(CELL_BREAKS)) {
            out.extend(["\"", &value.replace('"', "\"\""), "\""]);
        } else {
            out.push_str(&value);
        }
    }
    out.push('\n');
}

/// Puts an apostrophe before each formula. A spreadsheet that expects another separator does not recognize our quotes,
/// so a formula may also start after any of the [`CELL_BREAKS`].
fn escape_formulas(value: &str) -> Cow<'_, str> {
    let cells = || value.split_inclusive(CELL_BREAKS);
    if !cells().any(looks_like_formula) {
        return Cow::Borrowed(value);
    }
    let marker = |cell| if looks_like_formula(cell) { "'" } else { "" };
    Cow::Owned(cells().flat_map(|cell| [marker(cell), cell]).collect())
}

/// True if a formula in `value` starts with `=`, or could do more than yield itself or an unknown name. It may extend
/// beyond a cell break, because a spreadsheet splits at only some of them.
fn has_active_formula(value: &str) -> bool {
    let mut formulas = value
        .split_inclusive(CELL_BREAKS)
        .filter(|cell| looks_like_formula(cell))
        .peekable();
    if formulas.peek().is_none() {
        return false;
    }
    // Anything else may belong to a function call, a link to a file or program, or a text operator.
    let is_inert = |c: char| c.is_alphanumeric() || " .,_:=@+-*/".contains(c) || CELL_BREAKS.contains(&c);
    !value.chars().all(is_inert) || formulas.any(|cell| visible_text(cell).starts_with('=') || can_be_calculated(cell))
}

/// True for arithmetic on numbers and cell references. A single number is only a value, and an unknown name an error.
fn can_be_calculated(formula: &str) -> bool {
    let is_operand = |word: &str| {
        // A reference may follow the name of a sheet.
        let cell = word.rsplit('.').next().unwrap_or(word);
        let digits = cell.trim_start_matches(|c: char| c.is_ascii_alphabetic());
        let is_reference = cell.len() - digits.len() <= MAX_COLUMN_LETTERS && digits.parse::<u32>().is_ok();
        let is_column = word.len() <= MAX_COLUMN_LETTERS && digits.is_empty() && formula.contains(':');
        // The sign of an exponent has split the number.
        let is_number = word.trim_end_matches(['e', 'E']).parse::<f64>().is_ok();
        is_reference || is_column || is_number || word.to_ascii_lowercase().parse::<bool>().is_ok()
    };
    let words = formula
        .split(['@', '+', '-', '*', '/', '=', ':', ',', ';'])
        .map(str::trim);
    let mut words = words.filter(|word| !word.is_empty()).peekable();
    formula.trim().parse::<f64>().is_err() && words.peek().is_some() && words.all(is_operand)
}

/// Some spreadsheets skip leading spaces, quotes and control characters.
fn visible_text(value: &str) -> &str {
    value.trim_start_matches(|c: char| c.is_whitespace() || c.is_control() || matches!(c, '"' | '\u{feff}'))
}

/// True if a spreadsheet may try to evaluate `value`.
fn looks_like_formula(value: &str) -> bool {
    let is_negative_number = || value.starts_with('-') && value.parse::<f64>().is_ok_and(f64::is_finite);
    visible_text(value).starts_with(FORMULA_STARTS) && !is_negative_number()
}

#[cfg(test)]
mod tests {
    use super::*;
    use vtselect_logsql::{ParseContext, parse_query};

    fn writer_for(query: &str) -> Option<CsvWriter> {
        CsvWriter::for_query(
            &parse_query(query, &ParseContext::at(0)).expect(query),
            CsvStyle::Spreadsheet,
        )
    }

    #[test]
    fn scripts_get_values_unchanged_unless_they_could_be_run_or_calculated() {
        for value in [
            "@scope/name-2",
            "+4930123",
            "+49 30 123",
            "-Xmx1g",
            "--level=debug",
            "-",
            "-5",
            "f(x)",
            "a;-b",
        ] {
            assert!(!has_active_formula(value), "{value}");
        }
        for value in [
            "=a",
            " =a",
            "＝a",
            "a;=b",
            "@SUM(1,1)",
            "-1+1",
            "-1e-3+1",
            "+Sheet1.A1",
            "+A1",
            "-A:A",
            "+2^3",
            "+cmd|' /c x'!A0",
            "+SUM\n(1)",
        ] {
            assert!(has_active_formula(value), "{value}");
        }
    }

    #[test]
    fn pipes_determine_the_columns() {
        for (query, columns) in [
            ("* | fields b, a | limit 3", "b,a\n"),
            ("* | fields c, a, b | sort by (b) rank r", "r,b,c,a\n"),
            ("* | fields b, a | filter a:x", "a,b\n"),
            ("* | stats by (x) count() n, max(y)", "x,n,max(y)\n"),
            ("* | uniq by (a) with hits", "a,hits\n"),
            ("* | top 3 by (n) rank", "hits,n,rank\n"),
        ] {
            let mut header = String::new();
            writer_for(query).expect(query).write_header(&mut header);
            assert_eq!(header, columns);
        }
        for query in ["*", "* | fields a*", "* | fields a | unpack_json"] {
            assert_eq!(writer_for(query), None, "{query}");
        }
    }

    #[test]
    fn formulas_become_text_and_numbers_stay_numbers() {
        let cell = |value: &str, style| {
            let mut out = String::new();
            write_line([value].into_iter(), style, &mut out);
            out
        };
        for text in [
            "=1+1", "+4930123", "-1+2", "@SUM(A1)", " =A1", "\0=A1", "＝A1", "-inf", "--help",
        ] {
            assert_eq!(cell(text, CsvStyle::Spreadsheet), format!("'{text}\n"));
            assert_eq!(cell(text, CsvStyle::Raw), format!("{text}\n"));
        }
        for value in ["-5", "-0.25", "-1e-9", "17", "a=b", ""] {
            assert_eq!(cell(value, CsvStyle::Spreadsheet), format!("{value}\n"));
        }
        assert_eq!(cell("\t=T(\"a\")", CsvStyle::Spreadsheet), "\"\t'=T(\"\"a\"\")\"\n");
        assert_eq!(cell("a;=A1", CsvStyle::Spreadsheet), "\"a;'=A1\"\n");
        assert_eq!(cell("a\n\"=A1;b", CsvStyle::Spreadsheet), "\"a\n'\"\"=A1;b\"\n");
    }

    #[test]
    fn values_with_special_characters_are_quoted() {
        let mut out = String::new();
        let rows = RowBlock::from_pairs(&[vec![("a", "x,\"y\"\n"), ("c", "z")], vec![("b", "é")]]);
        writer_for("* | fields a, b")
            .expect("two columns")
            .write_and_flush(&rows, &mut out, |_| Ok::<_, ()>(()))
            .unwrap();
        assert_eq!(out, "\"x,\"\"y\"\"\n\",\n,é\n");
    }
}
