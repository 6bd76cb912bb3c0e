//! The leader has days thinned, and lets the time pass in which they can be undone: by its own uptime, as for the bin.

use super::ledger::Agreed;
use super::{LOOK, NodeKeeper};
use common::cluster::{KeepChange, Keeping, Making, ThinStage};
use common::date::Date;
use common::time::UnixNanos;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// In seconds: so much of the time to undo is lost with a leader at most, which only makes it longer.
const ROUND: u64 = 300;
/// After replicas have differed. The first time that is no fault, and they even it out. Each pause is twice as long as the one before.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(3_600));

/// Of one time as the leader.
#[derive(Default)]
struct Leader {
    /// Since when nobody has aged the days, at least; and which these are
    aged: Option<(Instant, Vec<u32>)>,
    differs_since: Option<Instant>,
    pause: Duration,
}

/// The days that can be undone, each with the seconds that are left for it.
fn undoable(keeping: &Keeping) -> impl Iterator<Item = (u32, u64)> + '_ {
    keeping.days.iter().filter_map(|(day, of)| match of.stage {
        ThinStage::Undoable { left_seconds, .. } => Some((*day, left_seconds)),
        _ => None,
    })
}

/// The days whose time to be undone is over.
pub(super) fn days_to_finish(now: &Agreed) -> impl Iterator<Item = u32> + '_ {
    let over = undoable(&now.keeping).filter(|(day, left)| *left == 0 && *day >= now.facts.first_day);
    over.map(|(day, _)| day)
}

impl NodeKeeper {
    pub(super) async fn lead(&self) {
        let mut leader = Leader::default();
        loop {
            sleep(LOOK).await;
            let keeping = self.ledger.keeping();
            let is_in_use = keeping.rules.is_some() || keeping.closed_before() > 0;
            let now = (is_in_use && self.ledger.leads()).then(|| self.ledger.agreed());
            let Some(now) = now.flatten() else {
                leader = Leader::default();
                continue;
            };
            let changes = [leader.age(&now.keeping), leader.give_up(&now.keeping)];
            for change in changes.into_iter().chain(self.steps(&now)).flatten() {
                match self.ledger.change(change.clone()).await {
                    Ok(()) => tell(&change),
                    Err(why) => tracing::debug!(%why, ?change, "cannot advance the downsampling of a partition yet"),
                }
            }
        }
    }

    pub(super) fn steps(&self, now: &Agreed) -> [Option<KeepChange>; 2] {
        let (keeping, facts) = (&now.keeping, &now.facts);
        // The clock has to say so, too: a new cluster without recent spans begins with an earlier day.
        if let Some(first_open) = keeping.to_reopen(self.engine.now().latest.day()) {
            // A running move passes over the empty partitions after its own. If they became writable now, queries would miss
            // their spans and the disks would release them. When the move has ended, tiering is rewound first.
            let may_reopen = self.ledger.end_of_running_move(now).is_none_or(|end| end <= first_open);
            return [may_reopen.then_some(KeepChange::Reopen), None];
        }
        let finish = days_to_finish(now).find(|day| self.ledger.may_finish(now, *day));
        // A store that was alone may have thinned days that its cluster does not know of yet.
        let is_adopted = now.version == 0 || self.engine.own_keeping().is_none();
        let may_begin = keeping.making.is_none() && is_adopted && self.ledger.trash_period().blocker.is_none();
        let begin = keeping
            .due_day(facts)
            .filter(|day| may_begin && self.ledger.is_sound(now, *day).is_ok());
        [
            finish.map(|day| KeepChange::Finish { day }),
            begin.map(|day| KeepChange::Begin { day }),
        ]
    }
}

impl Leader {
    fn age(&mut self, keeping: &Keeping) -> Option<KeepChange> {
        let running = || undoable(keeping).filter(|(_, left)| *left > 0);
        let days: Vec<u32> = running().map(|(day, _)| day).collect();
        // No time must count for a day that was thinned since.
        let (since, _) = match self.aged.take() {
            Some((since, known)) if days.iter().all(|day| known.contains(day)) => self.aged.insert((since, days)),
            _ => self.aged.insert((Instant::now(), days)),
        };
        let (due, passed) = (running().map(|(_, left)| left).min()?, since.elapsed().as_secs());
        (passed >= due.min(ROUND)).then(|| {
            // Whatever comes of the command: one that seems to fail may be carried out, and no time must count twice.
            *since = Instant::now();
            let clock = Duration::from_nanos(UnixNanos::now().0).as_secs();
            KeepChange::Age { passed, clock }
        })
    }

    fn give_up(&mut self, keeping: &Keeping) -> Option<KeepChange> {
        if keeping.uneven.is_empty() {
            self.pause = Duration::ZERO;
        }
        // Not before all have told: then all slots are known in which they differ.
        let has_failed = |making: &&Making| making.differs.is_some() && making.awaited.is_empty();
        let Some(making) = keeping.making.as_ref().filter(has_failed) else {
            self.differs_since = None;
            return None;
        };
        let pause = self.pause.max(PAUSES.0);
        if self.differs_since.get_or_insert_with(Instant::now).elapsed() < pause {
            return None;
        }
        tracing::warn!(
            day = %Date(making.day), why = making.differs,
            "the replicas would downsample a partition differently: they will fetch missing spans from each other and retry"
        );
        (self.pause, self.differs_since) = ((2 * pause).min(PAUSES.1), None);
        let attempt = making.attempt;
        Some(KeepChange::GiveUp { attempt })
    }
}

fn tell(change: &KeepChange) {
    match change {
        KeepChange::Reopen => {
            tracing::warn!("partitions were made read-only by a clock that was ahead: they accept spans again")
        }
        KeepChange::Finish { day } => {
            tracing::info!(
                day = %Date(*day),
                "the downsampling of a partition is final: spans that were not retained are deleted"
            );
        }
        _ => {}
    }
}
