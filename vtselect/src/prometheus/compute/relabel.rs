//! Labels made of other labels.

use super::super::error::ApiError;
use super::super::label::Labels;
use super::super::program::Relabel;
use super::super::series::{Series, label};
use common::schedule::give_way;
use std::collections::BTreeSet;

/// # Errors
/// Where several series would become one, and once the query is over.
pub(super) fn relabelled(how: &Relabel, mut series: Vec<Series>) -> Result<Vec<Series>, ApiError> {
    let mut known = BTreeSet::new();
    for series in &mut series {
        give_way()?;
        how.change(&mut series.labels);
        if !known.insert(series.labels.clone()) {
            return Err(ApiError::bad_request(
                "several series would have the same labels: aggregate them, or keep a label that distinguishes them",
            ));
        }
    }
    Ok(series)
}

impl Relabel {
    fn change(&self, labels: &mut Labels) {
        let (name, value) = match self {
            Self::Replace {
                label: name,
                with,
                from,
                pattern,
            } => {
                let Some(groups) = pattern.regex().captures(label(labels, from)) else {
                    return;
                };
                let mut value = String::new();
                groups.expand(with, &mut value);
                (name, value)
            }
            Self::Join {
                label: name,
                separator,
                from,
            } => {
                let values: Vec<&str> = from.iter().map(|from| label(labels, from)).collect();
                (name, values.join(separator.as_str()))
            }
        };
        match value.is_empty() {
            true => drop(labels.remove(name.as_str())),
            false => drop(labels.insert(name.as_str().into(), value)),
        }
    }
}
