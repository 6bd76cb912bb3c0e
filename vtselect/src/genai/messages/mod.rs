//! What was said to a model and by it, out of one span of any dialect.
//!
//! `places` knows where dialects keep messages, `shapes` what these look like, and `tree` makes one form of JSON, of maps, and of
//! attributes with numbered keys.

mod places;
mod shapes;
#[cfg(test)]
mod tests;
mod tree;

use serde::Serialize;
use std::sync::Arc;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Speaker {
    System,
    User,
    Assistant,
    Tool,
}

/// One part of a message. Messages themselves are not kept: senders group the same parts differently from one call to the next.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct MessagePart {
    pub speaker: Speaker,
    pub content: Content,
    /// What is said, or the arguments or the result of a tool; of an attachment, what it is
    pub text: Arc<str>,
}

/// Ids and names are empty where they were not sent.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Content {
    Text,
    Reasoning,
    Attachment,
    ToolCall { id: Arc<str>, name: Arc<str> },
    ToolResult { id: Arc<str> },
}

/// What a model or an agent was given, and what it answered. Both are empty where content is not recorded.
#[derive(Default, PartialEq, Debug)]
pub struct Exchange {
    /// System text first
    pub input: Vec<MessagePart>,
    pub output: Vec<MessagePart>,
    /// Why the answer ended, in the sender's word
    pub finish_reason: Option<Arc<str>>,
    /// The sender's limits have cut some of it off
    pub is_cut: bool,
}

/// What the span of a tool says of its call.
#[derive(Default, PartialEq, Debug)]
pub struct ToolUse {
    /// Empty where it was not sent
    pub id: Arc<str>,
    pub arguments: Option<Arc<str>>,
    pub result: Option<Arc<str>>,
}
