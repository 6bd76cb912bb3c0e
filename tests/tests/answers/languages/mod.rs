//! Tests the semantics of LogsQL, TraceQL and PromQL: the examples in `tests/languages` give the documented results,
//! every keyword has an example, and the reference pages are up to date.

mod differential;
mod examples;
mod page;
mod runner;
mod spans;
mod vocabulary;

use common_memory_store::MemoryStore;
use common_model::ids::{RequestId, TenantId};
use common_model::otlp::encode::{group_by_origin, protobuf};
use common_plan::contract::{BatchWrite, SpanSink, SpanSource};
use common_plan::schedule::QueryThreadPool;
use std::sync::Arc;
use vtselect::SelectConfig;

const LANGUAGES: [&str; 3] = ["logsql", "traceql", "promql"];

async fn write_example_spans(store: &impl SpanSink) {
    let batch = BatchWrite {
        tenant: TenantId::default(),
        request_id: RequestId(1),
        otlp: protobuf(group_by_origin(&spans::spans())).into(),
    };
    store.write(batch).await.expect("the store accepts the spans");
}

async fn check_all_examples(store: Arc<dyn SpanSource>) {
    let pool = Arc::new(QueryThreadPool::new("test", 2).expect("threads"));
    // One span is sampled, for the `extrapolate` hint. The PromQL examples are easier to follow if it counts once.
    let config = SelectConfig {
        search_ignore_sampling: true,
        ..SelectConfig::default()
    };
    let router = vtselect::http_router(&config, store, pool, None);
    let mut failures = Vec::new();
    for language in LANGUAGES {
        for entry in examples::entries(&examples::read(language)) {
            for example in &entry.examples {
                let actual = if example.input.is_empty() {
                    runner::run_on_spans(&router, language, &example.query).await
                } else {
                    runner::run_on_rows(&example.input, &example.query)
                };
                if !example.matches(&actual) {
                    let names = entry.names.join(" ");
                    let line = example.line;
                    let query = &example.query;
                    failures.push(format!(
                        "{language}.txt:{line}: @ {names}: {query}\n    gave {actual:?}"
                    ));
                }
            }
        }
    }
    assert!(failures.is_empty(), "unexpected results:\n{}", failures.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn examples_hold_in_memory() {
    let store = Arc::new(MemoryStore::new());
    write_example_spans(&*store).await;
    check_all_examples(store).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn examples_hold_in_heads_and_in_blocks() {
    let directory = tempfile::tempdir().expect("a directory");
    let engine = crate::open_engine(directory.path(), &["--retentionPeriod=100y"]);
    write_example_spans(&*engine).await;
    check_all_examples(engine.clone()).await;
    engine.force_flush().await.expect("a flush");
    check_all_examples(engine).await;
}

#[test]
fn the_reference_pages_show_the_examples() {
    for language in LANGUAGES {
        let name = format!("docs/reference/{language}.md");
        let page = page::render(language, &examples::read(language));
        if std::env::var_os("UPDATE_REFERENCE").is_some() {
            std::fs::write(examples::path(&name), &page).expect("the page is written");
        }
        let is_same = examples::read_repo_file(&name) == page;
        assert!(is_same, "{name} is out of date: run this test with UPDATE_REFERENCE=1");
    }
}
