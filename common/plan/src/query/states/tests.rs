//! Tests of aggregation states: exactness, documented error bounds, and merging.

use proptest::prelude::*;

use super::*;

fn text(s: &str) -> SharedStr {
    s.into()
}

#[test]
fn integer_sums_are_exact_in_any_order() {
    let mut sum = Sum::default();
    let values = [i64::MAX, 1, -5, i64::MAX, i64::MIN];
    values.iter().for_each(|value| sum.update_i64(*value));
    let mut other = Sum::default();
    other.update_total(values[1..].iter().map(|value| i128::from(*value)).sum(), 4);
    other.update_i64(values[0]);
    assert_eq!((sum, sum.sum()), (other, (i128::from(i64::MAX) - 5) as f64));
    sum.update_f64(f64::NAN);
    assert_eq!(sum, other);
    sum.update_f64_times(0.5, 4);
    assert_eq!(sum.sum(), (i128::from(i64::MAX) - 3) as f64);
}

#[test]
fn min_and_max_compare_any_notation_and_keep_the_original_string() {
    let mut greatest = Extreme::new(MinOrMax::Greatest);
    assert_eq!(&*greatest.text(), "");
    for (value, expected) in [("", ""), ("5ms", "5ms"), ("4999999", "5ms"), ("1s", "1s"), ("", "1s")] {
        greatest.update_text(&text(value));
        assert_eq!(&*greatest.text(), expected);
    }
    greatest.update_i64(2_000_000_000);
    greatest.update_f64(0.5);
    assert_eq!(&*greatest.text(), "2000000000");
    let mut least = Extreme::new(MinOrMax::Least);
    least.update_f64(0.5);
    least.update_i64(1);
    assert_eq!(&*least.text(), "0.5");
    least.update_i64(-1);
    assert_eq!(&*least.text(), "-1");
}

#[test]
fn an_integer_and_its_string_form_count_as_one_value() {
    let mut uniq = Uniq::new(0);
    uniq.update_i64(5);
    uniq.update_i64(-3);
    for value in ["5", "-3", "05", "-0", "5.0", "x"] {
        uniq.update_text(value);
    }
    assert_eq!(uniq.count(), 6);
}

#[test]
fn tuples_with_the_same_concatenation_are_distinct() {
    let count = |tuples: [[&str; 2]; 3]| {
        let mut uniq = Uniq::new(0);
        let tuples = tuples.iter().map(|tuple| tuple.iter().copied());
        tuples.for_each(|tuple| uniq.update_tuple(tuple, &mut String::new()));
        uniq.count()
    };
    assert_eq!(count([["ab", "c"], ["a", "bc"], ["ab", "c"]]), 2);
    assert_eq!(count([["", "1s1"], ["1s1", ""], ["1", "1"]]), 3);
}

/// Returns the expected quantile of integers.
fn exact_quantile(values: &[i64], phi: f64) -> i64 {
    let mut sorted = values.to_vec();
    sorted.sort_unstable();
    sorted[((phi * sorted.len() as f64) as usize).min(sorted.len() - 1)]
}

#[test]
fn approximate_quantiles_stay_within_the_error_bound() {
    let values: Vec<i64> = (0..50_000)
        .map(|i: i64| (i * 7_919) % 50_021 * 1_000 - 1_000_000)
        .collect();
    let mut all = Quantile::default();
    values.iter().for_each(|value| all.update_i64(*value));
    assert!(all.memory_bytes() < 200_000, "{}", all.memory_bytes());
    for phi in [0.0, 0.001, 0.02, 0.5, 0.95, 0.999, 1.0] {
        let exact = exact_quantile(&values, phi) as f64;
        let found = all.text(phi);
        let found: i64 = found.parse().expect("an integer, as all values are");
        let error = (found as f64 - exact).abs();
        assert!(
            error <= RELATIVE_ERROR * exact.abs() + 0.5,
            "{phi}: {found} for {exact}"
        );
    }
    assert_eq!(&*all.text(1.0), exact_quantile(&values, 1.0).to_string());
    assert_eq!(&*all.text(0.0), exact_quantile(&values, 0.0).to_string());
}

#[test]
fn approximate_quantiles_keep_the_notation_of_their_values() {
    let mut durations = Quantile::default();
    (0..20_000).for_each(|i| durations.update_text(&text(&format!("{}ms", 100 + i % 3))));
    let median = durations.text(0.5);
    assert!(median.ends_with("ns") || median.ends_with("ms"), "{median}");
    let mut mixed = Quantile::default();
    for i in 0..20_000 {
        mixed.update_i64(i);
        mixed.update_text(&text(&format!("name{i:05}")));
        mixed.update_missing(1);
    }
    assert_eq!(&*mixed.text(0.3), "");
    let number: i64 = mixed.text(0.5).parse().expect("an integer");
    assert!((9_900..=10_100).contains(&number), "{number}");
    let name = mixed.text(5.0 / 6.0);
    let place: i64 = name
        .strip_prefix("name")
        .expect("a name")
        .parse()
        .expect("a numeric suffix");
    assert!((9_000..=11_000).contains(&place), "{place}");
}

#[test]
fn exact_and_approximate_quantiles_merge() {
    let part = |range: std::ops::Range<i64>| {
        let mut part = Quantile::default();
        range.for_each(|value| part.update_i64(value));
        part
    };
    for borders in [
        [0, 10, 20],
        [0, 10, 30_000],
        [0, 29_990, 30_000],
        [0, 15_000, 30_000],
        [0, 6_000, 12_000],
    ] {
        let [start, middle, end] = borders;
        let mut merged = part(start..middle);
        merged.merge(part(middle..end));
        assert_eq!(merged.text(0.7), part(start..end).text(0.7), "{borders:?}");
        assert_eq!(merged.text(1.0), part(start..end).text(1.0), "{borders:?}");
    }
}

#[test]
fn distinct_count_limit_applies_after_merging() {
    let mut a = Uniq::new(3);
    let mut b = Uniq::new(3);
    ["x", "y"].iter().for_each(|v| a.update_text(v));
    ["1", "z", "w"].iter().for_each(|v| b.update_text(v));
    a.merge(b);
    assert_eq!(a.count(), 3);
}

#[test]
fn reported_memory_grows_with_the_values() {
    let mut uniq = State::from(Uniq::new(0));
    let before = uniq.memory_bytes();
    let Some(state) = Uniq::from_state_mut(&mut uniq) else {
        panic!("the state of count_uniq")
    };
    (0..1_000).for_each(|i| state.update_text(&format!("a value of some length {i}")));
    assert!(uniq.memory_bytes() - before >= 1_000 * 8);
}

proptest! {
    #[test]
    fn quantiles_of_few_values_are_exact(values in prop::collection::vec(-1_000i64..1_000, 1..200), phi in 0.0..=1.0f64) {
        let mut ints = Quantile::default();
        values.iter().for_each(|value| ints.update_i64(*value));
        let expected = exact_quantile(&values, phi);
        prop_assert_eq!(&*ints.text(phi), expected.to_string());
        let mut mixed = Quantile::default();
        for (i, value) in values.iter().enumerate() {
            match i % 3 {
                0 => mixed.update_i64(*value),
                1 => mixed.update_f64(*value as f64),
                _ => mixed.update_text(&text(&value.to_string())),
            }
        }
        prop_assert_eq!(&*mixed.text(phi), expected.to_string());
    }

    #[test]
    fn numbers_of_any_magnitude_stay_within_the_error_bound(values in prop::collection::vec(any::<f64>(), 1..50), phi in 0.0..=1.0f64) {
        let mut values: Vec<f64> = values.into_iter().filter(|f| f.is_finite() && (f.is_normal() || *f == 0.0)).collect();
        prop_assume!(!values.is_empty());
        let mut sketch = sketch::QuantileSketch::default();
        values.iter().for_each(|value| sketch.add(*value, 1));
        values.sort_by(f64::total_cmp);
        let rank = ((phi * values.len() as f64) as usize).min(values.len() - 1);
        let (found, exact) = (sketch.value_at_rank(rank as u64), values[rank]);
        prop_assert!((found - exact).abs() <= RELATIVE_ERROR * exact.abs(), "{} for {}", found, exact);
    }
}

#[test]
fn quantiles_list_their_numbers_with_counts() {
    let mut few = Quantile::default();
    few.update_i64s(&[3, -1, 3]);
    few.update_f64(0.5);
    few.update_text(&text("x"));
    assert_eq!(few.number_count(), 4);
    assert_eq!(
        few.numbers().collect::<Vec<_>>(),
        [(3.0, 1), (-1.0, 1), (3.0, 1), (0.5, 1)]
    );
    let mut many = Quantile::default();
    many.update_i64s(&(-500..30_000).collect::<Vec<_>>());
    let length = many.number_count();
    let mut numbers: Vec<_> = many.numbers().collect();
    assert!(numbers.len() <= length);
    numbers.sort_by(|a, b| a.0.total_cmp(&b.0));
    assert_eq!(numbers.iter().map(|(_, times)| times).sum::<u64>(), 30_500);
    assert_eq!((numbers[0].0, numbers[numbers.len() - 1].0), (-500.0, 29_999.0));
    let below: u64 = numbers
        .iter()
        .filter(|(number, _)| *number < 10_000.0)
        .map(|(_, times)| times)
        .sum();
    assert!((below as f64 / 10_500.0 - 1.0).abs() <= 2.0 * RELATIVE_ERROR, "{below}");
}

#[test]
fn quantiles_respect_weights_too_large_for_copies() {
    let mut quantile = Quantile::default();
    quantile.update_times(1_000_000, |once| once.update_i64(1_000));
    quantile.update_times(2_000_000, |once| once.update_i64(2_000));
    (0..5_000).for_each(|_| quantile.update_i64(9_000));
    for (phi, expected) in [(0.3, 1_000.0), (0.4, 2_000.0), (0.99, 2_000.0), (0.999, 9_000.0)] {
        let found: f64 = quantile.text(phi).parse().unwrap();
        assert!((found / expected - 1.0).abs() <= RELATIVE_ERROR, "{phi}: {found}");
    }
    assert!(quantile.memory_bytes() < 20_000);
}

#[test]
fn sampled_strings_keep_their_weights() {
    let mut quantile = Quantile::default();
    quantile.update_times(200, |once| (0..300).for_each(|_| once.update_text(&"a".into())));
    (0..20_000).for_each(|_| quantile.update_text(&"b".into()));
    assert_eq!([0.6, 0.9].map(|phi| quantile.text(phi)), ["a".into(), "b".into()]);
}

#[test]
fn sketch_counters_widen_before_they_overflow() {
    let sketch_with_count = |times: u64| {
        let mut sketch = sketch::QuantileSketch::default();
        sketch.add(1_000.0, times);
        sketch
    };
    for (limit, width) in [(u64::from(u16::MAX), 2), (u64::from(u32::MAX), 4)] {
        let mut added = sketch_with_count(limit);
        let mut ints = added.clone();
        let mut merged = sketch_with_count(1);
        let mut scaled = sketch_with_count(limit / 2 + 1);
        assert_eq!(ints.memory_bytes(), width);
        added.add(1_000.0, 1);
        ints.add_ints(&[1_000], (1_000, 1_000));
        merged.merge(sketch_with_count(limit));
        scaled.scale(2);
        let received = postcard::from_bytes(&postcard::to_stdvec(&added).unwrap()).unwrap();
        for sketch in [added, ints, merged, scaled, received] {
            assert_eq!(sketch.sorted_counts(), [(1_002.0, limit + 1)]);
            assert_eq!(sketch, sketch_with_count(limit + 1));
        }
    }
}

#[test]
fn compaction_switches_to_the_sketch_only_if_it_is_smaller() {
    // From 0.1 ms to 2.5 s.
    let durations = |count: i64| -> Vec<i64> { (1..=count).map(|n| 100_000 * (1 + n * 7_919 % 25_000)).collect() };
    let exact = |values: &[i64]| {
        let mut quantile = Quantile::default();
        quantile.update_i64s(values);
        quantile
    };
    let values = durations(9_000);
    let mut many = exact(&values);
    many.compact();
    assert!(many.memory_bytes() < 5_000, "{}", many.memory_bytes());
    assert_eq!(many.count(), 9_000);
    for phi in [0.0, 0.5, 0.95, 1.0] {
        let found: f64 = many.text(phi).parse().unwrap();
        assert!((found / exact_quantile(&values, phi) as f64 - 1.0).abs() <= RELATIVE_ERROR);
    }

    let mut with_string = exact(&values);
    with_string.update_text(&text("slow"));
    let mut far_apart = exact(&values);
    far_apart.update_f64(1e300);
    for mut kept in [exact(&durations(100)), with_string, far_apart] {
        let before = kept.clone();
        kept.compact();
        assert_eq!(kept, before);
    }
}

#[test]
fn histogram_keeps_its_count_and_exact_extremes() {
    for times in [10, 10_000] {
        let mut quantile = Quantile::default();
        let buckets = [(5_000, times), (7_650, 1), (1_240, 1), (5_000, 2)];
        quantile.update_histogram(buckets.into_iter(), times + 4, (1_234, 7_654));
        assert_eq!(quantile.count(), times + 4);
        let [min, median, max] = [0.0, 0.5, 1.0].map(|fraction| Quantile::of_all(&[&quantile], fraction).unwrap());
        assert_eq!((min, max), (1_234.0, 7_654.0));
        assert!((median - 5_000.0).abs() < 20.0, "{median}");
    }
}
