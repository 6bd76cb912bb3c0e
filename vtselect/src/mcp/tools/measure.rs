//! Numbers of spans, by attributes and over time. Each of them is a query of TraceQL metrics.

use super::super::inquiry::Inquiry;
use super::super::nothing;
use super::super::report::{Outcome, Refusal, Report};
use super::super::selection::{Condition, Selection, compared};
use super::super::tool::{END, OPERATION, Parameter, SERVICE, START, Takes, Tool, WHERE};
use super::super::words::{self, NAME_BYTES, SECOND, duration, during, equals, number, percent, quoted, time};
use super::list_attributes::{named, refuse_unknown};
use super::{compare_spans, find_traces};
use crate::query::AnswerKind;
use crate::tempo::metrics::{Intervals, Numbers};
use crate::tempo::traceql::ast::{Body, Constant, Function, Metrics, Operator, Query, Stage};
use crate::tempo::traceql::attribute::Attribute;
use crate::tempo::traceql::{Type, corrected_metrics, parse, parse_attribute};
use common::query::Comparison;
use common::span::StatusCode;
use common::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use common::value::AttrValue;
use indexmap::IndexMap;
use serde_json::json;
use std::sync::Arc;

pub(in super::super) static TOOL: Tool = Tool {
    name: "measure",
    description: "Returns span counts, error rates or durations, grouped by attributes, and as a time series with step.",
    parameters: &[
        Parameter::new("what", Takes::Choice(&["count", "errors", "duration"]), ""),
        Parameter::new("by", Takes::Texts(2), "[\"resource.service.name\", \"name\"]"),
        Parameter::new("step", Takes::Text, "5m; at most 60 steps"),
        SERVICE,
        OPERATION,
        WHERE,
        Parameter::new(
            "traceql",
            Takes::Text,
            "Instead of what, by and filters: { kind = server } | max_over_time(duration) by (name), or for LLM calls { } | \
             sum_over_time(genai:cost) by (genai:model)",
        ),
        START,
        END,
    ],
    budget: 3_000,
    answers: AnswerKind::Numbers,
    run,
};

const ROWS: usize = 20;
const STEPS: u64 = 60;
/// Series that are computed: the rows are the first of them by numbers that several queries give.
const SERIES: usize = 6_000;
const QUANTILES: [f64; 3] = [0.5, 0.95, 0.99];
/// The label of a quantile.
const QUANTILE: &str = "p";

const EXAMPLE: &str = "{ status = error } | rate() by (resource.service.name)";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Measured {
    Count,
    /// Spans, and those that failed
    Errors,
    /// Spans, and [`QUANTILES`]
    Durations,
    /// What a query says
    Query,
}

type Labels = Vec<(Arc<str>, AttrValue)>;

/// The spans with the same labels.
struct Row {
    labels: Labels,
    /// For each number that is measured, its values by interval
    columns: [Vec<f64>; 4],
}

/// The rows by the text of their labels.
#[derive(Default)]
struct Table {
    rows: IndexMap<String, Row>,
    is_cut: bool,
}

pub(super) fn query(selection: &Selection, function: Function, by: &[Attribute]) -> Query {
    let (stages, by) = (selection.pipeline(), by.to_vec());
    Query {
        body: Body::Metrics(Metrics::Of { stages, function, by }),
        hints: selection.hints.clone(),
    }
}

fn run(inquiry: &Inquiry) -> Outcome {
    let selection = Selection::of(inquiry)?;
    let intervals = intervals(inquiry, selection.range)?;
    if let Some(text) = inquiry.arguments.text("traceql") {
        return of_query(inquiry, &selection, intervals, text);
    }
    let by = inquiry.arguments.texts("by").map(|name| named("by", name));
    let by = by.collect::<Result<Vec<Attribute>, Refusal>>()?;
    for wrong in &by {
        let mended = |meant: String| {
            let name = |of: &Attribute| if of == wrong { meant.clone() } else { of.to_string() };
            json!({"by": by.iter().map(name).collect::<Vec<_>>()})
        };
        refuse_unknown(inquiry, selection.range, wrong, mended)?;
    }
    let ask = |selection: &Selection, function| inquiry.numbers(query(selection, function, &by), intervals, SERIES);
    let mut table = Table::default();
    table.add(ask(&selection, Function::CountOverTime)?, 0);
    if table.is_empty() {
        return nothing::explain(inquiry, &selection, Vec::new(), "No span matches the query");
    }
    let field = |name| Attribute::intrinsic(name).unwrap_or_else(|| Attribute::unscoped(name));
    let measured = match inquiry.arguments.text("what") {
        Some("errors") => {
            let (mut failed, error) = (selection.clone(), Constant::Status(StatusCode::ERROR));
            failed.add(
                "what",
                compared(field("status"), Operator::Compare(Comparison::Equal), error),
            );
            table.add(ask(&failed, Function::CountOverTime)?, 1);
            Measured::Errors
        }
        Some("duration") => {
            table.add_quantiles(ask(
                &selection,
                Function::Quantiles(field("duration"), QUANTILES.into()),
            )?);
            Measured::Durations
        }
        _ => Measured::Count,
    };
    let mut report = table.report(measured, intervals, inquiry);
    follow(&mut report, &selection, &table, measured);
    Ok(report)
}

fn intervals(inquiry: &Inquiry, range: TimeRange) -> Result<Intervals, Refusal> {
    let (start, end) = (range.start.0, range.end.0);
    let Some(step) = inquiry.arguments.duration("step")?.map(i64::cast_unsigned) else {
        return Ok(Intervals::instant(start, end));
    };
    if step % SECOND == 0 && (end - start).div_ceil(step) <= STEPS && step <= end - start {
        return Ok(Intervals::of(start, end, step));
    }
    let least = (end - start).div_ceil(STEPS * SECOND);
    let fitting = if least > 30 {
        format!("{}m", least.div_ceil(60))
    } else {
        format!("{least}s")
    };
    let refusal = Refusal::new(format!(
        "step: expected whole seconds, and 1 to {STEPS} steps in the range."
    ));
    Err(inquiry.mended(refusal, json!({"step": fitting})))
}

fn of_query(inquiry: &Inquiry, selection: &Selection, intervals: Intervals, text: &str) -> Outcome {
    let mut others = ["what", "by", "service", "operation", "where"].into_iter();
    if let Some(other) = others.find(|name| inquiry.arguments.has(name)) {
        return Err(Refusal::new(format!(
            "Specify either traceql or {other}, not both: put everything in the query, as in {EXAMPLE}"
        )));
    }
    let query = parse(text).map_err(|error| error.to_string()).and_then(of_numbers);
    let query = query.map_err(|reason| {
        let refusal = Refusal::new(format!(
            "traceql: {reason}. A query consists of a filter, a function and an optional by: {EXAMPLE}. Set the time range with start, \
             end and step."
        ));
        match corrected_metrics(text) {
            Some(meant) => inquiry.mended(refusal, json!({"traceql": meant})),
            None => refusal,
        }
    })?;
    let (conditions, mut table) = (Condition::all_in("traceql", &query), Table::default());
    table.add(inquiry.numbers(query, intervals, SERIES)?, 0);
    if table.is_empty() {
        // A cost that nobody knows is not 0.
        let mut numbers = table.rows.values().flat_map(|row| &row.columns[0]);
        let result = match numbers.any(|number| !number.is_nan()) {
            true => "The query returns 0",
            false => "The query returns no value, because no span has the measured field,",
        };
        return nothing::explain(inquiry, selection, conditions, result);
    }
    Ok(table.report(Measured::Query, intervals, inquiry))
}

fn of_numbers(query: Query) -> Result<Query, String> {
    match &query.body {
        Body::Traces(_) => Err("the query has no metrics function".to_owned()),
        // That is TraceQL, but groups nothing.
        Body::Metrics(Metrics::Of { stages, by, .. })
            if by.is_empty() && matches!(stages.last(), Some(Stage::GroupBy(_))) =>
        {
            Err("by must come after the function".to_owned())
        }
        Body::Metrics(_) => Ok(query),
    }
}

/// Whether the label of a series stands for spans without the attribute.
pub(super) fn is_missing(value: &AttrValue) -> bool {
    value.as_str() == Some("nil")
}

/// A value as series have it: statuses, kinds and durations are texts there, and so is a value that is missing.
pub(super) fn label_value(of: &Attribute, value: &AttrValue, most: usize) -> String {
    let is_ours = matches!(of.type_of(), Type::Status | Type::Kind | Type::Duration);
    match value.as_str() {
        Some(word) if is_ours || is_missing(value) => words::shortened(word, most),
        _ => words::value(value, most),
    }
}

fn label(name: &str, value: &AttrValue) -> String {
    match parse_attribute(name) {
        Ok(of) => format!("{} = {}", words::attribute(&of), label_value(&of, value, NAME_BYTES)),
        Err(_) if [QUANTILE, "__bucket", "__meta_type"].contains(&name) => {
            format!("{name} = {}", words::value(value, NAME_BYTES))
        }
        Err(_) => format!("{} = {}", quoted(name, NAME_BYTES), words::value(value, NAME_BYTES)),
    }
}

/// Proposes a look at the spans of the first row.
fn follow(report: &mut Report, selection: &Selection, table: &Table, measured: Measured) {
    let Some(first) = table
        .rows
        .values()
        .find(|row| !row.labels.is_empty() || table.rows.len() == 1)
    else {
        return;
    };
    let condition = |(name, value): &(Arc<str>, AttrValue)| {
        let of = parse_attribute(name).ok()?;
        let is_word = value
            .as_str()
            .is_some_and(|text| label_value(&of, value, NAME_BYTES) == text);
        if is_word {
            Some(label(name, value))
        } else {
            equals(&of, value)
        }
    };
    let Some(conditions) = first.labels.iter().map(condition).collect::<Option<Vec<String>>>() else {
        return;
    };
    let compares = selection.filter().is_ok();
    let (tool, own) = match measured {
        Measured::Errors if compares && first.sum(1) > 0.0 => (&compare_spans::TOOL, json!({"select": "failed"})),
        Measured::Durations => (&find_traces::TOOL, json!({"order": "slowest", "limit": 3})),
        _ => (&find_traces::TOOL, json!({"limit": 3})),
    };
    report.next(tool, &selection.arguments(conditions, own));
}

impl Table {
    fn set(&mut self, labels: Labels, column: usize, values: Vec<f64>) {
        let row = self.rows.entry(format!("{labels:?}")).or_insert_with(|| Row {
            labels,
            columns: Default::default(),
        });
        row.columns[column] = values;
    }

    fn add(&mut self, numbers: Numbers, column: usize) {
        self.is_cut |= numbers.is_cut;
        for series in numbers.series {
            self.set(present(series.labels), column, series.values);
        }
    }

    fn add_quantiles(&mut self, numbers: Numbers) {
        self.is_cut |= numbers.is_cut;
        for mut series in numbers.series {
            let at = series.labels.pop_if(|(name, _)| &**name == QUANTILE).map(|(_, at)| at);
            if let Some(place) = QUANTILES.iter().position(|known| Some(AttrValue::Double(*known)) == at) {
                self.set(present(series.labels), 1 + place, series.values);
            }
        }
    }

    fn is_empty(&self) -> bool {
        self.rows.values().all(|row| row.sum(0) == 0.0)
    }

    /// Sorts the rows, too.
    fn report(&mut self, measured: Measured, intervals: Intervals, inquiry: &Inquiry) -> Report {
        let (what, by) = match measured {
            Measured::Count => ("Spans", 0),
            Measured::Errors => ("Error rate", 1),
            Measured::Durations => ("Durations as p50/p95/p99", 2),
            Measured::Query => ("Result (durations are seconds, rates are per second)", 0),
        };
        let size = |row: &Row| (row.sum(by), row.sum(0));
        (self.rows).sort_by(|_, a, _, b| size(b).partial_cmp(&size(a)).unwrap_or(std::cmp::Ordering::Equal));
        let (range, has_steps) = (intervals.range(), inquiry.arguments.has("step"));
        let steps = match (has_steps, range.end > inquiry.now) {
            (false, _) => "",
            (true, false) => ", by the start of each step",
            (true, true) => ", by the start of each step (the last is incomplete)",
        };
        let mut report = Report::new(format!("{what} {}{steps}:", during(range)));
        let lines = self.rows.values().take(ROWS).map(|row| {
            let labels: Vec<String> = row
                .labels
                .iter()
                .take(3)
                .map(|(name, value)| label(name, value))
                .collect();
            let numbers = if has_steps {
                row.course(measured, intervals)
            } else {
                row.total(measured)
            };
            match (labels.is_empty(), self.rows.len()) {
                (true, 1) if !inquiry.arguments.has("by") => numbers,
                (true, _) => format!("- without these attributes: {numbers}"),
                (false, _) => format!("- {}: {numbers}", labels.join(", ")),
            }
        });
        report.list(lines, self.rows.len(), 2_500);
        if self.is_cut {
            report.line(format!(
                "There are more than {SERIES} series: those with the smallest values are omitted."
            ));
        }
        report
    }
}

/// A series without any of its attributes names the first of them, unless it has a quantile.
fn present(mut labels: Labels) -> Labels {
    labels.retain(|(_, value)| !is_missing(value));
    labels
}

impl Row {
    fn value(&self, column: usize, interval: usize) -> Option<f64> {
        self.columns[column]
            .get(interval)
            .copied()
            .filter(|value| !value.is_nan())
    }

    fn sum(&self, column: usize) -> f64 {
        let values = self.columns[column].iter().filter(|value| !value.is_nan());
        values.map(|value| value.abs()).sum()
    }

    /// `None` where there is nothing to measure.
    fn cell(&self, measured: Measured, interval: usize) -> Option<String> {
        let first = self.value(0, interval)?;
        let quantile = |column| {
            self.value(column, interval)
                .map_or("?".to_owned(), |seconds| duration(seconds * 1e9))
        };
        match measured {
            Measured::Count | Measured::Query => Some(number(first)),
            _ if first == 0.0 => None,
            Measured::Errors => Some(percent(self.value(1, interval).unwrap_or(0.0) / first)),
            Measured::Durations => Some([1, 2, 3].map(quantile).join("/")),
        }
    }

    fn total(&self, measured: Measured) -> String {
        let cell = self.cell(measured, 0).unwrap_or_else(|| "none".to_owned());
        match measured {
            Measured::Count | Measured::Query => cell,
            Measured::Errors => format!("{cell} ({:.0} of {:.0})", self.sum(1).abs(), self.sum(0)),
            Measured::Durations => format!("{cell} ({})", words::counted(self.sum(0) as u64, "span")),
        }
    }

    fn course(&self, measured: Measured, intervals: Intervals) -> String {
        let (range, step) = (intervals.range(), (intervals.seconds() as u64).saturating_mul(SECOND));
        // Of 2026-01-02T15:04:05Z, what tells the steps apart.
        let from = if range.end.0 - range.start.0 >= NANOS_PER_DAY {
            5
        } else {
            11
        };
        let to = if step % (60 * SECOND) == 0 { 16 } else { 19 };
        let cells = (0..intervals.len()).filter_map(|interval| {
            let start = time(UnixNanos(intervals.time(interval).saturating_sub(step)));
            Some(format!("{}={}", start.get(from..to)?, self.cell(measured, interval)?))
        });
        cells.collect::<Vec<_>>().join(" ")
    }
}
