//! Adaptive sampling, as in Jaeger: computes probabilities that bring each operation to a target number of traces per
//! second. Uses neither a clock nor the network.
//!
//! The number of traces an operation started is estimated from the number received and the probability served to its
//! clients. Clients pick up a new probability within one interval. Spans are therefore counted only in every other
//! interval, when all of them were sampled with the latest probability.
//!
//! In a cluster, each insert node adds the counts of the other nodes. Since all nodes compute from the same numbers,
//! they arrive at the same probabilities.

use super::peer_counts::{OperationTraceCounts, ServiceTraceCounts};
use super::roots::{RootSampler, SampledRootSpan};
use common_base::config::Period;
use common_model::ids::TenantId;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;

/// Controls how fast and how far probabilities change. Names and defaults match Jaeger's.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct AdaptiveSamplingOptions {
    /// Target traces per second for each operation, unless its strategy sets another target.
    pub(super) target_samples_per_second: f64,
    /// Probability for operations that have not been seen before.
    pub(super) initial_sampling_probability: f64,
    min_sampling_probability: f64,
    /// Traces per second that each client sends per operation, regardless of the probability.
    pub(super) min_samples_per_second: f64,
    /// Must be at least the polling interval of the clients.
    pub(super) calculation_interval: Period,
}

impl Default for AdaptiveSamplingOptions {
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

/// An option of adaptive sampling is out of range.
#[derive(Debug, thiserror::Error)]
pub(super) enum AdaptiveOptionError {
    #[error("{name} must be above 0 and at most 1, got {probability}")]
    Probability { name: &'static str, probability: f64 },
    #[error("min_samples_per_second must not be negative, got {0}")]
    MinRate(f64),
    #[error("calculation_interval must be at least one second")]
    ShortInterval,
}

impl AdaptiveSamplingOptions {
    /// # Errors
    /// Fails if an option is out of range.
    pub(super) fn validate(&self) -> Result<(), AdaptiveOptionError> {
        for (name, probability) in [
            ("initial_sampling_probability", self.initial_sampling_probability),
            ("min_sampling_probability", self.min_sampling_probability),
        ] {
            if !(probability > 0.0 && probability <= 1.0) {
                return Err(AdaptiveOptionError::Probability { name, probability });
            }
        }
        if !(0.0..=1e9).contains(&self.min_samples_per_second) {
            return Err(AdaptiveOptionError::MinRate(self.min_samples_per_second));
        }
        if self.calculation_interval < Period::from_secs(1) {
            return Err(AdaptiveOptionError::ShortInterval);
        }
        Ok(())
    }
}

/// Trace counts and probabilities of the services that poll for sampling strategies.
#[derive(Debug, Default)]
pub(super) struct AdaptiveSampler {
    services: HashMap<TenantService, ServiceSamplingState>,
    /// Total number of operations across all services.
    operation_count: usize,
    is_counting: bool,
}

/// Identifies a service. Different tenants may use the same service name.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct TenantService {
    pub(super) tenant: TenantId,
    pub(super) name: String,
}

/// The probability of an operation, as persisted across restarts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct SavedProbability {
    #[serde(flatten)]
    pub(super) service: TenantService,
    pub(super) operation: String,
    pub(super) probability: f64,
}

#[derive(Debug, Default)]
struct ServiceSamplingState {
    operations: HashMap<String, OperationSamplingState>,
    /// Number of calculations since the service last polled.
    idle_rounds: u32,
}

#[derive(Debug)]
struct OperationSamplingState {
    /// The probability served to clients.
    probability: f64,
    /// Number of traces received in this interval.
    received: u64,
    /// Estimated number of traces started in this interval, sampled or not.
    estimated_started: f64,
    /// Number of calculations since a trace was last received.
    idle_rounds: u32,
}

/// Maximum factor by which one calculation raises a probability. Jaeger allows the same increase over two intervals.
const MAX_INCREASE_FACTOR: f64 = 4.0;

/// A service or operation that is idle for this many calculations is forgotten.
const MAX_IDLE_ROUNDS: u32 = 10;

/// Limits on the tracked state. SDKs do not distinguish more operations per service either.
const MAX_SERVICES: usize = 10_000;
const MAX_OPERATIONS_PER_SERVICE: usize = 2_000;
const MAX_TOTAL_OPERATIONS: usize = 50_000;
const MAX_NAME_BYTES: usize = 256;

impl AdaptiveSampler {
    /// Restores the probabilities saved before a restart.
    pub(super) fn from_saved(saved: Vec<SavedProbability>) -> Self {
        let mut sampler = Self::default();
        for SavedProbability {
            service,
            operation,
            probability,
        } in saved
        {
            sampler.record_poll(&service);
            sampler.get_or_add_operation(&service, &operation, probability);
        }
        sampler
    }

    /// Returns the current probabilities, for saving.
    pub(super) fn to_saved(&self) -> Vec<SavedProbability> {
        let save_service = |(service, state): (&TenantService, &ServiceSamplingState)| {
            let service = service.clone();
            let saved = state.operations.iter().map(move |(operation, stats)| SavedProbability {
                service: service.clone(),
                operation: operation.clone(),
                probability: stats.probability,
            });
            saved.collect::<Vec<_>>()
        };
        self.services.iter().flat_map(save_service).collect()
    }

    /// Records that a service polled for its strategy. Spans of services that do not poll say nothing about a
    /// probability.
    pub(super) fn record_poll(&mut self, service: &TenantService) {
        self.record_earlier_poll(service, 0);
    }

    /// Like [`Self::record_poll`], for a poll that happened `idle_rounds` calculations ago.
    fn record_earlier_poll(&mut self, service: &TenantService, idle_rounds: u32) {
        if let Some(state) = self.services.get_mut(service) {
            state.idle_rounds = state.idle_rounds.min(idle_rounds);
        } else if self.services.len() < MAX_SERVICES && service.name.len() <= MAX_NAME_BYTES {
            let operations = HashMap::new();
            let service = service.clone();
            self.services.insert(
                service,
                ServiceSamplingState {
                    operations,
                    idle_rounds,
                },
            );
        }
    }

    /// Returns the probabilities of the service's known operations.
    pub(super) fn probabilities(&self, service: &TenantService) -> impl Iterator<Item = (&str, f64)> {
        let operations = self
            .services
            .get(service)
            .into_iter()
            .flat_map(|state| &state.operations);
        operations.map(|(operation, stats)| (operation.as_str(), stats.probability))
    }

    /// True if spans should currently be counted.
    pub(super) fn is_counting(&self) -> bool {
        self.is_counting && !self.services.is_empty()
    }

    /// Counts a trace by its root span. A new operation is assumed to have been sampled with probability `initial`.
    pub(super) fn record_trace(&mut self, service: &TenantService, root: &SampledRootSpan<'_>, initial: f64) {
        if let Some(operation) = self.get_or_add_operation(service, root.operation, initial) {
            operation.received += 1;
            operation.estimated_started += match root.sampler {
                RootSampler::Unknown => 1.0 / operation.probability,
                RootSampler::Probability(probability) => 1.0 / probability,
                RootSampler::Other => 0.0,
            };
        }
    }

    /// Returns the state of an operation if its service polls. A new operation is added with `probability`, if the
    /// limits allow it.
    fn get_or_add_operation(
        &mut self,
        service: &TenantService,
        operation: &str,
        probability: f64,
    ) -> Option<&mut OperationSamplingState> {
        let operations = &mut self.services.get_mut(service)?.operations;
        if !operations.contains_key(operation) {
            let has_capacity =
                operations.len() < MAX_OPERATIONS_PER_SERVICE && self.operation_count < MAX_TOTAL_OPERATIONS;
            if !has_capacity || operation.len() > MAX_NAME_BYTES {
                return None;
            }
            self.operation_count += 1;
            let new = OperationSamplingState {
                probability,
                received: 0,
                estimated_started: 0.0,
                idle_rounds: 0,
            };
            operations.insert(operation.to_owned(), new);
        }
        operations.get_mut(operation)
    }

    /// Resets the counts and starts counting.
    pub(super) fn begin_counting(&mut self) {
        self.is_counting = true;
        let operations = self
            .services
            .values_mut()
            .flat_map(|state| state.operations.values_mut());
        operations.for_each(|operation| (operation.received, operation.estimated_started) = (0, 0.0));
    }

    /// Stops counting and returns the counts, to be shared with other nodes.
    pub(super) fn end_counting(&mut self) -> Vec<ServiceTraceCounts> {
        self.is_counting = false;
        let service_counts = |(service, state): (&TenantService, &ServiceSamplingState)| {
            let counted = state.operations.iter().filter(|(_, stats)| stats.received > 0);
            let operations = counted.map(|(name, stats)| OperationTraceCounts {
                name: name.clone(),
                probability: stats.probability,
                received: stats.received,
                estimated_started: stats.estimated_started,
            });
            ServiceTraceCounts {
                tenant: service.tenant.0,
                name: service.name.clone(),
                idle_rounds: state.idle_rounds,
                operations: operations.collect(),
            }
        };
        self.services.iter().map(service_counts).collect()
    }

    /// Merges the counts of another node for the same interval.
    pub(super) fn merge_counts(&mut self, counts: ServiceTraceCounts) {
        let service = TenantService {
            tenant: TenantId(counts.tenant),
            name: counts.name,
        };
        self.record_earlier_poll(&service, counts.idle_rounds);
        let is_valid = |peer: &OperationTraceCounts| {
            peer.probability > 0.0 && peer.probability <= 1.0 && peer.estimated_started >= 0.0
        };
        for peer in counts.operations.into_iter().filter(is_valid) {
            if let Some(operation) = self.get_or_add_operation(&service, &peer.name, peer.probability) {
                // Nodes may have served different probabilities, for example after a restart. All continue from the
                // highest one, so that they compute the same result.
                operation.probability = operation.probability.max(peer.probability);
                operation.received += peer.received;
                operation.estimated_started += peer.estimated_started;
            }
        }
    }

    /// Computes new probabilities from the counts of the last `seconds` and each operation's `target` in traces per
    /// second. Operations without a target are forgotten.
    pub(super) fn calculate(
        &mut self,
        seconds: f64,
        options: &AdaptiveSamplingOptions,
        target: impl Fn(&TenantService, &str) -> Option<f64>,
    ) {
        for (service, state) in &mut self.services {
            state.idle_rounds += 1;
            state.operations.retain(|name, operation| {
                let target = target(service, name);
                if let Some(target) = target {
                    operation.adapt(target * seconds, options.min_sampling_probability);
                }
                target.is_some() && operation.idle_rounds < MAX_IDLE_ROUNDS
            });
        }
        self.services.retain(|_, state| state.idle_rounds < MAX_IDLE_ROUNDS);
        self.operation_count = self.services.values().map(|state| state.operations.len()).sum();
    }
}

impl OperationSamplingState {
    /// Adjusts the probability so that the next interval yields `target_traces` traces, assuming that as many traces
    /// start as in this one.
    fn adapt(&mut self, target_traces: f64, min_probability: f64) {
        if self.received == 0 {
            // Possibly no trace was started, which says nothing about the probability.
            self.idle_rounds += 1;
            return;
        }
        self.idle_rounds = 0;
        // If no trace was sampled probabilistically, `estimated_started` is 0 and this is infinite. The probability is
        // then too low to measure, and is increased.
        let exact = target_traces / self.estimated_started;
        self.probability = exact
            .min(self.probability * MAX_INCREASE_FACTOR)
            .max(min_probability)
            .min(1.0);
    }
}

#[cfg(test)]
mod tests;
