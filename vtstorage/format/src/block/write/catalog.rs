//! Computes a block's entries for the catalog of services and span names.

use super::dictionary::StringDictionary;
use super::intrinsics::IntrinsicColumns;
use super::order::{PlannedBlock, resolve_row};
use crate::batch::SpanBatch;
use crate::block::CatalogEntry;
use crate::block::header::TenantRows;
use common_model::ids::TenantId;
use common_model::invariant::DebugUnwrap;
use hashbrown::HashMap;
use std::sync::Arc;

/// Returns each distinct (tenant, service, span name, kind) with its earliest and latest start time.
pub(super) fn entries(
    intrinsics: &IntrinsicColumns,
    tenants: &[TenantRows],
    services: &[String],
    names: Option<&StringDictionary<'_>>,
    batches: &[Arc<SpanBatch>],
    block: &PlannedBlock,
) -> Vec<CatalogEntry> {
    let mut out = Vec::new();
    let mut rows = intrinsics.resource.iter().zip(&intrinsics.kind).enumerate();
    for (tenant, refs) in tenants.iter().zip(block.tenants.iter().map(|(_, refs)| refs)) {
        let mut seen: HashMap<(&str, &[u8], u64), (u64, u64)> = HashMap::new();
        let mut by_code: HashMap<(u64, u64, u64), (u64, u64)> = HashMap::new();
        for (row_ref, (row, (resource, kind))) in refs.iter().zip(rows.by_ref()) {
            // If the name has a dictionary code, avoid reading the row, which is likely a CPU cache miss.
            let times = match names.and_then(|names| names.codes.get(row)) {
                Some(code) => by_code.entry((*resource, *code, *kind)),
                None => {
                    let service = services.get(*resource as usize).map_or("", |s| s);
                    let name = resolve_row(batches, *row_ref).map_or(&[][..], |(batch, span)| batch.bytes(span.name));
                    extend_time_range(
                        seen.entry((service, name, *kind)).or_insert((u64::MAX, 0)),
                        row_ref.start,
                    );
                    continue;
                }
            };
            extend_time_range(times.or_insert((u64::MAX, 0)), row_ref.start);
        }
        for ((resource, code, kind), (first, last)) in by_code {
            let service = services.get(resource as usize).map_or("", |s| s);
            let name = names
                .and_then(|names| names.strings.get(code as usize))
                .copied()
                .debug_unwrap_or_default();
            let times = seen.entry((service, name, kind)).or_insert((u64::MAX, 0));
            extend_time_range(times, first);
            extend_time_range(times, last);
        }
        out.extend(
            seen.into_iter()
                .map(|((service, name, kind), (first_seen, last_seen))| CatalogEntry {
                    tenant: TenantId(tenant.tenant),
                    service: service.to_owned(),
                    name: String::from_utf8_lossy(name).into_owned(),
                    kind: kind.cast_signed() as i32,
                    first_seen,
                    last_seen,
                }),
        );
    }
    out.sort_unstable();
    out
}

fn extend_time_range(times: &mut (u64, u64), start: u64) {
    *times = (times.0.min(start), times.1.max(start));
}
