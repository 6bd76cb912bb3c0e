//! Checks each metrics function against a reference implementation, using random spans.

use super::*;
use proptest::prelude::*;
use proptest::sample::select;

/// Returns the value of `.k`, from the span or else from its resource.
fn group_label(span: &Span) -> String {
    let find_value = |attributes: &[Attribute]| {
        attributes
            .iter()
            .find(|attribute| &*attribute.key == "k")
            .map(|attribute| attribute.value.to_text())
    };
    let found = find_value(&span.attributes).or_else(|| find_value(&span.resource.attributes));
    found.map_or_else(|| "nil".to_owned(), |text| text.to_string())
}

fn random_spans() -> impl Strategy<Value = Vec<Span>> {
    let value = || proptest::option::of(select(vec![AttrValue::from("a"), "b".into(), 7i64.into()]));
    let one = (0..61u64, 0..5u64, value(), value());
    proptest::collection::vec(one, 0..40).prop_map(|spans| {
        let attribute = |value: Option<AttrValue>| value.map(|value| Attribute::new("k", value)).into_iter().collect();
        let spans = (1..)
            .zip(spans)
            .map(|(number, (seconds, millis, span_value, resource_value))| Span {
                attributes: attribute(span_value),
                resource: Arc::new(Resource {
                    attributes: attribute(resource_value),
                    ..Resource::default()
                }),
                ..span(number, seconds, millis)
            });
        spans.collect()
    })
}

/// Reference implementation of `function`. `durations` are those of one interval's spans, in seconds and in ascending
/// order.
fn reference_value(function: &str, durations: &[f64]) -> f64 {
    let count = durations.len() as f64;
    match function {
        "rate()" => count / 10.0,
        "count_over_time()" => count,
        "min_over_time(duration)" => durations[0],
        "max_over_time(duration)" => durations[durations.len() - 1],
        "sum_over_time(duration)" => durations.iter().sum(),
        "avg_over_time(duration)" => durations.iter().sum::<f64>() / count,
        // The median: half of the durations do not exceed it.
        _ => durations[(durations.len() - 1) / 2],
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn functions_match_the_reference_implementation(spans in random_spans()) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let router = runtime.block_on(router(&spans));
        let mut groups: BTreeMap<String, BTreeMap<i64, Vec<f64>>> = BTreeMap::new();
        for span in &spans {
            let interval = (span.start.0 - START).div_ceil(10 * SECOND) as i64;
            let durations = groups.entry(group_label(span)).or_default().entry(interval).or_default();
            durations.push(span.duration_nanos() as f64 / 1e9);
        }
        groups.values_mut().flat_map(|group| group.values_mut()).for_each(|list| list.sort_by(f64::total_cmp));
        for function in [
            "rate()", "count_over_time()", "min_over_time(duration)", "max_over_time(duration)",
            "sum_over_time(duration)", "avg_over_time(duration)", "quantile_over_time(duration, 0.5)",
        ] {
            // The second filter forces a trace-level plan.
            for spans in ["{ }", "{ span:childCount = 0 }"] {
                let query = format!("{spans} | {function} by (.k)");
                let found = parse_series(&runtime.block_on(query_range_json(&router, &query, &[])));
                prop_assert_eq!(found.len(), groups.len(), "{} {:?}", query, found);
                for (value, intervals) in &groups {
                    let quantile = if function.starts_with("quantile") { ",p=0.5" } else { "" };
                    let numbers = &found[&format!(".k={value}{quantile}")];
                    for interval in 0..=6 {
                        let expected = intervals.get(&interval).map(|durations| reference_value(function, durations));
                        let omits_empty_intervals = function.contains("_over_time(duration)");
                        let expected = expected.or((!omits_empty_intervals).then_some(0.0));
                        let is_same = match (numbers.get(&interval), expected) {
                            (Some(a), Some(b)) => (a - b).abs() < 1e-9,
                            (a, b) => a.is_none() && b.is_none(),
                        };
                        prop_assert!(is_same, "{} {} at {}: {:?}, expected {:?}", query, value, interval, numbers, expected);
                    }
                }
            }
        }
    }
}
