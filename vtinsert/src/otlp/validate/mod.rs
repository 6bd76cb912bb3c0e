//! Span validation for all protocols: a single pass over the bytes of an `ExportTraceServiceRequest`, without building
//! a message tree. A valid message is passed on unchanged. Invalid spans are removed and counted, and the rest is kept.
//! A span's type becomes an attribute here, so that masking and storage need not know the field.
//!
//! Intentional differences from a protobuf library (prost): unknown groups are skipped even if they use the number of a
//! known field; nested messages that this OTLP version does not define are not inspected; and values may nest up to
//! [`common_model::otlp::view::MAX_VALUE_DEPTH`] levels, whereas prost stops at about 30 maps.

mod by_service;
mod check;
mod framing;
mod reason;
mod rewrite;
#[cfg(test)]
mod tests;

pub use by_service::RejectionsByService;
pub use framing::MalformedRequest;
pub use reason::{RejectLocation, SpanRejectReason, SpanRejections};

use bytes::Bytes;
use check::{SpanChecker, ValidSpan};
use common_model::date::Date;
use common_model::time::TimeRange;
use framing::{FramingReader, RESOURCE_SPANS};
use std::cell::Cell;

/// Limits that every span must satisfy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpanLimits {
    /// Maximum number of attributes of one span, event, link, scope or resource.
    pub max_attributes: usize,
    /// Maximum nesting depth of arrays and maps in an attribute value.
    pub max_value_depth: usize,
    /// Maximum length of an attribute key in bytes.
    pub max_key_length: usize,
}

/// A message with its invalid spans removed.
#[derive(Clone, Debug, PartialEq)]
pub struct ValidatedRequest {
    /// The message, containing only valid spans. Identical to the input if nothing had to be changed.
    pub otlp: Bytes,
    /// Number of spans in `otlp`.
    pub spans: u64,
    /// The distinct days on which these spans start, in order.
    pub days: Vec<Date>,
    pub rejections: SpanRejections,
    /// The same spans as in `rejections`.
    pub by_service: RejectionsByService,
    /// True if a [weight](common_model::span::weight) was removed from a span.
    pub had_weights: bool,
    /// False if no attribute holds an evident credential.
    pub may_have_credentials: bool,
    /// True if there are spans under the field number of old OTLP versions. Those spans were not validated.
    pub has_legacy_spans: bool,
    /// The original bytes of the first `ResourceSpans` from which something was removed. Empty if nothing was removed.
    pub first_modified_group: Bytes,
}

/// Validates messages against fixed limits and a range of start times.
#[derive(Clone, Debug)]
pub struct RequestValidator {
    limits: SpanLimits,
    start_range: TimeRange,
    keeps_weights: bool,
}

/// Findings of one validation pass.
#[derive(Default)]
struct ValidationSummary {
    spans: u64,
    /// The day of each run of spans that start on the same day.
    days: Vec<Date>,
    /// The rejections in the current `ResourceSpans`.
    rejections: SpanRejections,
    /// True if anything must be removed, even if it is only a resource or scope without spans.
    needs_rebuild: bool,
    had_weights: bool,
    has_types: bool,
    has_legacy_spans: bool,
}

impl RequestValidator {
    /// Creates a validator that accepts spans starting within `start_range`.
    pub fn new(limits: SpanLimits, start_range: TimeRange) -> Self {
        Self {
            limits,
            start_range,
            keeps_weights: false,
        }
    }

    /// Sets whether valid weights are kept. By default, all weights are removed.
    #[must_use]
    pub fn with_weights(mut self, keeps_weights: bool) -> Self {
        self.keeps_weights = keeps_weights;
        self
    }

    /// Returns the limits that every span must satisfy.
    pub fn limits(&self) -> SpanLimits {
        self.limits
    }

    /// Validates an encoded `ExportTraceServiceRequest` (or `TracesData`).
    ///
    /// # Errors
    /// Fails if the bytes are not such a message, so that the boundaries of resources, scopes and spans cannot be
    /// determined.
    pub fn validate(&self, body: Bytes) -> Result<ValidatedRequest, MalformedRequest> {
        let checker = SpanChecker {
            limits: self.limits,
            start_range: self.start_range,
            keeps_weights: self.keeps_weights,
            may_have_credentials: Cell::new(false),
        };
        let mut summary = ValidationSummary::default();
        let mut first_modified_group = Bytes::new();
        let mut rejections = SpanRejections::default();
        let mut by_service = RejectionsByService::default();
        let mut request = FramingReader::new(&body, &body);
        while let Some(item) = request.next_item()? {
            if item.number == RESOURCE_SPANS {
                checker.validate_resource_spans(item.bytes()?, &body, &mut summary)?;
                if summary.needs_rebuild && first_modified_group.is_empty() {
                    first_modified_group = body.slice_ref(item.bytes()?);
                }
                // The flag is tested first, so that a valid request pays nothing for this.
                if summary.needs_rebuild && summary.rejections.total() > 0 {
                    let group_rejections = std::mem::take(&mut summary.rejections);
                    rejections.merge(&group_rejections);
                    by_service.add_for_group(item.bytes()?, &group_rejections);
                }
            }
        }
        let otlp = if summary.needs_rebuild {
            Bytes::from(rewrite::rebuild(Some(&checker), &body)?)
        } else if summary.has_types {
            Bytes::from(rewrite::rebuild(None, &body)?)
        } else {
            body
        };
        summary.days.sort_unstable();
        summary.days.dedup();
        Ok(ValidatedRequest {
            otlp,
            spans: summary.spans,
            days: summary.days,
            rejections,
            by_service,
            had_weights: summary.had_weights,
            has_legacy_spans: summary.has_legacy_spans,
            may_have_credentials: checker.may_have_credentials.get(),
            first_modified_group,
        })
    }
}

impl SpanChecker {
    fn validate_resource_spans(
        &self,
        group: &[u8],
        body: &[u8],
        summary: &mut ValidationSummary,
    ) -> Result<(), MalformedRequest> {
        let verdict = self.check_group(group, body, RejectLocation::Resource)?;
        let mut items = FramingReader::new(group, body);
        while let Some(item) = items.next_item()? {
            summary.has_legacy_spans |= item.number == framing::LEGACY_ITEMS;
            if item.number == framing::ITEMS {
                match verdict {
                    Ok(()) => self.validate_scope_spans(item.bytes()?, body, summary)?,
                    Err(reason) => {
                        summary
                            .rejections
                            .add(RejectLocation::Resource, reason, count_items(item.bytes()?, body)?);
                    }
                }
            }
        }
        summary.needs_rebuild |= verdict.is_err();
        Ok(())
    }

    /// Validates the spans and the scope in one pass. The scope may follow the spans on the wire, so the counts are
    /// rolled back if it turns out to be invalid.
    fn validate_scope_spans(
        &self,
        group: &[u8],
        body: &[u8],
        summary: &mut ValidationSummary,
    ) -> Result<(), MalformedRequest> {
        let spans = summary.spans;
        let day_runs = summary.days.len();
        let rejections = summary.rejections.clone();
        let mut verdict = Ok(());
        let mut items = FramingReader::new(group, body);
        while let Some(item) = items.next_item()? {
            if item.number != framing::ITEMS {
                verdict = verdict.and(self.check_group_field(&item, RejectLocation::Scope)?);
                continue;
            }
            match self.check_span(item.bytes()?) {
                Ok(ValidSpan {
                    start,
                    has_weight,
                    has_type,
                }) => {
                    summary.spans += 1;
                    if summary.days.last() != Some(&start.day()) {
                        summary.days.push(start.day());
                    }
                    summary.has_types |= has_type;
                    summary.had_weights |= has_weight;
                    summary.needs_rebuild |= has_weight;
                }
                Err(reason) => {
                    summary.rejections.add(RejectLocation::Span, reason, 1);
                    summary.needs_rebuild = true;
                }
            }
        }
        if let Err(reason) = verdict {
            (summary.spans, summary.rejections) = (spans, rejections);
            summary.days.truncate(day_runs);
            summary
                .rejections
                .add(RejectLocation::Scope, reason, count_items(group, body)?);
            summary.needs_rebuild = true;
        }
        Ok(())
    }
}

/// Returns the number of a field above span level that OTLP does not define. Used to diagnose messages that
/// unexpectedly contain no spans.
pub fn find_unknown_field(request: &[u8]) -> Option<u32> {
    let mut groups = FramingReader::new(request, request);
    while let Ok(Some(group)) = groups.next_item() {
        if group.number != RESOURCE_SPANS {
            return Some(group.number);
        }
        let mut items = FramingReader::new(group.bytes().ok()?, request);
        while let Ok(Some(item)) = items.next_item() {
            if item.number > framing::SCHEMA_URL {
                return Some(item.number);
            }
        }
    }
    None
}

fn count_items(group: &[u8], body: &[u8]) -> Result<u64, MalformedRequest> {
    let mut items = FramingReader::new(group, body);
    let mut count = 0;
    while let Some(item) = items.next_item()? {
        count += u64::from(item.number == framing::ITEMS);
    }
    Ok(count)
}
