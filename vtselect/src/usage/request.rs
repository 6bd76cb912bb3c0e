//! Parses a usage request and builds its plan. Times are rounded to whole hours, the granularity at which storage knows
//! usage without reading spans, or to whole days for `by=tenant`.

use common_base::config::Period;
use common_model::ids::TenantId;
use common_model::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use common_plan::query::scalar::TimeRole;
use common_plan::query::text_filter::TextFilter;
use common_plan::query::usage::{SpanUsageQuery, UsageQuery};
use common_plan::query::{Column, Predicate, QueryPlan, QueryShape, SpanField, SpanFilter};
use std::time::Duration;
use utoipa::IntoParams;
use vtselect_runner::http::UrlParams;
use vtselect_runner::query::{ParamError, parse_time_param};

const KNOWN_PARAMS: [&str; 7] = ["by", "where", "start", "end", "step", "limit", "allow_partial_response"];

/// Prefix of a `where` condition on the attribute key.
const KEY_CONDITION_PREFIX: &str = "key=";

const NANOS_PER_HOUR: u64 = NANOS_PER_DAY / 24;

const DEFAULT_LIMIT: usize = 100;
const MAX_ROWS: usize = 10_000;
const MAX_CONDITIONS: usize = 16;
/// Number of steps before the end if no start is given.
const DEFAULT_STEPS: u64 = 30;
const MAX_STEPS: u64 = 1_000;
/// Maximum number of rows times steps.
const MAX_POINTS: usize = 200_000;

#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "only describes the parameters")]
pub(super) struct UsageParams {
    /// The dimension: `tenant` (default), `service`, `operation`, `key` (the size of each attribute), or an attribute
    /// name such as `team`, `resource.team` or `span.team`.
    by: Option<String>,
    /// Conditions of the form `NAME=VALUE`, such as `service=shop`. `NAME` is a dimension. Not valid with `by=tenant`.
    #[param(rename = "where")]
    conditions: Option<Vec<String>>,
    /// Only spans that start at or after this time: a date, RFC 3339, Unix seconds, or a relative time such as
    /// `now-7d`.
    start: Option<String>,
    /// Only spans that start before this time.
    end: Option<String>,
    /// Adds a time series with this step, such as `1h` or `1d`. Without `start`, it has 30 steps.
    step: Option<String>,
    /// Maximum number of rows. The rest are summed in `others`.
    #[param(default = 100, minimum = 1, maximum = 10000)]
    limit: Option<usize>,
}

/// The dimension by which usage is broken down.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum UsageDimension {
    Tenant,
    /// Attribute keys and the other parts of a span.
    Key,
    /// The value of the first of these columns that is set.
    Value(Vec<Column>),
}

/// The validated parameters of `GET /select/usage`.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct UsageRequest {
    /// The `by` parameter as it was given.
    pub(super) by_name: String,
    pub(super) by: UsageDimension,
    filter: SpanFilter,
    /// If set, only the bytes of the attribute or span part with this name are counted.
    pub(super) key: Option<String>,
    pub(super) start: Option<UnixNanos>,
    /// Exclusive end of the range of span start times.
    pub(super) end: Option<UnixNanos>,
    /// The start time of each step. Empty if there are no steps.
    pub(super) times: Vec<UnixNanos>,
    pub(super) limit: usize,
}

impl UsageRequest {
    /// Parses and validates the parameters.
    ///
    /// # Errors
    /// Fails if a parameter is unknown, repeated or invalid.
    pub(super) fn parse(params: &UrlParams, now: UnixNanos) -> Result<Self, ParamError> {
        if let Some(unknown) = params.names().find(|name| !KNOWN_PARAMS.contains(name)) {
            return Err(ParamError::Unknown {
                name: unknown.to_owned(),
                known: KNOWN_PARAMS.to_vec(),
            });
        }
        if let Some(repeated) = KNOWN_PARAMS
            .iter()
            .find(|name| **name != "where" && params.all(name).count() > 1)
        {
            return Err(ParamError::Repeated(repeated));
        }
        let by_name = params.get("by").unwrap_or("tenant");
        let by = match by_name {
            "tenant" => UsageDimension::Tenant,
            "key" => UsageDimension::Key,
            name => UsageDimension::Value(resolve_columns(name)?),
        };
        if by == UsageDimension::Tenant && params.has("where") {
            return Err(ParamError::InvalidCombination(
                "where filters the spans of one tenant: use a different by, such as service",
            ));
        }
        let mut request = Self {
            by_name: by_name.to_owned(),
            by,
            filter: parse_filter(params)?,
            key: parse_key(params)?,
            start: parse_time_param(params, "start", TimeRole::Start, now)?,
            end: parse_time_param(params, "end", TimeRole::End, now)?,
            times: Vec::new(),
            limit: parse_limit(params)?,
        };
        request.align_range(params.get("step"), now)?;
        Ok(request)
    }

    /// Widens the range to whole hours or days, and divides it into steps.
    fn align_range(&mut self, step: Option<&str>, now: UnixNanos) -> Result<(), ParamError> {
        let granularity = if self.by == UsageDimension::Tenant {
            NANOS_PER_DAY
        } else {
            NANOS_PER_HOUR
        };
        let step = step.map(|text| parse_step(text, granularity)).transpose()?;
        let unit = step
            .filter(|step| step % NANOS_PER_DAY == 0)
            .map_or(granularity, |_| NANOS_PER_DAY);
        let end = self.end.or(step.map(|_| UnixNanos(now.0 + 1)));
        if self.start.zip(end).is_some_and(|(start, end)| start >= end) {
            return Err(ParamError::InvalidCombination("start must be before end"));
        }
        self.start = self.start.map(|start| UnixNanos(start.0 - start.0 % unit));
        self.end = end.map(|end| UnixNanos(end.0.div_ceil(unit).saturating_mul(unit)));
        let Some((step, end)) = step.zip(self.end) else {
            return Ok(());
        };
        let default_start = UnixNanos(end.0.saturating_sub(step.saturating_mul(DEFAULT_STEPS)));
        let start = *self.start.get_or_insert(default_start);
        let steps = (end.0 - start.0).div_ceil(step);
        if steps > MAX_STEPS || steps as usize * self.limit > MAX_POINTS {
            return Err(ParamError::TooManySteps {
                steps,
                max_steps: MAX_STEPS,
                max_points: MAX_POINTS,
            });
        }
        self.times = (0..steps).map(|number| UnixNanos(start.0 + number * step)).collect();
        Ok(())
    }

    /// True if the request is about parts of spans, for which only bytes are known.
    pub(super) fn is_by_part(&self) -> bool {
        self.by == UsageDimension::Key || self.key.is_some()
    }

    pub(super) fn range(&self) -> TimeRange {
        let last = self
            .end
            .map_or(UnixNanos::MAX, |end| UnixNanos(end.0.saturating_sub(1)));
        TimeRange::new(self.start.unwrap_or_default(), last)
    }

    pub(super) fn plan(&self, tenant: TenantId) -> QueryPlan {
        let span_query = |by: &[Column]| {
            UsageQuery::Spans(SpanUsageQuery {
                by_part: self.is_by_part(),
                by: by.to_vec(),
                bounds: self.times.clone(),
            })
        };
        QueryPlan {
            tenant,
            range: self.range(),
            filter: self.filter.clone(),
            shape: QueryShape::Usage(match &self.by {
                UsageDimension::Tenant => UsageQuery::Disk,
                UsageDimension::Key => span_query(&[]),
                UsageDimension::Value(columns) => span_query(columns),
            }),
        }
    }
}

/// Resolves a name to columns. An attribute without a level is looked up on the resource first, then on the span.
fn resolve_columns(name: &str) -> Result<Vec<Column>, ParamError> {
    let either = |key: &str| vec![Column::resource(key), Column::span(key)];
    Ok(match (name, name.split_once('.')) {
        ("service" | "service.name", _) => vec![Column::service()],
        ("operation", _) => vec![Column::Field(SpanField::Name)],
        ("", _) | (_, Some(("" | "resource" | "span", ""))) => {
            return Err(ParamError::InvalidAttributeName(name.to_owned()));
        }
        ("tenant" | "key", _) => return Err(ParamError::ReservedAttributeName(name.to_owned())),
        (_, Some(("resource", key))) => vec![Column::resource(key)],
        (_, Some(("span", key))) => vec![Column::span(key)],
        (_, Some(("", key))) => either(key),
        (key, _) => either(key),
    })
}

/// Combines all `where=NAME=VALUE` conditions. Each selects the spans that `by=NAME` would put in the row for that
/// value.
fn parse_filter(params: &UrlParams) -> Result<SpanFilter, ParamError> {
    if params.all("where").count() > MAX_CONDITIONS {
        return Err(ParamError::invalid(
            "where",
            format!("may be given at most {MAX_CONDITIONS} times"),
        ));
    }
    let mut span_conditions = params
        .all("where")
        .filter(|text| !text.starts_with(KEY_CONDITION_PREFIX));
    span_conditions.try_fold(SpanFilter::All, |all, text| {
        let syntax_error = || {
            ParamError::unparsable(
                "where",
                format!("expected NAME=VALUE, such as service=shop; got {text:?}"),
            )
        };
        let (name, value) = text.split_once('=').ok_or_else(syntax_error)?;
        let mut alternatives = Vec::new();
        let mut all_missing = SpanFilter::All;
        for column in resolve_columns(name)? {
            let equals =
                |text: &str| SpanFilter::Test(column.clone(), Predicate::Field(TextFilter::Exact(text.to_owned())));
            alternatives.push(all_missing.clone().and(equals(value)));
            all_missing = all_missing.and(!SpanFilter::Test(column, Predicate::Exists));
        }
        Ok(all.and(if value.is_empty() {
            all_missing
        } else {
            SpanFilter::any(alternatives)
        }))
    })
}

fn parse_key(params: &UrlParams) -> Result<Option<String>, ParamError> {
    let mut keys = params
        .all("where")
        .filter_map(|text| text.strip_prefix(KEY_CONDITION_PREFIX));
    match (keys.next(), keys.next()) {
        (key, None) => Ok(key.map(str::to_owned)),
        _ => Err(ParamError::invalid("where", "may specify at most one key")),
    }
}

fn parse_step(text: &str, granularity: u64) -> Result<u64, ParamError> {
    let step: Duration = Period::parse_seconds(text)
        .map_err(|error| ParamError::unparsable("step", error))?
        .into();
    let step = u64::try_from(step.as_nanos())
        .ok()
        .filter(|step| *step > 0 && step % granularity == 0);
    step.ok_or_else(|| match granularity {
        NANOS_PER_HOUR => ParamError::invalid("step", "must be whole hours, such as 1h or 1d"),
        _ => ParamError::InvalidCombination("with by=tenant, step must be whole days, such as 1d"),
    })
}

fn parse_limit(params: &UrlParams) -> Result<usize, ParamError> {
    let Some(text) = params.get("limit") else {
        return Ok(DEFAULT_LIMIT);
    };
    let limit = text.parse().ok().filter(|limit| (1..=MAX_ROWS).contains(limit));
    limit.ok_or_else(|| ParamError::unexpected("limit", format!("a number from 1 to {MAX_ROWS}"), text))
}
