//! A column is read whole, as a prefix, by page or by row, depending on the selection. All must give the same values.

use super::*;
use crate::rows::LoadedColumns;
use crate::testing::spans::{noon, trace_id};
use common_model::ids::SpanId;
use common_model::span::{Resource, SpanEvent};
use common_model::time::UnixNanos;
use common_plan::query::ColumnAccess;

const ROWS: u32 = 16_500;

struct CachingChunks(Arc<dyn ChunkSource>, PageCache);

impl ChunkSource for CachingChunks {
    fn chunk(&self, day: Date, block: BlockId, chunk: ChunkId, policy: CachePolicy) -> Result<Bytes, StorageError> {
        self.0.chunk(day, block, chunk, policy)
    }

    fn page_cache(&self) -> Option<&PageCache> {
        Some(&self.1)
    }
}

/// Most traces have seven spans, and one fills several pages. The parent of a trace's first span is not in the block.
fn span(number: u64) -> Span {
    let id = |number: u64| SpanId((number + 1).to_be_bytes());
    let event = |index: u64| SpanEvent {
        name: format!("event {index}").into(),
        attributes: vec![Attribute::new("key", format!("{number}/{index}"))],
        ..SpanEvent::default()
    };
    let start = noon().0 + number * 1_000_003;
    Span {
        trace_id: trace_id(number.max(2_500) / 7),
        span_id: id(number + 1),
        parent_span_id: (!number.is_multiple_of(5)).then(|| id(number)),
        name: format!("name {}", number % 11).into(),
        start: UnixNanos(start),
        end: UnixNanos(start + number * number),
        attributes: Vec::from_iter(
            number
                .is_multiple_of(3)
                .then(|| Attribute::new("user", number.to_string())),
        ),
        events: (0..number % 3).map(event).collect(),
        resource: Arc::new(Resource {
            attributes: vec![Attribute::new("service.name", format!("service {}", number % 4))],
            ..Resource::default()
        }),
        ..Span::default()
    }
}

fn values_of(span: &dyn ColumnAccess, column: &Column) -> Vec<String> {
    let mut values = Vec::new();
    span.any_value(column, &mut |value| {
        values.push(value.to_text().to_string());
        false
    });
    values
}

#[test]
fn every_selection_loads_the_values_of_its_spans() {
    use SpanField::{Duration, End, Name, ParentSpanId, Start};
    let sent: Vec<Span> = (0..ROWS.into()).map(span).collect();
    let batch = SpanBatch::decode(TenantId(0), Epoch(0), protobuf(&sent), DecodeLimits { max_columns: 5 }).unwrap();
    let mut block = to_memory_block(encode(&[Arc::new(batch)], &BlockOptions::default()).unwrap().remove(0));
    let spans = read_spans(&block.to_batches().unwrap()[0]);
    block.chunks = Arc::new(CachingChunks(block.chunks, PageCache::new(1 << 30)));

    let mut columns = Vec::from([SpanField::TraceId, ParentSpanId, Name, Start, End, Duration].map(Column::Field));
    columns.extend([Column::service(), Column::span("user"), Column::event("key")]);
    columns.push(Column::Event {
        field: EventField::Name,
        index: Some(1),
    });
    // The order matters: a cached prefix must serve a shorter one, but not a longer one.
    let selections = [
        (0..1_500, 1),
        (5..4_000, 3),
        (7..8, 1),
        (9_000..9_900, 1),
        (15_000..16_000, 100),
        (0..ROWS, 700),
        (0..ROWS, 1),
        (0..3_000, 2),
    ];
    for (rows, step) in selections {
        let mut selection = RowSet::empty(ROWS);
        rows.clone().step_by(step).for_each(|row| selection.insert(row));
        let loaded = LoadedColumns::load(&mut block.rows(CachePolicy::Fill), &columns, &selection).unwrap();
        for row in selection.iter() {
            for column in &columns {
                let expected = values_of(&spans[row as usize], column);
                assert_eq!(
                    values_of(&loaded.row(row), column),
                    expected,
                    "{column:?}, row {row} of {rows:?}"
                );
            }
        }
    }
}
