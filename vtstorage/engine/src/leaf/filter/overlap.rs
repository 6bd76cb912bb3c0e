//! Selects the spans that overlap a time range. The end is read only for matching spans that start before it.

use super::eval::RowFilterEvaluator;
use super::predicate::ColumnPredicate;
use super::{ColumnReuse, FieldBound, RowFilter, select};
use common_model::ids::TenantId;
use common_plan::query::{Column, SpanField};
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{RowSet, RowSource};

impl RowFilter {
    /// Like [`Self::select`], without the spans that are over before `time`.
    pub fn select_lasting_until(
        &self,
        source: &mut dyn RowSource,
        tenant: TenantId,
        bounds: &[FieldBound],
        time: u64,
    ) -> Result<Option<RowSet>, StorageError> {
        let start = Column::Field(SpanField::Start);
        let mut reuse = ColumnReuse::new(std::slice::from_ref(&start));
        let mut matching = match self.select_with_reuse(source, tenant, bounds, &mut reuse)? {
            Some(matching) if !matching.is_empty() => matching,
            nothing => return Ok(nothing),
        };
        // A span with a later end has the duration 0, because durations are signed.
        let max = i64::MAX.cast_unsigned();
        let at_least = |field, min| ColumnPredicate::from_bound(&FieldBound { field, min, max });
        let (_, last_start) = source.start_range();
        let mut eval = RowFilterEvaluator {
            source,
            tenant,
            reuse: &mut ColumnReuse::new(&[]),
        };
        let mut earlier = matching.clone();
        if last_start < time {
            // Durations are cheaper to read than ends, and rule out nearly all rows beside a long span.
            earlier = eval.eval_predicate(&at_least(SpanField::Duration, time - last_start), earlier)?;
            matching = RowSet::empty(matching.row_count());
        } else {
            let starts_later = at_least(SpanField::Start, time);
            match reuse.into_columns(&matching).pop().flatten().flatten() {
                Some(starts) => matching.intersect(&select::select(&starts, &starts_later.value, &earlier)),
                None => matching = eval.eval_predicate(&starts_later, matching)?,
            }
            earlier.subtract(&matching);
        }
        matching.union(&eval.eval_predicate(&at_least(SpanField::End, time), earlier)?);
        Ok(Some(matching))
    }
}
