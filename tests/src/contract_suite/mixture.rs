//! Spans as unreliable and impatient senders bring them: again in other requests, at their start and at their end, and in two parts.

use super::random::Random;
use common::span::repeats::NO_START;
use common::span::{Span, SpanKind, StatusCode};
use common::value::Attribute;

/// The name of some spans until they end.
pub(super) const UNROUTED: &str = "not routed yet";

/// Makes records of spans, and holds some of them back for later requests.
#[derive(Debug)]
pub struct Mixture {
    random: Random,
    held_back: Vec<Span>,
    sent: Vec<Span>,
}

impl Mixture {
    pub fn new(seed: u64) -> Self {
        Self {
            random: Random::new(seed),
            held_back: Vec::new(),
            sent: Vec::new(),
        }
    }

    /// A request with some records of these spans, and of earlier ones.
    pub fn request(&mut self, spans: Vec<Span>) -> Vec<Span> {
        let again = self.sent.iter().filter(|_| self.random.chance(5));
        let mut request: Vec<Span> = again.cloned().collect();
        for span in spans {
            let records = self.records(span);
            self.held_back.extend(records);
        }
        request.extend(self.held_back.extract_if(.., |_| self.random.chance(60)));
        self.sent.extend(request.iter().cloned());
        request
    }

    /// All records that were held back.
    pub fn rest(&mut self) -> Vec<Span> {
        std::mem::take(&mut self.held_back)
    }

    fn records(&mut self, span: Span) -> Vec<Span> {
        match self.random.below(10) {
            0 => vec![span.clone(), span],
            _ if span.duration_nanos() == 0 => vec![span],
            1 => vec![started(&span), span],
            2 => {
                let name = UNROUTED.into();
                vec![Span { name, ..started(&span) }, span]
            }
            3 => vec![started(&span), second_part(span)],
            4 => vec![started(&span), without_start(second_part(span))],
            _ => vec![span],
        }
    }
}

/// Whether a span has an attribute from its beginning.
fn is_early(attribute: &Attribute) -> bool {
    attribute.key.len().is_multiple_of(2)
}

fn started(span: &Span) -> Span {
    Span {
        end: span.start,
        attributes: span.attributes.iter().filter(|of| is_early(of)).cloned().collect(),
        events: Vec::new(),
        status_code: StatusCode::UNSET,
        status_message: Default::default(),
        ..span.clone()
    }
}

/// What [`started`] lacks.
fn second_part(mut span: Span) -> Span {
    span.attributes.retain(|attribute| !is_early(attribute));
    Span {
        name: Default::default(),
        kind: SpanKind::UNSPECIFIED,
        links: Vec::new(),
        ..span
    }
}

/// Its receiver gives it the time of its arrival.
fn without_start(mut part: Span) -> Span {
    let duration = part.duration_nanos();
    part.start = part.end;
    part.end.0 += duration;
    part.attributes.push(Attribute::new(NO_START, true));
    part
}
