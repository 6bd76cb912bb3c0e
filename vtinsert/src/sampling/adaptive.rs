//! Probabilities that bring the traces of each operation to a target per second, as Jaeger's adaptive sampling does. It knows
//! no clock and no network.
//!
//! What is known of an operation are the traces that came, and the probability that its clients were told: together they say
//! how many have begun. Clients learn of a new probability within an interval. So spans count in every other interval only, when
//! all of them were sampled by the one that was calculated last.
//!
//! In a cluster each insert node adds what the others have counted. As all calculate from the same numbers, they come to the same
//! probabilities.

use super::peer_counts::{SeenOperation, SeenService};
use super::roots::{Root, Sampler};
use common::config::Period;
use common::ids::TenantId;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;

/// How quickly and how far probabilities change. Names and defaults are those of Jaeger.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Options {
    /// Traces of each operation, where its strategy says nothing else
    pub(super) target_samples_per_second: f64,
    /// Of operations that are new
    pub(super) initial_sampling_probability: f64,
    min_sampling_probability: f64,
    /// Traces that each client sends of each operation, whatever its probability
    pub(super) min_samples_per_second: f64,
    /// No less than clients take to ask again
    pub(super) calculation_interval: Period,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            target_samples_per_second: 1.0,
            initial_sampling_probability: 0.001,
            min_sampling_probability: 1e-5,
            min_samples_per_second: 1.0 / 60.0,
            calculation_interval: Period::from_secs(60),
        }
    }
}

impl Options {
    /// # Errors
    /// Names what is out of bounds.
    pub(super) fn check(&self) -> Result<(), String> {
        for (name, probability) in [
            ("initial_sampling_probability", self.initial_sampling_probability),
            ("min_sampling_probability", self.min_sampling_probability),
        ] {
            if !(probability > 0.0 && probability <= 1.0) {
                return Err(format!("{name} must be above 0 and at most 1, got {probability}"));
            }
        }
        if !(0.0..=1e9).contains(&self.min_samples_per_second) {
            let found = self.min_samples_per_second;
            return Err(format!("min_samples_per_second must not be negative, got {found}"));
        }
        if self.calculation_interval < Period::from_secs(1) {
            return Err("calculation_interval must be at least one second".to_owned());
        }
        Ok(())
    }
}

/// Services that ask how much to sample, and what is seen of them.
#[derive(Debug, Default)]
pub(super) struct Rates {
    services: HashMap<Service, Seen>,
    /// Operations of all services
    known: usize,
    is_counting: bool,
}

/// A name, which each tenant may have given to a service of its own.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Service {
    pub(super) tenant: TenantId,
    pub(super) name: String,
}

/// The probability of an operation, as it is kept across restarts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct SavedProbability {
    #[serde(flatten)]
    pub(super) service: Service,
    pub(super) operation: String,
    pub(super) probability: f64,
}

#[derive(Debug, Default)]
struct Seen {
    operations: HashMap<String, Operation>,
    /// Calculations since it asked
    silent: u32,
}

#[derive(Debug)]
struct Operation {
    /// What clients are told
    probability: f64,
    /// Traces that came in this interval
    came: u64,
    /// Traces that began in it, by estimate
    began: f64,
    /// Calculations since one came
    silent: u32,
}

/// The largest factor by which one calculation raises a probability: what Jaeger allows in the same two intervals.
const FASTEST: f64 = 4.0;

/// What is silent for so many calculations begins anew.
const MOST_SILENT: u32 = 10;

/// Bounds of what is remembered. SDKs do not tell more operations of a service apart either.
const MOST_SERVICES: usize = 10_000;
const MOST_OPERATIONS: usize = 2_000;
const MOST_OF_ALL: usize = 50_000;
const LONGEST_NAME: usize = 256;

impl Rates {
    /// What was kept before a restart.
    pub(super) fn restored(kept: Vec<SavedProbability>) -> Self {
        let mut rates = Self::default();
        for SavedProbability {
            service,
            operation,
            probability,
        } in kept
        {
            rates.asked(&service);
            rates.learn(&service, &operation, probability);
        }
        rates
    }

    /// What clients are told, to be kept.
    pub(super) fn kept(&self) -> Vec<SavedProbability> {
        let of_service = |(service, seen): (&Service, &Seen)| {
            let service = service.clone();
            let kept = seen.operations.iter().map(move |(operation, of)| SavedProbability {
                service: service.clone(),
                operation: operation.clone(),
                probability: of.probability,
            });
            kept.collect::<Vec<_>>()
        };
        self.services.iter().flat_map(of_service).collect()
    }

    /// Remembers that a service goes by what it is told. Spans of others say nothing about a probability.
    pub(super) fn asked(&mut self, service: &Service) {
        self.asked_before(service, 0);
    }

    /// As [`Self::asked`], so many calculations ago.
    fn asked_before(&mut self, service: &Service, silent: u32) {
        if let Some(seen) = self.services.get_mut(service) {
            seen.silent = seen.silent.min(silent);
        } else if self.services.len() < MOST_SERVICES && service.name.len() <= LONGEST_NAME {
            let (operations, service) = (HashMap::new(), service.clone());
            self.services.insert(service, Seen { operations, silent });
        }
    }

    /// What the operations of a service that were seen are told.
    pub(super) fn probabilities(&self, service: &Service) -> impl Iterator<Item = (&str, f64)> {
        let operations = self.services.get(service).into_iter().flat_map(|seen| &seen.operations);
        operations.map(|(operation, of)| (operation.as_str(), of.probability))
    }

    /// Whether spans are to be counted now.
    pub(super) fn is_counting(&self) -> bool {
        self.is_counting && !self.services.is_empty()
    }

    /// Counts a trace by its first span. An operation that is new was sampled with the probability `initial`.
    pub(super) fn saw(&mut self, service: &Service, root: &Root<'_>, initial: f64) {
        if let Some(operation) = self.learn(service, root.operation, initial) {
            operation.came += 1;
            operation.began += match root.sampler {
                Sampler::Unknown => 1.0 / operation.probability,
                Sampler::Probability(probability) => 1.0 / probability,
                Sampler::Other => 0.0,
            };
        }
    }

    /// The operation, if its service asks. One that is new has this probability, if there is room for it.
    fn learn(&mut self, service: &Service, operation: &str, probability: f64) -> Option<&mut Operation> {
        let operations = &mut self.services.get_mut(service)?.operations;
        if !operations.contains_key(operation) {
            let has_room = operations.len() < MOST_OPERATIONS && self.known < MOST_OF_ALL;
            if !has_room || operation.len() > LONGEST_NAME {
                return None;
            }
            self.known += 1;
            let new = Operation {
                probability,
                came: 0,
                began: 0.0,
                silent: 0,
            };
            operations.insert(operation.to_owned(), new);
        }
        operations.get_mut(operation)
    }

    /// Counts from now on.
    pub(super) fn begin_counting(&mut self) {
        self.is_counting = true;
        let operations = self.services.values_mut().flat_map(|seen| seen.operations.values_mut());
        operations.for_each(|operation| (operation.came, operation.began) = (0, 0.0));
    }

    /// Counts no more. What was counted, for other nodes.
    pub(super) fn end_counting(&mut self) -> Vec<SeenService> {
        self.is_counting = false;
        let of_service = |(service, seen): (&Service, &Seen)| {
            let counted = seen.operations.iter().filter(|(_, of)| of.came > 0);
            let operations = counted.map(|(name, of)| SeenOperation {
                name: name.clone(),
                probability: of.probability,
                came: of.came,
                began: of.began,
            });
            SeenService {
                tenant: service.tenant.0,
                name: service.name.clone(),
                silent: seen.silent,
                operations: operations.collect(),
            }
        };
        self.services.iter().map(of_service).collect()
    }

    /// Adds what another node has counted meanwhile.
    pub(super) fn add(&mut self, seen: SeenService) {
        let service = Service {
            tenant: TenantId(seen.tenant),
            name: seen.name,
        };
        self.asked_before(&service, seen.silent);
        let is_sound = |of: &SeenOperation| of.probability > 0.0 && of.probability <= 1.0 && of.began >= 0.0;
        for of in seen.operations.into_iter().filter(is_sound) {
            if let Some(operation) = self.learn(&service, &of.name, of.probability) {
                // Nodes may have told their clients different ones, as after a restart. All go on from the highest, so that they
                // calculate the same.
                operation.probability = operation.probability.max(of.probability);
                operation.came += of.came;
                operation.began += of.began;
            }
        }
    }

    /// Calculates probabilities by what was counted in `seconds`, and by the `target` of each operation in traces per second.
    /// Those without one are forgotten.
    pub(super) fn calculate(
        &mut self,
        seconds: f64,
        options: &Options,
        target: impl Fn(&Service, &str) -> Option<f64>,
    ) {
        for (service, seen) in &mut self.services {
            seen.silent += 1;
            seen.operations.retain(|name, operation| {
                let target = target(service, name);
                if let Some(target) = target {
                    operation.adapt(target * seconds, options.min_sampling_probability);
                }
                target.is_some() && operation.silent < MOST_SILENT
            });
        }
        self.services.retain(|_, seen| seen.silent < MOST_SILENT);
        self.known = self.services.values().map(|seen| seen.operations.len()).sum();
    }
}

impl Operation {
    /// Has the next interval bring `wanted` traces, if as many begin as in this one.
    fn adapt(&mut self, wanted: f64, least: f64) {
        if self.came == 0 {
            // Perhaps no trace has begun, which says nothing about the probability.
            self.silent += 1;
            return;
        }
        self.silent = 0;
        // If no trace was kept by chance, `began` is 0 and this is infinite: the probability is too low to be measured, and grows.
        let exact = wanted / self.began;
        self.probability = exact.min(self.probability * FASTEST).max(least).min(1.0);
    }
}

#[cfg(test)]
mod tests;
