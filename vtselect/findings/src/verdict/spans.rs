//! Reads the requests, errors and calls of one version.

use super::decision::{RequestCell, RequestSample};
use crate::operation::kind_filter;
use crate::reader::{AnalysisReader, count, failed, group_by, group_number, median_duration};
use crate::time_steps::TimeSteps;
use crate::weights::WeightKeys;
use common_model::span::SpanKind;
use common_model::time::TimeRange;
use common_plan::contract::QueryError;
use common_plan::query::derived::{DerivedField, Outcome};
use common_plan::query::states::State;
use common_plan::query::{GroupKeyValue, SpanFilter};
use common_plan::schedule::maybe_yield;
use std::collections::BTreeMap;

/// Enough time steps to estimate the variance between them, and few enough for a burst to fit into one or two.
pub(super) const TIME_STEPS: u64 = 12;
const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// The spans of one version of a service in a period.
pub(super) struct VersionSpans<'a> {
    pub(super) reader: &'a AnalysisReader<'a>,
    pub(super) period: TimeRange,
    pub(super) filter: SpanFilter,
}

impl VersionSpans<'_> {
    /// Reads the spans that match `requests`.
    pub(super) fn read_requests(&self, requests: &SpanFilter) -> Result<RequestSample, QueryError> {
        let filter = self.filter.clone().and(requests.clone());
        // Counting tells the reader whether any of these spans has a weight.
        self.reader
            .aggregate(self.period, filter.clone(), Vec::new(), vec![count(None)])?;
        let weight_keys = WeightKeys::for_reader(self.reader);
        let length = self.period.end.0.saturating_sub(self.period.start.0);
        let seconds = length.div_ceil(TIME_STEPS * NANOS_PER_SECOND).max(1);
        let steps = TimeSteps::new(self.period, seconds * NANOS_PER_SECOND);
        let mut by = vec![steps.group_key(), group_by(DerivedField::Operation.column())];
        by.extend(weight_keys.iter().flat_map(|weights| weights.keys.iter().cloned()));
        let refused = count(Some(Outcome::Refused.filter()));
        let functions = vec![count(None), count(Some(failed())), median_duration(), refused];
        let groups = self.reader.aggregate(self.period, filter, by, functions)?;

        let mut sample = RequestSample::new();
        for group in 0..groups.len() {
            maybe_yield()?;
            let Some(State::Quantile(durations)) = groups.states(2).and_then(|states| states.get(group)) else {
                return Err(QueryError::unexpected());
            };
            let requests = group_number(&groups, 0, group);
            if requests <= 0.0 {
                continue;
            }
            let mut key = groups.key(group);
            let step = steps.index_of_key(key.next());
            let operation = key.next().map(GroupKeyValue::text).unwrap_or_default().into_owned();
            let weight = weight_keys.as_ref().map(|weights| weights.read(&mut key, requests));
            let cell = RequestCell {
                step,
                step_seconds: seconds as f64,
                weight: weight.unwrap_or(1.0),
                requests,
                failed: group_number(&groups, 1, group),
                refused: group_number(&groups, 3, group),
                durations: durations
                    .numbers()
                    .map(|(nanos, spans)| (nanos, spans as f64))
                    .collect(),
            };
            sample.entry(operation).or_default().push(cell);
        }
        Ok(sample)
    }

    /// Counts the failed spans that match `requests`, by their error.
    pub(super) fn count_errors(&self, requests: &SpanFilter) -> Result<BTreeMap<String, f64>, QueryError> {
        self.count_by(DerivedField::Error, requests.clone().and(failed()))
    }

    /// Counts the outgoing calls by their operation.
    pub(super) fn count_calls(&self) -> Result<BTreeMap<String, f64>, QueryError> {
        self.count_by(DerivedField::Operation, kind_filter(SpanKind::CLIENT))
    }

    fn count_by(&self, field: DerivedField, filter: SpanFilter) -> Result<BTreeMap<String, f64>, QueryError> {
        let filter = self.filter.clone().and(filter);
        let mut counts = self.reader.count_by(self.period, filter, field.column())?;
        counts.remove("");
        Ok(counts)
    }
}
