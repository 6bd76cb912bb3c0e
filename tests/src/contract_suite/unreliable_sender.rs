//! Simulates senders that repeat spans in later requests, export a span both at its start and at its end, or split it
//! into two parts.

use super::random::Random;
use common_model::span::dedup::MISSING_START_KEY;
use common_model::span::{Span, SpanKind, StatusCode};
use common_model::value::Attribute;

/// The placeholder name of some spans before they end.
pub(super) const PLACEHOLDER_NAME: &str = "not routed yet";

/// Turns spans into records, and holds some records back for later requests.
#[derive(Debug)]
pub struct UnreliableSender {
    random: Random,
    held_back: Vec<Span>,
    sent: Vec<Span>,
}

impl UnreliableSender {
    pub fn new(seed: u64) -> Self {
        Self {
            random: Random::new(seed),
            held_back: Vec::new(),
            sent: Vec::new(),
        }
    }

    /// Returns a request with some records of these spans and of earlier ones.
    pub fn request(&mut self, spans: Vec<Span>) -> Vec<Span> {
        let resent = self.sent.iter().filter(|_| self.random.chance(5));
        let mut request: Vec<Span> = resent.cloned().collect();
        for span in spans {
            let records = self.records(span);
            self.held_back.extend(records);
        }
        request.extend(self.held_back.extract_if(.., |_| self.random.chance(60)));
        self.sent.extend(request.iter().cloned());
        request
    }

    /// Takes all records that were held back.
    pub fn take_held_back(&mut self) -> Vec<Span> {
        std::mem::take(&mut self.held_back)
    }

    fn records(&mut self, span: Span) -> Vec<Span> {
        match self.random.below(10) {
            0 => vec![span.clone(), span],
            _ if span.duration_nanos() == 0 => vec![span],
            1 => vec![start_record(&span), span],
            2 => {
                let name = PLACEHOLDER_NAME.into();
                vec![
                    Span {
                        name,
                        ..start_record(&span)
                    },
                    span,
                ]
            }
            3 => vec![start_record(&span), second_part(span)],
            4 => vec![start_record(&span), without_start(second_part(span))],
            _ => vec![span],
        }
    }
}

/// True if a span has this attribute from its start.
fn is_set_at_start(attribute: &Attribute) -> bool {
    attribute.key.len().is_multiple_of(2)
}

fn start_record(span: &Span) -> Span {
    Span {
        end: span.start,
        attributes: span
            .attributes
            .iter()
            .filter(|attribute| is_set_at_start(attribute))
            .cloned()
            .collect(),
        events: Vec::new(),
        status_code: StatusCode::UNSET,
        status_message: Default::default(),
        ..span.clone()
    }
}

/// Returns a record with the data that [`start_record`] lacks.
fn second_part(mut span: Span) -> Span {
    span.attributes.retain(|attribute| !is_set_at_start(attribute));
    Span {
        name: Default::default(),
        kind: SpanKind::UNSPECIFIED,
        links: Vec::new(),
        ..span
    }
}

/// Simulates a record without a start time, to which the receiver assigns its arrival time.
fn without_start(mut part: Span) -> Span {
    let duration = part.duration_nanos();
    part.start = part.end;
    part.end.0 += duration;
    part.attributes.push(Attribute::new(MISSING_START_KEY, true));
    part
}
