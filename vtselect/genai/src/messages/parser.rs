//! Parses messages into parts. The formats of OpenTelemetry, OpenInference, LangChain and the vendors' own APIs differ
//! only in key names, so one parser handles them all, and a new convention only adds names to these lists. Unknown
//! parts are kept as JSON.

use super::tree::parse_json;
use super::{MessagePart, MessagePartKind, MessageSpeaker};
use common_model::value::{AttrValue, Attribute, find_path};
use std::sync::Arc;

/// Keys that wrap a message, a part or a list of messages.
const WRAPPER_KEYS: &[&str] = &[
    "messages",
    "choices",
    "message",
    "message_content",
    "tool_call",
    "kwargs",
];
const PARTS_KEYS: &[&str] = &["parts", "contents", "content", "data.content"];
const TEXT_KEYS: &[&str] = &["content", "text", "thinking", "refusal", "summary"];
const CALL_ID_KEYS: &[&str] = &["tool_call_id", "tool_use_id", "toolCallId", "call_id", "id"];
const TOOL_NAME_KEYS: &[&str] = &["name", "function.name", "toolName"];
const ARGUMENTS_KEYS: &[&str] = &["arguments", "function.arguments", "input", "args", "server_tool_call"];
const RESULT_KEYS: &[&str] = &["response", "result", "output", "content", "server_tool_call_response"];
const ATTACHMENT_DESCRIPTION_KEYS: &[&[&str]] = &[
    &["modality", "type"],
    &["mime_type", "mediaType", "source.media_type"],
    &["uri", "file_id", "filename", "image_url.url", "image.image.url", "url"],
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum PartType {
    Text,
    Reasoning,
    ToolCall,
    ToolResult,
    Attachment,
}

fn part_type(part: &[Attribute]) -> Option<PartType> {
    Some(match first_value(part, &["type"])?.as_str()? {
        "text" | "input_text" | "output_text" | "summary_text" | "refusal" => PartType::Text,
        "reasoning" | "thinking" | "redacted_thinking" => PartType::Reasoning,
        "tool_call" | "tool-call" | "tool_use" | "function_call" | "server_tool_call" | "server_tool_use" => {
            PartType::ToolCall
        }
        "tool_call_response" | "tool-result" | "tool_result" | "function_call_output" | "server_tool_call_response" => {
            PartType::ToolResult
        }
        "blob" | "uri" | "file" | "binary" | "document" | "image" | "image_url" | "image-url" | "audio"
        | "input_image" | "input_audio" | "input_file" => PartType::Attachment,
        _ => return None,
    })
}

fn speaker_of(message: &[Attribute]) -> Option<MessageSpeaker> {
    Some(match first_value(message, &["role", "type"])?.as_str()? {
        "system" | "developer" => MessageSpeaker::System,
        "user" | "human" => MessageSpeaker::User,
        "assistant" | "ai" | "model" => MessageSpeaker::Assistant,
        "tool" | "function" => MessageSpeaker::Tool,
        _ => return None,
    })
}

/// Collects the parts of messages.
#[derive(Default)]
pub(super) struct MessagePartCollector {
    pub(super) parts: Vec<MessagePart>,
    pub(super) finish_reason: Option<Arc<str>>,
}

impl MessagePartCollector {
    /// Adds a message, a list of messages, or plain text. `speaker` applies to messages that do not specify one.
    pub(super) fn add_messages(&mut self, value: &AttrValue, speaker: MessageSpeaker) {
        match value {
            AttrValue::Array(values) => values.iter().for_each(|value| self.add_messages(value, speaker)),
            AttrValue::Map(message) => self.add_message(message, speaker),
            other => self.push(speaker, MessagePartKind::Text, value_text(other)),
        }
    }

    pub(super) fn add_message(&mut self, message: &[Attribute], speaker: MessageSpeaker) {
        if let Some(reason) = first_value(message, &["finish_reason"]) {
            self.finish_reason = Some(value_text(reason));
        }
        if let Some(inner) = wrapped_value(message) {
            return self.add_messages(inner, speaker);
        }
        let explicit_speaker = speaker_of(message);
        let content = first_value(message, PARTS_KEYS);
        let is_message = explicit_speaker.is_some() || first_value(message, &["role", "tool_calls"]).is_some();
        if !is_message && (content.is_none() || part_type(message).is_some()) {
            let is_empty = message.iter().all(|entry| entry.value == AttrValue::Empty);
            if !is_empty && first_value(message, &["finish_reason"]).is_none() {
                self.add_part(message, speaker);
            }
            return;
        }
        let speaker = explicit_speaker.unwrap_or(speaker);
        let first = self.parts.len();
        match content {
            Some(content) if speaker == MessageSpeaker::Tool && !has_part(content, PartType::ToolResult) => {
                self.add_tool_result(message, Some(content));
            }
            Some(content) => self.add_content(content, speaker),
            None => {}
        }
        self.join_texts(first);
        if let Some(calls) = first_value(message, &["tool_calls"]) {
            self.add_tool_calls(calls);
        }
    }

    fn add_tool_calls(&mut self, calls: &AttrValue) {
        match calls {
            AttrValue::Array(calls) => calls.iter().for_each(|call| self.add_tool_calls(call)),
            AttrValue::Map(call) => match wrapped_value(call) {
                Some(inner) => self.add_tool_calls(inner),
                None => self.add_tool_call(call),
            },
            AttrValue::Str(json) => parse_json(json).iter().for_each(|calls| self.add_tool_calls(calls)),
            _ => {}
        }
    }

    fn add_content(&mut self, content: &AttrValue, speaker: MessageSpeaker) {
        match content {
            AttrValue::Array(parts) => parts.iter().for_each(|part| self.add_content(part, speaker)),
            AttrValue::Map(part) => match wrapped_value(part) {
                Some(inner) => self.add_content(inner, speaker),
                None => self.add_part(part, speaker),
            },
            other => match other.as_str().and_then(parse_embedded_parts) {
                Some(parts) => self.add_content(&parts, speaker),
                None => self.push(speaker, MessagePartKind::Text, value_text(other)),
            },
        }
    }

    fn add_part(&mut self, part: &[Attribute], speaker: MessageSpeaker) {
        let text = || first_value(part, TEXT_KEYS).map(|text| joined_texts(text).unwrap_or_else(|| value_text(text)));
        match part_type(part) {
            Some(PartType::Text) => self.push(speaker, MessagePartKind::Text, text().unwrap_or_default()),
            Some(PartType::Reasoning) => self.push(speaker, MessagePartKind::Reasoning, text().unwrap_or_default()),
            Some(PartType::ToolCall) => self.add_tool_call(part),
            Some(PartType::ToolResult) => self.add_tool_result(part, first_value(part, RESULT_KEYS)),
            Some(PartType::Attachment) => self.push(speaker, MessagePartKind::Attachment, describe_attachment(part)),
            None => self.push(
                speaker,
                MessagePartKind::Text,
                value_text(&AttrValue::Map(part.to_vec())),
            ),
        }
    }

    fn add_tool_call(&mut self, call: &[Attribute]) {
        let [id, name] =
            [CALL_ID_KEYS, TOOL_NAME_KEYS].map(|keys| first_value(call, keys).map(value_text).unwrap_or_default());
        self.parts.push(MessagePart {
            speaker: MessageSpeaker::Assistant,
            kind: MessagePartKind::ToolCall { id, name },
            text: first_value(call, ARGUMENTS_KEYS)
                .map(tool_data_text)
                .unwrap_or_default(),
        });
    }

    fn add_tool_result(&mut self, entries: &[Attribute], result: Option<&AttrValue>) {
        let id = first_value(entries, CALL_ID_KEYS).map(value_text).unwrap_or_default();
        self.parts.push(MessagePart {
            speaker: MessageSpeaker::Tool,
            kind: MessagePartKind::ToolResult { id },
            text: result.map(tool_data_text).unwrap_or_default(),
        });
    }

    fn push(&mut self, speaker: MessageSpeaker, kind: MessagePartKind, text: Arc<str>) {
        if !text.trim_start().is_empty() {
            self.parts.push(MessagePart { speaker, kind, text });
        }
    }

    /// Joins consecutive assistant texts, because a response that arrived as several texts is often sent back as one.
    fn join_texts(&mut self, first: usize) {
        let is_assistant_text =
            |part: &MessagePart| part.speaker == MessageSpeaker::Assistant && part.kind == MessagePartKind::Text;
        let message = self.parts.split_off(first);
        for run in message.chunk_by(|a, b| is_assistant_text(a) && is_assistant_text(b)) {
            match run {
                [_] => self.parts.extend_from_slice(run),
                _ => {
                    let texts: Vec<&str> = run.iter().map(|part| &*part.text).collect();
                    self.push(
                        MessageSpeaker::Assistant,
                        MessagePartKind::Text,
                        texts.join("\n\n").into(),
                    );
                }
            }
        }
    }
}

/// Returns the value of the first of `keys` that has a non-empty value.
pub(super) fn first_value<'a>(entries: &'a [Attribute], keys: &[&str]) -> Option<&'a AttrValue> {
    let mut values = keys.iter().filter_map(|key| find_path(entries, key));
    values.find(|value| !matches!(value, AttrValue::Empty))
}

fn wrapped_value(entries: &[Attribute]) -> Option<&AttrValue> {
    first_value(entries, WRAPPER_KEYS).filter(|inner| matches!(inner, AttrValue::Map(_) | AttrValue::Array(_)))
}

pub(super) fn value_text(value: &AttrValue) -> Arc<str> {
    match value {
        AttrValue::Str(text) => text.clone(),
        other => other.to_text().into(),
    }
}

/// Formats tool arguments or a tool result as JSON, or as plain text if the JSON only wraps a text.
pub(super) fn tool_data_text(value: &AttrValue) -> Arc<str> {
    let may_wrap = |text: &&str| text.starts_with('"') || (text.starts_with(['[', '{']) && text.contains("\"type\""));
    let inner = value.as_str().filter(may_wrap).and_then(parse_json);
    let unwrapped = match inner.as_ref().unwrap_or(value) {
        AttrValue::Str(text) => Some(text.clone()),
        AttrValue::Map(entries) => match entries.as_slice() {
            [kind, inner] if &*kind.key == "type" && &*inner.key == "value" => Some(value_text(&inner.value)),
            [only] if &*only.key == "content" => joined_texts(&only.value),
            _ => None,
        },
        list => joined_texts(list),
    };
    unwrapped.unwrap_or_else(|| value_text(value))
}

/// Joins the texts of a list that consists only of text parts.
fn joined_texts(list: &AttrValue) -> Option<Arc<str>> {
    let AttrValue::Array(parts) = list else { return None };
    let mut texts = Vec::new();
    for part in parts {
        let AttrValue::Map(part) = part else { return None };
        let text = first_value(part, TEXT_KEYS).filter(|_| part_type(part) == Some(PartType::Text));
        texts.push(text?.as_str()?);
    }
    (!texts.is_empty()).then(|| texts.join("\n\n").into())
}

fn has_part(content: &AttrValue, expected_type: PartType) -> bool {
    let has_type = |part: &AttrValue| matches!(part, AttrValue::Map(part) if part_type(part) == Some(expected_type));
    matches!(content, AttrValue::Array(parts) if parts.iter().any(has_type))
}

/// Parses a JSON list of parts. Conventions with one string per message use this for messages with several parts.
fn parse_embedded_parts(text: &str) -> Option<AttrValue> {
    let list = text.starts_with("[{").then(|| parse_json(text))??;
    let is_part = |part: &AttrValue| matches!(part, AttrValue::Map(part) if part_type(part).is_some());
    matches!(&list, AttrValue::Array(parts) if parts.iter().all(is_part)).then_some(list)
}

/// Describes an attachment. Its data is never included.
fn describe_attachment(part: &[Attribute]) -> Arc<str> {
    let words = ATTACHMENT_DESCRIPTION_KEYS
        .iter()
        .filter_map(|keys| first_value(part, keys)?.as_str());
    let words: Vec<&str> = words.filter(|word| !word.starts_with("data:")).collect();
    words.join(", ").into()
}
