//! What is usual, by the hour before a trace: how long operations take, how often they repeat a call, how long their messages wait.

use super::causes::{self, Cause, Usual};
use super::explained::Explained;
use super::outline::bounded;
use super::read::{TraceReader, of_operation, with_id, with_text};
use super::waits::{self, Wait};
use common::contract::QueryError;
use common::query::states::State;
use common::query::{Column, Filter, Function, FunctionKind, Groups, KeyValue, Predicate, RowOrder, SpanField};
use common::span::Span;
use common::time::{TimeRange, UnixNanos};
use futures::future::try_join_all;
use hashbrown::HashMap;
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3_600);
/// Fewer calls do not say what is usual.
const ENOUGH: usize = 20;
/// Operations that are judged: those with the longest calls on the critical path.
const MOST_OPERATIONS: usize = 200;
/// Consumers whose usual wait is looked for: those with the longest waits.
const MOST_CONSUMERS: usize = 3;
/// A sample is taken from so many parts of the hour, so that the last minutes, which may be the incident, are not all of it.
const PARTS: u32 = 4;

const NAME: Column = Column::Field(SpanField::Name);
pub(super) const DURATION: Column = Column::Field(SpanField::Duration);

/// A trace against the hour before it.
#[derive(Debug)]
pub struct Judged {
    pub trace: Arc<Explained>,
    /// At most three, the worst first
    pub causes: Vec<Cause>,
    /// By parents and by links, the longest first
    pub waits: Vec<Wait>,
    /// The median duration by [`super::OutlineSpan::operation`], of those on the critical path that had enough calls
    pub medians: HashMap<(u32, u32), i64>,
}

/// Where a call stands among those of its operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    pub calls: u64,
    /// How many of them took less, and how many more
    pub faster: u64,
    pub slower: u64,
    /// In nanoseconds
    pub median: i64,
}

/// It does not include the trace itself.
pub(super) fn hour_before(origin: UnixNanos) -> TimeRange {
    TimeRange::new(
        origin.saturating_sub(HOUR),
        origin.saturating_sub(Duration::from_nanos(1)),
    )
}

impl TraceReader<'_> {
    /// Says what is to blame.
    pub async fn judge(self, trace: Explained) -> Result<Judged, QueryError> {
        let origin = trace.outline.origin;
        self.judge_before(Arc::new(trace), origin).await
    }

    /// The same by the hour before another moment: after half an hour of trouble, trouble is what is usual.
    pub async fn judge_before(self, trace: Arc<Explained>, before: UnixNanos) -> Result<Judged, QueryError> {
        let shared = trace.clone();
        let asked = move |_: &_| Ok::<_, QueryError>((longest_calls(&shared), causes::loops(&shared)));
        let (operations, loops) = self.session.work(asked).await?;
        let calls = try_join_all(loops.iter().map(|repeats| self.usual_calls(&trace, *repeats, before)));
        let (durations, calls, waits) = futures::try_join!(
            self.medians(&trace, &operations, before),
            calls,
            self.waits(&trace, before)
        )?;
        let calls = loops.into_iter().zip(calls);
        let calls = calls.filter_map(|(repeats, usual)| Some((repeats, usual?))).collect();
        let usual = Usual { durations, calls };
        let judged = move |_: &_| {
            Ok(Judged {
                causes: causes::find(&trace, &waits, &usual),
                trace,
                waits,
                medians: usual.durations,
            })
        };
        self.session.work(judged).await
    }

    /// A call that took `duration` among those of the hour before `origin`; nothing where these are too few.
    pub async fn standing(
        self,
        (service, name): (&Arc<str>, &Arc<str>),
        duration: u64,
        origin: UnixNanos,
    ) -> Result<Option<Standing>, QueryError> {
        let took = |min, max| Some(Filter::Test(DURATION, Predicate::Int { min, max }));
        let (faster, slower) = (
            took(i64::MIN.into(), i128::from(duration) - 1),
            took(i128::from(duration) + 1, i128::from(u64::MAX) + 1),
        );
        let functions = vec![count(None), median_duration(), count(faster), count(slower)];
        let filter = of_operation(service, name);
        let groups = self.groups(hour_before(origin), filter, Vec::new(), functions).await?;
        let standing = |group| {
            let number = |function| number(&groups, group, function).unwrap_or_default();
            Some(Standing {
                median: known_median(&groups, group)?,
                calls: number(0),
                faster: number(2),
                slower: number(3),
            })
        };
        Ok((0..groups.len()).find_map(standing))
    }

    async fn medians(
        self,
        trace: &Explained,
        calls: &[usize],
        before: UnixNanos,
    ) -> Result<HashMap<(u32, u32), i64>, QueryError> {
        let outline = &trace.outline;
        let services = with_text(
            Column::service(),
            calls.iter().map(|span| outline.service(*span).clone()),
        );
        let filter = services.and(with_text(NAME, calls.iter().map(|span| outline.name(*span).clone())));
        let (by, functions) = (vec![Column::service(), NAME], vec![count(None), median_duration()]);
        let groups = self.groups(hour_before(before), filter, by, functions).await?;
        let named = |span: &usize| {
            let names = (&**outline.service(*span), &**outline.name(*span));
            (names, outline.spans[*span].operation())
        };
        let operations: HashMap<_, _> = calls.iter().map(named).collect();
        let median = |group| {
            let mut key = groups.key(group).map(text);
            let operation = operations.get(&(key.next()?, key.next()?))?;
            Some((*operation, known_median(&groups, group)?))
        };
        Ok((0..groups.len()).filter_map(median).collect())
    }

    /// How often the parent of repeated calls makes such calls at other times.
    async fn usual_calls(
        self,
        trace: &Explained,
        repeats: usize,
        before: UnixNanos,
    ) -> Result<Option<u64>, QueryError> {
        let (outline, repeats) = (&trace.outline, &trace.repeats[repeats]);
        let Some(parent) = outline.spans[repeats.members[0]].parent.place() else {
            return Ok(None);
        };
        let kind = Predicate::Is(i64::from(outline.spans[parent].kind.0).into());
        let mut filter = of_operation(outline.service(parent), outline.name(parent));
        // Both ends of a call within one service may have the same name.
        if outline.spans[parent].kind.0 != 0 {
            filter = filter.and(Filter::Test(Column::Field(SpanField::Kind), kind));
        }
        let parents = self.sample(filter, before).await?;
        if parents.len() < ENOUGH {
            return Ok(None);
        }
        let filter = with_id(SpanField::TraceId, parents.iter().map(|span| span.trace_id)).and(with_id(
            SpanField::ParentSpanId,
            parents.iter().map(|span| span.span_id),
        ));
        let ids = [SpanField::TraceId, SpanField::ParentSpanId].map(Column::Field);
        let by = ids.into_iter().chain([Column::service(), NAME]).collect();
        let groups = self.groups(TimeRange::ALL, filter, by, vec![count(None)]).await?;
        let mut calls: HashMap<_, u64> = parents.iter().map(|span| ((span.trace_id, span.span_id), 0)).collect();
        for group in 0..groups.len() {
            if let [KeyValue::TraceId(trace), KeyValue::SpanId(parent), service, name] =
                groups.key(group).collect::<Vec<_>>()[..]
                && repeats.takes(text(service), text(name))
                && let Some(calls) = calls.get_mut(&(trace, parent))
            {
                *calls += number(&groups, group, 0).unwrap_or_default();
            }
        }
        Ok(middle(calls.into_values().collect()))
    }

    /// All waits of a trace, the longest ones with what is usual.
    async fn waits(self, trace: &Explained, before: UnixNanos) -> Result<Vec<Wait>, QueryError> {
        let linked = self.waits_by_links(&trace.outline).await?;
        let mut waits = waits::longest(trace.waits.iter().cloned().chain(linked).collect());
        let mut consumers = Vec::new();
        for wait in &waits {
            if consumers.len() < MOST_CONSUMERS && !consumers.contains(&wait.consumer) {
                consumers.push(wait.consumer.clone());
            }
        }
        for consumer in consumers {
            let filter = of_operation(&consumer.0, &consumer.1);
            let receipts = self.receipts(&self.sample(filter, before).await?).await?;
            let waited: Vec<i64> = receipts.iter().flatten().map(|receipt| receipt.waited).collect();
            let usual = Some(waited).filter(|waited| waited.len() >= ENOUGH).and_then(middle);
            for wait in waits.iter_mut().filter(|wait| wait.consumer == consumer) {
                wait.usual = usual;
            }
        }
        Ok(waits)
    }

    /// The first spans of each part of the hour before.
    async fn sample(self, filter: Filter, origin: UnixNanos) -> Result<Vec<Span>, QueryError> {
        let order = RowOrder::ByNumber {
            column: Column::Field(SpanField::Start),
            descending: false,
        };
        let parts = (0..PARTS).map(|part| {
            let end = origin.saturating_sub(HOUR / PARTS * part);
            let range = TimeRange::new(end.saturating_sub(HOUR / PARTS), hour_before(end).end);
            self.spans(range, filter.clone(), Some((ENOUGH, order.clone())))
        });
        let mut sample = Vec::new();
        for mut spans in try_join_all(parts).await? {
            spans.sort_by_key(|span| span.start);
            sample.extend(spans.into_iter().take(ENOUGH));
        }
        Ok(sample)
    }
}

/// The longest call of each operation on the critical path, the longest first.
fn longest_calls(trace: &Explained) -> Vec<usize> {
    let spans = &trace.outline.spans;
    let mut longest: HashMap<(u32, u32), usize> = HashMap::new();
    for place in (0..spans.len()).filter(|place| trace.path.on[*place]) {
        let known = longest.entry(spans[place].operation()).or_insert(place);
        if spans[place].duration > spans[*known].duration {
            *known = place;
        }
    }
    let mut calls: Vec<usize> = longest.into_values().collect();
    calls.sort_unstable_by_key(|place| (Reverse(spans[*place].duration), *place));
    calls.truncate(MOST_OPERATIONS);
    calls
}

fn count(condition: Option<Filter>) -> Function {
    Function {
        kind: FunctionKind::Count,
        columns: Vec::new(),
        condition,
    }
}

pub(super) fn median_duration() -> Function {
    Function {
        kind: FunctionKind::Quantile { at: vec![0.5] },
        columns: vec![DURATION],
        condition: None,
    }
}

/// What a [`count`] or [`median_duration`] came to.
pub(super) fn number(groups: &Groups, group: usize, function: usize) -> Option<u64> {
    match groups.states_of(group).get(function)? {
        State::Count(count) => Some(count.get()),
        // Of many values it is an estimate, which may have a fraction.
        State::Quantile(all) => all.text(0.5).parse::<f64>().ok().map(|median| median.round() as u64),
        _ => None,
    }
}

/// Of a group whose first functions are a count and the median.
fn known_median(groups: &Groups, group: usize) -> Option<i64> {
    let is_known = number(groups, group, 0)? >= ENOUGH as u64;
    number(groups, group, 1).filter(|_| is_known).map(bounded)
}

fn text(key: KeyValue<'_>) -> &str {
    match key {
        KeyValue::Text(text) | KeyValue::Shown(text) => text,
        _ => "",
    }
}

/// The median.
pub(super) fn middle<T: Ord + Copy>(mut values: Vec<T>) -> Option<T> {
    values.sort_unstable();
    values.get(values.len() / 2).copied()
}
