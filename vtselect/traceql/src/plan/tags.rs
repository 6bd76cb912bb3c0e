//! Tempo's legacy tag search: `key=value` pairs in logfmt. A trace must have all of them, in any of its spans.

use super::{TraceQlPlanError, TraceQlSearch};
use common_model::span::StatusCode;
use common_plan::query::traces::{SpanSelector, SpanSetStage};
use common_plan::query::{Column, CompareOp, Predicate, SpanExpr, SpanField, SpanFilter, TextMatch, TraceField};
use vtselect_go_formats::logfmt;

/// Maximum number of tags in a search.
const MAX_TAGS: usize = 50;

/// Compiles a search for traces that have all tags. As in Tempo, values match as case-insensitive substrings.
pub fn compile_tag_search(tags: &str) -> Result<TraceQlSearch, TraceQlPlanError> {
    validate_pairs(tags)?;
    let tags = logfmt::parse(tags);
    if tags.len() > MAX_TAGS {
        return Err(TraceQlPlanError::Invalid(format!(
            "{} tags exceed the limit of {MAX_TAGS}",
            tags.len()
        )));
    }
    let selectors = tags
        .iter()
        .map(|(key, value)| SpanSelector::Spans(tag_filter(key, value)));
    let all = selectors.reduce(|all, tag| SpanSelector::Both(Box::new((all, tag))));
    Ok(TraceQlSearch::from_stages(
        all.map(SpanSetStage::Select).into_iter().collect(),
    ))
}

/// Fails if `tags` contains anything other than pairs. Otherwise a malformed search would return unintended results.
fn validate_pairs(tags: &str) -> Result<(), TraceQlPlanError> {
    let mut rest = tags.trim_start();
    while !rest.is_empty() {
        let syntax_error = || {
            let expected = "expected pairs such as service.name=shop or name=\"GET /cart\"";
            TraceQlPlanError::Invalid(format!("tags: {expected}, got {rest:?}"))
        };
        let (key, remainder) = rest.split_at(rest.find(['=', ' ']).unwrap_or(rest.len()));
        if key.is_empty() || key.contains('"') {
            return Err(syntax_error());
        }
        let remainder = match remainder.strip_prefix('=') {
            None => remainder,
            Some(value) => match logfmt::parse_quoted(value) {
                Some((_, length)) => value.get(length..).unwrap_or_default(),
                None => {
                    let (value, remainder) = value.split_at(value.find(' ').unwrap_or(value.len()));
                    if value.contains(['=', '"']) {
                        return Err(syntax_error());
                    }
                    remainder
                }
            },
        };
        if !remainder.is_empty() && !remainder.starts_with(' ') {
            return Err(syntax_error());
        }
        rest = remainder.trim_start();
    }
    Ok(())
}

impl TraceQlSearch {
    /// Restricts the search to traces whose duration satisfies `op` with `nanos`.
    pub fn with_duration_filter(mut self, op: CompareOp, nanos: i64) -> Self {
        let filter = SpanFilter::compare(SpanExpr::Trace(TraceField::Duration), op, SpanExpr::Value(nanos.into()));
        self.stages.push(SpanSetStage::Select(SpanSelector::Spans(filter)));
        self
    }
}

fn tag_filter(key: &str, value: &str) -> SpanFilter {
    let expr: SpanExpr = match key {
        "name" => Column::Field(SpanField::Name).into(),
        "root.name" => SpanExpr::Trace(TraceField::RootName),
        "root.service.name" => SpanExpr::Trace(TraceField::RootService),
        "status.code" => return status_filter(value),
        key => SpanExpr::Any(vec![Column::span(key).into(), Column::resource(key).into()]),
    };
    let pattern = TextMatch::Regex(format!("(?i){}", regex::escape(value)).into());
    let mut alternatives = vec![SpanFilter::value(expr.clone(), Predicate::Text(pattern.clone()))];
    // The string form of a list contains its elements, except those that JSON escapes.
    if value.contains(|c: char| c.is_control() || "\"\\<>&".contains(c)) {
        alternatives.push(SpanFilter::value(expr, Predicate::Like(pattern)));
    }
    SpanFilter::any(alternatives)
}

fn status_filter(name: &str) -> SpanFilter {
    let status = match name {
        "ok" => StatusCode::OK,
        "error" => StatusCode::ERROR,
        "unset" => StatusCode::UNSET,
        _ => return SpanFilter::None,
    };
    let code = SpanExpr::Value(i64::from(status.0).into());
    SpanFilter::compare(Column::Field(SpanField::StatusCode), CompareOp::Equal, code)
}
