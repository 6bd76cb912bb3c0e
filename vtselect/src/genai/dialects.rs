//! The table of dialects: what instrumentations call the same things. A new one is an entry of [`DIALECTS`], and a column of the table in
//! `docs/query/llm-observability.md`.

/// Keys of attributes of a span.
pub(super) type Keys = &'static [&'static str];

/// A key whose value says what a span does, and OpenTelemetry's words for those of its values that are others.
pub(super) type OperationKey = (&'static str, &'static [(&'static str, &'static str)]);

/// The names that a dialect adds to those before it. Where a span has several, the first one counts.
pub(super) struct Dialect {
    pub(super) operation: &'static [OperationKey],
    pub(super) provider: Keys,
    pub(super) request_model: Keys,
    pub(super) response_model: Keys,
    pub(super) input_tokens: Keys,
    pub(super) cached_tokens: Keys,
    pub(super) written_tokens: Keys,
    pub(super) output_tokens: Keys,
    pub(super) reasoning_tokens: Keys,
    /// In seconds
    pub(super) first_token: Keys,
    /// Names of a span's first event that mean that the first token came
    pub(super) first_token_event: Keys,
    pub(super) tool: Keys,
    pub(super) agent: Keys,
    /// The name of a tool or of an agent, by what the span does
    pub(super) entity: Keys,
    pub(super) conversation: Keys,
    /// The conversation too, but only of spans that have an operation: others mean something else by these keys
    pub(super) session: Keys,
    /// An amount, and the key of its currency. Without one it is in US dollars
    pub(super) cost: &'static [(&'static str, Option<&'static str>)],
}

const NOTHING: Dialect = Dialect {
    operation: &[],
    provider: &[],
    request_model: &[],
    response_model: &[],
    input_tokens: &[],
    cached_tokens: &[],
    written_tokens: &[],
    output_tokens: &[],
    reasoning_tokens: &[],
    first_token: &[],
    first_token_event: &[],
    tool: &[],
    agent: &[],
    entity: &[],
    conversation: &[],
    session: &[],
    cost: &[],
};

pub(super) const DIALECTS: &[Dialect] = &[
    // Pydantic AI. It comes first as it gives each sub-agent a conversation of its own, which nobody looks for.
    Dialect {
        conversation: &["pydantic_ai.root_conversation_id"],
        cost: &[("operation.cost", None)],
        ..NOTHING
    },
    // OpenTelemetry's newest conventions, and Anthropic's SDK
    Dialect {
        operation: &[("gen_ai.operation.name", &[])],
        provider: &["gen_ai.provider.name"],
        request_model: &["gen_ai.request.model"],
        response_model: &["gen_ai.response.model"],
        input_tokens: &["gen_ai.usage.input_tokens"],
        cached_tokens: &["gen_ai.usage.cache_read.input_tokens"],
        written_tokens: &["gen_ai.usage.cache_write.input_tokens"],
        output_tokens: &["gen_ai.usage.output_tokens"],
        reasoning_tokens: &["gen_ai.usage.reasoning.output_tokens"],
        first_token: &["gen_ai.response.time_to_first_chunk"],
        tool: &["gen_ai.tool.name"],
        agent: &["gen_ai.agent.name"],
        conversation: &["gen_ai.conversation.id"],
        cost: &[("gen_ai.usage.cost.amount", Some("gen_ai.usage.cost.currency"))],
        ..NOTHING
    },
    // OpenTelemetry's earlier conventions
    Dialect {
        provider: &["gen_ai.system"],
        input_tokens: &["gen_ai.usage.prompt_tokens"],
        written_tokens: &["gen_ai.usage.cache_creation.input_tokens"],
        output_tokens: &["gen_ai.usage.completion_tokens"],
        ..NOTHING
    },
    // Vercel's AI SDK
    Dialect {
        first_token: &["gen_ai.client.operation.time_to_first_chunk"],
        ..NOTHING
    },
    // OpenLIT
    Dialect {
        cost: &[("gen_ai.usage.cost", None)],
        ..NOTHING
    },
    // Traceloop
    Dialect {
        operation: &[
            (
                "llm.request.type",
                &[("completion", TEXT_COMPLETION), ("embedding", EMBEDDINGS)],
            ),
            (
                "traceloop.span.kind",
                &[
                    ("tool", EXECUTE_TOOL),
                    ("agent", INVOKE_AGENT),
                    ("workflow", INVOKE_WORKFLOW),
                ],
            ),
        ],
        cached_tokens: &["gen_ai.usage.cache_read_input_tokens"],
        written_tokens: &["gen_ai.usage.cache_creation_input_tokens"],
        reasoning_tokens: &["gen_ai.usage.reasoning_tokens"],
        first_token_event: &["gen_ai.content.completion.chunk", "llm.content.completion.chunk"],
        entity: &["traceloop.entity.name"],
        session: &[
            "traceloop.association.properties.conversation_id",
            "traceloop.association.properties.session_id",
            "traceloop.association.properties.thread_id",
        ],
        ..NOTHING
    },
    // OpenInference
    Dialect {
        operation: &[(
            "openinference.span.kind",
            &[
                ("LLM", CHAT),
                ("EMBEDDING", EMBEDDINGS),
                ("TOOL", EXECUTE_TOOL),
                ("AGENT", INVOKE_AGENT),
                ("RETRIEVER", "retrieval"),
                ("CHAIN", "chain"),
            ],
        )],
        provider: &["llm.provider", "llm.system"],
        response_model: &["llm.model_name", "embedding.model_name"],
        input_tokens: &["llm.token_count.prompt"],
        cached_tokens: &["llm.token_count.prompt_details.cache_read"],
        written_tokens: &["llm.token_count.prompt_details.cache_write"],
        output_tokens: &["llm.token_count.completion"],
        reasoning_tokens: &["llm.token_count.completion_details.reasoning"],
        first_token_event: &["First Token Stream Event"],
        tool: &["tool.name"],
        agent: &["agent.name"],
        session: &["session.id"],
        cost: &[("llm.cost.total", None)],
        ..NOTHING
    },
];

const CHAT: &str = "chat";
const TEXT_COMPLETION: &str = "text_completion";
const EMBEDDINGS: &str = "embeddings";
const INVOKE_WORKFLOW: &str = "invoke_workflow";
pub(super) const EXECUTE_TOOL: &str = "execute_tool";
pub(super) const INVOKE_AGENT: &str = "invoke_agent";

/// Operations that call a model. No others have tokens: agents repeat the sums of their calls.
pub(super) const OF_MODELS: Keys = &[CHAT, "generate_content", TEXT_COMPLETION, EMBEDDINGS];
pub(super) const OF_AGENTS: Keys = &[INVOKE_AGENT, INVOKE_WORKFLOW];

/// What all dialects have for one thing.
pub(super) fn all<T: Copy + 'static>(of: fn(&Dialect) -> &'static [T]) -> impl Iterator<Item = T> {
    DIALECTS.iter().flat_map(of).copied()
}
