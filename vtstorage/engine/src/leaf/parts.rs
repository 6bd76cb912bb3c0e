//! Answers the queries by which a select node finds the traces that continue outside this node's extent.

use super::query::LeafQuery;
use super::{aggregate, scan, summaries};
use common_model::ids::TraceId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::QueryResult;
use common_plan::query::graph::CHILD_SEARCH_MARGIN;
use common_plan::query::parts::{PartInventory, PartQuery};
use hashbrown::HashSet;
use parking_lot::Mutex;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;
use vtstorage_disk::error::StorageError;

#[cfg(test)]
mod tests;

/// Memory per trace in a hash table that may be half empty.
pub(super) const BYTES_PER_LISTED_TRACE: usize = 2 * size_of::<TraceId>();

pub(super) fn execute(query: &Arc<LeafQuery>, part_query: &PartQuery) -> Result<QueryResult, StorageError> {
    let traces = match part_query {
        PartQuery::Inventory { all_days } => return Ok(QueryResult::Inventory(inventory(query, *all_days))),
        PartQuery::Matching { limit } => matching_traces(query, *limit)?,
        PartQuery::Rootless { starts, limit } => aggregate::rootless_traces(query, starts, *limit)?,
        PartQuery::Stored(traces) => summaries::stored_traces(query, traces)?,
    };
    Ok(QueryResult::TraceIds(traces))
}

fn inventory(query: &LeafQuery, all_days: bool) -> PartInventory {
    let mut inventory = PartInventory {
        max_trace_duration: query.max_trace_duration,
        ..PartInventory::default()
    };
    match query.max_trace_duration.filter(|_| !all_days) {
        Some(distance) => {
            for block in query.blocks_near(distance) {
                inventory.add(block.summary.starts(), block.summary.rows_of(query.tenant()).into());
            }
        }
        None => {
            let totals = query
                .view
                .partitions()
                .flat_map(|partition| partition.blocks.of_tenant(query.tenant()));
            for total in totals.filter(|total| query.has_epoch(total.epoch)) {
                inventory.add(total.starts, total.rows);
            }
        }
    }
    for block in query.blocks_near(CHILD_SEARCH_MARGIN) {
        let summary = &block.summary;
        let length = Duration::from_nanos(summary.max_start.saturating_sub(summary.min_start));
        inventory.longest_block = inventory.longest_block.max(length);
    }
    for head in query.heads().filter(|head| query.has_epoch(head.batch.epoch)) {
        let starts = TimeRange::new(UnixNanos(head.min_start), UnixNanos(head.max_start));
        if starts.start.day() == starts.end.day() {
            inventory.add(starts, head.batch.rows.len() as u64);
            continue;
        }
        for row in &head.batch.rows {
            inventory.add(TimeRange::new(UnixNanos(row.start), UnixNanos(row.start)), 1);
        }
    }
    inventory
}

fn matching_traces(query: &Arc<LeafQuery>, limit: usize) -> Result<Vec<TraceId>, StorageError> {
    let found: Arc<Mutex<HashSet<TraceId>>> = Arc::default();
    let shared_found = found.clone();
    let memory = query.context.scoped();
    scan::for_each(query, scan::candidate_sources(query)?, move |query, reader| {
        let Some(matching) = query.matching_rows(reader.source())? else {
            return Ok(ControlFlow::Continue(()));
        };
        let traces = reader.source().trace_runs(query.tenant(), &matching)?;
        let mut found = shared_found.lock();
        let previous_count = found.len();
        found.extend(traces.into_iter().map(|(trace, _)| trace));
        let count = found.len();
        // A reservation may wait for other queries.
        drop(found);
        memory.reserve((count - previous_count) * BYTES_PER_LISTED_TRACE, "looking for traces")?;
        Ok(if count > limit {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        })
    })?;
    let found = std::mem::take(&mut *found.lock());
    Ok(found.into_iter().take(limit.saturating_add(1)).collect())
}
