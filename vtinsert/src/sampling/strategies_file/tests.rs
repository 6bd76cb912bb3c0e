//! Tests of the responses that result from strategies files.

use super::*;
use serde_json::{Value, json};

fn response_for(strategies: &SamplingStrategies, service: &str) -> Value {
    strategies
        .for_service(service)
        .to_response(std::iter::empty(), 0.5)
        .to_json()
}

fn operations(default: f64, rates: &[(&str, f64)]) -> Value {
    let strategies = rates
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
    let strategies = SamplingStrategies::parse(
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
    let response = |kind: &str, name: &str, value: Value, operations: Value| json!({ "strategyType": kind, name: value, "operationSampling": operations });
    let rate = |rate: f64| json!({ "samplingRate": rate });
    let limit = |limit: i32| json!({ "maxTracesPerSecond": limit });
    assert_eq!(
        response_for(&strategies, "shop"),
        response(
            "PROBABILISTIC",
            "probabilisticSampling",
            rate(0.8),
            operations(0.8, &[("buy", 0.2), ("/health", 0.0)])
        )
    );
    assert_eq!(
        response_for(&strategies, "mail"),
        response(
            "RATE_LIMITING",
            "rateLimitingSampling",
            limit(5),
            operations(0.5, &[("/health", 0.0)])
        )
    );
    assert_eq!(
        response_for(&strategies, "both"),
        response(
            "RATE_LIMITING",
            "rateLimitingSampling",
            limit(7),
            operations(0.001, &[("buy", 1.0), ("/health", 0.0)])
        )
    );
    assert_eq!(
        response_for(&strategies, "other"),
        response(
            "PROBABILISTIC",
            "probabilisticSampling",
            rate(0.5),
            operations(0.5, &[("/health", 0.0)])
        )
    );
}

#[test]
fn byte_order_mark_is_ignored() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("strategies.json");
    std::fs::write(&path, "\u{feff}{}").unwrap();
    assert!(SamplingStrategies::read(&path).is_ok());
}

#[test]
fn default_probability_applies_without_a_strategy() {
    let expected = json!({ "strategyType": "PROBABILISTIC", "probabilisticSampling": { "samplingRate": 0.001 } });
    assert_eq!(response_for(&SamplingStrategies::default(), "x"), expected);
    for text in ["{}", r#"{"default_strategy": null, "service_strategies": null}"#] {
        assert_eq!(response_for(&SamplingStrategies::parse(text).unwrap(), "x"), expected);
    }
    let half = r#"{"service_strategies": [{"service": "x", "param": 0.5, "operation_strategies": null}]}"#;
    let response = response_for(&SamplingStrategies::parse(half).unwrap(), "x");
    assert_eq!(response["probabilisticSampling"]["samplingRate"], 0.5);
}

#[test]
fn invalid_strategies_are_reported() {
    for (text, expected_error) in [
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
        let error = SamplingStrategies::parse(text).unwrap_err().to_string();
        assert!(error.contains(expected_error), "{error}");
    }
}

#[test]
fn mistyped_keys_are_found() {
    let text = r#"{
        "service_strategies": [{"service": "shop", "params": 0.5, "operation_strategies": [
            {"operation": "buy", "type": "probabilistic", "rate": 1}]}],
        "default_strategy": {"param": 1, "kind": "probabilistic"}}"#;
    let file: StrategiesFile = serde_json::from_str(text).unwrap();
    let expected = [
        "\"params\" of service \"shop\"",
        "\"rate\" of service \"shop\", operation \"buy\"",
        "\"kind\" of the default strategy",
    ];
    assert_eq!(file.unknown_keys(), expected);
    assert_eq!(
        file.strategies_without_param(),
        ["service \"shop\", operation \"buy\",", "service \"shop\""]
    );
    assert!(SamplingStrategies::parse(text).is_ok());
}

#[test]
fn missing_param_is_reported() {
    let text = r#"{"default_strategy": {"type": "probabilistic", "param": null}, "service_strategies": [
        {"service": "a", "type": "adaptive"}, {"service": "b", "type": "probabilistic", "param": 0}]}"#;
    let file: StrategiesFile = serde_json::from_str(text).unwrap();
    assert_eq!(file.strategies_without_param(), ["the default strategy"]);
}

#[test]
fn operations_can_have_adaptive_targets() {
    let strategies = SamplingStrategies::parse(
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
    let targets =
        |service: &str| ["/health", "buy", "send"].map(|operation| strategies.for_service(service).target(operation));
    assert_eq!(targets("shop"), [None, Some(20.0), Some(5.0)]);
    assert_eq!(targets("mail"), [None, None, Some(1.0)]);
    assert_eq!(targets("other"), [Some(1.0); 3]);
    assert_eq!(targets("fixed"), [None; 3]);
    let observed = || [("/health", 0.9), ("buy", 0.5), ("look", 0.25)].into_iter();
    let response = |service: &str| strategies.for_service(service).to_response(observed(), 0.125).to_json();
    let with_bound = |mut operations: Value| {
        operations["defaultLowerBoundTracesPerSecond"] = json!(0.5);
        json!({ "strategyType": "PROBABILISTIC", "operationSampling": operations })
    };
    assert_eq!(
        response("shop"),
        with_bound(operations(0.125, &[("/health", 0.0), ("buy", 0.5), ("look", 0.25)]))
    );
    assert_eq!(
        response("other"),
        with_bound(operations(0.125, &[("/health", 0.9), ("buy", 0.5), ("look", 0.25)]))
    );
    assert_eq!(
        response("mail")["operationSampling"],
        operations(0.25, &[("send", 0.125)])
    );
    assert_eq!(
        response("fixed"),
        json!({ "strategyType": "PROBABILISTIC", "probabilisticSampling": { "samplingRate": 1.0 } })
    );
}

#[test]
fn jaeger_example_yields_the_same_responses_as_jaeger() {
    let strategies = SamplingStrategies::parse(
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
        let response = response_for(&strategies, service);
        let strategy = match response["strategyType"].as_str() {
            Some("RATE_LIMITING") => &response["rateLimitingSampling"],
            _ => &response["probabilisticSampling"],
        };
        assert_eq!(
            (strategy, &response["operationSampling"]),
            (&kind, &operations),
            "{service}"
        );
    }
}
