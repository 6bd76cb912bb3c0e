//! Any nodes fail in any way: each span is there once, or the answer says that it is short.

use super::*;
use proptest::prelude::*;

fn any_fault() -> impl Strategy<Value = Option<Fault>> {
    prop_oneof![
        4 => Just(None),
        1 => Just(Some(Fault::Refuses)),
        1 => Just(Some(Fault::Silent)),
        1 => (0usize..90).prop_map(|count| Some(Fault::BreaksAfter(count))),
        1 => (0usize..90).prop_map(|count| Some(Fault::SilentAfter(count))),
        1 => Just(Some(Fault::NotInSync)),
        1 => Just(Some(Fault::Broken)),
        1 => Just(Some(Fault::NoTraces)),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common::effort::effort(30, 120)))]

    #[test]
    fn each_span_is_there_once_or_the_answer_says_that_it_is_short(
        replicas in prop::collection::vec(prop::collection::btree_set(1u64..=5, 1..4), 48),
        faults in prop::collection::vec((any_fault(), any_fault()), 5),
        marked in prop::option::of(1u64..=5),
        epochs in 1u32..=3,
    ) {
        let history = |slot: u16, epoch: u32| {
            let at = usize::from(slot) * 3 + epoch as usize - 1;
            replicas[at].iter().copied().collect()
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
        runtime.block_on(async {
            let mut bench = Bench::new(Cluster::new(5, epochs, history));
            bench.fill(1);
            marked.into_iter().for_each(|id| bench.cluster.mark(id));
            // Stored while a node is marked, which misses them; some under later epochs.
            for trace in 40..80 {
                for at in 0..5 {
                    let span = span(trace, at);
                    bench.cluster.store(at as u32 % epochs + 1, &span);
                    bench.spans.push(span);
                }
            }
            for round in [0, 1] {
                for (at, (first, second)) in faults.iter().enumerate() {
                    bench.cluster.fail(at as u64 + 1, if round == 0 { *first } else { *second });
                }
                for plan in [rows(), search(1_000), bench.by_id()] {
                    check_answer(&bench, &plan).await;
                }
                let plan = newest::newest(60);
                if let Ok((answer, false)) = bench.ask(&plan, true).await {
                    assert_eq!(newest::rows_of(answer, 60), newest::rows_of(bench.expected(&plan), 60));
                }
                let (answer, partial) = bench.ask(&counts(), true).await.unwrap();
                let all = bench.spans.len() as u64;
                assert!(if partial { counted(&answer) <= all } else { counted(&answer) == all });
            }
        });
    }
}

async fn check_answer(bench: &Bench, plan: &Plan) {
    let all = spans_of(&bench.expected(plan));
    let (answer, partial) = bench.ask(plan, true).await.unwrap();
    let found = spans_of(&answer);
    assert!(found.values().all(|count| *count == 1), "spans are there twice");
    match partial {
        true => assert!(found.keys().all(|span| all.contains_key(span))),
        false => assert_eq!(found, all),
    }
    if let Ok((answer, partial)) = bench.ask(plan, false).await {
        assert!(!partial);
        assert_eq!(spans_of(&answer), all);
    }
}
