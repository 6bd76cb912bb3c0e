//! Tests digests of the same spans stored in different layouts.

use super::*;
use crate::leaf::testing::spans;
use crate::leaf::tests::{DEFAULT_LAYOUT, SpanLayout, distinct, layouts, some_spans, view, view_with_epochs};
use common_cluster::ExtentRange;
use common_model::ids::Epoch;
use proptest::prelude::*;

const SLOTS: u16 = 16;

fn extent(epochs: (u32, u32), slots: SlotSet) -> Extent {
    let epochs = (Epoch(epochs.0), Epoch(epochs.1));
    Extent {
        slots: SLOTS,
        ranges: vec![ExtentRange { epochs, slots }],
    }
}

fn full_extent() -> Extent {
    extent((0, u32::MAX), SlotSet::all(SLOTS))
}

fn digests_for(view: &StoreView) -> BTreeMap<Slot, SlotDigest> {
    digest_with_distinct_variants(view, &full_extent(), &TombstoneSet::default(), &|_, _| {}).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn digest_is_independent_of_storage_layout(
        spans in spans(60).prop_map(distinct),
        (one, other) in (layouts(), layouts()),
        cut in 0..SLOTS,
    ) {
        let repeated = [spans.clone(), spans.clone()].concat();
        // The other tenant's spans are in both views.
        let (a, b) = (view(&spans, one), view(&repeated, other));
        prop_assert_eq!(digests_for(&a), digests_for(&b));
        let (low, high): (SlotSet, SlotSet) = ((0..cut).map(Slot).collect(), (cut..SLOTS).map(Slot).collect());
        let mut parts = digest_with_distinct_variants(&a, &extent((0, 5), low), &TombstoneSet::default(), &|_, _| {}).unwrap();
        parts.extend(digest_with_distinct_variants(&a, &extent((0, 0), high), &TombstoneSet::default(), &|_, _| {}).unwrap());
        prop_assert_eq!(digests_for(&a), parts);
    }

    #[test]
    fn missing_span_changes_the_digest_of_its_slot(spans in spans(60).prop_map(distinct), layout in layouts(), missing in any::<prop::sample::Index>()) {
        let mut fewer = spans.clone();
        let gone = fewer.swap_remove(missing.index(spans.len()));
        prop_assume!(!fewer.is_empty());
        let (a, b) = (digests_for(&view(&spans, layout)), digests_for(&view(&fewer, layout)));
        let slot = Slot::for_trace(gone.trace_id, SLOTS);
        let span_count = |digests: &BTreeMap<Slot, SlotDigest>| digests.get(&slot).map_or(0, |digest| digest.spans);
        prop_assert_eq!(span_count(&a), span_count(&b) + 1);
        prop_assert!(a.iter().all(|(at, digest)| *at == slot || b.get(at) == Some(digest)));
    }
}

/// Nodes of different releases compare digests after a transfer.
#[test]
fn digests_match_released_versions() {
    let view = view_with_epochs(&some_spans(), DEFAULT_LAYOUT, |_| Epoch(0));
    let digests = digests_for(&view)
        .into_iter()
        .map(|(slot, digest)| (slot.0, digest.spans, digest.sum));
    let digests: Vec<_> = digests.collect();
    common_testing::golden::assert_text_matches("digests.txt", "some spans", &format!("{digests:?}"));
}

#[test]
fn epochs_outside_the_extent_are_ignored() {
    let layout = SpanLayout {
        heads: 2,
        blocks: 2,
        ..DEFAULT_LAYOUT
    };
    let view = view_with_epochs(&some_spans(), layout, |part| Epoch(part as u32));
    let spans = |epochs| {
        digest_with_distinct_variants(
            &view,
            &extent(epochs, SlotSet::all(SLOTS)),
            &TombstoneSet::default(),
            &|_, _| {},
        )
        .unwrap()
        .values()
        .map(|d| d.spans)
        .sum::<u64>()
    };
    // The other tenant's head batch has epoch 0.
    assert_eq!(spans((0, 3)), 49 + 7);
    assert_eq!(spans((1, 1)), 12);
    assert_eq!(spans((4, 9)), 0);
}
