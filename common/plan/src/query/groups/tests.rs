//! Checks `AggregateGroups` against a model based on maps.

use super::*;
use crate::query::states::{Count, Sum};
use proptest::prelude::*;

fn key(values: &[GroupKeyValue<'_>]) -> Vec<u8> {
    let mut key = Vec::new();
    values.iter().for_each(|value| value.write(&mut key));
    key
}

fn initial_states() -> [State; 2] {
    [Count::default().into(), Sum::default().into()]
}

/// Builds groups from entries of (number, whether the key is its string form, count).
fn groups(entries: &[(i64, bool, u64)]) -> AggregateGroups {
    let mut groups = AggregateGroups::new(1, &initial_states());
    for (number, is_text, times) in entries {
        let text = number.to_string();
        let value = if *is_text {
            GroupKeyValue::Text(&text)
        } else {
            GroupKeyValue::Int(*number)
        };
        let group = groups.get_or_insert(&key(&[value]), &initial_states());
        if let Some(StateList::Count(counts)) = groups.states_mut(0) {
            counts[group].add(*times);
        }
    }
    groups
}

fn counts_by_key(groups: &AggregateGroups, format_key: impl Fn(GroupKeyValue<'_>) -> String) -> BTreeMap<String, u64> {
    let Some(StateList::Count(counts)) = groups.states(0) else {
        panic!("expected count states")
    };
    let all = (0..groups.len()).map(|group| (groups.key(group).map(&format_key).collect(), counts[group].get()));
    let all: BTreeMap<String, u64> = all.collect();
    assert_eq!(all.len(), groups.len(), "each group appears once");
    all
}

fn expected(entries: &[(i64, bool, u64)], format_key: impl Fn(i64, bool) -> String) -> BTreeMap<String, u64> {
    let mut all = BTreeMap::new();
    for (number, is_text, times) in entries {
        *all.entry(format_key(*number, *is_text)).or_default() += times;
    }
    all
}

proptest! {
    #[test]
    fn partial_results_merge_by_value_and_regroup_by_string(
        parts in proptest::collection::vec(proptest::collection::vec((0..9i64, any::<bool>(), 0..9u64), 0..12), 0..4),
    ) {
        let all = parts.concat();
        let mut merged = AggregateGroups::new(1, &initial_states());
        for part in &parts {
            // Round-trip through serialization, as if it came from another node.
            let part: AggregateGroups = postcard::from_bytes(&postcard::to_stdvec(&groups(part)).unwrap()).unwrap();
            merged.merge(part).unwrap();
        }
        let typed = |value: GroupKeyValue<'_>| format!("{value:?}");
        let by_value = |number: i64, is_text| match is_text {
            true => typed(GroupKeyValue::Text(&number.to_string())),
            false => typed(GroupKeyValue::Int(number)),
        };
        prop_assert_eq!(counts_by_key(&merged, typed), expected(&all, by_value));
        prop_assert_eq!(&merged, &groups(&all));
        let joined = merged.merge_by_string_form();
        prop_assert_eq!(
            counts_by_key(&joined, |value| value.text().into_owned()),
            expected(&all, |number, _| number.to_string())
        );
    }
}

#[test]
fn select_returns_the_requested_groups() {
    let all = groups(&[(1, false, 1), (2, false, 2), (3, true, 3)]);
    assert_eq!(all.select(&[2, 0]), groups(&[(3, true, 3), (1, false, 1)]));
}

#[test]
fn results_of_different_functions_do_not_merge() {
    let mut counts = groups(&[(1, false, 1)]);
    let states = [Count::default().into()];
    let mut other = AggregateGroups::new(1, &states);
    other.get_or_insert(&GroupKeyValue::Text("1").to_bytes(), &states);
    assert_eq!(counts.merge(other), Err(StateMismatch));
}
