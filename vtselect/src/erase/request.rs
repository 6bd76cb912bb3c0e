//! Parses the parameters of the erasure API. Anything unrecognized is rejected, because ignoring a misspelled bound
//! would erase more than intended.

use super::ErasureApiError;
use axum::body::Body;
use axum::extract::Request;
use axum::http::request::Parts;
use common_model::erasure::{AttributeOwner, ErasureTarget, sha256};
use common_model::ids::{TenantId, TraceId};
use common_model::pasted::{PastedId as _, trim_pasted};
use common_model::span::SERVICE_NAME;
use common_model::span::weight::WEIGHT_KEY;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::SpanSource;
use common_plan::query::scalar::{TimeArgument, TimeError, TimeRole, check_end_date, format_rfc3339_seconds};
use common_server::access::{Permission, Principal};
use common_server::audit::AuditContext;
use common_server::running_queries::QueryCaller;
use common_server::tenancy::tenant_from_headers;
use std::sync::Arc;
use utoipa::ToSchema;
use vtselect_runner::http::{UrlParams, read_body};
use vtselect_runner::query::{ParamError, QueryRequest, ResultKind};

const MAX_FORM_BYTES: usize = 1 << 20;
/// Maximum length of a reason or an attribute key. Every node stores both in its state.
const MAX_STRING_BYTES: usize = 200;
const TIME_FORMS: &str =
    "an absolute time such as 2026-12-20T08:00:00Z, a date such as 2026-12-20, or a Unix timestamp such as 1797753600";

/// Parameters that describe what to erase.
const FILTER_PARAMS: [&str; 9] = [
    "q", "query", "trace_id", "start", "end", "what", "key", "level", "reason",
];
/// Parameters with which an erasure request confirms an earlier count.
pub(super) const CONFIRMATION_PARAMS: [&str; 2] = ["count", "list"];
/// Optional parameters that narrow an erasure. An empty value is probably an unset variable in a script, and ignoring it
/// would erase more than intended, or other data.
const NARROWING_PARAMS: [&str; 4] = ["start", "end", "level", "list"];

/// Describes what to erase. Exactly one of `q`, `query` and `trace_id` is required. Unknown or repeated parameters, and
/// parameters in the URL, are rejected.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only describes the form")]
pub(super) struct ErasureForm {
    /// A TraceQL search.
    q: Option<String>,
    /// A LogsQL filter without pipes.
    query: Option<String>,
    /// Comma-separated trace ids. With `what=traces` and no time range, they are erased even if they are not found.
    trace_id: Option<String>,
    /// The earliest start time of matching spans: a date, RFC 3339 or Unix seconds. Default: all data, including
    /// the trash.
    start: Option<String>,
    /// The latest start time of matching spans. A date excludes that UTC day. Whole traces include their spans
    /// outside the range.
    end: Option<String>,
    /// The erasure target: `traces` (whole traces with a match), `spans` (the matching spans) or `attribute` (one
    /// attribute of the matching spans).
    what: String,
    /// The attribute key. Required for `what=attribute`.
    key: Option<String>,
    /// The attribute level: `span` (default), `resource`, `scope`, `event` or `link`.
    level: Option<String>,
    /// Stored in the record. At most 200 bytes.
    reason: Option<String>,
}

/// The parameters of a dry run, together with its result.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only describes the form")]
pub(super) struct ConfirmedErasureForm {
    #[serde(flatten)]
    form: ErasureForm,
    /// The `count` that the dry run returned.
    count: u64,
    /// The `list` that the dry run returned. If given, the filter must still match exactly the same traces or spans.
    list: Option<String>,
}

/// The parameters of a withdrawal.
#[derive(ToSchema)]
pub(super) struct WithdrawalForm {
    /// If true, restores no longer apply the request, so an older backup or snapshot brings the erased data back.
    #[schema(required = false)]
    pub(super) allow_restore: bool,
}

impl WithdrawalForm {
    /// Ignores other parameters. A mistyped one leaves the safe default.
    pub(super) async fn read(body: Body) -> Result<Self, ErasureApiError> {
        let body = read_body(body, MAX_FORM_BYTES, "form").await?;
        let params = UrlParams::parse(std::str::from_utf8(&body).ok());
        let allow_restore = match params.get("allow_restore") {
            None | Some("false" | "0") => false,
            Some("true" | "1") => true,
            Some(_) => return Err(ErasureApiError::bad_request("allow_restore must be true or false")),
        };
        Ok(Self { allow_restore })
    }
}

/// The tenant, identity and audit context of the client.
#[derive(Clone)]
pub(super) struct ErasureCaller {
    pub(super) tenant: TenantId,
    pub(super) identity: QueryCaller,
    pub(super) audit: AuditContext,
    /// `None` if no users are configured.
    principal: Option<Principal>,
    /// If set, queries read this source instead of the local storage.
    pub(super) source: Option<Arc<dyn SpanSource>>,
}

/// Selects the spans to erase.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum ErasureFilter {
    TraceQl(String),
    LogsQl(String),
    /// Whole traces, whether or not they are stored.
    Ids(Vec<TraceId>),
}

/// The validated parameters that describe what to erase.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct ErasureParams {
    pub(super) filter: ErasureFilter,
    pub(super) filter_sha256: String,
    /// The named traces whose id may be cut off, with the id as it was given.
    pub(super) short_ids: Vec<(TraceId, String)>,
    pub(super) range: TimeRange,
    pub(super) target: ErasureTarget,
    pub(super) reason: String,
}

impl ErasureCaller {
    pub(super) fn from_parts(parts: &Parts) -> Result<Self, ErasureApiError> {
        if parts.uri.query().is_some_and(|query| !query.is_empty()) {
            let message = "send parameters in the request body, not in the URL: URLs end up in logs";
            return Err(ErasureApiError::bad_request(message));
        }
        Ok(Self {
            tenant: tenant_from_headers(&parts.headers)
                .map_err(|error| ErasureApiError::bad_request(error.to_string()))?,
            identity: QueryCaller::from_extensions(&parts.extensions),
            audit: AuditContext::from_extensions(&parts.extensions),
            principal: parts.extensions.get::<Principal>().cloned(),
            source: None,
        })
    }

    /// Returns the same caller, whose queries read `source`.
    pub(super) fn reading(&self, source: impl SpanSource) -> Self {
        Self {
            source: Some(Arc::new(source)),
            ..self.clone()
        }
    }

    pub(super) fn may(&self, permission: Permission, tenant: TenantId) -> bool {
        let principal = self.principal.as_ref();
        principal.is_none_or(|user| user.has_permission_in(permission, tenant))
    }

    /// Partial results are not allowed, because erasure cannot be guaranteed for data that could not be read.
    pub(super) fn query_request(&self) -> QueryRequest {
        QueryRequest {
            caller: self.identity.clone(),
            text: "an erasure".to_owned(),
            kind: ResultKind::Numbers,
            allow_partial: Some(false),
        }
    }
}

/// Reads a request with a form body. `extra_params` are accepted in addition to the filter parameters.
pub(super) async fn read_form(
    request: Request,
    extra_params: &[&'static str],
) -> Result<(ErasureCaller, ErasureParams, UrlParams), ErasureApiError> {
    let (parts, body) = request.into_parts();
    let caller = ErasureCaller::from_parts(&parts)?;
    let body = read_body(body, MAX_FORM_BYTES, "form").await?;
    let form = std::str::from_utf8(&body).map_err(|_| ErasureApiError::bad_request("the form is not valid UTF-8"))?;
    let params = parse_strict(form, extra_params)?;
    let erase_params = ErasureParams::parse(&params)?;
    Ok((caller, erase_params, params))
}

fn parse_strict(form: &str, extra_params: &[&'static str]) -> Result<UrlParams, ParamError> {
    let params = UrlParams::parse(Some(form));
    let known = [&FILTER_PARAMS, extra_params].concat();
    let mut names = url::form_urlencoded::parse(form.as_bytes()).map(|(name, _)| name);
    if let Some(name) = names.find(|name| !known.contains(&name.as_ref())) {
        let name = name.chars().take(40).collect();
        return Err(ParamError::Unknown { name, known });
    }
    for name in NARROWING_PARAMS {
        if params.all(name).any(str::is_empty) {
            return Err(ParamError::invalid(name, "is empty: give it a value, or omit it"));
        }
    }
    match known.iter().find(|name| params.all(name).count() > 1) {
        Some(name) => Err(ParamError::Repeated(name)),
        None => Ok(params),
    }
}

impl ErasureParams {
    fn parse(params: &UrlParams) -> Result<Self, ParamError> {
        let (mut filter, text) = match (params.get("q"), params.get("query"), params.get("trace_id")) {
            (Some(text), None, None) => (ErasureFilter::TraceQl(text.to_owned()), text),
            (None, Some(text), None) => (ErasureFilter::LogsQl(text.to_owned()), text),
            (None, None, Some(text)) => (ErasureFilter::Ids(parse_trace_ids(text)?), text),
            _ => {
                return Err(ParamError::InvalidCombination(
                    "specify exactly one of q (TraceQL), query (LogsQL) and trace_id",
                ));
            }
        };
        let range = parse_range(params)?;
        let target = parse_target(params)?;
        validate_target(&target)?;
        // Anything less than whole traces needs a search for the spans.
        if let ErasureFilter::Ids(ids) = &filter
            && (target != ErasureTarget::Traces || range != TimeRange::ALL)
        {
            let ids: Vec<String> = ids.iter().map(|id| format!("\"{id}\"")).collect();
            filter = ErasureFilter::LogsQl(format!("trace_id:in({})", ids.join(",")));
        }
        Ok(Self {
            filter,
            filter_sha256: sha256(text.as_bytes()),
            short_ids: find_short_ids(params.get("trace_id").unwrap_or_default()),
            range,
            target,
            reason: parse_reason(params.get("reason").unwrap_or_default())?,
        })
    }
}

fn parse_trace_ids(text: &str) -> Result<Vec<TraceId>, ParamError> {
    if text.split(',').any(|id| trim_pasted(id).is_empty()) {
        return Err(ParamError::invalid(
            "trace_id",
            "has an empty entry, which may be an unset variable: add the missing id, or remove the extra comma",
        ));
    }
    let ids = text.split(',').map(TraceId::from_pasted_in_filter);
    ids.collect::<Result<_, _>>()
        .map_err(|error| ParamError::unparsable("trace_id", error))
}

fn find_short_ids(text: &str) -> Vec<(TraceId, String)> {
    text.split(',')
        .filter(|id| TraceId::may_be_cut_off(id))
        .filter_map(|id| Some((TraceId::from_pasted(id).ok()?, trim_pasted(id).to_owned())))
        .collect()
}

fn parse_range(params: &UrlParams) -> Result<TimeRange, ParamError> {
    let resolve = |time: TimeArgument| time.resolve(UnixNanos::default());
    let start = parse_absolute_time(params, "start")?.map_or(TimeRange::ALL.start, resolve);
    let end_argument = parse_absolute_time(params, "end")?;
    let end = end_argument.map_or(TimeRange::ALL.end, resolve);
    check_end_date(start, params.get("end")).map_err(|error| ParamError::unparsable("end", error))?;
    if end < start {
        return Err(ParamError::InvalidCombination("end is before start"));
    }
    // A date could mean the start or the end of its day. Excluding the day erases less, and selects the same spans as an
    // export with the same dates.
    match end_argument {
        Some(TimeArgument::Date(_)) => Ok(TimeRange::new(start, UnixNanos(end.0 - 1))),
        _ => Ok(TimeRange::new(start, end)),
    }
}

/// A time in the distant past or future may be a typo, which would erase more than intended. Only a start of exactly 0
/// stands for no bound.
fn parse_absolute_time(params: &UrlParams, name: &'static str) -> Result<Option<TimeArgument>, ParamError> {
    let Some(text) = params.get(name) else { return Ok(None) };
    match TimeArgument::parse(text, TimeRole::Exact) {
        Ok(TimeArgument::Relative(_)) => Err(ParamError::invalid(
            name,
            "must be an absolute time such as 2026-12-20T08:00:00Z: a relative time would move between the dry run \
             and the erasure",
        )),
        Ok(time) => Ok(Some(time)),
        Err(TimeError::Implausible { nanos: 0, .. }) if name == "start" => Ok(None),
        // The general messages also suggest a relative time.
        Err(TimeError::Implausible { text, nanos }) => {
            let time = format_rfc3339_seconds(nanos);
            let reason = format!("{text:?} means {time}, which is not a plausible time here; expected {TIME_FORMS}");
            Err(ParamError::unparsable(name, reason))
        }
        Err(TimeError::UnknownForm(text)) => Err(ParamError::unexpected(name, TIME_FORMS, &text)),
        Err(error) => Err(ParamError::unparsable(name, error)),
    }
}

pub(super) fn parse_reason(text: &str) -> Result<String, ParamError> {
    match text {
        text if text.len() > MAX_STRING_BYTES => Err(ParamError::invalid(
            "reason",
            format!("must be at most {MAX_STRING_BYTES} bytes"),
        )),
        text => Ok(text.to_owned()),
    }
}

fn parse_target(params: &UrlParams) -> Result<ErasureTarget, ParamError> {
    match (params.get("what"), params.get("key"), params.get("level")) {
        (Some("traces"), None, None) => Ok(ErasureTarget::Traces),
        (Some("spans"), None, None) => Ok(ErasureTarget::Spans),
        (Some("traces" | "spans"), ..) => Err(ParamError::InvalidCombination(
            "key and level are only valid with what=attribute",
        )),
        (Some("attribute"), None, _) => Err(ParamError::InvalidCombination(
            "the key of the attribute to erase is missing",
        )),
        (Some("attribute"), Some(key), level) => Ok(ErasureTarget::Attribute {
            level: parse_level(level)?,
            key: key.to_owned(),
        }),
        _ => Err(ParamError::invalid("what", "must be traces, spans or attribute")),
    }
}

/// Checks that `target` may be erased.
pub(super) fn validate_target(target: &ErasureTarget) -> Result<(), ParamError> {
    match target {
        ErasureTarget::Attribute { key, .. } if key.len() > MAX_STRING_BYTES => Err(ParamError::invalid(
            "key",
            format!("must be at most {MAX_STRING_BYTES} bytes"),
        )),
        ErasureTarget::Attribute { level, key } if *level == AttributeOwner::Resource && key == SERVICE_NAME => {
            Err(ParamError::invalid(
                SERVICE_NAME,
                "cannot be erased, because spans are looked up by it: erase the spans instead",
            ))
        }
        ErasureTarget::Attribute { level, key } if *level == AttributeOwner::Span && key == WEIGHT_KEY => {
            Err(ParamError::invalid(
                WEIGHT_KEY,
                "cannot be erased: it holds the sampling weight of a span, and counts for downsampled partitions would be \
             wrong without it",
            ))
        }
        _ => Ok(()),
    }
}

fn parse_level(level: Option<&str>) -> Result<AttributeOwner, ParamError> {
    let level = level.map_or(Some(AttributeOwner::Span), AttributeOwner::from_name);
    level.ok_or_else(|| ParamError::invalid("level", "must be span, resource, scope, event or link"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use utoipa::PartialSchema as _;

    #[test]
    fn the_openapi_description_has_all_filter_parameters() {
        let schema = serde_json::json!(ErasureForm::schema());
        let described = schema["properties"].as_object().unwrap().keys().map(String::as_str);
        assert_eq!(described.collect::<BTreeSet<_>>(), FILTER_PARAMS.into());
    }

    #[test]
    fn end_includes_a_timestamp_but_excludes_a_date() {
        let start = UnixNanos::from_secs(1_767_225_600);
        let midnight = UnixNanos::from_secs(1_767_312_000);
        for (form, end) in [
            ("start=1767225600&end=1767312000", midnight),
            ("start=1767225600000&end=1767312000000", midnight),
            ("start=2026-01-01&end=2026-01-02T00:00:00Z", midnight),
            ("start=2026-01-01&end=2026-01-02", UnixNanos(midnight.0 - 1)),
        ] {
            let range = parse_range(&UrlParams::parse(Some(form))).unwrap();
            assert_eq!(range, TimeRange::new(start, end), "{form}");
        }
    }

    #[test]
    fn a_start_of_zero_is_no_bound() {
        for form in ["start=0", "start=1970-01-01", "start=1970-01-01T00:00:00Z"] {
            let range = parse_range(&UrlParams::parse(Some(form))).unwrap();
            assert_eq!(range, TimeRange::ALL, "{form}");
        }
    }

    #[test]
    fn parameters_that_could_erase_too_much_are_rejected() {
        for (form, expected) in [
            ("what=traces", "one of q"),
            ("what=traces&q=", "one of q"),
            ("what=traces&q={}&query=*", "one of q"),
            ("q={}", "what must be"),
            ("what=traces&q={}&strat=5", "\"strat\""),
            ("what=traces&q={}&end=5&end=6", "end is given more"),
            ("what=traces&q={}&start=170000000", "not a plausible time"),
            ("what=traces&q={}&start=-1700000000", "not a plausible time"),
            ("what=traces&q={}&start=1926-12-20T08:00:00Z", "not a plausible time"),
            ("what=traces&q={}&start=1970-01-21T20:00:00Z", "not a plausible time"),
            ("what=traces&q={}&start=7", "not a plausible time"),
            ("what=traces&q={}&end=0", "not a plausible time"),
            ("what=traces&q={}&end=7700000000", "not a plausible time"),
            ("what=traces&trace_id=5b8efff7", "a complete id"),
            ("what=traces&q={}&start=", "start is empty"),
            ("what=traces&q={}&start=5&end", "end is empty"),
            ("what=attribute&q={}&key=a&level=", "level is empty"),
            ("what=traces&q={}&start=1700000006&end=1700000005", "before start"),
            ("what=traces&q={}&start=now-1h", "start must be an absolute time"),
            ("what=traces&q={}&end=now", "end must be an absolute time"),
            ("what=traces&q={}&start=2026-12-20&end=2026-12-20", "the next day"),
            ("what=traces&q={}&end=1970-01-01", "the next day"),
            ("what=spans&q={}&key=password", "only valid with what=attribute"),
            ("what=attribute&q={}", "key"),
            ("what=attribute&q={}&key=a&level=trace", "level must be"),
            ("what=attribute&q={}&key=service.name&level=resource", "erase the spans"),
            ("what=traces&q={}&start=yesterday", "start must be an absolute time"),
            ("what=traces&trace_id=ab,", "remove the extra comma"),
        ] {
            let message = parse_strict(form, &[])
                .and_then(|params| ErasureParams::parse(&params))
                .unwrap_err()
                .to_string();
            assert!(message.contains(expected), "{form}: {message}");
        }
    }
}
