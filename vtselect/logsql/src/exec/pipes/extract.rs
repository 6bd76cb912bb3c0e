//! `extract`: extracts fields from a string using a pattern of literals and placeholders.

use super::PipeCondition;
use super::overwrite::resolve_overwrite;
use crate::ast::pipes;
use crate::exec::{ArcStr, RowBlock, logfmt};
use crate::pattern::PatternStep;
use vtselect_go_formats::logfmt::parse_in_quotes;

pub(super) fn apply(args: &pipes::ExtractPipe, condition: &PipeCondition, rows: &mut RowBlock) {
    let steps = &args.steps;
    let names: Vec<&str> = named_steps(steps).map(|step| step.field.as_str()).collect();
    let extract = |value: &str| extract_values(steps, value).into_iter().map(ArcStr::from).collect();
    extract_columns(rows, &args.from, &names, condition, args.overwrite, extract);
}

/// Applies `extract` to the field `from` and stores the results, one per name, in the fields `names`.
pub(super) fn extract_columns(
    rows: &mut RowBlock,
    from: &str,
    names: &[&str],
    condition: &PipeCondition,
    overwrite: pipes::OverwriteMode,
    extract: impl Fn(&str) -> Vec<ArcStr>,
) {
    let mask = condition.mask(rows);
    let originals: Vec<Option<&[ArcStr]>> = names
        .iter()
        .map(|name| rows.column(name).map(|column| column.values.as_slice()))
        .collect();
    let mut columns = vec![Vec::with_capacity(rows.len()); names.len()];
    let source = rows.column(from).map(|column| column.values.as_slice());
    let mut last: Option<(ArcStr, Vec<ArcStr>)> = None;
    for row in 0..rows.len() {
        let value = source.and_then(|values| values.get(row)).cloned().unwrap_or_default();
        if mask.contains(row) && last.as_ref().is_none_or(|(seen, _)| *seen != value) {
            last = Some((value.clone(), extract(&value)));
        }
        for (i, (column, original)) in columns.iter_mut().zip(&originals).enumerate() {
            let original = original.and_then(|values| values.get(row)).cloned().unwrap_or_default();
            let found = last
                .as_ref()
                .filter(|_| mask.contains(row))
                .and_then(|(_, found)| found.get(i));
            column.push(match found {
                Some(found) => resolve_overwrite(overwrite, &original, found.clone()),
                None => original,
            });
        }
    }
    for (name, values) in names.iter().zip(columns) {
        rows.set(name, values);
    }
}

fn named_steps(steps: &[PatternStep]) -> impl Iterator<Item = &PatternStep> {
    steps.iter().filter(|step| !step.field.is_empty())
}

/// Returns the value of each named placeholder. If a literal is not found, all values from that point on are empty.
pub(super) fn extract_values(steps: &[PatternStep], text: &str) -> Vec<String> {
    let mut values = vec![String::new(); named_steps(steps).count()];
    let mut unfilled = values.iter_mut();
    let Some((_, mut rest)) = steps.first().and_then(|step| text.split_once(step.prefix.as_str())) else {
        return values;
    };
    for (i, step) in steps.iter().enumerate() {
        let next = steps.get(i + 1).map_or("", |next| next.prefix.as_str());
        let Some((value, tail)) = match_placeholder(step, next, rest) else {
            break;
        };
        if !step.field.is_empty()
            && let Some(target) = unfilled.next()
        {
            *target = value;
        }
        match tail {
            Some(tail) => rest = tail,
            None => break,
        }
    }
    values
}

/// Returns the placeholder's value, and the input after the following literal `next` if that is found. A quoted value
/// is unquoted, and the literal must then follow immediately.
fn match_placeholder<'t>(step: &PatternStep, next: &str, text: &'t str) -> Option<(String, Option<&'t str>)> {
    if let Some((value, length)) = parse_in_quotes(text, logfmt::QUOTES).filter(|_| step.option != "plain") {
        let tail = text.get(length..).and_then(|tail| tail.strip_prefix(next));
        return Some((value, tail));
    }
    if next.is_empty() {
        return Some((text.to_owned(), Some("")));
    }
    let (value, tail) = text.split_once(next)?;
    Some((value.to_owned(), Some(tail)))
}
