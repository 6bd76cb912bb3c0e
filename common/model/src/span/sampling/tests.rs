mod fuzz_corpus;

use super::rates::rounded_weight;
use super::trace_state::adjusted_count;
use super::*;
use crate::ids::{SpanId, TraceId};
use crate::span::weight::{MAX_WEIGHT, is_in_sample};
use crate::span::{Resource, Span};
use crate::value::{AttrValue, Attribute};

fn rules(sources: &str) -> SamplingRules {
    let sources = sources.split(',').map(|source| source.parse().unwrap());
    SamplingRules::new(SamplingSettings::new(sources.collect(), DEFAULT_MAX_SAMPLING_WEIGHT))
}

/// Asserts the weight of a span, and a part of its warning. An empty part means that there is no warning.
#[track_caller]
fn assert_weight(rules: &SamplingRules, span: &Span, weight: u32, part: &str) {
    let found = rules.weigh(span);
    let warning = found.signs.warning().unwrap_or_default();
    assert_eq!(found.weight, weight, "{span:?}");
    assert!(warning.contains(part), "{warning:?} for {span:?}");
    assert_eq!(warning.is_empty(), part.is_empty(), "{warning:?} for {span:?}");
}

fn span(trace_state: &str, attributes: &[(&str, AttrValue)]) -> Span {
    let attributes = attributes
        .iter()
        .map(|(key, value)| Attribute::new(*key, value.clone()));
    Span {
        trace_state: trace_state.into(),
        attributes: attributes.collect(),
        ..Span::default()
    }
}

#[test]
fn the_first_source_with_a_valid_value_gives_the_weight() {
    let mut settings = rules("tracestate-unchecked,jaeger,one-in:sampleRate,one-in:SampleRate")
        .settings()
        .clone();
    settings.max_weight = MAX_WEIGHT;
    let rules = SamplingRules::new(settings);
    let jaeger = |sampler: &str, param| vec![(SAMPLER_TYPE_KEY, sampler.into()), (SAMPLER_PARAM_KEY, param)];
    let rate = |value| vec![("SampleRate", value)];
    let both = [jaeger("probabilistic", 0.5.into()), rate(7i64.into())].concat();
    for (trace_state, attributes, expected) in [
        ("", Vec::new(), 1),
        ("ot=th:c", both.clone(), 4),
        ("ot=th:0", both.clone(), 1),
        ("ot=th:x", both, 2),
        ("ot=th:e666", Vec::new(), 10),
        ("ot=th:ffffffffffffff", Vec::new(), MAX_WEIGHT),
        ("", jaeger("probabilistic", 0.001.into()), 1_000),
        ("", jaeger("probabilistic", "0.25".into()), 4),
        ("", jaeger("probabilistic", 1e-320.into()), MAX_WEIGHT),
        ("", jaeger("probabilistic", 0.0.into()), 1),
        ("", jaeger("probabilistic", 2i64.into()), 1),
        ("", jaeger("ratelimiting", 0.5.into()), 1),
        ("", jaeger("lowerbound", 0.5.into()), 1),
        ("", rate(20i64.into()), 20),
        ("", rate("20".into()), 20),
        ("", vec![("sampleRate", 20.0.into())], 20),
        ("", rate(i64::MAX.into()), MAX_WEIGHT),
        ("", rate((-3i64).into()), 1),
        ("", rate(0.1.into()), 1),
        ("", rate("NaN".into()), 1),
        ("", rate("inf".into()), 1),
    ] {
        let weight = rules.weigh(&span(trace_state, &attributes)).weight;
        assert_eq!(weight, expected, "{trace_state} {attributes:?}");
    }
}

#[test]
fn the_sample_rate_of_a_span_overrides_that_of_its_resource() {
    let resource = Resource {
        attributes: vec![Attribute::new("SampleRate", "5")],
        ..Resource::default()
    };
    let mut span = span("", &[("SampleRate", 3i64.into())]);
    span.resource = resource.into();
    assert_eq!(SamplingRules::default().weigh(&span).weight, 3);
    span.attributes.clear();
    assert_eq!(SamplingRules::default().weigh(&span).weight, 5);
}

#[test]
fn rounding_has_no_bias_within_a_slot_or_a_sample() {
    let subsets: [fn(&TraceId) -> bool; 3] = [
        |id| id.hash() >> 62 == 0,
        |id| is_in_sample(id, 4),
        |id| id.0[15] >= 0xc0,
    ];
    for is_member in subsets {
        let ids = (0..40_000u128).map(|number| TraceId(number.to_be_bytes()));
        let weights: Vec<u32> = ids.filter(is_member).map(|id| rounded_weight(3.3, &id)).collect();
        assert!(weights.iter().all(|weight| matches!(weight, 3 | 4)));
        let mean = f64::from(weights.iter().sum::<u32>()) / weights.len() as f64;
        // Four standard deviations.
        assert!((mean - 3.3).abs() < 0.019, "{mean}");
    }
}

#[test]
fn adjusted_count_is_derived_from_the_trace_state() {
    let spans = |state| sampling_threshold(state).map(adjusted_count);
    for (state, expected) in [
        ("ot=th:0", Some(1.0)),
        ("ot=th:8", Some(2.0)),
        ("ot=th:c", Some(4.0)),
        ("ot=rv:9b8233f7e3a151;th:c", Some(4.0)),
        ("dd=s:1;th:8, ot=th:e", Some(8.0)),
        ("ot=th:ffffffffffffff", Some((1u64 << 56) as f64)),
        ("", None),
        ("dd=th:8", None),
        ("ot=th:", None),
        ("ot=th:+8", None),
        ("ot=th:123456789abcdef", None),
    ] {
        assert_eq!(spans(state), expected, "{state}");
    }
}

#[test]
fn a_large_threshold_must_be_consistent_with_the_randomness_and_within_the_limit() {
    let threshold = 0xff_u128 << 48;
    for (trace_state, id, weight, warning) in [
        ("ot=th:fd70a", 1, 100, ""),
        ("ot=th:fe", 1, 1, "randomness"),
        ("ot=th:ff", threshold, 256, ""),
        ("ot=th:ff", threshold - 1, 1, "randomness"),
        ("ot=th:ff", u128::MAX << 56, 1, "randomness"),
        ("ot=th:ff;rv:ff000000000000", 1, 256, ""),
        ("ot=rv:feffffffffffff;th:ff", u128::MAX, 1, "randomness"),
        ("ot=th:ff;rv:ff", 1, 1, "randomness"),
        ("ot=th:ff,other=rv:ffffffffffffff", 1, 1, "randomness"),
        ("ot=th:fff9725", u128::MAX, 10_000, ""),
        ("ot=th:fffff", 1, 1, "randomness"),
        ("ot=th:fffff", u128::MAX, 1, "--search.maxSamplingWeight"),
        ("ot=th:fffff;rv:ffffffffffffff", 1, 1, "--search.maxSamplingWeight"),
    ] {
        let mut span = span(trace_state, &[]);
        span.trace_id = TraceId(id.to_be_bytes());
        assert_weight(&SamplingRules::default(), &span, weight, warning);
    }
}

#[test]
fn the_sample_rate_overrides_the_threshold() {
    for (trace_state, rate, weight, warning) in [
        ("ot=th:0", 20i64, 20, ""),
        ("ot=th:c", 20, 20, ""),
        ("ot=th:c", 1, 1, "(tracestate)"),
        ("", 5_000, 5_000, ""),
        ("", 44_100, 1, "--search.maxSamplingWeight"),
    ] {
        let span = span(trace_state, &[("SampleRate", rate.into())]);
        assert_weight(&SamplingRules::default(), &span, weight, warning);
    }
}

#[test]
fn the_marker_of_solarwinds_cancels_only_the_sample_rate() {
    let marker = ("SampleSource", AttrValue::Int(6));
    let sampled = span("", &[("SampleRate", AttrValue::Int(10_000)), marker.clone()]);
    assert_weight(&SamplingRules::default(), &sampled, 1, "SolarWinds");
    assert_weight(&SamplingRules::default(), &span("ot=th:c", &[marker]), 4, "");
}

#[test]
fn other_sources_cause_a_warning_until_they_are_applied_or_ignored() {
    let attribute = |key: &str, value: f64| span("", &[(key, value.into())]);
    let jaeger = |sampler: &str, param: f64| {
        span(
            "",
            &[(SAMPLER_TYPE_KEY, sampler.into()), (SAMPLER_PARAM_KEY, param.into())],
        )
    };
    let mut cases = vec![
        ("tracestate-p", span("ot=p:2;r:5", &[]), span("ot=p:0;r:5", &[])),
        ("tracestate-elastic", span("es=s:0.25", &[]), span("es=s:1", &[])),
        ("jaeger", jaeger("probabilistic", 0.25), jaeger("probabilistic", 1.0)),
    ];
    for (source, one_in_four, all) in [
        ("one-in:sampleRate", 4.0, 1.0),
        ("probability:_dd.rule_psr", 0.25, 1.0),
        ("probability:sentry.sample_rate", 0.25, 1.0),
        ("probability:X-SampleRatio", 0.25, 1.0),
        ("percent:microsoft.sample_rate", 25.0, 100.0),
    ] {
        let (_, key) = source.split_once(':').unwrap();
        cases.push((source, attribute(key, one_in_four), attribute(key, all)));
    }
    let default = SamplingRules::default();
    for (source, mut sampled, unsampled) in cases {
        assert_weight(&default, &sampled, 1, source);
        assert_weight(&default, &unsampled, 1, "");
        assert_weight(&rules(source), &sampled, 4, "");
        assert_weight(&rules(&format!("ignore:{source}")), &sampled, 1, "");
        // The same rate is applied through another source.
        sampled.attributes.push(Attribute::new("SampleRate", 4i64));
        assert_weight(&default, &sampled, 4, "");
    }
    assert_weight(&default, &jaeger("ratelimiting", 2.0), 1, "jaeger");
    assert_weight(&default, &jaeger("const", 1.0), 1, "");
    assert_weight(&rules("probability:app:kept"), &attribute("app:kept", 0.1), 10, "");
}

#[test]
fn a_rate_that_only_roots_record_causes_a_warning() {
    let signs = |trace_state: &str, parent: Option<SpanId>| {
        let mut span = span(trace_state, &[]);
        span.parent_span_id = parent;
        SamplingRules::default().weigh(&span).signs
    };
    let parent = Some(SpanId([1; 8]));
    let mixed = signs("ot=th:c", None) | signs("", parent);
    assert!(mixed.warning().unwrap().contains("only root spans"));
    // One application samples whole traces, and another does not sample.
    assert_eq!((mixed | signs("ot=th:c", parent)).warning(), None);
}

#[test]
fn whole_sampled_traces_do_not_hide_another_source_that_only_roots_record() {
    let signs = |trace_state: &str, attributes: &[(&str, AttrValue)], parent: Option<SpanId>| {
        let mut span = span(trace_state, attributes);
        span.parent_span_id = parent;
        SamplingRules::default().weigh(&span).signs
    };
    let parent = Some(SpanId([1; 8]));
    let rate = [("SampleRate", AttrValue::Int(100))];
    let whole_trace = signs("ot=th:c", &[], None) | signs("ot=th:c", &[], parent);
    let root = whole_trace | signs("", &rate, None);
    assert_eq!(root.warning(), None);
    assert!(
        (root | signs("", &[], parent))
            .warning()
            .unwrap()
            .contains("only root spans")
    );
    assert_eq!(
        (root | signs("", &rate, parent) | signs("", &[], parent)).warning(),
        None
    );
}

#[test]
fn sources_are_printed_as_they_are_parsed() {
    for text in ["tracestate-unchecked", "ignore:percent:a:b"] {
        assert_eq!(text.parse::<SamplingSource>().unwrap().to_string(), text);
    }
    for (source, sign) in signs::known_sources() {
        assert!(sign.warning().unwrap().ends_with(&format!("({source})")));
    }
    for text in ["", "SampleRate", "one-in:", "legacy", "ignore:legacy", "jaeger:x"] {
        assert!(text.parse::<SamplingSource>().is_err(), "{text}");
    }
}
