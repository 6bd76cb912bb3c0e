//! What each member does: renews its read lease, and tells the cluster what has changed about it.

use crate::cluster::boot_instant::BootInstant;
use crate::cluster::core::{Core, LocalStore};
use crate::cluster::peer::{Calendar, LeaseOutcome, LeaseReply, LeaseRequest, Peer, PeerError};
use crate::cluster::propose::{ProposeError, address};
use crate::cluster::reconcilers::others;
use common::cluster::{
    ClusterState, Command, Level, LifecycleFlags, Member, NodeId, Report, foreign_on_all, must_drop_days,
};
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Between two requests for a lease, when the last was granted.
const RENEW: Duration = Duration::from_millis(500);
/// The same when it was not.
const RETRY: Duration = Duration::from_millis(100);
/// How long the leader may take to answer.
const ANSWER: Duration = Duration::from_secs(1);
/// Between two looks at the node's own disk and record.
const LOOK: Duration = Duration::from_millis(500);

/// Makes sure that this node knows of all that was committed when it began, a mark of its own among it. Then it may hold a
/// read lease.
pub(crate) async fn catch_up(core: Arc<Core>) {
    loop {
        if let Ok(done) = core.proposer.propose(Command::Barrier).await
            && core.wait_version(done.applied.version, ANSWER).await
        {
            return core.lease.open();
        }
        sleep(RENEW).await;
    }
}

/// Keeps the read lease, while the leader grants one. A new leader is asked at once.
pub(crate) async fn renew_lease(core: Arc<Core>) {
    let mut leaders = core.consensus.leaders();
    let mut said = None;
    loop {
        let now = leaders.now();
        let renewal = async {
            let outcome = renew(&core, now.leader).await;
            // After a start the consensus names the leader of before, which may be gone.
            if let (Some(leader), true) = (now.leader, outcome.is_some() && said != Some(now)) {
                tracing::info!(%leader, term = now.term, own = now.own, "the cluster has a leader");
                said = Some(now);
            }
            sleep(if outcome == Some(true) { RENEW } else { RETRY }).await;
        };
        tokio::select! {
            () = renewal => {}
            changed = leaders.changed() => if changed.is_none() { return },
        }
    }
}

/// Asks for a lease. Whether it is granted; `None` if no leader has answered. One that is not renewed runs out by itself.
async fn renew(core: &Core, leader: Option<NodeId>) -> Option<bool> {
    let asked = BootInstant::now();
    let reply = match timeout(ANSWER, ask(core, leader)).await {
        Ok(Some(Ok(reply))) if reply.outcome != LeaseOutcome::NotLeader => reply,
        _ => {
            // A consensus whose disk hangs does not hear who leads now. That one is to know what is the matter with this node.
            if core.store.disk_hangs() {
                tell_all(core).await;
            }
            return None;
        }
    };
    let granted = match reply.outcome {
        LeaseOutcome::NotLeader => return None,
        LeaseOutcome::Granted(lease) if core.unmarked() => Some(lease),
        LeaseOutcome::Granted(_) | LeaseOutcome::Denied | LeaseOutcome::NoMember => None,
    };
    match granted {
        Some(lease) => core.lease.granted(asked, lease),
        None => core.lease.drop_now(),
    }
    core.is_member
        .send_replace(Some(reply.outcome != LeaseOutcome::NoMember));
    if let Some(state) = core.state() {
        core.witnesses.hear(&state, &reply.live);
    }
    core.live.told(reply.live);
    Some(granted.is_some())
}

async fn ask(core: &Core, leader: Option<NodeId>) -> Option<Result<LeaseReply, PeerError>> {
    let leader = leader?;
    let request = lease_request(core);
    if leader == core.id() {
        return Some(core.lease(request).await);
    }
    let addr = address(core.state().as_deref(), leader)?;
    Some(core.peers.at(&addr).lease(request).await)
}

/// Gives all other members a sign of life, of which the leader notes it. What it answers is of no use to a node that cannot follow.
async fn tell_all(core: &Core) {
    let (Some(state), request) = (core.state(), lease_request(core)) else {
        return;
    };
    let told = others(&state, core.id()).map(|(_, addr)| {
        let peer = core.peers.at(addr);
        async move { drop(timeout(ANSWER, peer.lease(request)).await) }
    });
    join_all(told).await;
}

/// What this node tells the leader when it asks for a lease.
pub(in crate::cluster) fn lease_request(core: &Core) -> LeaseRequest {
    let is_behind = core
        .state()
        .is_some_and(|state| core.store.is_behind_with(&state.erasures));
    LeaseRequest {
        node: core.id(),
        incarnation: core.about.incarnation,
        version: core.version(),
        healthy: core.store.healthy() && !core.lease.is_given_up(),
        level: Level::NEWEST,
        calendar: calendar(&*core.store),
        report: Report {
            // While the cluster does not know what this node lacks, or has alone, or while it answers no reads, it must not pass for well.
            damaged: core
                .store
                .damaged()
                .saturating_add((core.is_set_back() || core.brings().is_some() || is_behind).into()),
            progress: core.remembered().progress,
            disk_hangs: core.store.disk_hangs(),
            room: core.store.room(),
        },
    }
}

fn calendar(store: &dyn LocalStore) -> Calendar {
    let today = store.today();
    Calendar {
        today,
        newest_day: store.newest_day(),
        has_spans_of_today: store.has_spans_of(today),
    }
}

/// Tells the cluster of another address, zone or incarnation of this node, of its flags, of a full disk, of days that it has
/// no room for, and that it is back after it has stopped; and drops the lease as soon as this node's mark is applied here.
pub(crate) async fn report(core: Arc<Core>) {
    let mut states = core.consensus.states();
    loop {
        let state = states.borrow_and_update().clone();
        let own = state.as_ref().and_then(|state| state.member(core.id()));
        if own.is_some_and(|own| own.life > core.identity.life()) {
            // It has noticed it once before, and has forgotten that, too.
            core.fail("disk rollback detected; restart this node to fetch the missing data".to_owned());
            return;
        }
        if !core.unmarked() {
            core.lease.drop_now();
        }
        if let Some(state) = &state {
            pass_on_acceptance(&core, state);
        }
        if let Some(command) = state.and_then(|state| news(&core, &state)) {
            match core.proposer.propose(command.clone()).await {
                Ok(_) => tracing::info!(?command, "updated this node's details in the cluster state"),
                Err(ProposeError::Refused(why)) => {
                    tracing::warn!(%why, ?command, "the cluster rejected an update of this node's details")
                }
                Err(why) => tracing::debug!(%why, "cannot update this node's details in the cluster state yet"),
            }
        }
        tokio::select! {
            changed = states.changed() => if changed.is_err() { return },
            () = sleep(LOOK) => {}
        }
    }
}

/// Tells the store again and again: it may have been opened a moment ago, and not have asked yet.
fn pass_on_acceptance(core: &Core, state: &ClusterState) {
    let asked = state.member(core.id()).and_then(|own| own.asked.disk_limit);
    if let Some(accepted) = asked.filter(|asked| asked.is_accepted) {
        core.store.accept_limit(accepted.limit);
    }
}

/// What the state does not know of this node yet.
fn news(core: &Core, state: &ClusterState) -> Option<Command> {
    let known = state.member(core.id())?;
    let member = core.as_member();
    if known.addr != member.addr || known.zone != member.zone || known.incarnation != member.incarnation {
        let last_day = core.last_day();
        return Some(Command::UpdateMember { member, last_day });
    }
    if core.is_set_back() && state.level >= Level::GUARDED {
        return Some(Command::SetBack {
            node: core.id(),
            life: core.identity.life(),
            last_day: core.last_day(),
        });
    }
    // Before anything is moved or given up for want of room.
    let before = core.store.bin_needed_before();
    if state.bins().any(|bin| bin.has_days_before(before)) {
        return Some(Command::EmptyBin { before });
    }
    let full = core.store.full();
    if known.full != full {
        return Some(Command::SetFull { node: core.id(), full });
    }
    let stopped = core.lease.is_given_up();
    if known.stopped != stopped {
        return Some(Command::SetStopped {
            node: core.id(),
            stopped,
        });
    }
    let lifecycle = LifecycleFlags {
        trash_period: core.store.bin_period(),
        tiering: core.store.tiering_schedule(),
    };
    if state.level >= Level::RECOVERY && known.lifecycle != Some(lifecycle) {
        return Some(Command::ReportLifecycle {
            node: core.id(),
            flags: lifecycle,
        });
    }
    // What the first release has deleted tells how long it kept spans, until there is a day to count from. And while a member
    // runs an earlier release, a flag would shorten the retention at once.
    if state.today.is_some()
        && state.level >= Level::GUARDED
        && let Some(command) = flags(core, known).or_else(|| limit(core, known))
    {
        return Some(command);
    }
    days_without_room(core, state)
}

/// Asks all nodes to drop old days that this one has no room for, unless the others can take its slots instead.
fn days_without_room(core: &Core, state: &ClusterState) -> Option<Command> {
    let reports = core.live.reports()?;
    if let Some(foreign) = foreign_on_all(state, &reports) {
        core.store.tolerate_foreign(foreign);
    }
    let day = core.store.first_day_with_room();
    // Until all nodes know how to take slots from one without room, days make room as in earlier releases.
    let has_to = || state.level < Level::GUARDED || must_drop_days(state, &reports, core.id());
    (day > state.first_day_of_any() && has_to()).then_some(Command::SetOldestDay(day))
}

/// Where the cluster knows others than this node was started with.
fn flags(core: &Core, known: &Member) -> Option<Command> {
    let given = core.about.given;
    (known.given != Some(given)).then(|| Command::TellFlags {
        node: core.id(),
        given,
        // What was stored before there was a cluster is as old as its flags.
        restarted: core.restarted || core.about.standalone,
    })
}

/// Where the cluster knows of another limit that waits than there is.
fn limit(core: &Core, known: &Member) -> Option<Command> {
    let (asked, known) = (core.store.asked_limit(), known.asked.disk_limit);
    // The node is about to live with what is accepted.
    let is_settled =
        known.is_some_and(|known| known.is_accepted && asked.is_some_and(|asked| asked.limit == known.limit));
    (asked != known && !is_settled).then(|| Command::AskLimit { node: core.id(), asked })
}
