//! Tests with the attributes of senders that follow OpenTelemetry's conventions only in part.

use super::*;
use common_model::span::InstrumentationScope;

fn named(name: &str, pairs: &str) -> Span {
    Span {
        name: name.into(),
        ..span(pairs)
    }
}

fn usage(spans: &[Span]) -> GenAiUsage {
    let prices = "model = [{ match = '*', input = 3, cache_read = 0.5, cache_write = 4, output = 10 }]";
    for span in spans {
        let is_read = matches(
            &genai_span_filter(&UsageKeys::from_spans(spans)).compile().unwrap(),
            span,
        );
        assert!(is_read, "{span:?}");
    }
    total_usage(spans, &ModelPrices::parse(prices).unwrap())
}

/// Returns the input tokens, the output tokens, and the cost in millionths.
fn bill(spans: &[Span]) -> [u64; 3] {
    let GenAiUsage { tokens, cost, .. } = usage(spans);
    let millionths = cost.map(|cost| (cost * 1e6).round() as u64);
    [tokens.input, tokens.output, millionths].map(Option::unwrap_or_default)
}

#[test]
fn claude_code() {
    let request = |tokens: &str| {
        let pairs = format!("span.type=llm_request gen_ai.request.model=m session.id=s output_tokens=300 {tokens}");
        named("claude_code.llm_request", &pairs)
    };
    let spans = [
        named("claude_code.interaction", "span.type=interaction"),
        request("input_tokens=40 cache_read_tokens=20000 cache_creation_tokens=1500"),
        named("claude_code.tool", "span.type=tool tool_name=Read"),
        named("claude_code.tool.execution", "span.type=tool.execution"),
    ];
    assert_eq!(bill(&spans), [21_540, 300, 120 + 10_000 + 6_000 + 3_000]);
    assert_eq!((usage(&spans).model_calls, usage(&spans).tool_calls), (1, 1));
    assert_eq!(bill(&[request("input_tokens=5000 cache_read_tokens=2000")])[0], 7_000);

    let info = |span| read_span(span, &ModelPrices::default());
    assert_eq!(info(&spans[1]).unwrap().conversation.as_deref(), Some("s"));
    assert_eq!(info(&spans[2]).unwrap().tool.as_deref(), Some("Read"));
    let other_software = named("click", "span.type=interaction model=sedan");
    assert_eq!(info(&other_software), None);
}

#[test]
fn litellm() {
    let call = |operation: &str, more: &str| {
        span(&format!(
            "llm.request.type={operation} gen_ai.operation.name={operation} gen_ai.request.model=m \
             gen_ai.usage.input_tokens=100 {more}"
        ))
    };
    for (function, operation) in [
        ("acompletion", "chat"),
        ("aresponses", "chat"),
        ("anthropic_messages", "chat"),
        ("atext_completion", "text_completion"),
        ("aembedding", "embeddings"),
        ("agenerate_content_stream", "generate_content"),
        ("aimage_generation", "aimage_generation"),
    ] {
        let call = call(function, "gen_ai.cost.total_cost=0.25");
        let info = read_span(&call, &ModelPrices::default()).unwrap();
        assert_eq!(info.operation.as_deref(), Some(operation));
        assert_eq!(bill(&[call]), [100, 0, 250_000], "{function}");
    }
    let on_proxy_span = Span {
        kind: SpanKind::SERVER,
        ..call("acompletion", "litellm.cost.total=0.5")
    };
    assert_eq!(bill(&[on_proxy_span]), [100, 0, 500_000]);
    assert_eq!(
        usage(&[call("acompletion", "litellm.cache_hit=true")]),
        GenAiUsage::default()
    );
}

#[test]
fn spring_ai() {
    let spans = [
        span("gen_ai.operation.name=framework gen_ai.system=spring_ai"),
        chat(
            "m",
            "gen_ai.usage.input_tokens='1200' gen_ai.usage.output_tokens='80' gen_ai.usage.total_tokens='1280'",
        ),
        span("gen_ai.operation.name=embedding gen_ai.request.model=m gen_ai.usage.input_tokens='35'"),
        span("gen_ai.operation.name=framework spring.ai.kind=tool_call spring.ai.tool.definition.name=t"),
    ];
    assert_eq!(bill(&spans), [1_235, 80, 3_705 + 800]);
    assert_eq!((usage(&spans).model_calls, usage(&spans).tool_calls), (2, 1));
}

#[test]
fn vercel_before_version_7() {
    let spans = [
        span("ai.operationId=ai.streamText ai.model.id=m ai.usage.inputTokens=700 ai.usage.outputTokens=60"),
        span(
            "ai.operationId=ai.streamText.doStream gen_ai.request.model=m gen_ai.usage.input_tokens=700 \
             gen_ai.usage.output_tokens=60 ai.usage.inputTokenDetails.cacheReadTokens=600",
        ),
        span("ai.operationId=ai.toolCall ai.toolCall.name=t"),
        span("ai.operationId=ai.embedMany ai.model.id=m ai.usage.tokens=9"),
        span("ai.operationId=ai.embedMany.doEmbed ai.model.id=m ai.usage.tokens=9"),
    ];
    assert_eq!(bill(&spans), [709, 60, 327 + 300 + 600]);
    assert_eq!((usage(&spans).model_calls, usage(&spans).tool_calls), (2, 1));
}

#[test]
fn strands() {
    let pairs = "gen_ai.usage.input_tokens=10 gen_ai.usage.output_tokens=100 gen_ai.usage.cache_read_input_tokens=0 \
                 gen_ai.usage.cache_write_input_tokens=6000 gen_ai.usage.total_tokens=6110";
    assert_eq!(bill(&[chat("m", pairs)]), [6_010, 100, 30 + 24_000 + 1_000]);
}

#[test]
fn a_cache_smaller_than_the_input_is_added_only_if_the_sender_leaves_it_out() {
    let call = |more: &str| {
        let tokens =
            "gen_ai.usage.input_tokens=5000 gen_ai.usage.output_tokens=10 gen_ai.usage.cache_read.input_tokens=2000";
        chat("m", &format!("{more} {tokens}"))
    };
    let botocore = InstrumentationScope {
        name: "opentelemetry.instrumentation.botocore.bedrock-runtime".into(),
        ..InstrumentationScope::default()
    };
    let vercel = "gen_ai.system=anthropic.messages ai.usage.cachedInputTokens=2000";
    for separate in [
        call("gen_ai.usage.total_tokens=7010"),
        call("gen_ai.system=anthropic gen_ai.usage.input_tokens='5000' gen_ai.usage.total_tokens='5010'"),
        call(vercel),
        Span {
            scope: botocore.into(),
            ..call("")
        },
    ] {
        assert_eq!(
            bill(std::slice::from_ref(&separate)),
            [7_000, 10, 16_100],
            "{separate:?}"
        );
    }
    for included in [
        "gen_ai.system=anthropic",
        "gen_ai.usage.total_tokens=5010",
        "gen_ai.system=openai gen_ai.usage.input_tokens='5000'",
        &format!("{vercel} ai.usage.inputTokenDetails.noCacheTokens=3000"),
    ] {
        assert_eq!(bill(&[call(included)]), [5_000, 10, 10_100], "{included}");
    }
}

#[test]
fn reasoning_is_added_only_if_the_output_leaves_it_out() {
    for (model, counts, output, reasoning) in [
        ("m", "output_tokens=40 reasoning_tokens=900", 940, Some(900)),
        (
            "m",
            "output_tokens=900 reasoning_tokens=40 total_tokens=1040",
            940,
            Some(40),
        ),
        (
            "m",
            "output_tokens=940 reasoning_tokens=900 total_tokens=1040",
            940,
            Some(900),
        ),
        ("m", "output_tokens=940 reasoning_tokens=900", 940, Some(900)),
        ("m", "reasoning_tokens=900", 900, Some(900)),
        ("gemini-pro", "output_tokens=40 total_tokens=1040", 940, Some(900)),
        ("gemini-pro", "output_tokens=40 total_tokens=140", 40, None),
        ("m", "output_tokens=40 total_tokens=1040", 40, None),
    ] {
        let pairs = format!(" input_tokens=100 {counts}").replace(' ', " gen_ai.usage.");
        let spans = [chat(model, &pairs)];
        assert_eq!(bill(&spans), [100, output, 300 + 10 * output], "{model} {counts}");
        assert_eq!(usage(&spans).tokens.reasoning, reasoning, "{model} {counts}");
    }
}

#[test]
fn a_model_with_usage_is_a_call_unless_the_operation_says_otherwise() {
    let calls = |operation: &str| {
        let pairs = format!("{operation} gen_ai.request.model=m gen_ai.usage.input_tokens=5");
        usage(&[span(&pairs)]).model_calls
    };
    assert_eq!(["", "gen_ai.operation.name=predict"].map(calls), [1, 1]);
    let wrappers = [
        "gen_ai.operation.name=create_agent",
        "gen_ai.operation.name=execute_event_loop_cycle",
        "openinference.span.kind=CHAIN",
    ];
    assert_eq!(wrappers.map(calls), [0, 0, 0]);
}

#[test]
fn calls_whose_usage_cannot_be_read_have_a_reason() {
    let reason = |span: Span| {
        GenAiField::Unreadable
            .computed()
            .evaluate(&span)
            .map(|reason| reason.to_text())
    };
    for (pairs, expected) in [
        (
            "gen_ai.operation.name=chat gen_ai.usage.input_tokens=many",
            Some("no_usage"),
        ),
        ("gen_ai.request.model=m my.tokens=5", Some("no_usage")),
        ("llm.token_count.prompt=5", Some("no_model")),
        ("gen_ai.usage.input_tokens=5", None),
        ("gen_ai.operation.name=chat gen_ai.usage.input_tokens=5", None),
        ("gen_ai.operation.name=invoke_agent gen_ai.request.model=m", None),
        ("model=sedan", None),
    ] {
        assert_eq!(reason(span(pairs)).as_deref(), expected, "{pairs}");
    }
    let failed = Span {
        status_code: StatusCode::ERROR,
        ..chat("m", "")
    };
    assert_eq!(reason(failed), None);
}

#[test]
fn the_same_call_has_the_same_bill_under_any_names() {
    for pairs in [
        // Envoy AI Gateway
        "llm.model_name=m llm.token_count.prompt=1000 llm.token_count.completion=50 \
         llm.token_count.prompt_details.cache_read=200 llm.token_count.prompt_details.cache_creation=100",
        // Bifrost
        "gen_ai.request.model=m gen_ai.usage.prompt_tokens=1000 gen_ai.usage.completion_tokens=50 \
         gen_ai.usage.prompt_token_details.cached_read_tokens=200 gen_ai.usage.prompt_token_details.text_tokens=700 \
         gen_ai.usage.prompt_token_details.cached_write_tokens=100 gen_ai.usage.prompt_token_details.cached_write_tokens_5m=60",
        // OpenCode's counts do not overlap.
        "modelID=m tokens.input=700 tokens.output=30 tokens.reasoning=20 tokens.cache.read=200 tokens.cache.write=100 \
         tokens.total=1050",
        // A copy of a response of Anthropic's API
        "acme.model=m acme.usage.input_tokens=700 acme.usage.output_tokens=50 acme.usage.cache_read_input_tokens=200 \
         acme.usage.cache_creation.ephemeral_5m_input_tokens=60 acme.usage.cache_creation.ephemeral_1h_input_tokens=40",
        "llm.model=m uncachedInputTokens=700 cacheHitTokens=200 cacheWriteTokens=100 tokensOut='50' maxOutputTokens=9 \
         total_output_tokens=9000 session.input_tokens=9000",
    ] {
        let spans = [span(pairs)];
        assert_eq!(bill(&spans), [1_000, 50, 2_100 + 100 + 400 + 500], "{pairs}");
        assert!(usage(&spans).unknown_attributes.is_empty(), "{pairs}");
    }
}

#[test]
fn gateways_count_and_model_servers_are_reported() {
    let server = |more: &str| Span {
        kind: SpanKind::SERVER,
        ..chat("m", &format!("gen_ai.usage.input_tokens=100 {more}"))
    };
    assert_eq!(
        bill(&[server("http.method=POST agw.ai.usage.cost.total='0.5'")]),
        [100, 0, 500_000]
    );
    assert_eq!(
        bill(&[chat(
            "m",
            "gen_ai.usage.input_tokens=100 tfy.model.metric.cost_in_usd='0.5'"
        )]),
        [100, 0, 500_000]
    );
    assert_eq!(bill(&[server("gen_ai.span.kind=LLM")]), [100, 0, 300]);
    assert_eq!(bill(&[server("")]), [0, 0, 0]);
    assert_eq!(
        GenAiField::Unreadable.computed().evaluate(&server("")),
        Some("server_span".into())
    );
}

#[test]
fn usage_that_is_not_counted_is_named() {
    for (pairs, expected) in [
        (
            "model=m input_tokens=5 bonus_tokens=2 tool_token_count=3 idle_tokens=0",
            "bonus_tokens tool_token_count",
        ),
        ("model=m total_tokens=5", "total_tokens"),
        (r#"model=m usage={"input_tokens":100,"output_tokens":20}"#, "usage"),
        ("model=m openai.response.usage={}", "openai.response.usage"),
        ("model=m input_tokens=0 output_tokens=0 usage={}", ""),
        ("usage=5", ""),
        ("acme.model.name=m acme.usage_details={}", "acme.usage_details"),
        ("gen_ai.operation.name=invoke_agent bonus_tokens=2", ""),
        ("device.model=phone push.tokens=2", ""),
    ] {
        let names = Vec::from_iter(usage(&[span(pairs)]).unknown_attributes);
        assert_eq!(names.join(" "), expected, "{pairs}");
    }
}

#[test]
fn too_many_keys_are_reported() {
    let keys: Vec<String> = (0..100).map(|number| format!("app{number}.input_tokens")).collect();
    let is_complete = |count| UsageKeys::from_keys(keys.iter().take(count).map(String::as_str)).is_complete();
    assert_eq!([10, 100].map(is_complete), [true, false]);
}
