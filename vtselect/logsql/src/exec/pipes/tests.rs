//! Properties that hold for all pipes. The semantics of each pipe are specified in `tests/languages/logsql.txt`.

use std::sync::Arc;
use std::time::Duration;

use common_plan::contract::QueryContext;
use proptest::prelude::*;
use proptest::sample::select;

use crate::ast::LogsqlQuery;
use crate::exec::{ExecContext, ExecError, LogsqlPipeline, RowBlock, RowBlockSink, RowDemand, SubqueryRunner};
use crate::parse::{ParseContext, parse_pipe, parse_query};

const NOW: i64 = 1_700_000_000_000_000_000;
const FIELDS: [&str; 6] = ["_time", "_msg", "a", "ab", "b", "x"];

/// Pipes whose result depends only on the input rows and their order.
const PIPES: &[&str] = &[
    "coalesce(x, a*) default none as c",
    "collapse_nums",
    "collapse_nums if (a:*) at b prettify",
    "copy a as b, x as y",
    "copy a* as c*",
    "decolorize",
    "delete a, x*",
    "drop_empty_fields",
    "extract '<a>=<b> ' keep_original_fields",
    "extract if (b:1) '<x>a<_>' from b skip_empty_results",
    "extract_regexp '(?P<a>[0-9]+)(?P<q>.)?'",
    "facets 2 max_values_per_field 4 max_value_len 9",
    "facets keep_const_fields",
    "field_names",
    "field_values a",
    "field_values b limit 2",
    "fields x, a*",
    "filter a:* !b:1",
    "first 3 by (a desc, b) rank",
    "first 2 by (x) partition by (a)",
    "format '<uc:a>-<q:_msg>-<hexencode:b>' as a",
    "format if (x:*) '<time:a><duration:b>' keep_original_fields",
    "generate_sequence 3",
    "hash(a) as h",
    "join by (a) (x) prefix p_",
    "join by (a, b) (x) inner",
    "join by (a) rows({a=1, c=2}, {a=1, b=3})",
    "json_array_concat ',' from _msg as j",
    "json_array_len(_msg) as l",
    "last 2 by (_time)",
    "last",
    "len(b)",
    "limit 4",
    "math a + b * 2 as s, round(s, 0.1) default -1 as r, max(a, b) ^ 2 & 7",
    "offset 3",
    "pack_json as p",
    "pack_logfmt fields (a*, _msg)",
    "rename a as b, x as y",
    "rename a* as *",
    "replace ('1', '<one>') at a limit 1",
    "replace_regexp if (b:*) ('(.)a', '$1-$1')",
    "running_stats by (x) count() c, sum(a, b) s, min(a) lo, max(b) hi, first(a) f, last(b) offset 1 l",
    "set_stream_fields if (x:*) b, a*",
    "sort",
    "sort by (a, b desc) desc rank as r",
    "sort by (b) offset 2",
    "sort by (_time desc, a) limit 3 offset 1",
    "sort by (a) partition by (b) limit 1 rank",
    "split 1 from b as parts",
    "stats by (_time:1d, b:5 offset 1) sum(a) s, avg(b) if (a:*) v, count_uniq(x) u",
    "stats by (a) count(b) c, min(b) lo, max(b) hi, quantile(0.5, b) q, row_any(x) r, values(b) vs, uniq_values(ab) uv",
    "stats count() c, count_empty(a) e, sum_len(_msg) l, row_max(b, a) m, json_values(a, b) j, rate() r",
    "time_add 1h",
    "top 3 by (a)",
    "top by (b, x) rank",
    "total_stats by (a) count(b) c, max(x) m",
    "union (x)",
    "uniq by (a)",
    "uniq by (a, b) with hits",
    "uniq by (a) filter 1 with hits limit 2",
    "uniq by (b) with hits limit 2",
    "uniq by (x) limit 1",
    "unpack_json",
    "unpack_json fields (a, q*) result_prefix z_ skip_empty_results",
    "unpack_logfmt if (a:*) keep_original_fields",
    "unpack_words as w drop_duplicates",
    "unroll (_msg, a)",
];

/// Returns the same rows for every subquery.
struct FixedSubqueryRunner;

impl SubqueryRunner for FixedSubqueryRunner {
    fn run(&self, _: &LogsqlQuery, out: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
        out(block_from_values(&[
            ["", "m", "1", "", "2", "r"],
            ["", "n", "1", "k", "", ""],
            ["", "", "", "", "", "s"],
        ]))?;
        Ok(())
    }
}

fn context() -> ExecContext {
    ExecContext {
        subqueries: Arc::new(FixedSubqueryRunner),
        ..ExecContext::new(QueryContext::unlimited(), NOW)
    }
}

fn block_from_values<V: AsRef<str>>(rows: &[[V; 6]]) -> RowBlock {
    let pairs = |row: &[V; 6]| {
        FIELDS
            .iter()
            .zip(row)
            .map(|(name, value)| (*name, value.as_ref().to_owned()))
            .collect()
    };
    RowBlock::from_pairs(&rows.iter().map(pairs).collect::<Vec<Vec<(&str, String)>>>())
}

fn pipeline(pipes: &[&str], context: &ExecContext) -> Result<LogsqlPipeline, ExecError> {
    let parse = |pipe: &&str| parse_pipe(pipe, &ParseContext::at(NOW)).unwrap_or_else(|error| panic!("{error}"));
    LogsqlPipeline::new(&pipes.iter().map(parse).collect::<Vec<_>>(), context)
}

type RowPairs = Vec<(String, String)>;

/// Runs the pipes. Returns the output rows, each as its non-empty fields sorted by name, and whether the pipes needed
/// more input.
fn run(pipes: &[&str], blocks: impl IntoIterator<Item = RowBlock>) -> (Vec<RowPairs>, RowDemand) {
    let mut pipeline = pipeline(pipes, &context()).expect("supported");
    let mut found = Vec::new();
    let mut out = |rows: RowBlock| {
        for row in 0..rows.len() {
            let mut pairs: RowPairs = rows
                .pairs(row)
                .map(|(name, value)| (name.to_string(), value.to_string()))
                .collect();
            pairs.sort();
            found.push(pairs);
        }
        assert!(rows.columns.iter().all(|column| column.values.len() == rows.len()));
        Ok(RowDemand::More)
    };
    let mut demand = RowDemand::More;
    for rows in blocks {
        demand = pipeline.push(rows, &mut out).expect("no error");
    }
    pipeline.finish(&mut out).expect("no error");
    (found, demand)
}

#[test]
fn blocks_count_returns_no_row_without_input() {
    let (found, _) = run(&["blocks_count"], Vec::<RowBlock>::new());
    assert!(found.is_empty(), "{found:?}");
}

fn value() -> impl Strategy<Value = String> {
    let fixed = select(vec![
        "",
        "",
        "1",
        "2",
        "10",
        "1.0",
        "-3",
        "5ms",
        "1KB",
        "a",
        "b",
        "a1",
        "1.2.3.4",
        "true",
        "[1,\"x\",null]",
        "[\"a\"]",
        "{\"a\":\"1\",\"q\":{\"r\":[2]}}",
        "a=1 b=\"2 3\" c",
        "x=1 ",
        "\u{1b}[1mred\u{1b}[0m",
        "2024-01-01T00:00:00Z",
        "2024-01-01T00:00:00.5Z",
        "1717328141",
        "é1a ä",
        "NaN",
        "inf",
        "-",
        "/",
        "0xff",
        "18446744073709551615",
    ]);
    prop_oneof![9 => fixed.prop_map(str::to_owned), 1 => ".{0,12}"]
}

fn rows() -> impl Strategy<Value = Vec<[String; 6]>> {
    prop::collection::vec(prop::array::uniform6(value()), 0..12)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn result_is_independent_of_block_boundaries(
        rows in rows(),
        pipes in prop::collection::vec(select(PIPES), 1..4),
        cuts in prop::collection::vec(1usize..5, 12),
    ) {
        let (whole, _) = run(&pipes, [block_from_values(&rows)]);
        let mut blocks = Vec::new();
        let mut rest = rows.as_slice();
        for cut in cuts {
            let (block, tail) = rest.split_at(cut.min(rest.len()));
            blocks.push(block_from_values(block));
            rest = tail;
        }
        let (cut, _) = run(&pipes, blocks);
        prop_assert_eq!(cut, whole, "{:?}", pipes);
    }

    #[test]
    fn memory_is_released_after_each_run(rows in rows(), pipe in select(PIPES)) {
        // The budget is only large enough for one query at a time.
        let query = QueryContext::new(Duration::from_secs(60), 512 << 10);
        let context = ExecContext { query, ..context() };
        for _ in 0..20 {
            let mut pipeline = pipeline(&[pipe], &context).expect("supported");
            pipeline.push(block_from_values(&rows), &mut |_| Ok(RowDemand::More)).expect("memory");
            pipeline.finish(&mut |_| Ok(RowDemand::More)).expect("memory");
        }
    }
}

fn numbered_rows(count: usize) -> RowBlock {
    let mut rows = RowBlock::new(count);
    rows.set("a", (0..count).map(|n| n.to_string().into()).collect());
    rows
}

#[test]
fn limit_stops_upstream_pipes() {
    for pipes in [
        &["limit 3"][..],
        &["filter a:*", "math a + 1 as b", "limit 3"],
        &["limit 3", "sort by (a)"],
        &["uniq by (a) limit 3"],
        &["unroll (a)", "limit 3"],
    ] {
        let (found, demand) = run(pipes, [numbered_rows(10)]);
        assert_eq!((found.len(), demand), (3, RowDemand::Enough), "{pipes:?}");
    }
    assert_eq!(run(&["sort by (a)", "limit 3"], [numbered_rows(10)]).1, RowDemand::More);
    assert_eq!(run(&["limit 0"], [numbered_rows(1)]).0.len(), 0);
}

#[test]
fn union_skips_its_subquery_once_the_limit_is_reached() {
    struct PanickingSubqueryRunner;
    impl SubqueryRunner for PanickingSubqueryRunner {
        fn run(&self, _: &LogsqlQuery, _: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
            panic!("the subquery must not run")
        }
    }
    let context = ExecContext {
        subqueries: Arc::new(PanickingSubqueryRunner),
        ..context()
    };
    let mut pipeline = pipeline(&["union (x)", "limit 2"], &context).expect("supported");
    pipeline
        .push(numbered_rows(2), &mut |_| Ok(RowDemand::More))
        .expect("no error");
    pipeline.finish(&mut |_| Ok(RowDemand::More)).expect("no error");
}

#[test]
fn over_budget_error_names_the_pipe() {
    for pipe in [
        "sort by (a)",
        "sort by (a) limit 100000",
        "stats by (a) count()",
        "stats count_uniq(a)",
        "uniq by (a)",
        "top by (a)",
        "total_stats count()",
        "join by (a) (x)",
        "facets max_values_per_field 100000",
        "field_values a",
    ] {
        let query = QueryContext::new(Duration::from_secs(60), 100 << 10);
        struct LargeSubqueryRunner;
        impl SubqueryRunner for LargeSubqueryRunner {
            fn run(&self, _: &LogsqlQuery, out: &mut RowBlockSink<'_>) -> Result<(), ExecError> {
                out(numbered_rows(10_000)).map(drop)
            }
        }
        let context = ExecContext {
            query,
            subqueries: Arc::new(LargeSubqueryRunner),
            ..context()
        };
        let mut pipeline = pipeline(&[pipe], &context).expect("supported");
        let error = pipeline
            .push(numbered_rows(10_000), &mut |_| Ok(RowDemand::More))
            .expect_err(pipe);
        let name = pipe.split(' ').next().unwrap_or("");
        assert!(matches!(error, ExecError::OverBudget { .. }), "{error}");
        assert!(
            error.to_string().starts_with(&format!("pipe `{name}` needs more")),
            "{error}"
        );
    }
}

#[test]
fn join_output_stays_in_small_blocks_after_unmatched_rows() {
    // The unmatched rows fill an output block exactly. Each of the others matches two rows of the subquery.
    let mut rows = vec![["", "", "unmatched", "", "", ""]; 1_024];
    rows.extend(vec![["", "", "1", "", "", ""]; 2_000]);
    let mut block_sizes = Vec::new();
    let mut pipeline = pipeline(&["join by (a) (x)"], &context()).expect("supported");
    let mut out = |block: RowBlock| {
        block_sizes.push(block.len());
        Ok(RowDemand::More)
    };
    pipeline.push(block_from_values(&rows), &mut out).expect("no error");
    assert_eq!(block_sizes.iter().sum::<usize>(), 5_024);
    assert!(block_sizes.iter().all(|size| *size < 2_048), "{block_sizes:?}");
}

#[test]
fn canceled_query_stops() {
    let context = context();
    let mut pipeline = pipeline(&["generate_sequence 1000000000000"], &context).expect("supported");
    pipeline
        .push(numbered_rows(1), &mut |_| Ok(RowDemand::More))
        .expect("no error");
    let mut blocks = 0;
    let end = pipeline.finish(&mut |_| {
        blocks += 1;
        if blocks == 3 {
            context.query.cancel();
        }
        Ok(RowDemand::More)
    });
    assert!(matches!(end, Err(ExecError::Cancelled)), "{end:?}");
    assert_eq!(blocks, 3);
}

#[test]
fn unsupported_pipes_are_rejected_by_name() {
    for (pipe, name) in [
        ("stats_remote count()", "stats_remote"),
        ("stream_context before 1", "stream_context"),
        ("block_stats", "block_stats"),
        ("query_stats", "query_stats"),
    ] {
        let error = pipeline(&[pipe], &context()).err().expect(pipe);
        assert_eq!(
            error.to_string(),
            format!("vt's storage differs from that of VictoriaTraces, so the pipe `{name}` is not supported")
        );
    }
    let error = pipeline(&["limit 1"; 300], &context()).err().expect("too long");
    assert!(matches!(error, ExecError::Invalid(_)), "{error}");
}

#[test]
fn repeated_group_field_yields_one_column() {
    for pipe in [
        "stats by (a, a) count() n",
        "stats by (a:5, a:2) count() n",
        "uniq by (a, a) with hits",
        "top by (a, a)",
    ] {
        let (found, _) = run(&[pipe], [numbered_rows(1)]);
        let names: Vec<&str> = found.iter().flatten().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names.len(), 2, "{pipe}: {names:?}");
    }
}

#[test]
fn sample_keeps_about_the_requested_fraction() {
    let (found, _) = run(&["sample 10"], [numbered_rows(10_000)]);
    assert!((700..1_300).contains(&found.len()), "{}", found.len());
    assert_eq!(run(&["sample 1"], [numbered_rows(7)]).0.len(), 7);
    let (found, _) = run(&["math rand() as r", "filter r:>=0 r:<1"], [numbered_rows(100)]);
    assert_eq!(found.len(), 100);
}

#[test]
fn conditions_may_have_subqueries() {
    let rows = block_from_values(&[["", "", "1", "", "", ""], ["", "", "7", "", "", ""]]);
    let (found, _) = run(&["filter a:in(x | fields a)"], [rows.clone()]);
    assert_eq!(found, [[("a".to_owned(), "1".to_owned())]]);
    let (found, _) = run(&["format if (a:in(x | fields a)) yes as b", "filter b:yes"], [rows]);
    assert_eq!(found.len(), 1);
    let query = parse_query("* | limit 5 | filter a:in(x | fields a)", &ParseContext::at(NOW)).expect("a query");
    let without_subqueries = ExecContext::new(QueryContext::unlimited(), NOW);
    assert!(matches!(
        LogsqlPipeline::new(&query.pipes, &without_subqueries),
        Err(ExecError::Unsupported(_))
    ));
}

#[test]
fn string_pipes_handle_edge_cases_and_non_ascii_input() {
    let message = |pipe: &str, text: &str| {
        let (found, _) = run(&[pipe], [RowBlock::from_pairs(&[vec![("_msg", text)]])]);
        found
            .into_iter()
            .flatten()
            .map(|(_, value)| value)
            .collect::<Vec<_>>()
            .join("|")
    };
    for (text, expected) in [
        ("2edfed59-3e98-4073-bbb2-28d321ca71a7", "<UUID>"),
        ("2004-10-12T43:23:12.123+01:30 x", "<DATETIME> x"),
        ("at 12:30:00,5 from 10.0.0.1:80", "at <TIME> from <IP4>:<N>"),
        (
            "be add face1 v1 12ms a12 x0ff1 1é",
            "be add face1 v<N> <N>ms a12 x<N> <N>é",
        ),
        ("2edfed59-dead-4073-beef-28d321ca71a7", "<UUID>"),
        ("0xdead ffffffff 5f3a id_c0de", "0x<N> <N> <N> id_<N>"),
        ("dead feed exceeded a decade", "dead feed exceeded a decade"),
        ("sha256 12fast faces the-dead-end", "sha256 12fast faces the-dead-end"),
        ("<N>:<N>:<N>.<N>:<N>:<N>", "<TIME>:<N>:<N>"),
    ] {
        assert_eq!(message("collapse_nums prettify", text), expected);
    }
    assert_eq!(
        message("unpack_words", "à la carte, 1_2"),
        "[\"à\",\"la\",\"carte\",\"1_2\"]"
    );
    assert_eq!(message("decolorize", "\u{1b}[3 1mx"), "mx");
    assert_eq!(message("split ''", "aé"), "[\"a\",\"é\"]");
    assert_eq!(message("decolorize", "a\u{1b}[1;31mb\u{1b}[0mc\u{1b}["), "abc");
}

#[test]
fn edge_cases_have_the_results_of_victoriatraces() {
    // The value of `a`, the pipe, and the resulting value of `r`, which is `old` before.
    for (input, pipe, expected) in [
        ("6", "math a&3 as r", "2"),
        ("-4", "math a % 2 as r", "0"),
        ("-0.2", "math round(a, 1) as r", "0"),
        ("x\ny", "extract_regexp '(?P<r>.+)' from a", "x\ny"),
        ("k='x y' z", "extract 'k=<r> ' from a", "x y"),
        ("r='x y' z", "unpack_logfmt from a", "x y"),
        ("", "unpack_logfmt from a fields (r)", ""),
        ("", "unpack_logfmt from absent fields (r)", ""),
        (r#"{"r":{"b":1}}"#, "unpack_json from a preserve_keys (r)", r#"{"b":1}"#),
        (
            "1",
            "pack_json fields (r, absent, a, a*) as r",
            r#"{"r":"old","a":"1"}"#,
        ),
        ("1", "pack_logfmt fields (r, absent, a) as r", "r=old absent= a=1"),
        ("", "pack_logfmt as r", "r=old"),
    ] {
        let (found, _) = run(&[pipe], [RowBlock::from_pairs(&[vec![("a", input), ("r", "old")]])]);
        let result = found.iter().flatten().find(|(name, _)| name == "r");
        assert_eq!(result.map_or("", |(_, value)| value.as_str()), expected, "{pipe}");
    }
    let (found, _) = run(&["replace_regexp ('^$', x) at absent"], [numbered_rows(1)]);
    assert_eq!(found, [[("a".to_owned(), "0".to_owned())]]);
}

#[test]
fn set_stream_fields_changes_only_the_selected_rows() {
    let row = |kind| vec![("b", "x y"), ("a", kind), ("_stream", "{}"), ("_stream_id", "7")];
    let pipes = [
        "set_stream_fields if (a:1) b, a*, absent",
        "format '<_stream><_stream_id>'",
        "fields _msg",
    ];
    let (found, _) = run(&pipes, [RowBlock::from_pairs(&[row("1"), row("2")])]);
    let values: Vec<&str> = found.iter().flatten().map(|(_, value)| value.as_str()).collect();
    assert_eq!(values, [r#"{a="1",b="x y"}"#, "{}7"]);
}
