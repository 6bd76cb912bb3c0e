//! What rules would keep and save of a stored day, and what speaks against them.

use super::days::{Stock, Stores};
use super::doubts::{self, Keys};
use super::handlers::Operator;
use super::sample::{Amount, DaySample, Fates, Reader, range_of, searches};
use super::{ApiError, RetentionApi};
use common::cluster::KeepRules;
use common::date::Date;
use common::ids::TenantId;
use common::query::usage::Used;
use common::query::{Answer, CatalogueQuery, Filter, Shape};
use common::time::TimeRange;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// A small tenant gets at least this part of the spans that a trial reads.
const LEAST_PART: u64 = 100;

/// The answer to `POST /select/retention/try`.
#[derive(Serialize)]
pub(super) struct Trial {
    /// `null` where there is no day to try them on
    outcome: Option<DayOutcome>,
    /// What may be a mistake
    warnings: Vec<String>,
    /// What the numbers leave out
    notes: Vec<String>,
}

#[derive(Serialize)]
struct DayOutcome {
    day: String,
    /// Spans that the numbers come from; fewer than are stored where they are estimates
    spans_read: u64,
    currency: String,
    stored: Figures,
    /// A trace counts for each rule that finds it
    rules: Vec<RuleFigures>,
    /// Here it counts once
    by_rules: Figures,
    over_midnight: Figures,
    sample: Figures,
    kept: Figures,
    saved: Figures,
}

#[derive(Serialize)]
struct RuleFigures {
    name: String,
    #[serde(flatten)]
    figures: Figures,
}

#[derive(Serialize)]
struct Figures {
    traces: u64,
    spans: u64,
    /// Of all copies, with the index
    bytes: u64,
    /// Of keeping these bytes of this one day
    monthly_cost: Option<f64>,
}

/// What is known of a rule after a look at each tenant.
#[derive(Clone, Default)]
struct RuleSeen {
    has_tenant: bool,
    finds_some: bool,
    keys: Keys,
}

impl RetentionApi {
    /// On the named day, or on the last full one.
    pub(super) async fn trial(
        &self,
        operator: &Operator,
        rules: &KeepRules,
        day: Option<Date>,
    ) -> Result<Trial, ApiError> {
        let (stores, stock) = (self.stores().await?, self.stock(operator, false).await?);
        let all_tenants: BTreeSet<TenantId> = stock.0.values().flat_map(BTreeMap::keys).copied().collect();
        let mut trial = Trial {
            outcome: None,
            warnings: doubts::of_rules(rules, &all_tenants),
            notes: Vec::new(),
        };
        let Some(day) = day_to_try(day, &stores, &stock)? else {
            trial
                .notes
                .push("no whole day is on the disks: the rules were read, and tried on nothing".to_owned());
            return Ok(trial);
        };
        let mut tenants = stock.0.get(&day).cloned().unwrap_or_default();
        let stored = tenants.len();
        tenants.retain(|tenant, _| operator.may_read(*tenant));
        if tenants.len() < stored {
            let left = stored - tenants.len();
            trial.warnings.push(format!(
                "the rules were not tried on {left} of {stored} tenants: the user may not select there"
            ));
        }
        if tenants.values().any(|used| used.spans_in_log > 0) {
            trial
                .notes
                .push("some spans are only in the log so far, and count without bytes".to_owned());
        }
        if stores.newest.today.is_none_or(|today| day >= today) {
            trial.notes.push(format!("{} is not over yet", Date(day)));
        }
        self.try_on(operator, rules, (day, &tenants), &mut trial).await?;
        Ok(trial)
    }

    async fn try_on(
        &self,
        operator: &Operator,
        rules: &KeepRules,
        (day, tenants): (u32, &BTreeMap<TenantId, Used>),
        trial: &mut Trial,
    ) -> Result<(), ApiError> {
        let spans: u64 = tenants.values().map(|used| used.spans).sum();
        let (mut fates, mut spans_read) = (Fates::new(rules.keep.len()), 0.0);
        let mut seen = vec![RuleSeen::default(); rules.keep.len()];
        for (tenant, used) in tenants {
            let searches = searches(rules, *tenant)?;
            let reader = Reader {
                runner: &self.runner,
                by: &operator.by,
                tenant: *tenant,
            };
            let sample = DaySample {
                reader,
                day: range_of(day),
                searches: &searches,
                one_in: rules.one_in,
            };
            let own = (self.trial_spans as f64 * (used.spans as f64 / spans.max(1) as f64)).round() as u64;
            let (part, is_all) = sample.read(used.spans, own.max(self.trial_spans / LEAST_PART)).await?;
            let keys = keys(reader).await?;
            for ((seen, search), amount) in seen.iter_mut().zip(&searches).zip(&part.by_rule) {
                let Some(search) = search else { continue };
                seen.has_tenant = true;
                seen.keys.extend(keys.iter().cloned());
                seen.finds_some |= amount.spans > 0.0;
                // What is rare may lie between the windows.
                if !seen.finds_some && !is_all {
                    seen.finds_some = !reader.summaries(sample.day, search.clone(), 1).await?.is_empty();
                }
            }
            spans_read += part.all.spans;
            fates.add_scaled(part, *used);
        }
        trial.remark_on(rules, Date(day), &seen, &fates);
        trial.outcome = Some(self.outcome(rules, Date(day), &fates, spans_read.round() as u64));
        Ok(())
    }

    fn outcome(&self, rules: &KeepRules, day: Date, fates: &Fates, spans_read: u64) -> DayOutcome {
        let figures = |amount: Amount| {
            let (spans, bytes) = (amount.spans.round() as u64, amount.bytes.round() as u64);
            Figures {
                traces: (amount.traces.round() as u64).max(u64::from(spans > 0)),
                spans,
                bytes,
                monthly_cost: self.prices.on_disk(bytes),
            }
        };
        let (mut kept, mut saved) = (fates.by_any_rule, fates.all);
        kept.add(fates.over_midnight, 1.0);
        kept.add(fates.sampled, 1.0);
        saved.add(kept, -1.0);
        let of_rules = rules.keep.iter().zip(&fates.by_rule).map(|(rule, amount)| RuleFigures {
            name: rule.name.clone(),
            figures: figures(*amount),
        });
        DayOutcome {
            day: day.to_string(),
            spans_read,
            currency: self.prices.currency.clone(),
            stored: figures(fates.all),
            rules: of_rules.collect(),
            by_rules: figures(fates.by_any_rule),
            over_midnight: figures(fates.over_midnight),
            sample: figures(fates.sampled),
            kept: figures(kept),
            saved: figures(saved),
        }
    }
}

impl Trial {
    fn remark_on(&mut self, rules: &KeepRules, day: Date, seen: &[RuleSeen], fates: &Fates) {
        for ((rule, seen), amount) in rules.keep.iter().zip(seen).zip(&fates.by_rule) {
            let name = &rule.name;
            if !seen.has_tenant {
                self.warnings
                    .push(format!("rule {name:?} is for no tenant that was tried on {day}"));
                continue;
            }
            if !seen.finds_some {
                self.warnings.push(format!("rule {name:?} finds no trace on {day}"));
            } else if amount.spans <= 0.0 {
                self.notes.push(format!(
                    "rule {name:?} finds traces, but too few for the part of the day that was read"
                ));
            } else if amount.spans >= fates.all.spans {
                self.notes
                    .push(format!("rule {name:?} finds every trace, so that nothing is saved"));
            }
            self.warnings.extend(doubts::of_attributes(rule, &seen.keys));
        }
    }
}

async fn keys(reader: Reader<'_>) -> Result<Keys, ApiError> {
    let shape = Shape::Catalogue(CatalogueQuery::AttributeNames);
    match reader.ask(TimeRange::ALL, Filter::All, shape).await? {
        Answer::AttributeNames(keys) => Ok(keys),
        _ => Err(ApiError::unexpected()),
    }
}

/// The one that is named; otherwise the newest whole one that is over, or else the first that is not.
fn day_to_try(named: Option<Date>, stores: &Stores, stock: &Stock) -> Result<Option<u32>, ApiError> {
    let whole: BTreeSet<u32> = stock.0.keys().copied().filter(|day| stores.is_whole(*day)).collect();
    match named {
        Some(Date(day)) if whole.contains(&day) => Ok(Some(day)),
        Some(day) => Err(ApiError::bad_request(format!(
            "{day} has no spans, is thinned, or is in the bucket: rules are tried on a day that is whole on the disks"
        ))),
        None => {
            let over = whole.range(..stores.newest.today.unwrap_or_default()).next_back();
            Ok(over.or(whole.first()).copied())
        }
    }
}
