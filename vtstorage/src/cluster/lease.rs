//! Read leases: a node that holds one answers reads as one that misses nothing.
//!
//! The leader grants a lease of at most [`READ_LEASE`], counted from the last time it was sure to be the leader and had
//! applied all that was committed. The node counts what it is granted from when it sent the request. So whatever delays a
//! message shortens the lease, and [`READ_LEASE`] after a mark is committed the marked node has none, whoever granted it.
//!
//! A process begins without a lease, and takes none before it has applied all that was committed when it began. So when a
//! node's process has ended after a mark was committed, the node has none at once.

use super::boot_instant::BootInstant;
use super::peer::{Calendar, LeaseRequest};
use common::cluster::{Level, NodeId, READ_LEASE, Report, Reports};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// Less than this is not worth granting.
const LEAST: Duration = Duration::from_millis(300);

/// What a node was granted.
#[derive(Clone, Copy, Debug)]
struct Granted {
    asked: BootInstant,
    lease: Duration,
}

impl Granted {
    /// What is left of it.
    fn left(self, now: BootInstant) -> Duration {
        self.lease.saturating_sub(now.since(self.asked))
    }
}

/// The lease of one node.
#[derive(Debug)]
pub(crate) struct ReadLease {
    granted: watch::Sender<Option<Granted>>,
    stage: Mutex<Stage>,
}

/// Whether a node may hold a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// Not yet: it may not know of its mark
    Starting,
    Open,
    /// Not any more: it is about to stop
    GivenUp,
}

impl Default for ReadLease {
    fn default() -> Self {
        Self {
            granted: watch::Sender::new(None),
            stage: Mutex::new(Stage::Starting),
        }
    }
}

impl ReadLease {
    pub(crate) fn held(&self) -> bool {
        is_left(*self.granted.borrow())
    }

    /// What is left of it.
    pub(crate) fn remaining(&self) -> Option<Duration> {
        let granted = *self.granted.borrow();
        granted.map(|granted| granted.left(BootInstant::now()))
    }

    /// A lease was granted to a request sent at `asked`.
    pub(crate) fn granted(&self, asked: BootInstant, lease: Duration) {
        let next = Granted {
            asked,
            lease: lease.min(READ_LEASE),
        };
        self.granted.send_if_modified(|granted| {
            let now = BootInstant::now();
            let left = granted.map_or(Duration::ZERO, |granted| granted.left(now));
            let longer = next.left(now) > left && *self.stage.lock() == Stage::Open;
            if longer {
                *granted = Some(next);
            }
            longer
        });
    }

    pub(crate) fn drop_now(&self) {
        self.granted.send_replace(None);
    }

    /// From now on there may be one: all that was committed when the process began is applied.
    pub(crate) fn open(&self) {
        let mut stage = self.stage.lock();
        if *stage == Stage::Starting {
            *stage = Stage::Open;
        }
    }

    /// Ends the lease, and takes none any more: the node is about to stop.
    pub(crate) fn give_up(&self) {
        *self.stage.lock() = Stage::GivenUp;
        // Whoever was adding to it has done so, or sees that it is given up.
        self.drop_now();
    }

    /// Whether all that was committed when the process began is applied.
    pub(crate) fn has_caught_up(&self) -> bool {
        *self.stage.lock() != Stage::Starting
    }

    pub(crate) fn is_given_up(&self) -> bool {
        *self.stage.lock() == Stage::GivenUp
    }

    /// Waits until there is one, for a bounded time. Whether there is.
    pub(crate) async fn wait(&self, at_most: Duration) -> bool {
        let mut granted = self.granted.subscribe();
        let decided = granted.wait_for(|granted| is_left(*granted) || self.is_given_up());
        matches!(timeout(at_most, decided).await, Ok(Ok(granted)) if is_left(*granted))
    }
}

fn is_left(granted: Option<Granted>) -> bool {
    granted.is_some_and(|granted| !granted.left(BootInstant::now()).is_zero())
}

/// What the leader told this node of the others. It is a leader that was sure to be it, so that there was a majority then.
#[derive(Debug, Default)]
pub(crate) struct LiveNodes(watch::Sender<Told>);

#[derive(Debug, Default)]
struct Told {
    /// When it answered last, whatever it said
    answered: Option<BootInstant>,
    /// The nodes that it had heard of lately
    live: Option<(BootInstant, Reports)>,
}

impl LiveNodes {
    /// The leader has answered. It names nobody to a node that is behind: what it said before counts for a while then.
    pub(crate) fn told(&self, live: Reports) {
        let now = BootInstant::now();
        self.0.send_modify(|told| {
            told.answered = Some(now);
            if !live.is_empty() {
                told.live = Some((now, live));
            }
        });
    }

    /// The nodes that live, and what they say of themselves; `None` where the leader has named none for a while.
    pub(crate) fn reports(&self) -> Option<Reports> {
        self.0.borrow().recent().cloned()
    }

    /// As [`Self::reports`], who they are.
    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        self.reports().unwrap_or_default().into_keys().collect()
    }

    /// As [`Self::nodes`]; waits for a bounded time until the leader has named some: a new one needs a moment for that.
    pub(crate) async fn wait_nodes(&self, at_most: Duration) -> Vec<NodeId> {
        let mut told = self.0.subscribe();
        drop(timeout(at_most, told.wait_for(|told| told.recent().is_some())).await);
        self.nodes()
    }

    /// When there was a majority last, as far as this node knows.
    pub(crate) fn last_majority(&self) -> Option<BootInstant> {
        self.0.borrow().answered
    }
}

impl Told {
    fn recent(&self) -> Option<&Reports> {
        let recent = self.live.as_ref().filter(|(at, _)| at.elapsed() < READ_LEASE);
        recent.map(|(_, live)| live)
    }
}

/// Within so long after an election, all nodes that live have asked the new leader for a lease.
const FIRST_ROUND: Duration = Duration::from_secs(1);

/// The last sign of life of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Heard {
    at: BootInstant,
    pub(crate) healthy: bool,
    /// Version of the state that it has applied
    pub(crate) version: u64,
    pub(crate) level: Level,
    pub(crate) calendar: Calendar,
    report: Report,
}

/// What a leader needs to grant leases, and hears while it does.
#[derive(Debug, Default)]
pub(crate) struct Grantor {
    /// When this node was sure to be the leader: for the first time, and lately
    confirmed: Mutex<Option<(BootInstant, BootInstant)>>,
    heard: Mutex<BTreeMap<NodeId, Heard>>,
}

impl Grantor {
    /// At `since` or later, most voters took this node for the leader; all that was committed then is applied.
    pub(crate) fn confirm(&self, since: BootInstant) {
        let mut confirmed = self.confirmed.lock();
        let (first, last) = confirmed.unwrap_or((since, since));
        // An earlier confirmation may take longer.
        *confirmed = Some((first, last.max(since)));
    }

    /// The node is no longer the leader: what it was sure of and has heard is of no use.
    pub(crate) fn clear(&self) {
        *self.confirmed.lock() = None;
        self.heard.lock().clear();
    }

    pub(crate) fn hear(&self, request: &LeaseRequest) {
        let heard = Heard {
            at: BootInstant::now(),
            healthy: request.healthy,
            version: request.version,
            level: request.level,
            calendar: request.calendar,
            report: request.report,
        };
        self.heard.lock().insert(request.node, heard);
    }

    /// The lease that may be granted now; `None` if this node is not sure enough to be the leader.
    pub(crate) fn lease(&self) -> Option<Duration> {
        let (_, confirmed) = (*self.confirmed.lock())?;
        let left = READ_LEASE.checked_sub(confirmed.elapsed())?;
        (left >= LEAST).then_some(left)
    }

    /// The nodes that were heard of not long ago, and what they said of themselves. None at first: who has just become the
    /// leader would take nodes for dead that have had no time to ask it for a lease.
    pub(crate) fn live(&self) -> Reports {
        let is_new = |(first, _): (BootInstant, BootInstant)| first.elapsed() < FIRST_ROUND;
        if self.confirmed.lock().is_none_or(is_new) {
            return Reports::new();
        }
        let (heard, now) = (self.heard.lock(), BootInstant::now());
        let live = heard.iter().filter(|(_, heard)| now.since(heard.at) < READ_LEASE);
        live.map(|(node, heard)| (*node, heard.report)).collect()
    }

    /// The newest day that any node has said to have spans of; 0 where none has.
    pub(crate) fn newest_day(&self) -> u32 {
        let heard = self.heard.lock();
        heard.values().map(|heard| heard.calendar.newest_day).max().unwrap_or(0)
    }

    /// What was heard of a node, if that is not long ago.
    pub(crate) fn heard(&self, node: NodeId) -> Option<Heard> {
        let heard = *self.heard.lock().get(&node)?;
        (heard.at.elapsed() < READ_LEASE).then_some(heard)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_lease_counts_from_the_request() {
        let lease = ReadLease::default();
        let asked = BootInstant::now();
        lease.granted(asked, Duration::from_secs(60));
        assert!(!lease.held(), "the node may not know of its mark yet");
        lease.open();
        lease.granted(asked, Duration::from_secs(60));
        assert!(lease.held() && lease.remaining().unwrap() <= READ_LEASE);
        lease.drop_now();
        assert!(!lease.held());
    }

    #[test]
    fn a_lease_runs_out_while_the_machine_is_suspended() {
        let asked = BootInstant::now();
        let granted = Granted {
            asked,
            lease: READ_LEASE,
        };
        let second = Duration::from_secs(1);
        assert_eq!(granted.left(asked.after(second, Duration::ZERO)), second);
        assert!(granted.left(asked.after(Duration::ZERO, second * 3)).is_zero());
    }

    #[tokio::test]
    async fn who_waits_gets_the_next_one() {
        let lease = ReadLease::default();
        lease.open();
        assert!(!lease.wait(Duration::ZERO).await);
        let (held, ()) = tokio::join!(lease.wait(Duration::from_secs(60)), async {
            lease.granted(BootInstant::now(), READ_LEASE);
        });
        assert!(held);
    }

    #[tokio::test]
    async fn a_lease_that_is_given_up_is_not_replaced() {
        let lease = ReadLease::default();
        lease.open();
        let (held, ()) = tokio::join!(lease.wait(Duration::from_secs(60)), async { lease.give_up() });
        assert!(!held);
        lease.open();
        lease.granted(BootInstant::now(), READ_LEASE);
        assert!(!lease.held());
    }

    #[tokio::test]
    async fn who_is_behind_still_knows_who_lives_and_that_there_is_a_majority() {
        let live = LiveNodes::default();
        assert_eq!((live.last_majority(), live.reports()), (None, None));
        live.told(Reports::new());
        assert!(live.last_majority().is_some() && live.reports().is_none());
        let nodes: Reports = [(NodeId(1), Report::default())].into();
        live.told(nodes.clone());
        live.told(Reports::new());
        assert_eq!((live.reports(), live.nodes()), (Some(nodes), vec![NodeId(1)]));
    }

    #[test]
    fn a_new_leader_says_who_lives_only_once_all_had_time_to_ask_it() {
        let request = LeaseRequest {
            node: NodeId(1),
            incarnation: common::cluster::Incarnation(1),
            version: 1,
            healthy: true,
            level: Level::NEWEST,
            calendar: Calendar::default(),
            report: Report::default(),
        };
        let live_after = |time: Duration| {
            let grantor = Grantor::default();
            grantor.hear(&request);
            BootInstant::now()
                .before(time)
                .into_iter()
                .for_each(|at| grantor.confirm(at));
            grantor.live().len()
        };
        assert_eq!(live_after(Duration::ZERO), 0);
        assert_eq!(live_after(FIRST_ROUND), 1);
    }

    #[tokio::test]
    async fn a_leader_grants_what_is_left_of_its_confirmation() {
        let grantor = Grantor::default();
        assert_eq!(grantor.lease(), None);
        let long_ago = BootInstant::now().before(READ_LEASE);
        let confirm_late = || long_ago.into_iter().for_each(|since| grantor.confirm(since));
        confirm_late();
        assert_eq!(grantor.lease(), None);
        grantor.confirm(BootInstant::now());
        confirm_late();
        assert!(grantor.lease().is_some_and(|lease| lease <= READ_LEASE));
    }
}
