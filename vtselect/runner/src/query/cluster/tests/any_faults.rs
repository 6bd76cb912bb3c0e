//! Property test with arbitrary node failures: each span is returned exactly once, or the result is flagged as partial.

use super::*;
use proptest::prelude::*;

fn any_fault() -> impl Strategy<Value = Option<FakeNodeFault>> {
    prop_oneof![
        4 => Just(None),
        1 => Just(Some(FakeNodeFault::ConnectionRefused)),
        1 => Just(Some(FakeNodeFault::Hangs)),
        1 => (0usize..90).prop_map(|count| Some(FakeNodeFault::FailsAfter(count))),
        1 => (0usize..90).prop_map(|count| Some(FakeNodeFault::HangsAfter(count))),
        1 => Just(Some(FakeNodeFault::NotInSync)),
        1 => Just(Some(FakeNodeFault::DiskError)),
        1 => Just(Some(FakeNodeFault::TraceLookupFails)),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common_testing::long_run::short_or_long(30, 120)))]

    #[test]
    fn each_span_is_returned_once_or_the_result_is_partial(
        replicas in prop::collection::vec(prop::collection::btree_set(1u64..=5, 1..4), 48),
        faults in prop::collection::vec((any_fault(), any_fault()), 5),
        stale_node in prop::option::of(1u64..=5),
        epochs in 1u32..=3,
    ) {
        let history = |slot: u16, epoch: u32| {
            let index = usize::from(slot) * 3 + epoch as usize - 1;
            replicas[index].iter().copied().collect()
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
        runtime.block_on(async {
            let mut fixture = FanoutFixture::new(FakeQueryCluster::new(5, epochs, history));
            fixture.fill(1);
            stale_node.into_iter().for_each(|id| fixture.cluster.mark_stale(id));
            // These spans are stored while a node is stale, so it misses them. Some are in later epochs.
            for trace in 40..80 {
                for index in 0..5 {
                    let span = span(trace, index);
                    fixture.cluster.store(index as u32 % epochs + 1, &span);
                    fixture.spans.push(span);
                }
            }
            for round in [0, 1] {
                for (index, (first, second)) in faults.iter().enumerate() {
                    fixture.cluster.set_fault(index as u64 + 1, if round == 0 { *first } else { *second });
                }
                for plan in [rows(), search(1_000), fixture.by_id_plan()] {
                    check_result(&fixture, &plan).await;
                }
                let plan = newest::newest(60);
                if let Ok((result, false)) = fixture.query(&plan, true).await {
                    assert_eq!(newest::newest_rows(result, 60), newest::newest_rows(fixture.expected(&plan), 60));
                }
                let (result, partial) = fixture.query(&counts(), true).await.unwrap();
                let all = fixture.spans.len() as u64;
                assert!(if partial { total_count(&result) <= all } else { total_count(&result) == all });
            }
        });
    }
}

async fn check_result(fixture: &FanoutFixture, plan: &QueryPlan) {
    let all = span_occurrences(&fixture.expected(plan));
    let (result, partial) = fixture.query(plan, true).await.unwrap();
    let found = span_occurrences(&result);
    assert!(found.values().all(|count| *count == 1), "spans are duplicated");
    if partial {
        assert!(found.keys().all(|span| all.contains_key(span)))
    } else {
        assert_eq!(found, all)
    }
    if let Ok((result, partial)) = fixture.query(plan, false).await {
        assert!(!partial);
        assert_eq!(span_occurrences(&result), all);
    }
}
