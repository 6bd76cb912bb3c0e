//! Traces of models and agents as a conversation: who said what, each thing once, and what happened behind the tools.
//!
//! `read` asks storage, and keeps `notes` of each span. `walk` goes through a trace and writes the entries, with what `news` says is
//! new in a call. `tools` brings together what several spans say of one tool call, `behind` finds the spans below it, and
//! `excerpt` keeps the whole within its size.

mod behind;
mod excerpt;
mod news;
mod notes;
mod read;
mod tools;
mod walk;

use crate::genai::messages::Speaker;
use crate::genai::{Tokens, Usage};
use behind::Behind;
use excerpt::Excerpt;
use serde::Serialize;
use std::sync::Arc;

/// The most entries of a transcript. What comes after them is only counted.
const MAX_ENTRIES: usize = 5_000;

/// How much of a trace is wanted.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum Detail {
    /// Calls of models and tools with their numbers, and the beginning of arguments and results
    Calls,
    /// Also what was said
    #[default]
    Messages,
}

/// Ids and times since 1970 are texts; durations are nanoseconds.
#[derive(Default, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Transcript {
    pub currency: String,
    pub usage: Usage,
    /// Traces with a model, a tool or an agent, in the order of their start
    pub turns: Vec<Turn>,
    pub entries: Vec<Entry>,
    /// Where a conversation has earlier turns than these: the time up to which they are
    pub earlier_until: Option<String>,
}

/// One trace.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Turn {
    pub trace_id: String,
    pub start: String,
    /// This and the next three are of its root
    pub duration: i64,
    pub service: Arc<str>,
    pub name: Arc<str>,
    pub failed: bool,
    pub usage: Usage,
    /// The first few that its spans name
    pub conversations: Vec<Arc<str>>,
    /// Entries that there was no room for
    pub left_out: usize,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Entry {
    /// Its place in [`Transcript::turns`]
    pub turn: usize,
    /// A tool that has no span of its own has that of the model call
    pub span: String,
    /// The entry of the tool during which it happened
    #[serde(skip_serializing_if = "Option::is_none")]
    pub within: Option<usize>,
    /// It was said before, and is known only as the history that a call brings along
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub earlier: bool,
    #[serde(flatten)]
    pub what: Happening,
}

#[derive(Debug, Serialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub enum Happening {
    /// An agent begins
    Agent {
        name: Arc<str>,
    },
    Text {
        speaker: Speaker,
        said: Excerpt,
    },
    Reasoning {
        speaker: Speaker,
        said: Excerpt,
    },
    Attachment {
        speaker: Speaker,
        said: Excerpt,
    },
    /// It stands between what was new to the model and its answer
    Call(ModelCall),
    Tool(Box<ToolCall>),
    /// An agent failed, and no model or tool in it says why
    Failure {
        failure: Arc<str>,
    },
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ModelCall {
    pub operation: Option<Arc<str>>,
    pub model: Option<Arc<str>>,
    /// Its own, or the nearest one above it
    pub agent: Option<Arc<str>>,
    pub tokens: Tokens,
    pub cost: Option<f64>,
    pub duration: i64,
    pub first_token_seconds: Option<f64>,
    /// Parts of its input that have entries further up
    pub repeated: usize,
    pub has_content: bool,
    /// The sender's limits have cut some of its content off
    pub is_cut: bool,
    pub finish_reason: Option<Arc<str>>,
    pub failure: Option<Arc<str>>,
}

/// What the model asked for, what the tool's span says, and what the model was told of it later.
#[derive(Default, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ToolCall {
    pub name: Arc<str>,
    pub arguments: Option<Excerpt>,
    pub result: Option<Excerpt>,
    /// What the model was given, if that is not the result
    pub told: Option<Excerpt>,
    /// The result is what an agent within the tool said last, and so is left out
    pub result_is_answer: bool,
    /// Only where it has a span
    pub duration: Option<i64>,
    pub failure: Option<Arc<str>>,
    #[serde(flatten)]
    pub behind: Behind,
}
