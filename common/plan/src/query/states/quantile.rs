//! Quantiles in natural order. They are exact for few values, and have a bounded relative error for many.

use super::sample::StringSample;
use super::sketch::QuantileSketch;
use super::{Extreme, MergeableState, MinOrMax, SharedStr};
use crate::query::natural_order::OrderKey;
use crate::query::scalar::{format_duration, format_float, parse_canonical_int};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// Quantiles of up to this many non-empty values are exact and keep the values' original form, unless the query runs
/// low on memory ([`Quantile::compact`]).
pub const MAX_EXACT_VALUES: usize = 10_000;

/// Maximum relative error of a quantile over more numbers than that. The minimum and maximum stay exact. Non-numeric
/// strings are sampled in that case.
pub const RELATIVE_ERROR: f64 = super::sketch::RELATIVE_ERROR;

/// Maximum weight that is represented by copies of a value. Without this limit, every row of a block could become a
/// group that holds thousands of copies.
const MAX_VALUE_COPIES: u64 = 100;

/// The state of a quantile function: the distribution of the values seen so far.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Quantile {
    /// Number of empty values, which sort first.
    empty: u64,
    #[serde(with = "crate::wire::packed")]
    ints: Vec<i64>,
    floats: Vec<f64>,
    texts: Vec<SharedStr>,
    text_bytes: usize,
    /// Holds all non-empty values once there are too many to store exactly.
    spilled: Option<Box<ApproximateDistribution>>,
    /// Always `None`. The wire schema has a field here.
    reserved: Option<()>,
}

/// An approximate summary of many values.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct ApproximateDistribution {
    numbers: QuantileSketch,
    forms: NumberNotations,
    others: StringSample,
    least: Extreme,
    greatest: Extreme,
}

/// The notations in which numbers were given.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
struct NumberNotations {
    ints: bool,
    durations: bool,
    others: bool,
}

impl Quantile {
    /// Creates a state that holds these exact integers.
    pub(crate) fn from_ints(ints: Vec<i64>) -> Self {
        Self {
            ints,
            ..Self::default()
        }
    }

    /// Returns the exact integers, if the state holds nothing else.
    pub(crate) fn only_ints(&self) -> Option<&[i64]> {
        let has_others = self.empty > 0 || !self.floats.is_empty() || !self.texts.is_empty() || self.spilled.is_some();
        (!has_others).then_some(self.ints.as_slice())
    }

    /// Adds an integer.
    pub fn update_i64(&mut self, value: i64) {
        match &mut self.spilled {
            Some(spilled) => spilled.add_ints(&[value]),
            None => {
                self.ints.push(value);
                self.spill_if_needed();
            }
        }
    }

    /// Adds integers.
    pub fn update_i64s(&mut self, values: &[i64]) {
        if self.spilled.is_some() || self.non_empty_count() + values.len() as u64 > MAX_EXACT_VALUES as u64 {
            // If the values were already spilled, this moves nothing.
            self.spill().add_ints(values);
        } else {
            self.ints.extend_from_slice(values);
        }
    }

    /// Adds `total` non-negative integers, of which only the minimum and the maximum are known exactly. `buckets` has
    /// approximate values between those two, in any order, with their counts.
    pub fn update_histogram(
        &mut self,
        buckets: impl Iterator<Item = (i64, u64)>,
        total: u64,
        (least, greatest): (i64, i64),
    ) {
        // A few values take less memory than a sketch.
        if self.spilled.is_some() || total > MAX_VALUE_COPIES {
            let spilled = self.spill();
            spilled.add_int_extremes(least, greatest);
            return spilled.numbers.add_counted(buckets, total, (least, greatest));
        }
        let start = self.ints.len();
        self.ints.reserve(total as usize);
        buckets.for_each(|(value, times)| self.ints.extend(std::iter::repeat_n(value, times.min(total) as usize)));
        if let Some(value) = self.ints.iter_mut().skip(start).min() {
            *value = least;
        }
        if let Some(value) = self.ints.iter_mut().skip(start).max() {
            *value = greatest;
        }
        self.spill_if_needed();
    }

    /// Adds a number. NaN is ignored.
    pub fn update_f64(&mut self, value: f64) {
        if value.is_nan() {
            return;
        }
        match &mut self.spilled {
            Some(spilled) => spilled.add_float(value),
            None => {
                self.floats.push(value);
                self.spill_if_needed();
            }
        }
    }

    /// Adds a string, which may be a number in any notation.
    pub fn update_text(&mut self, value: &SharedStr) {
        if value.is_empty() {
            self.empty += 1;
        } else if let Some(n) = parse_canonical_int(value) {
            self.update_i64(n);
        } else if let Some(spilled) = &mut self.spilled {
            spilled.add_text(value);
        } else {
            self.text_bytes += value.len();
            self.texts.push(value.clone());
            self.spill_if_needed();
        }
    }

    /// Applies `update` with the weight `times`.
    pub fn update_times(&mut self, times: u64, update: impl FnOnce(&mut Self)) {
        if times == 1 {
            return update(self);
        }
        let mut once = Self::default();
        update(&mut once);
        once.scale(times);
        self.merge(once);
    }

    /// Adds `times` rows that lack the value.
    pub fn update_missing(&mut self, times: u64) {
        self.empty += times;
    }

    /// Replaces exact numbers with the sketch if that uses less memory. Strings are kept, because a sample of them
    /// would not be smaller.
    pub fn compact(&mut self) {
        if self.spilled.is_none() && self.texts.is_empty() && self.is_larger_than_sketch() {
            self.spill();
        }
        if let Some(spilled) = &mut self.spilled {
            spilled.numbers.shrink_to_fit();
        }
    }

    fn is_larger_than_sketch(&self) -> bool {
        let Some(available) = self.memory_bytes().checked_sub(size_of::<ApproximateDistribution>()) else {
            return false;
        };
        QuantileSketch::bytes_for(self.numbers().map(|(number, _)| number)) < available
    }

    /// The number of values, empty ones included.
    pub fn count(&self) -> u64 {
        self.empty + self.non_empty_count()
    }

    /// Returns the `phi` quantile as a string, or the empty string if there were no values.
    pub fn text(&self, phi: f64) -> SharedStr {
        let Some(rank) = self.rank(phi) else {
            return SharedStr::default();
        };
        match &self.spilled {
            Some(spilled) if rank == 0 => spilled.least.text(),
            Some(spilled) if rank + 1 >= self.non_empty_count() => spilled.greatest.text(),
            Some(spilled) => spilled.value_at_rank(rank),
            None => self.exact_value_at(rank),
        }
    }

    /// Returns all numbers with their counts, for callers that subtract some of them again. Beyond
    /// [`MAX_EXACT_VALUES`], only the minimum and maximum are exact, and the others are within [`RELATIVE_ERROR`].
    /// Non-numeric values are omitted.
    pub fn numbers(&self) -> impl Iterator<Item = (f64, u64)> {
        let ints = self.ints.iter().map(|int| *int as f64);
        let exact = ints.chain(self.floats.iter().copied()).map(|number| (number, 1));
        exact.chain(self.spilled.iter().flat_map(|spilled| spilled.all_numbers()))
    }

    /// Returns the `fraction` quantile of the [numbers](Self::numbers) of all `parts`, or `None` if they have none. It
    /// is exact if all parts are.
    pub fn of_all(parts: &[&Self], fraction: f64) -> Option<f64> {
        let rank_among = |count: u64| Some(((fraction * count as f64) as u64).min(count.checked_sub(1)?));
        let mut exact = Vec::new();
        // Most windows have a single part, whose sketch need not be copied.
        let mut sketch = Cow::<QuantileSketch>::default();
        let mut least = f64::INFINITY;
        let mut greatest = f64::NEG_INFINITY;
        for part in parts {
            exact.extend(
                part.ints
                    .iter()
                    .map(|int| *int as f64)
                    .chain(part.floats.iter().copied()),
            );
            if let Some(spilled) = &part.spilled {
                if sketch.count() == 0 {
                    sketch = Cow::Borrowed(&spilled.numbers);
                } else {
                    sketch.to_mut().merge(spilled.numbers.clone());
                }
                least = least.min(spilled.least.number().unwrap_or(f64::NEG_INFINITY));
                greatest = greatest.max(spilled.greatest.number().unwrap_or(f64::INFINITY));
            }
        }
        if sketch.count() == 0 {
            let rank = rank_among(exact.len() as u64)?;
            return Some(*exact.select_nth_unstable_by(rank as usize, f64::total_cmp).1);
        }
        for number in exact {
            sketch.to_mut().add(number, 1);
            least = least.min(number);
            greatest = greatest.max(number);
        }
        Some(match rank_among(sketch.count())? {
            0 if least.is_finite() => least,
            rank if rank + 1 == sketch.count() && greatest.is_finite() => greatest,
            rank => sketch.value_at_rank(rank).max(least).min(greatest),
        })
    }

    /// Returns a close upper bound on the number of items that [`Self::numbers`] yields.
    pub fn number_count(&self) -> usize {
        let approximate = self.spilled.as_ref();
        self.ints.len() + self.floats.len() + approximate.map_or(0, |spilled| spilled.numbers.bucket_count() + 2)
    }

    /// Returns the rank of a quantile among the non-empty values, or `None` if the quantile is an empty value.
    fn rank(&self, phi: f64) -> Option<u64> {
        let total = self.count();
        let rank = ((phi * total as f64) as u64).min(total.saturating_sub(1));
        rank.checked_sub(self.empty)
    }

    fn exact_value_at(&self, rank: u64) -> SharedStr {
        let rank = usize::try_from(rank).unwrap_or(usize::MAX);
        if self.floats.is_empty() && self.texts.is_empty() {
            let mut ints = self.ints.clone();
            return if rank < ints.len() {
                ints.select_nth_unstable(rank).1.to_string().into()
            } else {
                SharedStr::default()
            };
        }
        let ints = self
            .ints
            .iter()
            .map(|n| (OrderKey::integer(*n), SharedStr::from(n.to_string())));
        let floats = self
            .floats
            .iter()
            .map(|f| (OrderKey::float(*f), SharedStr::from(format_float(*f))));
        let texts = self.texts.iter().map(|text| (OrderKey::new(text), text.clone()));
        let mut all: Vec<_> = ints.chain(floats).chain(texts).collect();
        if rank < all.len() {
            all.select_nth_unstable(rank).1.1.clone()
        } else {
            SharedStr::default()
        }
    }

    /// Returns the number of non-empty values.
    fn non_empty_count(&self) -> u64 {
        match &self.spilled {
            Some(spilled) => spilled.count(),
            None => (self.ints.len() + self.floats.len() + self.texts.len()) as u64,
        }
    }

    fn spill_if_needed(&mut self) {
        if self.spilled.is_none() && self.non_empty_count() > MAX_EXACT_VALUES as u64 {
            self.spill();
        }
    }

    /// Moves all exact values into the approximate summary.
    fn spill(&mut self) -> &mut ApproximateDistribution {
        let ints = std::mem::take(&mut self.ints);
        let floats = std::mem::take(&mut self.floats);
        let texts = std::mem::take(&mut self.texts);
        self.text_bytes = 0;
        let spilled = self.spilled.get_or_insert_default();
        spilled.add_ints(&ints);
        floats.into_iter().for_each(|f| spilled.add_float(f));
        texts.iter().for_each(|text| spilled.add_text(text));
        spilled
    }
}

impl Default for ApproximateDistribution {
    fn default() -> Self {
        Self {
            numbers: QuantileSketch::default(),
            forms: NumberNotations::default(),
            others: StringSample::default(),
            least: Extreme::new(MinOrMax::Least),
            greatest: Extreme::new(MinOrMax::Greatest),
        }
    }
}

impl ApproximateDistribution {
    fn add_ints(&mut self, values: &[i64]) {
        let (Some(least), Some(greatest)) = (values.iter().min(), values.iter().max()) else {
            return;
        };
        self.add_int_extremes(*least, *greatest);
        self.numbers.add_ints(values, (*least, *greatest));
    }

    fn add_int_extremes(&mut self, least: i64, greatest: i64) {
        self.forms.ints = true;
        self.least.update_i64(least);
        self.greatest.update_i64(greatest);
    }

    fn add_float(&mut self, value: f64) {
        self.forms.others = true;
        self.numbers.add(value, 1);
        self.least.update_f64(value);
        self.greatest.update_f64(value);
    }

    fn add_text(&mut self, value: &SharedStr) {
        match OrderKey::new(value).number() {
            Some(number) => {
                // Duration units end with s, m, h, d, w or y. Size units end with a capital letter or i.
                let duration = value.ends_with(|c: char| "smhdwy".contains(c));
                self.forms.durations |= duration;
                self.forms.others |= !duration;
                self.numbers.add(number, 1);
            }
            None => self.others.add(value.clone()),
        }
        self.least.update_text(value);
        self.greatest.update_text(value);
    }

    fn count(&self) -> u64 {
        self.numbers.count() + self.others.count()
    }

    fn all_numbers(&self) -> Vec<(f64, u64)> {
        let mut numbers = self.numbers.sorted_counts();
        let (Some(least), Some(greatest)) = (self.least.number(), self.greatest.number()) else {
            return numbers;
        };
        let count = self.numbers.count();
        if least <= greatest && count > 1 {
            let within = numbers.iter_mut().map(|(number, _)| number);
            within.for_each(|number| *number = number.clamp(least, greatest));
            // The minimum and maximum are known exactly. Each replaces one number in the outermost buckets.
            if let Some((_, times)) = numbers.first_mut() {
                *times -= 1;
            }
            if let Some((_, times)) = numbers.last_mut() {
                *times -= 1;
            }
            numbers.extend([(least, 1), (greatest, 1)]);
        }
        numbers
    }

    fn value_at_rank(&self, rank: u64) -> SharedStr {
        match rank.checked_sub(self.numbers.count()) {
            Some(rank) => self.others.value_at_rank(rank),
            None => self.forms.format(self.numbers.value_at_rank(rank)).into(),
        }
    }
}

impl NumberNotations {
    fn merge(&mut self, other: Self) {
        self.ints |= other.ints;
        self.durations |= other.durations;
        self.others |= other.others;
    }

    /// Formats a number in the notation that all values share.
    fn format(self, number: f64) -> String {
        match self {
            Self {
                ints: true,
                durations: false,
                others: false,
            } => format_float(number.round()),
            Self {
                ints: false,
                durations: true,
                others: false,
            } => format_duration(number.round() as i64),
            _ => format_float(number),
        }
    }
}

impl MergeableState for Quantile {
    fn merge(&mut self, other: Self) {
        self.empty += other.empty;
        if let Some(source) = other.spilled {
            let target = self.spill();
            target.numbers.merge(source.numbers);
            target.forms.merge(source.forms);
            target.others.merge(source.others);
            target.least.merge(source.least);
            target.greatest.merge(source.greatest);
        }
        match &mut self.spilled {
            Some(spilled) => {
                spilled.add_ints(&other.ints);
                other.floats.into_iter().for_each(|f| spilled.add_float(f));
                other.texts.iter().for_each(|text| spilled.add_text(text));
            }
            None => {
                self.ints.extend(other.ints);
                self.floats.extend(other.floats);
                self.texts.extend(other.texts);
                self.text_bytes += other.text_bytes;
                self.spill_if_needed();
            }
        }
    }

    fn scale(&mut self, times: u64) {
        self.empty *= times;
        if times == 1 || self.non_empty_count() == 0 {
            return;
        }
        if self.spilled.is_some()
            || times > MAX_VALUE_COPIES
            || self.non_empty_count() * times > MAX_EXACT_VALUES as u64
        {
            let spilled = self.spill();
            spilled.numbers.scale(times);
            spilled.others.scale(times);
            return;
        }
        let copies = times as usize;
        self.ints = self.ints.repeat(copies);
        self.floats = self.floats.repeat(copies);
        self.texts = std::iter::repeat_n(&self.texts, copies).flatten().cloned().collect();
    }

    fn memory_bytes(&self) -> usize {
        let exact = (self.ints.capacity() + self.floats.capacity()) * size_of::<i64>();
        let texts = self.texts.capacity() * (size_of::<SharedStr>() + 16) + self.text_bytes;
        let spilled = self.spilled.as_ref().map_or(0, |spilled| {
            size_of::<ApproximateDistribution>() + spilled.numbers.memory_bytes() + spilled.others.memory_bytes()
        });
        exact + texts + spilled
    }
}
