//! What is written of messages that consumers link to: the edge, and the ways to its traces.

use super::*;
use common::span::{Link, Resource, SERVICE_NAME, SpanKind};
use common::value::Attribute;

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

/// It takes the message of trace 1.
fn consumer(trace: u8, millis: u64) -> Span {
    Span {
        links: vec![Link {
            trace_id: TraceId([1; 16]),
            span_id: SpanId([1; 8]),
            ..Link::default()
        }],
        ..span(trace, "mail", SpanKind::CONSUMER, millis)
    }
}

async fn default_writer(directory: &Path, mut spans: Vec<Span>, config: &SelectConfig) -> (Writer, Arc<Queue>) {
    spans.push(span(1, "shop", SpanKind::PRODUCER, 3));
    let (api, queue) = (
        api_of(&spans, config).await,
        Arc::new(Queue::open(directory, 1 << 20).unwrap()),
    );
    let writer = Writer::new(&RemoteWriteConfig::default(), Rules::default(), api, queue.clone());
    (writer.unwrap(), queue)
}

#[tokio::test]
async fn counters_go_on_exactly_where_a_day_has_more_links_than_a_query_follows() {
    // Traces with odd ids are in no sample.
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
    let mut edges = samples(&queue.first().await.unwrap().1);
    edges.retain(|(name, ..)| name.contains("graph_request_total"));
    assert_eq!(edges.iter().map(|(_, total, _)| *total).collect::<Vec<_>>(), [7.0, 8.0]);
}

#[tokio::test]
async fn messages_are_written_with_the_slowest_trace_in_its_bucket() {
    let (directory, consumers) = (tempfile::tempdir().unwrap(), vec![consumer(2, 300), consumer(3, 20)]);
    let (mut writer, queue) = default_writer(directory.path(), consumers, &SelectConfig::default()).await;
    writer.write(START + 60_000).await.unwrap();
    let (_, request) = queue.first().await.unwrap();

    let edge = "__name__=traces_service_graph_request_total client=shop connection_type=messaging_system server=mail";
    let mut edges = samples(&request);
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
    for series in WriteRequest::decode(bytes.as_slice()).unwrap().series {
        let labels = series
            .labels
            .iter()
            .filter(|label| ["le", "service", "server"].contains(&&*label.name));
        let labels: Vec<String> = labels.map(|label| format!("{}={}", label.name, label.value)).collect();
        for exemplar in series.exemplars {
            let (trace, after) = (&exemplar.labels[0], exemplar.timestamp - START);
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

#[test]
fn exemplars_are_of_one_selector() {
    let file = "[[series]]\nname = 'share'\nquery = 'sum(calls_total) / sum(calls)'\nexemplars = true";
    let why = file.parse::<Rules>().unwrap_err();
    assert!(why.starts_with("share: exemplars require"), "{why}");
}
