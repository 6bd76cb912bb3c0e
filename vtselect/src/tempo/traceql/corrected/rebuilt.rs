//! Takes from a text what a query has, in whichever order it stands there: conditions, a function, and what to group by.

use super::pieces::{Meaning, Piece, in_braces};
use super::{braced, conditions};

/// Words at which conditions without braces end.
const CLAUSES: [&str; 4] = ["|", "by", "group", "where"];
const SUMMARIES: [&str; 4] = ["avg", "min", "max", "sum"];

/// What a text has.
#[derive(Default)]
struct Parts {
    conditions: Vec<String>,
    has_filter: bool,
    /// In small letters and without `_over_time`
    functions: Vec<String>,
    /// What is measured
    of: Option<String>,
    quantiles: Vec<f64>,
    by: Vec<String>,
    /// `topk(5)`
    ranked: Option<String>,
}

/// The query in TraceQL's order. Without a function it is one for traces, unless it has to count.
pub(super) fn query(text: &str, mut pieces: &[Piece], counts: bool) -> Option<String> {
    let mut parts = Parts::default();
    while !pieces.is_empty() {
        pieces = parts.take(text, pieces)?;
    }
    parts.conditions.retain(|conditions| !conditions.is_empty());
    let are_several = parts.conditions.len() > 1;
    let beside = |part: &String| match are_several && part.contains("||") {
        true => format!("({part})"),
        false => part.clone(),
    };
    let filter = braced(&parts.conditions.iter().map(beside).collect::<Vec<_>>().join(" && "));
    if !counts && parts.functions.is_empty() && parts.by.is_empty() && parts.of.is_none() && parts.ranked.is_none() {
        return (!parts.conditions.is_empty() || parts.has_filter).then_some(filter);
    }
    let mut query = format!("{filter} | {}", parts.function()?);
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

impl Parts {
    /// Takes the first pieces, and gives the rest.
    fn take<'p>(&mut self, text: &str, pieces: &'p [Piece]) -> Option<&'p [Piece]> {
        let (first, rest) = pieces.split_first()?;
        if first.is("{") {
            // What stands between two filters would be lost.
            if std::mem::replace(&mut self.has_filter, true) {
                return None;
            }
            let (inside, rest) = in_braces(rest);
            self.conditions.push(conditions::mended(text, inside)?);
            return Some(rest);
        }
        if conditions::begins(pieces) {
            let end = pieces.iter().position(|piece| piece.is_any(&CLAUSES));
            let (inside, rest) = pieces.split_at(end.unwrap_or(pieces.len()).max(1));
            self.conditions.push(conditions::mended(text, inside)?);
            return Some(rest);
        }
        if first.is("by") {
            return Some(self.take_groups(rest));
        }
        if first.meaning == Meaning::Range || first.is_any(&["(", ")", ",", "|", "where", "filter", "group", "stats"]) {
            return Some(rest);
        }
        let Meaning::Word(word) = &first.meaning else {
            return None;
        };
        match rest {
            [open, count, rest @ ..] if first.is_any(&["topk", "bottomk"]) && open.is("(") => {
                self.ranked = Some(format!("{}({})", word.to_lowercase(), count.text()?));
                return Some(rest);
            }
            // All spans, or a metric of Prometheus that is made of them.
            _ if word == "*" || word.contains("spanmetrics") || word.starts_with("traces_span") => {}
            _ if is_function(word) => self.take_function(word),
            _ => self.take_argument(word)?,
        }
        Some(rest)
    }

    fn take_groups<'p>(&mut self, pieces: &'p [Piece]) -> &'p [Piece] {
        let end = pieces.iter().position(|piece| piece.is(")") || piece.is_any(&CLAUSES));
        let (names, rest) = pieces.split_at(end.unwrap_or(pieces.len()));
        // The buckets of a histogram are no attribute.
        let names = names.iter().filter_map(Piece::text).filter(|name| *name != "le");
        self.by.extend(names.map(conditions::corrected_name));
        rest
    }

    fn take_function(&mut self, word: &str) {
        let name = function_name(word);
        self.quantiles.extend(percentile(&name));
        self.functions.push(name);
    }

    /// A quantile, or what is measured.
    fn take_argument(&mut self, word: &str) -> Option<()> {
        let name = conditions::corrected_name(word);
        match word.parse::<f64>() {
            Ok(number) if self.has_quantiles() => {
                self.quantiles.push(if number > 1.0 { number / 100.0 } else { number })
            }
            // Without a function, only of a duration it is plain what is wanted.
            Err(_) if self.of.is_none() && (!self.functions.is_empty() || name.ends_with("uration")) => {
                self.of = Some(name)
            }
            _ => return None,
        }
        Some(())
    }

    fn has(&self, names: &[&str]) -> bool {
        self.functions.iter().any(|name| names.contains(&name.as_str()))
    }

    fn has_quantiles(&self) -> bool {
        !self.quantiles.is_empty() || self.has(&["quantile", "percentile", "histogram_quantile"])
    }

    fn function(&self) -> Option<String> {
        let of = self.of.as_deref().unwrap_or("duration");
        let summary = self.functions.iter().rfind(|name| SUMMARIES.contains(&name.as_str()));
        let is_duration = of.ends_with("uration");
        Some(match summary {
            _ if self.has_quantiles() || self.functions.is_empty() && self.of.is_some() => {
                let at: Vec<String> = self.quantiles.iter().map(f64::to_string).collect();
                let at = if at.is_empty() {
                    "0.5, 0.95".to_owned()
                } else {
                    at.join(", ")
                };
                format!("quantile_over_time({of}, {at})")
            }
            _ if self.has(&["histogram"]) => format!("histogram_over_time({of})"),
            Some(summary) if self.of.is_some() && !self.has(&["rate", "irate", "increase", "count"]) => {
                format!("{summary}_over_time({of})")
            }
            // The name of another metric: nobody knows which spans it counts.
            _ if !is_duration => return None,
            _ if self.has(&["rate", "irate"]) => "rate()".to_owned(),
            Some(summary) if summary != "sum" && !self.has(&["increase", "count"]) => {
                format!("{summary}_over_time({of})")
            }
            _ => "count_over_time()".to_owned(),
        })
    }
}

fn function_name(word: &str) -> String {
    word.to_lowercase().trim_end_matches("_over_time").to_owned()
}

fn is_function(word: &str) -> bool {
    const OTHERS: [&str; 8] = [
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
    SUMMARIES.contains(&name.as_str()) || OTHERS.contains(&name.as_str()) || percentile(&name).is_some()
}

/// The quantile that a function such as `p95` is called after.
fn percentile(name: &str) -> Option<f64> {
    match name {
        "median" => Some(0.5),
        name => {
            let digits = name
                .strip_prefix('p')
                .filter(|digits| (2..=3).contains(&digits.len()))?;
            format!("0.{digits}").parse().ok()
        }
    }
}
