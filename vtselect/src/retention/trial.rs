//! What rules would keep and save of a stored day, and what speaks against them.

use super::days::{Stock, Stores};
use super::doubts::{self, Keys};
use super::handlers::{Operator, refused};
use super::rewritten::KeptTraces;
use super::sample::{Amount, DaySample, Fates, Reader, Seen, range_of, searches};
use super::texts::{self, Texts};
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
    pub(super) warnings: Vec<String>,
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
    /// Of all copies, with the index. Of traces that are kept, what they take afterwards
    bytes: u64,
    /// Of keeping these bytes of this one day
    monthly_cost: Option<f64>,
}

/// What is known of a rule after a look at each tenant.
#[derive(Clone, Default)]
struct RuleSeen {
    finds_some: bool,
    keys: Keys,
    /// Those that no span has had so far; `None` until there was a tenant that it is for
    unmet: Option<Texts>,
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
        trial
            .warnings
            .extend(doubts::of_dropped(rules, stores.keeping().rules.as_ref()));
        let Some(day) = day_to_try(day, &stores, &stock)? else {
            let why = "no full partition is on local disk: the rules were not tested on any data, so a misspelled name would go unnoticed";
            trial.warnings.push(why.to_owned());
            return Ok(trial);
        };
        let mut tenants = stock.0.get(&day).cloned().unwrap_or_default();
        let stored = tenants.len();
        tenants.retain(|tenant, _| operator.may_read(*tenant));
        if tenants.len() < stored {
            let left = stored - tenants.len();
            trial.warnings.push(format!(
                "the rules were not tested on {left} of {stored} tenants: the user lacks the select permission for them"
            ));
        }
        if tenants.values().any(|used| used.spans_in_log > 0) {
            trial
                .notes
                .push("some spans are still only in the WAL, so their bytes are not counted".to_owned());
        }
        if day >= stores.today() {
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
        let (mut fates, mut kept, mut spans_read) = (Fates::new(rules.keep.len()), KeptTraces::default(), 0.0);
        let mut of_rules = vec![RuleSeen::default(); rules.keep.len()];
        let reader = |tenant: &TenantId| Reader {
            runner: &self.runner,
            by: &operator.by,
            tenant: *tenant,
        };
        for (tenant, used) in tenants {
            let sample = DaySample {
                reader: reader(tenant),
                day: range_of(day),
                searches: &searches(rules, *tenant)?,
                one_in: rules.one_in,
            };
            let own = (self.trial_spans as f64 * (used.spans as f64 / spans.max(1) as f64)).round() as u64;
            let wanted = own.max(self.trial_spans / LEAST_PART);
            let seen = sample.read(used.spans, wanted, &mut kept).await?;
            look_for_mistakes(&sample, &seen, &mut of_rules).await?;
            spans_read += seen.fates.all.spans;
            fates.add_scaled(seen.fates, *used);
        }
        // Any tenant will do that still has the day.
        if let Some(any) = tenants.keys().next() {
            let growth = kept.growth(reader(any), range_of(day), fates.kept().bytes).await?;
            fates.grow(growth);
        }
        trial.remark_on(rules, Date(day), &of_rules, &fates);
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
        let (kept, mut saved) = (fates.kept(), fates.all);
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
            let Some(unmet) = &seen.unmet else {
                self.warnings
                    .push(format!("rule {name:?} applies to none of the tenants tested on {day}"));
                continue;
            };
            if !seen.finds_some {
                self.warnings.push(format!("rule {name:?} matches no trace on {day}"));
            } else if amount.spans <= 0.0 {
                self.notes.push(format!(
                    "rule {name:?} matches traces, but too few to appear in the sample that was read"
                ));
            } else if amount.spans >= fates.all.spans {
                self.notes
                    .push(format!("rule {name:?} matches every trace, so no space is saved"));
            }
            self.warnings.extend(doubts::of_attributes(rule, &seen.keys));
            self.warnings.extend(doubts::of_texts(rule, unmet, day));
        }
    }
}

/// Adds what a tenant's day shows of each rule.
async fn look_for_mistakes(sample: &DaySample<'_>, seen: &Seen, rules: &mut [RuleSeen]) -> Result<(), ApiError> {
    let (reader, keys) = (sample.reader, keys(sample.reader).await?);
    for ((rule, search), amount) in rules.iter_mut().zip(sample.searches).zip(&seen.fates.by_rule) {
        let Some(search) = search else { continue };
        rule.keys.extend(keys.iter().cloned());
        rule.finds_some |= amount.spans > 0.0;
        // What is rare may lie between the windows.
        if !rule.finds_some && !seen.is_all {
            rule.finds_some = reader.finds_any(sample.day, search.clone()).await?;
        }
        let mut unmet = Texts::new();
        for (text, conditions) in rule.unmet.take().unwrap_or_else(|| texts::asked_for(search)) {
            let has_it = (Filter::any(conditions.clone()), Vec::new());
            if !reader.finds_any(sample.day, has_it).await? {
                unmet.insert(text, conditions);
            }
        }
        rule.unmet = Some(unmet);
    }
    Ok(())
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
        Some(day) => Err(refused(format!(
            "partition {day} is empty, downsampled or only in object storage: rules can only be tested on a full partition on local disk"
        ))),
        None => {
            let over = whole.range(..stores.today()).next_back();
            Ok(over.or(whole.first()).copied())
        }
    }
}
