//! The expressions that tell what a span represents, from its own attributes.

use super::GenAiRole;
use super::conventions::{
    AGENT_OPERATIONS, CHAT, EXECUTE_TOOL, MODEL_OPERATIONS, NON_CALL_OPERATIONS, OperationAttribute, OperationSource,
    across_conventions,
};
use super::expr::{constant, field_is, has_attribute, matches, matches_pattern, unless_empty};
use super::tokens;
use super::usage_keys::UsageColumn;
use common_model::span::SpanKind;
use common_plan::query::{Column, ComputedColumn, Predicate, SpanExpr, SpanField, SpanFilter, TextMatch};
use std::sync::{Arc, LazyLock};

/// The values of the [role column](column()), from which `genai:kind` is derived.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SpanRole {
    /// The operation is a model call
    Model,
    /// The operation is missing or unknown, but the span has a model and its usage, or standard token counts
    InferredModel,
    /// The operation is missing or unknown, and the span has only a model or other usage. Or a model server reports usage
    Incomplete,
    Tool,
    Agent,
    Other,
}

/// The roles of spans that are model calls or look like them.
pub(super) const MODEL_ROLES: &[SpanRole] = &[SpanRole::Model, SpanRole::InferredModel, SpanRole::Incomplete];

impl SpanRole {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Model => "model",
            Self::InferredModel => "inferred",
            Self::Incomplete => "incomplete",
            Self::Tool => "tool",
            Self::Agent => "agent",
            Self::Other => "other",
        }
    }

    fn value(self) -> SpanExpr {
        constant(self.name())
    }
}

/// Returns the column with the name of a span's [`SpanRole`].
pub(super) fn column() -> Column {
    static COLUMN: LazyLock<ComputedColumn> = LazyLock::new(|| ComputedColumn::new("GenAI role", role()));
    Column::Computed(COLUMN.clone())
}

pub(super) fn is_one_of(roles: &[SpanRole]) -> SpanFilter {
    let names = roles.iter().map(|role| role.name().into());
    SpanFilter::Test(column(), Predicate::Text(TextMatch::In(names.collect())))
}

/// The value of the case for a span's role.
pub(super) fn select(cases: Vec<(SpanRole, SpanExpr)>) -> SpanExpr {
    let cases = cases.into_iter().map(|(role, value)| (role.name().into(), value));
    SpanExpr::by_text(column().into(), cases.collect())
}

pub(super) fn if_model_call(value: SpanExpr) -> SpanExpr {
    SpanExpr::when(is_one_of(&[SpanRole::Model, SpanRole::InferredModel]), value)
}

pub(super) fn kind() -> SpanExpr {
    let kinds = [
        (SpanRole::Model, GenAiRole::Model),
        (SpanRole::InferredModel, GenAiRole::Model),
        (SpanRole::Tool, GenAiRole::Tool),
        (SpanRole::Agent, GenAiRole::Agent),
    ];
    select(kinds.map(|(role, kind)| (role, constant(kind.name()))).into())
}

pub(super) fn operation() -> SpanExpr {
    let inferred = select(vec![(SpanRole::InferredModel, constant(CHAT))]);
    SpanExpr::First(vec![declared_operation(), inferred])
}

/// The keys of a model's name that mean nothing else.
pub(super) fn namespaced_model_keys() -> impl Iterator<Item = &'static str> {
    model_keys().filter(|key| key.contains('.'))
}

pub(super) fn model_keys() -> impl Iterator<Item = &'static str> {
    across_conventions(|convention| convention.request_model)
        .chain(across_conventions(|convention| convention.response_model))
}

fn role() -> SpanExpr {
    let model = SpanExpr::when((!is_model_server()).and(!is_cached_response()), SpanRole::Model.value());
    let roles = [
        (MODEL_OPERATIONS, model),
        (&[EXECUTE_TOOL], SpanRole::Tool.value()),
        (AGENT_OPERATIONS, SpanRole::Agent.value()),
        (NON_CALL_OPERATIONS, SpanRole::Other.value()),
    ];
    let mut cases = Vec::new();
    for (operations, role) in roles {
        cases.extend(operations.iter().map(|name| (Arc::from(*name), role.clone())));
    }
    SpanExpr::First(vec![
        SpanExpr::by_text(declared_operation(), cases),
        SpanExpr::when(!is_cached_response(), role_without_operation()),
    ])
}

pub(super) fn has_model() -> SpanFilter {
    let has_other_key = matches(UsageColumn::Model.column(), Predicate::Exists);
    SpanFilter::any(model_keys().map(has_attribute).chain([has_other_key]).collect())
}

/// These attributes identify a call even if it names no model, as in Codex.
pub(super) fn has_standard_usage() -> SpanFilter {
    let keys = ["gen_ai.usage.input_tokens", "gen_ai.usage.output_tokens"];
    SpanFilter::any(keys.map(has_attribute).into())
}

fn role_without_operation() -> SpanExpr {
    let has_uncounted_usage = has_model().and(matches(UsageColumn::UncountedKey.column(), Predicate::Exists));
    let signs_of_call = namespaced_model_keys().map(has_attribute).chain([has_uncounted_usage]);
    let looks_like_call = SpanFilter::any(signs_of_call.collect()).and(!field_is(SpanField::Kind, SpanKind::SERVER.0));
    let is_call = SpanFilter::any(vec![has_model(), has_standard_usage()]);
    let with_usage = SpanExpr::First(vec![
        SpanExpr::when(is_call.and(!is_model_server()), SpanRole::InferredModel.value()),
        SpanRole::Incomplete.value(),
    ]);
    SpanExpr::First(vec![
        SpanExpr::when(tokens::has_usage(), with_usage),
        SpanExpr::when(looks_like_call, SpanRole::Incomplete.value()),
    ])
}

/// Matches the spans of model servers. They repeat the usage of their clients, which are often in another trace.
///
/// Gateways, however, record their own calls on the span of the HTTP request that they serve.
pub(super) fn is_model_server() -> SpanFilter {
    let gateway_keys = [
        "llm.request.type",
        "gen_ai.span.kind",
        "http.method",
        "http.request.method",
    ];
    let is_agentgateway = SpanFilter::text_equals(Column::Field(SpanField::ScopeName), "agentgateway");
    let signs_of_gateway = gateway_keys.into_iter().map(has_attribute).chain([is_agentgateway]);
    field_is(SpanField::Kind, SpanKind::SERVER.0).and(!SpanFilter::any(signs_of_gateway.collect()))
}

/// Matches responses from a gateway's own cache, which no provider bills.
fn is_cached_response() -> SpanFilter {
    matches_pattern(Column::span("litellm.cache_hit").into(), &["true", "True"])
}

fn declared_operation() -> SpanExpr {
    let attributes = across_conventions(|convention| convention.operation);
    SpanExpr::First(attributes.map(operation_from).collect())
}

fn operation_from(OperationAttribute { key, aliases, source }: OperationAttribute) -> SpanExpr {
    let translate = |column: Column| {
        let cases = aliases
            .iter()
            .map(|(alias, standard)| (Arc::from(*alias), constant(*standard)));
        SpanExpr::by_text(column.into(), cases.collect())
    };
    match source {
        OperationSource::AnyValue => SpanExpr::First(vec![translate(Column::span(key)), unless_empty(key)]),
        OperationSource::AliasedValue => translate(Column::span(key)),
        OperationSource::SpanName => SpanExpr::when(has_attribute(key), translate(Column::Field(SpanField::Name))),
    }
}
