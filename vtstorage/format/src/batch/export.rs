//! Encodes rows of a batch as OTLP protobuf, preserving every decoded field. The output is sent to another node, which
//! appends it to its WAL.
//!
//! [`common_model::otlp::encode`] encodes owned spans. A transfer has millions of rows, so this module copies values
//! directly from the batch without building spans.

use super::{BatchCell, CellColumn, CellTable, SpanBatch, SpanRow};
use common_model::otlp::wire::ProtobufReader;
use common_model::otlp::write::MessageWriter;
use vtstorage_disk::error::StorageError;

/// Protobuf field numbers of the attributes, dropped attribute count, trace state and flags in one message type. 0 if
/// the message has no such field.
struct ProtoFieldNumbers {
    attributes: u32,
    dropped_attributes: u32,
    trace_state: u32,
    flags: u32,
}

const SPAN_FIELD_NUMBERS: ProtoFieldNumbers = ProtoFieldNumbers {
    attributes: 9,
    dropped_attributes: 10,
    trace_state: 3,
    flags: 16,
};
const EVENT_FIELD_NUMBERS: ProtoFieldNumbers = ProtoFieldNumbers {
    attributes: 3,
    dropped_attributes: 4,
    trace_state: 0,
    flags: 0,
};
const LINK_FIELD_NUMBERS: ProtoFieldNumbers = ProtoFieldNumbers {
    attributes: 4,
    dropped_attributes: 5,
    trace_state: 3,
    flags: 6,
};

impl SpanBatch {
    /// Writes rows as a `TracesData` message. The rows are reordered to group them by resource and scope.
    ///
    /// # Errors
    /// Fails if a row refers to data that the batch does not contain.
    pub fn write_otlp(&self, mut rows: Vec<usize>, out: &mut MessageWriter) -> Result<(), StorageError> {
        let origin = |row: &usize| self.rows.get(*row).map(|row| (row.resource, row.scope));
        rows.sort_by_key(origin);
        for resource_rows in rows.chunk_by(|a, b| origin(a).map(|o| o.0) == origin(b).map(|o| o.0)) {
            let resource = resource_rows.first().and_then(origin).map(|origin| origin.0);
            let resource = resource.and_then(|number| self.resources.get(number as usize));
            let open = out.open(1);
            out.raw(resource.ok_or_else(|| missing_error("resource"))?);
            for scope_rows in resource_rows.chunk_by(|a, b| origin(a) == origin(b)) {
                let scope = scope_rows.first().and_then(origin).map(|origin| origin.1);
                let scope = scope.and_then(|number| self.scopes.get(number as usize));
                let open = out.open(2);
                out.raw(scope.ok_or_else(|| missing_error("scope"))?);
                for row in scope_rows {
                    self.write_span(*row, out)?;
                }
                out.close(open);
            }
            out.close(open);
        }
        Ok(())
    }

    fn write_span(&self, row: usize, out: &mut MessageWriter) -> Result<(), StorageError> {
        let span: &SpanRow = self.rows.get(row).ok_or_else(|| missing_error("row"))?;
        let open = out.open(2);
        out.bytes(1, &span.trace_id.0);
        out.bytes(2, &span.span_id.0);
        if !span.parent.is_zero() {
            out.bytes(4, &span.parent.0);
        }
        out.bytes(5, self.bytes(span.name));
        write_nonzero_varint(6, sign_extended(span.kind), out);
        out.fixed64(7, span.start);
        out.fixed64(8, span.end);
        let cells = self.row_cells(row);
        self.write_cells(&self.spans, cells, &SPAN_FIELD_NUMBERS, out)?;
        for event in self.row_events(row) {
            self.write_event(event, out)?;
        }
        for link in self.row_links(row) {
            self.write_link(link, out)?;
        }
        self.write_status(span.status, cells, out);
        out.close(open);
        Ok(())
    }

    fn write_event(&self, event: usize, out: &mut MessageWriter) -> Result<(), StorageError> {
        let row = self.events.get(event).ok_or_else(|| missing_error("event"))?;
        let open = out.open(11);
        out.fixed64(1, row.time);
        out.bytes(2, self.bytes(row.name));
        self.write_cells(&self.event_cells, self.event_cells(event), &EVENT_FIELD_NUMBERS, out)?;
        out.close(open);
        Ok(())
    }

    fn write_link(&self, link: usize, out: &mut MessageWriter) -> Result<(), StorageError> {
        let row = self.links.get(link).ok_or_else(|| missing_error("link"))?;
        let open = out.open(13);
        if !row.trace_id.is_zero() {
            out.bytes(1, &row.trace_id.0);
        }
        if !row.span_id.is_zero() {
            out.bytes(2, &row.span_id.0);
        }
        self.write_cells(&self.link_cells, self.link_cells(link), &LINK_FIELD_NUMBERS, out)?;
        out.close(open);
        Ok(())
    }

    fn write_cells(
        &self,
        table: &CellTable,
        cells: &[BatchCell],
        field_numbers: &ProtoFieldNumbers,
        out: &mut MessageWriter,
    ) -> Result<(), StorageError> {
        let mut item = Vec::new();
        for cell in cells {
            let low = cell.bits() & 0xffff_ffff;
            match table
                .columns
                .get(usize::from(cell.column))
                .ok_or_else(|| missing_error("column"))?
            {
                CellColumn::Attr(key) => {
                    item.clear();
                    self.write_cell(self.string(*key), cell, &mut item);
                    write_attribute_list(field_numbers.attributes, &item, out)?;
                }
                CellColumn::Spill => write_attribute_list(field_numbers.attributes, self.bytes(cell.slice()), out)?,
                CellColumn::TraceState => out.bytes(field_numbers.trace_state, self.bytes(cell.slice())),
                CellColumn::Flags => out.fixed32(field_numbers.flags, low as u32),
                CellColumn::DroppedAttributes => write_nonzero_varint(field_numbers.dropped_attributes, low, out),
                CellColumn::DroppedEvents => write_nonzero_varint(12, low, out),
                CellColumn::DroppedLinks => write_nonzero_varint(14, low, out),
                // Written by `write_status`.
                CellColumn::StatusMessage => {}
            }
        }
        Ok(())
    }

    fn write_status(&self, code: i32, cells: &[BatchCell], out: &mut MessageWriter) {
        let is_message = |cell: &&BatchCell| {
            let column = self.spans.columns.get(usize::from(cell.column));
            matches!(column, Some(CellColumn::StatusMessage))
        };
        let message = cells.iter().find(is_message).map(|cell| self.bytes(cell.slice()));
        if code == 0 && message.is_none() {
            return;
        }
        let open = out.open(15);
        if let Some(message) = message {
            out.bytes(2, message);
        }
        write_nonzero_varint(3, sign_extended(code), out);
        out.close(open);
    }
}

/// Writes the items of a `KeyValueList` as a repeated field of another message.
fn write_attribute_list(field: u32, list: &[u8], out: &mut MessageWriter) -> Result<(), StorageError> {
    let mut items = ProtobufReader::new(list);
    while let Some(item) = items.next_field()? {
        out.bytes(field, item.bytes()?);
    }
    Ok(())
}

fn missing_error(entity: &str) -> StorageError {
    StorageError::corrupt("batch", format!("no such {entity}"))
}

/// Writes a varint field unless its value is 0.
fn write_nonzero_varint(field: u32, value: u64, out: &mut MessageWriter) {
    if value != 0 {
        out.varint(field, value);
    }
}

fn sign_extended(value: i32) -> u64 {
    i64::from(value).cast_unsigned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{DecodeLimits, SpanReader};
    use crate::testing::request;
    use common_model::ids::{Epoch, TenantId};
    use common_model::span::Span;
    use common_model::value::Attribute;
    use proptest::prelude::*;
    use prost::Message;

    fn decode(otlp: &[u8]) -> SpanBatch {
        let limits = DecodeLimits { max_columns: 3 };
        SpanBatch::decode(TenantId(0), Epoch(0), otlp, limits).unwrap()
    }

    fn sort(attributes: &mut [Attribute]) {
        attributes.sort_by(|a, b| a.key.cmp(&b.key));
    }

    /// Returns the spans in a canonical, sorted form for comparison.
    fn spans(batch: &SpanBatch) -> Vec<String> {
        let mut reader = SpanReader::new(batch);
        let all = (0..batch.rows.len()).map(|row| reader.span(row).unwrap());
        let canonicalize = |mut span: Span| {
            // Attribute order is not preserved at any level when some attributes are spilled.
            sort(&mut span.attributes);
            span.events.iter_mut().for_each(|event| sort(&mut event.attributes));
            span.links.iter_mut().for_each(|link| sort(&mut link.attributes));
            sort(&mut std::sync::Arc::make_mut(&mut span.resource).attributes);
            sort(&mut std::sync::Arc::make_mut(&mut span.scope).attributes);
            format!("{span:?}")
        };
        let mut spans: Vec<String> = all.map(canonicalize).collect();
        spans.sort();
        spans
    }

    proptest! {
        #[test]
        fn spans_round_trip_through_otlp(request in request()) {
            let batch = decode(&request.encode_to_vec());
            let mut out = MessageWriter::default();
            batch.write_otlp((0..batch.rows.len()).collect(), &mut out).unwrap();
            prop_assert_eq!(spans(&decode(&out.finish())), spans(&batch));
        }
    }

    #[test]
    fn only_requested_rows_are_written() {
        use crate::testing::spans as fixtures;

        let otlp = fixtures::message("shop", fixtures::spans(0, 30, 3));
        let batch = decode(&otlp);
        let mut out = MessageWriter::default();
        batch.write_otlp(vec![7, 3], &mut out).unwrap();
        let all = spans(&batch);
        let some = spans(&decode(&out.finish()));
        assert!(some.len() == 2 && some.iter().all(|span| all.contains(span)));
        assert!(batch.write_otlp(vec![30], &mut MessageWriter::default()).is_err());
    }
}
