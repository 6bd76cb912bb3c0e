//! Concatenates small batches, so that a query processes only a few batches regardless of the request size.

use super::{ArenaSlice, BatchCell, CellColumn, CellTable, CellValue, EncodedOrigin, SpanBatch};
use hashbrown::HashMap;
use std::sync::Arc;

/// Maximum number of columns per table in a concatenated batch. It is below the range of a cell's column index.
const MAX_COLUMNS: usize = 8_192;

impl SpanBatch {
    /// Concatenates batches of the same tenant and epoch, preserving row order. Returns `None` if they have too many
    /// columns or too much string data for one batch.
    pub fn concat(batches: &[Arc<Self>]) -> Option<Self> {
        let first = batches.first()?;
        let mut merged = Self {
            tenant: first.tenant,
            epoch: first.epoch,
            ..Self::default()
        };
        merged
            .rows
            .reserve_exact(batches.iter().map(|batch| batch.rows.len()).sum());
        u32::try_from(batches.iter().map(|batch| batch.arena.len()).sum::<usize>()).ok()?;
        let mut origins = [MergedOrigins::default(), MergedOrigins::default()];
        let mut columns = [
            MergedColumns::default(),
            MergedColumns::default(),
            MergedColumns::default(),
        ];
        for batch in batches {
            merged.append(batch, &mut origins, &mut columns)?;
        }
        let [resources, scopes] = origins;
        (merged.resources, merged.scopes) = (resources.distinct, scopes.distinct);
        let [spans, events, links] = columns;
        (merged.spans.columns, merged.event_cells.columns) = (spans.columns, events.columns);
        merged.link_cells.columns = links.columns;
        merged.arena.shrink_to_fit();
        Some(merged)
    }

    fn append<'a>(
        &mut self,
        batch: &'a Self,
        [resources, scopes]: &mut [MergedOrigins; 2],
        [spans, events, links]: &mut [MergedColumns<'a>; 3],
    ) -> Option<()> {
        let span_cells = self.spans.cells.len();
        let event_rows = self.events.len();
        let link_rows = self.links.len();
        let event_cells = self.event_cells.cells.len();
        let link_cells = self.link_cells.cells.len();
        let arena_offset = self.arena.len();
        self.arena.extend_from_slice(&batch.arena);
        append_cells(&mut self.spans.cells, batch, &batch.spans, spans, arena_offset)?;
        append_cells(
            &mut self.event_cells.cells,
            batch,
            &batch.event_cells,
            events,
            arena_offset,
        )?;
        append_cells(
            &mut self.link_cells.cells,
            batch,
            &batch.link_cells,
            links,
            arena_offset,
        )?;
        let resources = resources.map_origins(&batch.resources);
        let scopes = scopes.map_origins(&batch.scopes);
        for row in &batch.rows {
            let mut row = *row;
            row.name = relocate(row.name, arena_offset);
            row.resource = resources.get(row.resource as usize).copied()?;
            row.scope = scopes.get(row.scope as usize).copied()?;
            row.cells_end += span_cells as u32;
            row.events_end += event_rows as u32;
            row.links_end += link_rows as u32;
            self.rows.push(row);
        }
        self.events.extend(batch.events.iter().map(|event| {
            let mut event = *event;
            event.name = relocate(event.name, arena_offset);
            event.cells_end += event_cells as u32;
            event
        }));
        self.links.extend(batch.links.iter().map(|link| {
            let mut link = *link;
            link.cells_end += link_cells as u32;
            link
        }));
        Some(())
    }
}

/// Returns the location of a slice after its arena is appended at `arena_offset`. The caller has checked that the total
/// size fits in 32 bits.
fn relocate(slice: ArenaSlice, arena_offset: usize) -> ArenaSlice {
    ArenaSlice {
        offset: slice.offset + arena_offset as u32,
        len: slice.len,
    }
}

fn append_cells<'a>(
    cells: &mut Vec<BatchCell>,
    batch: &'a SpanBatch,
    table: &CellTable,
    columns: &mut MergedColumns<'a>,
    arena_offset: usize,
) -> Option<()> {
    let column_map = columns.map_columns(batch, table, arena_offset)?;
    cells.reserve(table.cells.len());
    for cell in &table.cells {
        let value = match cell.value() {
            CellValue::ByteString(kind, text) => CellValue::ByteString(kind, relocate(text, arena_offset)),
            number => number,
        };
        cells.push(BatchCell::new(
            column_map.get(usize::from(cell.column)).copied()?,
            value,
        ));
    }
    Some(())
}

/// The columns of one table (spans, events or links) of the concatenated batch.
#[derive(Default)]
struct MergedColumns<'a> {
    columns: Vec<CellColumn>,
    attributes: HashMap<&'a [u8], u16>,
}

impl<'a> MergedColumns<'a> {
    /// Maps each column of a batch to its index in the concatenated batch.
    fn map_columns(&mut self, batch: &'a SpanBatch, table: &CellTable, arena_offset: usize) -> Option<Vec<u16>> {
        table
            .columns
            .iter()
            .map(|column| self.map_column(batch, *column, arena_offset))
            .collect()
    }

    fn map_column(&mut self, batch: &'a SpanBatch, column: CellColumn, arena_offset: usize) -> Option<u16> {
        let next = u16::try_from(self.columns.len())
            .ok()
            .filter(|next| usize::from(*next) < MAX_COLUMNS)?;
        let (number, column) = match column {
            CellColumn::Attr(key) => {
                let number = *self.attributes.entry(batch.bytes(key)).or_insert(next);
                (number, CellColumn::Attr(relocate(key, arena_offset)))
            }
            field => {
                let existing = self.columns.iter().position(|existing| *existing == field);
                (
                    existing
                        .and_then(|existing| u16::try_from(existing).ok())
                        .unwrap_or(next),
                    field,
                )
            }
        };
        if number == next {
            self.columns.push(column);
        }
        Some(number)
    }
}

/// The distinct resources or scopes of the concatenated batch.
#[derive(Default)]
struct MergedOrigins {
    distinct: Vec<EncodedOrigin>,
    by_bytes: HashMap<EncodedOrigin, u32>,
}

impl MergedOrigins {
    /// Maps each origin of a batch to its index in the concatenated batch.
    fn map_origins(&mut self, origins: &[EncodedOrigin]) -> Vec<u32> {
        let intern = |origin: &EncodedOrigin| {
            *self.by_bytes.entry(origin.clone()).or_insert_with(|| {
                self.distinct.push(origin.clone());
                self.distinct.len() as u32 - 1
            })
        };
        origins.iter().map(intern).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{DecodeLimits, SpanReader};
    use common_model::ids::{Epoch, TenantId};
    use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
    use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue, any_value::Value};
    use opentelemetry_proto::tonic::resource::v1::Resource;
    use opentelemetry_proto::tonic::trace::v1::span::{Event, Link};
    use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, Status};
    use proptest::prelude::*;
    use prost::Message;

    fn attributes() -> impl Strategy<Value = Vec<KeyValue>> {
        let value = prop_oneof![
            "[a-c]{0,3}".prop_map(Value::StringValue),
            any::<i64>().prop_map(Value::IntValue),
            any::<bool>().prop_map(Value::BoolValue),
        ];
        let attribute = ("[a-f]", value).prop_map(|(key, value)| KeyValue {
            key,
            value: Some(AnyValue { value: Some(value) }),
            ..KeyValue::default()
        });
        prop::collection::vec(attribute, 0..5)
    }

    fn span() -> impl Strategy<Value = Span> {
        let parts = (
            any::<[u8; 16]>(),
            any::<[u8; 8]>(),
            "[a-z]{0,4}",
            "[a-z]?",
            any::<u32>(),
        );
        let lists = (attributes(), attributes(), attributes(), 0..3usize);
        (parts, lists).prop_map(
            |((trace, id, name, message, number), (span_attributes, event_attributes, link_attributes, count))| Span {
                trace_id: trace.to_vec(),
                span_id: id.to_vec(),
                trace_state: message.clone(),
                name: name.clone(),
                flags: number % 3,
                attributes: span_attributes,
                events: vec![
                    Event {
                        name,
                        attributes: event_attributes,
                        ..Event::default()
                    };
                    count
                ],
                links: vec![
                    Link {
                        trace_id: trace.to_vec(),
                        attributes: link_attributes,
                        ..Link::default()
                    };
                    count
                ],
                status: Some(Status {
                    message,
                    ..Status::default()
                }),
                ..Span::default()
            },
        )
    }

    fn batch() -> impl Strategy<Value = Arc<SpanBatch>> {
        let parts = (attributes(), "[a-b]", prop::collection::vec(span(), 0..4), 2..6usize);
        parts.prop_map(|(attributes, name, spans, max_columns)| {
            let scope = Some(InstrumentationScope {
                name,
                ..InstrumentationScope::default()
            });
            let resource = Some(Resource {
                attributes,
                ..Resource::default()
            });
            let scope_spans = vec![ScopeSpans {
                scope,
                spans,
                ..ScopeSpans::default()
            }];
            let resource_spans = vec![ResourceSpans {
                resource,
                scope_spans,
                ..ResourceSpans::default()
            }];
            let otlp = ExportTraceServiceRequest { resource_spans }.encode_to_vec();
            let decoded = SpanBatch::decode(TenantId(3), Epoch(1), otlp, DecodeLimits { max_columns });
            Arc::new(decoded.unwrap())
        })
    }

    proptest! {
        #[test]
        fn concat_preserves_all_spans(batches in prop::collection::vec(batch(), 1..6)) {
            let merged = SpanBatch::concat(&batches).unwrap();
            prop_assert_eq!((merged.tenant, merged.epoch), (TenantId(3), Epoch(1)));
            let spans = |batch: &SpanBatch| {
                let mut reader = SpanReader::new(batch);
                (0..batch.rows.len()).map(|row| reader.span(row).unwrap()).collect::<Vec<_>>()
            };
            let parts = batches.iter().flat_map(|batch| spans(batch)).collect::<Vec<_>>();
            prop_assert_eq!(spans(&merged), parts);
            let keys = merged.spans.columns.iter().collect::<std::collections::HashSet<_>>();
            prop_assert_eq!(keys.len(), merged.spans.columns.len());
        }
    }

    #[test]
    fn concat_of_no_batches_is_none() {
        assert!(SpanBatch::concat(&[]).is_none());
    }
}
