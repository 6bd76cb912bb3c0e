//! The state of `min` and `max`, which compare values in natural order.

use serde::{Deserialize, Serialize};
use std::cmp::Ordering;

use super::{MergeableState, SharedStr};
use crate::query::natural_order::OrderKey;
use crate::query::scalar::format_float;

/// Selects the minimum or the maximum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum MinOrMax {
    Least,
    Greatest,
}

impl MinOrMax {
    /// True if the first of two values is the better one, given their ordering.
    pub fn prefers(self, order: Ordering) -> bool {
        match self {
            Self::Least => order.is_lt(),
            Self::Greatest => order.is_gt(),
        }
    }
}

/// The minimum or maximum value seen so far, in its original string form.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Extreme {
    end: MinOrMax,
    best: Option<ExtremeValue>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum ExtremeValue {
    Int(i64),
    Text(OrderKey, SharedStr),
}

impl Extreme {
    /// Creates an empty state.
    pub fn new(end: MinOrMax) -> Self {
        Self { end, best: None }
    }

    /// Adds an integer.
    pub fn update_i64(&mut self, value: i64) {
        let better = match &self.best {
            None => true,
            Some(ExtremeValue::Int(best)) => self.end.prefers(value.cmp(best)),
            Some(ExtremeValue::Text(best, _)) => self.end.prefers(OrderKey::integer(value).cmp(best)),
        };
        if better {
            self.best = Some(ExtremeValue::Int(value));
        }
    }

    /// Adds a number.
    pub fn update_f64(&mut self, value: f64) {
        let key = OrderKey::float(value);
        if self.is_better(&key) {
            self.best = Some(ExtremeValue::Text(key, format_float(value).into()));
        }
    }

    /// Adds a string. The empty string is less than all other values.
    pub fn update_text(&mut self, value: &SharedStr) {
        if matches!(&self.best, Some(ExtremeValue::Text(_, best)) if best == value) {
            return;
        }
        let key = OrderKey::new(value);
        if self.is_better(&key) {
            self.best = Some(ExtremeValue::Text(key, value.clone()));
        }
    }

    /// Returns the value, or the empty string if there was none.
    pub fn text(&self) -> SharedStr {
        match &self.best {
            None => SharedStr::default(),
            Some(ExtremeValue::Int(best)) => best.to_string().into(),
            Some(ExtremeValue::Text(_, best)) => best.clone(),
        }
    }

    /// Returns the value if it is a number without a unit.
    pub(super) fn number(&self) -> Option<f64> {
        match self.best.as_ref()? {
            ExtremeValue::Int(best) => Some(*best as f64),
            ExtremeValue::Text(_, best) => best.parse().ok(),
        }
    }

    fn is_better(&self, key: &OrderKey) -> bool {
        match &self.best {
            None => true,
            Some(ExtremeValue::Int(best)) => self.end.prefers(key.cmp(&OrderKey::integer(*best))),
            Some(ExtremeValue::Text(best, _)) => self.end.prefers(key.cmp(best)),
        }
    }
}

impl MergeableState for Extreme {
    fn scale(&mut self, _: u64) {}

    fn merge(&mut self, other: Self) {
        match other.best {
            Some(ExtremeValue::Int(value)) => self.update_i64(value),
            Some(ExtremeValue::Text(key, text)) if self.is_better(&key) => {
                self.best = Some(ExtremeValue::Text(key, text))
            }
            Some(ExtremeValue::Text(..)) | None => {}
        }
    }

    fn memory_bytes(&self) -> usize {
        match &self.best {
            Some(ExtremeValue::Text(_, text)) => text.len(),
            _ => 0,
        }
    }
}
