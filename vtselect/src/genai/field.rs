//! The fields that queries have of GenAI spans.

use super::dialects::all;
use super::formulas;
use common::query::traces::Relation;
use common::query::{Column, ComputedColumn, Expr, Filter, Predicate};
use std::sync::OnceLock;

/// What the names of all fields begin with.
pub const PREFIX: &str = "genai:";

/// Something that all dialects say of a span. `docs/query/llm-observability.md` has the meaning of each.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Field {
    Operation,
    Kind,
    Provider,
    Model,
    RequestModel,
    InputTokens,
    CachedTokens,
    WrittenTokens,
    OutputTokens,
    ReasoningTokens,
    Cost,
    Currency,
    FirstTokenSeconds,
    Tool,
    Agent,
    Conversation,
    ErrorType,
}

impl Field {
    /// In the order of their declaration.
    pub const ALL: [Self; 17] = [
        Self::Operation,
        Self::Kind,
        Self::Provider,
        Self::Model,
        Self::RequestModel,
        Self::InputTokens,
        Self::CachedTokens,
        Self::WrittenTokens,
        Self::OutputTokens,
        Self::ReasoningTokens,
        Self::Cost,
        Self::Currency,
        Self::FirstTokenSeconds,
        Self::Tool,
        Self::Agent,
        Self::Conversation,
        Self::ErrorType,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Operation => "genai:operation",
            Self::Kind => "genai:kind",
            Self::Provider => "genai:provider",
            Self::Model => "genai:model",
            Self::RequestModel => "genai:request_model",
            Self::InputTokens => "genai:input_tokens",
            Self::CachedTokens => "genai:cached_tokens",
            Self::WrittenTokens => "genai:written_tokens",
            Self::OutputTokens => "genai:output_tokens",
            Self::ReasoningTokens => "genai:reasoning_tokens",
            Self::Cost => "genai:cost",
            Self::Currency => "genai:currency",
            Self::FirstTokenSeconds => "genai:first_token_seconds",
            Self::Tool => "genai:tool",
            Self::Agent => "genai:agent",
            Self::Conversation => "genai:conversation",
            Self::ErrorType => "genai:error_type",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|field| field.name() == name)
    }

    /// Whether its values are numbers, and not texts.
    pub fn is_number(self) -> bool {
        matches!(
            self,
            Self::InputTokens
                | Self::CachedTokens
                | Self::WrittenTokens
                | Self::OutputTokens
                | Self::ReasoningTokens
                | Self::Cost
                | Self::FirstTokenSeconds
        )
    }

    /// Its column. Those that depend on prices know none: the session of a query [puts them in](super::Prices::apply).
    pub fn column(self) -> Column {
        Column::Computed(self.computed())
    }

    pub(super) fn computed(self) -> ComputedColumn {
        // Constants that take too long to make for each use.
        static COLUMNS: [OnceLock<ComputedColumn>; Field::ALL.len()] = [const { OnceLock::new() }; Field::ALL.len()];
        let make = || ComputedColumn::new(self.name(), formulas::of(self));
        COLUMNS
            .get(self as usize)
            .map_or_else(make, |column| column.get_or_init(make).clone())
    }

    /// The spans that have a value.
    pub fn exists(self) -> Filter {
        Filter::Test(self.column(), Predicate::Exists)
    }

    /// The spans whose value is this text.
    pub fn is(self, text: &str) -> Filter {
        Filter::text_equals(self.column(), text)
    }

    /// Its value where whole traces are at hand. Clients of models seldom know their agent and conversation: a GenAI span that names
    /// none has that of its nearest ancestor that does.
    pub fn in_trace(self) -> Expr {
        let own = Expr::from(self.column());
        if !matches!(self, Self::Agent | Self::Conversation) {
            return own;
        }
        let inherited = Expr::Related(Relation::Descendant, Box::new((self.exists(), own.clone())));
        Expr::First(vec![own, Expr::when(Self::Operation.exists(), inherited)])
    }
}

/// The spans that may have a [`Reading`](super::Reading), by their attributes alone.
pub fn of_genai() -> Filter {
    let operations = all(|dialect| dialect.operation).map(|(key, _)| key);
    let keys = operations.chain(all(|dialect| dialect.conversation));
    let has = |key| Filter::Test(Column::span(key), Predicate::Exists);
    Filter::any(keys.map(has).collect())
}

/// The spans that name this conversation themselves.
pub fn in_conversation(id: &str) -> Filter {
    // By these, stores rule blocks out without reading them.
    let keys = all(|dialect| dialect.conversation).chain(all(|dialect| dialect.session));
    let names_it = keys.map(|key| Filter::text_equals(Column::span(key), id));
    Filter::any(names_it.collect()).and(Field::Conversation.is(id))
}
