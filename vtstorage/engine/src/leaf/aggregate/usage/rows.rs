//! Computes the usage of a block from its rows. The rows are grouped as for any aggregate, and the block's bytes are
//! divided among the groups.

use super::{INDEX_PART_NAME, PreparedUsageQuery, add_part};
use crate::leaf::aggregate::coded::CodedColumn;
use crate::leaf::aggregate::columns::{AggregateColumns, ColumnWithValues, DisplayValue};
use crate::leaf::aggregate::grouping::RowGrouping;
use crate::leaf::aggregate::matched_rows::MatchedRows;
use crate::leaf::filter::ColumnReuse;
use common_plan::query::{Column, KeyList, SpanField};
use common_plan::schedule::reserve_memory;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockHeader, BlockRows, BlockUsage, GroupedUsage, SpanUsage};
use vtstorage_format::rows::{RowSet, RowSource};

impl PreparedUsageQuery {
    pub(super) fn usage_from_rows(
        &self,
        header: &BlockHeader,
        record: &BlockUsage,
        rows: &mut BlockRows<'_>,
    ) -> Result<GroupedUsage, StorageError> {
        let mut found = GroupedUsage::default();
        let Some((matching, grouping)) = self.group_matching_rows(rows)? else {
            return Ok(found);
        };
        self.query.record_block_scanned();
        let mut row_groups = vec![grouping.len() as u32; header.rows as usize];
        for (row, group) in matching.iter().zip(grouping.row_groups.iter().flatten()) {
            if let Some(slot) = row_groups.get_mut(row as usize) {
                *slot = *group;
            }
        }
        let scale = self.superseded_overhead_factor(rows);
        let by_part = self.usage_query.by_part;
        let mut bytes = vec![0.0; grouping.len()];
        let traces = rows.attribute_usage(record, row_groups, grouping.len(), &mut |category, shares| {
            if !by_part {
                bytes
                    .iter_mut()
                    .zip(shares)
                    .for_each(|(bytes, share)| *bytes += share * scale);
                return Ok(());
            }
            let before = found.memory_bytes();
            for (key, share) in grouping.keys.iter().zip(shares).filter(|(_, share)| **share > 0.0) {
                add_part(&mut found, category.name(header), key, share * scale, 0.0);
            }
            Ok(reserve_memory(
                found.memory_bytes().saturating_sub(before),
                super::MEMORY_PURPOSE,
            )?)
        })?;
        let groups = grouping.keys.iter().zip(grouping.counts.iter().copied());
        for ((key, spans), (bytes, traces)) in groups.zip(bytes.into_iter().zip(traces)) {
            let traces = traces * scale;
            match (spans, by_part) {
                (0, _) => {}
                (_, true) => add_part(&mut found, (None, INDEX_PART_NAME), key, 0.0, traces),
                (_, false) => found.add(key, SpanUsage { spans, bytes, traces }),
            }
        }
        Ok(found)
    }

    /// Returns the factor that spreads the bytes of superseded rows, which belong to no group, over the tenant's other
    /// rows.
    fn superseded_overhead_factor(&self, rows: &BlockRows<'_>) -> f64 {
        let tenant_rows = rows.tenant_rows(self.query.tenant());
        let mut current = RowSet::from_range(rows.row_count(), tenant_rows.clone());
        rows.retain_visible(&mut current);
        tenant_rows.len() as f64 / f64::from(current.count().max(1))
    }

    /// Returns the matching rows of a block or head and their groups, or `None` if no row matches.
    pub(super) fn group_matching_rows(
        &self,
        source: &mut dyn RowSource,
    ) -> Result<Option<(RowSet, RowGrouping)>, StorageError> {
        let query = &self.query;
        let mut reusable_columns = ColumnReuse::new(&self.keys.columns);
        let found = query.filter.select_with_reuse(
            source,
            query.tenant(),
            &[query.start_time_bound()],
            &mut reusable_columns,
        )?;
        let Some(matching) = found.filter(|rows| !rows.is_empty()) else {
            return Ok(None);
        };
        query.record_rows_scanned(source);
        let matched = MatchedRows::new(&matching);
        let mut columns = AggregateColumns::new(&self.keys.columns, reusable_columns, &matched);
        let mut coded = Vec::with_capacity(self.keys.keys.len() + 1);
        for (key, column) in &self.keys.keys {
            columns.load(source, *column)?;
            coded.extend(
                columns
                    .get(*column)
                    .map(|data| CodedColumn::from_key(key, data, &matched)),
            );
        }
        coded.push(self.time_buckets(source, &matched)?);
        let grouping = RowGrouping::from_keys(coded, matched.len);
        Ok(Some((matching, grouping)))
    }

    /// Encodes the time bucket of each matched row.
    fn time_buckets(&self, source: &mut dyn RowSource, matched: &MatchedRows<'_>) -> Result<CodedColumn, StorageError> {
        let usage_query = &self.usage_query;
        let (earliest, latest) = source.start_range();
        let first = usage_query.interval_index(earliest);
        let last = usage_query.interval_index(latest);
        let mut codes = vec![0; matched.len];
        let mut values = KeyList::default();
        (first..=last).for_each(|time_bucket| values.push_with(|key| usage_query.time_key(time_bucket).write(key)));
        if first < last {
            let column = &Column::Field(SpanField::Start);
            let loaded = source.load(column, matched.rows)?;
            let loaded = loaded.as_ref();
            ColumnWithValues { column, loaded }.for_each_display_value(matched, |position, start| {
                if let (DisplayValue::Int(start), Some(code)) = (start, codes.get_mut(position)) {
                    *code = usage_query.interval_index(start.cast_unsigned()).saturating_sub(first) as u32;
                }
            });
        }
        Ok(CodedColumn { codes, values })
    }
}
