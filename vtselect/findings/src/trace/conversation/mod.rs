//! Presents LLM and agent traces as a conversation: who said what, with each message shown once, and what happened
//! inside tool calls.
//!
//! `read` queries storage and keeps the `content` of each span. `walk` traverses a trace and writes the entries, using
//! `history` to decide which parts of a call's input are new. `tools` merges what several spans record about one tool
//! call, `downstream` lists the spans below it, and `excerpt` keeps the transcript within its size limit.

mod content;
mod downstream;
mod excerpt;
mod history;
mod read;
mod tools;
mod walk;

use downstream::DownstreamSpans;
use excerpt::TextExcerpt;
use serde::Serialize;
use std::sync::Arc;
use vtselect_genai::messages::MessageSpeaker;
use vtselect_genai::{GenAiUsage, TokenCounts};

/// Maximum number of entries in a transcript. Further entries are only counted.
const MAX_ENTRIES: usize = 5_000;

/// The level of detail of a transcript.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum TranscriptDetail {
    /// Model and tool calls with their statistics, and the beginning of arguments and results
    Calls,
    /// Also the message contents
    #[default]
    Messages,
}

/// A conversation, as returned by the API. Ids and Unix timestamps are strings; durations are nanoseconds.
#[derive(Default, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ConversationTranscript {
    pub currency: String,
    pub usage: GenAiUsage,
    /// Traces with a model, tool or agent span, sorted by start time
    pub turns: Vec<TranscriptTurn>,
    pub entries: Vec<TranscriptEntry>,
    /// If the conversation has earlier turns, the `until` time with which to request them
    pub earlier_until: Option<String>,
}

/// One trace of a conversation.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct TranscriptTurn {
    pub trace_id: String,
    pub start: String,
    /// This field and the next three describe the root span
    pub duration: i64,
    pub service: Arc<str>,
    pub name: Arc<str>,
    pub failed: bool,
    pub usage: GenAiUsage,
    /// The first few conversation ids found in its spans
    pub conversations: Vec<Arc<str>>,
    /// Number of entries omitted because the transcript was full
    pub left_out: usize,
}

/// One item of a transcript: a message part, a call or a failure.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct TranscriptEntry {
    /// Index in [`ConversationTranscript::turns`]
    pub turn: usize,
    /// Span id. A tool call without a span of its own uses that of the model call
    pub span: String,
    /// Index of the entry of the enclosing tool call
    #[serde(skip_serializing_if = "Option::is_none")]
    pub within: Option<usize>,
    /// True if this was said before, and is only known from the history in a call's input
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub earlier: bool,
    #[serde(flatten)]
    pub what: TranscriptEvent,
}

/// The kind and content of a transcript entry.
#[derive(Debug, Serialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub enum TranscriptEvent {
    /// An agent starts
    Agent {
        name: Arc<str>,
    },
    Text {
        speaker: MessageSpeaker,
        said: TextExcerpt,
    },
    Reasoning {
        speaker: MessageSpeaker,
        said: TextExcerpt,
    },
    Attachment {
        speaker: MessageSpeaker,
        said: TextExcerpt,
    },
    /// A model call. It is placed between its new input and its output
    Call(ModelCall),
    Tool(Box<ToolCall>),
    /// An agent failed, and no model or tool call inside it explains why
    Failure {
        failure: Arc<str>,
    },
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ModelCall {
    pub operation: Option<Arc<str>>,
    pub model: Option<Arc<str>>,
    /// The call's own agent, or that of its nearest ancestor
    pub agent: Option<Arc<str>>,
    pub tokens: TokenCounts,
    pub cost: Option<f64>,
    pub duration: i64,
    pub first_token_seconds: Option<f64>,
    /// Number of input parts that already have earlier entries
    pub repeated: usize,
    pub has_content: bool,
    /// True if the sender's limits truncated some of the content
    pub is_cut: bool,
    pub finish_reason: Option<Arc<str>>,
    pub failure: Option<Arc<str>>,
}

/// A tool call, merged from the model's request, the tool's span, and the result that was later passed to the model.
#[derive(Default, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ToolCall {
    pub name: Arc<str>,
    pub arguments: Option<TextExcerpt>,
    pub result: Option<TextExcerpt>,
    /// The result as passed to the model, if it differs from `result`
    pub told: Option<TextExcerpt>,
    /// True if the result equals the last message of an agent inside the tool, and is therefore omitted
    pub result_is_answer: bool,
    /// Only set if the call has a span
    pub duration: Option<i64>,
    pub failure: Option<Arc<str>>,
    #[serde(flatten)]
    pub downstream: DownstreamSpans,
}
