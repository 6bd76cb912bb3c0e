//! The functions `label_replace` and `label_join`.

use crate::prometheus::error::PromApiError;
use crate::prometheus::label::SeriesLabels;
use crate::prometheus::program::RelabelRule;
use crate::prometheus::series::{PromqlSeries, label_value};
use common_plan::contract::QueryContext;
use common_plan::schedule::maybe_yield;
use std::collections::BTreeSet;

/// Maximum length of a computed label value. Each nested call can multiply the length.
const MAX_VALUE_BYTES: usize = 1 << 20;

/// Applies `rule` to the labels of each series.
///
/// # Errors
/// Fails if several series would get the same labels, if the values exceed a limit, or if the query has ended.
pub(super) fn relabel_series(
    rule: &RelabelRule,
    mut series: Vec<PromqlSeries>,
    context: &QueryContext,
) -> Result<Vec<PromqlSeries>, PromApiError> {
    let mut seen = BTreeSet::new();
    for series in &mut series {
        maybe_yield()?;
        rule.apply(&mut series.labels, context)?;
        if !seen.insert(series.labels.clone()) {
            return Err(PromApiError::bad_request(
                "several series would have the same labels: aggregate them, or keep a label that distinguishes them",
            ));
        }
    }
    Ok(series)
}

impl RelabelRule {
    fn apply(&self, labels: &mut SeriesLabels, context: &QueryContext) -> Result<(), PromApiError> {
        let (name, value) = match self {
            Self::Replace {
                label: name,
                replacement,
                from,
                pattern,
            } => {
                let source = label_value(labels, from);
                let Some(groups) = pattern.regex().captures(source) else {
                    return Ok(());
                };
                // A reference to a group expands to at most the whole source.
                check_value_length(replacement.len() + replacement.matches('$').count() * source.len())?;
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
                check_value_length(values.iter().map(|value| value.len() + separator.len()).sum())?;
                (name, values.join(separator.as_str()))
            }
        };
        context.reserve(value.len(), "computing labels")?;
        if value.is_empty() {
            drop(labels.remove(name.as_str()))
        } else {
            drop(labels.insert(name.as_str().into(), value))
        }
        Ok(())
    }
}

/// Checks an upper bound on the length of a value, before the value is allocated.
fn check_value_length(max_bytes: usize) -> Result<(), PromApiError> {
    if max_bytes > MAX_VALUE_BYTES {
        return Err(PromApiError::bad_request(format!(
            "label_replace() or label_join() could create a label value longer than {MAX_VALUE_BYTES} bytes"
        )));
    }
    Ok(())
}
