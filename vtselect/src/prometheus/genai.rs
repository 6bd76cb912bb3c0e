//! Metrics of models, tools and agents, under the names of OpenTelemetry's conventions where these have one.

use super::metric::{Family, MILLI, Metric, Number, SECOND, Unit, metric};
use crate::genai::{Field, Role};
use common::query::graph::Side;
use common::query::{Arithmetic, Column, ComputedColumn, Expr, Filter, SpanField};

/// The spans that a metric is of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GenAiSpans {
    ModelCalls,
    /// Calls of models that have this number, which is the one that is measured
    Having(Field),
    /// Calls of models with tokens and without a cost
    Unpriced,
    ToolCalls,
    AgentRuns,
}

impl GenAiSpans {
    pub(super) fn filter(self) -> Filter {
        match self {
            Self::ModelCalls => Field::Kind.is(Role::Model.name()),
            Self::Having(field) => field.exists(),
            Self::Unpriced => {
                let has_tokens = vec![Field::InputTokens.exists(), Field::OutputTokens.exists()];
                Filter::any(has_tokens).and(!Field::Cost.exists())
            }
            Self::ToolCalls => Field::Kind.is(Role::Tool.name()),
            Self::AgentRuns => Field::Operation.is("invoke_agent"),
        }
    }

    /// What is added up, or put into buckets. Times are nanoseconds.
    pub(super) fn measured(self) -> Column {
        match self {
            Self::Having(Field::FirstTokenSeconds) => {
                let sides = (Field::FirstTokenSeconds.column().into(), Expr::Value(SECOND.into()));
                let nanos = Expr::Arithmetic(Arithmetic::Multiply, Box::new(sides));
                Column::Computed(ComputedColumn::new("nanoseconds to the first token", nanos))
            }
            Self::Having(field) => field.column(),
            _ => Column::Field(SpanField::Duration),
        }
    }

    /// Labels that each series has.
    pub(super) fn own_labels(self) -> &'static [&'static str] {
        match self {
            Self::Having(Field::Cost) => &["service", OPERATION, PROVIDER, REQUEST_MODEL, MODEL, CURRENCY],
            Self::Having(_) | Self::Unpriced => &["service", OPERATION, PROVIDER, REQUEST_MODEL, MODEL],
            Self::ModelCalls => &["service", OPERATION, PROVIDER, REQUEST_MODEL, MODEL, ERROR_TYPE],
            Self::ToolCalls => &["service", TOOL, ERROR_TYPE],
            Self::AgentRuns => &["service", AGENT, ERROR_TYPE],
        }
    }
}

const OPERATION: &str = "gen_ai_operation_name";
const PROVIDER: &str = "gen_ai_provider_name";
const REQUEST_MODEL: &str = "gen_ai_request_model";
const MODEL: &str = "gen_ai_response_model";
const TOOL: &str = "gen_ai_tool_name";
const AGENT: &str = "gen_ai_agent_name";
const ERROR_TYPE: &str = "error_type";
const CURRENCY: &str = "currency";

/// The field behind a label that is the same for all dialects.
pub(super) fn field_of(label: &str) -> Option<Field> {
    Some(match label {
        OPERATION => Field::Operation,
        PROVIDER => Field::Provider,
        REQUEST_MODEL => Field::RequestModel,
        MODEL => Field::Model,
        TOOL => Field::Tool,
        AGENT => Field::Agent,
        "gen_ai_conversation_id" => Field::Conversation,
        ERROR_TYPE => Field::ErrorType,
        CURRENCY => Field::Currency,
        _ => return None,
    })
}

/// The buckets that the conventions advise.
const SECONDS: Unit = Unit {
    side: Side::Call,
    nanos: SECOND,
    buckets: &[
        ("0.01", 10 * MILLI),
        ("0.02", 20 * MILLI),
        ("0.04", 40 * MILLI),
        ("0.08", 80 * MILLI),
        ("0.16", 160 * MILLI),
        ("0.32", 320 * MILLI),
        ("0.64", 640 * MILLI),
        ("1.28", 1_280 * MILLI),
        ("2.56", 2_560 * MILLI),
        ("5.12", 5_120 * MILLI),
        ("10.24", 10_240 * MILLI),
        ("20.48", 20_480 * MILLI),
        ("40.96", 40_960 * MILLI),
        ("81.92", 81_920 * MILLI),
    ],
};

const fn tokens(name: &'static str, field: Field, help: &'static str) -> Metric {
    let of = Family::GenAi(GenAiSpans::Having(field));
    metric(name, of, Number::Total { parts: 1.0 }, help)
}

const MODEL_CALLS: Family = Family::GenAi(GenAiSpans::ModelCalls);
const TOOL_CALLS: Family = Family::GenAi(GenAiSpans::ToolCalls);
const AGENT_RUNS: Family = Family::GenAi(GenAiSpans::AgentRuns);
pub(super) const FIRST_TOKENS: Family = Family::GenAi(GenAiSpans::Having(Field::FirstTokenSeconds));

const BUCKETS: Number = Number::Buckets(SECONDS);
const SUM: Number = Number::Sum(SECONDS);

#[rustfmt::skip]
pub(super) const GENAI_METRICS: &[Metric] = &[
    tokens("gen_ai_client_inference_usage_input_tokens_total", Field::InputTokens, "input tokens sent to models, including cached tokens"),
    tokens("gen_ai_client_inference_usage_cache_read_input_tokens_total", Field::CachedTokens, "input tokens read from a cache"),
    tokens("gen_ai_client_inference_usage_cache_write_input_tokens_total", Field::WrittenTokens, "input tokens written to a cache"),
    tokens("gen_ai_client_inference_usage_output_tokens_total", Field::OutputTokens, "output tokens generated by models, including reasoning tokens"),
    tokens("gen_ai_client_inference_usage_reasoning_output_tokens_total", Field::ReasoningTokens, "reasoning output tokens"),
    metric("traces_genai_cost_total", Family::GenAi(GenAiSpans::Having(Field::Cost)), Number::Total { parts: 1e12 }, "cost of model calls, where known"),
    metric("traces_genai_unpriced_calls_total", Family::GenAi(GenAiSpans::Unpriced), Number::Count, "model calls that used tokens and whose cost is unknown"),
    metric("gen_ai_client_inference_duration_seconds_bucket", MODEL_CALLS, BUCKETS, "duration of model calls"),
    metric("gen_ai_client_inference_duration_seconds_sum", MODEL_CALLS, SUM, "sum of the durations"),
    metric("gen_ai_client_inference_duration_seconds_count", MODEL_CALLS, Number::Count, "model calls"),
    metric("gen_ai_client_inference_time_to_first_chunk_seconds_bucket", FIRST_TOKENS, BUCKETS, "time to the first token of a streamed response"),
    metric("gen_ai_client_inference_time_to_first_chunk_seconds_sum", FIRST_TOKENS, SUM, "sum of the durations"),
    metric("gen_ai_client_inference_time_to_first_chunk_seconds_count", FIRST_TOKENS, Number::Count, "calls that report a time to first token"),
    metric("gen_ai_execute_tool_duration_seconds_bucket", TOOL_CALLS, BUCKETS, "duration of tool calls"),
    metric("gen_ai_execute_tool_duration_seconds_sum", TOOL_CALLS, SUM, "sum of the durations"),
    metric("gen_ai_execute_tool_duration_seconds_count", TOOL_CALLS, Number::Count, "tool calls"),
    metric("gen_ai_invoke_agent_duration_seconds_bucket", AGENT_RUNS, BUCKETS, "duration of agent runs"),
    metric("gen_ai_invoke_agent_duration_seconds_sum", AGENT_RUNS, SUM, "sum of the durations"),
    metric("gen_ai_invoke_agent_duration_seconds_count", AGENT_RUNS, Number::Count, "agent runs"),
];
