//! Reads how many spans each stored span represents. Statistical tests need this, because a span that represents twenty
//! is still one observation. Sampling rates differ between operations and change over time, so one mean for all spans
//! would hide incidents in unsampled operations and invent them in heavily sampled ones.

use super::SpanOperation;
use super::reader::{AnalysisReader, count, failed, group_by, group_number};
use super::time_steps::TimeSteps;
use common_model::ids::TraceId;
use common_model::span::sampling::{RateSource, SamplingRules, SamplingSigns};
use common_model::span::weight::{self, MAX_WEIGHT};
use common_model::time::{TimeRange, UnixNanos};
use common_model::value::AttrValue;
use common_plan::contract::{Estimate, QueryError};
use common_plan::query::sampling::input_column;
use common_plan::query::scalar::{BucketSize, BucketSpec};
use common_plan::query::{Column, GroupKey, GroupKeyValue, SpanFilter};
use common_plan::schedule::maybe_yield;
use hashbrown::HashMap;

/// The group keys from which the weight of a group's spans follows.
pub(super) struct WeightKeys {
    /// The weight of downsampling, then each input of `rules` that can change a weight.
    pub(super) keys: Vec<GroupKey>,
    /// `None` if no span has a sampling weight.
    rules: Option<SamplingRules>,
}

impl WeightKeys {
    /// Returns `None` if all spans that `reader` has counted so far have weight 1.
    pub(super) fn for_reader(reader: &AnalysisReader<'_>) -> Option<Self> {
        let context = reader.context;
        let caveats = context.caveats();
        let mut rules = context
            .sampling_rules()
            .filter(|_| caveats.has_estimate(Estimate::Sampled))
            .cloned();
        if caveats.sampling_signs().contains(SamplingSigns::UNCONFIRMED_WEIGHT) {
            rules = rules.map(|rules| rules.with_confirmed_weights(caveats.trace_state_weights().roots));
        }
        let mut keys = vec![group_by(Column::weight())];
        for input in rules.iter().flat_map(SamplingRules::readers) {
            if input.applied_sources().next().is_none() {
                continue;
            }
            // Trace states may hold a random value per trace, so they are reduced to their threshold.
            let is_threshold =
                |source: &RateSource| matches!(source, RateSource::Threshold | RateSource::UncheckedThreshold);
            let bucket = input.applied_sources().all(is_threshold).then_some(BucketSpec {
                size: BucketSize::Sampling,
                offset: 0.0,
            });
            let column = input_column(&input.input);
            keys.push(GroupKey { column, bucket });
        }
        (rules.is_some() || caveats.has_estimate(Estimate::Downsampled)).then_some(Self { keys, rules })
    }

    /// Keeps the random values, for a query that has a group per trace anyway.
    pub(super) fn per_trace(mut self) -> Self {
        self.keys.iter_mut().for_each(|key| key.bucket = None);
        self
    }

    /// Consumes the parts of a group's key that belong to these keys, and returns the weight. `spans` is the group's
    /// weighted count.
    pub(super) fn read<'k>(&self, key: &mut impl Iterator<Item = GroupKeyValue<'k>>, spans: f64) -> f64 {
        // The key lacks the randomness, so this uses an id that is consistent with every threshold. If the group
        // counts far less than one such span, the stores have rejected its threshold.
        let weight = self.read_for_trace(key, &TraceId([u8::MAX; 16]));
        if spans * 2.0 < weight { 1.0 } else { weight }
    }

    /// Like [`Self::read`], for a group within one trace.
    pub(super) fn read_for_trace<'k>(&self, key: &mut impl Iterator<Item = GroupKeyValue<'k>>, trace: &TraceId) -> f64 {
        let mut values = self.keys.iter().zip(key).map(|(key, value)| match value {
            GroupKeyValue::Int(threshold) if key.bucket.is_some() => {
                Some(AttrValue::Str(format!("ot=th:{threshold:014x}").into()))
            }
            value => to_attribute_value(value),
        });
        let downsampling = f64::from(weight::from_value(values.next().flatten().as_ref()));
        let Some(rules) = &self.rules else {
            return downsampling;
        };
        let inputs = rules.readers().iter();
        let rates = rules.read(inputs.map(|input| input.applied_sources().next().and_then(|_| values.next()?)));
        let signs = rules.weight(&rates, trace).signs;
        if signs.contains(SamplingSigns::UNCONFIRMED_WEIGHT) {
            return downsampling;
        }
        let (sampling, _) = rates.adjusted_count(rules.settings().max_weight, trace);
        (downsampling * sampling).min(MAX_WEIGHT.into())
    }
}

fn to_attribute_value(value: GroupKeyValue<'_>) -> Option<AttrValue> {
    match value {
        GroupKeyValue::Text(text) => Some(text.into()),
        GroupKeyValue::Int(number) => Some(number.into()),
        GroupKeyValue::Double(number) => Some(number.into()),
        _ => None,
    }
}

/// The mean weight over all represented spans. It is the factor by which sampling inflates the variance of their count.
#[derive(Clone, Copy, Default)]
pub(super) struct MeanWeight {
    spans: f64,
    weights: f64,
}

impl MeanWeight {
    /// Adds `spans` represented spans whose stored spans have this weight.
    pub(super) fn add(&mut self, weight: f64, spans: f64) {
        self.spans += spans;
        self.weights += weight * spans;
    }

    pub(super) fn get(self) -> f64 {
        if self.spans > 0.0 {
            self.weights / self.spans
        } else {
            1.0
        }
    }
}

/// The spans of one time step that have the same weight.
#[derive(Clone, Copy)]
struct WeightCell {
    step_start: UnixNanos,
    weight: f64,
    failed: f64,
    others: f64,
}

/// The weights of spans by operation and time step.
#[derive(Default)]
pub(super) struct OperationWeights {
    /// Each cell is listed under its operation, and under the same operation without a name.
    cells: HashMap<SpanOperation, Vec<WeightCell>>,
    all: MeanWeight,
}

impl OperationWeights {
    /// Reads the weights of the spans in `range` that match `filter`. Must be called after counting them.
    pub(super) fn read(
        reader: &AnalysisReader<'_>,
        range: TimeRange,
        steps: TimeSteps,
        filter: &SpanFilter,
    ) -> Result<Self, QueryError> {
        let mut weights = Self::default();
        let Some(weight_keys) = WeightKeys::for_reader(reader) else {
            return Ok(weights);
        };
        let mut by = vec![steps.group_key()];
        by.extend(weight_keys.keys.iter().cloned());
        let groups = reader.aggregate_operations(range, filter, by, &[count(None), count(Some(failed()))])?;
        for group in 0..groups.len() {
            if group % 1024 == 0 {
                maybe_yield()?;
            }
            let mut key = groups.key(group);
            let [all, failed] = [0, 1].map(|function| group_number(&groups, function, group));
            let cell = WeightCell {
                step_start: steps.start(steps.index_of_key(key.next())),
                weight: weight_keys.read(&mut key, all),
                failed,
                others: all - failed,
            };
            weights.all.add(cell.weight, all);
            let operation = SpanOperation::from_group_key(&mut key);
            if operation.name.is_some() {
                weights.cells.entry(operation.without_name()).or_default().push(cell);
            }
            weights.cells.entry(operation).or_default().push(cell);
        }
        Ok(weights)
    }

    /// Returns the [mean weights](MeanWeight) of an operation's failed spans and of its other spans, in the steps that
    /// start within `range`. If the weights are from a sample without such spans, those of similar spans are used.
    pub(super) fn means(&self, operation: &SpanOperation, range: TimeRange) -> [f64; 2] {
        let cells = self
            .cells
            .get(operation)
            .or_else(|| self.cells.get(&operation.without_name()));
        let mut failed = MeanWeight::default();
        let mut others = MeanWeight::default();
        for cell in cells
            .into_iter()
            .flatten()
            .filter(|cell| range.contains(cell.step_start))
        {
            failed.add(cell.weight, cell.failed);
            others.add(cell.weight, cell.others);
        }
        let others = if others.spans > 0.0 { others } else { self.all };
        let failed = if failed.spans > 0.0 { failed } else { others };
        [failed.get(), others.get()]
    }
}
