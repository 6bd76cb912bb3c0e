//! The answer: the largest rows, all others as one, and their total, so that nothing is missing from the sum.

use super::Viewer;
use super::request::{Dimension, UsageRequest};
use crate::query::GigabytePrice;
use common::contract::QueryError;
use common::ids::TenantId;
use common::query::usage::{DiskKey, DiskPart, Used};
use common::query::{Groups, KeyValue};
use common::schedule::{give_way, hold};
use common::time::{NANOS_PER_DAY, UnixNanos};
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

/// About what a row takes beside its texts and steps.
const ROW_BYTES: usize = 200;

#[derive(Serialize)]
pub(super) struct Report {
    pub(super) by: String,
    /// Whose spans; `null` where the rows are tenants
    pub(super) tenant: Option<String>,
    /// In seconds since 1970; `null` where the range is open
    pub(super) start: Option<u64>,
    pub(super) end: Option<u64>,
    /// When each step begins
    pub(super) times: Vec<u64>,
    pub(super) price: Option<Price>,
    pub(super) total: Figures,
    /// The largest first
    pub(super) rows: Vec<UsageRow>,
    /// The rows beyond the limit
    pub(super) others: Option<Others>,
    /// All of the data directories, whatever the range; only by tenant, and for those who may see it
    pub(super) disk: Option<Disk>,
    /// A storage node is left out
    pub(super) partial: bool,
}

#[derive(Serialize)]
pub(super) struct Price {
    gigabyte_month: f64,
    currency: String,
    #[serde(skip)]
    price: GigabytePrice,
}

impl Price {
    pub(super) fn new(price: GigabytePrice, currency: &str) -> Self {
        Self {
            gigabyte_month: price.of(1e9),
            currency: currency.to_owned(),
            price,
        }
    }
}

fn monthly_cost(price: Option<&Price>, bytes: u64) -> Option<f64> {
    price.map(|price| price.price.of(bytes as f64))
}

#[derive(Serialize)]
pub(super) struct Figures {
    bytes: u64,
    monthly_cost: Option<f64>,
    /// `null` where keys are asked for, as are the next two
    spans: Option<u64>,
    /// Those of them that have no bytes yet
    spans_in_log: Option<u64>,
    query_cpu_seconds: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    steps: Option<StepFigures>,
}

/// A number for each step.
#[derive(Serialize)]
struct StepFigures {
    bytes: Vec<u64>,
    spans: Option<Vec<u64>>,
    query_cpu_seconds: Option<Vec<f64>>,
}

/// What a row is about.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
struct RowName {
    /// Empty for spans that have none
    value: String,
    /// Of an attribute's key
    #[serde(skip_serializing_if = "Option::is_none")]
    level: Option<String>,
    /// Of a tenant
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
}

#[derive(Serialize)]
pub(super) struct UsageRow {
    #[serde(flatten)]
    name: RowName,
    #[serde(flatten)]
    figures: Figures,
}

#[derive(Serialize)]
pub(super) struct Others {
    rows: usize,
    #[serde(flatten)]
    figures: Figures,
}

#[derive(Serialize)]
pub(super) struct Disk {
    bytes: u64,
    monthly_cost: Option<f64>,
    parts: Vec<DiskRow>,
}

#[derive(Serialize)]
struct DiskRow {
    part: &'static str,
    bytes: u64,
    monthly_cost: Option<f64>,
}

/// What a row has used, in all and by the numbers of steps.
#[derive(Default)]
struct Sums {
    all: Used,
    steps: Vec<(usize, Used)>,
}

impl Sums {
    fn of<'s>(rows: impl Iterator<Item = &'s (RowName, Self)>) -> Self {
        let mut sums = Self::default();
        for (_, row) in rows {
            sums.all.add(row.all);
            sums.steps.extend(&row.steps);
        }
        sums
    }
}

/// The rows of an answer while groups are added.
struct Tally<'r> {
    request: &'r UsageRequest,
    price: Option<Price>,
    rows: HashMap<RowName, Sums>,
}

impl<'r> Tally<'r> {
    fn new(request: &'r UsageRequest, price: Option<Price>) -> Self {
        let rows = HashMap::new();
        Self { request, price, rows }
    }

    fn add(&mut self, name: RowName, time: UnixNanos, used: Used) -> Result<(), QueryError> {
        give_way()?;
        let is_new = !self.rows.contains_key(&name);
        let bytes = usize::from(is_new) * (ROW_BYTES + name.value.len()) + 2 * size_of::<(usize, Used)>();
        hold(bytes, "listing usage")?;
        let sums = self.rows.entry(name).or_default();
        sums.all.add(used);
        let step = self
            .request
            .times
            .partition_point(|begin| *begin <= time)
            .checked_sub(1);
        sums.steps.extend(step.map(|step| (step, used)));
        Ok(())
    }

    fn figures(&self, sums: &Sums) -> Figures {
        let (of_spans, all) = (!self.request.is_by_part(), sums.all);
        let mut steps = vec![Used::default(); self.request.times.len()];
        for (step, used) in &sums.steps {
            if let Some(sum) = steps.get_mut(*step) {
                sum.add(*used);
            }
        }
        let seconds = |used: &Used| used.cpu as f64 / 1e9;
        Figures {
            bytes: all.bytes,
            monthly_cost: monthly_cost(self.price.as_ref(), all.bytes),
            spans: of_spans.then_some(all.spans),
            spans_in_log: of_spans.then_some(all.spans_in_log),
            query_cpu_seconds: of_spans.then(|| seconds(&all)),
            steps: (!steps.is_empty()).then(|| StepFigures {
                bytes: steps.iter().map(|used| used.bytes).collect(),
                spans: of_spans.then(|| steps.iter().map(|used| used.spans).collect()),
                query_cpu_seconds: of_spans.then(|| steps.iter().map(seconds).collect()),
            }),
        }
    }

    fn finish(mut self, tenant: Option<TenantId>, disk: Option<Disk>) -> Report {
        let request = self.request;
        let mut rows: Vec<(RowName, Sums)> = std::mem::take(&mut self.rows).into_iter().collect();
        let rank = |sums: &Sums| Reverse((sums.all.bytes, sums.all.spans));
        rows.sort_unstable_by(|(a, of_a), (b, of_b)| (rank(of_a), a).cmp(&(rank(of_b), b)));
        let total = self.figures(&Sums::of(rows.iter()));
        let rest = rows.split_off(request.limit.min(rows.len()));
        let others = (!rest.is_empty()).then(|| Others {
            rows: rest.len(),
            figures: self.figures(&Sums::of(rest.iter())),
        });
        let row = |(name, sums): (RowName, Sums)| UsageRow {
            name,
            figures: self.figures(&sums),
        };
        let rows = rows.into_iter().map(row).collect();
        let seconds = |time: UnixNanos| time.0 / 1_000_000_000;
        Report {
            by: request.by_name.clone(),
            tenant: tenant.map(|tenant| tenant.to_string()),
            start: request.start.map(seconds),
            end: request.end.map(seconds),
            times: request.times.iter().copied().map(seconds).collect(),
            price: self.price,
            total,
            rows,
            others,
            disk,
            partial: false,
        }
    }
}

/// The text of a value, if there is one.
fn text_of(value: KeyValue<'_>) -> Option<String> {
    match value {
        KeyValue::Nothing | KeyValue::Text("") => None,
        value => Some(value.text().into_owned()),
    }
}

impl Report {
    /// Of the groups of one tenant's spans.
    pub(super) fn of_spans(
        request: &UsageRequest,
        groups: &Groups,
        tenant: TenantId,
        price: Option<Price>,
    ) -> Result<Self, QueryError> {
        let mut tally = Tally::new(request, price);
        for group in 0..groups.len() {
            let mut values: Vec<KeyValue<'_>> = groups.key(group).collect();
            let Some(KeyValue::Int(time)) = values.pop() else {
                continue;
            };
            let mut values = values.into_iter();
            let mut of_part = || request.is_by_part().then(|| text_of(values.next()?)).flatten();
            let (level, key) = (of_part(), of_part().unwrap_or_default());
            if request.key.as_ref().is_some_and(|only| *only != key) {
                continue;
            }
            let (value, level, name) = match request.by {
                Dimension::Key => (key, level, None),
                _ => (values.find_map(text_of).unwrap_or_default(), None, None),
            };
            let time = UnixNanos(time.cast_unsigned());
            tally.add(RowName { value, level, name }, time, Used::of(groups, group))?;
        }
        Ok(tally.finish(Some(tenant), None))
    }

    /// Of the groups of all that is on the disks: the tenants that `viewer` sees.
    pub(super) fn of_tenants(
        request: &UsageRequest,
        groups: &Groups,
        viewer: &Viewer,
        name_of: impl Fn(TenantId) -> Option<String>,
        price: Option<Price>,
    ) -> Result<Self, QueryError> {
        let (mut tally, mut parts) = (Tally::new(request, price), BTreeMap::<DiskPart, u64>::new());
        let mut names: HashMap<TenantId, Option<String>> = HashMap::new();
        for group in 0..groups.len() {
            let (key, used) = (DiskKey::of(groups, group), Used::of(groups, group));
            *parts.entry(key.part).or_default() += used.bytes;
            let Some((tenant, day)) = key.owner else { continue };
            let time = UnixNanos(u64::from(day).saturating_mul(NANOS_PER_DAY));
            if viewer.sees(tenant) && request.range().contains(time) {
                let name = names.entry(tenant).or_insert_with(|| name_of(tenant)).clone();
                let (value, level) = (tenant.to_string(), None);
                tally.add(RowName { value, level, name }, time, used)?;
            }
        }
        let disk = viewer.sees_disk().then(|| Disk::of(&parts, tally.price.as_ref()));
        Ok(tally.finish(None, disk))
    }
}

impl Disk {
    fn of(parts: &BTreeMap<DiskPart, u64>, price: Option<&Price>) -> Self {
        let row = |(part, bytes): (&DiskPart, &u64)| DiskRow {
            part: part.name(),
            bytes: *bytes,
            monthly_cost: monthly_cost(price, *bytes),
        };
        let bytes = parts.values().sum();
        Self {
            bytes,
            monthly_cost: monthly_cost(price, bytes),
            parts: parts.iter().filter(|(_, bytes)| **bytes > 0).map(row).collect(),
        }
    }
}
