//! What grows with the number of storage nodes. Clusters of several sizes run without faults, with the numbers of slots and the limits of
//! production, on a simulated clock: each rests, is asked, and gets one more node.
//!
//! `VT_SIM_NODES=3,12,100,300` chooses the sizes, and `--nocapture` shows what they come to.

use super::clients::{self, Load, TENANT};
use super::dice::Dice;
use super::record::Record;
use super::storage::{Running, Seat, addr};
use super::view::View;
use super::wire::{Calls, Wire};
use common::cluster::{ClusterState, NodeId};
use common::contract::{QueryContext, collect};
use common::ids::TraceId;
use common::query::{AggregateQuery, Filter, Function, FunctionKind, Order, Plan, Shape};
use common::time::TimeRange;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{Instant, sleep};
use vtselect::query::cluster::ClusterSource;

const SEED: u64 = 1;
const LOOK: Duration = Duration::from_millis(100);
const WRITING: Duration = Duration::from_secs(2);
const RESTING: Duration = Duration::from_secs(4);
/// Of the simulated clock, for anything.
const PATIENCE: Duration = Duration::from_secs(1_800);

/// What a cluster of one size came to.
#[derive(Debug)]
struct Figures {
    nodes: usize,
    /// The state in JSON, as nodes send and store it
    state_bytes: usize,
    /// Of the node with the most slots, against the mean
    largest_share: f64,
    /// In a second in which nothing happens
    calls_to_leader: u64,
    calls_in_all: u64,
    /// Nodes that are asked for a trace by id, a search and a count
    asked: [usize; 3],
    joining: Joining,
}

/// What one more node comes to.
#[derive(Debug)]
struct Joining {
    /// Until it owns slots, and until all spans lie where they belong
    placed: Duration,
    moved: Duration,
    commands: u64,
    /// Copies of slots that have got another owner, against what the node owns then
    moved_per_owned: f64,
}

struct Cluster {
    wire: Wire,
    running: Running,
    seats: Vec<Seat>,
    /// Of all nodes that will come
    hosts: Vec<String>,
}

impl Cluster {
    fn add_node(&mut self) {
        let seat = Seat::as_in_production(SEED, self.seats.len(), &self.hosts);
        spawn_local(seat.clone().run(self.wire.clone(), self.running.clone()));
        self.seats.push(seat);
    }

    /// The leader's address and state.
    fn leader(&self) -> Option<(String, Arc<ClusterState>)> {
        let running = self.running.lock();
        let (host, node) = running.iter().find(|(_, node)| node.consensus().is_leader)?;
        Some((addr(host), node.state()?))
    }

    async fn until(&self, what: &str, is_met: impl Fn(&ClusterState) -> bool) -> Arc<ClusterState> {
        let end = Instant::now() + PATIENCE;
        loop {
            if let Some((_, state)) = self.leader().filter(|(_, state)| is_met(state)) {
                return state;
            }
            assert!(Instant::now() < end, "{} nodes: never {what}", self.seats.len());
            sleep(LOOK).await;
        }
    }

    async fn until_settled(&self) -> Arc<ClusterState> {
        let is_settled = |state: &ClusterState| {
            slots_by_owner(state).len() == self.seats.len()
                && state.placement.slots.iter().all(|history| history.len() == 1)
                && state.transfers.running.is_empty()
                && self.running.lock().values().all(|node| node.in_sync())
        };
        self.until("settled", is_settled).await
    }

    fn addrs(&self) -> Vec<String> {
        self.seats.iter().map(|seat| addr(&seat.host)).collect()
    }

    /// Stores some hundred spans, and gives one of their traces.
    async fn write(&self) -> TraceId {
        let record = Record::default();
        let load = Load::new(SEED, record.clone());
        let insert = clients::insert(load.clone(), self.wire.clone(), self.addrs(), Dice::new(SEED, 10));
        let insert = spawn_local(insert);
        sleep(WRITING).await;
        load.end();
        self.until("written", |_| load.is_written()).await;
        insert.abort();
        record.due().first().expect("spans were acknowledged").0
    }

    async fn calls_during<T>(&self, work: impl Future<Output = T>) -> Calls {
        self.wire.take_calls();
        work.await;
        self.wire.take_calls()
    }

    async fn nodes_asked(&self, trace: TraceId) -> [usize; 3] {
        let view = View::start(self.wire.clone(), self.addrs());
        view.first().await;
        let source = ClusterSource::new(view);
        let asked = async |shape| {
            let (tenant, range, filter) = (TENANT, TimeRange::ALL, Filter::All);
            let plan = Plan {
                tenant,
                range,
                filter,
                shape,
            };
            let context = QueryContext::new(PATIENCE, 1 << 30);
            let calls = self
                .calls_during(async { collect(&source, plan, context).await.expect("an answer") })
                .await;
            calls.keys().filter(|(_, name)| *name == "query").count()
        };
        let count = Function {
            kind: FunctionKind::Count,
            columns: Vec::new(),
            condition: None,
        };
        let (by, functions) = (Vec::new(), vec![count]);
        [
            asked(Shape::TracesById(vec![trace])).await,
            asked(Shape::Search {
                limit: 20,
                order: Order::Newest,
            })
            .await,
            asked(Shape::Aggregate(AggregateQuery { by, functions })).await,
        ]
    }

    async fn grow(&mut self, before: &ClusterState) -> Joining {
        let begun = Instant::now();
        self.add_node();
        self.until("placed", |state| slots_by_owner(state).len() == self.seats.len())
            .await;
        let placed = begun.elapsed();
        let after = self.until_settled().await;
        let (old, new) = (before.placement.all_owners(), after.placement.all_owners());
        let gained = |(old, new): (&Vec<NodeId>, &Vec<NodeId>)| new.iter().filter(|id| !old.contains(id)).count();
        let moved: usize = old.iter().zip(&new).map(gained).sum();
        let mut owners = slots_by_owner(&after).into_iter();
        let (_, owned) = owners
            .find(|(id, _)| before.member(*id).is_none())
            .expect("the new node");
        Joining {
            placed,
            moved: begun.elapsed(),
            commands: after.version - before.version,
            moved_per_owned: moved as f64 / owned as f64,
        }
    }
}

fn slots_by_owner(state: &ClusterState) -> BTreeMap<NodeId, usize> {
    let mut slots = BTreeMap::new();
    for owner in state.placement.all_owners().into_iter().flatten() {
        *slots.entry(owner).or_default() += 1;
    }
    slots
}

async fn measure(nodes: usize) -> Figures {
    let mut cluster = Cluster {
        wire: Wire::without_network(),
        running: Running::default(),
        seats: Vec::new(),
        hosts: (0..=nodes).map(|n| format!("storage-{n}")).collect(),
    };
    (0..nodes).for_each(|_| cluster.add_node());
    cluster.until_settled().await;
    let trace = cluster.write().await;
    let calls = cluster.calls_during(sleep(RESTING)).await;
    let (leader, state) = cluster.leader().expect("a leader");
    let to_leader = calls
        .iter()
        .filter(|((to, _), _)| *to == leader)
        .map(|(_, count)| count);
    let slots: Vec<usize> = slots_by_owner(&state).into_values().collect();
    Figures {
        nodes,
        state_bytes: serde_json::to_vec(&*state).expect("JSON").len(),
        largest_share: (slots.iter().max().expect("owners") * nodes) as f64 / slots.iter().sum::<usize>() as f64,
        calls_to_leader: to_leader.sum::<u64>() / RESTING.as_secs(),
        calls_in_all: calls.values().sum::<u64>() / RESTING.as_secs(),
        asked: cluster.nodes_asked(trace).await,
        joining: cluster.grow(&state).await,
    }
}

fn figures_of(nodes: usize) -> Figures {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().expect("a runtime");
    let figures = LocalSet::new().block_on(&runtime, measure(nodes));
    println!("{figures:?}");
    figures
}

#[test]
fn nothing_grows_faster_than_the_cluster() {
    let sizes = std::env::var("VT_SIM_NODES").unwrap_or_else(|_| "3,12".to_owned());
    let sizes = sizes
        .split(',')
        .map(|size| size.parse().expect("VT_SIM_NODES has numbers"));
    let all: Vec<Figures> = sizes.map(figures_of).collect();
    for figures in &all {
        let Figures {
            nodes, asked, joining, ..
        } = figures;
        assert!(asked[0] == 1 && asked[1] <= *nodes && asked[2] <= *nodes, "{figures:?}");
        assert!(figures.largest_share < 1.2, "{figures:?}");
        assert!(joining.moved_per_owned < 1.2, "{figures:?}");
        assert!(joining.placed < Duration::from_secs(10), "{figures:?}");
    }
    for (small, large) in all.iter().zip(&all[1..]) {
        // Twice as fast as the other nodes grow in number: what grows with its square is far beyond that.
        let most = 2 * (large.nodes as u64 - 1).div_ceil(small.nodes as u64 - 1);
        let amounts = |of: &Figures| {
            let Joining { moved, commands, .. } = of.joining;
            [
                of.state_bytes as u64,
                of.calls_to_leader,
                of.calls_in_all,
                commands,
                moved.as_secs(),
            ]
        };
        let mut pairs = amounts(small).into_iter().zip(amounts(large));
        assert!(
            pairs.all(|(small, large)| large <= most * small),
            "{small:?}\n{large:?}"
        );
    }
}
