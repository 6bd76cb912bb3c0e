//! Tests the compact encoding of groups.

use super::*;
use crate::wire::group_columns::GROUP_COLUMNS_TAG;
use common_testing::golden;

const NOON: i64 = 1_800_000_000_000_000_000;
const MINUTE: i64 = 60_000_000_000;

fn key(values: &[GroupKeyValue<'_>]) -> Vec<u8> {
    values.iter().flat_map(|value| value.to_bytes()).collect()
}

fn count(spans: u64) -> State {
    let mut count = Count::default();
    count.add(spans);
    count.into()
}

fn result(groups: AggregateGroups) -> QueryResult {
    QueryResult::Groups { groups, stats: stats() }
}

/// Counts by time and name, in the order in which a scan finds them.
fn chart(name_prefix: &str, series: u64, steps: i64) -> QueryResult {
    let mut groups = AggregateGroups::new(2, &[count(0)]);
    for step in (0..steps).rev() {
        for number in 0..series {
            let name = format!("{name_prefix}{number}");
            let values = [GroupKeyValue::Int(NOON + step * MINUTE), GroupKeyValue::Text(&name)];
            groups.get_or_insert(&key(&values), &[count(number + 1)]);
        }
    }
    result(groups)
}

fn key_value() -> impl Strategy<Value = GroupKeyValue<'static>> {
    prop_oneof![
        Just(GroupKeyValue::Missing),
        proptest::sample::select(vec!["", "a", "cart"]).prop_map(GroupKeyValue::Text),
        proptest::sample::select(vec![i64::MIN, -1, 0, 7, i64::MAX]).prop_map(GroupKeyValue::Int),
        any::<bool>().prop_map(GroupKeyValue::Bool),
        Just(GroupKeyValue::Double(0.5)),
        Just(GroupKeyValue::TraceId(TraceId([1; 16]))),
    ]
}

/// At least 16 groups with three key components and every kind of state.
fn any_groups() -> impl Strategy<Value = QueryResult> {
    let ints = proptest::collection::vec(any::<i64>(), 0..4);
    let texts = proptest::collection::vec(("[a-z]{1,3}", any::<i32>()), 0..2);
    proptest::collection::vec((key_value(), key_value(), ints, texts), 16..60).prop_map(|rows| {
        let mut kinds = states(&[], false);
        kinds.push(Quantile::default().into());
        let mut groups = AggregateGroups::new(3, &kinds);
        for (row, (first, last, mut ints, texts)) in rows.into_iter().enumerate() {
            // The encoding sorts exact values, and states are compared in order.
            ints.sort_unstable();
            let mut quantile = Quantile::default();
            quantile.update_i64s(&ints);
            let mut group_states = states(&texts, row == 3);
            group_states.push(quantile.into());
            let time = GroupKeyValue::Int(NOON + row as i64 % 16 * MINUTE);
            groups.get_or_insert(&key(&[first, time, last]), &group_states);
        }
        result(groups)
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn groups_survive(sent in any_groups()) {
        let bytes = encode_result(&sent, WireSchema::V5).unwrap();
        prop_assert_eq!(bytes[0], GROUP_COLUMNS_TAG);
        prop_assert_eq!(decode_result(&bytes, WireSchema::V5).unwrap(), sent);
    }

    #[test]
    fn changed_bytes_give_no_panic(
        sent in any_groups(),
        changes in proptest::collection::vec((0..300usize, any::<u8>()), 1..4),
    ) {
        let mut bytes = encode_result(&sent, WireSchema::V5).unwrap();
        for (place, byte) in changes {
            let place = place % bytes.len();
            bytes[place] = byte;
        }
        let _ = decode_result(&bytes, WireSchema::V5);
    }
}

#[test]
fn a_step_of_a_series_takes_two_bytes_and_its_state() {
    let sent = chart("GET /api/", 50, 200);
    let bytes = encode_result(&sent, WireSchema::V5).unwrap();
    assert!(bytes.len() < 50 * 200 * 3 + 2_500, "{}", bytes.len());
    let received = decode_result(&bytes, WireSchema::V5).unwrap();
    assert_eq!(received, sent);
    let QueryResult::Groups { groups, .. } = received else {
        panic!("expected groups")
    };
    let second: Vec<_> = groups.key(1).collect();
    assert_eq!(
        second,
        [GroupKeyValue::Int(NOON + MINUTE), GroupKeyValue::Text("GET /api/0")]
    );
}

/// The sample is a response of release 0.7.0: the count, the quantiles of the duration and the length of the name of
/// 20 spans, by start and name.
#[test]
fn the_compact_form_is_that_of_the_last_release() {
    let sample = golden::load_sample("groups-v5.txt", "chart", String::new);
    let byte = |index| u8::from_str_radix(&sample[index..index + 2], 16).unwrap();
    let bytes: Vec<u8> = (0..sample.len()).step_by(2).map(byte).collect();
    let received = decode_result(&bytes, WireSchema::V5).unwrap();
    assert_eq!(encode_result(&received, WireSchema::V5).unwrap(), bytes);
    let QueryResult::Groups { groups, .. } = received else {
        panic!("expected groups")
    };
    assert_eq!(groups.len(), 20);
    assert_eq!(groups.key(0).nth(1), Some(GroupKeyValue::Text("op0")));
    let durations = Quantile::from_ints(vec![1_000]);
    assert_eq!(groups.group_states(0), [count(1), durations.into(), count(3)]);
}

#[test]
fn keys_with_a_large_dictionary_keep_the_serde_form() {
    let first_byte = |series| encode_result(&chart(&"x".repeat(5_000), series, 1), WireSchema::V5).unwrap()[0];
    assert_eq!(first_byte(100), GROUP_COLUMNS_TAG);
    assert_ne!(first_byte(1_000), GROUP_COLUMNS_TAG);
}

#[test]
fn keys_that_would_expand_too_much_keep_the_serde_form() {
    let sent = chart(&"x".repeat(5_000), 1, 500);
    let bytes = encode_result(&sent, WireSchema::V5).unwrap();
    assert_ne!(bytes[0], GROUP_COLUMNS_TAG);
    assert!(decode_result(&bytes, WireSchema::V5).unwrap() == sent);
}

/// Decodes a message without states, for one series with this name and 500 steps in its dictionary.
fn decode_series(name: &str, first_changes: &[usize], steps: &[u32]) -> Result<QueryResult, WireError> {
    let names = (
        0usize,
        GroupKeyValue::Text(name).to_bytes(),
        Vec::<u64>::new(),
        vec![0u32],
    );
    let times = (1usize, Vec::<u8>::new(), vec![1u64; 500], steps.to_vec());
    let message = (
        GROUP_COLUMNS_TAG,
        first_changes,
        vec![names, times],
        Vec::<u8>::new(),
        stats(),
    );
    decode_result(&postcard::to_stdvec(&message).unwrap(), WireSchema::V5)
}

#[test]
fn malformed_keys_are_rejected() {
    assert!(decode_series("a", &[0, 1], &[0, 498]).is_ok());
    assert!(decode_series("a", &[0, 1], &[0, 499]).is_err());
    assert!(decode_series("a", &[0, 1], &[0]).is_err());
    assert!(decode_series("a", &[0, 1], &[0, 0, 0]).is_err());
    assert!(decode_series("a", &[0, 2], &[0]).is_err());
    assert!(decode_series("a", &[1, 0], &[0, 0]).is_err());
}

#[test]
fn a_short_message_cannot_claim_much_memory() {
    let mut first_changes = [1; 500];
    first_changes[0] = 0;
    assert!(decode_series("a", &first_changes, &[0; 500]).is_ok());
    assert!(decode_series(&"a".repeat(5_000), &first_changes, &[0; 500]).is_err());
}
