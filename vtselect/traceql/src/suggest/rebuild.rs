//! Rebuilds a query from its components, in whatever order they appear in the text: conditions, a function, and
//! grouping attributes.

use super::lenient_lexer::{LenientToken, LenientTokenKind, split_at_closing_brace};
use super::{conditions, wrap_in_braces};

/// Keywords that end a list of conditions without braces.
const CLAUSE_KEYWORDS: [&str; 4] = ["|", "by", "group", "where"];
const AGGREGATE_NAMES: [&str; 4] = ["avg", "min", "max", "sum"];

/// The query components found in the text.
#[derive(Default)]
struct QueryComponents {
    conditions: Vec<String>,
    has_filter: bool,
    /// Function names, in lowercase and without `_over_time`.
    functions: Vec<String>,
    /// The attribute that is aggregated.
    measured: Option<String>,
    quantiles: Vec<f64>,
    by: Vec<String>,
    /// `topk(5)`
    ranked: Option<String>,
}

/// Returns the query with its components in TraceQL order. Without a function it is a search, unless `force_metrics` is
/// set.
pub(super) fn rebuild_query(text: &str, mut tokens: &[LenientToken], force_metrics: bool) -> Option<String> {
    let mut parts = QueryComponents::default();
    while !tokens.is_empty() {
        tokens = parts.consume(text, tokens)?;
    }
    parts.conditions.retain(|conditions| !conditions.is_empty());
    let has_several = parts.conditions.len() > 1;
    let parenthesize = |part: &String| {
        if has_several && part.contains("||") {
            format!("({part})")
        } else {
            part.clone()
        }
    };
    let filter = wrap_in_braces(
        &parts
            .conditions
            .iter()
            .map(parenthesize)
            .collect::<Vec<_>>()
            .join(" && "),
    );
    if !force_metrics
        && parts.functions.is_empty()
        && parts.by.is_empty()
        && parts.measured.is_none()
        && parts.ranked.is_none()
    {
        return (!parts.conditions.is_empty() || parts.has_filter).then_some(filter);
    }
    let mut query = format!("{filter} | {}", parts.format_function()?);
    if !parts.by.is_empty() {
        query = format!("{query} by ({})", parts.by.join(", "));
    }
    Some(
        parts
            .ranked
            .iter()
            .fold(query, |query, ranked| format!("{query} | {ranked}")),
    )
}

impl QueryComponents {
    /// Consumes the component at the start of `tokens`, and returns the remaining tokens.
    fn consume<'p>(&mut self, text: &str, tokens: &'p [LenientToken]) -> Option<&'p [LenientToken]> {
        let (first, rest) = tokens.split_first()?;
        if first.is("{") {
            // Give up on a second filter, because the operator between the two would be lost.
            if std::mem::replace(&mut self.has_filter, true) {
                return None;
            }
            let (inside, rest) = split_at_closing_brace(rest);
            self.conditions.push(conditions::fix_conditions(text, inside)?);
            return Some(rest);
        }
        if conditions::starts_with_comparison(tokens) {
            let end = tokens.iter().position(|token| token.is_any(&CLAUSE_KEYWORDS));
            let (inside, rest) = tokens.split_at(end.unwrap_or(tokens.len()).max(1));
            self.conditions.push(conditions::fix_conditions(text, inside)?);
            return Some(rest);
        }
        if first.is("by") {
            return Some(self.consume_group_by(rest));
        }
        if first.kind == LenientTokenKind::Range
            || first.is_any(&["(", ")", ",", "|", "where", "filter", "group", "stats"])
        {
            return Some(rest);
        }
        let LenientTokenKind::Word(word) = &first.kind else {
            return None;
        };
        match rest {
            [open, count, rest @ ..] if first.is_any(&["topk", "bottomk"]) && open.is("(") => {
                self.ranked = Some(format!("{}({})", word.to_lowercase(), count.text()?));
                return Some(rest);
            }
            // These stand for all spans, or for a Prometheus metric derived from them.
            _ if word == "*" || word.contains("spanmetrics") || word.starts_with("traces_span") => {}
            _ if is_function(word) => self.add_function(word),
            _ => self.add_argument(word)?,
        }
        Some(rest)
    }

    fn consume_group_by<'p>(&mut self, tokens: &'p [LenientToken]) -> &'p [LenientToken] {
        let end = tokens
            .iter()
            .position(|token| token.is(")") || token.is_any(&CLAUSE_KEYWORDS));
        let (names, rest) = tokens.split_at(end.unwrap_or(tokens.len()));
        // `le` is the bucket label of a Prometheus histogram, not an attribute.
        let names = names.iter().filter_map(LenientToken::text).filter(|name| *name != "le");
        self.by.extend(names.map(conditions::suggest_attribute_name));
        rest
    }

    fn add_function(&mut self, word: &str) {
        let name = function_name(word);
        self.quantiles.extend(parse_percentile(&name));
        self.functions.push(name);
    }

    /// Records `word` as a quantile or as the measured attribute.
    fn add_argument(&mut self, word: &str) -> Option<()> {
        let name = conditions::suggest_attribute_name(word);
        match word.parse::<f64>() {
            Ok(number) if self.has_quantiles() => {
                self.quantiles.push(if number > 1.0 { number / 100.0 } else { number })
            }
            // Without a function, the intent is only clear for a duration.
            Err(_) if self.measured.is_none() && (!self.functions.is_empty() || name.ends_with("uration")) => {
                self.measured = Some(name)
            }
            _ => return None,
        }
        Some(())
    }

    fn has_any_function(&self, names: &[&str]) -> bool {
        self.functions.iter().any(|name| names.contains(&name.as_str()))
    }

    fn has_quantiles(&self) -> bool {
        !self.quantiles.is_empty() || self.has_any_function(&["quantile", "percentile", "histogram_quantile"])
    }

    fn format_function(&self) -> Option<String> {
        let measured = self.measured.as_deref().unwrap_or("duration");
        let aggregate = self
            .functions
            .iter()
            .rfind(|name| AGGREGATE_NAMES.contains(&name.as_str()));
        let is_duration = measured.ends_with("uration");
        Some(match aggregate {
            _ if self.has_quantiles() || self.functions.is_empty() && self.measured.is_some() => {
                let quantiles: Vec<String> = self.quantiles.iter().map(f64::to_string).collect();
                let quantiles = if quantiles.is_empty() {
                    "0.5, 0.95".to_owned()
                } else {
                    quantiles.join(", ")
                };
                format!("quantile_over_time({measured}, {quantiles})")
            }
            _ if self.has_any_function(&["histogram"]) => format!("histogram_over_time({measured})"),
            Some(aggregate)
                if self.measured.is_some() && !self.has_any_function(&["rate", "irate", "increase", "count"]) =>
            {
                format!("{aggregate}_over_time({measured})")
            }
            // This is the name of some other metric, so it is unknown which spans it counts.
            _ if !is_duration => return None,
            _ if self.has_any_function(&["rate", "irate"]) => "rate()".to_owned(),
            Some(aggregate) if aggregate != "sum" && !self.has_any_function(&["increase", "count"]) => {
                format!("{aggregate}_over_time({measured})")
            }
            _ => "count_over_time()".to_owned(),
        })
    }
}

fn function_name(word: &str) -> String {
    word.to_lowercase().trim_end_matches("_over_time").to_owned()
}

pub(super) fn is_function(word: &str) -> bool {
    const OTHER_FUNCTION_NAMES: [&str; 8] = [
        "rate",
        "irate",
        "increase",
        "count",
        "quantile",
        "percentile",
        "histogram",
        "histogram_quantile",
    ];
    let name = function_name(word);
    AGGREGATE_NAMES.contains(&name.as_str())
        || OTHER_FUNCTION_NAMES.contains(&name.as_str())
        || parse_percentile(&name).is_some()
}

/// Returns the quantile that a function name such as `p95` denotes.
fn parse_percentile(name: &str) -> Option<f64> {
    match name {
        "median" => Some(0.5),
        "p100" => Some(1.0),
        name => {
            let digits = name
                .strip_prefix('p')
                .filter(|digits| (2..=3).contains(&digits.len()))?;
            format!("0.{digits}").parse().ok()
        }
    }
}
