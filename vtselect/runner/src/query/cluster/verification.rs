//! Turns the unresolved findings of replica verification into caveats.

use common_cluster::VerificationState;
use common_plan::contract::{CaveatReason, QueryCaveats};
use common_plan::query::{QueryPlan, QueryShape};

pub(super) fn add_caveats(verification: &VerificationState, plan: &QueryPlan, caveats: &QueryCaveats) {
    // The other shapes return sets, or join the records of each trace.
    let counts_records = matches!(
        plan.shape,
        QueryShape::Aggregate(_)
            | QueryShape::Rows(_)
            | QueryShape::Differences(_)
            | QueryShape::DifferencesOf(..)
            | QueryShape::DifferencesOverTime(..)
    );
    if counts_records && !verification.split_duplicates.is_empty() {
        caveats.add(
            CaveatReason::DoubleCounting,
            "some spans were sent again after a node joined or left, and count twice until rebalancing has finished",
        );
    }
    let mut differing = verification
        .last
        .iter()
        .flat_map(|round| &round.findings.differing_days);
    if let Some(day) = differing.find(|day| plan.range.overlaps(day.start(), day.end())) {
        let message = format!("the replicas of partition {day} differ, so spans may be missing (see `vtctl verify`)");
        caveats.add(CaveatReason::OmittedData, &message);
    }
}
