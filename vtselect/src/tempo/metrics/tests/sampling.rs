//! Tests of extrapolation from sampled spans.

use super::{parse_series, query_range_json, router, span};
use common_model::span::Span;

/// Spans named `a` were sampled at one in four. All spans named `b` were kept.
fn sampled_spans() -> Vec<Span> {
    let with_trace_state = |name: &str, trace_state: &str, span: Span| Span {
        name: name.into(),
        trace_state: trace_state.into(),
        ..span
    };
    vec![
        with_trace_state("a", "ot=rv:9b8233f7e3a151;th:c", span(1, 5, 100)),
        with_trace_state("a", "dd=s:1,ot=th:c", span(2, 5, 300)),
        with_trace_state("b", "", span(3, 5, 1_000)),
        with_trace_state("b", "ot=th:0", span(4, 5, 2_000)),
    ]
}

#[tokio::test]
async fn extrapolation_scales_by_the_sampling_rate() {
    let router = router(&sampled_spans()).await;
    // The second filter forces a trace-level plan.
    for spans in ["{ }", "{ span:childCount = 0 }"] {
        for (function, labels, plain, extrapolated) in [
            ("count_over_time()", "__name__=count_over_time", 4.0, 10.0),
            ("rate()", "__name__=rate", 0.4, 1.0),
            ("count_over_time() by (name)", "name=a", 2.0, 8.0),
            ("count_over_time() by (name)", "name=b", 2.0, 2.0),
            ("sum_over_time(duration)", "__name__=sum_over_time", 3.4, 4.6),
            ("avg_over_time(duration)", "__name__=avg_over_time", 0.85, 0.46),
            ("max_over_time(duration)", "__name__=max_over_time", 2.0, 2.0),
            ("quantile_over_time(duration, 0.7)", "p=0.7", 1.0, 0.3),
            ("histogram_over_time(duration)", "__bucket=0.134217728", 1.0, 4.0),
        ] {
            for (hint, expected) in [("", plain), (" with(extrapolate=true)", extrapolated)] {
                let query = format!("{spans} | {function}{hint}");
                let found = parse_series(&query_range_json(&router, &query, &[]).await);
                let number = found.get(labels).unwrap_or_else(|| panic!("{query}: {found:?}"))[&1];
                assert!((number - expected).abs() < 1e-9, "{query}: {found:?}");
            }
        }
    }
    let compared = query_range_json(&router, "{ } | compare({ name = `a` }) with(extrapolate=true)", &[]).await;
    let compared = parse_series(&compared);
    assert_eq!(compared["__meta_type=selection,name=a"][&1], 8.0);
    assert_eq!(compared["__meta_type=baseline,name=b"][&1], 2.0);
}

#[tokio::test]
async fn misspelled_hints_cause_a_warning() {
    let router = router(&sampled_spans()).await;
    for (hint, expected) in [
        (
            "extrapolated",
            "the hint extrapolated is ignored: did you mean extrapolate?",
        ),
        ("Exemplar", "the hint Exemplar is ignored: did you mean exemplars?"),
        ("exemplars", ""),
        ("sample", ""),
    ] {
        let response = query_range_json(
            &router,
            &format!("{{ }} | rate() with({hint}=true, extrapolate=false)"),
            &[],
        )
        .await;
        assert_eq!(response["message"].as_str().unwrap_or_default(), expected);
    }
}
