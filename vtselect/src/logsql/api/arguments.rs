//! The arguments that calls have in common, from the URL and from a form in the body.

use axum::body::Body;
use axum::extract::Request;
use axum::http::header::CONTENT_TYPE;
use common::ids::TenantId;
use common::running::Caller;
use common::tenancy::tenant_of;
use common::time::UnixNanos;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;
use url::form_urlencoded;

use super::super::ast::{Filter, Query};
use super::super::fields::meant;
use super::super::quote::InQuotes;
use super::super::value::{parse_duration, parse_time};
use super::super::{ParseContext, ParseError, corrected_query, parse_typed_filter, parse_typed_query, quote_if_needed};
use super::error::ApiError;
use super::multipart;
use super::window::{Steps, Window};
use crate::http::{Params, read_body};
use crate::query::{AnswerKind, Language, QueryRequest};

/// The largest form that is read.
const MAX_FORM: usize = 4 << 20;

/// A call before anything of it is understood.
#[derive(Debug)]
pub(super) struct Call {
    params: Params,
    pub(super) tenant: TenantId,
    by: Caller,
    /// When the call came, unix nanoseconds
    pub(super) now: i64,
    zone_offset: i64,
}

/// A call with its query, to which what the call asks for is added.
#[derive(Debug)]
pub(super) struct QueryCall {
    pub(super) call: Call,
    pub(super) query: Query,
    /// The time range of the call
    pub(super) window: Window,
    /// The moment the query is evaluated at
    pub(super) at: i64,
    pub(super) timeout: Option<Duration>,
}

impl QueryCall {
    fn with_range(mut self) -> Self {
        if !self.window.is_all() {
            self.query.add_window(self.window.start, self.window.end);
        }
        self
    }

    /// Refuses a field that spans have by another name. Pipes may have made any.
    pub(super) fn check_field(&self, field: &str) -> Result<(), ApiError> {
        match meant(field).filter(|_| self.query.pipes.is_empty()) {
            Some(meant) => Err(ApiError::bad_request(format!(
                "expected a span field, found field={field}; write field={meant}"
            ))),
            None => Ok(()),
        }
    }

    /// Who asks, and how the query may be answered: rows and numbers are counted on, unless the query or else the call says
    /// otherwise.
    pub(super) fn asked(&self) -> Result<QueryRequest, ApiError> {
        let (call, text) = (&self.call, self.query.to_string());
        let mut request = QueryRequest::new(&call.by, &text, AnswerKind::Numbers, &call.params)?;
        request.partial = self.query.options.allow_partial_response.or(request.partial);
        Ok(request)
    }
}

/// The form of a URL's query, in a body.
const URL_ENCODED: &str = "application/x-www-form-urlencoded";

/// Whether a content type, which may have parameters, is this one.
fn is_of(content_type: &str, kind: &str) -> bool {
    let name = content_type.split_once(';').map_or(content_type, |(name, _)| name);
    name.trim().eq_ignore_ascii_case(kind)
}

async fn read_form(body: Body) -> Result<String, ApiError> {
    let bytes = read_body(body, MAX_FORM, "form").await?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn unreadable_form(error: impl std::fmt::Display) -> ApiError {
    ApiError::bad_request(format!("cannot read the form: {error}"))
}

impl Call {
    /// Reads a request. A body counts only if it says that it is a form, of either type; its arguments come before those
    /// of the URL.
    pub(super) async fn read(request: Request) -> Result<Self, ApiError> {
        let (parts, body) = request.into_parts();
        let tenant = tenant_of(&parts.headers).map_err(|error| ApiError::bad_request(error.to_string()))?;
        let content_type = parts.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let mut text = match content_type {
            Some(kind) if is_of(kind, URL_ENCODED) => read_form(body).await?,
            Some(kind) if is_of(kind, multipart::TYPE) => {
                let fields = multipart::fields(kind, &read_form(body).await?).map_err(unreadable_form)?;
                form_urlencoded::Serializer::new(String::new())
                    .extend_pairs(fields)
                    .finish()
            }
            _ => String::new(),
        };
        text.push('&');
        text.push_str(parts.uri.query().unwrap_or_default());
        let now = UnixNanos::now().0;
        Ok(Self {
            params: Params::parse(Some(&text)),
            tenant,
            by: Caller::of(&parts.extensions),
            now: i64::try_from(now).unwrap_or(i64::MAX),
            zone_offset: local_zone_offset(),
        })
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.params.get(name)
    }

    pub(super) fn all(&self, name: &str) -> Vec<String> {
        self.params.all(name).map(str::to_owned).collect()
    }

    /// The argument `field`, which must be there.
    pub(super) fn field(&self) -> Result<String, ApiError> {
        let field = self.get("field").map(str::to_owned);
        field.ok_or_else(|| ApiError::bad_request("missing 'field' query arg"))
    }

    /// A whole number that is not negative; 0 where it is missing.
    pub(super) fn count(&self, name: &str) -> Result<u64, ApiError> {
        let Some(text) = self.get(name) else { return Ok(0) };
        match text.parse::<i64>() {
            Ok(number) => u64::try_from(number)
                .map_err(|_| ApiError::bad_request(format!("{name:?} cannot be smaller than 0; got {number}"))),
            Err(error) => Err(ApiError::bad_request(format!(
                "cannot parse integer {name:?}={text:?}: {error}"
            ))),
        }
    }

    /// A duration in nanoseconds; a bare number is seconds.
    pub(super) fn duration(&self, name: &str, default: &str) -> Result<i64, ApiError> {
        let text = self.get(name).unwrap_or(default);
        let seconds = || {
            text.parse::<f64>()
                .ok()
                .filter(|s| s.is_finite())
                .map(|s| (s * 1e9) as i64)
        };
        parse_duration(text)
            .or_else(seconds)
            .ok_or_else(|| ApiError::bad_request(format!("cannot parse duration {name:?}={text:?}")))
    }

    /// Whether a switch is on.
    pub(super) fn is_on(&self, name: &str) -> bool {
        let off = ["", "0", "f", "false", "no"];
        self.get(name)
            .is_some_and(|value| !off.contains(&value.to_ascii_lowercase().as_str()))
    }

    /// A moment, unix nanoseconds.
    pub(super) fn time(&self, name: &str) -> Result<Option<i64>, ApiError> {
        let Some(text) = self.get(name) else { return Ok(None) };
        let read = |text: &str| parse_time(text.trim(), self.now, self.zone_offset);
        let mut time = read(text);
        if time.is_none() && text.contains('T') {
            // The plus of a zone is a space in a URL where it was not escaped.
            time = read(&text.replace(' ', "+"));
        }
        match time {
            Some(time) => Ok(Some(time.ns)),
            None => Err(ApiError::bad_request(format!(
                "cannot parse time {name:?}={text:?}: expected a value such as 2026-12-20T15:48:00Z, 2026-12-20 or 5m, or a Unix \
                 timestamp in seconds"
            ))),
        }
    }

    fn timeout(&self) -> Result<Option<Duration>, ApiError> {
        if self.get("timeout").is_none() {
            return Ok(None);
        }
        let nanos = self.duration("timeout", "0s")?;
        Ok(u64::try_from(nanos).ok().filter(|ns| *ns > 0).map(Duration::from_nanos))
    }

    /// Reads the query, with the filters and the time range that the call adds to it.
    pub(super) fn into_query(self) -> Result<QueryCall, ApiError> {
        self.into_query_without_range().map(QueryCall::with_range)
    }

    /// As [`Self::into_query`], for questions about the spans that a filter holds for: pipes are refused, or dropped where the call
    /// says so.
    pub(super) fn into_filter(self) -> Result<QueryCall, ApiError> {
        let mut call = self.into_query()?;
        if call.call.is_on("ignore_pipes") {
            call.query.drop_pipes();
        }
        match call.query.pipes.first() {
            None => Ok(call),
            Some(pipe) => Err(ApiError::bad_request(format!(
                "the query must be a filter without pipes: remove [{pipe}] and everything after it, or set ignore_pipes=1"
            ))),
        }
    }

    /// As [`Self::into_query`], with a time range of whole steps.
    pub(super) fn into_query_in_steps(self, steps: Steps) -> Result<QueryCall, ApiError> {
        let mut call = self.into_query_without_range()?;
        call.window = call.window.in_steps(steps);
        Ok(call.with_range())
    }

    /// As [`Self::into_query`]; the time range of the call is not added to the query.
    pub(super) fn into_query_without_range(self) -> Result<QueryCall, ApiError> {
        let (start, end) = (self.time("start")?, self.time("end")?);
        if let (Some(from), Some(to)) = (start, end)
            && to < from
        {
            let (from, to) = (
                self.get("start").unwrap_or_default(),
                self.get("end").unwrap_or_default(),
            );
            return Err(ApiError::bad_request(format!(
                "end={to} is before start={from}: the time range is empty"
            )));
        }
        let at = self.time("time")?.or(end).unwrap_or(self.now);
        let context = ParseContext {
            now: at.saturating_sub(1),
            zone_offset: self.zone_offset,
        };
        let mut query = match self.get("query") {
            Some(text) => parse_typed_query(text, &context).map_err(|error| refused(text, &context, &error))?,
            None => {
                return Err(ApiError::bad_request(
                    "cannot parse query []: missing query; context: []",
                ));
            }
        };
        add_global_filters(&mut query);
        for text in self.all("extra_filters").iter().filter(|text| !text.trim().is_empty()) {
            query.add_filter(&extra_filter(text, &context)?);
        }
        for text in self
            .all("extra_stream_filters")
            .iter()
            .filter(|text| !text.trim().is_empty())
        {
            query.add_filter(&extra_stream_filter(text, &context)?);
        }
        query
            .adapt_to_spans()
            .map_err(|error| ApiError::bad_request(format!("cannot parse query [{query}]: {error}")))?;
        if let Some(text) = self.all("hidden_fields_filters").iter().find(|text| !text.is_empty()) {
            return Err(ApiError::bad_request(format!(
                "hidden_fields_filters={text:?} is not supported"
            )));
        }
        Ok(QueryCall {
            timeout: self.timeout()?,
            call: self,
            query,
            window: Window {
                start: start.unwrap_or(i64::MIN),
                end: end.unwrap_or(i64::MAX),
            },
            at,
        })
    }
}

/// The error for a query, which may be in another language.
fn refused(text: &str, context: &ParseContext, error: &ParseError) -> ApiError {
    ApiError::bad_request(
        match (corrected_query(text, context), Language::LogsQl.hint_for(text)) {
            (_, Some(hint)) => format!("{error}\n{hint}"),
            // The web interface makes a button of this line.
            (Some(meant), None) => format!("{error}\ndid you mean: {meant}"),
            (None, None) => error.to_string(),
        },
    )
}

/// The option `global_filter` of a query and of those inside it.
fn add_global_filters(query: &mut Query) {
    query.for_each_query(&mut |query| {
        if let Some(filter) = &query.options.global_filter {
            let own = std::mem::replace(&mut query.filter, Filter::Any);
            query.filter = Filter::and(vec![(**filter).clone(), own]);
        }
    });
}

/// Fields and the values that they may have.
type Allowed = BTreeMap<String, Vec<String>>;

/// A filter as text, or as JSON: `{"f":"v","g":["a","b"]}`.
fn extra_filter(text: &str, context: &ParseContext) -> Result<Filter, ApiError> {
    let Some(allowed) = json_object(text)? else {
        return filter(text, context);
    };
    let mut out = String::new();
    for (field, values) in allowed {
        let values: Vec<_> = values.iter().map(|value| quote_if_needed(value)).collect();
        let field = quote_if_needed(&field);
        // Writing to a String does not fail.
        let _ = match values.as_slice() {
            [value] => write!(out, "{field}:={value} "),
            values => write!(out, "{field}:in({}) ", values.join(",")),
        };
    }
    filter(if out.is_empty() { "*" } else { &out }, context)
}

/// As [`extra_filter`], on the labels of streams.
fn extra_stream_filter(text: &str, context: &ParseContext) -> Result<Filter, ApiError> {
    let Some(allowed) = json_object(text)? else {
        return filter(text, context);
    };
    let label = |(label, values): (String, Vec<String>)| {
        let label = quote_if_needed(&label);
        match values.as_slice() {
            [value] => format!("{label}={}", InQuotes(value)),
            values => {
                let values: Vec<_> = values.iter().map(|value| regex::escape(value)).collect();
                format!("{label}=~{}", InQuotes(&values.join("|")))
            }
        }
    };
    let labels: Vec<String> = allowed.into_iter().map(label).collect();
    filter(&format!("{{{}}}", labels.join(",")), context)
}

fn filter(text: &str, context: &ParseContext) -> Result<Filter, ApiError> {
    parse_typed_filter(text, context)
        .map_err(|error| ApiError::bad_request(format!("cannot parse extra filter: {error}")))
}

/// The fields of a JSON object with values or lists of values; `None` for what does not start as one.
fn json_object(text: &str) -> Result<Option<Allowed>, ApiError> {
    let inside = text.trim_start().strip_prefix('{').unwrap_or_default();
    if !inside.trim_start().starts_with('"') {
        return Ok(None);
    }
    let parsed: BTreeMap<String, Value> = match serde_json::from_str(text) {
        Ok(parsed) => parsed,
        // A stream selector may start with a quoted label.
        Err(_) if !text.contains("\":") => return Ok(None),
        Err(error) => {
            return Err(ApiError::bad_request(format!(
                "cannot parse extra filter {text}: {error}"
            )));
        }
    };
    let mut allowed = Allowed::new();
    for (field, value) in parsed {
        let values: Option<Vec<String>> = match value {
            Value::Array(values) => values.iter().map(json_text).collect(),
            value => json_text(&value).map(|value| vec![value]),
        };
        let values = values.ok_or_else(|| {
            ApiError::bad_request(format!(
                "cannot parse extra filter {text}: expected a value or a list of values for {field:?}"
            ))
        })?;
        // A list of nothing asks for nothing.
        if !values.is_empty() {
            allowed.insert(field, values);
        }
    }
    Ok(Some(allowed))
}

/// The text that fields have for a value; `None` for one that is no text, number or bool.
fn json_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

/// How far the server's zone is east of UTC, nanoseconds.
fn local_zone_offset() -> i64 {
    i64::from(jiff::Zoned::now().offset().seconds()) * 1_000_000_000
}
