//! Turns the unresolved findings of replica verification into caveats.

use common_cluster::VerificationState;
use common_plan::contract::{CaveatReason, QueryCaveats};
use common_plan::query::QueryPlan;

pub(super) fn add_caveats(verification: &VerificationState, plan: &QueryPlan, caveats: &QueryCaveats) {
    let mut differing = verification
        .last
        .iter()
        .flat_map(|round| &round.findings.differing_days);
    if let Some(day) = differing.find(|day| plan.range.overlaps(day.start(), day.end())) {
        let message = format!("the replicas of partition {day} differ, so spans may be missing (see `vtctl verify`)");
        caveats.add(CaveatReason::OmittedData, &message);
    }
}
