//! The fields of one span that is at hand, and sums of some.

use super::{Field, Prices};
use common::span::Span;
use common::value::AttrValue;
use serde::Serialize;
use std::sync::Arc;

/// What a span says of itself; nothing is inherited from its ancestors.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Reading {
    pub role: Role,
    /// In OpenTelemetry's words: `chat`, `execute_tool`, `invoke_agent`
    pub operation: Option<Arc<str>>,
    pub provider: Option<Arc<str>>,
    /// The one that answered, or else the one that was asked for
    pub model: Option<Arc<str>>,
    pub request_model: Option<Arc<str>>,
    pub tool: Option<Arc<str>>,
    pub agent: Option<Arc<str>>,
    pub conversation: Option<Arc<str>>,
    /// Each span that failed has one
    pub error_type: Option<Arc<str>>,
    pub tokens: Tokens,
    /// In the currency of the prices; `None` where it is unknown
    pub cost: Option<f64>,
    pub first_token_seconds: Option<f64>,
}

/// What a span stands for. Only calls of models have a model, tokens and a cost, so these can be added up over all spans.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Model,
    Tool,
    /// A run of an agent or of a workflow
    Agent,
    #[default]
    Other,
}

/// Numbers of tokens; `None` where none was sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Tokens {
    /// With `cached` and `written`
    pub input: Option<u64>,
    /// Read from a cache
    pub cached: Option<u64>,
    /// Written to a cache
    pub written: Option<u64>,
    /// With `reasoning`
    pub output: Option<u64>,
    pub reasoning: Option<u64>,
}

/// Sums over some spans.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Usage {
    pub model_calls: u64,
    /// Calls with tokens whose cost is unknown: `cost` lacks them
    pub unpriced_calls: u64,
    pub tool_calls: u64,
    pub failed_tool_calls: u64,
    pub tokens: Tokens,
    pub cost: Option<f64>,
}

impl Reading {
    /// `None` for a span that has no operation and names no conversation.
    pub fn of(span: &Span, prices: &Prices) -> Option<Self> {
        let value = |field| prices.column(field).value_of(span);
        let text = |field| {
            value(field).map(|value| match value {
                AttrValue::Str(text) => text,
                other => other.to_text().into(),
            })
        };
        let number = |field| match value(field)? {
            AttrValue::Int(number) => Some(number as f64),
            AttrValue::Double(number) => Some(number),
            _ => None,
        };
        let count = |field| number(field).map(|number| number as u64);
        let (operation, conversation) = (text(Field::Operation), text(Field::Conversation));
        if operation.is_none() && conversation.is_none() {
            return None;
        }
        Some(Self {
            role: text(Field::Kind).map_or(Role::Other, |name| Role::named(&name)),
            operation,
            provider: text(Field::Provider),
            model: text(Field::Model),
            request_model: text(Field::RequestModel),
            tool: text(Field::Tool),
            agent: text(Field::Agent),
            conversation,
            error_type: text(Field::ErrorType),
            tokens: Tokens {
                input: count(Field::InputTokens),
                cached: count(Field::CachedTokens),
                written: count(Field::WrittenTokens),
                output: count(Field::OutputTokens),
                reasoning: count(Field::ReasoningTokens),
            },
            cost: number(Field::Cost),
            first_token_seconds: number(Field::FirstTokenSeconds),
        })
    }
}

impl Role {
    /// Its value of [`Field::Kind`], which others do not have.
    pub fn name(self) -> &'static str {
        match self {
            Self::Model => "model",
            Self::Tool => "tool",
            Self::Agent => "agent",
            Self::Other => "",
        }
    }

    fn named(name: &str) -> Self {
        let mut roles = [Self::Model, Self::Tool, Self::Agent].into_iter();
        roles.find(|role| role.name() == name).unwrap_or_default()
    }
}

impl Tokens {
    fn add(&mut self, more: &Self) {
        let add = |sum: &mut Option<u64>, more: Option<u64>| {
            *sum = [*sum, more].into_iter().flatten().reduce(u64::saturating_add);
        };
        add(&mut self.input, more.input);
        add(&mut self.cached, more.cached);
        add(&mut self.written, more.written);
        add(&mut self.output, more.output);
        add(&mut self.reasoning, more.reasoning);
    }
}

impl Usage {
    pub fn of<'s>(spans: impl IntoIterator<Item = &'s Span>, prices: &Prices) -> Self {
        let mut usage = Self::default();
        for reading in spans.into_iter().filter_map(|span| Reading::of(span, prices)) {
            usage.add(&reading);
        }
        usage
    }

    pub fn add(&mut self, reading: &Reading) {
        match reading.role {
            Role::Model => {
                self.model_calls += 1;
                let has_tokens = reading.tokens.input.or(reading.tokens.output).is_some();
                self.unpriced_calls += u64::from(has_tokens && reading.cost.is_none());
                self.tokens.add(&reading.tokens);
                self.cost = [self.cost, reading.cost].into_iter().flatten().reduce(|a, b| a + b);
            }
            Role::Tool => {
                self.tool_calls += 1;
                self.failed_tool_calls += u64::from(reading.error_type.is_some());
            }
            Role::Agent | Role::Other => {}
        }
    }
}
