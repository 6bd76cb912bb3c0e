//! Finds the intact parts of a damaged document: other documents, elements of lists, and spans.
//!
//! Each `{` is tried as the start of an object. An intact object is read and skipped. In any other, the search continues
//! with the nested objects. A damaged *group*, which is a resource with its spans, is also rebuilt from its valid spans.
//!
//! A span is only taken together with its own resource. After a gap, the last resource that was seen may be that of
//! another service.

use super::brackets::{BracketMatcher, ScanResult};
use super::envelope::is_log_entry;
use super::markers::pattern;
use crate::memory::{self, HeldUntil};
use crate::{ParsedSpans, RecordError, parse_json};
use common_model::span::Span;
use regex::bytes::Regex;
use serde::de::IgnoredAny;
use std::ops::Range;
use std::sync::LazyLock;

/// Each object around a damaged place is scanned once. This limit keeps the time linear for any nesting.
const MAX_SCANS_PER_BYTE: usize = 32;

/// A shorter object cannot hold the IDs of a span.
const MIN_RECORD_BYTES: usize = 24;

/// The key of the outermost list of an OTLP request or a Tempo trace.
static REQUEST: LazyLock<Regex> = LazyLock::new(|| pattern(r#""(resourceSpans | resource_spans | batches)""#));
/// The key of a resource, which Jaeger calls a process.
static RESOURCE: LazyLock<Regex> = LazyLock::new(|| pattern(r#""(resource | processes | process)" \s* :"#));
/// Keys of the formats that keep the resource outside the span.
static DEPENDENT_SPAN: LazyLock<Regex> = LazyLock::new(|| pattern(r#"(UnixNano | unix_nano | processID)""#));
/// The start of OTLP's `ResourceSpans` or of a Jaeger trace.
static SPAN_GROUP: LazyLock<Regex> =
    LazyLock::new(|| pattern(r#"^\{ \s* "(resource | scope_?[sS]pans | traceID | processes | spans)""#));
/// The start of a list of spans, including its `[`.
static SPAN_LIST: LazyLock<Regex> = LazyLock::new(|| pattern(r#""spans" \s* : \s* \["#));

#[derive(Default)]
pub(super) struct SalvagedParts {
    pub(super) parsed: ParsedSpans,
    /// The objects that were read completely, in order.
    pub(super) intact: Vec<Range<usize>>,
    /// Those of them that are entries of a log.
    pub(super) log_entries: Vec<Range<usize>>,
}

/// The content of the text that starts at one `{`.
enum ObjectContent {
    /// Spans with their resources.
    Spans(ParsedSpans),
    ZipkinSpan,
    LogEntry,
    /// Invalid or incomplete JSON.
    Damaged,
    /// Of no use as a whole, such as a wrapper, an attribute or a span without its resource.
    Other,
    /// Reading it exceeded the limits for the file.
    TooLarge,
}

/// Reads the objects that start in the first `limit` bytes of `text`.
pub(super) fn salvage(text: &[u8], limit: usize) -> SalvagedParts {
    let mut parts = SalvagedParts::default();
    // A damaged group is copied to repair it.
    if memory::charge(HeldUntil::EndOfRecord, || text.len()).is_err() {
        return parts;
    }
    let mut zipkin_spans = Vec::new();
    let mut scan_budget = text.len().saturating_mul(MAX_SCANS_PER_BYTE);
    let mut intact_end = 0;
    for start in memchr::memchr_iter(b'{', &text[..limit]) {
        if start < intact_end || scan_budget == 0 {
            continue;
        }
        let scan = BracketMatcher::default().scan(&text[start..]);
        let end = match scan {
            ScanResult::Closed(length) | ScanResult::Broken(length) => start + length,
            ScanResult::Open => text.len(),
        };
        let object = &text[start..end];
        scan_budget = scan_budget.saturating_sub(object.len());
        if object.len() < MIN_RECORD_BYTES {
            continue;
        }
        match read_object(object, scan) {
            ObjectContent::Spans(parsed) => parts.parsed.append(parsed),
            ObjectContent::ZipkinSpan => zipkin_spans.push(object),
            ObjectContent::LogEntry => parts.log_entries.push(start..end),
            ObjectContent::Damaged => {
                parts.parsed.append(read_damaged_group(object).unwrap_or_default());
                continue;
            }
            ObjectContent::Other => continue,
            ObjectContent::TooLarge => break,
        }
        parts.intact.push(start..end);
        intact_end = end;
    }
    // The two halves of a shared Zipkin span are only recognized in one list.
    let list = [b"[", zipkin_spans.join(&b',').as_slice(), b"]"].concat();
    parts.parsed.append(parse_json(&list).unwrap_or_default());
    parts
}

fn read_object(object: &[u8], scan: ScanResult) -> ObjectContent {
    if !matches!(scan, ScanResult::Closed(_)) {
        return ObjectContent::Damaged;
    }
    match parse_json(object) {
        Ok(parsed) if is_self_contained(object, &parsed.spans) => {
            if parsed.spans.len() == 1 && memchr::memmem::find(object, b"\"localEndpoint\"").is_some() {
                ObjectContent::ZipkinSpan
            } else {
                ObjectContent::Spans(parsed)
            }
        }
        Err(RecordError::InvalidJson { .. } | RecordError::Truncated) => ObjectContent::Damaged,
        Err(RecordError::FileTooLarge) => ObjectContent::TooLarge,
        _ if is_log_entry(object) => ObjectContent::LogEntry,
        _ => ObjectContent::Other,
    }
}

/// True if `spans`, which were parsed from `object`, are real spans and need no resource from outside it.
fn is_self_contained(object: &[u8], spans: &[Span]) -> bool {
    // Links and references have IDs too, but no time.
    let has_times = spans.iter().any(|span| span.start.0 > 0);
    let has_resource = || RESOURCE.is_match(object) || !DEPENDENT_SPAN.is_match(object);
    !spans.is_empty() && (REQUEST.is_match(object) || (has_times && has_resource()))
}

/// Returns the valid spans of a group, unless its resource is lost.
fn read_damaged_group(group: &[u8]) -> Option<ParsedSpans> {
    if !SPAN_GROUP.is_match(group) {
        return None;
    }
    let repaired = without_damaged_spans(group)?;
    let parsed = parse_json(&repaired).ok()?;
    (RESOURCE.is_match(&repaired) && !parsed.spans.is_empty()).then_some(parsed)
}

/// Copies `group` without the invalid elements of its lists of spans, up to the first element that has no end.
fn without_damaged_spans(group: &[u8]) -> Option<Vec<u8>> {
    let mut repaired = Vec::new();
    let mut rest = group;
    while let Some(list) = SPAN_LIST.find(rest) {
        let (before, elements) = rest.split_at(list.end());
        // A group has at most one resource before its first list. Another resource, or a request, starts a record that
        // was appended to the torn one.
        let is_first_list = repaired.is_empty();
        let own_resources = usize::from(is_first_list);
        if REQUEST.is_match(before) || RESOURCE.find_iter(before).count() > own_resources {
            break;
        }
        repaired.extend_from_slice(before);
        rest = copy_valid_elements(elements, &mut repaired);
        if !rest.starts_with(b"]") {
            break;
        }
    }
    if repaired.is_empty() {
        return None;
    }
    // Keep the rest if it is intact, because the resource can follow the spans. Otherwise, end the group here.
    let whole = [&repaired, rest].concat();
    if is_json(&whole) {
        return Some(whole);
    }
    let mut brackets = BracketMatcher::default();
    brackets.scan(&repaired);
    repaired.extend(brackets.missing_brackets());
    Some(repaired)
}

/// Appends the valid objects at the start of `elements` to the open list in `out`. Returns the text after the last
/// element.
fn copy_valid_elements<'a>(elements: &'a [u8], out: &mut Vec<u8>) -> &'a [u8] {
    let mut rest = elements.trim_ascii_start();
    while rest.starts_with(b"{")
        && let ScanResult::Closed(length) = BracketMatcher::default().scan(rest)
    {
        let (element, after) = rest.split_at(length);
        // An element with its own list of spans is not a span, but a part of another record.
        if is_json(element) && !SPAN_LIST.is_match(element) {
            if !out.ends_with(b"[") {
                out.push(b',');
            }
            out.extend_from_slice(element);
        }
        let after = after.trim_ascii_start();
        rest = after.strip_prefix(b",").unwrap_or(after).trim_ascii_start();
    }
    rest
}

fn is_json(text: &[u8]) -> bool {
    serde_json::from_slice::<IgnoredAny>(text).is_ok()
}
