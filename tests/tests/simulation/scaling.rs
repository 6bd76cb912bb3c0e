//! Measures how coordination costs scale with the number of storage nodes. Clusters of several sizes run without faults
//! on a simulated clock, with production slot counts and limits. Each one bootstraps, idles, serves queries and gains a
//! node. Computation takes no simulated time and a call or a sync takes 2 ms, so times reflect the number of steps, not
//! the speed of the machine.
//!
//! `VT_SIM_NODES=3,12,100,300` selects the sizes, and `--nocapture` prints the measurements.

use super::clients::{self, SimWorkload, TENANT};
use super::history::History;
use super::rng::SimRng;
use super::rpc::{CallCounts, SimNetwork};
use super::storage::{RunningNodes, SimMachine, addr};
use super::view::SimClusterView;
use common_cluster::{ClusterState, NodeId};
use common_model::ids::TraceId;
use common_model::time::TimeRange;
use common_plan::contract::{QueryContext, collect};
use common_plan::query::{
    AggregateFunction, AggregateQuery, FunctionKind, QueryPlan, QueryShape, SpanFilter, TraceOrder,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{Instant, sleep};
use vtselect_runner::query::cluster::ClusterSource;
use vtstorage_raft::ClusterNode;

const SEED: u64 = 1;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const WRITE_DURATION: Duration = Duration::from_secs(2);
const IDLE_DURATION: Duration = Duration::from_secs(4);
/// Timeout for any wait, in simulated time.
const WAIT_TIMEOUT: Duration = Duration::from_secs(1_800);

/// Measurements for one cluster size.
#[derive(Debug)]
struct Measurements {
    nodes: u64,
    /// From empty disks until all nodes are in sync.
    bootstrap: PhaseCost,
    /// Size of the cluster state in JSON, as nodes send and store it.
    state_bytes: u64,
    /// Minimum and maximum number of slot replicas per node.
    slots: (u64, u64),
    idle: IdleTraffic,
    /// Number of nodes queried for a trace by id, a search and a count.
    nodes_queried: [u64; 3],
    joining: JoinCost,
}

/// The cost of one phase.
#[derive(Debug)]
struct PhaseCost {
    time: Duration,
    /// Raft log entries, each of which is sent to all nodes.
    entries: u64,
    /// Entries that change the cluster state, which each node then writes to disk.
    changes: u64,
}

/// Traffic per second in an idle cluster.
#[derive(Debug)]
struct IdleTraffic {
    calls_to_leader: u64,
    total_calls: u64,
    /// Node reports in the leader's responses. The leader reports on every node to every node.
    reports: u64,
}

/// The cost of adding one node.
#[derive(Debug)]
struct JoinCost {
    /// Time until the node owns slots.
    time_to_placement: Duration,
    /// Cost until all spans are on their owners.
    rebalancing: PhaseCost,
    /// Slot replicas that changed owner. `slots_owned` is the number that the new node ends up with.
    slots_moved: u64,
    slots_owned: u64,
}

/// The cluster's progress at one point in time.
#[derive(Clone, Copy)]
struct ProgressMark {
    time: Instant,
    entries: u64,
    version: u64,
}

impl ProgressMark {
    fn since(self, before: Self) -> PhaseCost {
        PhaseCost {
            time: self.time - before.time,
            entries: self.entries - before.entries,
            changes: self.version - before.version,
        }
    }
}

struct SimCluster {
    network: SimNetwork,
    running: RunningNodes,
    machines: Vec<SimMachine>,
    /// Host names of all nodes, including the one that joins later.
    hosts: Vec<String>,
}

impl SimCluster {
    fn add_node(&mut self) {
        let machine = SimMachine::with_production_defaults(SEED, self.machines.len(), &self.hosts);
        spawn_local(machine.clone().run(self.network.clone(), self.running.clone()));
        self.machines.push(machine);
    }

    /// The leader's address and state.
    fn leader(&self) -> Option<(String, Arc<ClusterState>)> {
        let (host, node) = self.leading_node()?;
        Some((addr(&host), node.state()?))
    }

    fn leading_node(&self) -> Option<(String, Arc<ClusterNode>)> {
        let running = self.running.lock();
        let leader = running.values().find_map(|node| node.consensus().leader)?;
        let (host, node) = running.iter().find(|(_, node)| node.id() == leader)?;
        Some((host.clone(), node.clone()))
    }

    fn now(&self) -> ProgressMark {
        let leader = self.leading_node().map(|(_, node)| node);
        let applied = leader.as_ref().and_then(|node| node.consensus().applied);
        ProgressMark {
            time: Instant::now(),
            entries: applied.map_or(0, |last| last + 1),
            version: leader.and_then(|node| node.state()).map_or(0, |state| state.version),
        }
    }

    async fn wait_until(&self, description: &str, is_met: impl Fn(&ClusterState) -> bool) -> Arc<ClusterState> {
        let end = Instant::now() + WAIT_TIMEOUT;
        loop {
            if let Some((_, state)) = self.leader().filter(|(_, state)| is_met(state)) {
                return state;
            }
            assert!(
                Instant::now() < end,
                "{} nodes: never {description}",
                self.machines.len()
            );
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn wait_until_settled(&self) -> Arc<ClusterState> {
        let is_settled = |state: &ClusterState| {
            slots_by_owner(state).len() == self.machines.len()
                && state.placement.slots.iter().all(|history| history.len() == 1)
                && state.transfers.running.is_empty()
                && state.members.values().all(|member| member.explicit_flags.is_some())
                && self.running.lock().values().all(|node| node.in_sync())
        };
        self.wait_until("settled", is_settled).await
    }

    fn addrs(&self) -> Vec<String> {
        self.machines.iter().map(|machine| addr(&machine.host)).collect()
    }

    /// Writes a few hundred spans and returns the id of one of their traces.
    async fn write(&self) -> TraceId {
        let history = History::default();
        let load = SimWorkload::new(SEED, history.clone(), None);
        let insert = clients::run_insert_host(load.clone(), self.network.clone(), self.addrs(), SimRng::new(SEED, 10));
        let insert = spawn_local(insert);
        sleep(WRITE_DURATION).await;
        load.end_after(0);
        self.wait_until("written", |_| load.is_written()).await;
        insert.abort();
        history.first_acknowledged_trace().expect("spans were acknowledged")
    }

    async fn calls_during<T>(&self, work: impl Future<Output = T>) -> CallCounts {
        self.network.take_calls();
        work.await;
        self.network.take_calls()
    }

    async fn measure_idle(&self) -> IdleTraffic {
        self.network.take_reports();
        let calls = self.calls_during(sleep(IDLE_DURATION)).await;
        let (leader, _) = self.leader().expect("a leader");
        let to_leader = calls.iter().filter(|((to, _), _)| *to == leader);
        IdleTraffic {
            calls_to_leader: to_leader.map(|(_, count)| count).sum::<u64>() / IDLE_DURATION.as_secs(),
            total_calls: calls.values().sum::<u64>() / IDLE_DURATION.as_secs(),
            reports: self.network.take_reports() / IDLE_DURATION.as_secs(),
        }
    }

    async fn measure_fan_out(&self, trace: TraceId) -> [u64; 3] {
        let view = SimClusterView::start(self.network.clone(), self.addrs());
        view.wait_for_state().await;
        let source = ClusterSource::new(view);
        let count_queried_nodes = async |shape| {
            let tenant = TENANT;
            let range = TimeRange::ALL;
            let filter = SpanFilter::All;
            let plan = QueryPlan {
                tenant,
                range,
                filter,
                shape,
            };
            let context = QueryContext::new(WAIT_TIMEOUT, 1 << 30);
            let calls = self
                .calls_during(async { collect(&source, plan, context).await.expect("a response") })
                .await;
            calls.keys().filter(|(_, name)| *name == "query").count() as u64
        };
        let count = AggregateFunction {
            kind: FunctionKind::Count,
            columns: Vec::new(),
            condition: None,
        };
        let by = Vec::new();
        let functions = vec![count];
        [
            count_queried_nodes(QueryShape::TracesById(vec![trace])).await,
            count_queried_nodes(QueryShape::Search {
                limit: 20,
                order: TraceOrder::Newest,
            })
            .await,
            count_queried_nodes(QueryShape::Aggregate(AggregateQuery { by, functions })).await,
        ]
    }

    async fn measure_join(&mut self, before: &ClusterState) -> JoinCost {
        let started = self.now();
        self.add_node();
        self.wait_until("placed", |state| slots_by_owner(state).len() == self.machines.len())
            .await;
        let time_to_placement = started.time.elapsed();
        let after = self.wait_until_settled().await;
        let old = before.placement.all_owners();
        let new = after.placement.all_owners();
        let gained = |(old, new): (&Vec<NodeId>, &Vec<NodeId>)| new.iter().filter(|id| !old.contains(id)).count();
        let moved: usize = old.iter().zip(&new).map(gained).sum();
        let mut owners = slots_by_owner(&after).into_iter();
        let (_, owned) = owners
            .find(|(id, _)| before.member(*id).is_none())
            .expect("the new node");
        JoinCost {
            time_to_placement,
            rebalancing: self.now().since(started),
            slots_moved: moved as u64,
            slots_owned: owned,
        }
    }
}

fn slots_by_owner(state: &ClusterState) -> BTreeMap<NodeId, u64> {
    let mut slots = BTreeMap::new();
    for owner in state.placement.all_owners().into_iter().flatten() {
        *slots.entry(owner).or_default() += 1;
    }
    slots
}

async fn measure(nodes: u64) -> Measurements {
    let mut cluster = SimCluster {
        network: SimNetwork::direct(),
        running: RunningNodes::default(),
        machines: Vec::new(),
        hosts: (0..=nodes).map(|n| format!("storage-{n}")).collect(),
    };
    let started = cluster.now();
    (0..nodes).for_each(|_| cluster.add_node());
    cluster.wait_until_settled().await;
    let bootstrap = cluster.now().since(started);
    let trace = cluster.write().await;
    let idle = cluster.measure_idle().await;
    let (_, state) = cluster.leader().expect("a leader");
    let mut slots: Vec<u64> = slots_by_owner(&state).into_values().collect();
    slots.sort_unstable();
    Measurements {
        nodes,
        bootstrap,
        state_bytes: serde_json::to_vec(&*state).expect("JSON").len() as u64,
        slots: (slots[0], slots[slots.len() - 1]),
        idle,
        nodes_queried: cluster.measure_fan_out(trace).await,
        joining: cluster.measure_join(&state).await,
    }
}

fn measure_cluster(nodes: u64) -> Measurements {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().expect("a runtime");
    let measurements = LocalSet::new().block_on(&runtime, measure(nodes));
    println!("{measurements:?}");
    measurements
}

/// Checks the properties that hold for every size.
fn check(measurements: &Measurements) {
    let Measurements {
        nodes,
        nodes_queried,
        joining,
        ..
    } = measurements;
    assert!(
        nodes_queried[0] == 1 && nodes_queried[1] <= *nodes && nodes_queried[2] <= *nodes,
        "{measurements:?}"
    );
    // Slots are balanced to within 5 % of the mean, plus rounding.
    let (min_slots, max_slots) = measurements.slots;
    assert!(max_slots - min_slots <= max_slots / 10 + 2, "{measurements:?}");
    assert!(joining.slots_moved <= joining.slots_owned * 6 / 5, "{measurements:?}");
}

/// Checks how the costs scale between two sizes.
fn compare(small: &Measurements, large: &Measurements) {
    let constant = |measurements: &Measurements| {
        [
            measurements.bootstrap.time,
            measurements.joining.time_to_placement,
            measurements.joining.rebalancing.time,
        ]
    };
    for (before, time) in constant(small).into_iter().zip(constant(large)) {
        assert!(time <= 2 * before + Duration::from_secs(1), "{small:?}\n{large:?}");
    }
    let linear = |measurements: &Measurements| {
        [
            measurements.bootstrap.entries,
            measurements.state_bytes,
            measurements.idle.calls_to_leader,
            measurements.idle.total_calls,
            measurements.idle.reports / measurements.nodes,
        ]
    };
    // Allow twice the growth of the number of followers. Quadratic growth exceeds this bound.
    let max_factor = 2 * (large.nodes - 1).div_ceil(small.nodes - 1);
    for (before, amount) in linear(small).into_iter().zip(linear(large)) {
        assert!(amount <= max_factor * before, "{small:?}\n{large:?}");
    }
    // All nodes that request the newest state after a change share a few log entries.
    for phase in [&large.bootstrap, &large.joining.rebalancing] {
        assert!(phase.entries <= 3 * phase.changes, "{large:?}");
    }
}

fn check_sizes(sizes: impl IntoIterator<Item = u64>) {
    let all: Vec<Measurements> = sizes.into_iter().map(measure_cluster).collect();
    all.iter().for_each(check);
    all.windows(2).for_each(|pair| compare(&pair[0], &pair[1]));
}

#[test]
fn calls_and_state_grow_no_faster_than_the_cluster() {
    let sizes = std::env::var("VT_SIM_NODES").unwrap_or_else(|_| "3,12".to_owned());
    let size = |size: &str| size.parse().ok().filter(|nodes| *nodes >= 3);
    let sizes = sizes.split(',').map(size);
    check_sizes(sizes.map(|nodes| nodes.expect("VT_SIM_NODES lists numbers of at least 3")));
}

mod long {
    #[test]
    fn costs_scale_to_a_hundred_nodes() {
        super::check_sizes([12, 100]);
    }
}
