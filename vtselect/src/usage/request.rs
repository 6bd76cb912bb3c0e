//! What a call asks, and its plan. Times are whole hours, by which storage knows usage without reading spans; of tenants whole days.

use crate::http::Params;
use common::config::Period;
use common::ids::TenantId;
use common::query::scalar::parse_rfc3339;
use common::query::text_filter::TextFilter;
use common::query::usage::{SpanUsage, UsageQuery};
use common::query::{Column, Filter, Plan, Predicate, Shape, SpanField};
use common::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use std::time::Duration;

const KNOWN: [&str; 7] = ["by", "where", "start", "end", "step", "limit", "allow_partial_response"];

/// How a condition on keys begins.
const KEY: &str = "key=";

const HOUR: u64 = NANOS_PER_DAY / 24;

const USUAL_LIMIT: usize = 100;
const MOST_ROWS: usize = 10_000;
const MOST_CONDITIONS: usize = 16;
/// Steps before the end, where no start is given.
const USUAL_STEPS: u64 = 30;
const MOST_STEPS: u64 = 1_000;
/// Rows times steps.
const MOST_POINTS: usize = 200_000;

/// What usage is told apart by.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Dimension {
    Tenant,
    /// Of attributes, and the other parts of a span
    Key,
    /// The value of the first of these columns that has one
    Value(Vec<Column>),
}

#[derive(Clone, PartialEq, Debug)]
pub(super) struct UsageRequest {
    /// As it was written
    pub(super) by_name: String,
    pub(super) by: Dimension,
    filter: Filter,
    /// Only the bytes of the attribute or the part with this name count
    pub(super) key: Option<String>,
    pub(super) start: Option<UnixNanos>,
    /// What starts at this time is not in it
    pub(super) end: Option<UnixNanos>,
    /// When each step begins; none where there are no steps
    pub(super) times: Vec<UnixNanos>,
    pub(super) limit: usize,
}

impl UsageRequest {
    /// # Errors
    /// With what is wrong with it.
    pub(super) fn of(params: &Params, now: UnixNanos) -> Result<Self, String> {
        if let Some(unknown) = params.names().find(|name| !KNOWN.contains(name)) {
            return Err(format!(
                "unknown parameter {unknown:?}; valid parameters: {}",
                KNOWN.join(", ")
            ));
        }
        if let Some(twice) = KNOWN
            .iter()
            .find(|name| **name != "where" && params.all(name).count() > 1)
        {
            return Err(format!("{twice} is given more than once"));
        }
        let by_name = params.get("by").unwrap_or("tenant");
        let by = match by_name {
            "tenant" => Dimension::Tenant,
            "key" => Dimension::Key,
            name => Dimension::Value(columns(name)?),
        };
        if by == Dimension::Tenant && params.has("where") {
            return Err("where filters the spans of one tenant: use a different by, such as service".to_owned());
        }
        let mut request = Self {
            by_name: by_name.to_owned(),
            by,
            filter: filter(params)?,
            key: key(params)?,
            start: time(params, "start")?,
            end: time(params, "end")?,
            times: Vec::new(),
            limit: limit(params)?,
        };
        request.cut(params.get("step"), now)?;
        Ok(request)
    }

    /// Widens the range to whole hours or days, and divides it into steps.
    fn cut(&mut self, step: Option<&str>, now: UnixNanos) -> Result<(), String> {
        let least = if self.by == Dimension::Tenant {
            NANOS_PER_DAY
        } else {
            HOUR
        };
        let step = step.map(|text| step_of(text, least)).transpose()?;
        let unit = step
            .filter(|step| step % NANOS_PER_DAY == 0)
            .map_or(least, |_| NANOS_PER_DAY);
        let end = self.end.or(step.map(|_| UnixNanos(now.0 + 1)));
        if self.start.zip(end).is_some_and(|(start, end)| start >= end) {
            return Err("start must be before end".to_owned());
        }
        self.start = self.start.map(|start| UnixNanos(start.0 - start.0 % unit));
        self.end = end.map(|end| UnixNanos(end.0.div_ceil(unit).saturating_mul(unit)));
        let Some((step, end)) = step.zip(self.end) else {
            return Ok(());
        };
        let usual = UnixNanos(end.0.saturating_sub(step.saturating_mul(USUAL_STEPS)));
        let start = *self.start.get_or_insert(usual);
        let steps = (end.0 - start.0).div_ceil(step);
        if steps > MOST_STEPS || steps as usize * self.limit > MOST_POINTS {
            return Err(format!(
                "{steps} steps are too many: the limits are {MOST_STEPS} steps, and {MOST_POINTS} points across all rows. Use a larger \
                 step"
            ));
        }
        self.times = (0..steps).map(|number| UnixNanos(start.0 + number * step)).collect();
        Ok(())
    }

    /// Whether it is about parts of spans, which have bytes and nothing else.
    pub(super) fn is_by_part(&self) -> bool {
        self.by == Dimension::Key || self.key.is_some()
    }

    pub(super) fn range(&self) -> TimeRange {
        let last = self
            .end
            .map_or(UnixNanos::MAX, |end| UnixNanos(end.0.saturating_sub(1)));
        TimeRange::new(self.start.unwrap_or_default(), last)
    }

    pub(super) fn plan(&self, tenant: TenantId) -> Plan {
        let of_spans = |by: &[Column]| {
            UsageQuery::Spans(SpanUsage {
                by_part: self.is_by_part(),
                by: by.to_vec(),
                bounds: self.times.clone(),
            })
        };
        Plan {
            tenant,
            range: self.range(),
            filter: self.filter.clone(),
            shape: Shape::Usage(match &self.by {
                Dimension::Tenant => UsageQuery::Disk,
                Dimension::Key => of_spans(&[]),
                Dimension::Value(columns) => of_spans(columns),
            }),
        }
    }
}

/// The columns that a name stands for. An attribute without a level is the resource's, or else the span's.
fn columns(name: &str) -> Result<Vec<Column>, String> {
    let either = |key: &str| vec![Column::resource(key), Column::span(key)];
    Ok(match (name, name.split_once('.')) {
        ("service" | "service.name", _) => vec![Column::service()],
        ("operation", _) => vec![Column::Field(SpanField::Name)],
        ("", _) | (_, Some(("" | "resource" | "span", ""))) => {
            return Err(format!("{name:?} is not an attribute name"));
        }
        ("tenant" | "key", _) => return Err(format!("write an attribute of this name as .{name}")),
        (_, Some(("resource", key))) => vec![Column::resource(key)],
        (_, Some(("span", key))) => vec![Column::span(key)],
        (_, Some(("", key))) => either(key),
        (key, _) => either(key),
    })
}

/// What all `where=NAME=VALUE` say: each leaves the spans of the row that `by=NAME` has for this value.
fn filter(params: &Params) -> Result<Filter, String> {
    if params.all("where").count() > MOST_CONDITIONS {
        return Err(format!("where may be given at most {MOST_CONDITIONS} times"));
    }
    let mut of_spans = params.all("where").filter(|text| !text.starts_with(KEY));
    of_spans.try_fold(Filter::All, |all, text| {
        let wrong = || format!("where: expected NAME=VALUE, such as service=shop; got {text:?}");
        let (name, value) = text.split_once('=').ok_or_else(wrong)?;
        let (mut ways, mut without) = (Vec::new(), Filter::All);
        for column in columns(name)? {
            let is = |text: &str| Filter::Test(column.clone(), Predicate::Field(TextFilter::Exact(text.to_owned())));
            ways.push(without.clone().and(is(value)));
            without = without.and(!Filter::Test(column, Predicate::Exists));
        }
        Ok(all.and(if value.is_empty() { without } else { Filter::any(ways) }))
    })
}

fn key(params: &Params) -> Result<Option<String>, String> {
    let mut keys = params.all("where").filter_map(|text| text.strip_prefix(KEY));
    match (keys.next(), keys.next()) {
        (key, None) => Ok(key.map(str::to_owned)),
        _ => Err("where may specify at most one key".to_owned()),
    }
}

fn time(params: &Params, name: &str) -> Result<Option<UnixNanos>, String> {
    let Some(text) = params.get(name) else { return Ok(None) };
    // Milliseconds are too many to be seconds.
    let seconds = text
        .parse::<u32>()
        .ok()
        .map(|seconds| UnixNanos::from_secs(seconds.into()));
    let written = |text: &str| Some(UnixNanos(u64::try_from(parse_rfc3339(text)?).ok()?));
    let found = seconds
        .or_else(|| written(text))
        .or_else(|| written(&format!("{text}T00:00:00Z")));
    let why = || {
        format!(
            "{name} must be a date such as 2026-12-20, a time such as 2026-12-20T08:00:00Z, or a Unix timestamp in seconds"
        )
    };
    found.map(Some).ok_or_else(why)
}

fn step_of(text: &str, least: u64) -> Result<u64, String> {
    let step: Duration = Period::parse_seconds(text)
        .map_err(|error| format!("step: {error}"))?
        .into();
    let step = u64::try_from(step.as_nanos())
        .ok()
        .filter(|step| *step > 0 && step % least == 0);
    step.ok_or_else(|| match least {
        HOUR => "step must be whole hours, such as 1h or 1d".to_owned(),
        _ => "with by=tenant, step must be whole days, such as 1d".to_owned(),
    })
}

fn limit(params: &Params) -> Result<usize, String> {
    let Some(text) = params.get("limit") else {
        return Ok(USUAL_LIMIT);
    };
    let limit = text.parse().ok().filter(|limit| (1..=MOST_ROWS).contains(limit));
    limit.ok_or_else(|| format!("limit must be a number from 1 to {MOST_ROWS}; got {text:?}"))
}
