//! Tempo's older search: `key=value` pairs in logfmt, which a trace must have all of, in whichever of its spans.

use super::{PlanError, Search};
use crate::go::logfmt;
use common::query::traces::{Choice, Stage};
use common::query::{Column, Comparison, Expr, Filter, Predicate, SpanField, TextMatch, TraceField};
use common::span::StatusCode;

/// Tags that a search may have.
const MAX_TAGS: usize = 50;

/// A search for traces that have all tags. Values match in part and in any case, as in Tempo.
pub(crate) fn search(tags: &str) -> Result<Search, PlanError> {
    check(tags)?;
    let tags = logfmt::read(tags);
    if tags.len() > MAX_TAGS {
        return Err(PlanError::Invalid(format!(
            "{} tags exceed the limit of {MAX_TAGS}",
            tags.len()
        )));
    }
    let wanted = tags.iter().map(|(key, value)| Choice::Spans(tag(key, value)));
    let all = wanted.reduce(|all, tag| Choice::Both(Box::new((all, tag))));
    Ok(Search::of_stages(all.map(Stage::Choose).into_iter().collect()))
}

/// An error where something else stands there than pairs: else a search would find what nobody asked for.
fn check(tags: &str) -> Result<(), PlanError> {
    let mut rest = tags.trim_start();
    while !rest.is_empty() {
        let wrong = || {
            let expected = "expected pairs such as service.name=shop or name=\"GET /cart\"";
            PlanError::Invalid(format!("tags: {expected}, got {rest:?}"))
        };
        let (key, behind) = rest.split_at(rest.find(['=', ' ']).unwrap_or(rest.len()));
        if key.is_empty() || key.contains('"') {
            return Err(wrong());
        }
        let behind = match behind.strip_prefix('=') {
            None => behind,
            Some(value) => match logfmt::quoted(value) {
                Some((_, length)) => value.get(length..).unwrap_or_default(),
                None => {
                    let (value, behind) = value.split_at(value.find(' ').unwrap_or(value.len()));
                    if value.contains(['=', '"']) {
                        return Err(wrong());
                    }
                    behind
                }
            },
        };
        if !behind.is_empty() && !behind.starts_with(' ') {
            return Err(wrong());
        }
        rest = behind.trim_start();
    }
    Ok(())
}

impl Search {
    /// The same for traces whose duration, in nanoseconds, compares like that.
    pub(crate) fn lasting(mut self, how: Comparison, nanos: i64) -> Self {
        let lasting = Filter::compare(Expr::Trace(TraceField::Duration), how, Expr::Value(nanos.into()));
        self.stages.push(Stage::Choose(Choice::Spans(lasting)));
        self
    }
}

fn tag(key: &str, value: &str) -> Filter {
    let of = match key {
        "name" => Column::Field(SpanField::Name).into(),
        "root.name" => Expr::Trace(TraceField::RootName),
        "root.service.name" => Expr::Trace(TraceField::RootService),
        "status.code" => return status(value),
        key => Expr::Any(vec![Column::span(key).into(), Column::resource(key).into()]),
    };
    let pattern = format!("(?i){}", regex::escape(value));
    Filter::value(of, Predicate::Text(TextMatch::Regex(pattern.into())))
}

fn status(name: &str) -> Filter {
    let status = match name {
        "ok" => StatusCode::OK,
        "error" => StatusCode::ERROR,
        "unset" => StatusCode::UNSET,
        _ => return Filter::None,
    };
    let code = Expr::Value(i64::from(status.0).into());
    Filter::compare(Column::Field(SpanField::StatusCode), Comparison::Equal, code)
}
