//! Where dialects keep messages, arguments and results. Of each list, the first place that has something counts.

use super::shapes::{PartList, data_of, field, text_of};
use super::tree::{numbered, parsed, parsed_beginning};
use super::{Exchange, Speaker, ToolUse};
use common::span::Span;
use common::value::{AttrValue, Attribute};

#[derive(Clone, Copy)]
enum MessagesAt {
    /// An attribute of the span or of one of its events: JSON text, an array of maps, or a bare text
    Attribute(&'static str),
    /// Attributes whose keys go on with a number
    Numbered(&'static str),
    /// An event for each message, with who speaks in it
    Events(&'static [(&'static str, Speaker)]),
    /// The body of a request or an answer as it is. It counts before numbered keys if the sender has dropped some of these.
    Body(&'static str),
}

const SYSTEM: &[MessagesAt] = &[MessagesAt::Attribute("gen_ai.system_instructions")];
const INPUT: &[MessagesAt] = &[
    MessagesAt::Attribute("gen_ai.input.messages"),
    MessagesAt::Numbered("gen_ai.prompt"),
    MessagesAt::Numbered("llm.input_messages"),
    MessagesAt::Events(&[
        ("gen_ai.system.message", Speaker::System),
        ("gen_ai.user.message", Speaker::User),
        ("gen_ai.assistant.message", Speaker::Assistant),
        ("gen_ai.tool.message", Speaker::Tool),
    ]),
    MessagesAt::Attribute("gen_ai.prompt"),
    MessagesAt::Body("input.value"),
];
const OUTPUT: &[MessagesAt] = &[
    MessagesAt::Attribute("gen_ai.output.messages"),
    MessagesAt::Numbered("gen_ai.completion"),
    MessagesAt::Numbered("llm.output_messages"),
    MessagesAt::Events(&[("gen_ai.choice", Speaker::Assistant)]),
    MessagesAt::Attribute("gen_ai.completion"),
    MessagesAt::Body("output.value"),
];
const FINISH_REASON: &[&str] = &["gen_ai.response.finish_reasons", "llm.finish_reason"];

const CALL_ID: &[&str] = &["gen_ai.tool.call.id", "tool_call.id", "tool.id"];
const ARGUMENTS: &[&str] = &[
    "gen_ai.tool.call.arguments",
    "tool_arguments",
    "traceloop.entity.input",
    "input.value",
];
const RESULT: &[&str] = &[
    "gen_ai.tool.call.result",
    "tool_response",
    "traceloop.entity.output",
    "output.value",
];

impl Exchange {
    /// Of the span of a model call or of an agent.
    pub fn of(span: &Span) -> Self {
        let mut reader = MessageReader { span, is_cut: false };
        let system = reader.first(SYSTEM, Speaker::System).parts;
        let mut input = reader.first(INPUT, Speaker::User).parts;
        if !input.starts_with(&system) {
            input.splice(..0, system);
        }
        let output = reader.first(OUTPUT, Speaker::Assistant);
        let reason = field(&span.attributes, FINISH_REASON).and_then(|reasons| match reasons {
            AttrValue::Array(reasons) => reasons.first(),
            reason => Some(reason),
        });
        Self {
            input,
            output: output.parts,
            finish_reason: reason.map(text_of).or(output.finish_reason),
            is_cut: reader.is_cut,
        }
    }
}

impl ToolUse {
    pub fn of(span: &Span) -> Self {
        Self {
            id: anywhere(span, CALL_ID).map(text_of).unwrap_or_default(),
            arguments: anywhere(span, ARGUMENTS).map(data_of),
            result: anywhere(span, RESULT).map(data_of),
        }
    }
}

/// An attribute of the span, or else of one of its events: content that was sent as a log record is an event.
fn anywhere<'a>(span: &'a Span, keys: &[&str]) -> Option<&'a AttrValue> {
    let of_events = || span.events.iter().find_map(|event| field(&event.attributes, keys));
    field(&span.attributes, keys).or_else(of_events)
}

struct MessageReader<'a> {
    span: &'a Span,
    is_cut: bool,
}

impl MessageReader<'_> {
    fn first(&mut self, places: &[MessagesAt], speaker: Speaker) -> PartList {
        for place in places {
            let found = self.read(*place, speaker);
            if found.parts.is_empty() {
                continue;
            }
            if matches!(place, MessagesAt::Numbered(_)) && self.span.dropped_attributes_count > 0 {
                let body = places.iter().find(|place| matches!(place, MessagesAt::Body(_)));
                let body = body.map(|body| self.read(*body, speaker)).unwrap_or_default();
                if body.parts.len() > found.parts.len() {
                    return body;
                }
                self.is_cut |= body.parts.len() < found.parts.len();
            }
            return found;
        }
        PartList::default()
    }

    fn read(&mut self, place: MessagesAt, speaker: Speaker) -> PartList {
        let (mut list, span) = (PartList::default(), self.span);
        match place {
            MessagesAt::Attribute(key) | MessagesAt::Body(key) => {
                if let Some(value) = anywhere(span, &[key]) {
                    list.messages(self.unpacked(value).as_ref().unwrap_or(value), speaker);
                }
            }
            MessagesAt::Numbered(prefix) => {
                if let Some(messages) = numbered(&span.attributes, prefix) {
                    list.messages(&messages, speaker);
                }
            }
            MessagesAt::Events(names) => {
                for event in &span.events {
                    if let Some((_, speaker)) = names.iter().find(|(name, _)| *name == &*event.name) {
                        self.event(&event.attributes, *speaker, &mut list);
                    }
                }
            }
        }
        list
    }

    fn event(&mut self, attributes: &[Attribute], speaker: Speaker, list: &mut PartList) {
        if let Some(body) = field(attributes, &["body", "gen_ai.event.content"]) {
            list.messages(self.unpacked(body).as_ref().unwrap_or(body), speaker);
        } else if let Some(message @ AttrValue::Str(_)) = field(attributes, &["message"]) {
            list.messages(self.unpacked(message).as_ref().unwrap_or(message), speaker);
        } else if field(attributes, &["content", "message", "tool_calls"]).is_some() {
            // Without these the event is there although content is not recorded.
            list.message(attributes, speaker);
        }
    }

    /// The lists and maps in a JSON text; nothing of other values.
    fn unpacked(&mut self, value: &AttrValue) -> Option<AttrValue> {
        let text = value
            .as_str()
            .filter(|text| text.trim_start().starts_with(['[', '{']))?;
        parsed(text).or_else(|| {
            let beginning = parsed_beginning(text);
            self.is_cut |= beginning.is_some();
            beginning
        })
    }
}
