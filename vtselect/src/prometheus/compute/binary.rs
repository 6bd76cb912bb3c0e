//! Two sides put together: numbers, series, or one of each.

use super::super::error::ApiError;
use super::super::label::Labels;
use super::super::metric::NAME;
use super::super::program::{Binary, Comparison, Grouping, Many, Operator};
use super::super::series::Series;
use super::Value;
use common::schedule::give_way;
use std::collections::{BTreeMap, BTreeSet};

/// # Errors
/// Where several series match the same one, and for sets of numbers.
pub(super) fn binary(binary: &Binary, left: Value, right: Value) -> Result<Value, ApiError> {
    let how = binary.how;
    Ok(match (left, right) {
        (Value::Scalar(left), Value::Scalar(right)) => {
            if matches!(how, Operator::Compare { is_bool: false, .. }) {
                return Err(ApiError::bad_request("comparisons between scalars require `bool`"));
            }
            let values = left.into_iter().zip(right);
            Value::Scalar(values.map(|(a, b)| how.of(a, b, a).unwrap_or(f64::NAN)).collect())
        }
        (Value::Vector(_), Value::Scalar(_)) | (Value::Scalar(_), Value::Vector(_)) if how.is_of_sets() => {
            return Err(ApiError::bad_request(
                "and, or and unless require instant vectors on both sides",
            ));
        }
        (Value::Vector(left), Value::Scalar(right)) => {
            let with = |number: usize, value: f64| how.of(value, right.get(number).copied()?, value);
            Value::Vector(left.into_iter().filter_map(|series| each(how, series, with)).collect())
        }
        (Value::Scalar(left), Value::Vector(right)) => {
            let with = |number: usize, value: f64| how.of(left.get(number).copied()?, value, value);
            Value::Vector(right.into_iter().filter_map(|series| each(how, series, with)).collect())
        }
        (Value::Vector(left), Value::Vector(right)) if how.is_of_sets() => {
            Value::Vector(sets(how, &binary.matching, left, right))
        }
        (Value::Vector(left), Value::Vector(right)) => Value::Vector(match &binary.many {
            Many::Right(taken) => matched(binary, right, left, Some(taken), |right, left| {
                how.of(left, right, left)
            })?,
            Many::Left(taken) => matched(binary, left, right, Some(taken), |left, right| {
                how.of(left, right, left)
            })?,
            Many::Neither => matched(binary, left, right, None, |left, right| how.of(left, right, left))?,
        }),
    })
}

/// The series with other values, unless none is left.
fn each(how: Operator, mut series: Series, change: impl Fn(usize, f64) -> Option<f64>) -> Option<Series> {
    if !how.keeps_values() {
        series.labels.remove(NAME);
    }
    for (number, value) in series.values.iter_mut().enumerate() {
        *value = value.and_then(|value| change(number, value));
    }
    series.values.iter().any(Option::is_some).then_some(series)
}

/// By what series of both sides find each other: labels that are not empty.
fn signature(matching: &Grouping, labels: &Labels) -> Labels {
    let mut signature = matching.of(labels);
    signature.retain(|_, value| !value.is_empty());
    signature
}

/// Each series of `many` with the one of `ones` that has the same labels; `taken` are labels of the latter that the result has,
/// too, where several may match it.
fn matched(
    binary: &Binary,
    many: Vec<Series>,
    ones: Vec<Series>,
    taken: Option<&Vec<String>>,
    compute: impl Fn(f64, f64) -> Option<f64>,
) -> Result<Vec<Series>, ApiError> {
    let mut known: BTreeMap<Labels, Series> = BTreeMap::new();
    for one in ones {
        if known.insert(signature(&binary.matching, &one.labels), one).is_some() {
            return Err(ApiError::bad_request(
                "several series on one side match the same series on the other: specify labels with on() or ignoring()",
            ));
        }
    }
    let (mut found, mut used, mut results) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    for series in many {
        give_way()?;
        let key = signature(&binary.matching, &series.labels);
        let Some(one) = known.get(&key) else { continue };
        if taken.is_none() && !used.insert(key.clone()) {
            return Err(ApiError::bad_request(
                "many-to-one matching must be explicit: use group_left() or group_right()",
            ));
        }
        let mut labels = series.labels.clone();
        if taken.is_none() {
            labels.retain(|name, _| binary.matching.has(name));
        }
        for name in taken.into_iter().flatten() {
            match one.labels.get_key_value(name.as_str()) {
                Some((name, value)) if !value.is_empty() => drop(labels.insert(name.clone(), value.clone())),
                _ => drop(labels.remove(name.as_str())),
            }
        }
        if taken.is_some() && !results.insert(labels.clone()) {
            return Err(ApiError::bad_request(
                "several result series would have the same labels: give group_left() or group_right() labels that distinguish them",
            ));
        }
        let series = Series { labels, ..series };
        let computed = each(binary.how, series, |step, value| compute(value, one.get(step)?));
        if let Some(series) = computed {
            found.push(series);
        }
    }
    Ok(found)
}

/// `and`, `or` and `unless`: by whether the other side has a value at the same time.
fn sets(how: Operator, matching: &Grouping, left: Vec<Series>, right: Vec<Series>) -> Vec<Series> {
    match how {
        Operator::Or => {
            let more = Presence::of(&left, matching).keep_others(right);
            united(left, more)
        }
        Operator::And => Presence::of(&right, matching).keep_matching(left),
        // `unless` is the only other one.
        _ => Presence::of(&right, matching).keep_others(left),
    }
}

/// At which steps the series of one side have a value, by what they match.
struct Presence<'m> {
    matching: &'m Grouping,
    steps: BTreeMap<Labels, Vec<bool>>,
}

impl<'m> Presence<'m> {
    fn of(series: &[Series], matching: &'m Grouping) -> Self {
        let mut steps: BTreeMap<Labels, Vec<bool>> = BTreeMap::new();
        for series in series {
            let known = steps.entry(signature(matching, &series.labels)).or_default();
            known.resize(series.values.len().max(known.len()), false);
            for (is_there, value) in known.iter_mut().zip(&series.values) {
                *is_there |= value.is_some();
            }
        }
        Self { matching, steps }
    }

    /// The values of the other side that match one of this side.
    fn keep_matching(&self, other: Vec<Series>) -> Vec<Series> {
        self.keep(other, true)
    }

    /// The values of the other side that match none.
    fn keep_others(&self, other: Vec<Series>) -> Vec<Series> {
        self.keep(other, false)
    }

    fn keep(&self, other: Vec<Series>, matches: bool) -> Vec<Series> {
        let mut kept = Vec::with_capacity(other.len());
        for series in other {
            let known = self.steps.get(&signature(self.matching, &series.labels));
            let is_there = |step: usize| known.and_then(|steps| steps.get(step)).copied().unwrap_or(false);
            let values = each(Operator::And, series, |step, value| {
                (is_there(step) == matches).then_some(value)
            });
            if let Some(series) = values {
                kept.push(series);
            }
        }
        kept
    }
}

/// The series of both sides. Those with the same labels are one: where the left one has a value, the right one was left out.
fn united(mut left: Vec<Series>, right: Vec<Series>) -> Vec<Series> {
    let places = left.iter().enumerate();
    let known: BTreeMap<Labels, usize> = places.map(|(place, series)| (series.labels.clone(), place)).collect();
    for series in right {
        match known.get(&series.labels).and_then(|place| left.get_mut(*place)) {
            Some(same) => {
                for (value, other) in same.values.iter_mut().zip(series.values) {
                    *value = value.or(other);
                }
            }
            None => left.push(series),
        }
    }
    left
}

impl Operator {
    fn is_of_sets(self) -> bool {
        matches!(self, Self::And | Self::Or | Self::Unless)
    }

    /// Whether values stay what they are, or go.
    fn keeps_values(self) -> bool {
        self.is_of_sets() || matches!(self, Self::Compare { is_bool: false, .. })
    }

    /// The result for two numbers; `kept` is the one that a comparison keeps.
    pub(in super::super) fn of(self, a: f64, b: f64, kept: f64) -> Option<f64> {
        Some(match self {
            Self::Add => a + b,
            Self::Subtract => a - b,
            Self::Multiply => a * b,
            Self::Divide => a / b,
            Self::Remainder => a % b,
            Self::Power => a.powf(b),
            Self::Compare { how, is_bool } => match (how.holds(a, b), is_bool) {
                (holds, true) => f64::from(u8::from(holds)),
                (true, false) => kept,
                (false, false) => return None,
            },
            Self::And | Self::Or | Self::Unless => return None,
        })
    }
}

impl Comparison {
    fn holds(self, a: f64, b: f64) -> bool {
        match self {
            Self::Equal => a == b,
            Self::NotEqual => a != b,
            Self::Less => a < b,
            Self::AtMost => a <= b,
            Self::Greater => a > b,
            Self::AtLeast => a >= b,
        }
    }
}
