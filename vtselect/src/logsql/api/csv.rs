//! Writes rows as CSV (RFC 4180) with a header line.

use vtselect_logsql::ast::{FieldPattern, LogsqlQuery, Pipe};
use vtselect_logsql::exec::RowBlock;

/// Writes rows as CSV lines.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct CsvWriter {
    columns: Vec<String>,
}

impl CsvWriter {
    /// Returns a writer for the result of `query`, or `None` if its pipes do not determine a fixed set of columns.
    pub(super) fn for_query(query: &LogsqlQuery) -> Option<Self> {
        let columns = query.pipes.iter().fold(None, output_columns)?;
        Some(Self { columns })
    }

    /// Appends the header line.
    pub(super) fn write_header(&self, out: &mut String) {
        write_line(self.columns.iter().map(String::as_str), out);
    }

    /// Appends the rows.
    pub(super) fn write_rows(&self, rows: &RowBlock, out: &mut String) {
        for row in 0..rows.len() {
            write_line(self.columns.iter().map(|name| rows.get(name, row)), out);
        }
    }
}

/// Returns the output columns of `pipe`, given its input columns. `None` means that they are unknown.
fn output_columns(columns: Option<Vec<String>>, pipe: &Pipe) -> Option<Vec<String>> {
    match pipe {
        Pipe::Filter(_) | Pipe::Limit(_) | Pipe::Offset(_) | Pipe::Sample(_) => columns,
        Pipe::Sort(sort) if sort.rank.is_none() => columns,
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

fn write_line<'v>(values: impl Iterator<Item = &'v str>, out: &mut String) {
    for (i, value) in values.enumerate() {
        if i > 0 {
            out.push(',');
        }
        if value.contains([',', '"', '\n', '\r']) {
            out.push('"');
            out.push_str(&value.replace('"', "\"\""));
            out.push('"');
        } else {
            out.push_str(value);
        }
    }
    out.push('\n');
}

#[cfg(test)]
mod tests {
    use super::*;
    use vtselect_logsql::{ParseContext, parse_query};

    fn writer_for(query: &str) -> Option<CsvWriter> {
        CsvWriter::for_query(&parse_query(query, &ParseContext::at(0)).expect(query))
    }

    #[test]
    fn pipes_determine_the_columns() {
        for (query, columns) in [
            ("* | fields b, a | sort by (a) limit 3", "b,a\n"),
            ("* | stats by (x) count() n, max(y)", "x,n,max(y)\n"),
            ("* | uniq by (a) with hits", "a,hits\n"),
            ("* | top 3 by (a) rank", "a,hits,rank\n"),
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
    fn values_with_special_characters_are_quoted() {
        let mut out = String::new();
        let rows = RowBlock::from_pairs(&[vec![("a", "x,\"y\"\n"), ("c", "z")], vec![("b", "é")]]);
        writer_for("* | fields a, b")
            .expect("two columns")
            .write_rows(&rows, &mut out);
        assert_eq!(out, "\"x,\"\"y\"\"\n\",\n,é\n");
    }
}
