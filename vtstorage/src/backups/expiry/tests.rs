//! Tests of expiry and `latest` on records. Each backup is named after the day on which it was made.

use super::*;
use crate::backups::contents::{BackupContents, ErasedSpans, EvictingQuota};
use crate::backups::format::{BackedUpNode, BackupRecord, ObjectName};
use crate::backups::latest::check_ambiguity;
use BackupState::{Complete, Damaged, Incomplete};
use common_cluster::{DataLoss, ErasureId, LossCause};
use common_model::date::Date;
use common_model::ids::TenantId;

const DAY_MS: u64 = 86_400_000;
const RETENTION_DAYS: u32 = 30;
const TENANT: TenantId = TenantId(5);
/// The day whose spans the tests remove after the backup of day 100.
const CHANGED_DAY: Date = Date(90);

type ContentsChange = fn(&mut BackupContents);

/// Returns a record without counts, as release 0.4.0 writes it.
fn record(deployment: &str, day: u64, state: BackupState) -> BackupRecord {
    let manifest = ObjectName::new("n", "1", "0");
    let node = BackedUpNode {
        addr: String::new(),
        manifest: manifest.clone(),
        bytes: 1_000,
        uploaded_bytes: 0,
    };
    BackupRecord {
        deployment: deployment.to_owned(),
        created_unix_ms: day * DAY_MS,
        nodes: (state != Incomplete).then_some(node).into_iter().collect(),
        damaged_objects: (state == Damaged).then_some(manifest).into_iter().collect(),
        ..BackupRecord::default()
    }
}

/// Returns a backup in which two tenants have 100 spans on each retained day, before `change`.
fn counted(today: u32, change: impl Fn(&mut BackupContents)) -> BackupRecord {
    let days = Date(today - RETENTION_DAYS).through(Date(today));
    let mut contents = BackupContents {
        days: days
            .map(|day| (day, [(TenantId(0), 100), (TENANT, 100)].into()))
            .collect(),
        retention_seconds: u64::from(RETENTION_DAYS) * 86_400,
        ..BackupContents::default()
    };
    change(&mut contents);
    BackupRecord {
        contents: Some(contents),
        ..record("own", today.into(), Complete)
    }
}

fn healthy(today: u32) -> BackupRecord {
    counted(today, |_| {})
}

fn lose_day(contents: &mut BackupContents) {
    contents.days.remove(&CHANGED_DAY);
}

fn set_spans(contents: &mut BackupContents, tenant: TenantId, spans: u64) {
    contents.days.entry(CHANGED_DAY).or_default().insert(tenant, spans);
}

fn erase_ten(contents: &mut BackupContents) {
    set_spans(contents, TENANT, 90);
    let erased = ErasedSpans {
        days: [CHANGED_DAY].into(),
        spans: 10,
        has_ended: true,
    };
    contents.erasures.insert(ErasureId(1), erased);
}

fn move_to_bucket(contents: &mut BackupContents) {
    let tenants = contents.days.remove(&CHANGED_DAY).unwrap();
    contents.cold_days.insert(CHANGED_DAY, tenants.values().sum());
}

fn catalog(records: &[BackupRecord]) -> BackupCatalog {
    let stored = |record: &BackupRecord| StoredBackup {
        name: (record.created_unix_ms / DAY_MS).to_string(),
        record: record.clone(),
        object: String::new(),
    };
    BackupCatalog {
        backups: records.iter().map(stored).collect(),
        unreadable: Vec::new(),
    }
}

fn lineage(deployments: &str) -> BTreeSet<String> {
    deployments.split(' ').map(str::to_owned).collect()
}

/// Returns the days of the expired backups. The policy is a number of backups and a number of days.
fn expired(records: &[BackupRecord], policy: Option<(usize, u64)>) -> String {
    let policy = policy.map(|(keep_last, days)| ExpiryPolicy {
        keep_last,
        keep_within_ms: days * DAY_MS,
    });
    plan_expiry(&catalog(records), &lineage("predecessor own"), policy)
        .deleted
        .join(" ")
}

fn expired_by_newest(records: &[BackupRecord]) -> String {
    expired(records, Some((1, 0)))
}

#[test]
fn either_rule_keeps_a_backup_and_the_newest_always_stays() {
    let records = [1, 2, 3, 4, 5].map(|day| record("own", day, Complete));
    assert_eq!(expired(&records, None), "");
    assert_eq!(expired(&records, Some((2, 0))), "1 2 3");
    assert_eq!(expired(&records, Some((0, 2))), "1 2");
    assert_eq!(expired(&records, Some((4, 1))), "1");
    assert_eq!(expired(&records, Some((0, 0))), "1 2 3 4");
}

#[test]
fn failed_and_damaged_backups_do_not_displace_complete_ones() {
    let states = [Damaged, Complete, Incomplete, Damaged, Complete, Damaged, Incomplete];
    let records: Vec<_> = (1..)
        .zip(states)
        .map(|(day, state)| record("own", day, state))
        .collect();
    assert_eq!(expired(&records, Some((2, 0))), "1 3");
    assert_eq!(expired(&records, None), "3");
    assert_eq!(expired(&records[5..], Some((0, 0))), "");
}

#[test]
fn backup_from_the_future_neither_expires_nor_displaces_others() {
    let records = [1, 2, 3, 1_000_000].map(|day| record("own", day, Complete));
    assert_eq!(expired(&records, Some((0, 1))), "1");
    assert_eq!(expired(&records, Some((1, 0))), "1 2");
}

#[test]
fn only_long_abandoned_backups_of_other_lineages_expire() {
    let records = [
        record("other", 1, Complete),
        record("other", 2, Incomplete),
        record("predecessor", 3, Complete),
        record("other", 9, Incomplete),
        record("own", 10, Complete),
        record("other", 11, Complete),
    ];
    assert_eq!(expired_by_newest(&records), "2 3");
}

#[test]
fn a_shorter_retention_holds_back_only_the_last_backup_before_it() {
    let changes: [ContentsChange; 2] = [
        |contents| {
            contents.retention_seconds = 86_400;
            lose_day(contents);
        },
        |contents| {
            contents.tenant_retention_days.insert(TENANT, 1);
            contents.days.entry(CHANGED_DAY).or_default().remove(&TENANT);
        },
    ];
    for change in changes {
        let until = |last| [healthy(99), healthy(100), counted(101, change), counted(last, change)];
        assert_eq!(expired_by_newest(&until(102)), "99 101");
        assert_eq!(expired_by_newest(&until(140)), "99 100 101");
        let lengthened = [
            healthy(100),
            counted(101, change),
            counted(102, change),
            counted(103, |contents| {
                change(contents);
                contents.retention_seconds = u64::from(RETENTION_DAYS) * 86_400;
                contents.tenant_retention_days.clear();
            }),
        ];
        assert_eq!(expired_by_newest(&lengthened), "101");
        let predecessor = |day| BackupRecord {
            deployment: "predecessor".into(),
            ..healthy(day)
        };
        assert_eq!(
            expired_by_newest(&[predecessor(99), predecessor(100), counted(101, change)]),
            ""
        );
    }
}

#[test]
fn no_number_of_worse_backups_expires_a_better_one() {
    let losses: [ContentsChange; 5] = [
        lose_day,
        |contents| contents.days.clear(),
        |contents| {
            set_spans(contents, TENANT, 99);
            set_spans(contents, TenantId(0), 5_000);
        },
        |contents| {
            set_spans(contents, TENANT, 50);
            move_to_bucket(contents);
        },
        |contents| {
            erase_ten(contents);
            set_spans(contents, TENANT, 89);
        },
    ];
    for (index, loss) in losses.into_iter().enumerate() {
        let mut records = vec![healthy(99), healthy(100)];
        for today in 101..110 {
            records.push(counted(today, loss));
            assert_eq!(expired_by_newest(&records), "", "loss {index} on day {today}");
            assert_eq!(expired(&records, Some((0, 1))), "", "loss {index} on day {today}");
        }
    }
}

#[test]
fn the_normal_lifecycle_does_not_stop_expiry() {
    let changes: [ContentsChange; 4] = [
        |_| {},
        erase_ten,
        move_to_bucket,
        |contents| {
            set_spans(contents, TENANT, 10);
            contents.removed_by_downsampling.insert(CHANGED_DAY, 90);
        },
    ];
    for (index, change) in changes.into_iter().enumerate() {
        let records = [healthy(100), counted(101, change), counted(102, change)];
        assert_eq!(expired_by_newest(&records), "100 101", "change {index}");
    }
}

#[test]
fn an_erasure_explains_missing_spans_only_once() {
    let second_loss = counted(101, |contents| {
        erase_ten(contents);
        set_spans(contents, TENANT, 80);
    });
    assert_eq!(expired_by_newest(&[counted(100, erase_ten), second_loss]), "");
}

#[test]
fn a_disk_limit_holds_back_the_last_backup_of_a_day_and_explains_only_gradual_eviction() {
    let limited = |today: u32, first_day: u32| {
        counted(today, move |contents| {
            contents.has_disk_limit = true;
            contents.days.retain(|day, _| *day >= Date(first_day));
        })
    };
    let until = |today| [limited(99, 90), limited(100, 90), limited(today, 92)];
    assert_eq!(expired_by_newest(&until(101)), "99");
    assert_eq!(expired_by_newest(&until(121)), "99");
    assert_eq!(expired_by_newest(&until(122)), "99 100");
    assert_eq!(
        expired_by_newest(&[limited(99, 90), limited(100, 90), limited(101, 100)]),
        ""
    );
    assert_eq!(expired_by_newest(&[healthy(99), healthy(100), limited(101, 75)]), "");

    let mut with_late_spans = limited(101, 90);
    with_late_spans.contents.as_mut().unwrap().evicted_before = Date(92);
    assert_eq!(
        expired_by_newest(&[limited(99, 90), limited(100, 90), with_late_spans]),
        "99"
    );
}

#[test]
fn a_quota_explains_the_days_that_it_evicts_unless_it_is_new_or_lower() {
    let limited = |today: u32, max_bytes: u64, first_day: u32| {
        counted(today, move |contents| {
            let first_day = Date(first_day);
            contents.quotas.insert(TENANT, EvictingQuota { max_bytes, first_day });
            for (_, tenants) in contents.days.range_mut(..first_day) {
                tenants.remove(&TENANT);
            }
        })
    };
    // A degraded backup expires nothing. Otherwise, only the last backup with the evicted days is held back.
    let after = |last| expired_by_newest(&[limited(99, 50, 70), limited(100, 50, 70), last]);
    assert_eq!(after(limited(101, 50, 101)), "99");
    assert_eq!(after(limited(101, 40, 75)), "");
    assert_eq!(
        expired_by_newest(&[healthy(99), healthy(100), limited(101, 50, 75)]),
        ""
    );
    let mut with_loss = limited(101, 50, 90);
    set_spans(with_loss.contents.as_mut().unwrap(), TENANT, 0);
    assert_eq!(after(with_loss), "");
}

#[test]
fn a_damaged_deployment_does_not_expire_a_backup_that_is_older_than_the_retention() {
    let damaged = BackupRecord {
        lost_slots: 3,
        ..healthy(140)
    };
    assert_eq!(expired_by_newest(&[healthy(100), damaged]), "");
}

#[test]
fn a_shortened_retention_does_not_expire_a_backup_without_counts() {
    let mut shrunk = counted(105, |contents| contents.retention_seconds = 86_400);
    shrunk.nodes[0].bytes = 100;
    assert_eq!(expired_by_newest(&[record("own", 100, Complete), shrunk]), "");
}

#[test]
fn expiry_resumes_when_the_loss_is_repaired_accepted_or_past_the_retention() {
    let after_loss = |last| expired_by_newest(&[healthy(100), counted(101, lose_day), last]);
    assert_eq!(after_loss(healthy(102)), "100 101");
    assert_eq!(after_loss(counted(120, lose_day)), "");
    assert_eq!(after_loss(counted(121, lose_day)), "100 101");
    let accepted = BackupRecord {
        accepts_loss: true,
        ..counted(101, lose_day)
    };
    assert_eq!(
        expired_by_newest(&[healthy(100), accepted.clone(), counted(102, lose_day)]),
        "100 101"
    );
    let emptied = counted(102, |contents| contents.days.clear());
    assert_eq!(expired_by_newest(&[healthy(100), accepted, emptied]), "");
}

#[test]
fn discarded_slots_hold_back_expiry_even_if_new_spans_make_up_the_counts() {
    let damaged = BackupRecord {
        lost_slots: 3,
        ..healthy(101)
    };
    for good in [healthy(100), record("own", 100, Complete)] {
        assert_eq!(expired_by_newest(&[good.clone(), damaged.clone(), healthy(102)]), "");
        assert_eq!(expired_by_newest(&[good, damaged.clone(), healthy(131)]), "100 101");
    }
}

#[test]
fn a_recorded_loss_holds_back_expiry_until_it_is_accepted_or_past_the_retention() {
    let after_losses = |today, count| {
        let cause = LossCause::DiscardedSlots;
        let mut record = healthy(today);
        record.losses.events.extend((0..count).map(|id| DataLoss { cause, id }));
        record
    };
    assert_eq!(expired_by_newest(&[healthy(100), after_losses(101, 1)]), "");
    assert_eq!(expired_by_newest(&[healthy(100), after_losses(130, 1)]), "");
    assert_eq!(expired_by_newest(&[healthy(100), after_losses(131, 1)]), "100");
    let accepted = BackupRecord {
        accepts_loss: true,
        ..after_losses(101, 1)
    };
    let after_acceptance = |last| expired_by_newest(&[healthy(100), accepted.clone(), last]);
    assert_eq!(after_acceptance(after_losses(102, 1)), "100 101");
    assert_eq!(after_acceptance(after_losses(102, 2)), "");
}

#[test]
fn more_damage_on_a_damaged_day_holds_back_expiry() {
    let damaged = |today, damaged_parts| BackupRecord {
        damaged_days: [CHANGED_DAY].into(),
        damaged_parts,
        ..healthy(today)
    };
    assert_eq!(expired_by_newest(&[damaged(100, 1), damaged(101, 1)]), "100");
    assert_eq!(expired_by_newest(&[damaged(100, 1), damaged(101, 2)]), "");
}

#[test]
fn a_restored_deployment_replaces_no_backup_that_is_later_than_its_origin() {
    let backup = |deployment: &str, today, predecessors_backups| {
        let mut record = healthy(today);
        record.deployment = deployment.to_owned();
        record.losses.backups_begun = [("predecessor".to_owned(), predecessors_backups)].into();
        record
    };
    let restored_from = |number| {
        let originals = [backup("predecessor", 99, 1), backup("predecessor", 100, 2)];
        expired_by_newest(&[&originals[..], &[backup("own", 101, number)]].concat())
    };
    assert_eq!(restored_from(2), "99 100");
    assert_eq!(restored_from(1), "");
    assert_eq!(restored_from(0), "");
}

#[test]
fn backups_without_counts_expire_but_displace_none_with_counts() {
    let released = record("own", 100, Complete);
    assert_eq!(expired_by_newest(&[released.clone(), healthy(101)]), "100");
    assert_eq!(expired_by_newest(&[healthy(99), released.clone()]), "");
    let mut shrunk = healthy(101);
    shrunk.nodes[0].bytes = 400;
    assert_eq!(expired_by_newest(&[released, shrunk]), "");
}

#[test]
fn latest_is_ambiguous_between_deployments_unless_one_took_over() {
    let catalog = catalog(&[
        record("lost", 99, Complete),
        record("lost", 100, Complete),
        healthy(101),
    ]);
    check_ambiguity(&catalog, &[lineage("lost own")]).unwrap();
    let error = check_ambiguity(&catalog, &[lineage("lost"), lineage("own")]).unwrap_err();
    assert_eq!(
        error.to_string(),
        "`latest` is ambiguous, because the location has backups of 2 deployments. Use one of these names instead: \
         100 (1970-04-11T00:00:00Z, 1000 bytes, deployment lost); 101 (1970-04-12T00:00:00Z, 6200 spans, deployment own)"
    );
}
