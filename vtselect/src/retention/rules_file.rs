//! Parses the TOML file of retention rules and compiles its searches to plans. Definite errors are rejected here.
//! Possible mistakes are reported by `lints`.

use super::search::{self, RuleSearch};
use crate::genai::ModelPrices;
use common::cluster::{RetentionRule, RetentionRules, RuleTenants};
use common::config::Period;
use common::ids::TenantId;
use common::query::traces::SummariesQuery;
use common::query::{QueryPlan, QueryShape, SpanFilter, TraceOrder};
use common::span::weight::{self, MAX_WEIGHT, WEIGHT_KEY};
use common::tenancy::TenantPattern;
use common::text::toml_error;
use common::time::TimeRange;
use serde::Deserialize;
use toml::Spanned;

const EXAMPLE: &str =
    "  keep = [{ name = \"errors\", traceql = \"{ status = error }\" }]\n  rest = { full = \"2d\", one_in = 20 }";
const MAX_NAME_BYTES: usize = 64;
const SECONDS_PER_DAY: u64 = 86_400;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RetentionRulesToml {
    #[serde(default)]
    keep: Vec<RetentionRuleToml>,
    rest: Option<RestPolicyToml>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RetentionRuleToml {
    name: Spanned<String>,
    traceql: Option<String>,
    logsql: Option<String>,
    tenants: Option<Vec<String>>,
}

/// The `rest` table, which defines what happens to traces that match no rule.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RestPolicyToml {
    full: Spanned<Period>,
    one_in: Spanned<toml::Value>,
}

/// Parses a rules file. Conditions on costs use `prices` for as long as the rules are active.
///
/// # Errors
/// Returns a description of the problem with its line number.
pub(super) fn parse(text: &str, prices: &ModelPrices) -> Result<RetentionRules, String> {
    let file: RetentionRulesToml = toml::from_str(text).map_err(|error| toml_error(text, &error))?;
    let line = |offset: usize| 1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count();
    let rest = file.rest.ok_or_else(|| {
        if file.keep.is_empty() {
            format!(
                "the file is empty. To disable downsampling, run `vtctl downsampling off`. Example rules:\n{EXAMPLE}"
            )
        } else {
            format!("`rest` is missing; it defines what happens to traces that match no rule:\n{EXAMPLE}")
        }
    })?;
    if file.keep.len() > RetentionRules::MAX_RULES {
        return Err(format!("there can be at most {} rules", RetentionRules::MAX_RULES));
    }
    let mut keep: Vec<RetentionRule> = Vec::new();
    for rule in &file.keep {
        let compiled = if keep.iter().any(|earlier| earlier.name == *rule.name.get_ref()) {
            Err("an earlier rule has the same name".to_owned())
        } else {
            rule.compile(prices)
        };
        let name: String = rule.name.get_ref().chars().take(MAX_NAME_BYTES).collect();
        keep.push(
            compiled.map_err(|reason| format!("line {}: rule {name:?}: {reason}", line(rule.name.span().start)))?,
        );
    }
    let rules = RetentionRules {
        full_days: parse_full_days(*rest.full.get_ref())
            .map_err(|reason| format!("line {}: {reason}", line(rest.full.span().start)))?,
        one_in: parse_one_in(rest.one_in.get_ref(), &keep)
            .map_err(|reason| format!("line {}: {reason}", line(rest.one_in.span().start)))?,
        keep,
        text: text.to_owned(),
    };
    rules.check()?;
    Ok(rules)
}

fn parse_full_days(full: Period) -> Result<u32, String> {
    let seconds = full.as_duration().as_secs();
    let min_days = RetentionRules::MIN_FULL_DAYS;
    let days = u32::try_from(seconds / SECONDS_PER_DAY).ok();
    let days = days.filter(|days| *days >= min_days && seconds.is_multiple_of(SECONDS_PER_DAY));
    days.ok_or_else(|| {
        format!("full is {full}, but must be a whole number of days and at least {min_days}d, so that late spans can arrive first")
    })
}

fn parse_one_in(value: &toml::Value, keep: &[RetentionRule]) -> Result<u32, String> {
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

impl RetentionRuleToml {
    fn compile(&self, prices: &ModelPrices) -> Result<RetentionRule, String> {
        let name = self.name.get_ref();
        if name.trim().is_empty() || name.len() > MAX_NAME_BYTES || name.contains(char::is_control) {
            return Err(format!("the name must be a single line of 1 to {MAX_NAME_BYTES} bytes"));
        }
        let (filter, stages) = self.parse_search()?;
        if filter == SpanFilter::None {
            return Err("this query can never match a span".to_owned());
        }
        let mut plan = QueryPlan {
            tenant: TenantId::default(),
            range: TimeRange::ALL,
            filter,
            shape: QueryShape::Summaries(SummariesQuery {
                stages,
                ..SummariesQuery::new(1, TraceOrder::Newest, 0, Vec::new())
            }),
        };
        let mut reads_weights = false;
        plan.for_each_column_mut(&mut |column| reads_weights |= *column == weight::column());
        if reads_weights {
            return Err(format!("spans get {WEIGHT_KEY} only after the rules have been applied"));
        }
        prices.apply(&mut plan);
        plan.check().map_err(|error| error.to_string())?;
        RetentionRule::new(name.clone(), self.parse_tenants()?, &plan)
    }

    fn parse_search(&self) -> Result<RuleSearch, String> {
        match (&self.traceql, &self.logsql) {
            (Some(text), None) | (None, Some(text)) if text.trim().is_empty() => Err("the query is empty".to_owned()),
            (Some(text), None) => search::compile_traceql(text),
            (None, Some(text)) => search::compile_logsql(text),
            _ => Err("specify exactly one of traceql and logsql".to_owned()),
        }
    }

    /// Parses the tenants of the rule. An empty list means all tenants.
    fn parse_tenants(&self) -> Result<Vec<RuleTenants>, String> {
        let Some(patterns) = &self.tenants else {
            return Ok(Vec::new());
        };
        if patterns.is_empty() {
            return Err("tenants is empty: omit it to apply the rule to all tenants".to_owned());
        }
        let mut parsed = Vec::new();
        for text in patterns {
            parsed.push(
                match text.parse::<TenantPattern>().map_err(|error| error.to_string())? {
                    TenantPattern::One(tenant) => Some((tenant.account(), Some(tenant.project()))),
                    TenantPattern::Account(account) => Some((account, None)),
                    TenantPattern::All => None,
                },
            );
        }
        let parsed = parsed
            .into_iter()
            .map(|pattern| pattern.map(|(account, project)| RuleTenants { account, project }));
        Ok(parsed.collect::<Option<_>>().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REST: &str = "rest = { full = \"2d\", one_in = 20 }\n";

    #[test]
    fn rules_can_be_an_inline_array_or_tables() {
        let text = "[[keep]]\nname = 'slow'\ntraceql = '{ traceDuration > 2s }'\ntenants = ['5:*', '6']\n\
                    [[keep]]\nname = 'all'\nlogsql = 'duration:>1s'\ntenants = ['5:1', '*']\n\
                    [rest]\nfull = '1w'\none_in = 0";
        let rules = parse(text, &ModelPrices::default()).unwrap();
        assert_eq!((rules.full_days, rules.one_in), (7, 0));
        let is_for = |rule: usize, account, project| rules.keep[rule].applies_to(TenantId::new(account, project));
        assert!(is_for(0, 5, 3) && is_for(0, 6, 0) && !is_for(0, 6, 1) && is_for(1, 9, 9));
        assert_eq!(parse(EXAMPLE, &ModelPrices::default()).unwrap().keep.len(), 1);
    }

    #[test]
    fn errors_are_reported_with_their_line() {
        let rule = |fields: &str| format!("{REST}keep = [\n  {{ name = 'a', {fields} }},\n]");
        let rest = |fields: &str| format!("\nrest = {{ {fields} }}");
        for (text, expected) in [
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
            let reason = parse(&text, &ModelPrices::default()).unwrap_err();
            assert!(reason.contains(expected), "{text}: {reason}");
        }
    }
}
