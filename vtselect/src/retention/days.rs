//! Which days are whole, thinned and in the bucket, and what they cost: of what the stores report, and what is on their disks.

use crate::SelectConfig;
use crate::query::{GigabytePrice, KeeperReport};
use common::cluster::{BucketReport, KeepReport, Keeping, MovedSize, ThinStage};
use common::date::Date;
use common::ids::TenantId;
use common::query::Groups;
use common::query::usage::{DiskKey, Used};
use common::time::UnixNanos;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// What a gigabyte costs a month.
#[derive(Clone, Debug)]
pub(super) struct Prices {
    disk: Option<GigabytePrice>,
    bucket: Option<GigabytePrice>,
    pub(super) currency: String,
}

impl Prices {
    pub(super) fn of(config: &SelectConfig) -> Self {
        Self {
            disk: config.usage_gigabyte_price,
            bucket: config.usage_bucket_gigabyte_price,
            currency: config.usage_currency.clone(),
        }
    }

    pub(super) fn on_disk(&self, bytes: u64) -> Option<f64> {
        self.disk.map(|price| price.of(bytes as f64))
    }

    /// `None` where a price that is needed is not given.
    fn of_both(&self, disk: u64, bucket: u64) -> Option<f64> {
        let cost = |price: Option<GigabytePrice>, bytes: u64| match (price, bytes) {
            (Some(price), _) => Some(price.of(bytes as f64)),
            (None, 0) => Some(0.0),
            (None, _) => None,
        };
        self.disk.or(self.bucket)?;
        Some(cost(self.disk, disk)? + cost(self.bucket, bucket)?)
    }
}

/// What queries see on the disks, by day and tenant: spans once, and the bytes of all copies with their index.
#[derive(Default)]
pub(super) struct Stock(pub(super) BTreeMap<u32, BTreeMap<TenantId, Used>>);

impl Stock {
    /// Of an answer to [`common::query::usage::UsageQuery::Disk`].
    pub(super) fn of(groups: &Groups) -> Self {
        let mut stock = Self::default();
        for group in 0..groups.len() {
            let used = Used::of(groups, group);
            if let Some((tenant, day)) = DiskKey::of(groups, group).owner
                && (used.spans > 0 || used.bytes > 0)
            {
                stock.0.entry(day).or_default().entry(tenant).or_default().add(used);
            }
        }
        stock
    }

    pub(super) fn of_day(&self, day: u32) -> Used {
        let mut sum = Used::default();
        for used in self.0.get(&day).into_iter().flat_map(BTreeMap::values) {
            sum.add(*used);
        }
        sum
    }
}

/// All stores at a moment. At least one has answered.
pub(super) struct Stores {
    nodes: Vec<KeeperReport>,
    /// Of the one that knows most
    pub(super) newest: KeepReport,
}

impl Stores {
    /// # Errors
    /// Where none has answered.
    pub(super) fn of(nodes: Vec<KeeperReport>) -> Result<Self, String> {
        let reports = nodes.iter().filter_map(|node| node.report.as_ref().ok());
        match reports.max_by_key(|report| report.version).cloned() {
            Some(newest) => Ok(Self { nodes, newest }),
            None => Err(nodes
                .iter()
                .find_map(|node| Some(said_by(node, node.report.as_ref().err()?)))
                .unwrap_or_else(|| "no storage node has been discovered yet".to_owned())),
        }
    }

    pub(super) fn keeping(&self) -> &Keeping {
        &self.newest.keeping
    }

    pub(super) fn answering(&self) -> Vec<&str> {
        let there = self.nodes.iter().filter(|node| node.report.is_ok());
        there.map(|node| node.name.as_str()).collect()
    }

    fn bucket(&self) -> Option<&BucketReport> {
        self.newest.bucket.as_ref()
    }

    /// Whether queries see all of what was stored of a day, and on the disks.
    pub(super) fn is_whole(&self, day: u32) -> bool {
        !self.is_thinned(day) && self.bucket().is_none_or(|bucket| day >= bucket.on_disks_from)
    }

    fn is_thinned(&self, day: u32) -> bool {
        self.keeping().days.get(&day).is_some_and(|of| of.is_shown())
    }

    /// Stores follow a clock that has jumped only after a while. Whoever says yes to rules has to know what happens then.
    pub(super) fn today(&self) -> u32 {
        self.newest.today.unwrap_or_default().max(UnixNanos::now().day())
    }

    fn moved(&self, day: u32) -> Option<&MovedSize> {
        self.bucket()?.days.get(&day)
    }

    /// The spans of each day, wherever it lies.
    pub(super) fn spans_by_day(&self, stock: &Stock) -> BTreeMap<u32, u64> {
        let on_disks = stock.0.keys().map(|day| (*day, stock.of_day(*day).spans));
        let moved = self.bucket().into_iter().flat_map(|bucket| &bucket.days);
        on_disks.chain(moved.map(|(day, size)| (*day, size.spans))).collect()
    }

    /// Whether a day is still to be thinned, if there are rules and it is old enough.
    pub(super) fn is_to_be_thinned(&self, day: u32) -> bool {
        let keeping = self.keeping();
        match keeping.days.get(&day) {
            _ if self.moved(day).is_some_and(|moved| moved.is_foreign) => false,
            Some(known) => known.stage == ThinStage::Again,
            None => day < keeping.left_before || day >= keeping.judged_before,
        }
    }

    fn kept_as(&self, day: u32) -> KeptAs {
        match (self.is_thinned(day), self.moved(day).is_some()) {
            (false, false) => KeptAs::Whole,
            (true, false) => KeptAs::Thinned,
            (false, true) => KeptAs::Bucket,
            (true, true) => KeptAs::ThinnedInBucket,
        }
    }

    /// The bytes of the edition of a day that nobody sees.
    fn hidden_bytes(&self, day: u32, is_thinned: bool) -> u64 {
        let reports = self.nodes.iter().filter_map(|node| node.report.as_ref().ok());
        let editions = reports.filter_map(|report| report.days.get(&day));
        let hidden = editions.map(|of| if is_thinned { of.whole } else { of.thinned });
        hidden.map(|size| size.bytes).sum()
    }

    /// Each trouble once, with the first node that has it.
    fn warnings(&self) -> Vec<Warning> {
        let (mut warnings, mut seen) = (Vec::new(), BTreeSet::new());
        let mut warn = |runbook, what: &str, node: Option<&KeeperReport>, why: Option<&String>| {
            if let Some(why) = why.filter(|why| seen.insert((runbook, (*why).clone()))) {
                let why = node.map_or_else(|| why.clone(), |node| said_by(node, why));
                let text = format!("{what}: {why}");
                warnings.push(Warning { text, runbook });
            }
        };
        let differs = self.keeping().making.as_ref().and_then(|of| of.differs.as_ref());
        warn("VtThinningStuck", "downsampling is blocked", None, differs);
        for node in &self.nodes {
            let Ok(report) = &node.report else { continue };
            warn(
                "VtThinningStuck",
                "downsampling is blocked",
                Some(node),
                report.trouble.as_ref(),
            );
            let trouble = report.bucket.as_ref().and_then(|bucket| bucket.trouble.as_ref());
            warn("VtBucketFailing", "tiered storage is blocked", Some(node), trouble);
        }
        warnings
    }
}

fn said_by(node: &KeeperReport, what: &impl std::fmt::Display) -> String {
    match node.name.as_str() {
        "" => what.to_string(),
        name => format!("{name}: {what}"),
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum KeptAs {
    Whole,
    Thinned,
    /// And whole
    Bucket,
    ThinnedInBucket,
}

/// The answer to `GET /select/retention`.
#[derive(Serialize)]
pub(super) struct Overview {
    rules: Option<RulesInForce>,
    /// Earlier days take no more spans
    closed_before: Option<String>,
    bucket: Option<BucketInUse>,
    currency: String,
    /// Whole, thinned and in the bucket, as far as there are such days
    kinds: Vec<KindRow>,
    total: Size,
    /// Newest first
    days: Vec<DayRow>,
    warnings: Vec<Warning>,
    /// Storage nodes that did not answer: what they hold is missing
    silent: Vec<String>,
}

#[derive(Serialize)]
struct RulesInForce {
    names: Vec<String>,
    full_days: u32,
    one_in: u32,
    text: String,
}

#[derive(Serialize)]
struct BucketInUse {
    url: String,
    after_days: u32,
}

#[derive(Serialize)]
struct Size {
    /// That are stored, each once
    spans: u64,
    /// Of all copies, also of the edition that waits for an undo
    disk_bytes: u64,
    /// Also of that edition
    bucket_bytes: u64,
    monthly_cost: Option<f64>,
}

#[derive(Serialize)]
struct KindRow {
    kept: KeptAs,
    days: usize,
    #[serde(flatten)]
    size: Size,
}

#[derive(Serialize)]
struct DayRow {
    day: String,
    kept: KeptAs,
    #[serde(flatten)]
    size: Size,
    /// Of a day that was thinned, wherever it is now
    one_in: Option<u32>,
    spans_before: Option<u64>,
    /// In seconds since 1970
    undo_until: Option<u64>,
    /// What happens to it next
    note: Option<String>,
}

/// Something to look after, with the heading of `docs/runbooks.md` that says how.
#[derive(Serialize)]
struct Warning {
    text: String,
    runbook: &'static str,
}

impl Overview {
    pub(super) fn new(stores: &Stores, stock: &Stock, prices: &Prices) -> Self {
        let (keeping, bucket) = (stores.keeping(), stores.bucket());
        let moved = bucket.iter().flat_map(|bucket| bucket.days.keys());
        // Thinning may have left nothing of a day, which can be undone all the same.
        let undoable = keeping.days.iter().filter(|(_, of)| undo_until(of.stage).is_some());
        let all: BTreeSet<&u32> = stock
            .0
            .keys()
            .chain(moved)
            .chain(undoable.map(|(day, _)| day))
            .collect();
        let days = all
            .into_iter()
            .rev()
            .map(|day| DayRow::new(*day, stores, stock, prices));
        let days: Vec<DayRow> = days.collect();
        let kind = |kept| {
            let of_kind = || days.iter().filter(move |day| day.kept == kept);
            let (days, size) = (of_kind().count(), Size::sum(of_kind(), prices));
            (days > 0).then_some(KindRow { kept, days, size })
        };
        let silent = stores.nodes.iter().filter(|node| node.report.is_err());
        Self {
            rules: keeping.rules.as_ref().map(|rules| RulesInForce {
                names: rules.keep.iter().map(|rule| rule.name.clone()).collect(),
                full_days: rules.full_days,
                one_in: rules.one_in,
                text: rules.text.clone(),
            }),
            closed_before: (keeping.closed_before() > 0).then(|| Date(keeping.closed_before()).to_string()),
            bucket: bucket.map(|bucket| BucketInUse {
                url: bucket.url.clone(),
                after_days: bucket.after_days,
            }),
            currency: prices.currency.clone(),
            kinds: [KeptAs::Whole, KeptAs::Thinned, KeptAs::Bucket, KeptAs::ThinnedInBucket]
                .into_iter()
                .filter_map(kind)
                .collect(),
            total: Size::sum(days.iter(), prices),
            days,
            warnings: stores.warnings(),
            silent: silent.map(|node| node.name.clone()).collect(),
        }
    }
}

impl Size {
    fn new(spans: u64, disk_bytes: u64, bucket_bytes: u64, prices: &Prices) -> Self {
        Self {
            spans,
            disk_bytes,
            bucket_bytes,
            monthly_cost: prices.of_both(disk_bytes, bucket_bytes),
        }
    }

    fn sum<'d>(days: impl Iterator<Item = &'d DayRow>, prices: &Prices) -> Self {
        let (spans, disk, bucket) = days.fold((0, 0, 0), |(spans, disk, bucket), DayRow { size, .. }| {
            (spans + size.spans, disk + size.disk_bytes, bucket + size.bucket_bytes)
        });
        Self::new(spans, disk, bucket, prices)
    }
}

impl DayRow {
    fn new(day: u32, stores: &Stores, stock: &Stock, prices: &Prices) -> Self {
        let thinned = stores.keeping().days.get(&day).filter(|of| of.is_shown());
        let moved = stores.moved(day);
        let used = stock.of_day(day);
        let size = Size::new(
            moved.map_or(used.spans, |moved| moved.spans),
            used.bytes + stores.hidden_bytes(day, thinned.is_some()),
            moved.map_or(0, |moved| moved.bytes + moved.hidden_bytes),
            prices,
        );
        Self {
            day: Date(day).to_string(),
            kept: stores.kept_as(day),
            size,
            one_in: thinned.map(|of| of.one_in),
            spans_before: thinned.map(|of| of.spans_before),
            undo_until: thinned.and_then(|of| undo_until(of.stage)),
            note: note(day, stores),
        }
    }
}

fn undo_until(stage: ThinStage) -> Option<u64> {
    match stage {
        ThinStage::Undoable { until, .. } => Some(until),
        ThinStage::Final | ThinStage::Undone | ThinStage::Again => None,
    }
}

fn note(day: u32, stores: &Stores) -> Option<String> {
    let keeping = stores.keeping();
    if stores.bucket().is_some_and(|bucket| bucket.moving == Some(day)) {
        return Some("being moved to object storage".to_owned());
    }
    let in_bucket = stores.bucket().and_then(|bucket| bucket.thinning);
    if keeping.making.as_ref().is_some_and(|making| making.day == day) || in_bucket == Some(day) {
        return Some("being downsampled".to_owned());
    }
    if keeping.days.get(&day).is_some_and(|of| of.stage == ThinStage::Undone) {
        return Some("downsampling was undone".to_owned());
    }
    let rules = keeping.rules.as_ref().filter(|_| stores.is_to_be_thinned(day))?;
    let due = day.saturating_add(rules.full_days).saturating_add(1);
    Some(match stores.today() >= due {
        true => "waiting to be downsampled".to_owned(),
        false => format!("to be downsampled on {}", Date(due)),
    })
}
