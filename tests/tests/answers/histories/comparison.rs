//! Compares a result with that of the reference implementation.

use common_plan::query::QueryResult;
use common_plan::query::states::State;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

/// The relative errors of the histograms of rollups and of a sketch, together.
const MAX_QUANTILE_ERROR: f64 = 0.02;

/// Describes each group or trace in which the results differ.
pub fn differences(actual: &QueryResult, expected: &QueryResult) -> Vec<String> {
    match (actual, expected) {
        (QueryResult::Groups { groups: actual, .. }, QueryResult::Groups { groups: expected, .. }) => {
            let by_key = [actual, expected].map(|groups| {
                let key = |group| format!("{:?}", Vec::from_iter(groups.key(group)));
                Vec::from_iter((0..groups.len()).map(|group| (key(group), groups.group_states(group))))
            });
            differing_entries(by_key, |actual, expected| {
                actual.len() == expected.len() && actual.iter().zip(expected).all(is_equivalent)
            })
        }
        (QueryResult::Summaries { found: actual, .. }, QueryResult::Summaries { found: expected, .. }) => {
            let by_id = [actual, expected]
                .map(|found| Vec::from_iter(found.iter().map(|trace| (trace.trace_id.to_string(), trace))));
            differing_entries(by_id, |actual, expected| actual == expected)
        }
        _ => vec![format!("{actual:?} instead of {expected:?}")],
    }
}

fn differing_entries<T: Debug>(results: [Vec<(String, T)>; 2], is_equal: impl Fn(&T, &T) -> bool) -> Vec<String> {
    let [actual, expected] = results.map(|entries| {
        let count = entries.len();
        let by_key = BTreeMap::from_iter(entries);
        assert_eq!(by_key.len(), count, "a result has a group or a trace twice");
        by_key
    });
    let keys: BTreeSet<&String> = actual.keys().chain(expected.keys()).collect();
    let describe = |key: &String| match (actual.get(key), expected.get(key)) {
        (Some(actual), Some(expected)) if is_equal(actual, expected) => None,
        (actual, expected) => Some(format!("{key}\n    actual {actual:?}\n  expected {expected:?}")),
    };
    keys.into_iter().filter_map(describe).collect()
}

fn is_equivalent(states: (&State, &State)) -> bool {
    match states {
        (actual, expected) if actual == expected => true,
        (State::Quantile(actual), State::Quantile(expected)) => {
            let is_close = |fraction: f64| {
                let [actual, expected] = [actual, expected].map(|state| state.text(fraction).parse().unwrap_or(0.0f64));
                (actual - expected).abs() <= expected * MAX_QUANTILE_ERROR
            };
            actual.count() == expected.count() && [0.0, 0.5, 0.95, 1.0].into_iter().all(is_close)
        }
        (State::Extreme(actual), State::Extreme(expected)) => actual.text() == expected.text(),
        _ => false,
    }
}
