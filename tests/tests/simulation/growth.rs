//! What grows with the number of storage nodes. Clusters of several sizes run without faults, with the numbers of slots and the limits of
//! production, on a simulated clock: each starts, rests, is asked, and gets one more node. Computing takes no time on that clock, and a
//! call or a sync takes 2 ms: times say how many steps there are, however slow the machine is.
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
use vtstorage::cluster::ClusterNode;

const SEED: u64 = 1;
const LOOK: Duration = Duration::from_millis(100);
const WRITING: Duration = Duration::from_secs(2);
const RESTING: Duration = Duration::from_secs(4);
/// Of the simulated clock, for anything.
const PATIENCE: Duration = Duration::from_secs(1_800);

/// What a cluster of one size came to.
#[derive(Debug)]
struct Figures {
    nodes: u64,
    /// From empty disks until all are in sync
    start: Step,
    /// The state in JSON, as nodes send and store it
    state_bytes: u64,
    /// Copies of slots on the nodes with the fewest and with the most
    slots: (u64, u64),
    rest: Rest,
    /// Nodes that are asked for a trace by id, a search and a count
    asked: [u64; 3],
    joining: Joining,
}

/// What it takes to get somewhere.
#[derive(Debug)]
struct Step {
    time: Duration,
    /// Of the log, each of which goes to all nodes
    entries: u64,
    /// Those of them that change the state, so that each node writes it
    changes: u64,
}

/// A second in which nothing happens.
#[derive(Debug)]
struct Rest {
    calls_to_leader: u64,
    calls_in_all: u64,
    /// The leader tells each node of each node
    reports: u64,
}

/// What one more node comes to.
#[derive(Debug)]
struct Joining {
    /// Until it owns slots
    placed: Duration,
    /// Until all spans lie where they belong
    moved: Step,
    /// Copies of slots that have got another owner, and those that the node owns then
    slots_moved: u64,
    slots_owned: u64,
}

/// How far the cluster has come.
#[derive(Clone, Copy)]
struct Moment {
    at: Instant,
    entries: u64,
    version: u64,
}

impl Moment {
    fn since(self, before: Self) -> Step {
        Step {
            time: self.at - before.at,
            entries: self.entries - before.entries,
            changes: self.version - before.version,
        }
    }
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
        let (host, node) = self.leading_node()?;
        Some((addr(&host), node.state()?))
    }

    fn leading_node(&self) -> Option<(String, Arc<ClusterNode>)> {
        let running = self.running.lock();
        let leader = running.values().find_map(|node| node.consensus().leader)?;
        let (host, node) = running.iter().find(|(_, node)| node.id() == leader)?;
        Some((host.clone(), node.clone()))
    }

    fn now(&self) -> Moment {
        let leader = self.leading_node().map(|(_, node)| node);
        let applied = leader.as_ref().and_then(|node| node.consensus().applied);
        Moment {
            at: Instant::now(),
            entries: applied.map_or(0, |last| last + 1),
            version: leader.and_then(|node| node.state()).map_or(0, |state| state.version),
        }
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
                && state.members.values().all(|member| member.given.is_some())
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

    async fn rest(&self) -> Rest {
        self.wire.take_reports();
        let calls = self.calls_during(sleep(RESTING)).await;
        let (leader, _) = self.leader().expect("a leader");
        let to_leader = calls.iter().filter(|((to, _), _)| *to == leader);
        Rest {
            calls_to_leader: to_leader.map(|(_, count)| count).sum::<u64>() / RESTING.as_secs(),
            calls_in_all: calls.values().sum::<u64>() / RESTING.as_secs(),
            reports: self.wire.take_reports() / RESTING.as_secs(),
        }
    }

    async fn nodes_asked(&self, trace: TraceId) -> [u64; 3] {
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
            calls.keys().filter(|(_, name)| *name == "query").count() as u64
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
        let begun = self.now();
        self.add_node();
        self.until("placed", |state| slots_by_owner(state).len() == self.seats.len())
            .await;
        let placed = begun.at.elapsed();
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
            moved: self.now().since(begun),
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

async fn measure(nodes: u64) -> Figures {
    let mut cluster = Cluster {
        wire: Wire::without_network(),
        running: Running::default(),
        seats: Vec::new(),
        hosts: (0..=nodes).map(|n| format!("storage-{n}")).collect(),
    };
    let begun = cluster.now();
    (0..nodes).for_each(|_| cluster.add_node());
    cluster.until_settled().await;
    let start = cluster.now().since(begun);
    let trace = cluster.write().await;
    let rest = cluster.rest().await;
    let (_, state) = cluster.leader().expect("a leader");
    let mut slots: Vec<u64> = slots_by_owner(&state).into_values().collect();
    slots.sort_unstable();
    Figures {
        nodes,
        start,
        state_bytes: serde_json::to_vec(&*state).expect("JSON").len() as u64,
        slots: (slots[0], slots[slots.len() - 1]),
        rest,
        asked: cluster.nodes_asked(trace).await,
        joining: cluster.grow(&state).await,
    }
}

fn figures_of(nodes: u64) -> Figures {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().expect("a runtime");
    let figures = LocalSet::new().block_on(&runtime, measure(nodes));
    println!("{figures:?}");
    figures
}

/// What holds for any size.
fn check(figures: &Figures) {
    let Figures {
        nodes, asked, joining, ..
    } = figures;
    assert!(asked[0] == 1 && asked[1] <= *nodes && asked[2] <= *nodes, "{figures:?}");
    // Shares are even within a twentieth, and rounding.
    let (fewest, most) = figures.slots;
    assert!(most - fewest <= most / 10 + 2, "{figures:?}");
    assert!(joining.slots_moved <= joining.slots_owned * 6 / 5, "{figures:?}");
}

/// What holds between two sizes.
fn compare(small: &Figures, large: &Figures) {
    let constant = |of: &Figures| [of.start.time, of.joining.placed, of.joining.moved.time];
    for (before, time) in constant(small).into_iter().zip(constant(large)) {
        assert!(time <= 2 * before + Duration::from_secs(1), "{small:?}\n{large:?}");
    }
    let linear = |of: &Figures| {
        [
            of.start.entries,
            of.state_bytes,
            of.rest.calls_to_leader,
            of.rest.calls_in_all,
            of.rest.reports / of.nodes,
        ]
    };
    // Twice as fast as the other nodes grow in number: what grows with its square is beyond that.
    let most = 2 * (large.nodes - 1).div_ceil(small.nodes - 1);
    for (before, amount) in linear(small).into_iter().zip(linear(large)) {
        assert!(amount <= most * before, "{small:?}\n{large:?}");
    }
    // However many nodes ask for the newest state after a change, they share a few entries.
    for step in [&large.start, &large.joining.moved] {
        assert!(step.entries <= 3 * step.changes, "{large:?}");
    }
}

fn check_sizes(sizes: impl IntoIterator<Item = u64>) {
    let all: Vec<Figures> = sizes.into_iter().map(figures_of).collect();
    all.iter().for_each(check);
    all.windows(2).for_each(|pair| compare(&pair[0], &pair[1]));
}

#[test]
fn calls_and_state_grow_no_faster_than_the_cluster() {
    let sizes = std::env::var("VT_SIM_NODES").unwrap_or_else(|_| "3,12".to_owned());
    let size = |size: &str| size.parse().ok().filter(|nodes| *nodes >= 3);
    let sizes = sizes.split(',').map(size);
    check_sizes(sizes.map(|nodes| nodes.expect("VT_SIM_NODES has numbers from 3 on")));
}

mod long {
    #[test]
    fn the_same_holds_for_a_hundred_nodes() {
        super::check_sizes([12, 100]);
    }
}
