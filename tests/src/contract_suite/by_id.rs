//! Trace lookup by id.

use super::harness::{StoreHarness, trace_numbers};
use super::spans::{noon, span, trace_id};

pub async fn traces_are_returned_in_request_order(harness: &StoreHarness) {
    let start = noon();
    harness
        .write(&[span(1, 1, start), span(2, 1, start), span(3, 1, start)])
        .await;
    let got = harness
        .by_id(&[trace_id(3), trace_id(1), trace_id(2), trace_id(2)])
        .await;
    assert_eq!(trace_numbers(&got), [3, 1, 2]);
}

pub async fn unknown_ids_are_omitted(harness: &StoreHarness) {
    assert_eq!(harness.by_id(&[trace_id(1)]).await, []);
    harness.write(&[span(1, 1, noon())]).await;
    assert_eq!(trace_numbers(&harness.by_id(&[trace_id(9), trace_id(1)]).await), [1]);
    assert_eq!(harness.by_id(&[trace_id(9)]).await, []);
    assert_eq!(harness.by_id(&[]).await, []);
}

pub async fn all_bytes_of_an_id_are_compared(harness: &StoreHarness) {
    let start = noon();
    let ids = [5u128, 5 | 1 << 64, 5 | 1 << 127, 4, 7];
    let spans: Vec<_> = ids.iter().map(|id| span(*id, 1, start)).collect();
    harness.write(&spans).await;
    for id in ids {
        let got = harness.by_id(&[trace_id(id)]).await;
        assert_eq!((trace_numbers(&got), got[0].spans.len()), (vec![id], 1));
    }
}
