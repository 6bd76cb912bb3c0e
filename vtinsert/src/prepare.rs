//! Turns a request body in any supported format into a message that is ready to be written: decompressed, converted to
//! OTLP protobuf, stripped of invalid spans, edited, and masked.

use crate::admission::RequestMemory;
use crate::decompress::ContentEncoding;
use crate::error::InsertError;
use crate::field_edits::FieldEdits;
use crate::masking::SpanMasker;
use crate::otlp::logs::ConvertedLogEvents;
use crate::otlp::validate::{RequestValidator, SpanRejectReason, SpanRejections, ValidatedRequest, find_unknown_field};
use crate::report::IngestReport;
use crate::translate::OtlpTranslator;
use bytes::Bytes;
use common_base::config::ByteSize;
use common_mask::{MaskMatchCounts, MaskedRequest};
use common_model::date::Date;
use common_model::ids::{RequestId, TenantId};
use common_model::otlp::json::{self, ConvertedRequest, SkippedFields};
use common_model::otlp::{decode, utf8_repair, view};
use common_model::span::weight::WEIGHT_KEY;
use common_model::time::UnixNanos;
use common_server::tenancy::TenantNameClaim;
use std::fmt::Display;
use std::net::SocketAddr;

/// Bodies up to these sizes are processed on the async task, which takes well under a millisecond. Larger bodies, and
/// compressed ones whose final size is unknown, are processed on a blocking thread.
const MAX_INLINE_PROTOBUF_BYTES: usize = 1 << 20;
const MAX_INLINE_JSON_BYTES: usize = 64 << 10;

/// A request whose body has been received but not yet decoded.
pub(crate) struct ReceivedRequest {
    pub tenant: TenantId,
    pub name_claim: Option<TenantNameClaim>,
    /// Address of the client, or of the proxy if there is one in front of this process.
    pub sender: Option<SocketAddr>,
    pub format: PayloadFormat,
    pub encoding: ContentEncoding,
    pub body: Bytes,
    pub edits: FieldEdits,
    /// Reservation covering `body` and everything derived from it.
    pub memory: RequestMemory,
}

/// The serialization format of a request body.
#[derive(Clone, Copy)]
pub(crate) enum PayloadFormat {
    Protobuf,
    Json,
    /// OTLP/JSON from `vtctl import`, which may be allowed to keep downsampling weights.
    Import {
        keeps_weights: bool,
        /// Part of the request id. A later import of the same file is not a retry: its spans may have been deleted.
        run: u64,
    },
    /// OTLP logs, of which only `gen_ai.*` events are accepted.
    LogsProtobuf,
    LogsJson,
    /// A protocol other than OTLP, with its translator.
    Translated(&'static OtlpTranslator),
}

/// A request ready to be written.
pub(crate) struct PreparedRequest {
    /// OTLP protobuf containing only valid spans.
    pub otlp: Bytes,
    pub spans: u64,
    /// The distinct days on which the spans start.
    pub days: Vec<Date>,
    pub report: IngestReport,
    pub request_id: RequestId,
    /// Number of matches per masking rule.
    pub mask_counts: MaskMatchCounts,
    /// Size of the body after decompression.
    pub bytes: u64,
    /// Must be held until the request is written.
    pub memory: RequestMemory,
}

impl ReceivedRequest {
    /// True if the request is cheap enough to prepare on the async task.
    pub(crate) fn is_small(&self) -> bool {
        let max_bytes = match self.format {
            PayloadFormat::Protobuf | PayloadFormat::LogsProtobuf => MAX_INLINE_PROTOBUF_BYTES,
            PayloadFormat::Json
            | PayloadFormat::Import { .. }
            | PayloadFormat::LogsJson
            | PayloadFormat::Translated(_) => MAX_INLINE_JSON_BYTES,
        };
        self.encoding.is_uncompressed(&self.body) && self.body.len() <= max_bytes
    }

    /// Performs all CPU-intensive steps. `limit` is the maximum size after decompression.
    pub(crate) fn prepare(
        mut self,
        validator: &RequestValidator,
        masks: &SpanMasker,
        limit: ByteSize,
    ) -> Result<PreparedRequest, InsertError> {
        let body = std::mem::take(&mut self.body);
        let uncompressed = self.encoding.decompress(body, limit.as_usize(), &mut self.memory)?;
        let bytes = uncompressed.len() as u64;
        // With only the default rule, errors keep the values that help a sender to find its mistake.
        let has_other_rules = masks.rules().has_other_rules();
        let (validated, mut report) = match self.decode(uncompressed, validator) {
            Err(error) if has_other_rules => return Err(masks.redact_error(error)),
            decoded => decoded?,
        };
        let mut otlp = self.edits.apply(validated.otlp, limit, &mut self.memory)?;
        let mut may_have_credentials = validated.may_have_credentials;
        if self.edits.adds_attributes() {
            let edited = validate(validator, otlp.clone(), &mut self.memory)?;
            if edited.spans < validated.spans {
                let message =
                    "with extra_fields, a span exceeds --insert.maxKeyLength or --insert.maxAttributesPerSpan";
                return Err(InsertError::BadRequest(message.to_owned()));
            }
            may_have_credentials = edited.may_have_credentials;
        }
        let mut mask_counts = MaskMatchCounts::default();
        let max_growth = |otlp: &Bytes| limit.as_usize().saturating_sub(otlp.len());
        if has_other_rules {
            masks.redact_report(&mut report);
            let masked = masks.rules().mask_request(&otlp, max_growth(&otlp));
            otlp = self.adopt_masked(otlp, masked, limit, &mut mask_counts)?;
        }
        if may_have_credentials {
            let masked = masks.rules().mask_credentials(&otlp, max_growth(&otlp));
            otlp = self.adopt_masked(otlp, masked, limit, &mut mask_counts)?;
        }
        // Hash the masked bytes: the ID is stored, and a short secret could be guessed from a hash that covers it.
        let mut request_id = RequestId::from_body(self.tenant, &otlp);
        if let PayloadFormat::Import { run, .. } = self.format {
            request_id.0 ^= u128::from(run);
        }
        Ok(PreparedRequest {
            request_id,
            report,
            otlp,
            spans: validated.spans,
            days: validated.days,
            mask_counts,
            bytes,
            memory: self.memory,
        })
    }

    /// Returns the masked copy of a message, or the `original` if no rule has matched. `masked` is `None` if it
    /// would exceed `limit`.
    fn adopt_masked(
        &mut self,
        original: Bytes,
        masked: Option<MaskedRequest>,
        limit: ByteSize,
        counts: &mut MaskMatchCounts,
    ) -> Result<Bytes, InsertError> {
        let what = "masked request";
        let masked = masked.ok_or(InsertError::TooLarge { what, limit })?;
        let Some(otlp) = masked.otlp else { return Ok(original) };
        counts.add_all(&masked.counts);
        // The copy replaces the original, which is freed here.
        self.memory.add(otlp.len().saturating_sub(original.len()))?;
        Ok(otlp.into())
    }

    /// Decodes and validates an uncompressed body. Returns the valid spans and a report on everything else.
    fn decode(
        &mut self,
        uncompressed: Bytes,
        validator: &RequestValidator,
    ) -> Result<(ValidatedRequest, IngestReport), InsertError> {
        let (message, skipped_fields, translation_rejections) = match self.format {
            PayloadFormat::LogsProtobuf | PayloadFormat::LogsJson => return self.decode_logs(uncompressed, validator),
            PayloadFormat::Protobuf if uncompressed.starts_with(b"{") => {
                return Err(bad_request(
                    "an OTLP protobuf trace request",
                    &"the body is JSON: send it with the content type application/json",
                ));
            }
            PayloadFormat::Protobuf => (uncompressed, SkippedFields::default(), SpanRejections::default()),
            PayloadFormat::Json | PayloadFormat::Import { .. } => {
                let converted = self.json_to_protobuf(&uncompressed, "an OTLP JSON trace request")?;
                (
                    Bytes::from(converted.otlp),
                    converted.skipped,
                    SpanRejections::default(),
                )
            }
            PayloadFormat::Translated(translator) => {
                // The OTLP form of a request is about as large as the original.
                self.memory.add(2 * uncompressed.len())?;
                let translated = (translator.translate)(&uncompressed, validator.limits().max_attributes);
                let translated = translated.map_err(|error| bad_request(translator.name, &error))?;
                (
                    Bytes::from(translated.otlp),
                    translated.skipped_fields,
                    translated.rejections,
                )
            }
        };
        let mut validated = validate(validator, message, &mut self.memory)?;
        validated.rejections.merge(&translation_rejections);
        validated
            .by_service
            .add_untranslated(&validated.otlp, &translation_rejections);
        if is_empty(&validated) && !matches!(self.format, PayloadFormat::Translated(_)) {
            reject_unknown_content(&validated.otlp, &skipped_fields)?;
        }
        let report = build_report(&validated, skipped_fields);
        Ok((validated, report))
    }

    /// Like `decode`, for a logs request. Its events are returned as detached events in the form of spans.
    fn decode_logs(
        &mut self,
        uncompressed: Bytes,
        validator: &RequestValidator,
    ) -> Result<(ValidatedRequest, IngestReport), InsertError> {
        let (message, skipped_fields) = match self.format {
            PayloadFormat::LogsJson if !uncompressed.is_empty() => {
                let converted = self.json_to_protobuf(&uncompressed, "an OTLP JSON logs request")?;
                (Bytes::from(converted.otlp), converted.skipped)
            }
            _ => (uncompressed, SkippedFields::default()),
        };
        // A detached event is about as large as its log record, and is copied once more into its resource.
        self.memory.add(2 * message.len())?;
        let events = ConvertedLogEvents::from_request(&message, UnixNanos::now());
        let events = events.map_err(|error| bad_request("an OTLP protobuf logs request", &error))?;
        if !events.has_events() {
            return Err(InsertError::UnsupportedLogs);
        }
        let mut validated = validate(validator, events.otlp.into(), &mut self.memory)?;
        validated.rejections.merge(&events.rejections);
        let mut report = build_report(&validated, skipped_fields);
        report.other_log_records = Some(events.other_records);
        Ok((validated, report))
    }

    /// Converts a JSON body to protobuf. `expected` describes the expected content for the error message.
    fn json_to_protobuf(&mut self, uncompressed: &[u8], expected: &str) -> Result<ConvertedRequest, InsertError> {
        self.memory.add(uncompressed.len())?;
        let format = self.format;
        let mut memory_result = Ok(());
        let reserve = |bytes| {
            let added = self.memory.add(bytes);
            let reserved = added.is_ok();
            if self.memory.could_ever_add(bytes) {
                memory_result = added;
            }
            reserved
        };
        let converted = match format {
            PayloadFormat::LogsJson => json::logs_to_protobuf_within(uncompressed, reserve),
            _ => json::to_protobuf_within(uncompressed, reserve),
        };
        // If memory was short, no repair was attempted. The request may succeed on a retry, so return the retryable
        // error.
        memory_result?;
        converted.map_err(|error| bad_request(expected, &error))
    }
}

/// Validates a message. If it contains invalid UTF-8, or has spans under the field number of old OTLP versions, it is
/// repaired and validated again. The repair requires a copy, so it runs only when needed.
fn validate(
    validator: &RequestValidator,
    message: Bytes,
    memory: &mut RequestMemory,
) -> Result<ValidatedRequest, InsertError> {
    let run_validator = |message| {
        let validated = validator.validate(message);
        validated.map_err(|error| bad_request("an OTLP protobuf trace request", &error))
    };
    let validated = run_validator(message.clone())?;
    if !validated.has_legacy_spans && !validated.rejections.has(SpanRejectReason::NotUtf8) {
        // Span types take more space as attributes.
        if validated.otlp.len() > message.len() {
            memory.add(validated.otlp.len() - message.len())?;
        }
        return Ok(validated);
    }
    memory.add(utf8_repair::max_repaired_len(&message))?;
    run_validator(utf8_repair::repair_request(&message).into())
}

fn is_empty(validated: &ValidatedRequest) -> bool {
    validated.spans == 0 && validated.rejections.total() == 0
}

/// Rejects a message that has no spans but has fields unknown to OTLP, since the client presumably intended those as
/// spans.
fn reject_unknown_content(message: &[u8], skipped_fields: &SkippedFields) -> Result<(), InsertError> {
    let (format, found) = match find_unknown_field(message) {
        _ if !skipped_fields.is_empty() => ("JSON", skipped_fields.to_string()),
        Some(number) => ("protobuf", format!("unknown field {number}")),
        None => return Ok(()),
    };
    Err(InsertError::BadRequest(format!(
        "not an OTLP {format} trace request: it contains no spans; {found}"
    )))
}

fn build_report(validated: &ValidatedRequest, mut skipped_fields: SkippedFields) -> IngestReport {
    if validated.had_weights {
        skipped_fields.record(&format!(
            "the attribute {WEIGHT_KEY}, which is reserved for downsampling: each span counts as one"
        ));
    }
    let mut report = IngestReport {
        rejections: validated.rejections.clone(),
        by_service: validated.by_service.to_list(),
        stored: validated.spans,
        skipped_fields,
        service: String::new(),
        other_log_records: None,
        warning: None,
    };
    if !report.is_empty() {
        let first = view::resource_spans(&validated.otlp).next().and_then(Result::ok);
        let group = Some(&*validated.first_modified_group)
            .filter(|group| !group.is_empty())
            .or(first);
        let resource = decode::resource_from_bytes(group.unwrap_or_default()).unwrap_or_default();
        report.service = resource.service_name().into_owned();
    }
    report
}

fn bad_request(expected: &str, error: &dyn Display) -> InsertError {
    InsertError::BadRequest(format!("not {expected}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::AdmissionController;
    use crate::otlp::validate::SpanLimits;
    use crate::translate::OtlpRequestBuilder;
    use common_model::time::TimeRange;
    use common_plan::contract::WriteError;

    const LIMITS: SpanLimits = SpanLimits {
        max_attributes: 1,
        max_value_depth: 1,
        max_key_length: 1,
    };

    fn default_masker() -> SpanMasker {
        SpanMasker::new(common_mask::MaskRules::default())
    }

    /// Builds a request with an uncompressed body.
    fn received(format: PayloadFormat, body: &'static [u8], admission: &AdmissionController) -> ReceivedRequest {
        ReceivedRequest {
            tenant: TenantId::default(),
            name_claim: None,
            sender: None,
            format,
            encoding: ContentEncoding::Identity,
            body: Bytes::from_static(body),
            edits: FieldEdits::default(),
            memory: admission.new_reservation(TenantId::default()),
        }
    }

    #[test]
    fn repairable_json_gets_a_retryable_error_while_memory_is_short() {
        let lone_surrogate = br#"{"resourceSpans":[{"scopeSpans":[{"spans":[{"name":"\ud83d"}]}]}]}"#;
        let validator = RequestValidator::new(LIMITS, TimeRange::ALL);
        let prepare = |admission| {
            received(PayloadFormat::Json, lone_surrogate, admission).prepare(
                &validator,
                &default_masker(),
                ByteSize::kib(1),
            )
        };
        // The body itself uses the entire minimum budget, so it can never be repaired.
        let minimal = AdmissionController::with_memory(1);
        assert!(matches!(prepare(&minimal), Err(InsertError::BadRequest(_))));
        let enough = AdmissionController::with_memory(2 << 16);
        // One request fills the pool, and the other has the overdraft.
        let other_requests = [2 << 16, 1].map(|bytes| {
            let mut memory = enough.new_reservation(TenantId::default());
            memory.add(bytes).unwrap();
            memory
        });
        assert!(matches!(
            prepare(&enough),
            Err(InsertError::Write(WriteError::Overloaded { .. }))
        ));
        drop(other_requests);
        assert_eq!(prepare(&enough).unwrap().report.rejections.total(), 1);
    }

    #[test]
    fn a_span_that_cannot_be_translated_is_rejected_once_and_for_that_reason() {
        const UNREADABLE: OtlpTranslator = OtlpTranslator {
            name: "a test",
            translate: |bytes, _| {
                let mut request = OtlpRequestBuilder::for_body_len(bytes.len());
                request.reject_span(SpanRejectReason::Unreadable, &"span 0");
                Ok(request.finish())
            },
        };
        let received_request = received(
            PayloadFormat::Translated(&UNREADABLE),
            b"x",
            &AdmissionController::with_memory(1 << 20),
        );
        let prepared = received_request.prepare(
            &RequestValidator::new(LIMITS, TimeRange::ALL),
            &default_masker(),
            ByteSize::kib(1),
        );
        let report = prepared.map(|prepared| prepared.report.to_string()).unwrap();
        assert_eq!(report, "1 span: cannot be read; left out: span 0");
    }
}
