//! The attribute naming conventions of LLM instrumentations. To support a new one, add an entry to [`CONVENTIONS`] and
//! its keys to `docs/query/llm-observability.md`. Token counts need no entry: `usage_keys` finds them by pattern.

/// A list of span attribute keys.
pub(super) type AttributeKeyList = &'static [&'static str];

/// Patterns with `*` wildcards, each with the OpenTelemetry operation that it stands for. The first match wins.
pub(super) type OperationAliases = &'static [(&'static str, &'static str)];

/// An attribute that tells a span's operation.
#[derive(Clone, Copy)]
pub(super) struct OperationAttribute {
    pub(super) key: &'static str,
    pub(super) aliases: OperationAliases,
    pub(super) source: OperationSource,
}

#[derive(Clone, Copy)]
pub(super) enum OperationSource {
    /// The value is the operation, unless it has an alias
    AnyValue,
    /// Values without an alias are ignored
    AliasedValue,
    /// The aliases apply to the span name, because other software uses the same key and values
    SpanName,
}

const fn operation(key: &'static str, aliases: OperationAliases) -> OperationAttribute {
    OperationAttribute {
        key,
        aliases,
        source: OperationSource::AnyValue,
    }
}

/// The attribute keys that a convention adds to those of the conventions before it. If a span has several, the first
/// one wins.
pub(super) struct GenAiConvention {
    pub(super) operation: &'static [OperationAttribute],
    pub(super) provider: AttributeKeyList,
    pub(super) request_model: AttributeKeyList,
    pub(super) response_model: AttributeKeyList,
    /// Time to first token, in seconds
    pub(super) first_token: AttributeKeyList,
    pub(super) first_token_millis: AttributeKeyList,
    /// Time to first token: milliseconds if it is an integer, otherwise seconds
    pub(super) first_token_either_unit: AttributeKeyList,
    /// Names of events that mark the arrival of a token
    pub(super) first_token_event: AttributeKeyList,
    /// The id of a model's response
    pub(super) response_id: AttributeKeyList,
    pub(super) tool_call_id: AttributeKeyList,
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
    first_token: &[],
    first_token_millis: &[],
    first_token_either_unit: &[],
    first_token_event: &[],
    response_id: &[],
    tool_call_id: &[],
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
    // Spring AI. It precedes OpenTelemetry because its version 1 gives tool calls the operation `framework`.
    GenAiConvention {
        operation: &[OperationAttribute {
            key: "spring.ai.kind",
            aliases: &[("tool_call", EXECUTE_TOOL)],
            source: OperationSource::AliasedValue,
        }],
        tool_call_id: &["spring.ai.tool.call.id"],
        tool: &["spring.ai.tool.definition.name"],
        conversation: &["spring.ai.chat.client.conversation.id"],
        ..EMPTY
    },
    // OpenTelemetry's newest conventions, and Anthropic's SDK
    GenAiConvention {
        operation: &[operation("gen_ai.operation.name", NONSTANDARD_OPERATIONS)],
        provider: &["gen_ai.provider.name"],
        request_model: &["gen_ai.request.model"],
        response_model: &["gen_ai.response.model"],
        first_token: &["gen_ai.response.time_to_first_chunk"],
        response_id: &["gen_ai.response.id"],
        tool_call_id: &["gen_ai.tool.call.id"],
        tool: &["gen_ai.tool.name"],
        agent: &["gen_ai.agent.name"],
        conversation: &["gen_ai.conversation.id"],
        cost: &[("gen_ai.usage.cost.amount", Some("gen_ai.usage.cost.currency"))],
        ..EMPTY
    },
    // OpenTelemetry's earlier conventions
    GenAiConvention {
        provider: &["gen_ai.system"],
        ..EMPTY
    },
    // Vercel's AI SDK
    GenAiConvention {
        operation: &[operation(
            "ai.operationId",
            &[
                ("ai.*.doGenerate", CHAT),
                ("ai.*.doStream", CHAT),
                ("ai.*.doEmbed", EMBEDDINGS),
                ("ai.toolCall", EXECUTE_TOOL),
                // These enclose the calls above, and repeat their totals.
                ("ai.*Text", INVOKE_AGENT),
                ("ai.*Object", INVOKE_AGENT),
                ("ai.embed*", INVOKE_WORKFLOW),
            ],
        )],
        provider: &["ai.model.provider"],
        request_model: &["ai.model.id"],
        response_model: &["ai.response.model"],
        first_token: &["gen_ai.client.operation.time_to_first_chunk"],
        first_token_millis: &["ai.response.msToFirstChunk", "ai.stream.msToFirstChunk"],
        first_token_event: &["ai.stream.firstChunk"],
        response_id: &["ai.response.id"],
        tool_call_id: &["ai.toolCall.id"],
        tool: &["ai.toolCall.name"],
        entity: &["ai.telemetry.functionId"],
        session: &["ai.telemetry.metadata.sessionId"],
        ..EMPTY
    },
    // Strands Agents, which reports the time to first token in milliseconds. OpenLIT uses the same key for seconds.
    GenAiConvention {
        first_token_either_unit: &["gen_ai.server.time_to_first_token"],
        ..EMPTY
    },
    // LiteLLM
    GenAiConvention {
        cost: &[("gen_ai.cost.total_cost", None), ("litellm.cost.total", None)],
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
            operation(
                "llm.request.type",
                &[
                    ("completion", TEXT_COMPLETION),
                    ("acompletion", CHAT),
                    ("*embedding", EMBEDDINGS),
                ],
            ),
            operation(
                "traceloop.span.kind",
                &[
                    ("tool", EXECUTE_TOOL),
                    ("agent", INVOKE_AGENT),
                    ("workflow", INVOKE_WORKFLOW),
                ],
            ),
        ],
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
        operation: &[operation(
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
        first_token_event: &["First Token Stream Event"],
        tool_call_id: &["tool_call.id", "tool.id"],
        tool: &["tool.name"],
        agent: &["agent.name"],
        session: &["session.id"],
        cost: &[("llm.cost.total", None)],
        ..EMPTY
    },
    // Variants of OpenTelemetry's keys in other frameworks and gateways
    GenAiConvention {
        cost: &[("gen_ai.usage.total_cost", None)],
        ..EMPTY
    },
    // agentgateway
    GenAiConvention {
        cost: &[("agw.ai.usage.cost.total", None)],
        ..EMPTY
    },
    // TrueFoundry
    GenAiConvention {
        cost: &[("tfy.model.metric.cost_in_usd", None)],
        first_token_millis: &["tfy.model.metric.time_to_first_token_in_ms"],
        ..EMPTY
    },
    // Copilot in VS Code
    GenAiConvention {
        first_token_millis: &["copilot_chat.time_to_first_token"],
        ..EMPTY
    },
    // Qwen Code
    GenAiConvention {
        operation: &[OperationAttribute {
            key: "qwen-code.model",
            aliases: &[("qwen-code.llm_request", CHAT), ("qwen-code.interaction", INVOKE_AGENT)],
            source: OperationSource::SpanName,
        }],
        request_model: &["qwen-code.model"],
        ..EMPTY
    },
    // Claude Code. It comes last because its keys have no namespace.
    GenAiConvention {
        operation: &[OperationAttribute {
            key: "span.type",
            aliases: &[
                ("claude_code.llm_request", CHAT),
                ("claude_code.tool", EXECUTE_TOOL),
                ("claude_code.interaction", INVOKE_AGENT),
            ],
            source: OperationSource::SpanName,
        }],
        request_model: &["model"],
        first_token_millis: &["ttft_ms"],
        tool: &["tool_name"],
        ..EMPTY
    },
];

/// Values of `gen_ai.operation.name` that OpenTelemetry does not define. LiteLLM, for example, reports the name of the
/// function that was called, such as `acompletion`.
const NONSTANDARD_OPERATIONS: OperationAliases = &[
    ("*text_completion*", TEXT_COMPLETION),
    ("*completion", CHAT),
    ("chat.*completions", CHAT),
    ("*embedding", EMBEDDINGS),
    ("*generate_content*", GENERATE_CONTENT),
    ("responses", CHAT),
    ("aresponses", CHAT),
    ("*anthropic_messages", CHAT),
    ("llm_call", CHAT),
    ("tool_call", EXECUTE_TOOL),
    ("call_mcp_tool", EXECUTE_TOOL),
    ("agent_call", INVOKE_AGENT),
];

pub(super) const CHAT: &str = "chat";
const GENERATE_CONTENT: &str = "generate_content";
const TEXT_COMPLETION: &str = "text_completion";
const EMBEDDINGS: &str = "embeddings";
const INVOKE_WORKFLOW: &str = "invoke_workflow";
pub(super) const EXECUTE_TOOL: &str = "execute_tool";
pub(super) const INVOKE_AGENT: &str = "invoke_agent";

/// Operations that call a model. Only these count tokens, because agents repeat the totals of their calls.
pub(super) const MODEL_OPERATIONS: AttributeKeyList = &[CHAT, GENERATE_CONTENT, TEXT_COMPLETION, EMBEDDINGS];
pub(super) const AGENT_OPERATIONS: AttributeKeyList = &[INVOKE_AGENT, INVOKE_WORKFLOW];

/// Patterns of operations that are no model calls, even if their spans name a model or repeat token totals.
pub(super) const NON_CALL_OPERATIONS: AttributeKeyList = &[
    "*agent*",
    "*workflow*",
    "*memory*",
    "execute_*",
    "litellm.*_management",
    "chain",
    "task",
    "framework",
    "retrieval",
    "vectordb",
];

/// Returns the entries of one field across all conventions, in order of precedence.
pub(super) fn across_conventions<T: Copy + 'static>(
    select: fn(&GenAiConvention) -> &'static [T],
) -> impl Iterator<Item = T> {
    CONVENTIONS.iter().flat_map(select).copied()
}
