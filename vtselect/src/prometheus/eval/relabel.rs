//! The functions `label_replace` and `label_join`.

use crate::prometheus::error::PromApiError;
use crate::prometheus::label::SeriesLabels;
use crate::prometheus::program::RelabelRule;
use crate::prometheus::series::{PromqlSeries, label_value};
use common_plan::schedule::maybe_yield;
use std::collections::BTreeSet;

/// Applies `rule` to the labels of each series.
///
/// # Errors
/// Fails if several series would get the same labels, or if the query has ended.
pub(super) fn relabel_series(
    rule: &RelabelRule,
    mut series: Vec<PromqlSeries>,
) -> Result<Vec<PromqlSeries>, PromApiError> {
    let mut seen = BTreeSet::new();
    for series in &mut series {
        maybe_yield()?;
        rule.apply(&mut series.labels);
        if !seen.insert(series.labels.clone()) {
            return Err(PromApiError::bad_request(
                "several series would have the same labels: aggregate them, or keep a label that distinguishes them",
            ));
        }
    }
    Ok(series)
}

impl RelabelRule {
    fn apply(&self, labels: &mut SeriesLabels) {
        let (name, value) = match self {
            Self::Replace {
                label: name,
                replacement,
                from,
                pattern,
            } => {
                let Some(groups) = pattern.regex().captures(label_value(labels, from)) else {
                    return;
                };
                let mut value = String::new();
                groups.expand(replacement, &mut value);
                (name, value)
            }
            Self::Join {
                label: name,
                separator,
                from,
            } => {
                let values: Vec<&str> = from.iter().map(|from| label_value(labels, from)).collect();
                (name, values.join(separator.as_str()))
            }
        };
        if value.is_empty() {
            drop(labels.remove(name.as_str()))
        } else {
            drop(labels.insert(name.as_str().into(), value))
        }
    }
}
