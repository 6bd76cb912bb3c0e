//! Parses the sampling strategies file (jaegertracing.io, "Sampling", "File-based sampling configuration").

use super::adaptive::{AdaptiveOptionError, AdaptiveSamplingOptions};
use super::response::{
    OperationSamplingStrategy, PerOperationSamplingStrategies, ProbabilisticSamplingStrategy,
    RateLimitingSamplingStrategy, SamplingStrategyResponse, SamplingStrategyType,
};
use common_model::text::json_error;
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};
use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

/// The strategies file cannot be read or is invalid.
#[derive(Debug, thiserror::Error)]
#[error("--sampling.strategiesFile {}: {reason}", .path.display())]
pub(crate) struct SamplingFileError {
    path: PathBuf,
    reason: StrategiesError,
}

impl SamplingFileError {
    pub(crate) fn into_io(self) -> std::io::Error {
        std::io::Error::new(std::io::ErrorKind::InvalidData, self)
    }
}

/// The reason why the strategies cannot be loaded.
#[derive(Debug, thiserror::Error)]
enum StrategiesError {
    #[error(transparent)]
    Unreadable(#[from] std::io::Error),
    #[error("{0}")]
    Syntax(String),
    #[error("{context}: {requirement}, got {value}")]
    InvalidParam {
        context: String,
        requirement: &'static str,
        value: f64,
    },
    #[error("adaptive: {0}")]
    Adaptive(#[from] AdaptiveOptionError),
}

/// The sampling strategies of all services.
#[derive(Debug)]
pub(crate) struct SamplingStrategies {
    services: HashMap<String, ResolvedStrategy>,
    default: ResolvedStrategy,
    pub(super) adaptive: AdaptiveSamplingOptions,
}

/// The resolved sampling strategy of one service.
#[derive(Clone, Debug, Default)]
pub(super) struct ResolvedStrategy {
    /// The part of the response that does not depend on observed traffic.
    fixed: SamplingStrategyResponse,
    /// For an adaptive strategy, the target traces per second of each operation that has no strategy of its own.
    default_target: Option<f64>,
    /// Target traces per second of individual operations.
    operation_targets: BTreeMap<String, f64>,
}

/// Sampling probability for services without a strategy, the same as in Jaeger.
const DEFAULT_SAMPLING_PROBABILITY: f64 = 0.001;

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct StrategiesFile {
    #[serde(default, deserialize_with = "list")]
    service_strategies: Vec<ServiceStrategyConfig>,
    default_strategy: Option<StrategyConfig>,
    /// If this is set and there is no default strategy, adaptive sampling is the default.
    adaptive: Option<AdaptiveSamplingOptions>,
}

#[derive(Deserialize)]
struct ServiceStrategyConfig {
    service: String,
    #[serde(flatten)]
    strategy: StrategyConfig,
}

#[derive(Deserialize, Default)]
struct StrategyConfig {
    #[serde(rename = "type", default)]
    kind: StrategyKind,
    #[serde(default)]
    param: Option<f64>,
    #[serde(default, deserialize_with = "list")]
    operation_strategies: Vec<OperationStrategyConfig>,
    #[serde(flatten)]
    unknown: BTreeMap<String, IgnoredAny>,
}

/// Deserializes a list. Accepts `null`, which Go programs write for an empty list.
fn list<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Vec<T>, D::Error> {
    Option::<Vec<T>>::deserialize(deserializer).map(Option::unwrap_or_default)
}

#[derive(Deserialize)]
struct OperationStrategyConfig {
    operation: String,
    #[serde(rename = "type", default)]
    kind: StrategyKind,
    param: Option<f64>,
    #[serde(flatten)]
    unknown: BTreeMap<String, IgnoredAny>,
}

#[derive(Deserialize, Default, Clone, Copy, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
enum StrategyKind {
    #[default]
    Probabilistic,
    RateLimiting,
    /// An extension: Jaeger enables adaptive sampling either for all services or for none.
    Adaptive,
}

impl StrategiesFile {
    /// Returns each strategy with its name for messages.
    fn strategies(&self) -> impl Iterator<Item = (String, &StrategyConfig)> {
        let services = self.service_strategies.iter();
        let services = services.map(|entry| (format!("service {:?}", entry.service), &entry.strategy));
        let default = self.default_strategy.iter();
        services.chain(default.map(|strategy| ("the default strategy".to_owned(), strategy)))
    }

    /// Returns the unknown keys in strategies. They are not errors, because Jaeger accepts them too, but a misspelled
    /// `param` counts as 0.
    fn unknown_keys(&self) -> Vec<String> {
        let mut keys = Vec::new();
        for (context, strategy) in self.strategies() {
            keys.extend(strategy.unknown.keys().map(|key| format!("{key:?} of {context}")));
            for entry in &strategy.operation_strategies {
                let operation_keys = entry.unknown.keys();
                keys.extend(operation_keys.map(|key| format!("{key:?} of {context}, operation {:?}", entry.operation)));
            }
        }
        keys
    }

    /// Returns the strategies that sample nothing because they have no `param`, as in Jaeger. Usually `param` is
    /// misspelled or a tool wrote `null`.
    fn strategies_without_param(&self) -> Vec<String> {
        let mut found = Vec::new();
        for (context, strategy) in self.strategies() {
            for entry in &strategy.operation_strategies {
                if entry.kind == StrategyKind::Probabilistic && entry.param.is_none() {
                    found.push(format!("{context}, operation {:?},", entry.operation));
                }
            }
            if strategy.kind != StrategyKind::Adaptive && strategy.param.is_none() {
                found.push(context);
            }
        }
        found
    }
}

impl Default for SamplingStrategies {
    fn default() -> Self {
        Self {
            services: HashMap::new(),
            default: ResolvedStrategy {
                fixed: SamplingStrategyResponse {
                    probabilistic: Some(ProbabilisticSamplingStrategy {
                        sampling_rate: DEFAULT_SAMPLING_PROBABILITY,
                    }),
                    ..SamplingStrategyResponse::default()
                },
                ..ResolvedStrategy::default()
            },
            adaptive: AdaptiveSamplingOptions::default(),
        }
    }
}

impl SamplingStrategies {
    /// Reads and parses a strategies file.
    ///
    /// # Errors
    /// The error contains the path and the reason.
    pub(crate) fn read(path: &Path) -> Result<Self, SamplingFileError> {
        let text = common_model::text::read(path).map_err(StrategiesError::from);
        let parsed = text.and_then(|text| Self::parse(&text));
        parsed.map_err(|reason| SamplingFileError {
            path: path.to_owned(),
            reason,
        })
    }

    fn parse(text: &str) -> Result<Self, StrategiesError> {
        let file: StrategiesFile =
            serde_json::from_str(text).map_err(|error| StrategiesError::Syntax(json_error(text, &error)))?;
        for key in file.unknown_keys() {
            tracing::warn!("sampling: {key} is not supported and is ignored");
        }
        for context in file.strategies_without_param() {
            tracing::warn!("sampling: {context} has no param, which counts as 0: none of its traces are sampled");
        }
        let adaptive = file.adaptive.unwrap_or_default();
        adaptive.validate()?;
        let default_config = file.default_strategy.or_else(|| {
            file.adaptive.map(|_| StrategyConfig {
                kind: StrategyKind::Adaptive,
                ..StrategyConfig::default()
            })
        });
        let default = match default_config {
            Some(strategy) => strategy.resolve("the default strategy", None, &adaptive)?,
            None => Self::default().default,
        };
        let mut services = HashMap::new();
        for ServiceStrategyConfig { service, strategy } in file.service_strategies {
            let resolved = strategy.resolve(&format!("service {service:?}"), Some(&default), &adaptive)?;
            services.insert(service, resolved);
        }
        Ok(Self {
            services,
            default,
            adaptive,
        })
    }

    /// True if any service has an adaptive strategy.
    pub(super) fn is_adaptive(&self) -> bool {
        self.default.is_adaptive() || self.services.values().any(ResolvedStrategy::is_adaptive)
    }

    /// Returns the strategy of a service.
    pub(super) fn for_service(&self, service: &str) -> &ResolvedStrategy {
        self.services.get(service).unwrap_or(&self.default)
    }
}

impl ResolvedStrategy {
    /// True if the strategy depends on observed traffic.
    pub(super) fn is_adaptive(&self) -> bool {
        self.default_target.is_some() || !self.operation_targets.is_empty()
    }

    /// Returns the operation's target in traces per second, or `None` if its probability is fixed.
    pub(super) fn target(&self, operation: &str) -> Option<f64> {
        let explicit = self.operation_targets.get(operation).copied();
        explicit.or_else(|| self.default_target.filter(|_| !self.is_fixed(operation)))
    }

    fn add_fixed_operation(&mut self, operation: &str, rate: ProbabilisticSamplingStrategy) {
        let operations = self.fixed.operations.get_or_insert_default();
        operations.strategies.push(OperationSamplingStrategy {
            operation: operation.to_owned(),
            probabilistic: Some(rate),
        });
    }

    /// Adds the operations of `other` that have no strategy here.
    fn inherit_operations(&mut self, other: &Self) {
        for entry in other.fixed.operations.iter().flat_map(|entry| &entry.strategies) {
            if !self.is_fixed(&entry.operation) && !self.operation_targets.contains_key(&entry.operation) {
                self.add_fixed_operation(&entry.operation, entry.probabilistic.unwrap_or_default());
            }
        }
        for (operation, target) in &other.operation_targets {
            if !self.is_fixed(operation) {
                self.operation_targets.entry(operation.clone()).or_insert(*target);
            }
        }
    }

    fn is_fixed(&self, operation: &str) -> bool {
        let mut fixed = self.fixed.operations.iter().flat_map(|entry| &entry.strategies);
        fixed.any(|strategy| strategy.operation == operation)
    }

    /// Builds the full response. Adaptive operations get their probability from `observed`, or `initial` if they have a
    /// target but have not been observed.
    pub(super) fn to_response<'a>(
        &self,
        observed: impl Iterator<Item = (&'a str, f64)>,
        initial: f64,
    ) -> SamplingStrategyResponse {
        let mut response = self.fixed.clone();
        if self.is_adaptive() {
            let unobserved = self
                .operation_targets
                .keys()
                .map(|operation| (operation.as_str(), initial));
            let mut adapted: BTreeMap<&str, f64> = unobserved.collect();
            for (operation, probability) in observed {
                if self.target(operation).is_some() {
                    adapted.insert(operation, probability);
                }
            }
            let strategies = adapted
                .into_iter()
                .map(|(operation, sampling_rate)| OperationSamplingStrategy {
                    operation: operation.to_owned(),
                    probabilistic: Some(ProbabilisticSamplingStrategy { sampling_rate }),
                });
            response
                .operations
                .get_or_insert_default()
                .strategies
                .extend(strategies);
        }
        response
    }
}

impl StrategyConfig {
    /// Resolves this strategy. Operations that only `default` defines are inherited.
    fn resolve(
        &self,
        context: &str,
        default: Option<&ResolvedStrategy>,
        adaptive: &AdaptiveSamplingOptions,
    ) -> Result<ResolvedStrategy, StrategiesError> {
        let param = self.param.unwrap_or_default();
        let mut resolved = ResolvedStrategy::default();
        let mut operations = PerOperationSamplingStrategies::default();
        match self.kind {
            StrategyKind::Probabilistic => {
                resolved.fixed.probabilistic = Some(parse_probability(param, context)?);
                operations.default_probability = param;
            }
            StrategyKind::RateLimiting => {
                resolved.fixed.strategy_type = SamplingStrategyType::RateLimiting.into();
                resolved.fixed.rate_limiting = Some(RateLimitingSamplingStrategy {
                    max_traces_per_second: parse_rate_limit(param, context)?,
                });
                let default_operations = default.and_then(|default| default.fixed.operations.as_ref());
                let default_operations =
                    default_operations.filter(|_| self.operation_strategies.iter().all(|entry| !entry.has_effect()));
                operations.default_probability =
                    default_operations.map_or(DEFAULT_SAMPLING_PROBABILITY, |entry| entry.default_probability);
            }
            StrategyKind::Adaptive => {
                resolved.default_target = Some(parse_target(self.param, context, adaptive)?);
                operations.default_probability = adaptive.initial_sampling_probability;
                operations.default_lower_bound = adaptive.min_samples_per_second;
            }
        }
        resolved.fixed.operations = Some(operations);
        for entry in &self.operation_strategies {
            entry.add_to(
                &mut resolved,
                &format!("{context}, operation {:?}", entry.operation),
                adaptive,
            )?;
        }
        if let Some(default) = default {
            resolved.inherit_operations(default);
        }
        // Clients prefer per-operation strategies if present, so include them only when needed.
        let is_adaptive = resolved.is_adaptive();
        let operations = resolved.fixed.operations.take();
        resolved.fixed.operations = operations.filter(|entry| is_adaptive || !entry.strategies.is_empty());
        Ok(resolved)
    }
}

impl OperationStrategyConfig {
    /// False for rate limits: as in Jaeger, an operation cannot have its own.
    fn has_effect(&self) -> bool {
        self.kind != StrategyKind::RateLimiting
    }

    fn add_to(
        &self,
        resolved: &mut ResolvedStrategy,
        context: &str,
        adaptive: &AdaptiveSamplingOptions,
    ) -> Result<(), StrategiesError> {
        match self.kind {
            StrategyKind::Probabilistic => resolved.add_fixed_operation(
                &self.operation,
                parse_probability(self.param.unwrap_or_default(), context)?,
            ),
            StrategyKind::Adaptive => {
                let target = parse_target(self.param, context, adaptive)?;
                resolved.operation_targets.insert(self.operation.clone(), target);
            }
            StrategyKind::RateLimiting => {
                tracing::warn!(
                    "sampling: {context}: an operation supports only a probability, so its rate limit is ignored"
                );
            }
        }
        Ok(())
    }
}

/// Validates and returns a target in traces per second.
fn parse_target(param: Option<f64>, context: &str, adaptive: &AdaptiveSamplingOptions) -> Result<f64, StrategiesError> {
    let target = param.unwrap_or(adaptive.target_samples_per_second);
    let requirement = "the target must be above 0 traces per second";
    check_param(target, target > 0.0 && target.is_finite(), requirement, context)
}

fn parse_probability(param: f64, context: &str) -> Result<ProbabilisticSamplingStrategy, StrategiesError> {
    let requirement = "the probability must be between 0 and 1";
    let sampling_rate = check_param(param, (0.0..=1.0).contains(&param), requirement, context)?;
    Ok(ProbabilisticSamplingStrategy { sampling_rate })
}

fn parse_rate_limit(param: f64, context: &str) -> Result<i32, StrategiesError> {
    let is_valid = (0.0..=1e9).contains(&param) && param.fract() == 0.0;
    let requirement = "traces per second must be an integer from 0 to 1000000000";
    Ok(check_param(param, is_valid, requirement, context)? as i32)
}

fn check_param(value: f64, is_valid: bool, requirement: &'static str, context: &str) -> Result<f64, StrategiesError> {
    is_valid.then_some(value).ok_or_else(|| StrategiesError::InvalidParam {
        context: context.to_owned(),
        requirement,
        value,
    })
}

#[cfg(test)]
mod tests;
