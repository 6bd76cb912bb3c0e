//! Parses the arguments that all endpoints share, from the URL and from a form in the request body.

use axum::body::Body;
use axum::extract::Request;
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use common_model::ids::TenantId;
use common_model::pasted::trim_pasted;
use common_model::time::UnixNanos;
use common_plan::query::scalar::{DAY, TimeArgument, TimeError, TimeRole};
use common_server::http::victoriatraces::{RouteGroup, check_options};
use common_server::running_queries::QueryCaller;
use common_server::tenancy::tenant_from_headers;
use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::Value;
use std::fmt::{self, Write as _};
use std::time::Duration;
use url::form_urlencoded;
use utoipa::IntoParams;

use super::error::LogsqlApiError;
use super::multipart;
use super::window::{RequestWindow, StepGrid};
use vtselect_logsql::ast::{LogsqlFilter, LogsqlQuery};
use vtselect_logsql::fields::suggest_field;
use vtselect_logsql::quote::AlwaysQuoted;
use vtselect_logsql::value::{parse_duration, parse_time};
use vtselect_logsql::{
    LogsqlParseError, ParseContext, TypoSeverity, corrected_query, parse_query, parse_tolerantly, parse_user_filter,
    quote_if_needed,
};
use vtselect_runner::http::{UrlParams, read_body};
use vtselect_runner::query::{ParamError, QueryLanguage, QueryRequest, ResultKind};

/// Maximum size of a form body.
const MAX_FORM_BYTES: usize = 4 << 20;

/// The arguments that [`LogsqlArgs::is_enabled`] reads, and the spellings of their values.
const SWITCHES: [&str; 7] = [
    "explain",
    "extrapolate",
    "few",
    "ignore_pipes",
    "keep_const_fields",
    "overlap",
    "raw",
];
const ON: [&str; 6] = ["1", "t", "true", "y", "yes", "on"];
const OFF: [&str; 6] = ["0", "f", "false", "n", "no", "off"];

/// Maximum number of characters of a value that a warning repeats.
const MAX_QUOTED_CHARS: usize = 32;

/// The arguments of all endpoints that take only a filter.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "only describes the parameters")]
pub(super) struct LogsqlFilterParams {
    /// A LogsQL filter without pipes. `*` matches all spans.
    query: String,
    /// Start of the time range: RFC 3339, a date, a Unix timestamp, or a duration before now such as `5m`.
    start: Option<String>,
    /// Exclusive end of the time range, in the same formats.
    end: Option<String>,
    /// The time that relative time filters in the query refer to. Default: `end`, or now.
    time: Option<String>,
    /// Further filters, each in LogsQL or as a JSON object that maps fields to their allowed values.
    extra_filters: Option<Vec<String>>,
    /// Further filters on stream fields, in the same formats.
    extra_stream_filters: Option<Vec<String>>,
    /// Drops the pipes of the query instead of rejecting it.
    ignore_pipes: Option<bool>,
    /// A time limit for the query, such as `10s`.
    timeout: Option<String>,
    /// Keeps the query out of the log and the list of running queries.
    redact_query: Option<bool>,
    /// Responds with a report on the query's execution instead of the described result.
    explain: Option<bool>,
}

/// The raw arguments of a request, with its tenant and caller.
#[derive(Debug)]
pub(super) struct LogsqlArgs {
    params: UrlParams,
    pub(super) tenant: TenantId,
    caller: QueryCaller,
    pub(super) is_from_browser: bool,
    /// Arrival time of the request, in Unix nanoseconds.
    pub(super) now: i64,
    zone_offset: i64,
    /// The mildest typo that fails the request. Milder ones cause a warning.
    rejected_typos: TypoSeverity,
}

/// A request with its parsed query, including the filters that its arguments add.
#[derive(Debug)]
pub(super) struct LogsqlRequest {
    pub(super) args: LogsqlArgs,
    pub(super) query: LogsqlQuery,
    /// The time range given by `start` and `end`.
    pub(super) window: RequestWindow,
    /// True if the query's own `_time` filter has a lower bound.
    pub(super) has_own_start: bool,
    /// The evaluation time of the query, in Unix nanoseconds.
    pub(super) eval_time: i64,
    pub(super) timeout: Option<Duration>,
    /// True if spans are counted by their sampling rate.
    pub(super) extrapolates: bool,
    pub(super) result_kind: ResultKind,
    /// The message about a typo with which the query runs anyway.
    pub(super) typo_warning: Option<String>,
}

impl LogsqlRequest {
    /// Counts spans by their sampling rate, even without `extrapolate=1`.
    pub(super) fn extrapolated(mut self) -> Self {
        self.extrapolates = true;
        self
    }

    fn with_range(mut self) -> Self {
        self.window.restrict(&mut self.query);
        self
    }

    /// Parses the query again with another evaluation time, and adds the request's time range.
    pub(super) fn query_at(&self, eval_time: i64) -> Result<LogsqlQuery, LogsqlApiError> {
        let (mut query, _) = self.args.parse_query(eval_time)?;
        self.window.restrict(&mut query);
        Ok(query)
    }

    /// Rejects a field that spans have under a different name. The check is skipped if the query has pipes, which can
    /// create any field.
    pub(super) fn check_field(&self, field: &str) -> Result<(), LogsqlApiError> {
        match suggest_field(field).filter(|_| self.query.pipes.is_empty()) {
            Some(suggestion) => Err(LogsqlApiError::bad_request(format!(
                "expected a span field, found field={field}; write field={suggestion}"
            ))),
            None => Ok(()),
        }
    }

    /// Builds the `QueryRequest` that identifies the caller and says whether a partial result is acceptable. The
    /// query's options take precedence over the request's arguments.
    pub(super) fn query_request(&self) -> Result<QueryRequest, LogsqlApiError> {
        let args = &self.args;
        let text = self.query.to_string();
        let mut request = QueryRequest::new(&args.caller, &text, self.result_kind, &args.params)?;
        request.allow_partial = self.query.options.allow_partial_response.or(request.allow_partial);
        Ok(request)
    }
}

/// Content type of a form body that is encoded like a URL query string.
const URL_ENCODED: &str = "application/x-www-form-urlencoded";

/// True if `content_type`, ignoring its parameters, is `media_type`.
fn has_media_type(content_type: &str, media_type: &str) -> bool {
    let name = content_type.split_once(';').map_or(content_type, |(name, _)| name);
    name.trim().eq_ignore_ascii_case(media_type)
}

/// All browsers name Mozilla, but so does PowerShell.
fn is_from_browser(headers: &HeaderMap) -> bool {
    let header = |name| {
        headers
            .get(name)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
    };
    let agent = header("user-agent");
    (agent.starts_with("Mozilla/") && !agent.contains("PowerShell"))
        || headers.contains_key("sec-fetch-site")
        || header("accept").contains("application/xhtml+xml")
}

fn is_one_of(value: &str, spellings: &[&str]) -> bool {
    spellings.iter().any(|spelling| value.eq_ignore_ascii_case(spelling))
}

fn quote_start(value: &str) -> String {
    let start: String = value.chars().take(MAX_QUOTED_CHARS).collect();
    format!("{start:?}")
}

async fn read_form(body: Body) -> Result<String, LogsqlApiError> {
    let bytes = read_body(body, MAX_FORM_BYTES, "form").await?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn invalid_form(error: impl std::fmt::Display) -> LogsqlApiError {
    LogsqlApiError::bad_request(format!("cannot read the form: {error}"))
}

impl LogsqlArgs {
    /// Reads the arguments of a request. The body is used only if its content type is a URL-encoded or multipart form.
    /// Its arguments come before those of the URL.
    pub(super) async fn from_request(request: Request) -> Result<Self, LogsqlApiError> {
        let (parts, body) = request.into_parts();
        let tenant =
            tenant_from_headers(&parts.headers).map_err(|error| LogsqlApiError::bad_request(error.to_string()))?;
        let content_type = parts.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let mut text = match content_type {
            Some(kind) if has_media_type(kind, URL_ENCODED) => read_form(body).await?,
            Some(kind) if has_media_type(kind, multipart::MEDIA_TYPE) => {
                let fields = multipart::parse_fields(kind, &read_form(body).await?).map_err(invalid_form)?;
                form_urlencoded::Serializer::new(String::new())
                    .extend_pairs(fields)
                    .finish()
            }
            _ => String::new(),
        };
        text.push('&');
        text.push_str(parts.uri.query().unwrap_or_default());
        // This route reads no spans, so there is nothing to restrict.
        if !parts.uri.path().ends_with("/corrected_query") {
            check_options(RouteGroup::Logsql, &text, &parts.headers)
                .map_err(|error| LogsqlApiError::bad_request(error.to_string()))?;
        }
        let now = UnixNanos::now().0;
        Ok(Self {
            params: UrlParams::parse(Some(&text)),
            tenant,
            caller: QueryCaller::from_extensions(&parts.extensions),
            is_from_browser: is_from_browser(&parts.headers),
            now: i64::try_from(now).unwrap_or(i64::MAX),
            zone_offset: local_zone_offset(),
            // In VictoriaTraces, a rule on a field that no span has is healthy, and may record a count of 0.
            rejected_typos: if parts.uri.path().contains("/stats_query") {
                TypoSeverity::Malformed
            } else {
                TypoSeverity::UnknownField
            },
        })
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.params.get(name)
    }

    pub(super) fn get_all(&self, name: &str) -> Vec<String> {
        self.params.all(name).map(str::to_owned).collect()
    }

    pub(super) fn set_default(&mut self, name: &str, value: &str) {
        self.params.set_default(name, value);
    }

    /// Fails if the request has an argument that is not in `known`.
    pub(super) fn reject_unknown(&self, known: &[&'static str]) -> Result<(), LogsqlApiError> {
        let is_known = |name: &str| known.contains(&name);
        let Some(name) = self.params.names().find(|name| !is_known(name)) else {
            return Ok(());
        };
        let error = ParamError::Unknown {
            name: name.chars().take(MAX_QUOTED_CHARS).collect(),
            known: known.to_vec(),
        };
        Err(LogsqlApiError::bad_request(error.to_string()))
    }

    /// Returns the required `field` argument.
    pub(super) fn required_field(&self) -> Result<String, LogsqlApiError> {
        let field = self.get("field").map(str::to_owned);
        field.ok_or_else(|| LogsqlApiError::bad_request("missing 'field' query arg"))
    }

    /// Parses an argument as a non-negative integer. Returns 0 if it is missing.
    pub(super) fn get_u64(&self, name: &str) -> Result<u64, LogsqlApiError> {
        let Some(text) = self.get(name) else { return Ok(0) };
        match text.parse::<i64>() {
            Ok(number) => u64::try_from(number)
                .map_err(|_| LogsqlApiError::bad_request(format!("{name:?} cannot be smaller than 0; got {number}"))),
            Err(error) => Err(LogsqlApiError::bad_request(format!(
                "cannot parse integer {name:?}={text:?}: {error}"
            ))),
        }
    }

    /// Parses an argument as a duration in nanoseconds. A number without a unit is in seconds.
    pub(super) fn get_duration(&self, name: &str, default: &str) -> Result<i64, LogsqlApiError> {
        let text = self.get(name).unwrap_or(default);
        let seconds = || {
            text.parse::<f64>()
                .ok()
                .filter(|s| s.is_finite())
                .map(|s| (s * 1e9) as i64)
        };
        parse_duration(text)
            .or_else(seconds)
            .ok_or_else(|| LogsqlApiError::bad_request(format!("cannot parse duration {name:?}={text:?}")))
    }

    /// True if the boolean argument `name` is set. Clients of VictoriaLogs may send any value for that, so an unknown one
    /// causes a [warning](Self::switch_warning) instead of an error.
    pub(super) fn is_enabled(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| !is_one_of(value, &OFF))
    }

    /// Returns a warning if a boolean argument has an unknown value.
    pub(super) fn switch_warning(&self) -> Option<String> {
        let is_unknown = |value: &&str| !is_one_of(value, &ON) && !is_one_of(value, &OFF);
        SWITCHES.into_iter().find_map(|name| {
            let value = quote_start(self.get(name).filter(is_unknown)?);
            Some(format!("{name}={value} is read as true: expected true or false"))
        })
    }

    /// Returns the warning for a response in JSON lines, if `format` asks for something else.
    pub(super) fn format_warning(&self) -> Option<String> {
        let is_json = |format: &&str| is_one_of(format, &["json", "jsonl", "ndjson"]);
        let format = quote_start(self.get("format").filter(|format| !is_json(format))?);
        Some(format!(
            "format={format} is ignored, and the response has JSON lines: the only other format is csv"
        ))
    }

    /// Parses an argument as a timestamp in Unix nanoseconds. Besides the forms of all APIs, it accepts those of a
    /// `_time` filter, and as there, a time without a zone is local.
    fn get_time(&self, name: &str, role: TimeRole) -> Result<Option<i64>, LogsqlApiError> {
        let Some(text) = self.get(name).map(trim_pasted) else {
            return Ok(None);
        };
        let parse = |text: &str| parse_time(text, self.now, self.zone_offset).map(|time| time.ns);
        // A filter needs a zone after a fraction of a second.
        let as_in_filter = parse(text)
            .or_else(|| parse(&format!("{text}Z"))?.checked_sub(self.zone_offset))
            .or_else(|| parse(&with_lowercase_units(text)));
        // In a filter, `2026` is a year, and `-60` is a minute ago.
        let is_timestamp = text.len() != 4 && !text.starts_with('-');
        match (TimeArgument::parse(text, role), as_in_filter) {
            (Err(error @ TimeError::Implausible { .. }), _) if is_timestamp => Err(error),
            (Ok(TimeArgument::Timestamp(time)), _) if text.parse::<f64>().is_ok() => Ok(time.0.cast_signed()),
            (_, Some(nanos)) => Ok(nanos),
            (time, None) => time.map(|time| time.resolve(UnixNanos(self.now.cast_unsigned())).0.cast_signed()),
        }
        .map(Some)
        .map_err(|error| LogsqlApiError::bad_request(format!("cannot parse time {name:?}={text:?}: {error}")))
    }

    fn timeout(&self) -> Result<Option<Duration>, LogsqlApiError> {
        if self.get("timeout").is_none() {
            return Ok(None);
        }
        let nanos = self.get_duration("timeout", "0s")?;
        Ok(u64::try_from(nanos).ok().filter(|ns| *ns > 0).map(Duration::from_nanos))
    }

    /// Parses the query and adds the filters and time range from the arguments.
    pub(super) fn into_query(self) -> Result<LogsqlRequest, LogsqlApiError> {
        self.into_query_without_range().map(LogsqlRequest::with_range)
    }

    /// Like [`Self::into_query`], for endpoints that take only a filter. Pipes are rejected, or dropped if
    /// `ignore_pipes` is set.
    pub(super) fn into_filter(mut self) -> Result<LogsqlRequest, LogsqlApiError> {
        // VictoriaTraces has none of these endpoints, so no existing query needs a typo to be accepted.
        self.rejected_typos = TypoSeverity::CanMatch;
        let request = self.into_query()?;
        match request.query.pipes.first() {
            None => Ok(request),
            Some(pipe) => Err(LogsqlApiError::bad_request(format!(
                "the query must be a filter without pipes: remove [{pipe}] and everything after it, or set ignore_pipes=1"
            ))),
        }
    }

    /// Like [`Self::into_query`], but widens the time range to whole steps.
    pub(super) fn into_step_aligned_query(self, steps: StepGrid) -> Result<LogsqlRequest, LogsqlApiError> {
        let mut request = self.into_query_without_range()?;
        request.window = request.window.aligned_to(steps);
        Ok(request.with_range())
    }

    /// Like [`Self::into_query`], but does not add the request's time range to the query.
    pub(super) fn into_query_without_range(self) -> Result<LogsqlRequest, LogsqlApiError> {
        let start = self.get_time("start", TimeRole::Start)?;
        let end = self.get_time("end", TimeRole::End)?;
        // Here a date is in the default time zone, and may also be a month or a year.
        if let Some((from, text)) = start.zip(self.get("end").map(trim_pasted))
            && let Some(period) = parse_time(text, self.now, self.zone_offset)
            && period.last_ns.saturating_sub(period.ns) >= DAY - 1
            && (period.ns..=period.last_ns).contains(&from)
        {
            return Err(LogsqlApiError::bad_request(TimeError::EndDateExcludesStart.to_string()));
        }
        if let (Some(from), Some(to)) = (start, end)
            && to < from
        {
            let from = self.get("start").unwrap_or_default();
            let to = self.get("end").unwrap_or_default();
            return Err(LogsqlApiError::bad_request(format!(
                "end={to} is before start={from}: the time range is empty"
            )));
        }
        let eval_time = self.get_time("time", TimeRole::Start)?.or(end).unwrap_or(self.now);
        let (query, typo_warning) = self.parse_query(eval_time)?;
        Ok(LogsqlRequest {
            timeout: self.timeout()?,
            extrapolates: self.is_enabled("extrapolate"),
            result_kind: ResultKind::Numbers,
            typo_warning,
            has_own_start: query.time_range().start > 0,
            args: self,
            query,
            window: RequestWindow {
                start: start.unwrap_or(i64::MIN),
                end: end.unwrap_or(i64::MAX),
            },
            eval_time,
        })
    }

    /// Parses the query, and applies `ignore_pipes` and the extra filters. Also returns a warning about a typo.
    fn parse_query(&self, eval_time: i64) -> Result<(LogsqlQuery, Option<String>), LogsqlApiError> {
        let context = ParseContext {
            now: eval_time.saturating_sub(1),
            zone_offset: self.zone_offset,
        };
        let (mut query, mut typo_warning) = match self.get("query") {
            Some(text) => parse_tolerantly(text, &context, self.rejected_typos)
                .map_err(|error| parse_error_with_hint(text, &context, &error))?,
            None => {
                return Err(LogsqlApiError::bad_request(
                    "cannot parse query []: missing query; context: []",
                ));
            }
        };
        if self.is_enabled("ignore_pipes") {
            query.drop_pipes();
        }
        add_global_filters(&mut query);
        for text in self
            .get_all("extra_filters")
            .iter()
            .filter(|text| !text.trim().is_empty())
        {
            query.add_filter(&extra_filter(text, &context)?);
        }
        for text in self
            .get_all("extra_stream_filters")
            .iter()
            .filter(|text| !text.trim().is_empty())
        {
            query.add_filter(&extra_stream_filter(text, &context)?);
        }
        if let Err(error) = query.adapt_to_spans() {
            if error.severity() >= self.rejected_typos {
                return Err(LogsqlApiError::bad_request(format!(
                    "cannot parse query [{query}]: {error}"
                )));
            }
            typo_warning = typo_warning.or_else(|| Some(error.to_string()));
        }
        Ok((query, typo_warning))
    }
}

/// Converts `2H` to `2h`. `M` stays, because it could mean minutes or months.
fn with_lowercase_units(time: &str) -> String {
    let parts: Vec<String> = time.split('M').map(str::to_lowercase).collect();
    parts.join("M").replace("Ms", "ms")
}

/// Builds the error for a query that cannot be parsed, with a hint if it is in another language or has a typo.
fn parse_error_with_hint(text: &str, context: &ParseContext, error: &LogsqlParseError) -> LogsqlApiError {
    LogsqlApiError::bad_request(
        match (corrected_query(text, context), QueryLanguage::LogsQl.hint_for(text)) {
            (_, Some(hint)) => format!("{error}\n{hint}"),
            // The web UI turns this line into a button.
            (Some(suggestion), None) => format!("{error}\ndid you mean: {suggestion}"),
            (None, None) => error.to_string(),
        },
    )
}

/// Applies the `global_filter` option of a query and of its subqueries.
fn add_global_filters(query: &mut LogsqlQuery) {
    query.for_each_query(&mut |query| {
        if let Some(filter) = &query.options.global_filter {
            let original = std::mem::replace(&mut query.filter, LogsqlFilter::Any);
            query.filter = LogsqlFilter::and(vec![(**filter).clone(), original]);
        }
    });
}

/// Fields with their allowed values. If a field is repeated, all of its conditions must hold.
type AllowedValues = Vec<(String, Vec<String>)>;

/// Reads all members of a JSON object. A map would drop repeated keys, and so weaken a restriction.
struct MembersVisitor;

impl<'de> Visitor<'de> for MembersVisitor {
    type Value = Vec<(String, Value)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}

fn json_members(text: &str) -> serde_json::Result<Vec<(String, Value)>> {
    let mut reader = serde_json::Deserializer::from_str(text);
    let members = reader.deserialize_map(MembersVisitor)?;
    reader.end()?;
    Ok(members)
}

/// Parses a filter given as LogsQL or as JSON: `{"f":"v","g":["a","b"]}`.
fn extra_filter(text: &str, context: &ParseContext) -> Result<LogsqlFilter, LogsqlApiError> {
    let Some(allowed) = parse_json_filter(text)? else {
        return parse_extra_filter(text, context);
    };
    let mut out = String::new();
    for (field, values) in allowed {
        let values: Vec<_> = values.iter().map(|value| quote_if_needed(value)).collect();
        let field = quote_if_needed(&field);
        // Writing to a `String` cannot fail.
        let _ = match values.as_slice() {
            [value] => write!(out, "{field}:={value} "),
            values => write!(out, "{field}:in({}) ", values.join(",")),
        };
    }
    parse_extra_filter(if out.is_empty() { "*" } else { &out }, context)
}

/// Like [`extra_filter`], but for stream labels.
fn extra_stream_filter(text: &str, context: &ParseContext) -> Result<LogsqlFilter, LogsqlApiError> {
    let Some(allowed) = parse_json_filter(text)? else {
        return parse_extra_filter(text, context);
    };
    let label = |(label, values): (String, Vec<String>)| {
        let label = quote_if_needed(&label);
        match values.as_slice() {
            [value] => format!("{label}={}", AlwaysQuoted(value)),
            values => {
                let values: Vec<_> = values.iter().map(|value| regex::escape(value)).collect();
                format!("{label}=~{}", AlwaysQuoted(&values.join("|")))
            }
        }
    };
    let labels: Vec<String> = allowed.into_iter().map(label).collect();
    parse_extra_filter(&format!("{{{}}}", labels.join(",")), context)
}

/// Rejects all typos, because a proxy may restrict access with the filter, and a negated typo matches every span.
fn parse_extra_filter(text: &str, context: &ParseContext) -> Result<LogsqlFilter, LogsqlApiError> {
    let invalid = |reason: String| LogsqlApiError::bad_request(format!("cannot parse extra filter: {reason}"));
    let filter = parse_user_filter(text, context).map_err(|error| invalid(error.to_string()))?;
    // The filter is adapted later with the whole query, which tolerates some invalid values.
    let mut alone = parse_query(text, context).map_err(|error| invalid(error.to_string()))?;
    alone.adapt_to_spans().map_err(|error| invalid(error.to_string()))?;
    Ok(filter)
}

/// Parses a JSON object whose members are values or lists of values. Returns `None` if `text` does not start like one.
fn parse_json_filter(text: &str) -> Result<Option<AllowedValues>, LogsqlApiError> {
    let inside = text.trim_start().strip_prefix('{').unwrap_or_default();
    if !inside.trim_start().starts_with('"') {
        return Ok(None);
    }
    let parsed = match json_members(text) {
        Ok(parsed) => parsed,
        // A stream selector may start with a quoted label.
        Err(_) if !text.contains("\":") => return Ok(None),
        Err(error) => {
            return Err(LogsqlApiError::bad_request(format!(
                "cannot parse extra filter {text}: {error}"
            )));
        }
    };
    let mut allowed = AllowedValues::new();
    for (field, value) in parsed {
        let values: Option<Vec<String>> = match value {
            Value::Array(values) => values.iter().map(json_to_field_value).collect(),
            value => json_to_field_value(&value).map(|value| vec![value]),
        };
        let values = values.ok_or_else(|| {
            LogsqlApiError::bad_request(format!(
                "cannot parse extra filter {text}: expected a value or a list of values for {field:?}"
            ))
        })?;
        // An empty list adds no condition.
        if !values.is_empty() {
            allowed.push((field, values));
        }
    }
    Ok(Some(allowed))
}

/// Converts a JSON string, number or boolean to a field value. Returns `None` for other types.
fn json_to_field_value(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

/// Returns the offset of the server's time zone east of UTC, in nanoseconds.
pub(crate) fn local_zone_offset() -> i64 {
    i64::from(jiff::Zoned::now().offset().seconds()) * 1_000_000_000
}

#[cfg(test)]
mod tests {
    use crate::{SelectConfig, http_router};
    use axum::body::{Body, to_bytes};
    use axum::http::Request;
    use common_memory_store::MemoryStore;
    use common_plan::schedule::QueryThreadPool;
    use std::sync::Arc;
    use tower::ServiceExt as _;

    #[tokio::test]
    async fn obvious_spellings_are_accepted_and_others_cause_a_warning() {
        let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
        let router = http_router(&SelectConfig::default(), Arc::new(MemoryStore::new()), pool, None);
        for (arguments, expected_body, expected_warning) in [
            ("*|count()+n&format=CSV&extrapolate=On", "n\n0", ""),
            ("*|count()+n&format=json&explain=OFF", r#"{"n":"0"}"#, ""),
            ("*|count()+n&format=cvs", r#"{"n":"0"}"#, r#"format="cvs" is ignored"#),
            ("*|count()+n&start=now-2H&end=500MS", r#"{"n":"0"}"#, ""),
            ("*&extrapolate=flase", "", r#"extrapolate="flase" is read as true"#),
            ("*&raw=%C3%A9%0A", "", r#"raw="%C3%A9\n" is read as true"#),
        ] {
            let path = format!("/select/logsql/query?query={}", arguments.replace('|', "%7C"));
            let request = Request::get(path).body(Body::empty()).unwrap();
            let (head, body) = router.clone().oneshot(request).await.unwrap().into_parts();
            let body = to_bytes(body, 1 << 20).await.unwrap();
            let body = String::from_utf8_lossy(&body).replace('\r', "");
            assert_eq!((head.status.as_u16(), body.trim()), (200, expected_body), "{arguments}");
            let warning = head.headers.get("x-query-warning");
            let warning = warning.map_or("", |value| value.to_str().unwrap());
            assert!(warning.starts_with(expected_warning), "{arguments}: {warning}");
            assert_eq!(warning.is_empty(), expected_warning.is_empty(), "{arguments}");
        }
    }
}
