//! The expressions that compute each field from a span's attributes, in any convention.

use super::conventions::{
    AGENT_OPERATIONS, AttributeKeyList, EXECUTE_TOOL, GenAiConvention, INVOKE_AGENT, MODEL_OPERATIONS,
    OperationAttribute, across_conventions,
};
use super::{GenAiField, GenAiRole};
use common_model::span::{SpanKind, StatusCode};
use common_model::value::AttrValue;
use common_plan::query::{
    ArithmeticOp, Column, CompareOp, EventField, Predicate, SpanExpr, SpanField, SpanFilter, TextMatch,
};
use std::sync::Arc;

/// The currency of a cost that does not specify one.
pub(super) const DEFAULT_CURRENCY: &str = "USD";

/// Larger values are treated as invalid. Sums of values up to this limit are exact.
const MAX_PLAUSIBLE_VALUE: f64 = 1e12;

/// Expressions for the price of a million tokens of each kind for a span. They have no value if the price is unknown.
pub(super) struct TokenRates {
    pub(super) input: SpanExpr,
    pub(super) cache_read: SpanExpr,
    pub(super) cache_write: SpanExpr,
    pub(super) output: SpanExpr,
}

/// Returns the expression for a field when no prices are configured.
pub(super) fn for_field(field: GenAiField) -> SpanExpr {
    match field {
        GenAiField::Operation => SpanExpr::First(
            across_conventions(|convention| convention.operation)
                .map(operation)
                .collect(),
        ),
        GenAiField::Kind => kind(),
        GenAiField::Provider => if_model_call(first_string(|convention| convention.provider)),
        GenAiField::Model => if_model_call(SpanExpr::First(vec![response_model(), request_model()])),
        GenAiField::RequestModel => if_model_call(SpanExpr::First(vec![request_model(), response_model()])),
        GenAiField::InputTokens => if_model_call(add(uncached_tokens(), cache_tokens())),
        GenAiField::CachedTokens => if_model_call(first_number(|convention| convention.cached_tokens)),
        GenAiField::WrittenTokens => if_model_call(first_number(|convention| convention.written_tokens)),
        GenAiField::OutputTokens => if_model_call(first_number(|convention| convention.output_tokens)),
        GenAiField::ReasoningTokens => if_model_call(first_number(|convention| convention.reasoning_tokens)),
        GenAiField::Cost => cost(DEFAULT_CURRENCY, None),
        GenAiField::Currency => currency(DEFAULT_CURRENCY),
        GenAiField::FirstTokenSeconds => if_model_call(SpanExpr::First(vec![
            first_number(|convention| convention.first_token),
            first_token_event_seconds(),
        ])),
        GenAiField::Tool => tool(),
        GenAiField::Agent => agent(),
        GenAiField::Conversation => {
            let session = SpanExpr::when(
                GenAiField::Operation.exists(),
                first_string(|convention| convention.session),
            );
            SpanExpr::First(vec![first_string(|convention| convention.conversation), session])
        }
        GenAiField::ErrorType => error_type(),
    }
}

/// The cost of a model call: the cost that the span reports, or else the cost computed from its tokens.
pub(super) fn cost(currency: &str, rates: Option<TokenRates>) -> SpanExpr {
    let reported =
        across_conventions(|convention| convention.cost).map(|(amount, key)| reported_cost(amount, key, currency));
    if_model_call(SpanExpr::First(reported.chain(rates.map(cost_of_tokens)).collect()))
}

pub(super) fn currency(currency: &str) -> SpanExpr {
    if_model_call(constant(currency))
}

/// The model names by which a price is looked up, in order.
pub(super) fn model_names() -> SpanExpr {
    SpanExpr::Any(vec![response_model(), request_model()])
}

fn operation((key, aliases): OperationAttribute) -> SpanExpr {
    let aliases = aliases
        .iter()
        .map(|(alias, standard)| (Arc::from(*alias), constant(*standard)));
    let translated = SpanExpr::by_text(Column::span(key).into(), aliases.collect());
    SpanExpr::First(vec![translated, unless_empty(key)])
}

fn kind() -> SpanExpr {
    // An instrumented model server duplicates the data of its client span.
    let is_served = field_is(SpanField::Kind, SpanKind::SERVER.0);
    let model = SpanExpr::when(!is_served, constant(GenAiRole::Model.name()));
    let mut cases = vec![(Arc::from(EXECUTE_TOOL), constant(GenAiRole::Tool.name()))];
    for (operations, kind) in [
        (MODEL_OPERATIONS, model),
        (AGENT_OPERATIONS, constant(GenAiRole::Agent.name())),
    ] {
        cases.extend(operations.iter().map(|name| (Arc::from(*name), kind.clone())));
    }
    SpanExpr::by_text(GenAiField::Operation.column().into(), cases)
}

fn if_model_call(value: SpanExpr) -> SpanExpr {
    SpanExpr::when(GenAiField::Kind.equals(GenAiRole::Model.name()), value)
}

fn request_model() -> SpanExpr {
    first_string(|convention| convention.request_model)
}

fn response_model() -> SpanExpr {
    first_string(|convention| convention.response_model)
}

/// Input tokens that were read from a cache or written to one.
fn cache_tokens() -> SpanExpr {
    let cached = first_number_or_zero(|convention| convention.cached_tokens);
    add(cached, first_number_or_zero(|convention| convention.written_tokens))
}

/// The remaining input tokens. By convention, the input count includes cache tokens. If it is too small for that, the
/// sender is passing on the counts of an API that reports them separately.
fn uncached_tokens() -> SpanExpr {
    let input = || first_number(|convention| convention.input_tokens);
    let includes_cache = SpanFilter::compare(input(), CompareOp::AtLeast, cache_tokens());
    let rest = arithmetic(input(), ArithmeticOp::Subtract, cache_tokens());
    SpanExpr::First(vec![SpanExpr::when(includes_cache, rest), input()])
}

fn cost_of_tokens(rates: TokenRates) -> SpanExpr {
    let times = |tokens, rate| arithmetic(tokens, ArithmeticOp::Multiply, rate);
    let output = || first_number(|convention| convention.output_tokens);
    // Embedding models produce no output tokens, and have no price for them.
    let has_output = SpanFilter::compare(output(), CompareOp::Greater, constant(0i64));
    let output_cost = vec![
        SpanExpr::when(!has_output, constant(0.0)),
        times(output(), rates.output),
    ];
    let parts = [
        times(
            first_number_or_zero(|convention| convention.cached_tokens),
            rates.cache_read,
        ),
        times(
            first_number_or_zero(|convention| convention.written_tokens),
            rates.cache_write,
        ),
        SpanExpr::First(output_cost),
    ];
    let scaled_cost = parts.into_iter().fold(times(uncached_tokens(), rates.input), add);
    arithmetic(scaled_cost, ArithmeticOp::Divide, constant(1e6))
}

/// The cost that a span reports. A cost in another currency is ignored. So is 0, which senders report for models that
/// they do not know.
fn reported_cost(amount: &str, currency_key: Option<&str>, currency: &str) -> SpanExpr {
    let span_currency = currency_key
        .map(unless_empty)
        .into_iter()
        .chain([constant(DEFAULT_CURRENCY)]);
    let equals_currency = Predicate::Text(TextMatch::Equals(currency.into()));
    let is_in_currency = SpanFilter::Value(Box::new((SpanExpr::First(span_currency.collect()), equals_currency)));
    let double = arithmetic(Column::span(amount).into(), ArithmeticOp::Multiply, constant(1.0));
    SpanExpr::when(
        is_plausible_number(amount, f64::MIN_POSITIVE).and(is_in_currency),
        double,
    )
}

/// Seconds from the start of the span to its first event, if that event marks the first token.
fn first_token_event_seconds() -> SpanExpr {
    let index = Some(0);
    let event = |field| Column::Event { field, index };
    let names = across_conventions(|convention| convention.first_token_event)
        .map(Arc::from)
        .collect();
    let is_token = SpanFilter::Test(event(EventField::Name), Predicate::Text(TextMatch::In(names)));
    let time = event(EventField::Time);
    let start = Column::Field(SpanField::Start);
    let is_later = SpanFilter::compare(time.clone(), CompareOp::AtLeast, start.clone());
    let nanos = arithmetic(time.into(), ArithmeticOp::Subtract, start.into());
    let seconds = arithmetic(nanos, ArithmeticOp::Divide, constant(1e9));
    SpanExpr::when(is_token.and(is_later), seconds)
}

fn tool() -> SpanExpr {
    let names = vec![
        first_string(|convention| convention.tool),
        first_string(|convention| convention.entity),
    ];
    SpanExpr::when(GenAiField::Operation.equals(EXECUTE_TOOL), SpanExpr::First(names))
}

fn agent() -> SpanExpr {
    let entity = SpanExpr::when(
        GenAiField::Operation.equals(INVOKE_AGENT),
        first_string(|convention| convention.entity),
    );
    let names = vec![first_string(|convention| convention.agent), entity];
    SpanExpr::when(GenAiField::Operation.exists(), SpanExpr::First(names))
}

/// Every failed span has an error type. `_OTHER` is OpenTelemetry's fallback value.
fn error_type() -> SpanExpr {
    let has_failed = field_is(SpanField::StatusCode, StatusCode::ERROR.0);
    let exception_type = SpanExpr::First(vec![Column::event("exception.type").into(), constant("_OTHER")]);
    let types = vec![unless_empty("error.type"), SpanExpr::when(has_failed, exception_type)];
    SpanExpr::when(GenAiField::Operation.exists(), SpanExpr::First(types))
}

/// The first of the given attributes that is not empty.
fn first_string(keys: fn(&GenAiConvention) -> AttributeKeyList) -> SpanExpr {
    SpanExpr::First(across_conventions(keys).map(unless_empty).collect())
}

fn unless_empty(key: &str) -> SpanExpr {
    let column = Column::span(key);
    SpanExpr::when(!SpanFilter::text_equals(column.clone(), ""), column.into())
}

/// The first of the given attributes that is a plausible number.
fn first_number(keys: fn(&GenAiConvention) -> AttributeKeyList) -> SpanExpr {
    let checked = |key| SpanExpr::when(is_plausible_number(key, 0.0), Column::span(key).into());
    SpanExpr::First(across_conventions(keys).map(checked).collect())
}

fn first_number_or_zero(keys: fn(&GenAiConvention) -> AttributeKeyList) -> SpanExpr {
    SpanExpr::First(vec![first_number(keys), constant(0i64)])
}

fn is_plausible_number(key: &str, min: f64) -> SpanFilter {
    SpanFilter::Test(
        Column::span(key),
        Predicate::Number {
            min,
            max: MAX_PLAUSIBLE_VALUE,
        },
    )
}

fn field_is(field: SpanField, number: i32) -> SpanFilter {
    SpanFilter::Test(Column::Field(field), Predicate::Is(i64::from(number).into()))
}

fn constant(value: impl Into<AttrValue>) -> SpanExpr {
    SpanExpr::Value(value.into())
}

fn add(left: SpanExpr, right: SpanExpr) -> SpanExpr {
    arithmetic(left, ArithmeticOp::Add, right)
}

fn arithmetic(left: SpanExpr, op: ArithmeticOp, right: SpanExpr) -> SpanExpr {
    SpanExpr::Arithmetic(op, Box::new((left, right)))
}
