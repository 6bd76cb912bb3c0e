//! Tests remote write of the service graph: messages whose consumers link to their producers, and huge traces.

use super::*;
use crate::prometheus::testing::api_with_huge_trace;
use common_model::span::{Resource, SERVICE_NAME, SpanKind, SpanLink};
use common_model::value::Attribute;

fn span(trace: u8, service: &str, kind: SpanKind, millis: u64) -> Span {
    let start = START.cast_unsigned() + u64::from(trace);
    Span {
        trace_id: TraceId([trace; 16]),
        span_id: SpanId([trace; 8]),
        kind,
        start: UnixNanos::from_millis(start),
        end: UnixNanos::from_millis(start + millis),
        resource: Arc::new(Resource {
            attributes: vec![Attribute::new(SERVICE_NAME, service)],
            ..Resource::default()
        }),
        ..Span::default()
    }
}

/// A consumer span that links to the message sent in trace 1.
fn consumer(trace: u8, millis: u64) -> Span {
    Span {
        links: vec![SpanLink {
            trace_id: TraceId([1; 16]),
            span_id: SpanId([1; 8]),
            ..SpanLink::default()
        }],
        ..span(trace, "mail", SpanKind::CONSUMER, millis)
    }
}

async fn default_writer(
    directory: &Path,
    mut spans: Vec<Span>,
    config: &SelectConfig,
) -> (RemoteWriteProducer, Arc<RemoteWriteQueue>) {
    spans.push(span(1, "shop", SpanKind::PRODUCER, 3));
    let api = api_with_spans(&spans, config).await;
    let queue = Arc::new(RemoteWriteQueue::open(directory, 1 << 20).unwrap());
    let writer = RemoteWriteProducer::new(
        &RemoteWriteConfig::default(),
        RemoteWriteRules::default(),
        api,
        queue.clone(),
        CheckpointStore::in_directory(directory),
    );
    (writer.unwrap(), queue)
}

#[tokio::test]
async fn counters_stay_exact_when_a_day_exceeds_the_link_limit() {
    // Traces with odd ids are never in the sample.
    let in_minute = |minute: u8| Span {
        start: UnixNanos::from_millis(START.cast_unsigned() + u64::from(minute) * 60_000 + 5),
        ..consumer(2 * minute + 3, 1)
    };
    let config = SelectConfig {
        search_max_links: 2,
        ..SelectConfig::default()
    };
    let directory = tempfile::tempdir().unwrap();
    let (mut writer, queue) = default_writer(directory.path(), (0..8).map(in_minute).collect(), &config).await;
    writer.write(START + 8 * 60_000).await.unwrap();
    let mut edges = decode_samples(&queue.peek_oldest().await.unwrap().1);
    edges.retain(|(name, ..)| name.contains("graph_request_total"));
    assert_eq!(edges.iter().map(|(_, total, _)| *total).collect::<Vec<_>>(), [7.0, 8.0]);
}

#[tokio::test]
async fn message_exemplar_is_the_slowest_trace_in_its_bucket() {
    let directory = tempfile::tempdir().unwrap();
    let consumers = vec![consumer(2, 300), consumer(3, 20)];
    let (mut writer, queue) = default_writer(directory.path(), consumers, &SelectConfig::default()).await;
    writer.write(START + 60_000).await.unwrap();
    let (_, request) = queue.peek_oldest().await.unwrap();

    let edge = "__name__=traces_service_graph_request_total client=shop connection_type=messaging_system server=mail";
    let mut edges = decode_samples(&request);
    edges.retain(|(name, ..)| name.contains("graph_request_total"));
    assert_eq!(
        edges,
        [
            (edge.to_owned(), 0.0, START + 1),
            (edge.to_owned(), 2.0, START + 60_000)
        ]
    );

    let bytes = snap::raw::Decoder::new().decompress_vec(&request).unwrap();
    let mut found = Vec::new();
    for series in PromWriteRequest::decode(bytes.as_slice()).unwrap().series {
        let labels = series
            .labels
            .iter()
            .filter(|label| ["le", "service", "server"].contains(&&*label.name));
        let labels: Vec<String> = labels.map(|label| format!("{}={}", label.name, label.value)).collect();
        for exemplar in series.exemplars {
            let trace = &exemplar.labels[0];
            let after = exemplar.timestamp - START;
            found.push(format!(
                "{} {}={} {} {after}",
                labels.join(" "),
                trace.name,
                &trace.value[..2],
                exemplar.value
            ));
        }
    }
    let expected = [
        "le=0.004 service=shop traceID=01 0.003 1",
        "le=0.4 server=mail traceID=02 0.3 2",
        "le=0.512 service=mail traceID=02 0.3 2",
    ];
    found.sort();
    assert_eq!(found, expected);
}

#[tokio::test]
async fn calls_of_other_traces_are_written_beside_a_huge_trace() {
    let directory = tempfile::tempdir().unwrap();
    let store = store_with_spans(&[span(1, "shop", SpanKind::PRODUCER, 3), consumer(2, 20)]).await;
    let api = api_with_huge_trace(store);
    let queue = Arc::new(RemoteWriteQueue::open(directory.path(), 1 << 20).unwrap());
    let config = RemoteWriteConfig::default();
    let rules = RemoteWriteRules::default();
    let checkpoints = CheckpointStore::in_directory(directory.path());
    let mut writer = RemoteWriteProducer::new(&config, rules, api, queue.clone(), checkpoints).unwrap();
    writer.write(START + 60_000).await.unwrap();
    let mut edges = decode_samples(&queue.peek_oldest().await.unwrap().1);
    edges.retain(|(name, ..)| name.contains("graph_request_total"));
    assert_eq!(edges.iter().map(|(_, total, _)| *total).collect::<Vec<_>>(), [0.0, 1.0]);
}

#[test]
fn exemplars_require_exactly_one_selector() {
    let file = "[[series]]\nname = 'share'\nquery = 'sum(calls_total) / sum(calls)'\nexemplars = true";
    let error = file.parse::<RemoteWriteRules>().unwrap_err().to_string();
    assert!(error.starts_with("share: exemplars require"), "{error}");
}
