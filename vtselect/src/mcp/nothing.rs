//! Why nothing was found. A model that is told only that would go on guessing, or conclude that all is well.

use super::inquiry::Inquiry;
use super::report::{Outcome, Refusal, Report};
use super::selection::{Condition, Selection, all_of, compared, parts, text_of};
use super::tools::list_attributes::{self, names, values};
use super::words::{self, NAME_BYTES, SECOND, VALUE_BYTES, counted, during, nearest, quoted};
use crate::findings::{count_each, newest_start};
use crate::tempo::metrics::filter_of_field;
use crate::tempo::traceql::ast::{Body, Constant, Field, Operator, Query, Spanset, Stage};
use crate::tempo::traceql::attribute::{Attribute, Intrinsic, Name};
use crate::tempo::traceql::{Type, corrected, parse};
use common::query::{Comparison, Filter};
use common::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use common::value::AttrValue;
use serde_json::{Value, json};

/// Conditions that are counted, and those without spans that are looked into.
const COUNTED: usize = 12;
const LOOKED_INTO: usize = 3;
/// Names and values among which the one is looked for that was meant.
const CANDIDATES: usize = 2_000;

/// Explains why a selection has no spans. `beside` are conditions of other filters of the call. Where it has some, `otherwise` is said.
pub(super) fn explain(inquiry: &Inquiry, selection: &Selection, beside: Vec<Condition>, otherwise: &str) -> Outcome {
    inquiry.session.partial().check_empty_result()?;
    let (range, staged) = (selection.range, staged(selection));
    let own = with_filters(selection.conditions.clone())?;
    let together = own.iter().fold(Filter::All, |all, (_, filter)| all.and(filter.clone()));
    let mut each = own;
    each.extend(with_filters(staged.into_iter().chain(beside).collect())?);
    each.truncate(COUNTED);
    let filters = [Filter::All, together.clone()].into_iter();
    let filters: Vec<Filter> = filters.chain(each.iter().map(|(_, filter)| filter.clone())).collect();
    let counts = inquiry.find(&Filter::All, |reader| count_each(reader, range, filters))?;
    let (&[all, matching], counts) = counts.split_first_chunk().unwrap_or((&[0, 0], &[]));
    if all == 0 {
        return without_spans(inquiry, range);
    }
    let mut report = Report::new(match matching {
        0 => format!("Nothing found among the {} {}.", counted(all, "span"), during(range)),
        _ => format!("{otherwise} {}.", during(range)),
    });
    let mut mended: Vec<(&Condition, Field)> = Vec::new();
    let unmet = each.iter().zip(counts).filter(|(_, count)| **count == 0);
    for ((condition, _), _) in unmet.clone().take(LOOKED_INTO) {
        // An attribute may have too many values to look at them. The answer stands without.
        let (reason, meant) = look_into(inquiry, range, &condition.field).unwrap_or_default();
        report.line(format!("No span has {}.{reason}", shown(condition)));
        mended.extend(meant.map(|meant| (condition, meant)));
    }
    if let Some(changes) = changes(inquiry, &mended) {
        return Err(inquiry.mended(Refusal(report), changes));
    }
    if matching == 0 && unmet.count() == 0 {
        report.line("Each condition matches some spans, but no span matches all of them:");
        let lines = each.iter().zip(counts);
        let lines = lines.map(|((condition, _), count)| format!("- {}: {}", shown(condition), counted(*count, "span")));
        report.list(lines, each.len(), 1_200);
    }
    if matching == 0 {
        // A rare span may be looked for in all that is stored: a day is cheap enough.
        let around = TimeRange::new(UnixNanos(range.start.0.saturating_sub(NANOS_PER_DAY)), inquiry.now);
        match inquiry.find(&together, |reader| newest_start(reader, around))? {
            Some(at) => propose_time(&mut report, inquiry, range, at, "matching span"),
            None => report.next(
                &list_attributes::TOOL,
                &Selection::all(range).arguments(Vec::new(), json!({})),
            ),
        }
    }
    Ok(report)
}

fn staged(selection: &Selection) -> Vec<Condition> {
    let query = Query {
        body: Body::Traces(selection.stages.clone()),
        hints: Vec::new(),
    };
    Condition::all_in("where", &query)
}

/// Those that can be counted without reading whole traces.
fn with_filters(conditions: Vec<Condition>) -> Result<Vec<(Condition, Filter)>, Refusal> {
    let mut found = Vec::new();
    for condition in conditions {
        let filter = filter_of_field(&condition.field)?;
        found.extend((!filter.needs_trace()).then_some((condition, filter)));
    }
    Ok(found)
}

fn shown(condition: &Condition) -> String {
    match text_of(&condition.field) {
        text if text.len() <= 2 * VALUE_BYTES => text,
        text => quoted(&text, VALUE_BYTES),
    }
}

fn without_spans(inquiry: &Inquiry, range: TimeRange) -> Outcome {
    let mut report = Report::new(format!("There are no spans {}.", during(range)));
    let newest = |range| inquiry.find(&Filter::All, |reader| newest_start(reader, range));
    // Spans of the future are those of a wrong clock, unless there are no others.
    let past = newest(TimeRange::new(UnixNanos(0), inquiry.now))?;
    match past.map_or_else(|| newest(TimeRange::ALL), |at| Ok(Some(at)))? {
        Some(at) => propose_time(&mut report, inquiry, range, at, "span"),
        None => report.line(format!(
            "Tenant {} has no spans at any time. The headers in the client's configuration select the tenant.",
            inquiry.tenant
        )),
    }
    Ok(report)
}

fn propose_time(report: &mut Report, inquiry: &Inquiry, range: TimeRange, at: UnixNanos, what: &str) {
    let (began, now) = (words::time(at), words::time(inquiry.now));
    report.line(format!("The newest {what} started at {began}. It is now {now}."));
    let end = at.0.saturating_add(SECOND);
    let start = end.saturating_sub((range.end.0 - range.start.0).max(SECOND));
    let [start, end] = words::ends(TimeRange::new(UnixNanos(start), UnixNanos(end)));
    report.next(
        inquiry.tool,
        &inquiry.arguments.with(json!({"start": start, "end": end})),
    );
}

/// What is to be said of a condition that no span meets, and the one that was probably meant.
fn look_into(inquiry: &Inquiry, range: TimeRange, field: &Field) -> Result<(String, Option<Field>), Refusal> {
    let Field::Binary(how, sides) = field else {
        return Ok(Default::default());
    };
    let (Field::Attribute(attribute), Field::Value(value)) = &**sides else {
        return Ok(Default::default());
    };
    if is_unknown(inquiry, range, attribute)? {
        let Some(meant) = meant_name(inquiry, range, attribute)? else {
            return Ok((" No span has this attribute.".to_owned(), None));
        };
        let reason = format!(
            " No span has this attribute; did you mean {}?",
            words::attribute(&meant)
        );
        return Ok((reason, Some(compared(meant, *how, value.clone()))));
    }
    let is_equal = *how == Operator::Compare(Comparison::Equal);
    if !is_equal || !matches!(attribute.type_of(), Type::Any | Type::Text) {
        return Ok(Default::default());
    }
    let (known, _) = values(inquiry, &Selection::all(range), attribute, CANDIDATES)?;
    let known = known.into_iter().map(|(value, _)| value);
    let meant = match value {
        Constant::Text(text) => known.clone().find(|known| known.to_text() == **text).or_else(|| {
            let texts = known.clone().filter(|known| known.as_str().is_some());
            // Digits that differ are no typing error: version 1.3 is not meant by 1.2.
            let digits = |text: &str| text.replace(|letter: char| !letter.is_ascii_digit(), "");
            nearest(text, texts, |known| known.as_str().unwrap_or_default().into())
                .filter(|known| digits(text).is_empty() || digits(text) == digits(&known.to_text()))
        }),
        // Some send numbers as texts.
        other => known.clone().find(|known| known.to_text() == other.to_string()),
    };
    let constant = meant.as_ref().and_then(constant).filter(|meant| meant != value);
    let shown = |value: AttrValue| words::value(&value, NAME_BYTES);
    Ok(match (meant, constant) {
        (Some(meant), Some(constant)) => {
            let field = compared(attribute.clone(), *how, constant);
            (format!(" Did you mean {}?", shown(meant)), Some(field))
        }
        _ => {
            let frequent: Vec<String> = known.take(5).map(shown).collect();
            let reason = (!frequent.is_empty()).then(|| format!(" Its most frequent values: {}.", frequent.join(", ")));
            (reason.unwrap_or_default(), None)
        }
    })
}

fn constant(value: &AttrValue) -> Option<Constant> {
    match value {
        AttrValue::Str(text) => Some(Constant::Text(text.clone())),
        AttrValue::Int(number) => Some(Constant::Int(*number)),
        AttrValue::Bool(value) => Some(Constant::Bool(*value)),
        _ => None,
    }
}

/// Whether it is an attribute that no span has.
pub(super) fn is_unknown(inquiry: &Inquiry, range: TimeRange, attribute: &Attribute) -> Result<bool, Refusal> {
    if !matches!(attribute.name, Name::Key(..)) || attribute.of_parent {
        return Ok(false);
    }
    let is_there = compared(
        attribute.clone(),
        Operator::Compare(Comparison::NotEqual),
        Constant::Nil,
    );
    let found = inquiry.find(&filter_of_field(&is_there)?, |reader| newest_start(reader, range))?;
    Ok(found.is_none())
}

/// The attribute or field that is nearest to one that no span has, in whichever scope.
pub(super) fn meant_name(inquiry: &Inquiry, range: TimeRange, of: &Attribute) -> Result<Option<Attribute>, Refusal> {
    let stored = names(inquiry, range, Filter::All)?.into_iter().map(|(name, _)| name);
    let fields = Intrinsic::offered().filter(|name| !name.contains(':'));
    let known = stored.take(CANDIDATES).chain(fields.filter_map(Attribute::intrinsic));
    Ok(nearest(&of.key(), known, |known| known.key().to_string().into()))
}

/// The arguments that have the conditions which were meant.
fn changes(inquiry: &Inquiry, mended: &[(&Condition, Field)]) -> Option<Value> {
    let meant = |field: Field| {
        let found = mended.iter().find(|(condition, _)| condition.field == field);
        found.map_or(field, |(_, meant)| meant.clone())
    };
    let mut changes = json!({});
    for (condition, field) in mended {
        changes[condition.argument] = match (condition.argument, field) {
            ("service" | "operation", Field::Binary(_, sides)) => match &sides.1 {
                Field::Value(Constant::Text(text)) => text.to_string(),
                _ => return None,
            },
            (argument, _) => {
                let query = parse(inquiry.arguments.text(argument)?).ok()?;
                let query = query.with_conditions(&|field| all_of(parts(field).into_iter().map(meant).collect()));
                // A field in the place of an attribute may want its value in another form: `status = error`.
                let text = query_text(&query);
                parse(&text).map_or_else(|_| corrected(&text), |_| Some(text.clone()))?
            }
        }
        .into();
    }
    (!mended.is_empty()).then_some(changes)
}

fn query_text(query: &Query) -> String {
    match &query.body {
        Body::Traces(stages) if query.hints.is_empty() => match stages.as_slice() {
            [Stage::Spans(Spanset::Filter(field))] => {
                let conditions: Vec<String> = parts(field).iter().map(text_of).collect();
                format!("{{ {} }}", conditions.join(" && "))
            }
            _ => query.to_string(),
        },
        _ => query.to_string(),
    }
}
