//! Checks the counts in a block header against each other. Readers add them and allocate by them, so a damaged count
//! must be rejected when the header is read.

use super::header::{BlockHeader, ColumnData, ColumnMeta, TableMeta, TenantRows};

impl BlockHeader {
    pub(super) fn has_consistent_counts(&self) -> bool {
        let columns = &self.columns;
        let span = &columns.span;
        let trace = &columns.trace;
        let per_span = [
            columns.spans.rows,
            span.span_id.count,
            span.parent.count,
            span.start.count,
            span.duration.count,
            span.kind.count,
            span.status.count,
            span.resource.count,
            span.scope.count,
            span.name.count,
        ];
        let per_trace = [
            trace.trace_id.count,
            trace.rows_end.count,
            trace.start.count,
            trace.duration.count,
        ];
        let per_event = [columns.event.name.count, columns.event.time.count];
        let at_most_per_span = [self.traces, columns.resources.count, columns.scopes.count];
        per_span.iter().all(|count| *count == self.rows)
            && per_trace.iter().all(|count| *count == self.traces)
            && per_event.iter().all(|count| *count == columns.events.rows)
            && at_most_per_span.iter().all(|count| *count <= self.rows)
            && self.tenants.iter().all(|tenant| self.contains_tenant_rows(tenant))
            && [&span.name, &columns.event.name].into_iter().all(is_consistent_column)
            && [&columns.spans, &columns.events, &columns.links]
                .into_iter()
                .all(is_consistent_table)
    }

    fn contains_tenant_rows(&self, tenant: &TenantRows) -> bool {
        let fits = |first: u32, count: u32, total: u32| first.checked_add(count).is_some_and(|end| end <= total);
        let is_within_tenant = |(rows, traces): &(u32, u32)| *rows <= tenant.rows && *traces <= tenant.traces;
        fits(tenant.first_row, tenant.rows, self.rows)
            && fits(tenant.first_trace, tenant.traces, self.traces)
            && tenant.hash_parts.iter().all(is_within_tenant)
    }
}

fn is_consistent_table(table: &TableMeta) -> bool {
    table.shapes.count == table.rows && table.columns.iter().all(is_consistent_column)
}

fn is_consistent_column(column: &ColumnMeta) -> bool {
    match &column.data {
        ColumnData::Empty => true,
        ColumnData::Numbers(stream) => stream.count == column.count,
        ColumnData::Texts(stream) => stream.count == column.count,
        ColumnData::Dict { dict, codes } => codes.count == column.count && dict.count <= column.count,
        ColumnData::Fixed(stream) => stream.count == column.count,
    }
}
