//! Quantiles in natural order: exact for few values, then within a relative error.

use super::super::natural_order::OrderKey;
use super::super::scalar::{format_duration, format_float, parse_canonical_int};
use super::sample::Sample;
use super::sketch::Sketch;
use super::{End, Extreme, Partial, Text};
use serde::{Deserialize, Serialize};

/// Quantiles of up to so many values that are not empty are exact, and shown as the values were given, unless the query
/// runs short of memory ([`Quantile::compact`]).
pub const EXACT_VALUES: usize = 10_000;

/// Quantiles of more numbers differ from an exact one by at most this share of it. The least and the greatest value
/// stay exact. Other text is sampled then.
pub const RELATIVE_ERROR: f64 = super::sketch::RELATIVE_ERROR;

/// A value that counts more often is not kept that often: each row of a block could be a group that holds thousands.
const MOST_COPIES: u64 = 100;

/// The values so far.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Quantile {
    /// Empty values, which come first.
    empty: u64,
    #[serde(with = "crate::wire::packed")]
    ints: Vec<i64>,
    floats: Vec<f64>,
    texts: Vec<Text>,
    text_bytes: usize,
    /// Holds all values that are not empty once there are too many to keep.
    spilled: Option<Box<Spilled>>,
    /// Nothing. Earlier releases have something here that they are never sent
    reserved: Option<()>,
}

/// Many values.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Spilled {
    numbers: Sketch,
    forms: Forms,
    others: Sample,
    least: Extreme,
    greatest: Extreme,
}

/// In which forms numbers were given.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
struct Forms {
    ints: bool,
    durations: bool,
    others: bool,
}

impl Quantile {
    /// Adds an integer.
    pub fn update_i64(&mut self, value: i64) {
        match &mut self.spilled {
            Some(spilled) => spilled.add_ints(&[value]),
            None => {
                self.ints.push(value);
                self.spill_if_many();
            }
        }
    }

    /// Adds integers.
    pub fn update_i64s(&mut self, values: &[i64]) {
        if self.spilled.is_some() || self.values() + values.len() as u64 > EXACT_VALUES as u64 {
            // Nothing is left to move where this was done before.
            self.spill().add_ints(values);
        } else {
            self.ints.extend_from_slice(values);
        }
    }

    /// Adds a number; what is not a number does not count.
    pub fn update_f64(&mut self, value: f64) {
        if value.is_nan() {
            return;
        }
        match &mut self.spilled {
            Some(spilled) => spilled.add_float(value),
            None => {
                self.floats.push(value);
                self.spill_if_many();
            }
        }
    }

    /// Adds a text, in any of the forms of a number or not.
    pub fn update_text(&mut self, value: &Text) {
        if value.is_empty() {
            self.empty += 1;
        } else if let Some(n) = parse_canonical_int(value) {
            self.update_i64(n);
        } else if let Some(spilled) = &mut self.spilled {
            spilled.add_text(value);
        } else {
            self.text_bytes += value.len();
            self.texts.push(value.clone());
            self.spill_if_many();
        }
    }

    /// Adds what `update` adds to a state, so many times.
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

    /// Replaces exact numbers by the sketch if that takes less memory. Strings are kept: a sample of them would be no smaller.
    pub fn compact(&mut self) {
        if self.spilled.is_none() && self.texts.is_empty() && self.is_larger_than_sketch() {
            self.spill();
        }
        if let Some(spilled) = &mut self.spilled {
            spilled.numbers.shrink_to_fit();
        }
    }

    fn is_larger_than_sketch(&self) -> bool {
        let Some(available) = self.memory_bytes().checked_sub(size_of::<Spilled>()) else {
            return false;
        };
        Sketch::bytes_for(self.numbers().map(|(number, _)| number)) < available
    }

    /// The number of values, empty ones included.
    pub fn count(&self) -> u64 {
        self.empty + self.values()
    }

    /// The value with the share `phi` of the values below it; empty when there was none.
    pub fn text(&self, phi: f64) -> Text {
        let Some(rank) = self.rank(phi) else {
            return Text::default();
        };
        match &self.spilled {
            Some(spilled) if rank == 0 => spilled.least.text(),
            Some(spilled) if rank + 1 >= self.values() => spilled.greatest.text(),
            Some(spilled) => spilled.at(rank),
            None => self.exact(rank),
        }
    }

    /// All numbers, each with how often it was there, for those who take some away again. Of more than [`EXACT_VALUES`] only the
    /// least and the greatest are exact, and the others as near as [`RELATIVE_ERROR`] says. What is no number is left out.
    pub fn numbers(&self) -> impl Iterator<Item = (f64, u64)> {
        let ints = self.ints.iter().map(|int| *int as f64);
        let kept = ints.chain(self.floats.iter().copied()).map(|number| (number, 1));
        kept.chain(self.spilled.iter().flat_map(|spilled| spilled.all_numbers()))
    }

    /// How many [`Self::numbers`] gives, or a little more.
    pub fn number_count(&self) -> usize {
        let many = self.spilled.as_ref();
        self.ints.len() + self.floats.len() + many.map_or(0, |spilled| spilled.numbers.buckets() + 2)
    }

    /// The place of a quantile among the values that are not empty; `None` if it is empty.
    fn rank(&self, phi: f64) -> Option<u64> {
        let total = self.count();
        let rank = ((phi * total as f64) as u64).min(total.saturating_sub(1));
        rank.checked_sub(self.empty)
    }

    fn exact(&self, rank: u64) -> Text {
        let rank = usize::try_from(rank).unwrap_or(usize::MAX);
        if self.floats.is_empty() && self.texts.is_empty() {
            let mut ints = self.ints.clone();
            return match rank < ints.len() {
                true => ints.select_nth_unstable(rank).1.to_string().into(),
                false => Text::default(),
            };
        }
        let ints = self
            .ints
            .iter()
            .map(|n| (OrderKey::integer(*n), Text::from(n.to_string())));
        let floats = self
            .floats
            .iter()
            .map(|f| (OrderKey::float(*f), Text::from(format_float(*f))));
        let texts = self.texts.iter().map(|text| (OrderKey::new(text), text.clone()));
        let mut all: Vec<_> = ints.chain(floats).chain(texts).collect();
        match rank < all.len() {
            true => all.select_nth_unstable(rank).1.1.clone(),
            false => Text::default(),
        }
    }

    /// Number of values that are not empty.
    fn values(&self) -> u64 {
        match &self.spilled {
            Some(spilled) => spilled.count(),
            None => (self.ints.len() + self.floats.len() + self.texts.len()) as u64,
        }
    }

    fn spill_if_many(&mut self) {
        if self.spilled.is_none() && self.values() > EXACT_VALUES as u64 {
            self.spill();
        }
    }

    /// Moves all values to what holds many.
    fn spill(&mut self) -> &mut Spilled {
        let (ints, floats) = (std::mem::take(&mut self.ints), std::mem::take(&mut self.floats));
        let texts = std::mem::take(&mut self.texts);
        self.text_bytes = 0;
        let spilled = self.spilled.get_or_insert_default();
        spilled.add_ints(&ints);
        floats.into_iter().for_each(|f| spilled.add_float(f));
        texts.iter().for_each(|text| spilled.add_text(text));
        spilled
    }
}

impl Default for Spilled {
    fn default() -> Self {
        Self {
            numbers: Sketch::default(),
            forms: Forms::default(),
            others: Sample::default(),
            least: Extreme::new(End::Least),
            greatest: Extreme::new(End::Greatest),
        }
    }
}

impl Spilled {
    fn add_ints(&mut self, values: &[i64]) {
        let (Some(least), Some(greatest)) = (values.iter().min(), values.iter().max()) else {
            return;
        };
        self.forms.ints = true;
        self.least.update_i64(*least);
        self.greatest.update_i64(*greatest);
        self.numbers.add_ints(values, (*least, *greatest));
    }

    fn add_float(&mut self, value: f64) {
        self.forms.others = true;
        self.numbers.add(value, 1);
        self.least.update_f64(value);
        self.greatest.update_f64(value);
    }

    fn add_text(&mut self, value: &Text) {
        match OrderKey::new(value).number() {
            Some(number) => {
                // Units of durations end with s, m, h, d, w or y; those of sizes with capital letters or i.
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
        let mut numbers = self.numbers.in_order();
        let ends = [&self.least, &self.greatest].map(|end| end.text().parse::<f64>());
        let [Ok(least), Ok(greatest)] = ends else {
            return numbers;
        };
        let count = self.numbers.count();
        if least <= greatest && count > 1 {
            let within = numbers.iter_mut().map(|(number, _)| number);
            within.for_each(|number| *number = number.clamp(least, greatest));
            // The least and the greatest are known exactly: each takes the place of one number in the outermost buckets.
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

    fn at(&self, rank: u64) -> Text {
        match rank.checked_sub(self.numbers.count()) {
            Some(rank) => self.others.at(rank),
            None => self.forms.show(self.numbers.at(rank)).into(),
        }
    }
}

impl Forms {
    fn merge(&mut self, other: Self) {
        self.ints |= other.ints;
        self.durations |= other.durations;
        self.others |= other.others;
    }

    /// A number in the form that all had.
    fn show(self, number: f64) -> String {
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

impl Partial for Quantile {
    fn merge(&mut self, other: Self) {
        self.empty += other.empty;
        if let Some(theirs) = other.spilled {
            let mine = self.spill();
            mine.numbers.merge(theirs.numbers);
            mine.forms.merge(theirs.forms);
            mine.others.merge(theirs.others);
            mine.least.merge(theirs.least);
            mine.greatest.merge(theirs.greatest);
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
                self.spill_if_many();
            }
        }
    }

    fn scale(&mut self, times: u64) {
        self.empty *= times;
        if times == 1 || self.values() == 0 {
            return;
        }
        if self.spilled.is_some() || times > MOST_COPIES || self.values() * times > EXACT_VALUES as u64 {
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
        let kept = (self.ints.capacity() + self.floats.capacity()) * size_of::<i64>();
        let texts = self.texts.capacity() * (size_of::<Text>() + 16) + self.text_bytes;
        let spilled = self.spilled.as_ref().map_or(0, |spilled| {
            size_of::<Spilled>() + spilled.numbers.memory_bytes() + spilled.others.memory_bytes()
        });
        kept + texts + spilled
    }
}
