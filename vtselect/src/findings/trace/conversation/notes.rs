//! What is kept of spans while they are read. Each call repeats all messages before it, so a message is kept once, and calls point to it.

use super::Detail;
use super::excerpt::shortened;
use crate::genai::messages::{Content, Exchange, MessagePart, Speaker, ToolUse};
use crate::genai::{Prices, Reading, Role, Usage};
use common::ids::{SpanId, TraceId};
use common::span::Span;
use common::value::find;
use hashbrown::HashMap;
use std::hash::{Hash as _, Hasher as _};
use std::sync::Arc;
use xxhash_rust::xxh3::Xxh3;

/// Bytes of the name of a model, tool or agent, and of why something failed.
pub(super) const LONGEST_NAME: usize = 200;
const LONGEST_FAILURE: usize = 500;

/// A part of a message, and by what it is known when it comes again.
#[derive(Debug)]
pub(super) struct KnownPart {
    pub(super) part: MessagePart,
    pub(super) key: u64,
}

impl KnownPart {
    pub(super) fn is_dialogue(&self) -> bool {
        self.part.speaker != Speaker::System
    }
}

pub(super) struct Note {
    pub(super) reading: Reading,
    pub(super) input: Vec<Arc<KnownPart>>,
    pub(super) output: Vec<Arc<KnownPart>>,
    pub(super) finish_reason: Option<Arc<str>>,
    pub(super) is_cut: bool,
    pub(super) tool: ToolUse,
    pub(super) failure: Option<Arc<str>>,
}

impl Note {
    pub(super) fn has_content(&self) -> bool {
        !self.input.is_empty() || !self.output.is_empty()
    }
}

#[derive(Default)]
pub(super) struct TraceNotes {
    pub(super) spans: HashMap<SpanId, Note>,
    pub(super) usage: Usage,
}

#[derive(Default)]
pub(super) struct Notes {
    pub(super) detail: Detail,
    pub(super) traces: HashMap<TraceId, TraceNotes>,
    pub(super) usage: Usage,
    parts: HashMap<MessagePart, Arc<KnownPart>>,
}

impl Notes {
    pub(super) fn new(detail: Detail) -> Self {
        Self {
            detail,
            ..Self::default()
        }
    }

    /// Gives the bytes that are kept for it.
    pub(super) fn add(&mut self, span: &Span, prices: &Prices) -> usize {
        let Some(reading) = Reading::of(span, prices) else {
            return 0;
        };
        let (exchange, tool) = content_of(span, reading.role, self.detail);
        let mut bytes = size_of::<Note>();
        bytes += [&tool.arguments, &tool.result]
            .into_iter()
            .flatten()
            .map(|text| text.len())
            .sum::<usize>();
        let note = Note {
            failure: reading.error_type.as_deref().map(|kind| failure_of(span, kind)),
            reading,
            input: self.known(exchange.input, &mut bytes),
            output: self.known(exchange.output, &mut bytes),
            finish_reason: exchange.finish_reason.map(|reason| shortened(&reason, LONGEST_NAME)),
            is_cut: exchange.is_cut,
            tool,
        };
        let trace = self.traces.entry(span.trace_id).or_default();
        // A span has several records where it was sent again while a cluster changed.
        match trace.spans.get(&span.span_id) {
            Some(first) if first.has_content() => return bytes,
            Some(_) => {}
            None => {
                trace.usage.add(&note.reading);
                self.usage.add(&note.reading);
            }
        }
        trace.spans.insert(span.span_id, note);
        bytes
    }

    /// Those with a model, a tool or an agent. Others only name a conversation.
    pub(super) fn trace_ids(&self) -> Vec<TraceId> {
        let acts = |trace: &TraceNotes| trace.spans.values().any(|note| note.reading.role != Role::Other);
        let traces = self.traces.iter().filter(|(_, trace)| acts(trace));
        traces.map(|(id, _)| *id).collect()
    }

    fn known(&mut self, parts: Vec<MessagePart>, bytes: &mut usize) -> Vec<Arc<KnownPart>> {
        *bytes += parts.len() * size_of::<Arc<KnownPart>>();
        let known = |part| {
            let known = self.parts.entry(part).or_insert_with_key(|part| {
                *bytes += 2 * size_of::<KnownPart>() + part.text.len();
                Arc::new(KnownPart {
                    key: key_of(part),
                    part: part.clone(),
                })
            });
            known.clone()
        };
        parts.into_iter().map(known).collect()
    }
}

pub(super) fn content_of(span: &Span, role: Role, detail: Detail) -> (Exchange, ToolUse) {
    match role {
        Role::Model | Role::Agent if detail == Detail::Messages => (Exchange::of(span), ToolUse::default()),
        Role::Tool => (Exchange::default(), ToolUse::of(span)),
        _ => (Exchange::default(), ToolUse::default()),
    }
}

/// Applications trim what they send back, write JSON anew, and shorten old results. So blanks do not count, nor texts beside an id.
fn key_of(part: &MessagePart) -> u64 {
    let mut hasher = Xxh3::new();
    (part.speaker, &part.content).hash(&mut hasher);
    let has_id = matches!(&part.content, Content::ToolCall { id, .. } | Content::ToolResult { id } if !id.is_empty());
    if !has_id {
        part.text
            .split_ascii_whitespace()
            .for_each(|word| hasher.update(word.as_bytes()));
    }
    hasher.finish()
}

/// Why a span failed, without a stack trace; empty where it does not say.
fn failure_of(span: &Span, error_type: &str) -> Arc<str> {
    let thrown = span
        .events
        .iter()
        .find_map(|event| find(&event.attributes, "exception.message"));
    let reasons = [
        Some(&*span.status_message),
        thrown.and_then(|message| message.as_str()),
        Some(error_type).filter(|kind| *kind != "_OTHER"),
    ];
    let reason = reasons.into_iter().flatten().find(|reason| !reason.is_empty());
    reason.map(without_stack).unwrap_or_default()
}

pub(super) fn without_stack(message: &str) -> Arc<str> {
    let before = message.split("Traceback (most recent call last)").next().map(str::trim);
    let before = before.filter(|before| !before.is_empty());
    // Python says what failed in the last line.
    let reason = before.or_else(|| message.trim().lines().next_back());
    shortened(&reason.unwrap_or_default().into(), LONGEST_FAILURE)
}
