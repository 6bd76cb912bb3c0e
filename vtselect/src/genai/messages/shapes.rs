//! What messages look like. The shapes of OpenTelemetry, OpenInference, LangChain and the vendors' own APIs differ in names only, so
//! one reader takes them all: a new dialect is some more words in these lists. What it does not know, it keeps as JSON.

use super::tree::parsed;
use super::{Content, MessagePart, Speaker};
use common::value::{AttrValue, Attribute, find_path};
use std::sync::Arc;

/// Keys below which a message, a part or a list of messages stands.
const WRAPPERS: &[&str] = &[
    "messages",
    "choices",
    "message",
    "message_content",
    "tool_call",
    "kwargs",
];
const PARTS: &[&str] = &["parts", "contents", "content", "data.content"];
const TEXT: &[&str] = &["content", "text", "thinking", "refusal", "summary"];
const CALL_ID: &[&str] = &["tool_call_id", "tool_use_id", "toolCallId", "call_id", "id"];
const TOOL_NAME: &[&str] = &["name", "function.name", "toolName"];
const ARGUMENTS: &[&str] = &["arguments", "function.arguments", "input", "args", "server_tool_call"];
const RESULT: &[&str] = &["response", "result", "output", "content", "server_tool_call_response"];
const ABOUT_ATTACHMENT: &[&[&str]] = &[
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
    Some(match field(part, &["type"])?.as_str()? {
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

fn speaker_of(message: &[Attribute]) -> Option<Speaker> {
    Some(match field(message, &["role", "type"])?.as_str()? {
        "system" | "developer" => Speaker::System,
        "user" | "human" => Speaker::User,
        "assistant" | "ai" | "model" => Speaker::Assistant,
        "tool" | "function" => Speaker::Tool,
        _ => return None,
    })
}

/// Collects the parts of messages.
#[derive(Default)]
pub(super) struct PartList {
    pub(super) parts: Vec<MessagePart>,
    pub(super) finish_reason: Option<Arc<str>>,
}

impl PartList {
    /// A message, a list of them, or a bare text. `speaker` counts where they name none.
    pub(super) fn messages(&mut self, value: &AttrValue, speaker: Speaker) {
        match value {
            AttrValue::Array(values) => values.iter().for_each(|value| self.messages(value, speaker)),
            AttrValue::Map(message) => self.message(message, speaker),
            other => self.push(speaker, Content::Text, text_of(other)),
        }
    }

    pub(super) fn message(&mut self, message: &[Attribute], speaker: Speaker) {
        if let Some(reason) = field(message, &["finish_reason"]) {
            self.finish_reason = Some(text_of(reason));
        }
        if let Some(inner) = wrapped(message) {
            return self.messages(inner, speaker);
        }
        let (named, content) = (speaker_of(message), field(message, PARTS));
        let is_message = named.is_some() || field(message, &["role", "tool_calls"]).is_some();
        if !is_message && (content.is_none() || part_type(message).is_some()) {
            let is_empty = message.iter().all(|entry| entry.value == AttrValue::Empty);
            if !is_empty && field(message, &["finish_reason"]).is_none() {
                self.part(message, speaker);
            }
            return;
        }
        let (speaker, first) = (named.unwrap_or(speaker), self.parts.len());
        match content {
            Some(content) if speaker == Speaker::Tool && !has_part(content, PartType::ToolResult) => {
                self.tool_result(message, Some(content));
            }
            Some(content) => self.content(content, speaker),
            None => {}
        }
        self.join_texts(first);
        if let Some(calls) = field(message, &["tool_calls"]) {
            self.tool_calls(calls);
        }
    }

    fn tool_calls(&mut self, calls: &AttrValue) {
        match calls {
            AttrValue::Array(calls) => calls.iter().for_each(|call| self.tool_calls(call)),
            AttrValue::Map(call) => match wrapped(call) {
                Some(inner) => self.tool_calls(inner),
                None => self.tool_call(call),
            },
            AttrValue::Str(json) => parsed(json).iter().for_each(|calls| self.tool_calls(calls)),
            _ => {}
        }
    }

    fn content(&mut self, content: &AttrValue, speaker: Speaker) {
        match content {
            AttrValue::Array(parts) => parts.iter().for_each(|part| self.content(part, speaker)),
            AttrValue::Map(part) => match wrapped(part) {
                Some(inner) => self.content(inner, speaker),
                None => self.part(part, speaker),
            },
            other => match other.as_str().and_then(parts_in) {
                Some(parts) => self.content(&parts, speaker),
                None => self.push(speaker, Content::Text, text_of(other)),
            },
        }
    }

    fn part(&mut self, part: &[Attribute], speaker: Speaker) {
        let text = || field(part, TEXT).map(|text| joined_texts(text).unwrap_or_else(|| text_of(text)));
        match part_type(part) {
            Some(PartType::Text) => self.push(speaker, Content::Text, text().unwrap_or_default()),
            Some(PartType::Reasoning) => self.push(speaker, Content::Reasoning, text().unwrap_or_default()),
            Some(PartType::ToolCall) => self.tool_call(part),
            Some(PartType::ToolResult) => self.tool_result(part, field(part, RESULT)),
            Some(PartType::Attachment) => self.push(speaker, Content::Attachment, about_attachment(part)),
            None => self.push(speaker, Content::Text, text_of(&AttrValue::Map(part.to_vec()))),
        }
    }

    fn tool_call(&mut self, call: &[Attribute]) {
        let [id, name] = [CALL_ID, TOOL_NAME].map(|keys| field(call, keys).map(text_of).unwrap_or_default());
        self.parts.push(MessagePart {
            speaker: Speaker::Assistant,
            content: Content::ToolCall { id, name },
            text: field(call, ARGUMENTS).map(data_of).unwrap_or_default(),
        });
    }

    fn tool_result(&mut self, of: &[Attribute], result: Option<&AttrValue>) {
        let id = field(of, CALL_ID).map(text_of).unwrap_or_default();
        self.parts.push(MessagePart {
            speaker: Speaker::Tool,
            content: Content::ToolResult { id },
            text: result.map(data_of).unwrap_or_default(),
        });
    }

    fn push(&mut self, speaker: Speaker, content: Content, text: Arc<str>) {
        if !text.trim_start().is_empty() {
            self.parts.push(MessagePart { speaker, content, text });
        }
    }

    /// An answer that came in several texts is often sent back as one.
    fn join_texts(&mut self, first: usize) {
        let is_answer = |part: &MessagePart| part.speaker == Speaker::Assistant && part.content == Content::Text;
        let message = self.parts.split_off(first);
        for run in message.chunk_by(|a, b| is_answer(a) && is_answer(b)) {
            match run {
                [_] => self.parts.extend_from_slice(run),
                _ => {
                    let texts: Vec<&str> = run.iter().map(|part| &*part.text).collect();
                    self.push(Speaker::Assistant, Content::Text, texts.join("\n\n").into());
                }
            }
        }
    }
}

/// The first of these that has a value.
pub(super) fn field<'a>(entries: &'a [Attribute], keys: &[&str]) -> Option<&'a AttrValue> {
    let mut values = keys.iter().filter_map(|key| find_path(entries, key));
    values.find(|value| !matches!(value, AttrValue::Empty))
}

fn wrapped(entries: &[Attribute]) -> Option<&AttrValue> {
    field(entries, WRAPPERS).filter(|inner| matches!(inner, AttrValue::Map(_) | AttrValue::Array(_)))
}

pub(super) fn text_of(value: &AttrValue) -> Arc<str> {
    match value {
        AttrValue::Str(text) => text.clone(),
        other => other.to_text().into(),
    }
}

/// Arguments or a result: as JSON, or as plain text where JSON only wraps one.
pub(super) fn data_of(value: &AttrValue) -> Arc<str> {
    let may_wrap = |text: &&str| text.starts_with('"') || (text.starts_with(['[', '{']) && text.contains("\"type\""));
    let inner = value.as_str().filter(may_wrap).and_then(parsed);
    let unwrapped = match inner.as_ref().unwrap_or(value) {
        AttrValue::Str(text) => Some(text.clone()),
        AttrValue::Map(entries) => match entries.as_slice() {
            [kind, inner] if &*kind.key == "type" && &*inner.key == "value" => Some(text_of(&inner.value)),
            [only] if &*only.key == "content" => joined_texts(&only.value),
            _ => None,
        },
        list => joined_texts(list),
    };
    unwrapped.unwrap_or_else(|| text_of(value))
}

/// Of a list that has texts and no other parts.
fn joined_texts(list: &AttrValue) -> Option<Arc<str>> {
    let AttrValue::Array(parts) = list else { return None };
    let mut texts = Vec::new();
    for part in parts {
        let AttrValue::Map(part) = part else { return None };
        let text = field(part, TEXT).filter(|_| part_type(part) == Some(PartType::Text));
        texts.push(text?.as_str()?);
    }
    (!texts.is_empty()).then(|| texts.join("\n\n").into())
}

fn has_part(content: &AttrValue, wanted: PartType) -> bool {
    let is_wanted = |part: &AttrValue| matches!(part, AttrValue::Map(part) if part_type(part) == Some(wanted));
    matches!(content, AttrValue::Array(parts) if parts.iter().any(is_wanted))
}

/// Dialects with one text for each message write its parts as JSON where it has several.
fn parts_in(text: &str) -> Option<AttrValue> {
    let list = text.starts_with("[{").then(|| parsed(text))??;
    let is_part = |part: &AttrValue| matches!(part, AttrValue::Map(part) if part_type(part).is_some());
    matches!(&list, AttrValue::Array(parts) if parts.iter().all(is_part)).then_some(list)
}

/// Never its bytes.
fn about_attachment(part: &[Attribute]) -> Arc<str> {
    let words = ABOUT_ATTACHMENT.iter().filter_map(|keys| field(part, keys)?.as_str());
    let words: Vec<&str> = words.filter(|word| !word.starts_with("data:")).collect();
    words.join(", ").into()
}
