//! Describes the effect of a settings change for the operator who has to confirm it.

use crate::lifecycle::{ClusterSpanTotals, describe_recovery_after_trash, trash_period_for_display};
use common_base::config::Period;
use common_cluster::{ClusterState, MemberState, TenantOverrides, TenantRetention, TrashState};
use common_model::date::Date;
use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;
use vtstorage_engine::store::{Engine, UNLIMITED_RETENTION};

/// Maximum number of tenants that a message lists by name.
const MAX_LISTED_TENANTS: usize = 10;

/// The current retention state of a store, as far as the descriptions depend on it.
pub(super) struct RetentionOverview<'a> {
    /// The first day that queries can see.
    pub(super) first_day: Date,
    pub(super) trash: TrashState,
    /// 0 if partitions are deleted immediately.
    pub(super) trash_period: Period,
    pub(super) is_cluster: bool,
    /// True if partitions move to object storage. `count_spans` counts cold partitions in full.
    pub(super) has_bucket: bool,
    /// The tenants with their own retention or quota.
    pub(super) tenants: Arc<TenantOverrides>,
    /// Counts this store's spans in a range of days, for tenants with the default retention.
    pub(super) count_spans: Box<dyn Fn(Range<Date>) -> u64 + Send + Sync + 'a>,
    /// Replaces `count_spans`. Collecting it takes requests to all nodes, so logs and the status do without it.
    pub(super) totals: Option<&'a ClusterSpanTotals>,
}

impl<'a> RetentionOverview<'a> {
    pub(super) fn new(engine: &'a Engine, state: &ClusterState, totals: Option<&'a ClusterSpanTotals>) -> Self {
        Self {
            first_day: state.oldest_day,
            trash: state.trash.clone(),
            trash_period: trash_period_for_display(Some(state), engine),
            is_cluster: !state.is_standalone(),
            has_bucket: !state.tiering.days.is_empty() || engine.uses_tiering(),
            tenants: state.tenants.clone(),
            count_spans: Box::new(|days| engine.count_spans(&days)),
            totals,
        }
    }

    /// Describes changing the first visible day. Returns `None` if it stays the same.
    pub(super) fn describe_first_day_change(&self, day: Date) -> Option<String> {
        match day.cmp(&self.first_day) {
            Ordering::Greater => Some(self.describe_deletion(day, "you can restore them by reverting the setting")),
            Ordering::Less => Some(self.describe_restore(day)),
            Ordering::Equal => None,
        }
    }

    /// Describes a disk limit that leaves space only for partitions from `day` on.
    pub(super) fn describe_disk_limit(&self, day: Date) -> String {
        if self.has_bucket {
            return "This limit deletes no partitions while tiered storage is in use. Lower --bucket.after to free disk \
                 space.".into();
        }
        let affected_tenants = self.format_matching_tenants(|retention| {
            retention.policy.retention_days.is_some() && retention.first_day < day
        });
        let tenant_effect = affected_tenants.map(|affected_tenants| {
            format!("Spans that started before {day} will be deleted regardless of their tenant's retention: {affected_tenants}.")
        });
        if day > self.first_day {
            let undo = "you can restore them with a higher limit and `vtctl settings kept_from=DAY`";
            return join_sentences([Some(self.describe_deletion(day, undo)), tenant_effect]);
        }
        let has_evicted_days = self
            .tenants
            .trash_states()
            .chain([&self.trash])
            .any(TrashState::has_days_for_disk_space);
        let has_older_trash = self
            .tenants
            .trash_states()
            .chain([&self.trash])
            .any(|trash| trash.has_days_before(day));
        tenant_effect.unwrap_or_else(|| {
            if has_older_trash && !has_evicted_days {
                self.describe_empty_trash(day)
            } else {
                "No additional spans will be deleted now.".into()
            }
        })
    }

    /// Names the tenants that a change of the default retention does not affect.
    pub(super) fn describe_exempt_tenants(&self) -> Option<String> {
        let exempt = self.format_matching_tenants(|retention| retention.policy.retention_days.is_some())?;
        Some(format!("Tenants with their own retention are not affected: {exempt}."))
    }

    /// Names the tenants that get back partitions from `day` on, which a disk limit had moved to their trash.
    pub(super) fn describe_tenant_restore(&self, day: Date) -> Option<String> {
        let restored_tenants = self.format_matching_tenants(|retention| {
            retention.trash.has_days_for_disk_space() && day < retention.first_day
        })?;
        Some(format!(
            "Partitions in the trash of these tenants will be restored if they are within the retention: {restored_tenants}."
        ))
    }

    /// Formats the tenants with overrides that match `predicate`. Returns `None` if there are none.
    fn format_matching_tenants(&self, predicate: impl Fn(&TenantRetention) -> bool) -> Option<String> {
        let tenants = self.tenants.iter().filter(|(_, retention)| predicate(retention));
        format_tenant_list(tenants.map(|(tenant, _)| tenant.to_string()).collect())
    }

    /// Describes emptying the default trash and all tenants' trash up to this day.
    pub(super) fn describe_empty_trash(&self, before: Date) -> String {
        let tenant_effect = self
            .format_matching_tenants(|retention| retention.trash.has_days_before(before))
            .map(|tenants| {
                format!("The trash of these tenants will be deleted immediately (`vtctl tenants` shows it): {tenants}.")
            });
        if self.trash.has_days_before(before) {
            join_sentences([
                Some(self.describe_empty_default_trash(before.min(self.first_day))),
                tenant_effect,
            ])
        } else {
            tenant_effect.unwrap_or_else(|| "Nothing changes: the trash is empty.".into())
        }
    }

    fn describe_empty_default_trash(&self, before: Date) -> String {
        let deleted = self.deletion_clause(self.deleted_before()..before, " immediately");
        let recovery = describe_recovery_after_trash(self.has_bucket);
        format!("Spans in the trash that started before {before} {deleted} {recovery}")
    }

    fn describe_deletion(&self, first_day: Date, undo: &str) -> String {
        let days = self.first_day..first_day;
        let period = self.trash_period;
        let spans = format!("Spans that started before {first_day}");
        let recovery = describe_recovery_after_trash(self.has_bucket);
        if period.is_zero() {
            format!("{spans} {} {recovery}", self.deletion_clause(days, " immediately"))
        } else {
            format!(
                "{spans} {} They disappear from queries immediately, and stay in the trash for {period} unless their \
                 disk space is needed: until then, {undo}. {recovery}",
                self.deletion_clause(days, "")
            )
        }
    }

    fn deletion_clause(&self, days: Range<Date>, when: &str) -> String {
        if let Some(totals) = self.totals {
            return format!(
                "will be deleted on all storage nodes{when}: {}.",
                describe_total(totals, &days)
            );
        }
        let spans = (self.count_spans)(days);
        let bucket = if self.has_bucket { " or in the bucket" } else { "" };
        match self.is_cluster {
            true => format!("will be deleted on all storage nodes{when}, {spans} of them on this one{bucket}."),
            false if self.has_bucket => format!("will be deleted{when}: {spans} of them are on the disk{bucket}."),
            false => format!("will be deleted{when}: {spans} of them are stored."),
        }
    }

    fn describe_restore(&self, first_day: Date) -> String {
        let days = first_day.max(self.deleted_before())..self.first_day;
        let restored = if self.trash.batches().is_empty() {
            String::new()
        } else if let Some(totals) = self.totals {
            format!(
                " Spans in the trash will be restored: {}.",
                describe_total(totals, &days)
            )
        } else if self.is_cluster {
            let spans = (self.count_spans)(days);
            format!(" Spans in the trash will be restored, {spans} of them on this node.")
        } else {
            format!(" Spans in the trash will be restored: {}.", (self.count_spans)(days))
        };
        format!(
            "Spans from {first_day} on will be kept. Late spans are still rejected if their exact age exceeds the \
             retention.{restored} Permanently deleted spans are not restored."
        )
    }

    fn deleted_before(&self) -> Date {
        self.trash.first_stored_day(self.first_day)
    }
}

fn describe_total(totals: &ClusterSpanTotals, days: &Range<Date>) -> String {
    let spans = totals.spans_in(days);
    match &totals.uncertainty {
        None => format!("{spans} in total"),
        Some(reason) => format!("about {spans} in total, which is an estimate because {reason}"),
    }
}

/// Joins the sentences that are present into one string.
pub(super) fn join_sentences<const N: usize>(sentences: [Option<String>; N]) -> String {
    sentences.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

fn format_tenant_list(mut tenants: Vec<String>) -> Option<String> {
    if tenants.len() > MAX_LISTED_TENANTS {
        let more = tenants.drain(MAX_LISTED_TENANTS..).count();
        tenants.push(format!("and {more} more"));
    }
    (!tenants.is_empty()).then(|| tenants.join(", "))
}

/// Names the tenants with their own retention whose visible date range will change.
fn describe_tenant_range_changes(current: &ClusterState, next: &ClusterState) -> Option<String> {
    let overridden = next
        .tenants
        .iter()
        .filter(|(_, retention)| retention.policy.retention_days.is_some());
    let changed = overridden.filter(|(tenant, retention)| {
        current
            .tenants
            .get(*tenant)
            .is_some_and(|previous| previous.first_day != retention.first_day)
    });
    let changed = changed.map(|(tenant, retention)| format!("{tenant} from {} on", retention.first_day));
    let changed = format_tenant_list(changed.collect())?;
    Some(format!(
        "The retained date range will change for tenants with their own retention: {changed}."
    ))
}

/// Describes the change from one cluster state to the next.
pub(super) fn describe_state_change(
    current: &ClusterState,
    next: &ClusterState,
    overview: &RetentionOverview<'_>,
) -> String {
    let mut effects = Vec::new();
    let retention = |state: &ClusterState| state.settings.retention_seconds;
    if retention(current) != retention(next) {
        effects.push(describe_retention_change(retention(current), retention(next)));
    }
    if current.settings.replication_factor != next.settings.replication_factor {
        effects.push(describe_replication_change(current.settings.replication_factor, next));
    }
    if current.today != next.today {
        let today = next.today.unwrap_or_default();
        effects.push(format!("The reference date for retention will be {today}."));
    }
    let oldest = next.oldest_day;
    effects.extend(overview.describe_first_day_change(next.oldest_day));
    effects.extend(describe_tenant_range_changes(current, next));
    effects.extend(
        overview
            .describe_exempt_tenants()
            .filter(|_| retention(current) != retention(next)),
    );
    if effects.is_empty() {
        effects.push(format!(
            "Nothing changes: spans are kept for {}, and {oldest} is the first day that is kept.",
            Period::from_secs(retention(current))
        ));
    }
    effects.join(" ")
}

/// Describes the effect of changing the retention of a standalone node to `seconds`.
pub(super) fn describe_standalone_retention(engine: &Engine, state: &ClusterState, seconds: u64) -> String {
    let current = state.settings.retention_seconds;
    let period = if current == seconds {
        "The retention does not change.".to_owned()
    } else {
        describe_retention_change(current, seconds)
    };
    let overview = RetentionOverview::new(engine, state, None);
    let days = overview.describe_first_day_change(engine.first_day_by_age(seconds).max(state.oldest_day_by_space));
    join_sentences([Some(period), days, overview.describe_exempt_tenants()])
}

/// Describes a change of the retention. Both values are in seconds.
pub(super) fn describe_retention_change(current: u64, next: u64) -> String {
    let next = Period::from_secs(next);
    match current {
        UNLIMITED_RETENTION => format!("Spans will be kept for {next} instead of indefinitely."),
        current => format!(
            "Spans will be kept for {next} instead of {}.",
            Period::from_secs(current)
        ),
    }
}

/// Describes a change of the replication factor from `before`.
fn describe_replication_change(before: u8, next: &ClusterState) -> String {
    let copies = next.settings.replication_factor;
    let members = next.members.values();
    let nodes = members.filter(|member| member.state == MemberState::Active).count();
    let consequence = if copies > before {
        "More replicas need more disk space and take time to create."
    } else {
        "With fewer replicas, fewer failures are enough to lose spans."
    };
    let too_few_nodes_note = if nodes < usize::from(copies) {
        format!(" Until there are {copies} storage nodes ({nodes} now), each node has one replica.")
    } else {
        String::new()
    };
    format!("The replication factor will be {copies} instead of {before}. {consequence}{too_few_nodes_note}")
}
