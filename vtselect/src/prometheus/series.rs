//! Series: labels, and a value for each point in time. And how they are made of what storage answers.

use super::folding::{FrequentNames, SPAN_NAME, SpanNameCounts};
use super::label::{Labels, Origin, connection_labels, plain, tell_of_resource};
use super::metric::{BUCKET, Family, NAME, Number};
use super::selection::{Keep, Prepared, Scale};
use crate::query::windows::{WindowSums, WindowTimes};
use common::contract::{QueryContext, QueryError};
use common::query::graph::Edge;
use common::query::states::{Quantile, StateList};
use common::query::{Groups, KeyValue};
use common::schedule::give_way;
use promql_parser::label::Matcher;
use std::collections::BTreeMap;

/// Values over time; `None` where there is none.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Series {
    pub(super) labels: Labels,
    pub(super) values: Vec<Option<f64>>,
}

impl Series {
    pub(super) fn get(&self, step: usize) -> Option<f64> {
        self.values.get(step).copied().flatten()
    }
}

/// The value of a label; empty where the series does not have it.
pub(super) fn label<'l>(labels: &'l Labels, name: &str) -> &'l str {
    labels.get(name).map_or("", String::as_str)
}

/// What is known of a series while groups are added to it.
enum Values<'g> {
    Sums(WindowSums),
    Times(WindowTimes<'g>),
}

/// What a function has computed of a group.
#[derive(Clone, Copy)]
enum Computed<'g> {
    Count(u64),
    Sum(f64),
    Times(&'g Quantile),
}

impl<'g> Computed<'g> {
    fn of(groups: &'g Groups, function: usize, group: usize) -> Option<Self> {
        match groups.states(function)? {
            StateList::Count(all) => all.get(group).map(|count| Self::Count(count.get())),
            StateList::Sum(all) => all.get(group).map(|sum| Self::Sum(sum.sum())),
            StateList::Quantile(all) => all.get(group).map(Self::Times),
            _ => None,
        }
    }
}

/// Groups that are looked at between pauses.
const GROUPS_PER_TURN: usize = 1 << 8;

/// About what a series takes beside its values.
pub(super) const SERIES_BYTES: usize = 256;

impl Prepared {
    /// The series of an answer. With `frequent`, all other span names are folded.
    ///
    /// # Errors
    /// Once the query is over, and where they need too much memory.
    pub(super) fn series(
        &self,
        groups: &Groups,
        frequent: Option<&FrequentNames>,
        context: &QueryContext,
    ) -> Result<Vec<Series>, QueryError> {
        let mut found: BTreeMap<Labels, Values<'_>> = BTreeMap::new();
        for group in 0..groups.len() {
            if group % GROUPS_PER_TURN == 0 {
                give_way()?;
            }
            let Some((labels, part)) = self.labels_of(groups, group) else {
                continue;
            };
            let windows = self.selection.windows.holding(part);
            if windows.is_empty() {
                continue;
            }
            for (bucket, computed) in self.numbers(groups, group) {
                let mut labels = labels.clone();
                if let Some(bucket) = bucket {
                    labels.insert(BUCKET.into(), bucket.to_owned());
                }
                if !self.matches(&labels) {
                    continue;
                }
                // After matching, because matchers refer to the real names.
                let mut labels = self.kept(labels);
                if let Some(frequent) = frequent {
                    frequent.fold(&mut labels);
                }
                if !found.contains_key(&labels) {
                    let bytes = SERIES_BYTES + self.selection.windows.count * size_of::<(i128, Option<f64>)>();
                    context.reserve(bytes, "computing series")?;
                }
                let values = found.entry(labels).or_insert_with(|| self.no_values());
                add(values, windows.clone(), computed);
            }
        }
        let mut series = Vec::with_capacity(found.len());
        for (labels, values) in found {
            give_way()?;
            let values = self.finish(values, context)?;
            if values.iter().any(Option::is_some) {
                series.push(Series { labels, values });
            }
        }
        Ok(series)
    }

    /// True if the series count spans and have their names as a label.
    pub(super) fn has_span_names(&self) -> bool {
        let is_kept = match &self.selection.keep {
            Keep::Own(_) => true,
            Keep::These(wanted) => wanted.contains(SPAN_NAME),
            Keep::AllBut(unwanted) => !unwanted.contains(SPAN_NAME),
        };
        is_kept && !self.selection.metric.is_of_usage() && self.span_name_position().is_some()
    }

    /// The position of the span name in the key of a group.
    fn span_name_position(&self) -> Option<usize> {
        let found = self.labels.iter().find(|(name, ..)| name == SPAN_NAME);
        found.map(|(_, _, position)| *position)
    }

    /// The span name of each group, whether it matches or not. This is much cheaper than [`Self::count_span_names`].
    pub(super) fn span_names<'g>(&self, groups: &'g Groups) -> impl Iterator<Item = &'g str> + use<'g> {
        let position = self.span_name_position();
        (0..groups.len()).filter_map(move |group| match groups.key(group).nth(position?)? {
            KeyValue::Text(name) => Some(name),
            _ => None,
        })
    }

    /// The number of matching spans by name.
    ///
    /// # Errors
    /// Once the query is over.
    pub(super) fn count_span_names(&self, groups: &Groups) -> Result<SpanNameCounts, QueryError> {
        let mut counts = SpanNameCounts::default();
        for group in 0..groups.len() {
            if group % GROUPS_PER_TURN == 0 {
                give_way()?;
            }
            let Some((mut labels, part)) = self.labels_of(groups, group) else {
                continue;
            };
            // A matcher on `le` chooses among the series of a group, and says nothing about its spans.
            if self.selection.windows.holding(part).is_empty() || !self.matches_except(&labels, &[NAME, BUCKET]) {
                continue;
            }
            // The last function sees every span of the group.
            let last = self.functions.last();
            let spans = match last.and_then(|function| Computed::of(groups, *function, group)) {
                Some(Computed::Count(spans)) => spans,
                Some(Computed::Times(times)) => times.count(),
                Some(Computed::Sum(_)) | None => continue,
            };
            if let Some(name) = labels.remove(SPAN_NAME) {
                counts.add(name, spans);
            }
        }
        Ok(counts)
    }

    /// What `read` finds in the groups that match, each with the labels of its series.
    ///
    /// # Errors
    /// Once the query is over.
    pub(super) fn each<T>(
        &self,
        groups: &Groups,
        read: fn(&Groups, usize) -> Option<T>,
    ) -> Result<Vec<(Labels, T)>, QueryError> {
        let mut found = Vec::new();
        for group in 0..groups.len() {
            if group % GROUPS_PER_TURN == 0 {
                give_way()?;
            }
            let Some((labels, _)) = self.labels_of(groups, group) else {
                continue;
            };
            if self.matches(&labels)
                && let Some(read) = read(groups, group)
            {
                found.push((self.kept(labels), read));
            }
        }
        Ok(found)
    }

    /// The labels of a group that are known, and the part of a window that it is of. Services without a name make no calls, and resources
    /// of which little is known no series.
    fn labels_of<'g>(&self, groups: &'g Groups, group: usize) -> Option<(Labels, Vec<KeyValue<'g>>)> {
        let edge = match self.selection.metric.of {
            Family::Calls => Some(Edge::of(groups, group)?),
            _ => None,
        };
        if edge
            .as_ref()
            .is_some_and(|edge| edge.client.is_empty() || edge.server.is_empty())
        {
            return None;
        }
        let mut keys = match &edge {
            Some(edge) => edge.keys.clone(),
            None => groups.key(group).collect(),
        };
        let part = keys.split_off(keys.len().saturating_sub(self.part_keys));
        let mut labels = Labels::new();
        for (name, origin, first) in &self.labels {
            let value = match (origin, &edge) {
                (Origin::Client, Some(edge)) => edge.client.to_string(),
                (Origin::Server, Some(edge)) => edge.server.to_string(),
                (Origin::Connection, Some(edge)) => connection_labels(edge.connection).0.to_owned(),
                (Origin::VirtualNode, Some(edge)) => connection_labels(edge.connection).1.to_owned(),
                (Origin::Part(place), _) => keys.get(*place).copied().map(plain).unwrap_or_default(),
                (Origin::Columns { columns, shown, .. }, _) => {
                    shown.text(keys.get(*first..first + columns.len()).unwrap_or_default())
                }
                _ => String::new(),
            };
            // Grafana takes nodes for uninstrumented where no series has this label at all.
            if !value.is_empty() || *origin == Origin::Connection {
                labels.insert(name.as_str().into(), value);
            }
        }
        let is_there = self.selection.metric.of != Family::Resources || tell_of_resource(&labels);
        is_there.then_some((labels, part))
    }

    /// The numbers of a group, of a histogram by bucket. None where nothing was counted: a series begins with its first span or failure,
    /// and has all of its buckets from then on.
    fn numbers<'g>(&self, groups: &'g Groups, group: usize) -> Vec<(Option<&'static str>, Computed<'g>)> {
        let in_parts = |computed| match (computed, self.selection.metric.number) {
            (Computed::Sum(sum), Number::Total { parts }) => Computed::Sum((sum * parts).round()),
            _ => computed,
        };
        let computed = |function: &usize| Computed::of(groups, *function, group).map(in_parts);
        let wanted: Vec<Computed<'_>> = self.functions.iter().filter_map(computed).collect();
        // The last one counts all.
        if matches!(wanted.last(), Some(Computed::Count(0))) {
            return Vec::new();
        }
        let names = match (self.selection.metric.number, self.selection.scale) {
            (Number::Buckets(unit), Scale::Latest | Scale::Whole | Scale::PerSecond) => unit.ends().map(Some).collect(),
            _ => vec![None],
        };
        names.into_iter().zip(wanted).collect()
    }

    fn matches(&self, labels: &Labels) -> bool {
        self.matches_except(labels, &[NAME])
    }

    fn matches_except(&self, labels: &Labels, ignored: &[&str]) -> bool {
        let holds = |matcher: &Matcher| {
            ignored.contains(&matcher.name.as_str()) || matcher.is_match(label(labels, &matcher.name))
        };
        let mut alternatives = self.selection.matchers.iter();
        alternatives.any(|matchers| matchers.iter().all(holds))
    }

    fn kept(&self, mut labels: Labels) -> Labels {
        match &self.selection.keep {
            Keep::Own(_) => {}
            Keep::These(wanted) => labels.retain(|name, _| wanted.contains(&**name)),
            Keep::AllBut(unwanted) => labels.retain(|name, _| !unwanted.contains(&**name)),
        }
        labels
    }

    fn no_values<'g>(&self) -> Values<'g> {
        match self.selection.scale {
            Scale::Quantile(_) => Values::Times(WindowTimes::default()),
            _ => Values::Sums(WindowSums::new(&self.selection.windows)),
        }
    }

    /// The value of each window. A series that is there at all counts 0 in windows without spans.
    fn finish(&self, values: Values<'_>, context: &QueryContext) -> Result<Vec<Option<f64>>, QueryError> {
        let selection = &self.selection;
        Ok(match values {
            Values::Times(times) => {
                let Scale::Quantile(share) = selection.scale else {
                    return Ok(Vec::new());
                };
                let unit = selection.unit().map_or(1.0, |unit| unit.nanos);
                let times = times.finish(selection.windows.count, share, context)?.into_iter();
                let value = |time: f64| no_quantile(share).unwrap_or(time / unit);
                times.map(|time| time.map(value)).collect()
            }
            Values::Sums(sums) => {
                let of_one = match selection.metric.number {
                    Number::Sum(unit) => unit.nanos,
                    Number::Total { parts } => parts,
                    _ => 1.0,
                };
                let parts = match selection.scale {
                    Scale::PerSecond => of_one * selection.windows.width as f64 / 1e9,
                    _ => of_one,
                };
                let is_one = selection.metric.number == Number::One;
                let value = |sum: i128| match sum {
                    0 if is_one || selection.has_gaps => None,
                    _ if is_one => Some(1.0),
                    sum => Some(sum as f64 / parts),
                };
                sums.finish().into_iter().map(value).collect()
            }
        })
    }
}

/// What stands for the quantile of a share that none can have, so that people see their mistake: a percentage, say.
fn no_quantile(share: f64) -> Option<f64> {
    match share {
        0.0..=1.0 => None,
        _ if share > 1.0 => Some(f64::INFINITY),
        _ if share < 0.0 => Some(f64::NEG_INFINITY),
        _ => Some(f64::NAN),
    }
}

fn add<'g>(values: &mut Values<'g>, windows: std::ops::Range<usize>, computed: Computed<'g>) {
    match (values, computed) {
        (Values::Sums(sums), Computed::Count(count)) => sums.add(windows, count.into()),
        (Values::Sums(sums), Computed::Sum(sum)) if !sum.is_nan() => sums.add(windows, sum as i128),
        (Values::Times(times), Computed::Times(more)) => times.add(windows, more),
        _ => {}
    }
}
