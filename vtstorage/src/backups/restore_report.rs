//! Compares a restored store with its backup, and reports the outcome in the log, the status and a metric.

use super::restore_flags::RestoreFlags;
use crate::snapshots::RestoreRecord;
use common_model::date::Date;
use common_model::time::TimeRange;
use metrics::{describe_gauge, gauge};
use std::collections::BTreeMap;
use std::path::Path;
use vtstorage_engine::store::{Engine, VariantSelector};

/// Maximum number of items that a message lists.
const MAX_LISTED_ITEMS: usize = 10;

const UNRECORDED_RESTORE: &str = "--storage.restoreFrom is ignored: this node already has a store, from a release that \
    did not record restores. To restore, use a new --storageDataPath. Otherwise, remove the --storage.restore* flags";

/// The outcome of a node's restore, and of its restore flags.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RestoreReport {
    /// The source of the node's data, and everything that the restore lacked. `None` if the node was not restored.
    pub summary: Option<String>,
    /// The problems that need attention. An operator acknowledges them by removing the flags.
    pub warnings: Vec<String>,
}

impl RestoreReport {
    /// Blocks. Cannot fail, because a node with data must start whatever its flags and its record say.
    pub(super) fn new(path: &Path, engine: &Engine, flags: &RestoreFlags, has_bucket: bool) -> Self {
        let record = load_compared_record(path, engine);
        let mut report = Self::default();
        if let Err(error) = flags.record_absence(path) {
            tracing::warn!(%error, "cannot record the start in the data directory");
        }
        if flags.may_predate_records(path, record.as_ref()) {
            tracing::warn!("{UNRECORDED_RESTORE}");
            report.summary = Some(UNRECORDED_RESTORE.to_owned());
            return report;
        }
        report.warnings.extend(flags.mismatch(record.as_ref()));
        if let Some(record) = &record {
            let problems = describe_problems(record, has_bucket);
            let mut sentences = vec![describe_outcome(record)];
            if let Some(newer) = record.newer_backup.as_ref().filter(|newer| !newer.is_from_successor) {
                sentences.push(format!("backup {} is newer", newer.name));
            }
            if flags.from.is_some() {
                report.warnings.extend(problems);
            } else {
                sentences.extend(problems);
            }
            let summary = sentences.join("; ");
            tracing::info!("{summary}");
            report.summary = Some(summary);
        }
        report
    }

    pub(super) fn publish(&self) {
        for warning in &self.warnings {
            tracing::error!("{warning}");
        }
        describe_gauge!(
            "vt_restore_warnings",
            "Number of warnings about this node's restore: its flags had no effect, or data is missing"
        );
        gauge!("vt_restore_warnings").set(self.warnings.len() as f64);
    }
}

/// Reads the record, and completes it at the first start. Later counts would include new spans, erasures and expiry.
fn load_compared_record(path: &Path, engine: &Engine) -> Option<RestoreRecord> {
    let read = RestoreRecord::read(path).inspect_err(|error| tracing::warn!(%error, "cannot read the restore record"));
    let mut record = read.ok()??;
    if let (Some(expected), None) = (&record.expected_spans, &record.missing_spans) {
        record.missing_spans = Some(count_missing_spans(expected, engine));
        if let Err(error) = record.write(path) {
            tracing::warn!(%error, "cannot update the restore record");
        }
    }
    Some(record)
}

/// A store may have more spans than its backup has counted, such as those that arrived during the snapshot.
fn count_missing_spans(expected: &BTreeMap<Date, u64>, engine: &Engine) -> BTreeMap<Date, u64> {
    // A cluster node does not know yet which variant of a partition is visible.
    let variants = [VariantSelector::Replicated, VariantSelector::Downsampled]
        .map(|selector| engine.view_for(selector, TimeRange::ALL, None).0.spans_by_day());
    let mut missing = BTreeMap::new();
    for (day, spans) in expected {
        let counts = variants.iter().filter_map(|days| days.get(day).copied());
        let restored = counts.max().unwrap_or(0);
        if restored < *spans {
            missing.insert(*day, spans - restored);
        }
    }
    missing
}

fn describe_outcome(record: &RestoreRecord) -> String {
    if record.started_empty {
        return format!(
            "started empty, because the restored cluster was running, or backup {} has no node with this one's number",
            record.name
        );
    }
    if record.node.is_none() {
        return format!(
            "restored {record}, which has no span counts to compare, with {} later erasure requests. Repeat any erasures \
             that were made after it was copied, unless --backup.url has them",
            record.erasures.applied.len()
        );
    }
    let (Some(expected), Some(missing)) = (&record.expected_spans, &record.missing_spans) else {
        return format!("restored {record}, which has no span counts to compare");
    };
    let expected: u64 = expected.values().sum();
    let restored = expected.saturating_sub(missing.values().sum());
    format!("restored {restored} of {expected} spans from {record}")
}

fn describe_problems(record: &RestoreRecord, has_bucket: bool) -> Vec<String> {
    let name = &record.name;
    let mut problems = Vec::new();
    // A leftover flag cannot be told from a deliberate restore of an older backup, so this is not an error.
    if let Some(newer) = record.newer_backup.as_ref().filter(|newer| newer.is_from_successor) {
        problems.push(format!(
            "backup {name} is outdated: its deployment has been replaced before, and the replacement has made backup {}. \
             If --storage.restoreFrom is left over from that restore, restore the newer backup instead",
            newer.name
        ));
    }
    if !record.skipped_files.is_empty() {
        problems.push(format!(
            "the restore skipped damaged files of backup {name} ({}). Their spans are lost, unless other replicas have \
             them (see VtDataDamaged in docs/runbooks.md)",
            record.skipped_files.len()
        ));
    }
    if let Some(missing) = record.missing_spans.as_ref().filter(|missing| !missing.is_empty()) {
        let days = list_items(missing.iter().map(|(day, spans)| format!("{spans} of {day}")));
        problems.push(format!("spans of backup {name} were not restored: {days}"));
    }
    if let Some(loss) = &record.backup_loss {
        problems.push(format!(
            "backup {name} already lacked spans when it was made ({loss}). An older backup may have them"
        ));
    }
    if !record.cold_days.is_empty() && !has_bucket {
        let days = list_items(record.cold_days.iter().map(Date::to_string));
        problems.push(format!(
            "these days are not in backup {name}, but in tiered storage, and need the original's --bucket.* flags: {days}"
        ));
    }
    if !record.erasures.unapplied.is_empty() {
        let objects = list_items(record.erasures.unapplied.values().cloned());
        problems.push(format!(
            "the restore did not apply erasure requests that are damaged, or whose deployment has not taken over backup \
             {name}: {objects}. Unless they come from a test, apply them (see docs/data/erasure-gdpr.md)"
        ));
    }
    problems
}

fn list_items(items: impl ExactSizeIterator<Item = String>) -> String {
    let omitted = items.len().saturating_sub(MAX_LISTED_ITEMS);
    let mut listed: Vec<String> = items.take(MAX_LISTED_ITEMS).collect();
    if omitted > 0 {
        listed.push(format!("and {omitted} more"));
    }
    listed.join(", ")
}
