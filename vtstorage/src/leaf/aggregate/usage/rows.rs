//! The usage of a block by its rows: they are grouped as for any aggregate, and the block divides its bytes among the groups.

use super::super::coded::Coded;
use super::super::columns::{ColumnData, Columns, Shown};
use super::super::grouping::Grouping;
use super::super::members::Members;
use super::{INDEX, Weighing, add_part};
use crate::engine::block::{BlockHeader, BlockRows, BlockWeights, GroupWeights, Weight};
use crate::engine::error::StorageError;
use crate::engine::rows::{RowSet, RowSource};
use crate::leaf::filter::ColumnReuse;
use common::query::{Column, KeyList, SpanField};
use common::schedule::hold;

impl Weighing {
    pub(super) fn of_rows(
        &self,
        header: &BlockHeader,
        weights: &BlockWeights,
        rows: &mut BlockRows<'_>,
    ) -> Result<GroupWeights, StorageError> {
        let mut found = GroupWeights::default();
        let Some((matching, grouping)) = self.grouped(rows)? else {
            return Ok(found);
        };
        self.query.count_block();
        let mut of_row = vec![grouping.len() as u32; header.rows as usize];
        for (row, group) in matching.iter().zip(grouping.by_place.iter().flatten()) {
            if let Some(known) = of_row.get_mut(row as usize) {
                *known = *group;
            }
        }
        let (scale, by_part) = (self.with_superseded(rows), self.what.by_part);
        let mut bytes = vec![0.0; grouping.len()];
        let traces = rows.weigh(weights, of_row, grouping.len(), &mut |purpose, shares| {
            if !by_part {
                bytes
                    .iter_mut()
                    .zip(shares)
                    .for_each(|(bytes, share)| *bytes += share * scale);
                return Ok(());
            }
            let before = found.size();
            for (key, share) in grouping.keys.iter().zip(shares).filter(|(_, share)| **share > 0.0) {
                add_part(&mut found, purpose.name(header), key, share * scale, 0.0);
            }
            Ok(hold(found.size().saturating_sub(before), super::PURPOSE)?)
        })?;
        let groups = grouping.keys.iter().zip(grouping.counts.iter().copied());
        for ((key, spans), (bytes, traces)) in groups.zip(bytes.into_iter().zip(traces)) {
            let traces = traces * scale;
            match (spans, by_part) {
                (0, _) => {}
                (_, true) => add_part(&mut found, (None, INDEX), key, 0.0, traces),
                (_, false) => found.add(key, Weight { spans, bytes, traces }),
            }
        }
        Ok(found)
    }

    /// Superseded rows take bytes and are in no group: the tenant's others pay so many times their own.
    fn with_superseded(&self, rows: &BlockRows<'_>) -> f64 {
        let all = rows.tenant_rows(self.query.tenant());
        let mut current = RowSet::of_range(rows.rows(), all.clone());
        rows.keep_within(&mut current);
        all.len() as f64 / f64::from(current.count().max(1))
    }

    /// The matching rows of a block or a head, and their groups; `None` where there are none.
    pub(super) fn grouped(&self, source: &mut dyn RowSource) -> Result<Option<(RowSet, Grouping)>, StorageError> {
        let (query, mut kept) = (&self.query, ColumnReuse::new(&self.keys.columns));
        let found = query
            .filter
            .select_keeping(source, query.tenant(), &[query.range()], &mut kept)?;
        let Some(matching) = found.filter(|rows| !rows.is_empty()) else {
            return Ok(None);
        };
        query.count_rows(source);
        let members = Members::new(&matching);
        let mut columns = Columns::new(&self.keys.columns, kept, &members);
        let mut coded = Vec::with_capacity(self.keys.keys.len() + 1);
        for (key, column) in &self.keys.keys {
            columns.load(source, *column)?;
            coded.extend(columns.get(*column).map(|data| Coded::of_key(key, data, &members)));
        }
        coded.push(self.times(source, &members)?);
        let grouping = Grouping::of_keys(coded, members.len);
        Ok(Some((matching, grouping)))
    }

    /// The time of each member's group.
    fn times(&self, source: &mut dyn RowSource, members: &Members<'_>) -> Result<Coded, StorageError> {
        let (what, (earliest, latest)) = (&self.what, source.start_range());
        let (first, last) = (what.passed(earliest), what.passed(latest));
        let (mut codes, mut values) = (vec![0; members.len], KeyList::default());
        (first..=last).for_each(|passed| values.push_with(|key| what.time_key(passed).write(key)));
        if first < last {
            let column = &Column::Field(SpanField::Start);
            let loaded = source.load(column, members.rows)?;
            let loaded = loaded.as_ref();
            ColumnData { column, loaded }.each(members, |place, start| {
                if let (Shown::Int(start), Some(code)) = (start, codes.get_mut(place)) {
                    *code = what.passed(start.cast_unsigned()).saturating_sub(first) as u32;
                }
            });
        }
        Ok(Coded { codes, values })
    }
}
