//! Tests of replica writes in a cluster, which are deduplicated per slot and stored under placement epochs.

use super::Engine;
use crate::store::memory::view::StoreView;
use crate::store::setup::disk_space::DiskSpace;
use crate::store::setup::environment::StoreEnvironment;
use crate::store::setup::failpoint::{Failpoint, FailpointConfig};
use crate::store::testing::*;
use crate::store::write::WriteExemptions;
use common_cluster::{Placement, PlacementEntry, ReplicaWrite, RequestPart, Slot, SlotSet};
use common_model::date::Date;
use common_model::ids::{Epoch, RequestId, TenantId};
use common_model::time::{NANOS_PER_DAY, UnixNanos};
use common_plan::contract::{SpanSink, WriteError};
use std::collections::BTreeMap;
use std::sync::Arc;

const SLOT_COUNT: u16 = 16;

fn slot_of(span: &TestSpan) -> Slot {
    Slot::for_trace(trace_id(span.trace), SLOT_COUNT)
}

fn slots(range: std::ops::Range<u16>) -> SlotSet {
    range.map(Slot).collect()
}

fn spans_in_slots(spans: impl IntoIterator<Item = TestSpan>, slots: &SlotSet) -> Vec<TestSpan> {
    spans.into_iter().filter(|span| slots.contains(slot_of(span))).collect()
}

/// Builds a replica write. Each part is given as a request id, all spans of that request, and the slots to include.
fn replica_write<S>(epoch: u32, parts: impl IntoIterator<Item = (u128, S, SlotSet)>) -> ReplicaWrite
where
    S: IntoIterator<Item = TestSpan>,
{
    let mut otlp = Vec::new();
    let mut request_parts = Vec::new();
    for (id, spans, slots) in parts {
        let part = message("shop", spans_in_slots(spans, &slots));
        request_parts.push(RequestPart {
            id: RequestId(id),
            slots,
            bytes: part.len() as u32,
        });
        otlp.extend_from_slice(&part);
    }
    ReplicaWrite {
        tenant: TenantId(0),
        epoch: Epoch(epoch),
        parts: request_parts,
        length: otlp.len() as u32,
        payload: zstd::bulk::compress(&otlp, -3).unwrap().into(),
        compressed: true,
    }
}

async fn store(engine: &Engine, write: &ReplicaWrite) -> Result<(), WriteError> {
    engine
        .write_replica(write.clone(), SLOT_COUNT, &Placement::default())
        .await
}

async fn store_urgent(engine: &Engine, write: ReplicaWrite) -> Result<(), WriteError> {
    let exemptions = WriteExemptions {
        min_free_space: true,
        ..WriteExemptions::default()
    };
    engine
        .write_exempt(write, SLOT_COUNT, &Placement::default(), exemptions)
        .await
}

#[tokio::test]
async fn urgent_write_may_use_part_of_the_minimum_free_space() {
    for (free, is_accepted) in [(900 << 20, true), (500 << 20, false)] {
        let dir = tempfile::tempdir().unwrap();
        let environment = StoreEnvironment {
            disk: Arc::new(move |_| Ok(DiskSpace { free, total: 1 << 40 })),
            ..environment()
        };
        let engine = open_with(dir.path(), &["--storage.minFreeDiskSpaceBytes=1GiB"], environment);
        engine.maintain().await.unwrap();
        let write = replica_write(1, [(1, spans(0, 10, 2), slots(0..SLOT_COUNT))]);
        assert!(matches!(store(&engine, &write).await, Err(WriteError::ReadOnly { .. })));
        let urgent = store_urgent(&engine, write).await;
        assert_eq!(urgent.is_ok(), is_accepted, "{urgent:?}");
    }
}

#[tokio::test]
async fn space_for_urgent_writes_grows_with_the_store() {
    let dir = tempfile::tempdir().unwrap();
    let environment = StoreEnvironment {
        disk: Arc::new(|_| {
            Ok(DiskSpace {
                free: 0,
                total: 4 << 40,
            })
        }),
        ..environment()
    };
    let engine = open_with(dir.path(), &[], environment);
    engine.inner.maintenance_signal.stop();
    engine.maintain().await.unwrap();
    assert!(engine.is_read_only());
    let disk = &engine.inner.disk;
    disk.set_store_bytes(4 << 40);
    disk.set_free_bytes(disk.floor() - (50 << 20));
    let write = replica_write(1, [(1, spans(0, 10, 2), slots(0..SLOT_COUNT))]);
    store_urgent(&engine, write).await.unwrap();
}

fn rows_by_epoch(view: &StoreView) -> BTreeMap<u32, u32> {
    let mut rows = BTreeMap::new();
    for head in view.batches() {
        *rows.entry(head.batch.epoch.0).or_default() += head.batch.rows.len() as u32;
    }
    for block in view.blocks() {
        *rows.entry(block.epoch().0).or_default() += block.summary.rows;
    }
    rows
}

#[tokio::test]
async fn epochs_stay_separate_in_heads_blocks_and_merges() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let mut rows = BTreeMap::new();
    for round in 0..12u64 {
        let epoch = (round % 3) as u32;
        // Use the same traces in all epochs, which makes the blocks candidates for a merge.
        let batch = spans(round * 10, 10, 1).map(|s| TestSpan {
            trace: s.span % 10,
            ..s
        });
        let write = replica_write(epoch, [(u128::from(round), batch, SlotSet::all(SLOT_COUNT))]);
        store(&engine, &write).await.unwrap();
        *rows.entry(epoch).or_default() += 10;
        if round % 4 == 3 {
            engine.force_flush().await.unwrap();
        }
        assert_eq!(rows_by_epoch(&engine.view()), rows);
    }
    engine.force_merge().await.unwrap();
    assert_eq!(rows_by_epoch(&engine.view()), rows);
    assert_eq!(engine.view().blocks().count(), 3, "one block of each epoch");
    let all = spans(0, 120, 1).map(|s| TestSpan {
        trace: s.span % 10,
        ..s
    });
    assert_contains_exactly(&engine.view(), all.clone());
    drop(engine);
    let engine = open(dir.path(), &[]);
    assert_eq!(rows_by_epoch(&engine.view()), rows);
    assert_contains_exactly(&engine.view(), all);
    assert_consistent(&engine);
}

/// Returns a placement in which half of the slots change owners at epoch 3.
fn half_moved() -> Placement {
    let entry = |from| PlacementEntry {
        from: Epoch(from),
        replicas: Vec::new(),
        last_day_of_earlier_epochs: Date::MIN,
        lost: 0,
    };
    let history = |slot| {
        if slot < SLOT_COUNT / 2 {
            vec![entry(1), entry(3)]
        } else {
            vec![entry(1)]
        }
    };
    Placement {
        slots: (0..SLOT_COUNT).map(history).collect(),
    }
}

#[tokio::test]
async fn retried_request_is_stored_again_for_slots_whose_owners_changed() {
    let dir = tempfile::tempdir().unwrap();
    let mut engine = open(dir.path(), &[]);
    let placement = half_moved();
    let sent = |epoch| replica_write(epoch, [(1, spans(0, 90, 2), SlotSet::all(SLOT_COUNT))]);
    let in_moved = spans_in_slots(spans(0, 90, 2), &slots(0..SLOT_COUNT / 2)).len() as u32;
    assert!((1..90).contains(&in_moved));
    for (epoch, rows) in [
        (1, BTreeMap::from([(1, 90)])),
        (2, BTreeMap::from([(1, 90)])),
        (3, BTreeMap::from([(1, 90), (3, in_moved)])),
        (4, BTreeMap::from([(1, 90), (3, in_moved)])),
        (2, BTreeMap::from([(1, 90), (3, in_moved)])),
    ] {
        engine.write_replica(sent(epoch), SLOT_COUNT, &placement).await.unwrap();
        assert_eq!(rows_by_epoch(&engine.view()), rows, "after epoch {epoch}");
        drop(engine);
        engine = open(dir.path(), &[]);
    }
    assert_eq!(rows_by_epoch(&engine.view()), BTreeMap::from([(1, 90), (3, in_moved)]));
}

#[tokio::test]
async fn each_slot_of_a_request_is_stored_once_across_splits_flushes_and_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let mut engine = open(dir.path(), &[]);
    let first = spans(0, 90, 2);
    let second = spans(90, 60, 2);
    let messages = [
        replica_write(1, [(1, first.clone(), slots(0..8)), (2, second.clone(), slots(0..4))]),
        // A pure duplicate.
        replica_write(1, [(1, first.clone(), slots(0..8))]),
        // The same requests, split differently and under another epoch.
        replica_write(2, [(2, second.clone(), slots(2..9)), (1, first.clone(), slots(6..12))]),
        replica_write(2, [(2, second.clone(), slots(0..9)), (1, first.clone(), slots(0..16))]),
    ];
    for (number, write) in messages.iter().enumerate() {
        store(&engine, write).await.unwrap();
        let (first_slots, second_slots) = match number {
            0 | 1 => (slots(0..8), slots(0..4)),
            2 => (slots(0..12), slots(0..9)),
            _ => (slots(0..16), slots(0..9)),
        };
        let expected = [
            spans_in_slots(first.clone(), &first_slots),
            spans_in_slots(second.clone(), &second_slots),
        ]
        .concat();
        assert_contains_exactly(&engine.view(), expected.clone());
        if number == 1 {
            engine.force_flush().await.unwrap();
        }
        drop(engine);
        engine = open(dir.path(), &[]);
        assert_contains_exactly(&engine.view(), expected.clone());
        assert_consistent(&engine);
        for write in messages.iter().take(number + 1) {
            store(&engine, write).await.unwrap();
        }
        assert_contains_exactly(&engine.view(), expected);
    }
    let kept = rows_by_epoch(&engine.view());
    assert_eq!(
        kept[&1] as usize,
        spans_in_slots(first, &slots(0..8)).len() + spans_in_slots(second, &slots(0..4)).len()
    );
}

#[tokio::test]
async fn request_stored_in_standalone_mode_is_deduplicated_in_a_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let otlp = message("shop", spans(0, 30, 2));
    let batch = batch(otlp.clone());
    let id = batch.request_id.0;
    engine.write(batch).await.unwrap();
    store(&engine, &replica_write(1, [(id, spans(0, 30, 2), slots(0..9))]))
        .await
        .unwrap();
    assert_contains_exactly(&engine.view(), spans(0, 30, 2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn concurrent_overlapping_parts_are_stored_once() {
    for flags in [&[][..], &["--storage.walSync=interval"]] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), flags);
        let mut writers = Vec::new();
        for round in 0..10u64 {
            let all = spans(round * 100, 100, 3);
            for split in 0..8u16 {
                let first = slots(0..8 + split);
                let second = slots(split..16);
                let parts = [
                    (u128::from(round), all.clone(), first),
                    (u128::from(round), all.clone(), second),
                ];
                let engine = engine.clone();
                let write = replica_write(1, parts);
                writers.push(tokio::spawn(async move { store(&engine, &write).await }));
            }
        }
        for writer in writers {
            writer.await.unwrap().unwrap();
        }
        assert_contains_exactly(&engine.view(), spans(0, 1_000, 3));
        drop(engine);
        assert_contains_exactly(&open(dir.path(), flags).view(), spans(0, 1_000, 3));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_acknowledged_span_is_lost_or_duplicated_at_any_failpoint() {
    for point in Failpoint::ALL {
        let dir = tempfile::tempdir().unwrap();
        let failpoints = FailpointConfig::failing(*point, 2);
        let environment = StoreEnvironment {
            failpoints,
            ..environment()
        };
        let mut acknowledged = Vec::new();
        let mut attempted = Vec::new();
        let write = |round: u64, slots: SlotSet| {
            replica_write(
                1 + (round / 3) as u32,
                [(u128::from(round), spans(round * 40, 40, 3), slots)],
            )
        };
        if let Ok(engine) = Engine::open_with_environment(config(dir.path(), &[]), environment) {
            'stopped: for round in 0..6 {
                for part in [slots(0..10), slots(5..16)] {
                    attempted.push(write(round, part.clone()));
                    if store(&engine, &write(round, part.clone())).await.is_err() {
                        break 'stopped;
                    }
                    acknowledged.extend(spans_in_slots(spans(round * 40, 40, 3), &part));
                }
                if round % 2 == 1 && engine.force_flush().await.is_err() {
                    break;
                }
            }
            let _ = engine.force_merge().await;
            let _ = engine.maintain().await;
        }
        let engine = open(dir.path(), &[]);
        let stored = counts(&engine.view());
        assert!(stored.values().all(|n| *n == 1), "{point:?}: duplicate span");
        for span in &acknowledged {
            let id = (
                trace_id(span.trace),
                common_model::ids::SpanId((span.span + 1).to_be_bytes()),
            );
            assert!(stored.contains_key(&id), "{point:?}: {span:?} is lost");
        }
        assert_consistent(&engine);
        // Senders that got no response retry, and then the remaining spans are written.
        for write in &attempted {
            store(&engine, write).await.unwrap();
        }
        for round in 0..6 {
            store(&engine, &write(round, slots(0..16))).await.unwrap();
        }
        assert_contains_exactly(&engine.view(), spans(0, 240, 3));
    }
}

#[tokio::test]
async fn writes_of_a_group_have_their_own_results() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let write = |id, first| replica_write(1, [(id, spans(first, 10, 2), SlotSet::all(SLOT_COUNT))]);
    let mut invalid = write(2, 50);
    invalid.parts[0].slots = SlotSet::from_iter([Slot(SLOT_COUNT)]);
    let writes = [write(1, 0), invalid, write(3, 10), write(1, 0)];
    let results = futures::future::join_all(writes.iter().map(|write| store(&engine, write))).await;
    assert!(
        matches!(results[..], [Ok(()), Err(WriteError::Invalid(_)), Ok(()), Ok(())]),
        "{results:?}"
    );
    assert_contains_exactly(&engine.view(), spans(0, 20, 2));
}

#[tokio::test]
async fn write_with_inconsistent_metadata_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let good = replica_write(1, [(1, spans(0, 30, 2), SlotSet::all(SLOT_COUNT))]);
    let mut bad = vec![
        ReplicaWrite {
            length: good.length - 1,
            ..good.clone()
        },
        ReplicaWrite {
            compressed: false,
            ..good.clone()
        },
        ReplicaWrite {
            payload: good.payload.slice(0..good.payload.len() / 2),
            ..good.clone()
        },
    ];
    let mut other_slots = good.clone();
    other_slots.parts[0].slots = slots(0..3);
    bad.push(other_slots);
    let mut shorter = good.clone();
    (shorter.parts[0].bytes, shorter.length) = (3, 3);
    bad.push(shorter);
    for write in bad {
        let rejected = store(&engine, &write).await;
        assert!(matches!(rejected, Err(WriteError::Invalid(_))), "{rejected:?}");
    }
    assert_eq!(engine.stats().head_rows, 0);
    store(&engine, &good).await.unwrap();
    assert_contains_exactly(&engine.view(), spans(0, 30, 2));
}

#[tokio::test]
async fn a_node_with_a_wrong_clock_does_not_drop_what_it_acknowledges() {
    let open = |dir: &std::path::Path, days_ahead: i64| {
        let clock = UnixNanos(noon().0.saturating_add_signed(days_ahead * NANOS_PER_DAY as i64));
        let environment = StoreEnvironment {
            now: std::sync::Arc::new(move || clock),
            ..environment()
        };
        Engine::open_with_environment(config(dir, &[]), environment).unwrap()
    };
    let write = replica_write(1, [(1, spans(0, 30, 2), SlotSet::all(SLOT_COUNT))]);
    for days_ahead in [-30, 30] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), days_ahead);
        engine.retain_from(TODAY - 8, Some(TODAY));
        store(&engine, &write).await.unwrap();
        engine.force_flush().await.unwrap();
        assert_contains_exactly(&engine.view(), spans(0, 30, 2));
    }
    // The cluster was created with wrong clocks. Until it detects that, writes fail as retryable, so senders keep their
    // data.
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), 0);
    engine.retain_from(TODAY + 22, Some(TODAY + 30));
    let rejected = store(&engine, &write).await;
    assert!(matches!(rejected, Err(WriteError::Unavailable(_))), "{rejected:?}");
}

#[tokio::test]
async fn expired_spans_are_accepted_only_with_an_exemption() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let old = |s: TestSpan| TestSpan {
        start: UnixNanos(s.start.0 - 30 * NANOS_PER_DAY),
        ..s
    };
    let mixed = spans(0, 10, 2).map(|s| if s.trace == 0 { old(s) } else { s });
    let mixed = replica_write(1, [(2, mixed, SlotSet::all(SLOT_COUNT))]);
    let rejected = store(&engine, &mixed).await;
    assert!(matches!(rejected, Err(WriteError::StaleEpoch(1))), "{rejected:?}");
    assert_contains_exactly(&engine.view(), []);
    let exemptions = WriteExemptions {
        expiry: true,
        ..WriteExemptions::default()
    };
    engine
        .write_exempt(mixed, SLOT_COUNT, &Placement::default(), exemptions)
        .await
        .unwrap();
    engine.force_flush().await.unwrap();
    assert_contains_exactly(&engine.view(), spans(2, 8, 2));
    let raw = replica_write(1, [(3, spans(10, 10, 2), SlotSet::all(SLOT_COUNT))]);
    let otlp = zstd::bulk::decompress(&raw.payload, 1 << 20).unwrap();
    let raw = ReplicaWrite {
        payload: otlp.into(),
        compressed: false,
        ..raw
    };
    store(&engine, &raw).await.unwrap();
    assert_contains_exactly(&engine.view(), spans(2, 18, 2));
    drop(engine);
    assert_contains_exactly(&open(dir.path(), &[]).view(), spans(2, 18, 2));
}
