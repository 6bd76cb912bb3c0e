//! The file of strategies (jaegertracing.io, "Sampling", "File-based sampling configuration").

use super::adaptive::Options;
use super::answer::{Answer, Operation, PerOperation, Probabilistic, RateLimiting, StrategyType};
use common::text::json_error;
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};
use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

/// The file cannot be read, or says something that cannot be done.
#[derive(Debug, thiserror::Error)]
#[error("--sampling.strategiesFile {}: {why}", .path.display())]
pub(crate) struct SamplingFileError {
    path: PathBuf,
    why: String,
}

impl SamplingFileError {
    pub(crate) fn into_io(self) -> std::io::Error {
        std::io::Error::new(std::io::ErrorKind::InvalidData, self)
    }
}

/// What services are told.
#[derive(Debug)]
pub(crate) struct Strategies {
    services: HashMap<String, Advice>,
    default: Advice,
    pub(super) adaptive: Options,
}

/// What a service is told.
#[derive(Clone, Debug, Default)]
pub(super) struct Advice {
    /// As far as it depends on nothing that is seen
    fixed: Answer,
    /// Traces per second of each operation that has no strategy of its own, if their probabilities are adapted
    target: Option<f64>,
    /// Traces per second of single operations
    targets: BTreeMap<String, f64>,
}

/// Part of the traces of services that no strategy is meant for, as Jaeger has it.
const NO_STRATEGY: f64 = 0.001;

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default, deserialize_with = "list")]
    service_strategies: Vec<Service>,
    default_strategy: Option<Strategy>,
    /// Without a default strategy, it is that of all services
    adaptive: Option<Options>,
}

#[derive(Deserialize)]
struct Service {
    service: String,
    #[serde(flatten)]
    strategy: Strategy,
}

#[derive(Deserialize, Default)]
struct Strategy {
    #[serde(rename = "type", default)]
    kind: Kind,
    #[serde(default)]
    param: Option<f64>,
    #[serde(default, deserialize_with = "list")]
    operation_strategies: Vec<OperationStrategy>,
    #[serde(flatten)]
    unknown: BTreeMap<String, IgnoredAny>,
}

/// A list; programs in Go write `null` for an empty one.
fn list<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Vec<T>, D::Error> {
    Option::<Vec<T>>::deserialize(deserializer).map(Option::unwrap_or_default)
}

#[derive(Deserialize)]
struct OperationStrategy {
    operation: String,
    #[serde(rename = "type", default)]
    kind: Kind,
    param: Option<f64>,
    #[serde(flatten)]
    unknown: BTreeMap<String, IgnoredAny>,
}

#[derive(Deserialize, Default, Clone, Copy, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
enum Kind {
    #[default]
    Probabilistic,
    RateLimiting,
    /// Beyond Jaeger, which has it for all services or for none
    Adaptive,
}

impl File {
    /// Keys in strategies that mean nothing. They are no errors, as Jaeger takes them, too; but a mistyped `param` is taken for 0.
    fn unknown_keys(&self) -> Vec<String> {
        let services = self.service_strategies.iter();
        let services = services.map(|of| (format!("service {:?}", of.service), &of.strategy));
        let default = self.default_strategy.iter();
        let default = default.map(|strategy| ("the default strategy".to_owned(), strategy));
        let mut keys = Vec::new();
        for (what, strategy) in services.chain(default) {
            keys.extend(strategy.unknown.keys().map(|key| format!("{key:?} of {what}")));
            for of in &strategy.operation_strategies {
                let of_operation = of.unknown.keys();
                keys.extend(of_operation.map(|key| format!("{key:?} of {what}, operation {:?}", of.operation)));
            }
        }
        keys
    }
}

impl File {
    /// What gets no traces because nobody says how many, as by Jaeger. Mostly `param` is misspelt, or a program wrote `null`.
    fn without_param(&self) -> Vec<String> {
        let services = self.service_strategies.iter();
        let services = services.map(|of| (format!("service {:?}", of.service), &of.strategy));
        let default = self.default_strategy.iter();
        let default = default.map(|strategy| ("the default strategy".to_owned(), strategy));
        let mut found = Vec::new();
        for (what, strategy) in services.chain(default) {
            for of in &strategy.operation_strategies {
                if of.kind == Kind::Probabilistic && of.param.is_none() {
                    found.push(format!("{what}, operation {:?},", of.operation));
                }
            }
            if strategy.kind != Kind::Adaptive && strategy.param.is_none() {
                found.push(what);
            }
        }
        found
    }
}

impl Default for Strategies {
    fn default() -> Self {
        Self {
            services: HashMap::new(),
            default: Advice {
                fixed: Answer {
                    probabilistic: Some(Probabilistic {
                        sampling_rate: NO_STRATEGY,
                    }),
                    ..Answer::default()
                },
                ..Advice::default()
            },
            adaptive: Options::default(),
        }
    }
}

impl Strategies {
    /// Reads a file.
    ///
    /// # Errors
    /// With the path, and what is wrong.
    pub(crate) fn read(path: &Path) -> Result<Self, SamplingFileError> {
        let text = common::text::read(path).map_err(|error| error.to_string());
        let read = text.and_then(|text| Self::parse(&text));
        read.map_err(|why| SamplingFileError {
            path: path.to_owned(),
            why,
        })
    }

    fn parse(text: &str) -> Result<Self, String> {
        let file: File = serde_json::from_str(text).map_err(|error| json_error(text, &error))?;
        for key in file.unknown_keys() {
            tracing::warn!("sampling: {key} is not supported and is ignored");
        }
        for what in file.without_param() {
            tracing::warn!("sampling: {what} has no param, which counts as 0: none of its traces are sampled");
        }
        let adaptive = file.adaptive.unwrap_or_default();
        adaptive.check().map_err(|why| format!("adaptive: {why}"))?;
        let by_default = file.default_strategy.or_else(|| {
            file.adaptive.map(|_| Strategy {
                kind: Kind::Adaptive,
                ..Strategy::default()
            })
        });
        let default = match by_default {
            Some(strategy) => strategy.advice("the default strategy", None, &adaptive)?,
            None => Self::default().default,
        };
        let mut services = HashMap::new();
        for Service { service, strategy } in file.service_strategies {
            let advice = strategy.advice(&format!("service {service:?}"), Some(&default), &adaptive)?;
            services.insert(service, advice);
        }
        Ok(Self {
            services,
            default,
            adaptive,
        })
    }

    /// Whether anybody is told what depends on what is seen.
    pub(super) fn is_adaptive(&self) -> bool {
        self.default.is_adaptive() || self.services.values().any(Advice::is_adaptive)
    }

    /// What a service is told.
    pub(super) fn of(&self, service: &str) -> &Advice {
        self.services.get(service).unwrap_or(&self.default)
    }
}

impl Advice {
    /// Whether it depends on what is seen.
    pub(super) fn is_adaptive(&self) -> bool {
        self.target.is_some() || !self.targets.is_empty()
    }

    /// Traces per second that an operation is to have; `None` if its probability is fixed.
    pub(super) fn target(&self, operation: &str) -> Option<f64> {
        let own = self.targets.get(operation).copied();
        own.or_else(|| self.target.filter(|_| !self.is_fixed(operation)))
    }

    fn fix(&mut self, operation: &str, rate: Probabilistic) {
        let operations = self.fixed.operations.get_or_insert_default();
        operations.strategies.push(Operation {
            operation: operation.to_owned(),
            probabilistic: Some(rate),
        });
    }

    /// Those of another that have no strategy here.
    fn add_operations_of(&mut self, other: &Self) {
        for of in other.fixed.operations.iter().flat_map(|of| &of.strategies) {
            if !self.is_fixed(&of.operation) && !self.targets.contains_key(&of.operation) {
                self.fix(&of.operation, of.probabilistic.unwrap_or_default());
            }
        }
        for (operation, target) in &other.targets {
            if !self.is_fixed(operation) {
                self.targets.entry(operation.clone()).or_insert(*target);
            }
        }
    }

    fn is_fixed(&self, operation: &str) -> bool {
        let mut fixed = self.fixed.operations.iter().flat_map(|of| &of.strategies);
        fixed.any(|strategy| strategy.operation == operation)
    }

    /// The whole, with the probabilities of operations that were seen, and `initial` for those that have a target and were not.
    pub(super) fn answer<'a>(&self, seen: impl Iterator<Item = (&'a str, f64)>, initial: f64) -> Answer {
        let mut answer = self.fixed.clone();
        if self.is_adaptive() {
            let unseen = self.targets.keys().map(|operation| (operation.as_str(), initial));
            let mut adapted: BTreeMap<&str, f64> = unseen.collect();
            for (operation, probability) in seen {
                if self.target(operation).is_some() {
                    adapted.insert(operation, probability);
                }
            }
            let strategies = adapted.into_iter().map(|(operation, sampling_rate)| Operation {
                operation: operation.to_owned(),
                probabilistic: Some(Probabilistic { sampling_rate }),
            });
            answer.operations.get_or_insert_default().strategies.extend(strategies);
        }
        answer
    }
}

impl Strategy {
    /// Operations that only `default` knows are added.
    fn advice(&self, what: &str, default: Option<&Advice>, adaptive: &Options) -> Result<Advice, String> {
        let param = self.param.unwrap_or_default();
        let (mut advice, mut operations) = (Advice::default(), PerOperation::default());
        match self.kind {
            Kind::Probabilistic => {
                advice.fixed.probabilistic = Some(part(param, what)?);
                operations.default_probability = param;
            }
            Kind::RateLimiting => {
                advice.fixed.strategy_type = StrategyType::RateLimiting.into();
                advice.fixed.rate_limiting = Some(RateLimiting {
                    max_traces_per_second: whole(param, what)?,
                });
                let by_default = default.and_then(|default| default.fixed.operations.as_ref());
                let by_default = by_default.filter(|_| self.operation_strategies.iter().all(|of| !of.has_effect()));
                operations.default_probability = by_default.map_or(NO_STRATEGY, |of| of.default_probability);
            }
            Kind::Adaptive => {
                advice.target = Some(target(self.param, what, adaptive)?);
                operations.default_probability = adaptive.initial_sampling_probability;
                operations.default_lower_bound = adaptive.min_samples_per_second;
            }
        }
        advice.fixed.operations = Some(operations);
        for of in &self.operation_strategies {
            of.add_to(&mut advice, &format!("{what}, operation {:?}", of.operation), adaptive)?;
        }
        if let Some(default) = default {
            advice.add_operations_of(default);
        }
        // Clients go by operations first, where there are some.
        let is_adaptive = advice.is_adaptive();
        let operations = advice.fixed.operations.take();
        advice.fixed.operations = operations.filter(|of| is_adaptive || !of.strategies.is_empty());
        Ok(advice)
    }
}

impl OperationStrategy {
    /// As in Jaeger, an operation has no rate limit of its own.
    fn has_effect(&self) -> bool {
        self.kind != Kind::RateLimiting
    }

    fn add_to(&self, advice: &mut Advice, what: &str, adaptive: &Options) -> Result<(), String> {
        match self.kind {
            Kind::Probabilistic => advice.fix(&self.operation, part(self.param.unwrap_or_default(), what)?),
            Kind::Adaptive => {
                let target = target(self.param, what, adaptive)?;
                advice.targets.insert(self.operation.clone(), target);
            }
            Kind::RateLimiting => {
                tracing::warn!(
                    "sampling: {what}: an operation supports only a probability, so its rate limit is ignored"
                );
            }
        }
        Ok(())
    }
}

/// Traces per second.
fn target(param: Option<f64>, what: &str, adaptive: &Options) -> Result<f64, String> {
    let target = param.unwrap_or(adaptive.target_samples_per_second);
    match target > 0.0 && target.is_finite() {
        true => Ok(target),
        false => Err(format!(
            "{what}: the target must be above 0 traces per second, got {target}"
        )),
    }
}

fn part(param: f64, what: &str) -> Result<Probabilistic, String> {
    match param {
        0.0..=1.0 => Ok(Probabilistic { sampling_rate: param }),
        _ => Err(format!("{what}: the probability must be between 0 and 1, got {param}")),
    }
}

#[allow(clippy::cast_possible_truncation, reason = "the bounds are checked")]
fn whole(param: f64, what: &str) -> Result<i32, String> {
    match param {
        0.0..=1e9 if param.fract() == 0.0 => Ok(param as i32),
        _ => Err(format!(
            "{what}: traces per second must be an integer from 0 to 1000000000, got {param}"
        )),
    }
}

#[cfg(test)]
mod tests;
