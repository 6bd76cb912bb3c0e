//! What each field is of a span's attributes, in whichever dialect these are.

use super::dialects::{Dialect, EXECUTE_TOOL, INVOKE_AGENT, Keys, OF_AGENTS, OF_MODELS, OperationKey, all};
use super::{Field, Role};
use common::query::{Arithmetic, Column, Comparison, EventField, Expr, Filter, Predicate, SpanField, TextMatch};
use common::span::{SpanKind, StatusCode};
use common::value::AttrValue;
use std::sync::Arc;

/// The currency of a cost that names none.
pub(super) const DOLLARS: &str = "USD";

/// A greater number is a mistake. Sums of those up to it are exact.
const MOST: f64 = 1e12;

/// What a million tokens of each kind cost for a span; no value where that is unknown.
pub(super) struct Rates {
    pub(super) input: Expr,
    pub(super) cache_read: Expr,
    pub(super) cache_write: Expr,
    pub(super) output: Expr,
}

/// What a field is where there are no prices.
pub(super) fn of(field: Field) -> Expr {
    match field {
        Field::Operation => Expr::First(all(|dialect| dialect.operation).map(operation).collect()),
        Field::Kind => kind(),
        Field::Provider => of_model(text(|dialect| dialect.provider)),
        Field::Model => of_model(Expr::First(vec![response_model(), request_model()])),
        Field::RequestModel => of_model(Expr::First(vec![request_model(), response_model()])),
        Field::InputTokens => of_model(add(fresh_tokens(), cache_tokens())),
        Field::CachedTokens => of_model(number(|dialect| dialect.cached_tokens)),
        Field::WrittenTokens => of_model(number(|dialect| dialect.written_tokens)),
        Field::OutputTokens => of_model(number(|dialect| dialect.output_tokens)),
        Field::ReasoningTokens => of_model(number(|dialect| dialect.reasoning_tokens)),
        Field::Cost => cost(DOLLARS, None),
        Field::Currency => currency(DOLLARS),
        Field::FirstTokenSeconds => of_model(Expr::First(vec![number(|dialect| dialect.first_token), first_event()])),
        Field::Tool => tool(),
        Field::Agent => agent(),
        Field::Conversation => {
            let session = Expr::when(Field::Operation.exists(), text(|dialect| dialect.session));
            Expr::First(vec![text(|dialect| dialect.conversation), session])
        }
        Field::ErrorType => error_type(),
    }
}

/// What a call of a model cost: as it says itself, or else by its tokens.
pub(super) fn cost(currency: &str, rates: Option<Rates>) -> Expr {
    let stated = all(|dialect| dialect.cost).map(|(amount, key)| stated_cost(amount, key, currency));
    of_model(Expr::First(stated.chain(rates.map(cost_of_tokens)).collect()))
}

pub(super) fn currency(currency: &str) -> Expr {
    of_model(constant(currency))
}

/// The names that a price is looked for by, one after the other.
pub(super) fn model_names() -> Expr {
    Expr::Any(vec![response_model(), request_model()])
}

fn operation((key, words): OperationKey) -> Expr {
    let words = words.iter().map(|(word, usual)| (Arc::from(*word), constant(*usual)));
    let translated = Expr::by_text(Column::span(key).into(), words.collect());
    Expr::First(vec![translated, unless_empty(key)])
}

fn kind() -> Expr {
    // A model's server that traces itself repeats what its client says.
    let is_served = field_is(SpanField::Kind, SpanKind::SERVER.0);
    let model = Expr::when(!is_served, constant(Role::Model.name()));
    let mut cases = vec![(Arc::from(EXECUTE_TOOL), constant(Role::Tool.name()))];
    for (operations, kind) in [(OF_MODELS, model), (OF_AGENTS, constant(Role::Agent.name()))] {
        cases.extend(operations.iter().map(|word| (Arc::from(*word), kind.clone())));
    }
    Expr::by_text(Field::Operation.column().into(), cases)
}

fn of_model(value: Expr) -> Expr {
    Expr::when(Field::Kind.is(Role::Model.name()), value)
}

fn request_model() -> Expr {
    text(|dialect| dialect.request_model)
}

fn response_model() -> Expr {
    text(|dialect| dialect.response_model)
}

/// Tokens of the input that were read from a cache or written to one.
fn cache_tokens() -> Expr {
    let cached = or_zero(|dialect| dialect.cached_tokens);
    add(cached, or_zero(|dialect| dialect.written_tokens))
}

/// The other tokens of the input. By the conventions the input includes those of the cache; where it is too small for that, the sender
/// passes on the numbers of an API that counts them apart.
fn fresh_tokens() -> Expr {
    let input = || number(|dialect| dialect.input_tokens);
    let includes_cache = Filter::compare(input(), Comparison::AtLeast, cache_tokens());
    let rest = arithmetic(input(), Arithmetic::Subtract, cache_tokens());
    Expr::First(vec![Expr::when(includes_cache, rest), input()])
}

fn cost_of_tokens(rates: Rates) -> Expr {
    let times = |tokens, rate| arithmetic(tokens, Arithmetic::Multiply, rate);
    let output = || number(|dialect| dialect.output_tokens);
    // Models for embeddings answer no tokens, and have no price for them.
    let has_output = Filter::compare(output(), Comparison::Greater, constant(0i64));
    let of_output = vec![Expr::when(!has_output, constant(0.0)), times(output(), rates.output)];
    let parts = [
        times(or_zero(|dialect| dialect.cached_tokens), rates.cache_read),
        times(or_zero(|dialect| dialect.written_tokens), rates.cache_write),
        Expr::First(of_output),
    ];
    let of_millions = parts.into_iter().fold(times(fresh_tokens(), rates.input), add);
    arithmetic(of_millions, Arithmetic::Divide, constant(1e6))
}

/// A cost in another currency does not count. Nor does 0, which senders state for models that they do not know.
fn stated_cost(amount: &str, currency_key: Option<&str>, currency: &str) -> Expr {
    let its_currency = currency_key.map(unless_empty).into_iter().chain([constant(DOLLARS)]);
    let is_wanted = Predicate::Text(TextMatch::Equals(currency.into()));
    let is_in_currency = Filter::Value(Box::new((Expr::First(its_currency.collect()), is_wanted)));
    let double = arithmetic(Column::span(amount).into(), Arithmetic::Multiply, constant(1.0));
    Expr::when(is_from(amount, f64::MIN_POSITIVE).and(is_in_currency), double)
}

/// Seconds until the first event, if that is the first token.
fn first_event() -> Expr {
    let index = Some(0);
    let event = |field| Column::Event { field, index };
    let names = all(|dialect| dialect.first_token_event).map(Arc::from).collect();
    let is_token = Filter::Test(event(EventField::Name), Predicate::Text(TextMatch::In(names)));
    let (time, start) = (event(EventField::Time), Column::Field(SpanField::Start));
    let is_later = Filter::compare(time.clone(), Comparison::AtLeast, start.clone());
    let nanos = arithmetic(time.into(), Arithmetic::Subtract, start.into());
    let seconds = arithmetic(nanos, Arithmetic::Divide, constant(1e9));
    Expr::when(is_token.and(is_later), seconds)
}

fn tool() -> Expr {
    let names = vec![text(|dialect| dialect.tool), text(|dialect| dialect.entity)];
    Expr::when(Field::Operation.is(EXECUTE_TOOL), Expr::First(names))
}

fn agent() -> Expr {
    let entity = Expr::when(Field::Operation.is(INVOKE_AGENT), text(|dialect| dialect.entity));
    let names = vec![text(|dialect| dialect.agent), entity];
    Expr::when(Field::Operation.exists(), Expr::First(names))
}

/// Every span that failed has one; `_OTHER` is OpenTelemetry's word where nothing says more.
fn error_type() -> Expr {
    let has_failed = field_is(SpanField::StatusCode, StatusCode::ERROR.0);
    let thrown = Expr::First(vec![Column::event("exception.type").into(), constant("_OTHER")]);
    let types = vec![unless_empty("error.type"), Expr::when(has_failed, thrown)];
    Expr::when(Field::Operation.exists(), Expr::First(types))
}

/// The first of some attributes that says something.
fn text(keys: fn(&Dialect) -> Keys) -> Expr {
    Expr::First(all(keys).map(unless_empty).collect())
}

fn unless_empty(key: &str) -> Expr {
    let column = Column::span(key);
    Expr::when(!Filter::text_equals(column.clone(), ""), column.into())
}

/// The first of some attributes that is a number which can be true.
fn number(keys: fn(&Dialect) -> Keys) -> Expr {
    let checked = |key| Expr::when(is_from(key, 0.0), Column::span(key).into());
    Expr::First(all(keys).map(checked).collect())
}

fn or_zero(keys: fn(&Dialect) -> Keys) -> Expr {
    Expr::First(vec![number(keys), constant(0i64)])
}

fn is_from(key: &str, min: f64) -> Filter {
    Filter::Test(Column::span(key), Predicate::Number { min, max: MOST })
}

fn field_is(field: SpanField, number: i32) -> Filter {
    Filter::Test(Column::Field(field), Predicate::Is(i64::from(number).into()))
}

fn constant(value: impl Into<AttrValue>) -> Expr {
    Expr::Value(value.into())
}

fn add(left: Expr, right: Expr) -> Expr {
    arithmetic(left, Arithmetic::Add, right)
}

fn arithmetic(left: Expr, how: Arithmetic, right: Expr) -> Expr {
    Expr::Arithmetic(how, Box::new((left, right)))
}
