//! The file of keep rules, in TOML, and the plans that its searches come to. What cannot be meant is refused here; what may be a
//! mistake is a matter of `doubts`.

use super::search::{self, Search};
use crate::genai::Prices;
use common::cluster::{KeepRule, KeepRules, RuleTenants};
use common::config::Period;
use common::ids::TenantId;
use common::query::traces::SummariesQuery;
use common::query::{Filter, Order, Plan, Shape};
use common::span::weight::{self, MAX_WEIGHT, STANDS_FOR};
use common::tenancy::TenantPattern;
use common::text::toml_error;
use common::time::TimeRange;
use serde::Deserialize;
use toml::Spanned;

const EXAMPLE: &str =
    "  keep = [{ name = \"errors\", traceql = \"{ status = error }\" }]\n  rest = { full = \"2d\", one_in = 20 }";
const LONGEST_NAME: usize = 64;
const DAY_SECONDS: u64 = 86_400;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RulesForm {
    #[serde(default)]
    keep: Vec<RuleForm>,
    rest: Option<RestForm>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RuleForm {
    name: Spanned<String>,
    traceql: Option<String>,
    logsql: Option<String>,
    tenants: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RestForm {
    full: Spanned<Period>,
    one_in: Spanned<toml::Value>,
}

/// The rules of a file. Searches for costs go by these prices for as long as the rules hold.
///
/// # Errors
/// Says what is wrong, and in which line.
pub(super) fn read(text: &str, prices: &Prices) -> Result<KeepRules, String> {
    let form: RulesForm = toml::from_str(text).map_err(|error| toml_error(text, &error))?;
    let line = |at: usize| 1 + text.bytes().take(at).filter(|byte| *byte == b'\n').count();
    let rest = form.rest.ok_or_else(|| match form.keep.is_empty() {
        true => {
            format!(
                "the file is empty. To disable downsampling, run `vtctl downsampling off`. Example rules:\n{EXAMPLE}"
            )
        }
        false => format!("`rest` is missing; it defines what happens to traces that match no rule:\n{EXAMPLE}"),
    })?;
    if form.keep.len() > KeepRules::MOST_RULES {
        return Err(format!("there can be at most {} rules", KeepRules::MOST_RULES));
    }
    let mut keep: Vec<KeepRule> = Vec::new();
    for rule in &form.keep {
        let made = match keep.iter().any(|earlier| earlier.name == *rule.name.get_ref()) {
            true => Err("an earlier rule has the same name".to_owned()),
            false => rule.made(prices),
        };
        let name: String = rule.name.get_ref().chars().take(LONGEST_NAME).collect();
        keep.push(made.map_err(|why| format!("line {}: rule {name:?}: {why}", line(rule.name.span().start)))?);
    }
    let rules = KeepRules {
        full_days: full_days(*rest.full.get_ref())
            .map_err(|why| format!("line {}: {why}", line(rest.full.span().start)))?,
        one_in: one_in(rest.one_in.get_ref(), &keep)
            .map_err(|why| format!("line {}: {why}", line(rest.one_in.span().start)))?,
        keep,
        text: text.to_owned(),
    };
    rules.check()?;
    Ok(rules)
}

fn full_days(full: Period) -> Result<u32, String> {
    let (seconds, least) = (full.as_duration().as_secs(), KeepRules::LEAST_FULL_DAYS);
    let days = u32::try_from(seconds / DAY_SECONDS).ok();
    let days = days.filter(|days| *days >= least && seconds.is_multiple_of(DAY_SECONDS));
    days.ok_or_else(|| {
        format!("full is {full}, but must be a whole number of days and at least {least}d, so that late spans can arrive first")
    })
}

fn one_in(value: &toml::Value, keep: &[KeepRule]) -> Result<u32, String> {
    let number =
        (value.as_integer()).ok_or("one_in must be an integer without quotes: 20 keeps 5% of the other traces")?;
    match u32::try_from(number) {
        Ok(0) if keep.is_empty() => Err(
            "one_in = 0 without any rule would keep no traces. To delete whole partitions, set a retention period; to disable \
             downsampling, run `vtctl downsampling off`"
                .to_owned(),
        ),
        Ok(1) => Err("one_in = 1 keeps every trace. To disable downsampling, run `vtctl downsampling off`".to_owned()),
        Ok(one_in) if one_in <= MAX_WEIGHT => Ok(one_in),
        _ => Err(format!("one_in is {number}, but must be from 2 to {MAX_WEIGHT}, or 0 to keep none")),
    }
}

impl RuleForm {
    fn made(&self, prices: &Prices) -> Result<KeepRule, String> {
        let name = self.name.get_ref();
        if name.trim().is_empty() || name.len() > LONGEST_NAME || name.contains(char::is_control) {
            return Err(format!("the name must be a single line of 1 to {LONGEST_NAME} bytes"));
        }
        let (filter, stages) = self.search()?;
        if filter == Filter::None {
            return Err("this query can never match a span".to_owned());
        }
        let mut plan = Plan {
            tenant: TenantId::default(),
            range: TimeRange::ALL,
            filter,
            shape: Shape::Summaries(SummariesQuery {
                stages,
                ..SummariesQuery::new(1, Order::Newest, 0, Vec::new())
            }),
        };
        let mut reads_weights = false;
        plan.each_column_mut(&mut |column| reads_weights |= *column == weight::column());
        if reads_weights {
            return Err(format!("spans get {STANDS_FOR} only after the rules have been applied"));
        }
        prices.apply(&mut plan);
        plan.check().map_err(|error| error.to_string())?;
        KeepRule::new(name.clone(), self.tenants()?, &plan)
    }

    fn search(&self) -> Result<Search, String> {
        match (&self.traceql, &self.logsql) {
            (Some(text), None) | (None, Some(text)) if text.trim().is_empty() => Err("the query is empty".to_owned()),
            (Some(text), None) => search::traceql(text),
            (None, Some(text)) => search::logsql(text),
            _ => Err("specify exactly one of traceql and logsql".to_owned()),
        }
    }

    /// None for all.
    fn tenants(&self) -> Result<Vec<RuleTenants>, String> {
        let Some(texts) = &self.tenants else {
            return Ok(Vec::new());
        };
        if texts.is_empty() {
            return Err("tenants is empty: omit it to apply the rule to all tenants".to_owned());
        }
        let mut named = Vec::new();
        for text in texts {
            named.push(
                match text.parse::<TenantPattern>().map_err(|error| error.to_string())? {
                    TenantPattern::One(tenant) => Some((tenant.account(), Some(tenant.project()))),
                    TenantPattern::Account(account) => Some((account, None)),
                    TenantPattern::All => None,
                },
            );
        }
        let named = named
            .into_iter()
            .map(|of| of.map(|(account, project)| RuleTenants { account, project }));
        Ok(named.collect::<Option<_>>().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REST: &str = "rest = { full = \"2d\", one_in = 20 }\n";

    #[test]
    fn rules_stand_in_a_list_or_in_tables() {
        let text = "[[keep]]\nname = 'slow'\ntraceql = '{ traceDuration > 2s }'\ntenants = ['5:*', '6']\n\
                    [[keep]]\nname = 'all'\nlogsql = 'duration:>1s'\ntenants = ['5:1', '*']\n\
                    [rest]\nfull = '1w'\none_in = 0";
        let rules = read(text, &Prices::default()).unwrap();
        assert_eq!((rules.full_days, rules.one_in), (7, 0));
        let is_for = |rule: usize, account, project| rules.keep[rule].is_for(TenantId::new(account, project));
        assert!(is_for(0, 5, 3) && is_for(0, 6, 0) && !is_for(0, 6, 1) && is_for(1, 9, 9));
        assert_eq!(read(EXAMPLE, &Prices::default()).unwrap().keep.len(), 1);
    }

    #[test]
    fn mistakes_are_refused_with_their_line() {
        let rule = |fields: &str| format!("{REST}keep = [\n  {{ name = 'a', {fields} }},\n]");
        let rest = |fields: &str| format!("\nrest = {{ {fields} }}");
        for (text, said) in [
            (String::new(), "the file is empty"),
            ("# nothing\n".to_owned(), "vtctl downsampling off"),
            (
                "keep = [{ name = 'a', traceql = '{}' }]".to_owned(),
                "`rest` is missing",
            ),
            (format!("{REST}kep = []"), "unknown field `kep`"),
            (rest("full = '2d'"), "missing field `one_in`"),
            (rest("full = '2', one_in = 5"), "such as 7d"),
            (rest("full = '1d', one_in = 5"), "line 2: full is 1d"),
            (rest("full = '60h', one_in = 5"), "whole number of days"),
            (
                rest("full = '2d', one_in = 0"),
                "line 2: one_in = 0 without any rule would keep no traces",
            ),
            (rest("full = '2d', one_in = 1"), "keeps every trace"),
            (rest("full = '2d', one_in = -5"), "from 2 to"),
            (rest("full = '2d', one_in = 0.05"), "line 2: one_in must be an integer"),
            (rule("tenants = ['1']"), "line 3: rule \"a\": specify exactly one of"),
            (rule("traceql = '{}', logsql = '*'"), "specify exactly one of"),
            (rule("traceql = ' '"), "is empty"),
            (rule("traceql = '{ status = eror }'"), "line 3: rule \"a\": traceql:"),
            (rule("traceql = '{} | rate()'"), "a search returns traces"),
            (rule("traceql = '{ span.vt.stands_for > 1 }'"), "only after"),
            (rule("traceql = '{}', tenants = []"), "omit it"),
            (rule("traceql = '{}', tenants = ['shop']"), "invalid tenant"),
            (rule("logsql = 'timeout'"), "line 3"),
            (
                rule("logsql = '*' },\n{ name = 'a', logsql = '*'"),
                "line 4: rule \"a\": an earlier",
            ),
        ] {
            let why = read(&text, &Prices::default()).unwrap_err();
            assert!(why.contains(said), "{text}: {why}");
        }
    }
}
