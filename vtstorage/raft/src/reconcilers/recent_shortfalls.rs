//! Keeps a transfer from starting on a disk estimate that is too low for a moment.
//!
//! A finished transfer is in the cluster state before its last bytes are in the target's disk report. Until then, slots
//! seem smaller than they are, and a share that does not fit on another node may seem to fit.

use common_cluster::{NodeId, RebalancePlan};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// A share that did not fit must fit for this long, in which each node reports its disk several times.
const CONFIRMATION_TIME: Duration = Duration::from_secs(10);

/// When each node last lacked the space for its share.
#[derive(Default)]
pub(super) struct RecentShortfalls(BTreeMap<NodeId, Instant>);

impl RecentShortfalls {
    /// Removes the transfers to nodes whose shortfall has only just ended.
    pub(super) fn postpone_unconfirmed(&mut self, plan: &mut RebalancePlan, now: Instant) {
        self.0.extend(plan.shortfalls.keys().map(|node| (*node, now)));
        self.0
            .retain(|_, seen_at| now.duration_since(*seen_at) < CONFIRMATION_TIME);
        // A transfer that is planned despite a shortfall is exempt from it, such as one that relieves a full disk.
        let is_unconfirmed = |node| self.0.contains_key(&node) && !plan.shortfalls.contains_key(&node);
        plan.begin.retain(|spec| !is_unconfirmed(spec.to));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::{SlotSet, SpaceShortfall, TransferSpec};
    use common_model::ids::Epoch;

    #[test]
    fn transfer_starts_only_after_the_share_has_fit_for_a_while() {
        let start = Instant::now();
        let mut recent = RecentShortfalls::default();
        let mut short = RebalancePlan::default();
        let shortfall = SpaceShortfall {
            needed_bytes: 2,
            available_bytes: 1,
        };
        short.shortfalls.insert(NodeId(2), shortfall);
        recent.postpone_unconfirmed(&mut short, start);

        let transfer_to = |node| TransferSpec {
            slots: SlotSet::default(),
            epochs: (Epoch(1), Epoch(1)),
            from: NodeId(1),
            to: NodeId(node),
            replaces: None,
        };
        let mut targets_after = |delay| {
            let mut plan = RebalancePlan {
                begin: vec![transfer_to(2), transfer_to(3)],
                ..RebalancePlan::default()
            };
            recent.postpone_unconfirmed(&mut plan, start + delay);
            plan.begin.iter().map(|spec| spec.to.0).collect::<Vec<_>>()
        };
        assert_eq!(targets_after(Duration::from_secs(1)), [3]);
        assert_eq!(targets_after(CONFIRMATION_TIME), [2, 3]);
    }
}
