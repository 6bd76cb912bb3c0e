//! How long messages wait for their consumers, as the service graph knows it.

use super::Operation;
use super::course::{Cell, Course};
use super::judge::Suspect;
use super::operation::of_kind;
use super::reader::{Reader, key};
use super::steps::Steps;
use common::contract::QueryError;
use common::query::graph::{CallFunction, CallKey, Connection, Edge, GraphQuery, Side};
use common::query::states::{Quantile, StateList};
use common::query::{Arithmetic, Column, Comparison, Expr, Filter, Shape, SpanField};
use common::schedule::give_way;
use common::span::SpanKind;
use std::collections::BTreeMap;

/// Waits of one step are a cell if they lie in the same of so many parts between two powers of two.
const PARTS: f64 = 16.0;

/// The waits of each consumer; `None` where storage nodes of an earlier release cannot tell them.
pub(super) fn waits(reader: &Reader<'_>, steps: Steps) -> Result<Option<Vec<Course>>, QueryError> {
    let by = [steps.key(), key(Column::Field(SpanField::Name))];
    let query = GraphQuery {
        by: by.map(|key| CallKey { of: Side::Call, key }).into(),
        functions: vec![CallFunction::Waits],
    };
    let groups = match reader.groups(steps.all(), of_kind(SpanKind::CONSUMER), Shape::ServiceGraph(query)) {
        Err(QueryError::Invalid(_) | QueryError::OverBudget { .. }) => return Ok(None),
        groups => groups?,
    };
    let waits = match groups.states(0) {
        Some(StateList::Quantile(waits)) => waits.as_slice(),
        _ => &[],
    };
    let mut courses: BTreeMap<Operation, Vec<Cell>> = BTreeMap::new();
    for edge in Edge::all(&groups).filter(|edge| edge.connection == Connection::Messaging) {
        give_way()?;
        let (Some(waits), [step, name]) = (waits.get(edge.group), edge.keys.as_slice()) else {
            continue;
        };
        let operation = Operation {
            service: edge.server.as_ref().into(),
            name: Some(name.text().into()),
            kind: SpanKind::CONSUMER,
        };
        let cells = cells(steps.of_key(Some(*step)), waits);
        courses.entry(operation).or_default().extend(cells);
    }
    let courses = courses.into_iter();
    Ok(Some(courses.map(|(of, cells)| Course::new(of, steps, cells)).collect()))
}

fn cells(step: usize, waits: &Quantile) -> impl Iterator<Item = Cell> + use<> {
    let mut parts: BTreeMap<u32, (f64, f64)> = BTreeMap::new();
    for (wait, times) in waits.numbers() {
        let (sum, count) = parts.entry((wait.max(1.0).log2() * PARTS).ceil() as u32).or_default();
        *sum += wait * times as f64;
        *count += times as f64;
    }
    let parts = parts.into_values().filter(|(_, count)| *count > 0.0);
    parts.map(move |(sum, count)| Cell::of(step, sum / count, count))
}

/// Holds, in a search for traces, for the consumers that began late after their parents. Those that only link to their producers
/// are not found by it.
pub(super) fn late(suspect: &Suspect) -> Filter {
    let [start, end] = [SpanField::Start, SpanField::End].map(|field| Expr::from(Column::Field(field)));
    let waited = Expr::Arithmetic(Arithmetic::Subtract, Box::new((start, Expr::Parent(Box::new(end)))));
    let border = i64::try_from(suspect.finding.border).unwrap_or(i64::MAX);
    let is_late = Filter::compare(waited, Comparison::Greater, Expr::Value(border.into()));
    (!Filter::without_parent()).and(is_late)
}
