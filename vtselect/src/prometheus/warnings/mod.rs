//! Warnings about selectors that cannot match, or that may not mean what their author expects. In Prometheus, an
//! unknown series may still appear. Here the catalog is fixed, so an alert on it would look healthy forever.
//!
//! `names` and `matchers` need only the query. `labels` also needs the names of the stored attributes.

mod labels;
mod matchers;
mod names;

pub(super) use labels::LabelWarnings;

use super::selector::{alternatives, has_name, histogram_series, resolve_alternative, resolve_match_param};
use common_plan::contract::{CaveatReason, QueryCaveats};
use promql_parser::parser::token::{T_COUNT, T_GROUP};
use promql_parser::parser::{Expr, VectorSelector};

/// What the enclosing expression does with a selector.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SelectorUse {
    Values,
    /// An operation that accepts native histograms, and thus a name without a suffix.
    Histogram,
    Quantile,
    /// A `match[]` parameter.
    Discovery,
}

/// Adds the caveats of all selectors of a query.
pub(super) fn check_query(query: &Expr, caveats: &QueryCaveats) {
    let mut pending = vec![(query, SelectorUse::Values)];
    while let Some((expr, usage)) = pending.pop() {
        match expr {
            Expr::VectorSelector(selector) => check_selector(selector, usage, caveats),
            Expr::MatrixSelector(range) => check_selector(&range.vs, usage, caveats),
            Expr::Paren(inner) => pending.push((&*inner.expr, usage)),
            Expr::Unary(unary) => pending.push((&*unary.expr, usage)),
            Expr::Subquery(subquery) => pending.push((&*subquery.expr, usage)),
            Expr::Aggregate(aggregate) if matches!(aggregate.op.id(), T_COUNT | T_GROUP) => {
                pending.push((&*aggregate.expr, SelectorUse::Histogram));
            }
            Expr::Aggregate(aggregate) => pending.push((&*aggregate.expr, usage)),
            Expr::Binary(binary) => pending.extend([(&*binary.lhs, usage), (&*binary.rhs, usage)]),
            Expr::Call(call) => {
                let usage = match call.func.name {
                    "histogram_quantile" => SelectorUse::Quantile,
                    "absent" | "absent_over_time" => SelectorUse::Histogram,
                    name if name.starts_with("histogram_") => SelectorUse::Histogram,
                    _ => usage,
                };
                pending.extend(call.args.args.iter().map(|argument| (&**argument, usage)));
            }
            Expr::NumberLiteral(_) | Expr::StringLiteral(_) | Expr::Extension(_) => {}
        }
    }
}

/// Adds the caveats of a `match[]` selector.
pub(super) fn check_match_param(selector: &VectorSelector, caveats: &QueryCaveats) {
    if has_name(selector) {
        return check_selector(selector, SelectorUse::Discovery, caveats);
    }
    let matched = resolve_match_param(selector).unwrap_or_default();
    if matched.is_empty() {
        let warning = format!(
            "no span metric has all labels of {selector}: add a metric name, such as traces_spanmetrics_calls_total"
        );
        return caveats.add(CaveatReason::NoEffect, &warning);
    }
    let metrics: Vec<_> = matched.iter().map(|(metric, _)| *metric).collect();
    for list in alternatives(selector) {
        if let Some(warning) = matchers::check(&metrics, &list) {
            caveats.add(CaveatReason::NoEffect, &warning);
        }
    }
}

fn check_selector(selector: &VectorSelector, usage: SelectorUse, caveats: &QueryCaveats) {
    let histogram = match usage {
        SelectorUse::Values => None,
        SelectorUse::Quantile => histogram_series(selector, "_bucket"),
        SelectorUse::Histogram | SelectorUse::Discovery => histogram_series(selector, "_count"),
    };
    let add = |reason, warning: Option<String>| {
        if let Some(warning) = warning {
            caveats.add(reason, &warning);
        }
    };
    for list in alternatives(histogram.as_ref().unwrap_or(selector)) {
        let resolved = resolve_alternative(&list);
        if resolved.is_empty() {
            caveats.add(CaveatReason::NoEffect, &names::unknown_name(&list));
            continue;
        }
        for (_, name) in &resolved {
            add(CaveatReason::Interpretation, names::check_ambiguity(name));
        }
        let metrics: Vec<_> = resolved.iter().map(|(metric, _)| *metric).collect();
        if usage != SelectorUse::Discovery {
            add(CaveatReason::Interpretation, names::check_units(&metrics));
        }
        match matchers::check(&metrics, &list) {
            None if usage == SelectorUse::Quantile => {
                add(CaveatReason::NoEffect, matchers::check_quantile(&metrics, &list))
            }
            warning => add(CaveatReason::NoEffect, warning),
        }
    }
}
