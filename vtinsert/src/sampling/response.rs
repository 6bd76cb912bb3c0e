//! The sampling strategy messages exchanged with SDKs, in protobuf (jaeger-idl, `sampling.proto`) and the equivalent
//! JSON.

use serde_json::{Value, json};

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct SamplingStrategyParameters {
    #[prost(string, tag = "1")]
    pub(super) service_name: String,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct SamplingStrategyResponse {
    #[prost(enumeration = "SamplingStrategyType", tag = "1")]
    pub(super) strategy_type: i32,
    #[prost(message, optional, tag = "2")]
    pub(super) probabilistic: Option<ProbabilisticSamplingStrategy>,
    #[prost(message, optional, tag = "3")]
    pub(super) rate_limiting: Option<RateLimitingSamplingStrategy>,
    #[prost(message, optional, tag = "4")]
    pub(super) operations: Option<PerOperationSamplingStrategies>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
pub(super) enum SamplingStrategyType {
    Probabilistic = 0,
    RateLimiting = 1,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct ProbabilisticSamplingStrategy {
    /// Sampling probability, from 0 to 1.
    #[prost(double, tag = "1")]
    pub(super) sampling_rate: f64,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct RateLimitingSamplingStrategy {
    #[prost(int32, tag = "1")]
    pub(super) max_traces_per_second: i32,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct PerOperationSamplingStrategies {
    #[prost(double, tag = "1")]
    pub(super) default_probability: f64,
    #[prost(double, tag = "2")]
    pub(super) default_lower_bound: f64,
    #[prost(message, repeated, tag = "3")]
    pub(super) strategies: Vec<OperationSamplingStrategy>,
    #[prost(double, tag = "4")]
    pub(super) default_upper_bound: f64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct OperationSamplingStrategy {
    #[prost(string, tag = "1")]
    pub(super) operation: String,
    #[prost(message, optional, tag = "2")]
    pub(super) probabilistic: Option<ProbabilisticSamplingStrategy>,
}

impl SamplingStrategyResponse {
    /// Serializes like Jaeger: absent fields are omitted, but zero values are included.
    pub(super) fn to_json(&self) -> Value {
        let mut response = json!({ "strategyType": match self.strategy_type() {
            SamplingStrategyType::Probabilistic => "PROBABILISTIC",
            SamplingStrategyType::RateLimiting => "RATE_LIMITING",
        }});
        let rate = |strategy: ProbabilisticSamplingStrategy| json!({ "samplingRate": strategy.sampling_rate });
        if let Some(probabilistic) = self.probabilistic {
            response["probabilisticSampling"] = rate(probabilistic);
        }
        if let Some(limit) = self.rate_limiting {
            response["rateLimitingSampling"] = json!({ "maxTracesPerSecond": limit.max_traces_per_second });
        }
        if let Some(operations) = &self.operations {
            let strategies = operations.strategies.iter().map(|strategy| {
                json!({ "operation": strategy.operation, "probabilisticSampling": rate(strategy.probabilistic.unwrap_or_default()) })
            });
            response["operationSampling"] = json!({
                "defaultSamplingProbability": operations.default_probability,
                "defaultLowerBoundTracesPerSecond": operations.default_lower_bound,
                "perOperationStrategies": strategies.collect::<Vec<_>>(),
                "defaultUpperBoundTracesPerSecond": operations.default_upper_bound,
            });
        }
        response
    }
}
