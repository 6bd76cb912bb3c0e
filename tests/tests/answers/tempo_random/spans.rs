//! Generates small traces whose attributes have few keys and values, but cover all types.

use common_model::ids::{SpanId, TraceId};
use common_model::span::{self, Resource, SpanKind, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::{AttrValue, Attribute};

use std::sync::Arc;
use tests::contract_suite::Random;

pub const TRACE_COUNT: u8 = 60;

/// A value with TraceQL semantics.
#[derive(Clone, PartialEq, Debug)]
pub enum ModelValue {
    Nil,
    Int(i64),
    Float(f64),
    Text(&'static str),
    Bool(bool),
    List(Vec<ModelValue>),
}

#[derive(Clone, Debug)]
pub struct ModelSpan {
    pub trace: u8,
    pub id: u8,
    /// 0 for none. May be an id that is not in the trace.
    pub parent: u8,
    pub name: &'static str,
    pub service: &'static str,
    pub kind: i32,
    pub status: i32,
    /// Offset from the base time, in nanoseconds.
    pub start: u64,
    pub duration: i64,
    pub span_attributes: Vec<(&'static str, ModelValue)>,
    pub resource_attributes: Vec<(&'static str, ModelValue)>,
}

#[derive(Clone, Debug)]
pub struct ModelTrace {
    pub number: u8,
    pub spans: Vec<ModelSpan>,
}

pub const NAMES: [&str; 3] = ["get", "put", "get all"];
pub const SERVICES: [&str; 3] = ["shop", "cart", "db"];
pub const STRINGS: [&str; 4] = ["x", "y", "xy", ""];
pub const KEYS: [&str; 2] = ["a", "b"];

fn one_of(random: &mut Random, texts: &[&'static str]) -> &'static str {
    texts[random.below(texts.len() as u64) as usize]
}

fn value(random: &mut Random) -> ModelValue {
    match random.below(8) {
        0..3 => ModelValue::Int(random.below(4) as i64 - 1),
        3 => ModelValue::Float(random.below(6) as f64 / 2.0),
        4 | 5 => ModelValue::Text(one_of(random, &STRINGS)),
        6 => ModelValue::Bool(random.chance(50)),
        _ => {
            let is_string_list = random.chance(50);
            let item = |random: &mut Random| {
                if is_string_list {
                    ModelValue::Text(one_of(random, &STRINGS))
                } else {
                    ModelValue::Int(random.below(4) as i64)
                }
            };
            ModelValue::List((0..1 + random.below(2)).map(|_| item(random)).collect())
        }
    }
}

fn values(random: &mut Random, percent: u64) -> Vec<(&'static str, ModelValue)> {
    let mut values = Vec::new();
    for key in KEYS {
        if random.chance(percent) {
            values.push((key, value(random)));
        }
    }
    values
}

impl ModelTrace {
    pub fn random(number: u8, random: &mut Random) -> Self {
        let spans = (1..=1 + random.below(9) as u8).map(|id| ModelSpan {
            trace: number,
            id,
            parent: match random.below(10) {
                // A parent that never arrived.
                0 => 200 + random.below(2) as u8,
                _ => random.below(id.into()) as u8,
            },
            name: one_of(random, &NAMES),
            service: one_of(random, &SERVICES),
            kind: random.below(6) as i32,
            status: random.below(3) as i32,
            start: u64::from(id) * 10,
            duration: random.below(5) as i64 * 500_000,
            span_attributes: values(random, 60),
            resource_attributes: values(random, 30),
        });
        let spans = spans.collect();
        Self { number, spans }
    }

    /// Returns the index of a span's parent.
    pub fn parent(&self, span: usize) -> Option<usize> {
        let parent = self.spans[span].parent;
        self.spans.iter().position(|other| other.id == parent)
    }
}

impl ModelSpan {
    pub fn get(&self, span_scope: bool, key: &str) -> ModelValue {
        let values = if span_scope {
            &self.span_attributes
        } else {
            &self.resource_attributes
        };
        let value = values.iter().find(|(known, _)| *known == key);
        value.map_or(ModelValue::Nil, |(_, value)| value.clone())
    }

    /// Converts the span to a domain span, with its start relative to `base_time`.
    pub fn otlp(&self, base_time: UnixNanos) -> span::Span {
        let id = |id: u8| SpanId([0, 0, 0, 0, 0, 0, 0, id]);
        let mut trace_id = [0; 16];
        trace_id[0] = 1;
        // The same position as the last byte of a span id, so that one helper parses both.
        trace_id[7] = self.trace;
        let service = Attribute::new("service.name", self.service);
        let resource = Resource {
            attributes: [vec![service], attributes(&self.resource_attributes)].concat(),
            ..Resource::default()
        };
        let start = base_time.0 + self.start;
        span::Span {
            trace_id: TraceId(trace_id),
            span_id: id(self.id),
            parent_span_id: (self.parent > 0).then(|| id(self.parent)),
            name: self.name.into(),
            kind: SpanKind(self.kind),
            status_code: StatusCode(self.status),
            start: UnixNanos(start),
            end: UnixNanos(start + self.duration as u64),
            attributes: attributes(&self.span_attributes),
            resource: Arc::new(resource),
            ..span::Span::default()
        }
    }
}

fn attributes(values: &[(&'static str, ModelValue)]) -> Vec<Attribute> {
    values
        .iter()
        .map(|(key, value)| Attribute::new(*key, attr_value(value)))
        .collect()
}

fn attr_value(value: &ModelValue) -> AttrValue {
    match value {
        ModelValue::Nil => AttrValue::Empty,
        ModelValue::Int(number) => (*number).into(),
        ModelValue::Float(number) => (*number).into(),
        ModelValue::Text(text) => (*text).into(),
        ModelValue::Bool(value) => (*value).into(),
        ModelValue::List(items) => AttrValue::Array(items.iter().map(attr_value).collect()),
    }
}
