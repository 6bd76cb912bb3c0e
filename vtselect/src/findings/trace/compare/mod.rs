//! A trace beside another one, or beside the usual ones of its kind: which step made the difference, and which values differ.

pub(super) mod steps;
mod values;

pub use steps::{Step, StepSide};
pub use values::DifferingValue;

use super::explained::Explained;
use super::outline::Parent;
use super::read::{TraceReader, of_operation};
use super::usual::{DURATION, hour_before, median_duration, middle, number};
use common::contract::QueryError;
use common::ids::TraceId;
use common::query::{Column, Filter, Predicate, RowOrder, SpanField};
use common::span::Span;
use common::time::{TimeRange, UnixNanos};
use std::sync::Arc;

/// The most traces that say what is usual, and the fewest that are read however large they are.
const MOST_USUAL: usize = 20;
const FEWEST_USUAL: usize = 3;
/// About so many spans of them are read.
const USUAL_SPANS: usize = 200_000;

/// What came of comparing.
#[derive(Debug)]
pub enum Compared {
    Both(Comparison),
    NotStored(TraceId),
    /// In the hour before there was no other request of its kind
    NothingUsual,
}

#[derive(Debug)]
pub struct Comparison {
    pub one: ComparedTrace,
    /// The other trace or, of the usual ones, that in the middle
    pub other: ComparedTrace,
    /// How many traces the other side has
    pub others: usize,
    /// One tree of both sides, each step before its children
    pub steps: Vec<Step>,
    /// The places of all steps, by how much their self times differ
    pub by_difference: Vec<usize>,
    /// Those of the steps that differ most come first
    pub values: Vec<DifferingValue>,
    /// Of how many steps the values were compared
    pub steps_with_values: usize,
}

/// A trace by its root.
#[derive(Debug)]
pub struct ComparedTrace {
    pub id: TraceId,
    pub origin: UnixNanos,
    pub service: Arc<str>,
    pub name: Arc<str>,
    /// In nanoseconds
    pub duration: i64,
    pub spans: usize,
}

impl ComparedTrace {
    fn of(trace: &Explained) -> Self {
        Self {
            id: trace.outline.id,
            origin: trace.outline.origin,
            service: trace.outline.service(trace.root).clone(),
            name: trace.outline.name(trace.root).clone(),
            duration: trace.duration(),
            spans: trace.outline.spans.len(),
        }
    }
}

impl TraceReader<'_> {
    /// Compares a trace with `other` or, without it, with the usual ones.
    pub async fn compare(self, id: TraceId, other: Option<TraceId>) -> Result<Compared, QueryError> {
        let Some(one) = self.explained(&[id], Vec::new()).await?.pop() else {
            return Ok(Compared::NotStored(id));
        };
        let ids = match other {
            Some(other) => vec![other],
            None => self.usual_traces(&one).await?,
        };
        let others = self.explained(&ids, Vec::new()).await?;
        let durations = others.iter().enumerate().map(|(at, trace)| (trace.duration(), at));
        let Some((_, in_middle)) = middle(durations.collect()) else {
            return Ok(other.map_or(Compared::NothingUsual, Compared::NotStored));
        };
        let heads = (
            ComparedTrace::of(&one),
            ComparedTrace::of(&others[in_middle]),
            others.len(),
        );
        let merge = move |_: &_| steps::merge(&one, &others).map(|steps| (steps::by_difference(&steps), steps));
        let (by_difference, steps) = self.session.work(merge).await?;
        let (values, steps_with_values) = self.differing_values(&steps, &by_difference).await?;
        Ok(Compared::Both(Comparison {
            one: heads.0,
            other: heads.1,
            others: heads.2,
            steps,
            by_difference,
            values,
            steps_with_values,
        }))
    }

    /// Traces of the same root operation from the hour before, those that took about as long as most.
    async fn usual_traces(self, trace: &Explained) -> Result<Vec<TraceId>, QueryError> {
        let (outline, root) = (&trace.outline, &trace.outline.spans[trace.root]);
        let mut filter = of_operation(outline.service(trace.root), outline.name(trace.root));
        if root.kind.0 != 0 {
            let kind = Predicate::Is(i64::from(root.kind.0).into());
            filter = filter.and(Filter::Test(Column::Field(SpanField::Kind), kind));
        }
        if root.parent == Parent::None {
            filter = filter.and(Filter::without_parent());
        }
        let range = hour_before(outline.origin);
        let medians = (self.groups(range, filter.clone(), Vec::new(), vec![median_duration()])).await?;
        let Some(median) = (0..medians.len()).find_map(|group| number(&medians, group, 0)) else {
            return Ok(Vec::new());
        };
        let (mut near, below) = futures::try_join!(
            self.next_to(range, &filter, median, false),
            self.next_to(range, &filter, median, true)
        )?;
        near.extend(below);
        near.sort_unstable();
        let mut ids = Vec::new();
        for (_, id) in near {
            if id != outline.id && !ids.contains(&id) {
                ids.push(id);
            }
        }
        ids.truncate((USUAL_SPANS / outline.spans.len()).clamp(FEWEST_USUAL, MOST_USUAL));
        Ok(ids)
    }

    /// The traces of the spans that took a little more than `median`, or a little less, each with how far it is off.
    async fn next_to(
        self,
        range: TimeRange,
        filter: &Filter,
        median: u64,
        descending: bool,
    ) -> Result<Vec<(u64, TraceId)>, QueryError> {
        let (min, max) = if descending {
            (i64::MIN.into(), i128::from(median) - 1)
        } else {
            (median.into(), u64::MAX.into())
        };
        let filter = filter.clone().and(Filter::Test(DURATION, Predicate::Int { min, max }));
        let order = RowOrder::ByNumber {
            column: DURATION,
            descending,
        };
        let spans = self.spans(range, filter, Some((MOST_USUAL, order))).await?;
        let off = |span: &Span| span.end.0.saturating_sub(span.start.0).abs_diff(median);
        Ok(spans.iter().map(|span| (off(span), span.trace_id)).collect())
    }
}
