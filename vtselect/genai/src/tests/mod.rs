//! Tests of the GenAI fields in each convention, and of cost calculation.

mod duplicates;
mod senders;

use super::conventions::{CONVENTIONS, GenAiConvention};
use super::*;
use common_model::ids::TenantId;
use common_model::span::{Span, SpanEvent, SpanKind, StatusCode};
use common_model::time::{NANOS_PER_DAY, UnixNanos};
use common_model::value::{AttrValue, Attribute};
use common_plan::query::eval::matches;
use common_plan::query::{Column, Predicate, QueryPlan, SpanFilter};
use common_plan::wire::encode_stored_plan;

/// 2026-10-01
const OCTOBER: u64 = 20_727 * NANOS_PER_DAY;

/// Builds a span from `key=value` pairs. Values that parse as numbers become numbers, unless they are in quotes.
fn span(pairs: &str) -> Span {
    let attribute = |pair: &str| {
        let (key, text) = pair.split_once('=').unwrap();
        let number = text.parse().map(AttrValue::Int).or(text.parse().map(AttrValue::Double));
        Attribute::new(key, number.unwrap_or_else(|_| text.trim_matches('\'').into()))
    };
    Span {
        start: UnixNanos(OCTOBER),
        attributes: pairs.split_whitespace().map(attribute).collect(),
        ..Span::default()
    }
}

fn read_span(span: &Span, prices: &ModelPrices) -> Option<GenAiSpanInfo> {
    GenAiSpanInfo::from_span(span, &GenAiColumns::for_spans(std::slice::from_ref(span), prices))
}

fn total_usage(spans: &[Span], prices: &ModelPrices) -> GenAiUsage {
    let columns = GenAiColumns::for_spans(spans, prices);
    let mut usage = GenAiUsage::default();
    for info in spans.iter().filter_map(|span| GenAiSpanInfo::from_span(span, &columns)) {
        usage.add(&info);
    }
    usage
}

fn span_info(pairs: &str) -> GenAiSpanInfo {
    read_span(&span(pairs), &ModelPrices::default()).unwrap()
}

fn chat(model: &str, extra_pairs: &str) -> Span {
    span(&format!(
        "gen_ai.operation.name=chat gen_ai.request.model={model} {extra_pairs}"
    ))
}

fn cost(prices: &str, span: &Span) -> Option<f64> {
    read_span(span, &ModelPrices::parse(prices).unwrap()).unwrap().cost
}

const MILLION_INPUT_TOKENS: &str = "gen_ai.usage.input_tokens=1000000";

#[test]
fn all_conventions_yield_the_same_fields() {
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
        // Two keys for one count, an input count that excludes the cache, and a sub-agent's own conversation id
        "gen_ai.operation.name=chat gen_ai.provider.name= gen_ai.system=p gen_ai.request.model=m gen_ai.usage.input_tokens=30 \
         gen_ai.usage.prompt_tokens=30 gen_ai.usage.cache_read.input_tokens=50 gen_ai.usage.cache_creation.input_tokens=10 \
         gen_ai.usage.output_tokens=20 gen_ai.usage.reasoning_tokens=8 gen_ai.conversation.id=own pydantic_ai.root_conversation_id=c",
    ];
    let expected = GenAiSpanInfo {
        role: GenAiRole::Model,
        operation: Some("chat".into()),
        provider: Some("p".into()),
        model: Some("m".into()),
        request_model: Some("m".into()),
        conversation: Some("c".into()),
        tokens: TokenCounts {
            input: Some(90),
            cached: Some(50),
            written: Some(10),
            output: Some(20),
            reasoning: Some(8),
        },
        ..GenAiSpanInfo::default()
    };
    for call in calls {
        assert_eq!(span_info(call), expected, "{call}");
        let is_match = |filter: SpanFilter| matches(&filter.compile().unwrap(), &span(call));
        assert!(
            is_match(genai_span_filter(&UsageKeys::default()))
                && is_match(conversation_filter("c"))
                && !is_match(conversation_filter("own"))
        );
    }
    for tool in [
        "gen_ai.operation.name=execute_tool gen_ai.tool.name=t",
        "traceloop.span.kind=tool traceloop.entity.name=t",
        "openinference.span.kind=TOOL tool.name=t",
    ] {
        let info = span_info(tool);
        assert_eq!(
            (info.role, info.tool, info.agent),
            (GenAiRole::Tool, Some("t".into()), None)
        );
    }
    let browser_span = span("session.id=c tool.name=t error.type=500");
    assert_eq!(read_span(&browser_span, &ModelPrices::default()), None);
}

#[test]
fn tokens_are_counted_once_and_invalid_values_are_ignored() {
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
    let expected = GenAiUsage {
        model_calls: 2,
        unpriced_calls: 1,
        unreadable_calls: 2,
        unknown_attributes: [].into(),
        duplicate_spans: 0,
        tool_calls: 3,
        failed_tool_calls: 2,
        tokens: TokenCounts {
            input: Some(100),
            output: Some(5),
            ..TokenCounts::default()
        },
        cost: None,
    };
    assert_eq!(total_usage(&spans, &ModelPrices::default()), expected);
}

#[test]
fn time_to_first_token_comes_from_the_first_event_that_marks_a_token() {
    let with_events = |names: &[&str]| {
        let event = |(name, number): (&&str, u64)| SpanEvent {
            name: (*name).into(),
            time: UnixNanos(OCTOBER + number * 250_000_000),
            ..SpanEvent::default()
        };
        let span = Span {
            events: names.iter().zip(1..).map(event).collect(),
            ..chat("m", "")
        };
        let info = read_span(&span, &ModelPrices::default());
        info.unwrap().first_token_seconds
    };
    assert_eq!(with_events(&["First Token Stream Event"]), Some(0.25));
    let chunk = "gen_ai.content.completion.chunk";
    assert_eq!(with_events(&["gen_ai.user.message", "", chunk, chunk]), Some(0.75));
    assert_eq!(with_events(&["exception"]), None);
}

#[test]
fn time_to_first_token_is_converted_to_seconds() {
    for pair in [
        "gen_ai.response.time_to_first_chunk=0.5",
        "ttft_ms=500",
        "ai.response.msToFirstChunk=500.0",
        "gen_ai.server.time_to_first_token=500",
        "gen_ai.server.time_to_first_token=500.0",
        "gen_ai.server.time_to_first_token=0.5",
    ] {
        let span = Span {
            end: UnixNanos(OCTOBER + 2_000_000_000),
            ..chat("m", pair)
        };
        let info = read_span(&span, &ModelPrices::default()).unwrap();
        assert_eq!(info.first_token_seconds, Some(0.5), "{pair}");
    }
}

/// Retention rules store their plans, and all of them together must fit into 256 KiB.
#[test]
fn the_cost_expression_stays_small() {
    let prices = ModelPrices::parse("model = [{ match = 'm', input = 1 }]").unwrap();
    let plan = QueryPlan {
        filter: SpanFilter::Test(Column::Computed(prices.column(GenAiField::Cost)), Predicate::Exists),
        ..QueryPlan::traces_by_id(TenantId::default(), Vec::new())
    };
    let bytes = encode_stored_plan(&plan).unwrap().len();
    assert!(bytes < 24 << 10, "{bytes}");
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
fn longest_pattern_and_latest_date_take_precedence() {
    let prices = "model = [
        { match = 'big*', input = 1 },
        { match = 'big*', input = 2, from = 2026-10-01 },
        { match = 'big*', input = 3, from = '2026-10-02' },
        { match = 'big-mini*', input = 4 },
        { match = 'big-mini', input = 5 },
        { match = 'new', input = 6, from = '2026-10-02' },
    ]";
    let cost_at = |model: &str, start| {
        let start = UnixNanos(start);
        cost(
            prices,
            &Span {
                start,
                ..chat(model, MILLION_INPUT_TOKENS)
            },
        )
    };
    let days = [OCTOBER - 1, OCTOBER, OCTOBER + NANOS_PER_DAY];
    assert_eq!(days.map(|start| cost_at("big-1", start)), [1.0, 2.0, 3.0].map(Some));
    assert_eq!(days.map(|start| cost_at("new", start)), [None, None, Some(6.0)]);
    assert_eq!(
        [cost_at("big-mini-1", OCTOBER), cost_at("big-mini", OCTOBER)],
        [4.0, 5.0].map(Some)
    );
    let cost_with_response_model = |model: &str| {
        cost(
            prices,
            &chat(
                "big-mini",
                &format!("{MILLION_INPUT_TOKENS} gen_ai.response.model={model}"),
            ),
        )
    };
    assert_eq!(
        [cost_with_response_model("big-1"), cost_with_response_model("other")],
        [2.0, 5.0].map(Some)
    );
}

#[test]
fn calls_with_unknown_prices_or_tokens_have_no_cost() {
    let prices = "model = [{ match = 'embed', input = 1 }, { match = 'e*', input = 1, output = 1 }, { match = 'free', input = 0 }]";
    assert_eq!(cost(prices, &chat("other", MILLION_INPUT_TOKENS)), None);
    assert_eq!(cost(prices, &chat("embed", "")), None);
    assert_eq!(cost(prices, &chat("embed", MILLION_INPUT_TOKENS)), Some(1.0));
    let with_output = chat("embed", &format!("{MILLION_INPUT_TOKENS} gen_ai.usage.output_tokens=1"));
    assert_eq!(cost(prices, &with_output), None);
    assert_eq!(cost(prices, &chat("free", MILLION_INPUT_TOKENS)), Some(0.0));
}

#[test]
fn reported_cost_wins_if_it_is_in_the_configured_currency() {
    let reported = |currency: &str, pairs: &str| {
        let prices = format!("currency = '{currency}'\nmodel = [{{ match = 'm', input = 1 }}]");
        cost(&prices, &chat("m", &format!("{MILLION_INPUT_TOKENS} {pairs}")))
    };
    let in_euros = "gen_ai.usage.cost.amount=7 gen_ai.usage.cost.currency=EUR";
    assert_eq!(
        [reported("EUR", in_euros), reported("USD", in_euros)],
        [7.0, 1.0].map(Some)
    );
    let in_dollars = "operation.cost=0.5";
    assert_eq!(
        [reported("EUR", in_dollars), reported("USD", in_dollars)],
        [1.0, 0.5].map(Some)
    );
    assert_eq!(reported("USD", "gen_ai.usage.cost=0"), Some(1.0));
    assert_eq!(
        span_info("openinference.span.kind=LLM llm.cost.total=0.25").cost,
        Some(0.25)
    );
}

#[test]
fn invalid_price_files_produce_specific_errors() {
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
        let error = ModelPrices::parse(text).unwrap_err().to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn manual_documents_every_field_and_key() {
    let manual = std::fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/query/llm-observability.md"
    ))
    .unwrap();
    for (index, field) in GenAiField::ALL.into_iter().enumerate() {
        assert_eq!(field as usize, index);
        assert!(manual.contains(&format!("`{}`", field.name())), "{field:?}");
    }
    for key in CONVENTIONS.iter().flat_map(keys) {
        assert!(manual.contains(&format!("`{key}`")), "{key}");
    }
}

fn keys(convention: &GenAiConvention) -> Vec<&'static str> {
    let names = [
        convention.provider,
        convention.request_model,
        convention.response_model,
        convention.tool,
        convention.agent,
        convention.entity,
    ];
    let rest = [
        convention.first_token,
        convention.first_token_millis,
        convention.first_token_either_unit,
        convention.response_id,
        convention.tool_call_id,
        convention.first_token_event,
        convention.conversation,
        convention.session,
    ];
    let mut keys = [names.concat(), rest.concat()].concat();
    keys.extend(convention.operation.iter().map(|attribute| attribute.key));
    keys.extend(convention.cost.iter().map(|(key, _)| key));
    keys
}
