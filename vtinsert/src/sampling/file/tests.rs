//! Files and what services are told by them.

use super::*;
use serde_json::{Value, json};

fn told(strategies: &Strategies, service: &str) -> Value {
    strategies.of(service).answer(std::iter::empty(), 0.5).to_json()
}

fn operations(default: f64, of: &[(&str, f64)]) -> Value {
    let strategies = of
        .iter()
        .map(|(operation, rate)| json!({ "operation": operation, "probabilisticSampling": { "samplingRate": rate } }));
    json!({
        "defaultSamplingProbability": default,
        "defaultLowerBoundTracesPerSecond": 0.0,
        "perOperationStrategies": strategies.collect::<Vec<_>>(),
        "defaultUpperBoundTracesPerSecond": 0.0,
    })
}

#[test]
fn services_get_their_own_strategy_and_the_default_operations() {
    let strategies = Strategies::parse(
        r#"{"service_strategies": [
            {"service": "shop", "type": "probabilistic", "param": 0.8, "operation_strategies": [
                {"operation": "buy", "type": "probabilistic", "param": 0.2},
                {"operation": "look", "type": "ratelimiting", "param": 3}]},
            {"service": "mail", "type": "ratelimiting", "param": 5},
            {"service": "both", "type": "ratelimiting", "param": 7, "operation_strategies": [
                {"operation": "buy", "type": "probabilistic", "param": 1}]}],
           "default_strategy": {"type": "probabilistic", "param": 0.5, "operation_strategies": [
                {"operation": "/health", "type": "probabilistic", "param": 0.0}]}}"#,
    )
    .unwrap();
    let of = |kind: &str, name: &str, value: Value, operations: Value| json!({ "strategyType": kind, name: value, "operationSampling": operations });
    let rate = |rate: f64| json!({ "samplingRate": rate });
    let limit = |limit: i32| json!({ "maxTracesPerSecond": limit });
    assert_eq!(
        told(&strategies, "shop"),
        of(
            "PROBABILISTIC",
            "probabilisticSampling",
            rate(0.8),
            operations(0.8, &[("buy", 0.2), ("/health", 0.0)])
        )
    );
    assert_eq!(
        told(&strategies, "mail"),
        of(
            "RATE_LIMITING",
            "rateLimitingSampling",
            limit(5),
            operations(0.5, &[("/health", 0.0)])
        )
    );
    assert_eq!(
        told(&strategies, "both"),
        of(
            "RATE_LIMITING",
            "rateLimitingSampling",
            limit(7),
            operations(0.001, &[("buy", 1.0), ("/health", 0.0)])
        )
    );
    assert_eq!(
        told(&strategies, "other"),
        of(
            "PROBABILISTIC",
            "probabilisticSampling",
            rate(0.5),
            operations(0.5, &[("/health", 0.0)])
        )
    );
}

#[test]
fn files_are_read_as_windows_saves_them() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("strategies.json");
    std::fs::write(&path, "\u{feff}{}").unwrap();
    assert!(Strategies::read(&path).is_ok());
}

#[test]
fn without_a_strategy_little_is_sampled() {
    let expected = json!({ "strategyType": "PROBABILISTIC", "probabilisticSampling": { "samplingRate": 0.001 } });
    assert_eq!(told(&Strategies::default(), "x"), expected);
    for text in ["{}", r#"{"default_strategy": null, "service_strategies": null}"#] {
        assert_eq!(told(&Strategies::parse(text).unwrap(), "x"), expected);
    }
    let half = r#"{"service_strategies": [{"service": "x", "param": 0.5, "operation_strategies": null}]}"#;
    let told = told(&Strategies::parse(half).unwrap(), "x");
    assert_eq!(told["probabilisticSampling"]["samplingRate"], 0.5);
}

#[test]
fn what_cannot_be_done_is_named() {
    for (text, why) in [
        (
            r#"{"default_strategy": {"type": "probabilistic", "param": 2}}"#,
            "between 0 and 1",
        ),
        (
            r#"{"service_strategies": [{"service": "a", "type": "ratelimiting", "param": 0.5}]}"#,
            "service \"a\": traces per second",
        ),
        (
            r#"{"default_strategy": {"type": "other", "param": 1}}"#,
            "unknown variant",
        ),
        (r#"{"strategies": []}"#, "unknown field"),
        (
            r#"{"default_strategy": {"type": "adaptive", "param": 0}}"#,
            "the default strategy: the target must be above 0",
        ),
        (
            r#"{"adaptive": {"min_sampling_probability": 2}}"#,
            "adaptive: min_sampling_probability",
        ),
        (
            r#"{"adaptive": {"delta_tolerance": 2}}"#,
            "unknown field `delta_tolerance`",
        ),
    ] {
        let error = Strategies::parse(text).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn mistyped_keys_are_found() {
    let text = r#"{
        "service_strategies": [{"service": "shop", "params": 0.5, "operation_strategies": [
            {"operation": "buy", "type": "probabilistic", "rate": 1}]}],
        "default_strategy": {"param": 1, "kind": "probabilistic"}}"#;
    let file: File = serde_json::from_str(text).unwrap();
    let expected = [
        "\"params\" of service \"shop\"",
        "\"rate\" of service \"shop\", operation \"buy\"",
        "\"kind\" of the default strategy",
    ];
    assert_eq!(file.unknown_keys(), expected);
    assert_eq!(
        file.without_param(),
        ["service \"shop\", operation \"buy\",", "service \"shop\""]
    );
    assert!(Strategies::parse(text).is_ok());
}

#[test]
fn a_missing_number_is_told() {
    let text = r#"{"default_strategy": {"type": "probabilistic", "param": null}, "service_strategies": [
        {"service": "a", "type": "adaptive"}, {"service": "b", "type": "probabilistic", "param": 0}]}"#;
    let file: File = serde_json::from_str(text).unwrap();
    assert_eq!(file.without_param(), ["the default strategy"]);
}

#[test]
fn operations_may_be_adapted_to_a_target() {
    let strategies = Strategies::parse(
        r#"{"adaptive": {"initial_sampling_probability": 0.125, "min_samples_per_second": 0.5},
           "service_strategies": [
            {"service": "shop", "type": "adaptive", "param": 5, "operation_strategies": [
                {"operation": "/health", "type": "probabilistic", "param": 0},
                {"operation": "buy", "type": "adaptive", "param": 20}]},
            {"service": "mail", "type": "probabilistic", "param": 0.25, "operation_strategies": [
                {"operation": "send", "type": "adaptive"}]},
            {"service": "fixed", "type": "probabilistic", "param": 1}]}"#,
    )
    .unwrap();
    let targets = |service: &str| ["/health", "buy", "send"].map(|operation| strategies.of(service).target(operation));
    assert_eq!(targets("shop"), [None, Some(20.0), Some(5.0)]);
    assert_eq!(targets("mail"), [None, None, Some(1.0)]);
    assert_eq!(targets("other"), [Some(1.0); 3]);
    assert_eq!(targets("fixed"), [None; 3]);
    let seen = || [("/health", 0.9), ("buy", 0.5), ("look", 0.25)].into_iter();
    let told = |service: &str| strategies.of(service).answer(seen(), 0.125).to_json();
    let with_bound = |mut operations: Value| {
        operations["defaultLowerBoundTracesPerSecond"] = json!(0.5);
        json!({ "strategyType": "PROBABILISTIC", "operationSampling": operations })
    };
    assert_eq!(
        told("shop"),
        with_bound(operations(0.125, &[("/health", 0.0), ("buy", 0.5), ("look", 0.25)]))
    );
    assert_eq!(
        told("other"),
        with_bound(operations(0.125, &[("/health", 0.9), ("buy", 0.5), ("look", 0.25)]))
    );
    assert_eq!(told("mail")["operationSampling"], operations(0.25, &[("send", 0.125)]));
    assert_eq!(
        told("fixed"),
        json!({ "strategyType": "PROBABILISTIC", "probabilisticSampling": { "samplingRate": 1.0 } })
    );
}

#[test]
fn jaegers_example_is_answered_as_by_jaeger() {
    let strategies = Strategies::parse(
        r#"{"service_strategies": [
            {"service": "foo", "type": "probabilistic", "param": 0.8, "operation_strategies": [
                {"operation": "op1", "type": "probabilistic", "param": 0.2},
                {"operation": "op2", "type": "probabilistic", "param": 0.4}]},
            {"service": "bar", "type": "ratelimiting", "param": 5}],
           "default_strategy": {"type": "probabilistic", "param": 0.5, "operation_strategies": [
                {"operation": "/health", "type": "probabilistic", "param": 0.0},
                {"operation": "/metrics", "type": "probabilistic", "param": 0.0}]}}"#,
    )
    .unwrap();
    let default = [("/health", 0.0), ("/metrics", 0.0)];
    let own = [("op1", 0.2), ("op2", 0.4), default[0], default[1]];
    for (service, kind, operations) in [
        ("foo", json!({ "samplingRate": 0.8 }), operations(0.8, &own)),
        ("bar", json!({ "maxTracesPerSecond": 5 }), operations(0.5, &default)),
        ("other", json!({ "samplingRate": 0.5 }), operations(0.5, &default)),
    ] {
        let answer = told(&strategies, service);
        let of_kind = match answer["strategyType"].as_str() {
            Some("RATE_LIMITING") => &answer["rateLimitingSampling"],
            _ => &answer["probabilisticSampling"],
        };
        assert_eq!(
            (of_kind, &answer["operationSampling"]),
            (&kind, &operations),
            "{service}"
        );
    }
}
