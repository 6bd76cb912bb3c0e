//! A node or a zone stays down for longer than `--cluster.repairAfter`, on disks that may be too small for its repair.

use super::{RECOVERY_TIMEOUT, Simulation};
use crate::rng::SimRng;
use crate::scenario::{LARGE_DISK_SPANS, Scenario, ZONES};
use crate::space::SimSpace;
use common_cluster::MemberState;
use common_model::date::Date;
use std::time::Duration;

/// The usage of the fullest disk at which any repair fits, and at which few do.
const LOW_USAGE_PERCENT: u64 = 30;
const HIGH_USAGE_PERCENT: u64 = 75;
/// Clients send one more request of six spans for this many acknowledged spans, which adds 4 %.
const SPANS_PER_NEW_REQUEST: u64 = 150;
/// The time that a repair gets to fill the disks.
const REPAIR_TIME: Duration = Duration::from_secs(10);

impl Simulation<'_> {
    /// Without a repair, the new spans would fit. So no write may be rejected, and no partition deleted.
    pub(super) fn run_long_outage(&mut self, scenario: Scenario, storage: &[String]) -> Result<(), String> {
        let mut rng = SimRng::new(scenario.seed, 700);
        let usage = *rng.choose(&[LOW_USAGE_PERCENT, HIGH_USAGE_PERCENT]);
        self.resize_disks(usage, rng.below(2) == 0)?;
        let rejected_before = self.rejected_writes();

        let stride = if scenario.doubles() { ZONES } else { storage.len() };
        let down: Vec<&String> = storage
            .iter()
            .skip(rng.below(stride as u64) as usize)
            .step_by(stride)
            .collect();
        down.iter().for_each(|host| self.crash(host));
        self.run_until("repairs may begin", RECOVERY_TIMEOUT, |simulation| {
            simulation.has_reassigned(down.len())
        })?;
        if usage == LOW_USAGE_PERCENT {
            self.run_until("the replicas are recreated", RECOVERY_TIMEOUT, |simulation| {
                simulation
                    .newest_state()
                    .is_some_and(|state| state.placement.slots.iter().all(|history| history.len() == 1))
            })?;
        } else {
            self.run_for(REPAIR_TIME)?;
        }
        self.load
            .end_after(self.history.stats().acknowledged / SPANS_PER_NEW_REQUEST);
        self.run_until(
            "new spans are written, and some erased",
            RECOVERY_TIMEOUT,
            |simulation| simulation.load.is_written() && simulation.interrupted.oldest().is_none(),
        )?;

        down.iter().for_each(|host| self.restart(host));
        self.run_until("the nodes have their slots again", RECOVERY_TIMEOUT, Self::is_at_rest)?;
        if self.rejected_writes() > rejected_before {
            return Err(format!("a repair on disks at {usage} % has caused rejected writes"));
        }
        if self.newest_state().ok_or("no state")?.oldest_day_by_space > Date::MIN {
            return Err(format!(
                "a repair on disks at {usage} % has caused the deletion of a partition"
            ));
        }
        Ok(())
    }

    /// Gives all disks the size at which the fullest has this usage.
    fn resize_disks(&mut self, usage_percent: u64, has_limit: bool) -> Result<(), String> {
        // Nodes with small disks first get their share back.
        self.machines
            .values()
            .for_each(|machine| machine.store.resize(SimSpace::for_spans(LARGE_DISK_SPANS)));
        self.run_until("all nodes have their share", RECOVERY_TIMEOUT, Self::is_at_rest)?;
        let fullest = self.machines.values().map(|machine| machine.store.span_count()).max();
        let space = SimSpace::for_spans(fullest.unwrap_or(0) * 100 / usage_percent).with_limit(has_limit);
        self.machines.values().for_each(|machine| machine.store.resize(space));
        Ok(())
    }

    fn is_at_rest(&self) -> bool {
        let all_own_slots = self
            .newest_state()
            .is_some_and(|state| state.members.values().all(|member| member.can_own_slots()));
        all_own_slots && self.is_in_sync() && self.is_rebalanced() && self.is_space_returned()
    }

    /// True if this many nodes were declared down, and the last epoch in which they owned slots is sealed.
    fn has_reassigned(&self, count: usize) -> bool {
        self.newest_state().is_some_and(|state| {
            let down = state
                .members
                .values()
                .filter(|member| member.state == MemberState::Down);
            let without_slots = down.filter(|member| state.placement.owned_slots(member.id).is_empty());
            without_slots.count() == count && state.sealed.0 + 1 == state.epoch.0
        })
    }

    fn rejected_writes(&self) -> u64 {
        self.machines
            .values()
            .map(|machine| machine.store.rejected_writes())
            .sum()
    }
}
