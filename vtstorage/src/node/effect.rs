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
            Ordering::Greater => Some(self.of_deletion(day, "the former setting brings them back")),
            Ordering::Less => Some(self.of_return(day)),
            Ordering::Equal => None,
        }
    }

    /// Of a limit of the disk that leaves room from this day on.
    pub(super) fn of_limit(&self, day: u32) -> String {
        if self.has_bucket {
            return "No day is deleted for it while days move to a bucket. A lower --bucket.after makes room.".into();
        }
        let losing = self.named(|own| own.policy.retention_days.is_some() && own.first_day < day);
        let listed = losing.map(|losing| {
            let day = Date(day);
            format!("Spans that started before {day} will be deleted whatever the retention of their tenant: {losing}.")
        });
        if day > self.first_day {
            let undo = "a higher limit and `vtctl settings kept_from=DAY` bring them back";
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
            false => "No further span will be deleted now.".into(),
        })
    }

    /// Of tenants that another general retention does not concern.
    pub(super) fn of_exempt(&self) -> Option<String> {
        let exempt = self.named(|own| own.policy.retention_days.is_some())?;
        Some(format!("Tenants with a retention of their own keep it: {exempt}."))
    }

    /// Of tenants that get days back, from this one on, which a limit of the disk has put into their bins.
    pub(super) fn of_listed_return(&self, day: u32) -> Option<String> {
        let back = self.named(|own| own.bin.has_days_for_room() && day < own.first_day)?;
        Some(format!(
            "Days in the bins of these tenants come back, as far as they are young enough: {back}."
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
            format!("What these tenants have in the bin will be deleted at once (`vtctl tenants` shows it): {tenants}.")
        });
        match self.bin.has_days_before(before) {
            true => sentences([Some(self.of_general_emptying(before.min(self.first_day))), listed]),
            false => listed.unwrap_or_else(|| "Nothing changes: the bin is empty.".into()),
        }
    }

    fn of_general_emptying(&self, before: u32) -> String {
        let deleted = self.will_be_deleted(self.gone_before()..before, " at once");
        format!(
            "Spans in the bin that started before {} {deleted} Only a backup has them then.",
            Date(before)
        )
    }

    fn of_deletion(&self, first_day: u32, undo: &str) -> String {
        let (days, period) = (self.first_day..first_day, self.bin_period);
        let spans = format!("Spans that started before {}", Date(first_day));
        match period.is_zero() {
            true => format!(
                "{spans} {} Only a backup has them then.",
                self.will_be_deleted(days, " at once")
            ),
            false => format!(
                "{spans} {} They are out of sight at once, and stay in the bin for {period} unless their space is needed: until then \
                 {undo}. Only a backup has them after that.",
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
        let taken = format!("Spans from {} on will be taken again.", Date(first_day));
        let spans = (self.spans_of)(first_day.max(self.gone_before())..self.first_day);
        let back = match (self.bin.lots(), self.is_cluster) {
            ([], _) => String::new(),
            (_, true) => format!(" Those in the bin come back, {spans} of them on this node."),
            (_, false) => format!(" Those in the bin come back: {spans}."),
        };
        format!("{taken}{back} What was deleted does not come back.")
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
        "Tenants with a retention of their own will keep other days: {changed}."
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
        effects.push(format!("Age will be counted from {today} on."));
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
        KEEPS_ALL => format!("Spans will be kept for {next}, not for ever."),
        now => format!("Spans will be kept for {next}, not for {}.", Period::from_secs(now)),
    }
}

/// What another number of copies than `before` does.
fn of_copies(before: u8, next: &ClusterState) -> String {
    let copies = next.settings.replication_factor;
    let members = next.members.values();
    let nodes = members.filter(|member| member.state == MemberState::Active).count();
    let means = match copies > before {
        true => "More copies need more disk space and take time to create.",
        false => "With fewer copies, fewer failures are enough to lose spans.",
    };
    let lacking = match nodes < usize::from(copies) {
        true => format!(" Until there are {copies} storage nodes ({nodes} now), each node has one copy."),
        false => String::new(),
    };
    format!("The number of copies of each span will be {copies}, not {before}. {means}{lacking}")
}
