//! Simulates clients that follow the served probabilities, and checks that their trace rates converge to the target.

use super::*;
use std::slice;

const INTERVAL_SECONDS: u32 = 60;

fn shop() -> TenantService {
    TenantService {
        tenant: TenantId::default(),
        name: "shop".to_owned(),
    }
}

fn root(operation: &str) -> SampledRootSpan<'_> {
    SampledRootSpan {
        operation,
        sampler: RootSampler::Unknown,
    }
}

/// Ends an interval of the given length. Traces are counted in every other interval.
fn end_interval(
    nodes: &mut [AdaptiveSampler],
    seconds: f64,
    target: impl Fn(&TenantService, &str) -> Option<f64> + Copy,
) {
    if !nodes[0].is_counting {
        return nodes.iter_mut().for_each(AdaptiveSampler::begin_counting);
    }
    let counted: Vec<_> = nodes.iter_mut().map(AdaptiveSampler::end_counting).collect();
    for (index, node) in nodes.iter_mut().enumerate() {
        let others = counted.iter().enumerate().filter(|(other, _)| *other != index);
        others
            .flat_map(|(_, counts)| counts.clone())
            .for_each(|counts| node.merge_counts(counts));
        node.calculate(seconds, &AdaptiveSamplingOptions::default(), target);
    }
}

/// One process of a service. It polls one of the nodes in the middle of each interval, and sends its traces to all
/// nodes round-robin.
#[derive(Default)]
struct SimulatedClient {
    probabilities: HashMap<String, f64>,
    operations: HashMap<String, SimulatedSampler>,
    sent: usize,
}

/// Deterministic sampler for one operation.
#[derive(Default)]
struct SimulatedSampler {
    pending_traces: f64,
    credit: f64,
    /// Seconds since a trace was last sent.
    idle_seconds: u32,
    /// Traces sent in this interval.
    sent: u32,
}

impl SimulatedClient {
    /// Simulates operations that start traces at the given rates per second. Returns each operation's rate of sent
    /// traces in the last interval.
    fn run(&mut self, nodes: &mut [AdaptiveSampler], intervals: u32, start_rates: &[(&str, f64)]) -> Vec<f64> {
        let options = AdaptiveSamplingOptions::default();
        for interval in 0..intervals as usize {
            self.operations.values_mut().for_each(|sampler| sampler.sent = 0);
            for second in 0..INTERVAL_SECONDS {
                if second == INTERVAL_SECONDS / 2 {
                    let node = &mut nodes[interval % nodes.len()];
                    node.record_poll(&shop());
                    let owned = |(operation, probability): (&str, f64)| (operation.to_owned(), probability);
                    self.probabilities = node.probabilities(&shop()).map(owned).collect();
                }
                for (operation, start_rate) in start_rates {
                    let served = self.probabilities.get(*operation).copied();
                    let probability = served.unwrap_or(options.initial_sampling_probability);
                    let sampler = self.operations.entry((*operation).to_owned()).or_default();
                    for _ in 0..sampler.tick(*start_rate, probability) {
                        self.sent += 1;
                        let node = &mut nodes[self.sent % nodes.len()];
                        if node.is_counting() {
                            node.record_trace(&shop(), &root(operation), options.initial_sampling_probability);
                        }
                    }
                }
            }
            end_interval(nodes, INTERVAL_SECONDS.into(), |_, _| Some(1.0));
        }
        let sent = start_rates
            .iter()
            .map(|(operation, _)| self.operations[*operation].sent);
        sent.map(|sent| f64::from(sent) / f64::from(INTERVAL_SECONDS)).collect()
    }
}

impl SimulatedSampler {
    /// Simulates one second and returns the number of traces sent. At least one trace per minute is sent, regardless of
    /// the probability.
    fn tick(&mut self, start_rate: f64, probability: f64) -> u32 {
        let mut sent = 0;
        self.idle_seconds += 1;
        self.pending_traces += start_rate;
        while self.pending_traces >= 1.0 {
            self.pending_traces -= 1.0;
            self.credit += probability;
            if self.credit >= 1.0 || self.idle_seconds >= INTERVAL_SECONDS {
                self.credit = (self.credit - 1.0).max(0.0);
                self.idle_seconds = 0;
                sent += 1;
            }
        }
        self.sent += sent;
        sent
    }
}

#[test]
fn trace_rate_converges_to_the_target_and_follows_the_load() {
    for count in [1, 3] {
        let mut nodes: Vec<_> = (0..count).map(|_| AdaptiveSampler::default()).collect();
        let mut client = SimulatedClient::default();
        let near = |sent: f64| (0.75..1.25).contains(&sent);
        let sent = client.run(&mut nodes, 1, &[("busy", 100.0), ("calm", 5.0), ("rare", 0.02)]);
        assert!(!sent.iter().any(|sent| near(*sent)), "{sent:?}");
        let sent = client.run(&mut nodes, 40, &[("busy", 100.0), ("calm", 5.0), ("rare", 0.02)]);
        assert!(near(sent[0]) && near(sent[1]), "{sent:?}");
        // An operation below the target rate is sampled completely.
        assert_eq!(client.probabilities["rare"], 1.0);
        let sent = client.run(&mut nodes, 5, &[("busy", 4000.0), ("calm", 2.0)]);
        assert!(near(sent[0]) && near(sent[1]), "{sent:?}");
    }
}

#[test]
fn new_node_adopts_the_probabilities_of_its_peers() {
    let mut old = vec![AdaptiveSampler::default()];
    let mut client = SimulatedClient::default();
    client.run(&mut old, 20, &[("buy", 50.0)]);
    let mut new = AdaptiveSampler::default();
    old[0]
        .end_counting()
        .into_iter()
        .for_each(|counts| new.merge_counts(counts));
    assert_eq!(new.to_saved(), old[0].to_saved());
    assert_eq!(new.to_saved().len(), 1);
    // Earlier counts of other nodes are not counted again.
    new.begin_counting();
    assert!(new.end_counting().iter().all(|counts| counts.operations.is_empty()));
}

#[test]
fn saved_probabilities_survive_a_restart() {
    let mut nodes = [AdaptiveSampler::default()];
    let mut client = SimulatedClient::default();
    client.run(&mut nodes, 20, &[("buy", 50.0)]);
    let saved = nodes[0].to_saved();
    assert!(saved.len() == 1 && saved[0].operation == "buy", "{saved:?}");
    let restored = AdaptiveSampler::from_saved(saved.clone());
    assert_eq!(restored.to_saved(), saved);
    for sampler in [restored, AdaptiveSampler::default()] {
        // The rate also converges without saved probabilities.
        let sent = client.run(&mut [sampler], 20, &[("buy", 50.0)]);
        assert!((0.75..1.25).contains(&sent[0]), "{sent:?}");
    }
}

#[test]
fn probability_from_span_tags_takes_precedence() {
    let mut sampler = AdaptiveSampler::default();
    sampler.record_poll(&shop());
    sampler.begin_counting();
    let tagged_root = |operation, kind| SampledRootSpan {
        operation,
        sampler: kind,
    };
    for _ in 0..10 {
        // 10 traces in 10 seconds at a probability of 1/200 imply 200 started per second.
        sampler.record_trace(&shop(), &tagged_root("buy", RootSampler::Probability(0.005)), 0.5);
        sampler.record_trace(&shop(), &tagged_root("look", RootSampler::Other), 0.1);
    }
    sampler.calculate(10.0, &AdaptiveSamplingOptions::default(), |_, _| Some(1.0));
    let mut probabilities: Vec<_> = sampler.probabilities(&shop()).collect();
    probabilities.sort_by(|one, other| one.0.cmp(other.0));
    assert!((probabilities[0].1 - 0.005).abs() < 1e-9, "{probabilities:?}");
    assert_eq!(probabilities[1], ("look", 0.1 * MAX_INCREASE_FACTOR));
}

#[test]
fn only_polling_services_are_tracked_and_idle_ones_expire() {
    let mut sampler = AdaptiveSampler::default();
    let end = |sampler: &mut AdaptiveSampler| {
        end_interval(slice::from_mut(sampler), 60.0, |_, name| {
            (name != "fixed").then_some(1.0)
        })
    };
    end(&mut sampler);
    sampler.record_trace(&shop(), &root("buy"), 0.1);
    assert!(sampler.to_saved().is_empty() && !sampler.is_counting());
    sampler.record_poll(&shop());
    assert!(sampler.is_counting());
    sampler.record_trace(&shop(), &root("fixed"), 0.1);
    for number in 0..2 * MAX_OPERATIONS_PER_SERVICE {
        sampler.record_trace(&shop(), &root(&number.to_string()), 0.1);
    }
    sampler.record_trace(&shop(), &root(&"x".repeat(MAX_NAME_BYTES + 1)), 0.1);
    assert_eq!(
        (sampler.to_saved().len(), sampler.operation_count),
        (MAX_OPERATIONS_PER_SERVICE, MAX_OPERATIONS_PER_SERVICE)
    );
    end(&mut sampler);
    assert_eq!(sampler.operation_count, MAX_OPERATIONS_PER_SERVICE - 1);
    for _ in 0..2 * MAX_IDLE_ROUNDS {
        sampler.record_poll(&shop());
        end(&mut sampler);
    }
    assert_eq!((sampler.services.len(), sampler.operation_count), (1, 0));
    for _ in 0..2 * MAX_IDLE_ROUNDS {
        end(&mut sampler);
    }
    assert!(sampler.services.is_empty());
}
