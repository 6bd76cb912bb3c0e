//! Parses the TOML file of retention rules and compiles its searches to plans. Definite errors are rejected here.
//! Possible mistakes are reported by `lints`.

use super::search::{self, RuleSearch, RuleSearchError};
use common_base::config::{Period, PeriodError};
use common_cluster::{RetentionRule, RetentionRules, RuleTenants};
use common_model::ids::TenantId;
use common_model::span::weight::{MAX_WEIGHT, WEIGHT_KEY};
use common_model::text::toml_error;
use common_model::time::TimeRange;
use common_plan::contract::QueryError;
use common_plan::query::Column;
use common_plan::query::derived::DerivedField;
use common_plan::query::traces::SummariesQuery;
use common_plan::query::{QueryPlan, QueryShape, SpanFilter, TraceOrder};
use common_server::tenancy::{TenantPattern, TenantPatternError};
use serde::Deserialize;
use toml::Spanned;
use vtselect_genai::duplicates::inherit_models_in_traces;
use vtselect_genai::{ModelPrices, UsageKeys};

const EXAMPLE: &str = "  keep = [{ name = \"errors\", traceql = '{ derived:outcome = \"failed\" }' }]\n  rest = { full = \"2d\", one_in = 20 }";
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
    full: Spanned<RetentionPeriod>,
    one_in: Spanned<toml::Value>,
}

/// A period that may be given in months.
#[derive(Deserialize)]
#[serde(try_from = "String")]
struct RetentionPeriod(Period);

impl TryFrom<String> for RetentionPeriod {
    type Error = PeriodError;

    fn try_from(text: String) -> Result<Self, PeriodError> {
        Period::parse_retention(&text).map(Self)
    }
}

/// The reason why a rules file is invalid.
#[derive(Debug, thiserror::Error)]
pub(super) enum RulesFileError {
    #[error("{0}")]
    Syntax(String),
    #[error("the file is empty. To disable downsampling, run `vtctl downsampling off`. Example rules:\n{EXAMPLE}")]
    Empty,
    #[error("`rest` is missing; it defines what happens to traces that match no rule:\n{EXAMPLE}")]
    NoRest,
    #[error("there can be at most {} rules", RetentionRules::MAX_RULES)]
    TooManyRules,
    #[error(
        "full is {full}, but must be a whole number of days and at least {min_days}d, so that late spans can arrive first"
    )]
    InvalidFullPeriod { full: Period, min_days: u32 },
    #[error("{0}")]
    InvalidOneIn(&'static str),
    #[error("one_in is {number}, but must be from 2 to {MAX_WEIGHT}, or 0 to keep none")]
    OneInOutOfRange { number: i64 },
    #[error("{0}")]
    InvalidRule(&'static str),
    #[error("the name must be a single line of 1 to {MAX_NAME_BYTES} bytes")]
    InvalidRuleName,
    #[error("spans get {WEIGHT_KEY} only after the rules have been applied")]
    ReadsWeight,
    #[error("rules cannot use {0}, because its definition may change in a later release. Use the stored attributes")]
    ReadsDerivedField(&'static str),
    #[error(transparent)]
    Search(#[from] RuleSearchError),
    #[error(transparent)]
    Plan(#[from] QueryError),
    #[error(transparent)]
    TenantPattern(#[from] TenantPatternError),
    /// The stores would reject the rules.
    #[error("{0}")]
    Rejected(String),
    #[error("line {line}: rule {name:?}: {error}")]
    InRule {
        line: usize,
        name: String,
        error: Box<Self>,
    },
    #[error("line {line}: {error}")]
    InRest { line: usize, error: Box<Self> },
}

/// Parses a rules file. Conditions on costs and tokens use `prices` and `keys` for as long as the rules are active.
///
/// # Errors
/// Fails if the file is invalid. The error has a line number where possible.
pub(super) fn parse(text: &str, prices: &ModelPrices, keys: &UsageKeys) -> Result<RetentionRules, RulesFileError> {
    let file: RetentionRulesToml =
        toml::from_str(text).map_err(|error| RulesFileError::Syntax(toml_error(text, &error)))?;
    let line = |offset: usize| 1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count();
    let rest = file.rest.ok_or(if file.keep.is_empty() {
        RulesFileError::Empty
    } else {
        RulesFileError::NoRest
    })?;
    if file.keep.len() > RetentionRules::MAX_RULES {
        return Err(RulesFileError::TooManyRules);
    }
    let mut keep: Vec<RetentionRule> = Vec::new();
    for rule in &file.keep {
        let compiled = if keep.iter().any(|earlier| earlier.name == *rule.name.get_ref()) {
            Err(RulesFileError::InvalidRule("an earlier rule has the same name"))
        } else {
            rule.compile(prices, keys)
        };
        let name: String = rule.name.get_ref().chars().take(MAX_NAME_BYTES).collect();
        let line = line(rule.name.span().start);
        keep.push(compiled.map_err(|error| RulesFileError::InRule {
            line,
            name,
            error: Box::new(error),
        })?);
    }
    let in_rest = |offset, error| RulesFileError::InRest {
        line: line(offset),
        error: Box::new(error),
    };
    let rules = RetentionRules {
        full_days: parse_full_days(rest.full.get_ref().0).map_err(|error| in_rest(rest.full.span().start, error))?,
        one_in: parse_one_in(rest.one_in.get_ref(), &keep).map_err(|error| in_rest(rest.one_in.span().start, error))?,
        keep,
        text: text.to_owned(),
    };
    rules
        .check()
        .map_err(|error| RulesFileError::Rejected(error.to_string()))?;
    Ok(rules)
}

fn parse_full_days(full: Period) -> Result<u32, RulesFileError> {
    let seconds = full.as_duration().as_secs();
    let min_days = RetentionRules::MIN_FULL_DAYS;
    let days = u32::try_from(seconds / SECONDS_PER_DAY).ok();
    let days = days.filter(|days| *days >= min_days && seconds.is_multiple_of(SECONDS_PER_DAY));
    days.ok_or(RulesFileError::InvalidFullPeriod { full, min_days })
}

fn parse_one_in(value: &toml::Value, keep: &[RetentionRule]) -> Result<u32, RulesFileError> {
    let number = (value.as_integer()).ok_or(RulesFileError::InvalidOneIn(
        "one_in must be an integer without quotes: 20 keeps 5% of the other traces",
    ))?;
    match u32::try_from(number) {
        Ok(0) if keep.is_empty() => Err(RulesFileError::InvalidOneIn(
            "one_in = 0 without any rule would keep no traces. To delete whole partitions, set a retention period; to disable \
             downsampling, run `vtctl downsampling off`",
        )),
        Ok(1) => Err(RulesFileError::InvalidOneIn(
            "one_in = 1 keeps every trace. To disable downsampling, run `vtctl downsampling off`",
        )),
        Ok(one_in) if one_in <= MAX_WEIGHT => Ok(one_in),
        _ => Err(RulesFileError::OneInOutOfRange { number }),
    }
}

impl RetentionRuleToml {
    fn compile(&self, prices: &ModelPrices, keys: &UsageKeys) -> Result<RetentionRule, RulesFileError> {
        let name = self.name.get_ref();
        if name.trim().is_empty() || name.len() > MAX_NAME_BYTES || name.contains(char::is_control) {
            return Err(RulesFileError::InvalidRuleName);
        }
        let (filter, stages) = self.parse_search()?;
        if filter == SpanFilter::None {
            return Err(RulesFileError::InvalidRule("this query can never match a span"));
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
        let mut derived_field = None;
        plan.for_each_column_mut(&mut |column| {
            reads_weights |= *column == Column::weight();
            // A later release may count more spans as failed, but never fewer.
            let changeable = DerivedField::from_column(column).filter(|field| *field != DerivedField::Outcome);
            derived_field = changeable.or(derived_field);
        });
        if let Some(field) = derived_field {
            return Err(RulesFileError::ReadsDerivedField(field.name()));
        }
        if reads_weights {
            return Err(RulesFileError::ReadsWeight);
        }
        prices.apply(&mut plan);
        inherit_models_in_traces(&mut plan);
        keys.apply(&mut plan);
        plan.check()?;
        RetentionRule::new(name.clone(), self.parse_tenants()?, &plan)
            .map_err(|error| RulesFileError::Rejected(error.to_string()))
    }

    fn parse_search(&self) -> Result<RuleSearch, RulesFileError> {
        match (&self.traceql, &self.logsql) {
            (Some(text), None) | (None, Some(text)) if text.trim().is_empty() => {
                Err(RulesFileError::InvalidRule("the query is empty"))
            }
            (Some(text), None) => Ok(search::compile_traceql(text)?),
            (None, Some(text)) => Ok(search::compile_logsql(text)?),
            _ => Err(RulesFileError::InvalidRule("specify exactly one of traceql and logsql")),
        }
    }

    /// Parses the tenants of the rule. An empty list means all tenants.
    fn parse_tenants(&self) -> Result<Vec<RuleTenants>, RulesFileError> {
        let Some(patterns) = &self.tenants else {
            return Ok(Vec::new());
        };
        if patterns.is_empty() {
            return Err(RulesFileError::InvalidRule(
                "tenants is empty: omit it to apply the rule to all tenants",
            ));
        }
        let mut parsed = Vec::new();
        for text in patterns {
            parsed.push(match text.parse::<TenantPattern>()? {
                TenantPattern::One(tenant) => Some((tenant.account(), Some(tenant.project()))),
                TenantPattern::Account(account) => Some((account, None)),
                TenantPattern::All => None,
            });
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
    use common_memory_store::MemoryStore;
    use common_model::ids::{RequestId, SpanId, TraceId};
    use common_model::otlp::encode::protobuf;
    use common_model::span::Span;
    use common_model::value::Attribute;
    use common_plan::contract::{BatchWrite, QueryContext, SpanSink as _, collect};

    const REST: &str = "rest = { full = \"2d\", one_in = 20 }\n";

    #[test]
    fn rules_can_be_an_inline_array_or_tables() {
        let text = "[[keep]]\nname = 'slow'\ntraceql = '{ traceDuration > 2s }'\ntenants = ['5:*', '6']\n\
                    [[keep]]\nname = 'all'\nlogsql = 'duration:>1s'\ntenants = ['5:1', '*']\n\
                    [rest]\nfull = '1w'\none_in = 0";
        let rules = parse(text, &ModelPrices::default(), &UsageKeys::default()).unwrap();
        assert_eq!((rules.full_days, rules.one_in), (7, 0));
        let is_for = |rule: usize, account, project| rules.keep[rule].applies_to(TenantId::new(account, project));
        assert!(is_for(0, 5, 3) && is_for(0, 6, 0) && !is_for(0, 6, 1) && is_for(1, 9, 9));
        assert_eq!(
            parse(EXAMPLE, &ModelPrices::default(), &UsageKeys::default())
                .unwrap()
                .keep
                .len(),
            1
        );
    }

    #[tokio::test]
    async fn a_call_without_a_model_matches_with_that_of_an_enclosing_span() {
        let model = |name: &str| Attribute::new("gen_ai.request.model", name);
        let usage = || Attribute::new("gen_ai.usage.input_tokens", 1_000_000i64);
        // Each span is the parent of the next.
        let traces = [
            vec![vec![model("large")], Vec::new(), vec![usage()]],
            vec![vec![model("large")], vec![model("small")], vec![usage()]],
            vec![vec![model("large")], vec![model("small"), usage()]],
            vec![Vec::new(), vec![usage()]],
            vec![vec![model("large"), usage()]],
        ];
        let mut spans = Vec::new();
        for (trace, levels) in (1u8..).zip(traces) {
            spans.extend((1u8..).zip(levels).map(|(id, attributes)| Span {
                trace_id: TraceId([trace; 16]),
                span_id: SpanId([id; 8]),
                parent_span_id: (id > 1).then(|| SpanId([id - 1; 8])),
                attributes,
                ..Span::default()
            }));
        }
        let store = MemoryStore::new();
        let tenant = TenantId::default();
        let otlp = protobuf(&spans);
        let batch = BatchWrite {
            tenant,
            request_id: RequestId::from_body(tenant, &otlp),
            otlp: otlp.into(),
        };
        store.write(batch).await.unwrap();

        let prices = "model = [{ match = 'large', input = 10 }, { match = 'small', input = 1 }]";
        let prices = ModelPrices::parse(prices).unwrap();
        for (search, expected) in [
            ("traceql = '{ genai:model = `large` }'", vec![1, 5]),
            ("traceql = '{ genai:request_model = `small` }'", vec![2, 3]),
            ("traceql = '{ genai:cost > 5 }'", vec![1, 5]),
            ("traceql = '{} | sum(genai:cost) > 0.5'", vec![1, 2, 3, 5]),
            ("logsql = '\"genai:model\":=small'", vec![2, 3]),
        ] {
            let text = format!("{REST}keep = [{{ name = 'a', {search} }}]");
            let rules = parse(&text, &prices, &UsageKeys::from_spans(&spans)).unwrap();
            let mut plan = rules.keep[0].search().unwrap();
            if let QueryShape::Summaries(query) = &mut plan.shape {
                query.limit = 10;
            }
            let result = collect(&store, plan, QueryContext::unlimited()).await.unwrap();
            let mut kept = Vec::from_iter(result.into_summaries().unwrap().iter().map(|trace| trace.trace_id.0[0]));
            kept.sort_unstable();
            assert_eq!(kept, expected, "{search}");
        }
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
            (rest("full = '2', one_in = 5"), "expected a duration"),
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
            (rule("logsql = 'derived:peer:=pay'"), "rules cannot use derived:peer"),
            (
                rule("traceql = '{} >> { derived:error != nil }'"),
                "rules cannot use derived:error",
            ),
            (rule("traceql = '{}', tenants = []"), "omit it"),
            (rule("traceql = '{}', tenants = ['shop']"), "invalid tenant"),
            (rule("logsql = 'timeout'"), "line 3"),
            (
                rule("logsql = '*' },\n{ name = 'a', logsql = '*'"),
                "line 4: rule \"a\": an earlier",
            ),
        ] {
            let reason = parse(&text, &ModelPrices::default(), &UsageKeys::default())
                .unwrap_err()
                .to_string();
            assert!(reason.contains(expected), "{text}: {reason}");
        }
    }
}
