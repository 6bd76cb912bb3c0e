//! Cases for pipes applied to rows, and for the functions that pipes use.

use vtselect_logsql::ast::Pipe;
use vtselect_logsql::exec::{ExecContext, ExecError, LogsqlPipeline, RowBlock, RowDemand, json, logfmt};
use vtselect_logsql::parse::parse_pipe;
use vtselect_logsql::pattern::parse_pattern;
use vtselect_logsql::quote_if_needed;

use common_plan::contract::QueryContext;

use super::tables::TableRunners;
use super::{CONTEXT, CaseFields, with_fields};
use crate::conformance::CaseOutcome;

type Row = Vec<(String, String)>;

/// Each case runs once with each of these numbers of rows per block: batching must not change the result.
const BLOCK_SIZES: [usize; 3] = [usize::MAX, 1, 2];

/// `{"pipe","rows","expected"[,"ordered":true]}`.
pub(super) fn pipe(line: &str) -> CaseOutcome {
    with_fields(line, |case| {
        let pipe = match parse_pipe(case.string("pipe"), &CONTEXT) {
            Ok(pipe) => pipe,
            Err(error) => return CaseOutcome::Failed(format!("refused: {}", error.reason())),
        };
        let rows: Vec<Row> = case.get("rows").unwrap_or_default();
        let ordered = case.get("ordered").unwrap_or(false);
        let expected = normalize(case.get("expected").unwrap_or_default(), ordered);
        for block_size in BLOCK_SIZES {
            match run(&pipe, &rows, block_size).map(|found| normalize(found, ordered)) {
                Ok(found) if found == expected => {}
                Ok(found) => return CaseOutcome::Failed(format!("found {found:?} in blocks of {block_size} rows")),
                Err(ExecError::Unsupported(what)) => return CaseOutcome::Skipped(format!("{what} is not supported")),
                Err(error) => return CaseOutcome::Failed(error.to_string()),
            }
        }
        CaseOutcome::Passed
    })
}

fn run(pipe: &Pipe, rows: &[Row], block_size: usize) -> Result<Vec<Row>, ExecError> {
    let context = ExecContext::new(QueryContext::unlimited(), CONTEXT.now);
    let mut pipeline = LogsqlPipeline::new(std::slice::from_ref(pipe), &context)?;
    let mut found = Vec::new();
    let mut out = |rows: RowBlock| {
        let pairs = |row| {
            rows.pairs(row)
                .map(|(name, value)| (name.to_string(), value.to_string()))
        };
        found.extend((0..rows.len()).map(|row| pairs(row).collect()));
        Ok(RowDemand::More)
    };
    for rows in rows.chunks(block_size.min(rows.len().max(1))) {
        pipeline.push(RowBlock::from_pairs(rows), &mut out)?;
    }
    pipeline.finish(&mut out)?;
    Ok(found)
}

/// Normalizes rows for comparison: drops empty fields, sorts the fields, and sorts the rows unless `ordered` is set.
fn normalize(mut rows: Vec<Row>, ordered: bool) -> Vec<Row> {
    for row in &mut rows {
        row.retain(|(_, value)| !value.is_empty());
        row.sort();
    }
    if !ordered {
        rows.sort();
    }
    rows
}

pub(super) const TABLES: TableRunners = &[
    ("TestAppendReplace", |args| {
        let pipe = format!(
            "replace ({}, {}) limit {}",
            quoted(args, "oldSubstr"),
            quoted(args, "newSubstr"),
            args.number("limit")
        );
        check_message_pipe(&pipe, args)
    }),
    ("TestAppendReplaceRegexp", |args| {
        let pipe = format!(
            "replace_regexp ({}, {}) limit {}",
            quoted(args, "reStr"),
            quoted(args, "replacement"),
            args.number("limit")
        );
        check_message_pipe(&pipe, args)
    }),
    ("TestDropColorSequences", |args| check_message_pipe("decolorize", args)),
    ("TestHasColorSequences", |args| {
        let dropped = field_after_pipe("decolorize", args.string("s"), "_msg");
        CaseOutcome::equal(
            dropped.map(|dropped| dropped != args.string("s")),
            Ok(args.get("resultExpected").unwrap_or_default()),
        )
    }),
    ("TestAppendCollapseNums", |args| {
        check_message_pipe("collapse_nums", args)
    }),
    ("TestTokenizeStrings", |args| {
        let words = field_after_pipe("unpack_words drop_duplicates", &args.list("a").join(" "), "_msg");
        let words = words.map(|words| json::array_items(&words));
        CaseOutcome::equal(words, Ok(args.list("tokensExpected")))
    }),
    ("TestPatternApply", pattern),
    ("TestJSONParserFailure", |args| {
        let fields = json::object_fields(args.string("data"), &[]);
        CaseOutcome::check(fields.is_none(), || format!("accepted as {fields:?}"))
    }),
    ("TestJSONParserSuccess", json_fields),
    ("TestUnpackJSONArray", |args| {
        CaseOutcome::equal(json::array_items(args.string("s")), args.list("resultExpected"))
    }),
    ("TestLogfmtParser", logfmt_fields),
    ("TestMarshalFieldsToJSON", |args| {
        let fields = fields(args, "fields");
        let fields = fields.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        CaseOutcome::equal(json::encode_object(fields).as_str(), args.string("resultExpected"))
    }),
    ("TestMarshalFieldsToLogfmt", |args| {
        let fields = fields(args, "fields");
        let fields = fields.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        CaseOutcome::equal(logfmt::write(fields).as_str(), args.string("resultExpected"))
    }),
];

fn quoted(args: &CaseFields<'_>, key: &str) -> String {
    quote_if_needed(args.string(key))
}

fn fields(args: &CaseFields<'_>, key: &str) -> Row {
    args.get(key).unwrap_or_default()
}

/// Checks a pipe that modifies `_msg`.
fn check_message_pipe(pipe: &str, args: &CaseFields<'_>) -> CaseOutcome {
    let found = field_after_pipe(pipe, args.string("s"), "_msg");
    CaseOutcome::equal(found.as_deref(), Ok(args.string("resultExpected")))
}

/// Applies the pipe to a row whose `_msg` is `message`, and returns the value of `field`.
fn field_after_pipe(pipe: &str, message: &str, field: &str) -> Result<String, String> {
    let pipe = parse_pipe(pipe, &CONTEXT).map_err(|error| error.reason().to_owned())?;
    let row = vec![("_msg".to_owned(), message.to_owned())];
    let found = run(&pipe, &[row], 1).map_err(|error| error.to_string())?;
    let value = found.iter().flatten().find(|(name, _)| name == field);
    Ok(value.map(|(_, value)| value.clone()).unwrap_or_default())
}

fn pattern(args: &CaseFields<'_>) -> CaseOutcome {
    let text = args.string("patternStr");
    let steps = match parse_pattern(text) {
        Ok(steps) => steps,
        Err(error) => return CaseOutcome::Failed(error.to_string()),
    };
    let pipe = format!("extract {}", quote_if_needed(text));
    let names = steps.iter().map(|step| &step.field).filter(|field| !field.is_empty());
    let found: Result<Vec<String>, String> = names
        .map(|name| field_after_pipe(&pipe, args.string("s"), name))
        .collect();
    CaseOutcome::equal(found, Ok(args.list("resultsExpected")))
}

fn json_fields(args: &CaseFields<'_>) -> CaseOutcome {
    let found = json::object_fields(args.string("data"), &[]);
    CaseOutcome::equal(found, Some(fields(args, "fieldsExpected")))
}

/// The expected string is also logfmt, with `name=` for empty values.
fn logfmt_fields(args: &CaseFields<'_>) -> CaseOutcome {
    let found = logfmt::parse(args.string("s"));
    let written = logfmt::write(found.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    CaseOutcome::equal(written.as_str(), args.string("resultExpected"))
}
