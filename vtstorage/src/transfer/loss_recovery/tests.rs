//! Tests which copies a node fetches from a former owner, with two real stores.

use super::*;
use crate::transfer::serve_pull;
use crate::transfer::test_store::{EPOCH, SLOTS, TestStore, sample_spans};
use crate::transfer::testing::transfer_context;
use common_cluster::{
    DownsamplingChange, DownsamplingRecord, DownsamplingStage, DownsamplingState, ExtentRange, SlotSet,
};
use common_model::span::Span;
use common_model::time::NANOS_PER_DAY;
use vtstorage_engine::replicas::ReplicaStore as _;
use vtstorage_engine::store::testing::{TODAY, visible_spans};

/// Lets `local` fetch the first epoch from `former_owner`, under a state that `edit` has changed.
async fn recover(local: &TestStore, former_owner: &TestStore, edit: impl FnOnce(&mut ClusterState)) {
    let source = former_owner.engine.clone();
    let serve = move |pull| serve_pull(source.clone(), pull).unwrap();
    let context = transfer_context(serve, local.engine.clone()).await;
    let mut state = ClusterState::clone(&context.cluster.state().unwrap());
    state.oldest_day = TODAY - 5;
    state.today = Some(TODAY);
    edit(&mut state);
    // A fetch ends if the cluster's own state has its partition in another stage.
    let adopt = DownsamplingChange::Adopt(DownsamplingState::clone(&state.downsampling).into());
    context
        .cluster
        .propose(ClusterCommand::Downsampling(adopt))
        .await
        .unwrap();
    context.cluster.newest_state().await.unwrap();
    for store in [local, former_owner] {
        store.engine.apply_state(&state);
        store.engine.follow_stored_days(&state);
    }
    let ranges = vec![ExtentRange {
        epochs: (EPOCH, EPOCH),
        slots: SlotSet::all(SLOTS),
    }];
    let extent = Extent { slots: SLOTS, ranges };
    let hints = Box::new(local.engine.hints(0));
    let job = LossRecoveryJob { context, hints };
    job.fetch_and_report(&state, &extent).await.unwrap();
    local.engine.force_flush().await.unwrap();
}

fn spans_of_yesterday() -> Vec<Span> {
    let mut spans = sample_spans(10);
    spans.iter_mut().for_each(|span| span.start.0 -= NANOS_PER_DAY);
    spans
}

#[tokio::test]
async fn spans_in_the_trash_are_fetched_and_can_be_restored() {
    let all = spans_of_yesterday();
    let local = TestStore::new();
    let trash_yesterday = |state: &mut ClusterState| {
        state.trash.update_first_day(state.oldest_day, TODAY, false);
        state.oldest_day = TODAY;
    };
    recover(&local, &TestStore::with_block(&all).await, trash_yesterday).await;
    assert_eq!(visible_spans(&local.engine.view()), []);
    local.engine.retain_from(TODAY - 1, Some(TODAY));
    assert_eq!(visible_spans(&local.engine.view()), all);
}

#[tokio::test]
async fn spans_that_await_their_upload_are_fetched() {
    let all = spans_of_yesterday();
    let local = TestStore::new();
    let hand_over = |state: &mut ClusterState| Arc::make_mut(&mut state.downsampling).mark_tiered_before(TODAY);
    recover(&local, &TestStore::with_block(&all).await, hand_over).await;
    assert_eq!(local.spans(), all);
}

#[tokio::test]
async fn variants_of_a_downsampled_partition_stay_apart() {
    let all = spans_of_yesterday();
    let undoable = DownsamplingStage::Undoable {
        left_seconds: 60,
        until: 0,
    };
    for (stage, full_variant) in [(undoable, &all[..]), (DownsamplingStage::Final, &[])] {
        let record = DownsamplingRecord {
            stage,
            one_in: 2,
            spans_before: 10,
            spans_after: 5,
            epoch: EPOCH,
        };
        let downsampling = Arc::new(DownsamplingState {
            days: [(TODAY - 1, record)].into(),
            attempts: 1,
            ..DownsamplingState::default()
        });
        let former_owner = TestStore::with_block(&all).await;
        former_owner.engine.apply_downsampling_state(1, &downsampling);
        former_owner.write(EPOCH.downsampled(), &all[..5]).await;
        let local = TestStore::new();
        recover(&local, &former_owner, |state| state.downsampling = downsampling).await;
        assert_eq!(visible_spans(&local.engine.view()), all[..5]);
        assert_eq!(local.spans().len(), 5 + full_variant.len());
    }
}
