//! What a change of settings does, in words for whoever has to decide.

use super::lifecycle::cited_trash_period;
use crate::engine::store::{Engine, KEEPS_ALL};
use common::cluster::{Bin, ClusterState, Level, ListedTenants, MemberState, TenantDays};
use common::config::Period;
use common::date::Date;
use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

/// Of more tenants only so many are named.
const NAMED_TENANTS: usize = 10;

/// What a store has now, as far as the words depend on it.
pub(super) struct Stock<'a> {
    /// The first day that is shown
    pub(super) first_day: u32,
    pub(super) bin: Bin,
    /// 0 where days are deleted at once
    pub(super) bin_period: Period,
    pub(super) is_cluster: bool,
    /// Days move to a bucket, where `spans_of` counts them whole
    pub(super) has_bucket: bool,
    /// Those with days of their own
    pub(super) tenants: Arc<ListedTenants>,
    /// Counts what this store has of some days, of tenants with the general retention
    pub(super) spans_of: Box<dyn Fn(Range<u32>) -> u64 + Send + Sync + 'a>,
}

impl<'a> Stock<'a> {
    pub(super) fn of_single(engine: &'a Engine) -> Self {
        Self {
            first_day: engine.first_day_kept(),
            bin: engine.bin(),
            bin_period: engine.bin_period(),
            is_cluster: false,
            has_bucket: engine.uses_bucket(),
            tenants: engine.listed_tenants(),
            spans_of: Box::new(|days| engine.spans_of(&days)),
        }
    }

    pub(super) fn of_node(engine: &'a Engine, state: &ClusterState) -> Self {
        Self {
            first_day: state.oldest_day,
            bin: state.bin.clone(),
            bin_period: match state.level >= Level::BIN {
                true => cited_trash_period(Some(state), engine),
                false => Period::from_secs(0),
            },
            is_cluster: true,
            has_bucket: !state.bucket.days.is_empty() || engine.uses_bucket(),
            tenants: state.tenants.clone(),
            spans_of: Box::new(|days| engine.spans_of(&days)),
        }
    }

    /// Of another first day that is shown; `None` where it is the same.
    pub(super) fn of_first_day(&self, day: u32) -> Option<String> {
        match day.cmp(&self.first_day) {
            Ordering::Greater => Some(self.of_deletion(day, "you can restore them by reverting the setting")),
            Ordering::Less => Some(self.of_return(day)),
            Ordering::Equal => None,
        }
    }

    /// Of a limit of the disk that leaves room from this day on.
    pub(super) fn of_limit(&self, day: u32) -> String {
        if self.has_bucket {
            return "This limit deletes no partitions while tiered storage is in use. Lower --bucket.after to free disk \
                 space.".into();
        }
        let losing = self.named(|own| own.policy.retention_days.is_some() && own.first_day < day);
        let listed = losing.map(|losing| {
            let day = Date(day);
            format!("Spans that started before {day} will be deleted regardless of their tenant's retention: {losing}.")
        });
        if day > self.first_day {
            let undo = "you can restore them with a higher limit and `vtctl settings kept_from=DAY`";
            return sentences([Some(self.of_deletion(day, undo)), listed]);
        }
        let is_spared = self.tenants.bins().chain([&self.bin]).any(Bin::has_days_for_room);
        let has_binned = self
            .tenants
            .bins()
            .chain([&self.bin])
            .any(|bin| bin.has_days_before(day));
        listed.unwrap_or_else(|| match has_binned && !is_spared {
            true => self.of_emptying(day),
            false => "No additional spans will be deleted now.".into(),
        })
    }

    /// Of tenants that another general retention does not concern.
    pub(super) fn of_exempt(&self) -> Option<String> {
        let exempt = self.named(|own| own.policy.retention_days.is_some())?;
        Some(format!("Tenants with their own retention are not affected: {exempt}."))
    }

    /// Of tenants that get days back, from this one on, which a limit of the disk has put into their bins.
    pub(super) fn of_listed_return(&self, day: u32) -> Option<String> {
        let back = self.named(|own| own.bin.has_days_for_room() && day < own.first_day)?;
        Some(format!(
            "Partitions in the trash of these tenants will be restored if they are within the retention: {back}."
        ))
    }

    /// The listed tenants of which something holds; `None` where there are none.
    fn named(&self, holds: impl Fn(&TenantDays) -> bool) -> Option<String> {
        let tenants = self.tenants.iter().filter(|(_, own)| holds(own));
        listing(tenants.map(|(tenant, _)| tenant.to_string()).collect())
    }

    /// Of emptying all bins up to this day.
    pub(super) fn of_emptying(&self, before: u32) -> String {
        let listed = self.named(|own| own.bin.has_days_before(before)).map(|tenants| {
            format!("The trash of these tenants will be deleted immediately (`vtctl tenants` shows it): {tenants}.")
        });
        match self.bin.has_days_before(before) {
            true => sentences([Some(self.of_general_emptying(before.min(self.first_day))), listed]),
            false => listed.unwrap_or_else(|| "Nothing changes: the trash is empty.".into()),
        }
    }

    fn of_general_emptying(&self, before: u32) -> String {
        let deleted = self.will_be_deleted(self.gone_before()..before, " immediately");
        format!(
            "Spans in the trash that started before {} {deleted} After that, only a backup can restore them.",
            Date(before)
        )
    }

    fn of_deletion(&self, first_day: u32, undo: &str) -> String {
        let (days, period) = (self.first_day..first_day, self.bin_period);
        let spans = format!("Spans that started before {}", Date(first_day));
        match period.is_zero() {
            true => format!(
                "{spans} {} After that, only a backup can restore them.",
                self.will_be_deleted(days, " immediately")
            ),
            false => format!(
                "{spans} {} They disappear from queries immediately, and stay in the trash for {period} unless their \
                 disk space is needed: until then, {undo}. After that, only a backup can restore them.",
                self.will_be_deleted(days, "")
            ),
        }
    }

    fn will_be_deleted(&self, days: Range<u32>, when: &str) -> String {
        let spans = (self.spans_of)(days);
        let bucket = if self.has_bucket { " or in the bucket" } else { "" };
        match self.is_cluster {
            true => format!("will be deleted on all storage nodes{when}, {spans} of them on this one{bucket}."),
            false if self.has_bucket => format!("will be deleted{when}: {spans} of them are on the disk{bucket}."),
            false => format!("will be deleted{when}: {spans} of them are stored."),
        }
    }

    fn of_return(&self, first_day: u32) -> String {
        let taken = format!("Spans from {} on will be accepted again.", Date(first_day));
        let spans = (self.spans_of)(first_day.max(self.gone_before())..self.first_day);
        let back = match (self.bin.lots(), self.is_cluster) {
            ([], _) => String::new(),
            (_, true) => format!(" Spans in the trash will be restored, {spans} of them on this node."),
            (_, false) => format!(" Spans in the trash will be restored: {spans}."),
        };
        format!("{taken}{back} Permanently deleted spans are not restored.")
    }

    fn gone_before(&self) -> u32 {
        self.bin.gone_before(self.first_day)
    }
}

/// Those that there are, as one text.
pub(super) fn sentences<const N: usize>(sentences: [Option<String>; N]) -> String {
    sentences.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

fn listing(mut tenants: Vec<String>) -> Option<String> {
    if tenants.len() > NAMED_TENANTS {
        let more = tenants.drain(NAMED_TENANTS..).count();
        tenants.push(format!("and {more} more"));
    }
    (!tenants.is_empty()).then(|| tenants.join(", "))
}

/// Of tenants with a retention of their own that will see other days.
fn of_listed(now: &ClusterState, next: &ClusterState) -> Option<String> {
    let own = next
        .tenants
        .iter()
        .filter(|(_, own)| own.policy.retention_days.is_some());
    let changed = own.filter(|(tenant, own)| {
        now.tenants
            .get(*tenant)
            .is_some_and(|was| was.first_day != own.first_day)
    });
    let changed = changed.map(|(tenant, own)| format!("{tenant} from {} on", Date(own.first_day)));
    let changed = listing(changed.collect())?;
    Some(format!(
        "The retained date range will change for tenants with their own retention: {changed}."
    ))
}

/// Of another state of the cluster.
pub(super) fn of_change(now: &ClusterState, next: &ClusterState, stock: &Stock<'_>) -> String {
    let mut effects = Vec::new();
    let retention = |state: &ClusterState| state.settings.retention_seconds;
    if retention(now) != retention(next) {
        effects.push(of_retention(retention(now), retention(next)));
    }
    if now.settings.replication_factor != next.settings.replication_factor {
        effects.push(of_copies(now.settings.replication_factor, next));
    }
    if now.today != next.today {
        let today = Date(next.today.unwrap_or_default());
        effects.push(format!("The reference date for retention will be {today}."));
    }
    let oldest = Date(next.oldest_day);
    effects.extend(stock.of_first_day(next.oldest_day));
    effects.extend(of_listed(now, next));
    effects.extend(stock.of_exempt().filter(|_| retention(now) != retention(next)));
    if effects.is_empty() {
        effects.push(format!(
            "Nothing changes: spans are kept for {}, and {oldest} is the first day that is kept.",
            Period::from_secs(retention(now))
        ));
    }
    effects.join(" ")
}

/// Of another retention, in seconds.
pub(super) fn of_retention(now: u64, next: u64) -> String {
    let next = Period::from_secs(next);
    match now {
        KEEPS_ALL => format!("Spans will be kept for {next} instead of indefinitely."),
        now => format!("Spans will be kept for {next} instead of {}.", Period::from_secs(now)),
    }
}

/// What another number of copies than `before` does.
fn of_copies(before: u8, next: &ClusterState) -> String {
    let copies = next.settings.replication_factor;
    let members = next.members.values();
    let nodes = members.filter(|member| member.state == MemberState::Active).count();
    let means = match copies > before {
        true => "More replicas need more disk space and take time to create.",
        false => "With fewer replicas, fewer failures are enough to lose spans.",
    };
    let lacking = match nodes < usize::from(copies) {
        true => format!(" Until there are {copies} storage nodes ({nodes} now), each node has one replica."),
        false => String::new(),
    };
    format!("The replication factor will be {copies} instead of {before}. {means}{lacking}")
}
