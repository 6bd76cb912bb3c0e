//! Property test with random clusters and random faults in every call: acknowledged spans must always be stored.

use super::memory::{CallFault, CallKind, MemoryCluster};
use super::{batch, sink};
use common_cluster::NodeId;
use common_plan::contract::{SpanSink, WriteError};
use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng};
use std::sync::Arc;
use std::time::Duration;

/// Probability of each fault for the calls to one node, in percent.
#[derive(Clone, Copy, Debug)]
struct FaultRates {
    reject: u32,
    hang: u32,
    store_and_fail: u32,
    busy: u32,
    slow: u32,
}

fn fault_rates() -> impl Strategy<Value = FaultRates> {
    let healthy = FaultRates {
        reject: 0,
        hang: 0,
        store_and_fail: 0,
        busy: 0,
        slow: 10,
    };
    let flaky =
        (0..20u32, 0..10u32, 0..20u32, 0..5u32, 0..30u32).prop_map(|(reject, hang, store_and_fail, busy, slow)| {
            FaultRates {
                reject,
                hang,
                store_and_fail,
                busy,
                slow,
            }
        });
    let dead = FaultRates { reject: 100, ..healthy };
    prop_oneof![2 => Just(healthy), 3 => flaky, 1 => Just(dead)]
}

impl FaultRates {
    fn fault(&self, _: CallKind, rng: &mut TestRng) -> CallFault {
        let unavailable = || WriteError::Unavailable("weather".into());
        let mut roll = rng.random_range(0..100);
        let mut hits = |percent: u32| {
            let is_hit = roll < percent;
            roll = roll.saturating_sub(percent);
            is_hit
        };
        if hits(self.reject) {
            CallFault::Reject(unavailable())
        } else if hits(self.hang) {
            if rng.random() {
                CallFault::Hang
            } else {
                CallFault::StoreAndHang
            }
        } else if hits(self.store_and_fail) {
            CallFault::StoreAndFail(WriteError::Storage("weather".into()))
        } else if hits(self.busy) {
            CallFault::Reject(WriteError::Overloaded {
                reason: "weather".into(),
                retry_after: Duration::from_secs(1),
            })
        } else if hits(self.slow) {
            CallFault::Delay(Duration::from_millis(rng.random_range(0..5000)))
        } else {
            CallFault::None
        }
    }
}

/// Runs concurrent clients that try each batch up to three times. Returns the number of acknowledged batches.
async fn run(cluster: Arc<MemoryCluster>, clients: u64, batches: u64) -> usize {
    let sinks = [Arc::new(sink(&cluster)), Arc::new(sink(&cluster))];
    let client = |client: u64| {
        let cluster = cluster.clone();
        let sinks = sinks.clone();
        async move {
            let mut acknowledged = Vec::new();
            for number in 0..batches {
                let batch = batch(client * 1000 + number, 12);
                for attempt in 0..3 {
                    let sink = &sinks[(client + attempt) as usize % 2];
                    if sink.write(batch.clone()).await.is_ok() {
                        cluster.check_acknowledged(batch.request_id, &batch.otlp);
                        acknowledged.push(batch);
                        break;
                    }
                }
            }
            acknowledged
        }
    };
    let acknowledged = futures::future::join_all((0..clients).map(client)).await;
    let all: Vec<_> = acknowledged.into_iter().flatten().collect();
    for batch in &all {
        cluster.check_acknowledged(batch.request_id, &batch.otlp);
    }
    all.len()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]
    #[test]
    fn acknowledged_spans_are_on_all_owners_or_hinted_for_stale_ones(
        node_fault_rates in prop::collection::vec(fault_rates(), 1..6),
        factor in 1..4u8,
        seed: [u8; 32],
        restarts in prop::collection::vec((0..6usize, 0..20_000u64), 0..4),
    ) {
        let nodes = node_fault_rates.len() as u64;
        let cluster = MemoryCluster::new(nodes, factor);
        for (id, rates) in (1..=nodes).zip(&node_fault_rates) {
            let mut seed = seed;
            seed[0] ^= id as u8;
            let (mut rng, rates) = (TestRng::from_seed(RngAlgorithm::ChaCha, &seed), *rates);
            cluster.mock_node(id).set_fault_fn(move |call| rates.fault(call, &mut rng));
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let all_healthy = node_fault_rates.iter().all(|rates| rates.reject + rates.hang + rates.store_and_fail + rates.busy == 0);
        let written = runtime.block_on(async {
            let changes = restarts.into_iter().map(|(node, after)| {
                let cluster = cluster.clone();
                async move {
                    tokio::time::sleep(Duration::from_millis(after)).await;
                    // The node's marker is about to be cleared, so hints of its generation are rejected from now on.
                    let node = NodeId(node as u64 % nodes + 1);
                    cluster.update_state(|state| if let Some(mark) = &mut state.members.get_mut(&node).unwrap().stale_marker {
                        mark.closing = true;
                    });
                }
            });
            let changes = futures::future::join_all(changes.collect::<Vec<_>>());
            futures::future::join(run(cluster.clone(), 4, 5), changes).await.0
        });
        if all_healthy && nodes > 1 {
            prop_assert_eq!(written, 20);
        }
    }
}
