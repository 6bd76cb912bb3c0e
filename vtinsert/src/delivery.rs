//! From the body of a request, in whatever form it came, to a message that can be written: decompressed, in protobuf,
//! without the spans that cannot be stored, and masked.

use crate::admission::Reservation;
use crate::decompress::Encoding;
use crate::error::InsertError;
use crate::masking::Masks;
use crate::otlp::logs::Carriers;
use crate::otlp::validate::{Reason, Rejections, Validated, Validator, unknown_field};
use crate::report::Report;
use crate::translate::Translator;
use bytes::Bytes;
use common::config::ByteSize;
use common::ids::{RequestId, TenantId};
use common::mask::{Masked, Tally};
use common::otlp::json::{self, Converted, LeftOut};
use common::otlp::{decode, mend_texts, view};
use common::span::weight::STANDS_FOR;
use common::time::UnixNanos;
use std::fmt::Display;
use std::net::SocketAddr;

/// Bodies up to these sizes are worked on where they arrive (well under a millisecond); larger and compressed ones,
/// whose plain size is not known, go to a thread that may block.
const INLINE_PROTOBUF: usize = 1 << 20;
const INLINE_JSON: usize = 64 << 10;

/// A request whose body has arrived.
pub(crate) struct Delivery {
    pub tenant: TenantId,
    /// Where it came from; a proxy's address, if there is one before this program
    pub sender: Option<SocketAddr>,
    pub format: Format,
    pub encoding: Encoding,
    pub body: Bytes,
    /// Holds the memory of `body` and of what is made of it
    pub memory: Reservation,
}

/// How a body says its message.
#[derive(Clone, Copy)]
pub(crate) enum Format {
    Protobuf,
    Json,
    /// Logs, whose `gen_ai.*` events are taken
    LogsProtobuf,
    LogsJson,
    /// That of another protocol than OTLP
    Other(&'static Translator),
}

/// A request ready to be written.
pub(crate) struct Prepared {
    /// Good spans only
    pub otlp: Bytes,
    pub spans: u64,
    pub report: Report,
    pub request_id: RequestId,
    /// What was masked in it
    pub masked: Tally,
    /// Size of the body after decompression
    pub bytes: u64,
    /// To be held until it is written
    pub memory: Reservation,
}

impl Delivery {
    pub(crate) fn is_small(&self) -> bool {
        let most = match self.format {
            Format::Protobuf | Format::LogsProtobuf => INLINE_PROTOBUF,
            Format::Json | Format::LogsJson | Format::Other(_) => INLINE_JSON,
        };
        self.encoding.is_plain(&self.body) && self.body.len() <= most
    }

    /// Everything that takes processor time. `limit` is the largest plain size.
    pub(crate) fn prepare(
        mut self,
        validator: &Validator,
        masks: Option<&Masks>,
        limit: ByteSize,
    ) -> Result<Prepared, InsertError> {
        let body = std::mem::take(&mut self.body);
        let plain = self.encoding.decompress(body, limit.as_usize(), &mut self.memory)?;
        let bytes = plain.len() as u64;
        let (validated, mut report) = self.read(plain, validator).map_err(|error| match masks {
            Some(masks) => masks.clean_error(error),
            None => error,
        })?;
        let (otlp, masked) = match masks {
            Some(masks) => {
                masks.clean_report(&mut report);
                mask(masks, validated.otlp, limit, &mut self.memory)?
            }
            None => (validated.otlp, Tally::default()),
        };
        Ok(Prepared {
            // Of what is masked: the id is stored, and a short secret could be guessed from a hash that has it.
            request_id: RequestId::of(self.tenant, &otlp),
            report,
            otlp,
            spans: validated.spans,
            masked,
            bytes,
            memory: self.memory,
        })
    }

    /// The good spans of a body that is not compressed, and what is said of the rest.
    fn read(&mut self, plain: Bytes, validator: &Validator) -> Result<(Validated, Report), InsertError> {
        let (message, left_out, unread) = match self.format {
            Format::LogsProtobuf | Format::LogsJson => return self.read_logs(plain, validator),
            Format::Protobuf if plain.starts_with(b"{") => {
                return Err(bad_request(
                    "an OTLP protobuf trace request",
                    &"the body is JSON: send it with the content type application/json",
                ));
            }
            Format::Protobuf => (plain, LeftOut::default(), Rejections::default()),
            Format::Json => {
                let converted = self.convert(&plain, "an OTLP JSON trace request")?;
                (Bytes::from(converted.otlp), converted.left_out, Rejections::default())
            }
            Format::Other(translator) => {
                // A request in OTLP is about as large as in its own form.
                self.memory.try_add(2 * plain.len())?;
                let translated = (translator.translate)(&plain, validator.limits().max_attributes);
                let translated = translated.map_err(|error| bad_request(translator.name, &error))?;
                (Bytes::from(translated.otlp), translated.left_out, translated.rejections)
            }
        };
        let mut validated = validate(validator, message, &mut self.memory)?;
        validated.rejections.add_all(&unread);
        if is_empty(&validated) && !matches!(self.format, Format::Other(_)) {
            must_be_known(&validated.otlp, &left_out)?;
        }
        let report = report(&validated, left_out);
        Ok((validated, report))
    }

    /// The same of logs, whose spans are carriers.
    fn read_logs(&mut self, plain: Bytes, validator: &Validator) -> Result<(Validated, Report), InsertError> {
        let (message, left_out) = match self.format {
            Format::LogsJson if !plain.is_empty() => {
                let converted = self.convert(&plain, "an OTLP JSON logs request")?;
                (Bytes::from(converted.otlp), converted.left_out)
            }
            _ => (plain, LeftOut::default()),
        };
        // A carrier is about as large as its record, and is copied once into its resource.
        self.memory.try_add(2 * message.len())?;
        let carriers = Carriers::of(&message, UnixNanos::now());
        let carriers = carriers.map_err(|error| bad_request("an OTLP protobuf logs request", &error))?;
        if !carriers.has_events() {
            return Err(InsertError::OtherLogs);
        }
        let mut validated = validate(validator, carriers.otlp.into(), &mut self.memory)?;
        validated.rejections.add_all(&carriers.rejections);
        let mut report = report(&validated, left_out);
        report.other_logs = Some(carriers.others);
        Ok((validated, report))
    }

    /// A body in JSON as protobuf. `what` it should be is for the error.
    fn convert(&mut self, plain: &[u8], what: &str) -> Result<Converted, InsertError> {
        self.memory.try_add(plain.len())?;
        let (format, mut room) = (self.format, Ok(()));
        let has_room = |bytes| {
            let added = self.memory.try_add(bytes);
            let has_room = added.is_ok();
            if self.memory.may_add(bytes) {
                room = added;
            }
            has_room
        };
        let converted = match format {
            Format::LogsJson => json::logs_to_protobuf_within(plain, has_room),
            _ => json::to_protobuf_within(plain, has_room),
        };
        // Nobody has tried to mend it: it may be good when there is more memory.
        room?;
        converted.map_err(|error| bad_request(what, &error))
    }
}

/// A valid message as it may be stored: the same bytes, unless a rule finds something.
fn mask(masks: &Masks, otlp: Bytes, limit: ByteSize, memory: &mut Reservation) -> Result<(Bytes, Tally), InsertError> {
    let what = "masked request";
    let masked = masks
        .rules()
        .request(&otlp, limit.as_usize().saturating_sub(otlp.len()));
    let Masked {
        otlp: Some(masked),
        tally,
    } = masked.ok_or(InsertError::TooLarge { what, limit })?
    else {
        return Ok((otlp, Tally::default()));
    };
    // The copy takes the place of the message, which is freed here.
    memory.try_add(masked.len().saturating_sub(otlp.len()))?;
    Ok((masked.into(), tally))
}

/// Judges a message. One with texts that are not UTF-8, or whose spans stand where they did in older versions, is mended
/// first. That takes a copy, so it is not done before the message is known to need it.
fn validate(validator: &Validator, message: Bytes, memory: &mut Reservation) -> Result<Validated, InsertError> {
    let judge = |message| {
        let validated = validator.validate(message);
        validated.map_err(|error| bad_request("an OTLP protobuf trace request", &error))
    };
    let validated = judge(message.clone())?;
    if !validated.has_old && !validated.rejections.has(Reason::NotUtf8) {
        return Ok(validated);
    }
    memory.try_add(mend_texts::most(&message))?;
    judge(mend_texts::mended(&message).into())
}

fn is_empty(validated: &Validated) -> bool {
    validated.spans == 0 && validated.rejections.total() == 0
}

/// Refuses a message without spans in which something else is, that OTLP does not know: its sender takes it for spans.
fn must_be_known(message: &[u8], left_out: &LeftOut) -> Result<(), InsertError> {
    let (format, found) = match unknown_field(message) {
        _ if !left_out.is_empty() => ("JSON", left_out.to_string()),
        Some(number) => ("protobuf", format!("unknown field {number}")),
        None => return Ok(()),
    };
    Err(InsertError::BadRequest(format!(
        "not an OTLP {format} trace request: it contains no spans; {found}"
    )))
}

fn report(validated: &Validated, mut left_out: LeftOut) -> Report {
    if validated.had_weights {
        left_out.note(&format!(
            "the attribute {STANDS_FOR}, which is reserved for downsampling: each span counts as one"
        ));
    }
    let mut report = Report {
        rejections: validated.rejections.clone(),
        stored: validated.spans,
        left_out,
        service: String::new(),
        other_logs: None,
        warning: None,
    };
    if !report.is_empty() {
        let first = view::resource_spans(&validated.otlp).next().and_then(Result::ok);
        let group = Some(&*validated.cut_from).filter(|group| !group.is_empty()).or(first);
        let resource = decode::resource_of(group.unwrap_or_default()).unwrap_or_default();
        report.service = resource.service_name().into_owned();
    }
    report
}

fn bad_request(what: &str, error: &dyn Display) -> InsertError {
    InsertError::BadRequest(format!("not {what}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::Admission;
    use crate::otlp::validate::SpanLimits;
    use crate::translate::RequestBuilder;
    use common::contract::WriteError;
    use common::time::TimeRange;
    use std::time::Duration;

    const LIMITS: SpanLimits = SpanLimits {
        max_attributes: 1,
        max_value_depth: 1,
        max_key_length: 1,
    };

    /// A body that came as it is.
    fn delivery(format: Format, body: &'static [u8], admission: &Admission) -> Delivery {
        Delivery {
            tenant: TenantId::default(),
            sender: None,
            format,
            encoding: Encoding::Identity,
            body: Bytes::from_static(body),
            memory: admission.reservation(),
        }
    }

    #[test]
    fn json_that_could_be_mended_is_not_refused_for_good_while_memory_is_short() {
        let half_a_character = br#"{"resourceSpans":[{"scopeSpans":[{"spans":[{"name":"\ud83d"}]}]}]}"#;
        let validator = Validator::new(LIMITS, TimeRange::ALL);
        let prepare =
            |admission| delivery(Format::Json, half_a_character, admission).prepare(&validator, None, ByteSize::kib(1));
        // The least that there can be, which the body takes: it can never be mended.
        let little = Admission::new(1, 1, Duration::ZERO);
        assert!(matches!(prepare(&little), Err(InsertError::BadRequest(_))));
        let enough = Admission::new(1, 2 << 16, Duration::ZERO);
        let mut of_another = enough.reservation();
        of_another.try_add(1).unwrap();
        assert!(matches!(
            prepare(&enough),
            Err(InsertError::Write(WriteError::Overloaded { .. }))
        ));
        drop(of_another);
        assert_eq!(prepare(&enough).unwrap().report.rejections.total(), 1);
    }

    #[test]
    fn a_span_that_cannot_be_translated_is_rejected_once_and_for_that_reason() {
        const UNREADABLE: Translator = Translator {
            name: "a test",
            translate: |bytes, _| {
                let mut request = RequestBuilder::of_body(bytes.len());
                request.leave_out(Reason::Unreadable, &"span 0");
                Ok(request.finish())
            },
        };
        let delivery = delivery(
            Format::Other(&UNREADABLE),
            b"x",
            &Admission::new(1, 1 << 20, Duration::ZERO),
        );
        let prepared = delivery.prepare(&Validator::new(LIMITS, TimeRange::ALL), None, ByteSize::kib(1));
        let report = prepared.map(|prepared| prepared.report.to_string()).unwrap();
        assert_eq!(report, "1 span: cannot be read; left out: span 0");
    }
}
