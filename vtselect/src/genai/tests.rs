//! What spans of each dialect come to, and what prices make of that.

use super::dialects::{DIALECTS, Dialect};
use super::*;
use common::query::eval::matches;
use common::span::{Event, Span, SpanKind, StatusCode};
use common::time::{NANOS_PER_DAY, UnixNanos};
use common::value::{AttrValue, Attribute};

/// 2026-10-01
const OCTOBER: u64 = 20_727 * NANOS_PER_DAY;

/// A span of `key=value` pairs. Values are numbers where they look so.
fn span(pairs: &str) -> Span {
    let attribute = |pair: &str| {
        let (key, text) = pair.split_once('=').unwrap();
        let number = text.parse().map(AttrValue::Int).or(text.parse().map(AttrValue::Double));
        Attribute::new(key, number.unwrap_or_else(|_| text.into()))
    };
    Span {
        start: UnixNanos(OCTOBER),
        attributes: pairs.split_whitespace().map(attribute).collect(),
        ..Span::default()
    }
}

fn read(pairs: &str) -> Reading {
    Reading::of(&span(pairs), &Prices::default()).unwrap()
}

fn chat(model: &str, more: &str) -> Span {
    span(&format!(
        "gen_ai.operation.name=chat gen_ai.request.model={model} {more}"
    ))
}

fn cost(prices: &str, span: &Span) -> Option<f64> {
    Reading::of(span, &Prices::parse(prices).unwrap()).unwrap().cost
}

const MILLION: &str = "gen_ai.usage.input_tokens=1000000";

#[test]
fn all_dialects_read_alike() {
    let calls = [
        "gen_ai.operation.name=chat gen_ai.provider.name=p gen_ai.request.model=m gen_ai.usage.input_tokens=90 \
         gen_ai.usage.cache_read.input_tokens=50 gen_ai.usage.cache_write.input_tokens=10 gen_ai.usage.output_tokens=20 \
         gen_ai.usage.reasoning.output_tokens=8 gen_ai.conversation.id=c",
        "llm.request.type=chat gen_ai.system=p gen_ai.response.model=m gen_ai.usage.prompt_tokens=90 \
         gen_ai.usage.cache_read_input_tokens=50 gen_ai.usage.cache_creation_input_tokens=10 gen_ai.usage.completion_tokens=20 \
         gen_ai.usage.reasoning_tokens=8 traceloop.association.properties.session_id=c",
        "openinference.span.kind=LLM llm.system=p llm.model_name=m llm.token_count.prompt=90 llm.token_count.completion=20 \
         llm.token_count.prompt_details.cache_read=50 llm.token_count.prompt_details.cache_write=10 \
         llm.token_count.completion_details.reasoning=8 session.id=c",
        // Two names for one number, an input without the cache, and a sub-agent's own conversation
        "gen_ai.operation.name=chat gen_ai.provider.name= gen_ai.system=p gen_ai.request.model=m gen_ai.usage.input_tokens=30 \
         gen_ai.usage.prompt_tokens=30 gen_ai.usage.cache_read.input_tokens=50 gen_ai.usage.cache_creation.input_tokens=10 \
         gen_ai.usage.output_tokens=20 gen_ai.usage.reasoning_tokens=8 gen_ai.conversation.id=own pydantic_ai.root_conversation_id=c",
    ];
    let expected = Reading {
        role: Role::Model,
        operation: Some("chat".into()),
        provider: Some("p".into()),
        model: Some("m".into()),
        request_model: Some("m".into()),
        conversation: Some("c".into()),
        tokens: Tokens {
            input: Some(90),
            cached: Some(50),
            written: Some(10),
            output: Some(20),
            reasoning: Some(8),
        },
        ..Reading::default()
    };
    for call in calls {
        assert_eq!(read(call), expected, "{call}");
        let holds = |filter: common::query::Filter| matches(&filter.compile().unwrap(), &span(call));
        assert!(holds(of_genai()) && holds(in_conversation("c")) && !holds(in_conversation("own")));
    }
    for tool in [
        "gen_ai.operation.name=execute_tool gen_ai.tool.name=t",
        "traceloop.span.kind=tool traceloop.entity.name=t",
        "openinference.span.kind=TOOL tool.name=t",
    ] {
        let reading = read(tool);
        assert_eq!(
            (reading.role, reading.tool, reading.agent),
            (Role::Tool, Some("t".into()), None)
        );
    }
    let of_browser = span("session.id=c tool.name=t error.type=500");
    assert_eq!(Reading::of(&of_browser, &Prices::default()), None);
}

#[test]
fn no_token_counts_twice_and_nonsense_does_not_count() {
    let tokens = "gen_ai.usage.input_tokens=100 gen_ai.usage.output_tokens=5";
    let spans = [
        span(&format!(
            "gen_ai.operation.name=invoke_agent gen_ai.request.model=m {tokens} llm.cost.total=1"
        )),
        chat("m", tokens),
        Span {
            kind: SpanKind::SERVER,
            ..chat("m", tokens)
        },
        chat(
            "m",
            "gen_ai.usage.input_tokens=-1 gen_ai.usage.output_tokens=NaN gen_ai.usage.reasoning_tokens=many",
        ),
        span("gen_ai.operation.name=execute_tool"),
        span("gen_ai.operation.name=execute_tool error.type=tool_error"),
        Span {
            status_code: StatusCode::ERROR,
            ..span("openinference.span.kind=TOOL")
        },
    ];
    let expected = Usage {
        model_calls: 2,
        unpriced_calls: 1,
        tool_calls: 3,
        failed_tool_calls: 2,
        tokens: Tokens {
            input: Some(100),
            output: Some(5),
            ..Tokens::default()
        },
        cost: None,
    };
    assert_eq!(Usage::of(&spans, &Prices::default()), expected);
}

#[test]
fn the_first_token_is_told_by_an_attribute_or_by_the_first_event() {
    let with_event = |name: &str| {
        let event = Event {
            name: name.into(),
            time: UnixNanos(OCTOBER + 250_000_000),
            ..Event::default()
        };
        let events = vec![event];
        let reading = Reading::of(
            &Span {
                events,
                ..chat("m", "")
            },
            &Prices::default(),
        );
        reading.unwrap().first_token_seconds
    };
    assert_eq!(with_event("First Token Stream Event"), Some(0.25));
    assert_eq!(with_event("exception"), None);
    let told = read("gen_ai.operation.name=chat gen_ai.response.time_to_first_chunk=0.5");
    assert_eq!(told.first_token_seconds, Some(0.5));
}

#[test]
fn each_token_has_one_price() {
    let call = chat(
        "m",
        "gen_ai.usage.input_tokens=1335 gen_ai.usage.cache_read.input_tokens=1200 gen_ai.usage.cache_write.input_tokens=130 \
         gen_ai.usage.output_tokens=40 gen_ai.usage.reasoning.output_tokens=8",
    );
    let plain = "[[model]]\nmatch = 'm'\ninput = 2.5\noutput = 10\n";
    assert_eq!(cost(plain, &call), Some((1335.0 * 2.5 + 400.0) / 1e6));
    let with_cache = format!("{plain}cache_read = 0.25\ncache_write = 3.125");
    assert_eq!(cost(&with_cache, &call), Some(0.001_118_75));
}

#[test]
fn the_longest_pattern_and_the_latest_day_count() {
    let prices = "model = [
        { match = 'big*', input = 1 },
        { match = 'big*', input = 2, from = 2026-10-01 },
        { match = 'big*', input = 3, from = '2026-10-02' },
        { match = 'big-mini*', input = 4 },
        { match = 'big-mini', input = 5 },
        { match = 'new', input = 6, from = '2026-10-02' },
    ]";
    let at = |model: &str, start| {
        let start = UnixNanos(start);
        cost(
            prices,
            &Span {
                start,
                ..chat(model, MILLION)
            },
        )
    };
    let days = [OCTOBER - 1, OCTOBER, OCTOBER + NANOS_PER_DAY];
    assert_eq!(days.map(|start| at("big-1", start)), [1.0, 2.0, 3.0].map(Some));
    assert_eq!(days.map(|start| at("new", start)), [None, None, Some(6.0)]);
    assert_eq!(
        [at("big-mini-1", OCTOBER), at("big-mini", OCTOBER)],
        [4.0, 5.0].map(Some)
    );
    let answered = |model: &str| {
        cost(
            prices,
            &chat("big-mini", &format!("{MILLION} gen_ai.response.model={model}")),
        )
    };
    assert_eq!([answered("big-1"), answered("other")], [2.0, 5.0].map(Some));
}

#[test]
fn what_is_unknown_has_no_cost() {
    let prices = "model = [{ match = 'embed', input = 1 }, { match = 'e*', input = 1, output = 1 }, { match = 'free', input = 0 }]";
    assert_eq!(cost(prices, &chat("other", MILLION)), None);
    assert_eq!(cost(prices, &chat("embed", "")), None);
    assert_eq!(cost(prices, &chat("embed", MILLION)), Some(1.0));
    let answering = chat("embed", &format!("{MILLION} gen_ai.usage.output_tokens=1"));
    assert_eq!(cost(prices, &answering), None);
    assert_eq!(cost(prices, &chat("free", MILLION)), Some(0.0));
}

#[test]
fn a_stated_cost_wins_if_it_is_in_the_currency() {
    let stated = |currency: &str, pairs: &str| {
        let prices = format!("currency = '{currency}'\nmodel = [{{ match = 'm', input = 1 }}]");
        cost(&prices, &chat("m", &format!("{MILLION} {pairs}")))
    };
    let in_euros = "gen_ai.usage.cost.amount=7 gen_ai.usage.cost.currency=EUR";
    assert_eq!([stated("EUR", in_euros), stated("USD", in_euros)], [7.0, 1.0].map(Some));
    let in_dollars = "operation.cost=0.5";
    assert_eq!(
        [stated("EUR", in_dollars), stated("USD", in_dollars)],
        [1.0, 0.5].map(Some)
    );
    assert_eq!(stated("USD", "gen_ai.usage.cost=0"), Some(1.0));
    assert_eq!(read("openinference.span.kind=LLM llm.cost.total=0.25").cost, Some(0.25));
}

#[test]
fn mistakes_in_prices_are_named() {
    for (text, expected) in [
        ("currency = '$'", "three capital letters"),
        ("[[models]]", "models"),
        ("model = [{ match = 'm', output = 1 }]", "input"),
        ("model = [{ match = 'm', input = 1, cached = 1 }]", "cached"),
        (
            "model = [{ match = 'm', input = 1, output = -1 }]",
            "1 (match = \"m\"): output",
        ),
        ("model = [{ match = 'm', input = nan }]", "input: expected a price"),
        ("model = [{ match = 'm.*', input = 1 }]", "not a regular expression"),
        ("model = [{ match = '', input = 1 }]", "empty"),
        (
            "model = [{ match = 'm', input = 1, from = '1.10.2026' }]",
            "from: expected a date",
        ),
        (
            "model = [{ match = 'm', input = 1 }, { match = 'm', input = 2 }]",
            "2 (match = \"m\"): an earlier entry",
        ),
    ] {
        let error = Prices::parse(text).unwrap_err();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn the_manual_has_each_field_and_each_key() {
    let manual = std::fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../docs/query/llm-observability.md"
    ))
    .unwrap();
    for (place, field) in Field::ALL.into_iter().enumerate() {
        assert_eq!(field as usize, place);
        assert!(manual.contains(&format!("`{}`", field.name())), "{field:?}");
    }
    for key in DIALECTS.iter().flat_map(keys) {
        assert!(manual.contains(&format!("`{key}`")), "{key}");
    }
}

fn keys(of: &Dialect) -> Vec<&'static str> {
    let names = [
        of.provider,
        of.request_model,
        of.response_model,
        of.tool,
        of.agent,
        of.entity,
    ];
    let tokens = [
        of.input_tokens,
        of.cached_tokens,
        of.written_tokens,
        of.output_tokens,
        of.reasoning_tokens,
    ];
    let rest = [of.first_token, of.first_token_event, of.conversation, of.session];
    let mut keys = [names.concat(), tokens.concat(), rest.concat()].concat();
    keys.extend(of.operation.iter().map(|(key, _)| key));
    keys.extend(of.cost.iter().map(|(key, _)| key));
    keys
}
