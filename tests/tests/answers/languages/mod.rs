//! What LogsQL, TraceQL and PromQL mean: the examples in `tests/languages` hold, none is missing, and the reference pages show them.

mod asking;
mod examples;
mod page;
mod spans;
mod vocabulary;

use common::contract::{BatchWrite, SpanSink, SpanSource};
use common::ids::{RequestId, TenantId};
use common::memory::MemoryStore;
use common::otlp::encode::{by_origin, protobuf};
use common::schedule::WorkPool;
use std::sync::Arc;
use vtselect::SelectConfig;

const LANGUAGES: [&str; 3] = ["logsql", "traceql", "promql"];

async fn fill(store: &impl SpanSink) {
    let batch = BatchWrite {
        tenant: TenantId::default(),
        request_id: RequestId(1),
        otlp: protobuf(by_origin(&spans::spans())).into(),
    };
    store.write(batch).await.expect("the store takes the spans");
}

async fn all_examples_hold(store: Arc<dyn SpanSource>) {
    let pool = Arc::new(WorkPool::new("test", 2).expect("threads"));
    let router = vtselect::http_router(&SelectConfig::default(), store, pool, None);
    let mut faults = Vec::new();
    for language in LANGUAGES {
        for entry in examples::entries(&examples::read(language)) {
            for example in &entry.examples {
                let came = match example.input.is_empty() {
                    true => asking::over_spans(&router, language, &example.query).await,
                    false => asking::over_rows(&example.input, &example.query),
                };
                if !example.is_met_by(&came) {
                    let (names, line, query) = (entry.names.join(" "), example.line, &example.query);
                    faults.push(format!("{language}.txt:{line}: @ {names}: {query}\n    gave {came:?}"));
                }
            }
        }
    }
    assert!(faults.is_empty(), "other answers than these:\n{}", faults.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn examples_hold_in_memory() {
    let store = Arc::new(MemoryStore::new());
    fill(&*store).await;
    all_examples_hold(store).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn examples_hold_in_heads_and_in_blocks() {
    let directory = tempfile::tempdir().expect("a directory");
    let engine = crate::engine(directory.path(), &["--retentionPeriod=100y"]);
    fill(&*engine).await;
    all_examples_hold(engine.clone()).await;
    engine.force_flush().await.expect("a flush");
    all_examples_hold(engine).await;
}

#[test]
fn the_reference_pages_show_the_examples() {
    for language in LANGUAGES {
        let name = format!("docs/reference/{language}.md");
        let page = page::written(language, &examples::read(language));
        if std::env::var_os("UPDATE_REFERENCE").is_some() {
            std::fs::write(examples::path(&name), &page).expect("the page is written");
        }
        let is_same = examples::text_of(&name) == page;
        assert!(is_same, "{name} is out of date: run this test with UPDATE_REFERENCE=1");
    }
}
