//! Tests that compare blocks with the batches they were built from.

mod fuzz_corpus;
mod selections;

use super::read::values;
use super::*;
use crate::batch::{DecodeLimits, SpanReader};
use crate::rows::{RowSet, RowSource};
use crate::testing::spans::{parts_and_whole, sorted_spans};
use crate::testing::{fixed_request, request, to_memory_block};
use common_model::ids::TraceId;
use common_model::otlp::encode::protobuf;
use common_model::span::Span;
use common_model::span::dedup::deduplicate;
use common_model::value::{AttrValue, Attribute};
use common_plan::query::{Column, EventField, LinkField, SpanField};
use common_testing::golden;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use proptest::prelude::*;
use prost::Message as _;
use std::collections::BTreeMap;

fn batches(requests: &[ExportTraceServiceRequest], limits: DecodeLimits) -> Vec<Arc<SpanBatch>> {
    let decode = |(i, request): (usize, &ExportTraceServiceRequest)| {
        let tenant = TenantId(i as u64 % 2);
        Arc::new(SpanBatch::decode(tenant, Epoch(0), request.encode_to_vec(), limits).unwrap())
    };
    requests.iter().enumerate().map(decode).collect()
}

fn read_spans(batch: &SpanBatch) -> Vec<Span> {
    let mut reader = SpanReader::new(batch);
    (0..batch.rows.len()).map(|row| reader.span(row).unwrap()).collect()
}

/// Returns the spans that the client sent, using the reference decoder, which is independent of the engine.
fn expected(requests: &[ExportTraceServiceRequest]) -> Vec<(TenantId, Span)> {
    let decode = |(i, request): (usize, &ExportTraceServiceRequest)| {
        let spans = common_model::otlp::decode::spans(&request.encode_to_vec()).unwrap();
        spans.into_iter().map(move |span| (TenantId(i as u64 % 2), span))
    };
    requests.iter().enumerate().flat_map(decode).collect()
}

/// Formats a span for comparison, so that attribute order does not matter and NaNs compare equal.
fn comparable(mut span: Span) -> String {
    fn sort(attributes: &mut [Attribute]) {
        attributes.sort_by_key(|a| a.key.clone());
    }
    sort(&mut span.attributes);
    span.events.iter_mut().for_each(|e| sort(&mut e.attributes));
    span.links.iter_mut().for_each(|l| sort(&mut l.attributes));
    format!("{span:?}")
}

/// Groups records by span identity.
fn by_identity(spans: impl IntoIterator<Item = (TenantId, Span)>) -> BTreeMap<String, Vec<Span>> {
    let mut out: BTreeMap<String, Vec<Span>> = BTreeMap::new();
    for (tenant, span) in spans {
        let identity = format!("{tenant} {:?}", span.identity());
        out.entry(identity).or_default().push(span);
    }
    out
}

fn encode_requests(requests: &[ExportTraceServiceRequest], options: BlockOptions) -> Vec<Block> {
    let limits = DecodeLimits { max_columns: 5 };
    encode(&batches(requests, limits), &options)
        .unwrap()
        .into_iter()
        .map(to_memory_block)
        .collect()
}

#[test]
fn partial_spans_in_one_block_are_merged() {
    let [first, second, whole] = parts_and_whole(1);
    let others = [0, 2].map(|number| parts_and_whole(number)[2].clone());
    let batch = |spans: &[Span]| {
        let limits = DecodeLimits { max_columns: 5 };
        Arc::new(SpanBatch::decode(TenantId(3), Epoch(0), protobuf(spans), limits).unwrap())
    };
    let batches = [batch(&[first]), batch(&others), batch(&[second])];
    let block = encode(&batches, &BlockOptions::default()).unwrap().remove(0);
    let mut sources: Vec<_> = block
        .sources
        .iter()
        .map(|source| (source.block_row, source.batch, source.row))
        .collect();
    sources.sort_unstable();
    assert_eq!(sources, [(0, 1, 0), (1, 0, 0), (1, 2, 0), (2, 1, 1)]);
    let read = to_memory_block(block).to_batches().unwrap().remove(0);
    assert_eq!(read.tenant, TenantId(3));
    let [before, after] = others;
    assert_eq!(sorted_spans(read_spans(&read)), [before, whole, after]);
}

#[test]
fn large_header_round_trips() {
    let blocks = encode_requests(&[fixed_request(1)], BlockOptions::default());
    let mut header = BlockHeader::clone(&blocks[0].header);
    header.services.push("long".repeat(5 << 20));
    assert!(BlockHeader::from_bytes(&header.to_bytes().unwrap()).unwrap() == header);
}

#[test]
fn header_with_contradictory_counts_is_rejected() {
    let blocks = encode_requests(&[fixed_request(3)], BlockOptions::default());
    let edits: [fn(&mut BlockHeader); 7] = [
        |header| header.rows += 1,
        |header| header.traces += 1,
        |header| header.tenants[0].first_row = u32::MAX,
        |header| header.tenants[0].hash_parts[1].1 = u32::MAX,
        |header| header.columns.resources.count = u32::MAX,
        |header| header.columns.events.rows = u32::MAX,
        |header| header.columns.spans.columns[0].count = u32::MAX,
    ];
    for (number, edit) in edits.into_iter().enumerate() {
        let mut header = BlockHeader::clone(&blocks[0].header);
        edit(&mut header);
        let bytes = header.to_bytes().unwrap();
        assert!(BlockHeader::from_bytes(&bytes).is_err(), "edit {number}");
    }
}

#[test]
fn span_with_more_attributes_than_streams_round_trips() {
    let mut request = fixed_request(0);
    let attributes = &mut request.resource_spans[0].scope_spans[0].spans[0].attributes;
    let first = attributes[0].clone();
    attributes.extend((0..33_000).map(|number| {
        let mut attribute = first.clone();
        attribute.key = format!("key {number}");
        attribute
    }));
    let requests = [request];
    let options = BlockOptions {
        max_columns: 60_000,
        ..BlockOptions::default()
    };
    let blocks = encode(&batches(&requests, DecodeLimits { max_columns: 60_000 }), &options).unwrap();
    let read = blocks
        .into_iter()
        .flat_map(|block| to_memory_block(block).to_batches().unwrap());
    let found: Vec<String> = read.flat_map(|batch| read_spans(&batch)).map(comparable).collect();
    let sent: Vec<String> = expected(&requests)
        .into_iter()
        .map(|(_, span)| comparable(span))
        .collect();
    assert!(found == sent);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn batch_preserves_spans(request in request()) {
        let batch = batches(std::slice::from_ref(&request), DecodeLimits { max_columns: 5 });
        let spans: Vec<String> = read_spans(&batch[0]).into_iter().map(comparable).collect();
        let expected: Vec<String> = expected(&[request]).into_iter().map(|(_, span)| comparable(span)).collect();
        prop_assert_eq!(spans, expected);
    }

    #[test]
    fn blocks_preserve_spans(
        requests in prop::collection::vec(request(), 0..4), max_rows in 1u32..20, max_columns in 1usize..8,
    ) {
        let sent = by_identity(expected(&requests));
        let mut seen = 0;
        for block in encode_requests(&requests, BlockOptions { max_rows, max_columns }) {
            for batch in block.to_batches().unwrap() {
                for span in read_spans(&batch) {
                    prop_assert_eq!(span.start.day(), block.day);
                    let identity = format!("{} {:?}", batch.tenant, span.identity());
                    let records = sent.get(&identity).expect("the span should be one of those sent");
                    let joined: Vec<_> = deduplicate(records.clone()).into_iter().map(comparable).collect();
                    prop_assert!(joined.contains(&comparable(span)), "{joined:?}");
                    seen += 1;
                }
            }
        }
        prop_assert_eq!(seen, sent.into_values().flat_map(deduplicate).count());
    }

    #[test]
    fn reencoding_a_block_preserves_spans(requests in prop::collection::vec(request(), 1..4)) {
        let options = BlockOptions { max_rows: 1_000, max_columns: 6 };
        for block in encode_requests(&requests, options) {
            let read: Vec<Arc<SpanBatch>> = block.to_batches().unwrap().into_iter().map(Arc::new).collect();
            let again: Vec<Block> = encode(&read, &options).unwrap().into_iter().map(to_memory_block).collect();
            prop_assert_eq!(again.len(), 1);
            let spans = |block: &Block| {
                block.to_batches().unwrap().iter().flat_map(|b| read_spans(b).into_iter().map(comparable)).collect::<Vec<_>>()
            };
            prop_assert_eq!(spans(&again[0]), spans(&block));
        }
    }

    #[test]
    fn loaded_columns_match_spans(requests in prop::collection::vec(request(), 1..4), pick in any::<u64>()) {
        for block in encode_requests(&requests, BlockOptions { max_rows: 1_000, max_columns: 4 }) {
            let spans: Vec<Span> = block.to_batches().unwrap().iter().flat_map(read_spans).collect();
            let mut rows = block.rows(CachePolicy::Fill);
            let mut selection = RowSet::empty(rows.row_count());
            (0..rows.row_count()).filter(|row| pick >> (row % 64) & 1 == 1).for_each(|row| selection.insert(row));
            for column in columns() {
                let loaded = rows.load(&column, &selection).unwrap();
                let mut got: BTreeMap<u32, Vec<String>> = BTreeMap::new();
                if let Some(loaded) = loaded {
                    for (i, value) in values::into_attr_values(loaded.values).into_iter().enumerate() {
                        got.entry(loaded.rows.row(i)).or_default().push(value.to_text());
                    }
                }
                for row in selection.iter() {
                    let texts: Vec<String> = expected_strings(&column, &spans[row as usize]);
                    prop_assert_eq!(got.get(&row).cloned().unwrap_or_default(), texts.clone(), "{:?} of row {}", column, row);
                    for text in texts {
                        prop_assert!(rows.may_contain(&column, &text).unwrap(), "{:?} may contain {}", column, text);
                    }
                }
            }
            for (row, span) in spans.iter().enumerate() {
                let tenant = block.header.tenants.iter().rfind(|t| t.first_row <= row as u32).map(|t| TenantId(t.tenant));
                prop_assert!(rows.trace_rows(tenant.unwrap(), span.trace_id).unwrap().contains(&(row as u32)));
            }
            prop_assert!(rows.trace_rows(TenantId(0), TraceId([77; 16])).unwrap().is_empty());
        }
    }
}

/// Uses more than one page of rows, so that every stream encoding occurs.
#[test]
fn block_format_matches_golden_files() {
    let request = fixed_request(1_100);
    let mut blocks = encode(
        &batches(std::slice::from_ref(&request), DecodeLimits { max_columns: 6 }),
        &BlockOptions {
            max_rows: 10_000,
            max_columns: 6,
        },
    )
    .unwrap();
    let block = blocks.remove(0);
    assert!(blocks.is_empty());
    for (id, bytes) in &block.chunks {
        golden::assert_bytes_match("block.txt", &format!("chunk {id}"), bytes);
    }
    golden::assert_bytes_match("block.txt", "header", &postcard::to_stdvec(&block.header).unwrap());
    let stored = to_memory_block(block);
    let spans: Vec<Span> = stored.to_batches().unwrap().iter().flat_map(read_spans).collect();
    let found = by_identity(spans.into_iter().map(|span| (TenantId(0), span)));
    assert_eq!(found, by_identity(expected(&[request])));
}

/// Nodes of different releases exchange packed blocks in transfers.
#[test]
fn packed_block_matches_golden_file() {
    let request = fixed_request(3);
    let options = BlockOptions {
        max_rows: 10_000,
        max_columns: 6,
    };
    let input = batches(std::slice::from_ref(&request), DecodeLimits { max_columns: 6 });
    let block = encode(&input, &options).unwrap().remove(0);
    let packed = block.pack().unwrap();
    golden::assert_bytes_match("block.txt", "packed block", &packed);
    let received = super::ReceivedBlock::unpack(&packed).unwrap();
    assert_eq!(received.encoded.catalog, block.catalog);
    assert_eq!(received.encoded.traces, block.traces);
    let rows = received.to_batches().unwrap();
    let keys = received.keys[0]
        .1
        .iter()
        .map(|key| (key.trace_hash, key.span_id, key.start));
    assert!(keys.eq(rows[0].rows.iter().map(|row| (row.hash, row.span_id, row.start))));
    let spans: Vec<Span> = rows.iter().flat_map(read_spans).collect();
    let found = by_identity(spans.into_iter().map(|span| (TenantId(0), span)));
    assert_eq!(found, by_identity(expected(&[request])));
}

fn columns() -> Vec<Column> {
    use SpanField::{
        Duration, End, Kind, Name, ParentSpanId, ScopeName, SpanId, Start, StatusCode, StatusMessage, TraceId,
        TraceState,
    };
    let fields = [
        TraceId,
        SpanId,
        ParentSpanId,
        TraceState,
        SpanField::Flags,
        Name,
        Kind,
        Start,
        End,
        Duration,
        StatusCode,
        StatusMessage,
        ScopeName,
        SpanField::DroppedLinksCount,
    ];
    let mut columns: Vec<Column> = fields.into_iter().map(Column::Field).collect();
    for key in ["http.route", "a", "", "größe", "service.name"] {
        columns.extend([
            Column::span(key),
            Column::resource(key),
            Column::scope(key),
            Column::event(key),
            Column::link(key),
        ]);
        columns.push(Column::Event {
            field: EventField::Attr(key.into()),
            index: Some(1),
        });
    }
    columns.push(Column::Event {
        field: EventField::Name,
        index: None,
    });
    columns.push(Column::Event {
        field: EventField::Time,
        index: Some(0),
    });
    columns.push(Column::Link {
        field: LinkField::TraceId,
        index: None,
    });
    columns.push(Column::Link {
        field: LinkField::SpanId,
        index: None,
    });
    columns
}

/// Returns the string form of each value that a span has in `column`, according to the `RowSource` contract.
fn expected_strings(column: &Column, span: &Span) -> Vec<String> {
    let attr = |attributes: &[Attribute], key: &str| {
        common_model::value::find(attributes, key)
            .map(AttrValue::to_text)
            .into_iter()
            .collect::<Vec<_>>()
    };
    let non_empty = |text: &str| if text.is_empty() { vec![] } else { vec![text.to_owned()] };
    let signed = |value: u64| value.cast_signed().to_string();
    match column {
        Column::Computed(_) => unreachable!("not among the tested columns"),
        Column::Field(field) => match field {
            SpanField::TraceId => vec![span.trace_id.to_string()],
            SpanField::SpanId => vec![span.span_id.to_string()],
            SpanField::ParentSpanId => span.parent_span_id.iter().map(ToString::to_string).collect(),
            SpanField::TraceState => non_empty(&span.trace_state),
            SpanField::Flags => vec![span.flags.to_string()],
            SpanField::Name => vec![span.name.to_string()],
            SpanField::Kind => vec![span.kind.0.to_string()],
            SpanField::Start => vec![signed(span.start.0)],
            SpanField::End => vec![signed(span.end.0)],
            SpanField::Duration => {
                vec![
                    signed(span.end.0.wrapping_sub(span.start.0))
                        .parse::<i64>()
                        .unwrap()
                        .max(0)
                        .to_string(),
                ]
            }
            SpanField::StatusCode => vec![span.status_code.0.to_string()],
            SpanField::StatusMessage => non_empty(&span.status_message),
            SpanField::ScopeName => non_empty(&span.scope.name),
            SpanField::DroppedLinksCount => vec![span.dropped_links_count.to_string()],
            _ => unreachable!("not among the tested columns"),
        },
        Column::Attr {
            level: common_plan::query::AttrLevel::Resource,
            key,
        } => attr(&span.resource.attributes, key),
        Column::Attr {
            level: common_plan::query::AttrLevel::Scope,
            key,
        } => attr(&span.scope.attributes, key),
        Column::Attr {
            level: common_plan::query::AttrLevel::Span,
            key,
        } => attr(&span.attributes, key),
        Column::Event { field, index } => {
            let events = span
                .events
                .iter()
                .enumerate()
                .filter(|(i, _)| index.is_none_or(|index| index as usize == *i));
            let event_strings = |(_, e): (usize, &common_model::span::SpanEvent)| match field {
                EventField::Name => vec![e.name.to_string()],
                EventField::Time => vec![signed(e.time.0)],
                EventField::Attr(key) => attr(&e.attributes, key),
                EventField::DroppedAttributesCount => unreachable!("not among the tested columns"),
            };
            events.flat_map(event_strings).collect()
        }
        Column::Link { field, .. } => {
            let link_strings = |l: &common_model::span::SpanLink| match field {
                LinkField::TraceId => Some(l.trace_id)
                    .filter(|id| !id.is_zero())
                    .iter()
                    .map(ToString::to_string)
                    .collect(),
                LinkField::SpanId => Some(l.span_id)
                    .filter(|id| !id.is_zero())
                    .iter()
                    .map(ToString::to_string)
                    .collect(),
                LinkField::Attr(key) => attr(&l.attributes, key),
                _ => unreachable!("not among the tested columns"),
            };
            span.links.iter().flat_map(link_strings).collect()
        }
    }
}
