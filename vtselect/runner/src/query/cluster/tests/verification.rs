//! Tests the caveats for the findings of replica verification.

use super::*;
use common_cluster::{VerificationFindings, VerificationRound};
use common_model::ids::Epoch;
use common_plan::contract::CaveatReason;

async fn reasons(fixture: &FanoutFixture, plan: QueryPlan) -> Vec<CaveatReason> {
    let context = QueryContext::new(Duration::from_secs(60), 64 << 20);
    collect(&fixture.source, plan, context.clone()).await.unwrap();
    context.caveats().list().iter().map(|caveat| caveat.reason).collect()
}

#[tokio::test(start_paused = true)]
async fn differing_replicas_mark_only_their_day() {
    let fixture = FanoutFixture::simple();
    let day = fixture.spans[0].start.day();
    fixture.cluster.state.lock().verification.last = Some(VerificationRound {
        number: 1,
        started_at: 0,
        epoch: Epoch(1),
        duplicates_from: None,
        pass: VerificationRound::LAST_PASS,
        awaited: [].into(),
        findings: VerificationFindings {
            differing_days: [day].into(),
            ..VerificationFindings::default()
        },
    });
    assert_eq!(reasons(&fixture, counts()).await, [CaveatReason::OmittedData]);
    let range = (day + 1).time_range();
    assert_eq!(reasons(&fixture, QueryPlan { range, ..counts() }).await, []);
}
