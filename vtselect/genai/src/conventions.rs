//! The attribute naming conventions of LLM instrumentations. To support a new one, add an entry to [`CONVENTIONS`] and
//! a column to the table in `docs/query/llm-observability.md`.

/// A list of span attribute keys.
pub(super) type AttributeKeyList = &'static [&'static str];

/// An attribute key whose value names a span's operation, with a mapping of its nonstandard values to OpenTelemetry's.
pub(super) type OperationAttribute = (&'static str, &'static [(&'static str, &'static str)]);

/// The attribute keys that a convention adds to those of the conventions before it. If a span has several, the first
/// one wins.
pub(super) struct GenAiConvention {
    pub(super) operation: &'static [OperationAttribute],
    pub(super) provider: AttributeKeyList,
    pub(super) request_model: AttributeKeyList,
    pub(super) response_model: AttributeKeyList,
    pub(super) input_tokens: AttributeKeyList,
    pub(super) cached_tokens: AttributeKeyList,
    pub(super) written_tokens: AttributeKeyList,
    pub(super) output_tokens: AttributeKeyList,
    pub(super) reasoning_tokens: AttributeKeyList,
    /// Time to first token, in seconds
    pub(super) first_token: AttributeKeyList,
    /// Names of a span's first event that mark the arrival of the first token
    pub(super) first_token_event: AttributeKeyList,
    pub(super) tool: AttributeKeyList,
    pub(super) agent: AttributeKeyList,
    /// The name of a tool or of an agent, depending on the span's operation
    pub(super) entity: AttributeKeyList,
    pub(super) conversation: AttributeKeyList,
    /// Also the conversation id, but only on spans that have an operation. Other spans use these keys for something
    /// else
    pub(super) session: AttributeKeyList,
    /// The key of an amount, and the key of its currency. Without a currency, the amount is in US dollars
    pub(super) cost: &'static [(&'static str, Option<&'static str>)],
}

const EMPTY: GenAiConvention = GenAiConvention {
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

pub(super) const CONVENTIONS: &[GenAiConvention] = &[
    // Pydantic AI. It comes first because it gives each sub-agent its own conversation id, which users do not search
    // for.
    GenAiConvention {
        conversation: &["pydantic_ai.root_conversation_id"],
        cost: &[("operation.cost", None)],
        ..EMPTY
    },
    // OpenTelemetry's newest conventions, and Anthropic's SDK
    GenAiConvention {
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
        ..EMPTY
    },
    // OpenTelemetry's earlier conventions
    GenAiConvention {
        provider: &["gen_ai.system"],
        input_tokens: &["gen_ai.usage.prompt_tokens"],
        written_tokens: &["gen_ai.usage.cache_creation.input_tokens"],
        output_tokens: &["gen_ai.usage.completion_tokens"],
        ..EMPTY
    },
    // Vercel's AI SDK
    GenAiConvention {
        first_token: &["gen_ai.client.operation.time_to_first_chunk"],
        ..EMPTY
    },
    // OpenLIT
    GenAiConvention {
        cost: &[("gen_ai.usage.cost", None)],
        ..EMPTY
    },
    // Traceloop
    GenAiConvention {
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
        ..EMPTY
    },
    // OpenInference
    GenAiConvention {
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
        ..EMPTY
    },
];

const CHAT: &str = "chat";
const TEXT_COMPLETION: &str = "text_completion";
const EMBEDDINGS: &str = "embeddings";
const INVOKE_WORKFLOW: &str = "invoke_workflow";
pub(super) const EXECUTE_TOOL: &str = "execute_tool";
pub(super) const INVOKE_AGENT: &str = "invoke_agent";

/// Operations that call a model. Only these count tokens, because agents repeat the totals of their calls.
pub(super) const MODEL_OPERATIONS: AttributeKeyList = &[CHAT, "generate_content", TEXT_COMPLETION, EMBEDDINGS];
pub(super) const AGENT_OPERATIONS: AttributeKeyList = &[INVOKE_AGENT, INVOKE_WORKFLOW];

/// Returns the entries of one field across all conventions, in order of precedence.
pub(super) fn across_conventions<T: Copy + 'static>(
    select: fn(&GenAiConvention) -> &'static [T],
) -> impl Iterator<Item = T> {
    CONVENTIONS.iter().flat_map(select).copied()
}
