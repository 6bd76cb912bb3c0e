//! What a call asks for. Whatever is not understood is refused: a bound that was mistyped and left out would erase more.

use super::ApiError;
use crate::http::{Params, read_body};
use axum::extract::Request;
use axum::http::request::Parts;
use common::audit::Trail;
use common::erasure::{Holder, Target, sha256};
use common::ids::{TenantId, TraceId};
use common::query::scalar::parse_rfc3339;
use common::running::Caller;
use common::span::SERVICE_NAME;
use common::span::weight::STANDS_FOR;
use common::tenancy::tenant_of;
use common::time::{TimeRange, UnixNanos};

const MAX_FORM: usize = 1 << 20;
/// Of a reason and of a key, which every node keeps in its state.
const MAX_TEXT: usize = 200;

/// Parameters that say what is meant.
const OF_FILTER: [&str; 9] = [
    "q", "query", "trace_id", "start", "end", "what", "key", "level", "reason",
];
/// Those by which an order says what was counted.
pub(super) const OF_ORDER: [&str; 2] = ["count", "list"];

/// Who calls.
#[derive(Clone, Debug)]
pub(super) struct Asker {
    pub(super) tenant: TenantId,
    pub(super) by: Caller,
    pub(super) trail: Trail,
}

/// How spans are found.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Filter {
    TraceQl(String),
    LogsQl(String),
    Ids(Vec<TraceId>),
}

/// What is to be erased.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct EraseRequest {
    pub(super) filter: Filter,
    pub(super) filter_sha256: String,
    pub(super) range: TimeRange,
    pub(super) target: Target,
    pub(super) reason: String,
}

impl Asker {
    pub(super) fn of(head: &Parts) -> Result<Self, ApiError> {
        if head.uri.query().is_some_and(|query| !query.is_empty()) {
            let why = "send parameters in the request body, not in the URL: URLs end up in logs";
            return Err(ApiError::bad_request(why));
        }
        Ok(Self {
            tenant: tenant_of(&head.headers).map_err(|error| ApiError::bad_request(error.to_string()))?,
            by: Caller::of(&head.extensions),
            trail: Trail::of(&head.extensions),
        })
    }
}

/// Reads a call whose body is a form. It may have `more` parameters than those of a filter.
pub(super) async fn read(request: Request, more: &[&str]) -> Result<(Asker, EraseRequest, Params), ApiError> {
    let (head, body) = request.into_parts();
    let asker = Asker::of(&head)?;
    let body = read_body(body, MAX_FORM, "form").await?;
    let form = std::str::from_utf8(&body).map_err(|_| ApiError::bad_request("the form is not valid UTF-8"))?;
    let params = checked(form, more).map_err(ApiError::bad_request)?;
    let wanted = EraseRequest::of(&params).map_err(ApiError::bad_request)?;
    Ok((asker, wanted, params))
}

fn checked(form: &str, more: &[&str]) -> Result<Params, String> {
    let (params, known) = (Params::parse(Some(form)), [&OF_FILTER, more].concat());
    let mut names = url::form_urlencoded::parse(form.as_bytes()).map(|(name, _)| name);
    if let Some(name) = names.find(|name| !known.contains(&name.as_ref())) {
        let name: String = name.chars().take(40).collect();
        return Err(format!(
            "unknown parameter {name:?}; valid parameters: {}",
            known.join(", ")
        ));
    }
    match known.iter().find(|name| params.all(name).count() > 1) {
        Some(name) => Err(format!("{name} is given more than once")),
        None => Ok(params),
    }
}

impl EraseRequest {
    fn of(params: &Params) -> Result<Self, String> {
        let (filter, text) = match (params.get("q"), params.get("query"), params.get("trace_id")) {
            (Some(text), None, None) => (Filter::TraceQl(text.to_owned()), text),
            (None, Some(text), None) => (Filter::LogsQl(text.to_owned()), text),
            (None, None, Some(text)) => (Filter::Ids(ids(text)?), text),
            _ => return Err("specify exactly one of q (TraceQL), query (LogsQL) and trace_id".to_owned()),
        };
        let start = time(params, "start")?.unwrap_or(TimeRange::ALL.start);
        let range = TimeRange::new(start, time(params, "end")?.unwrap_or(TimeRange::ALL.end));
        if range.is_empty() {
            return Err("end is before start".to_owned());
        }
        let target = target(params)?;
        check(&target)?;
        if matches!(filter, Filter::Ids(_)) && (target != Target::Traces || range != TimeRange::ALL) {
            return Err("trace_id selects whole traces: use it with what=traces, and without start and end".to_owned());
        }
        Ok(Self {
            filter,
            filter_sha256: sha256(text.as_bytes()),
            range,
            target,
            reason: reason(params)?,
        })
    }
}

fn ids(text: &str) -> Result<Vec<TraceId>, String> {
    let ids = text.split(',').map(|id| id.trim().parse());
    ids.collect::<Result<_, _>>()
        .map_err(|error| format!("trace_id: {error}"))
}

fn time(params: &Params, name: &str) -> Result<Option<UnixNanos>, String> {
    let Some(text) = params.get(name) else { return Ok(None) };
    // Milliseconds are too many to be seconds.
    let seconds = text
        .parse::<u32>()
        .ok()
        .map(|seconds| UnixNanos::from_secs(seconds.into()));
    let written = || {
        parse_rfc3339(text)
            .and_then(|nanos| u64::try_from(nanos).ok())
            .map(UnixNanos)
    };
    let why = || format!("{name} must be a Unix timestamp in seconds, or a time such as 2026-12-20T08:00:00Z");
    seconds.or_else(written).map(Some).ok_or_else(why)
}

fn reason(params: &Params) -> Result<String, String> {
    match params.get("reason").unwrap_or_default() {
        text if text.len() > MAX_TEXT => Err(format!("reason must be at most {MAX_TEXT} bytes")),
        text => Ok(text.to_owned()),
    }
}

fn target(params: &Params) -> Result<Target, String> {
    match (params.get("what"), params.get("key"), params.get("level")) {
        (Some("traces"), None, None) => Ok(Target::Traces),
        (Some("spans"), None, None) => Ok(Target::Spans),
        (Some("traces" | "spans"), ..) => Err("key and level are only valid with what=attribute".to_owned()),
        (Some("attribute"), None, _) => Err("what=attribute requires the key parameter".to_owned()),
        (Some("attribute"), Some(key), level) => Ok(Target::Attribute {
            level: holder(level)?,
            key: key.to_owned(),
        }),
        _ => Err("what must be traces, spans or attribute".to_owned()),
    }
}

/// Whether an order may be about this.
pub(super) fn check(target: &Target) -> Result<(), String> {
    match target {
        Target::Attribute { key, .. } if key.len() > MAX_TEXT => Err(format!("key must be at most {MAX_TEXT} bytes")),
        Target::Attribute { level, key } if *level == Holder::Resource && key == SERVICE_NAME => {
            Err("service.name cannot be erased, because spans are looked up by it: erase the spans instead".to_owned())
        }
        Target::Attribute { level, key } if *level == Holder::Span && key == STANDS_FOR => Err(format!(
            "{STANDS_FOR} cannot be erased: it holds the sampling weight of a span, and counts for downsampled partitions would be \
             wrong without it"
        )),
        _ => Ok(()),
    }
}

fn holder(level: Option<&str>) -> Result<Holder, String> {
    Ok(match level {
        None | Some("span") => Holder::Span,
        Some("resource") => Holder::Resource,
        Some("scope") => Holder::Scope,
        Some("event") => Holder::Event,
        Some("link") => Holder::Link,
        Some(_) => return Err("level must be span, resource, scope, event or link".to_owned()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_could_erase_more_than_was_meant_is_refused() {
        for (form, named) in [
            ("what=traces", "one of q"),
            ("what=traces&q=", "one of q"),
            ("what=traces&q={}&query=*", "one of q"),
            ("q={}", "what must be"),
            ("what=traces&q={}&strat=5", "\"strat\""),
            ("what=traces&q={}&end=5&end=6", "end is given more"),
            (
                "what=traces&q={}&end=1700000000000",
                "end must be a Unix timestamp in seconds",
            ),
            ("what=traces&q={}&start=6&end=5", "before start"),
            ("what=spans&q={}&key=password", "only valid with what=attribute"),
            ("what=attribute&q={}", "key"),
            ("what=attribute&q={}&key=a&level=trace", "level must be"),
            ("what=attribute&q={}&key=service.name&level=resource", "erase the spans"),
            ("what=spans&trace_id=ab", "whole traces"),
            ("what=traces&trace_id=ab&start=5", "whole traces"),
            ("what=traces&trace_id=ab,", "trace_id:"),
        ] {
            let why = checked(form, &[])
                .and_then(|params| EraseRequest::of(&params))
                .unwrap_err();
            assert!(why.contains(named), "{form}: {why}");
        }
    }
}
