//! Handles rows that represent several spans, because of downsampling ([`common_model::span::weight`]) or because their
//! sender sampled ([`common_model::span::sampling`]). The rows of each weight are counted like any other rows, and the
//! result is scaled. A source without weights costs only a few checks of its column list.

mod sampling;
#[cfg(test)]
mod tests;

use super::query::LeafQuery;
use common_model::span::sampling::{SamplingSigns, SamplingWeight};
use common_model::span::weight;
use common_plan::contract::{Estimate, QueryContext};
use common_plan::query::Column;
use common_plan::query::QueryShape;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{LoadedColumn, LoadedValues, RowSet, RowSource};

/// Each distinct weight costs a pass over the columns of a source, and adaptive samplers produce hundreds. Beyond this
/// many, weights are split into powers of two, of which there are at most 20.
pub(super) const MAX_DISTINCT_WEIGHTS: usize = 16;

/// The number of spans that a row represents, by cause.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub(super) struct RowWeight {
    pub(super) downsampling: u32,
    pub(super) sampling: u32,
    pub(super) signs: SamplingSigns,
}

impl Default for RowWeight {
    fn default() -> Self {
        Self::ONE
    }
}

impl RowWeight {
    pub(super) const ONE: Self = Self {
        downsampling: 1,
        sampling: 1,
        signs: SamplingSigns::NONE,
    };

    pub(super) fn total(self) -> u32 {
        weight::combine(self.downsampling, self.sampling)
    }

    /// Flags the result of a query that has counted a row of this weight as an estimate.
    pub(super) fn flag(self, context: &QueryContext) {
        context
            .caveats()
            .add_estimate_if(Estimate::Downsampled, self.downsampling > 1);
        context.caveats().add_estimate_if(Estimate::Sampled, self.sampling > 1);
        if context.extrapolates() || context.unapplied_sampling_rules().is_some() {
            context.caveats().add_sampling_signs(self.signs);
        }
    }

    /// Adds the [sign for the row's position](SamplingSigns::with_position).
    pub(super) fn with_position(mut self, is_root: bool) -> Self {
        self.signs = self.signs.with_position(is_root);
        self
    }

    /// Returns the larger weight for each cause. The result sets the flags of both.
    pub(super) fn max_by_cause(self, other: Self) -> Self {
        Self {
            downsampling: self.downsampling.max(other.downsampling),
            sampling: self.sampling.max(other.sampling),
            signs: self.signs | other.signs,
        }
    }

    fn sampling_weight(self) -> SamplingWeight {
        SamplingWeight {
            weight: self.sampling,
            signs: self.signs,
        }
    }

    /// Returns the weight that a query applies to a series of a rollup, and reports it to the query. The signs must
    /// include that of the position.
    pub(super) fn for_query(self, context: &QueryContext) -> Self {
        if let Some(rules) = context.sampling_rules() {
            let confirmed = rules.confirm(self.sampling_weight());
            context.caveats().record_weight(confirmed);
            return Self {
                sampling: confirmed.weight,
                signs: confirmed.signs,
                ..self
            };
        }
        let mut weight = Self {
            downsampling: self.downsampling,
            ..Self::ONE
        };
        if self.sampling > 1 {
            weight.signs = SamplingSigns::NOT_EXTRAPOLATED;
        }
        weight
    }
}

/// Distributes items to parts, each of which has a factor. The factors of the parts that hold an item add up to its
/// weight. They are the weights themselves if there are at most `max_distinct`, and powers of two otherwise.
pub(super) fn split_by_factor<T: Copy, P>(
    items: &[(T, RowWeight)],
    max_distinct: usize,
    new_part: impl Fn() -> P,
    insert: impl Fn(&mut P, T),
) -> BTreeMap<u32, P> {
    let runs = || {
        let runs = items.chunk_by(|a, b| a.1 == b.1);
        runs.filter_map(|run| Some((run.first()?.1.total(), run)))
    };
    let mut distinct = Vec::new();
    let has_too_many = runs().any(|(weight, _)| {
        if !distinct.contains(&weight) {
            distinct.push(weight);
        }
        distinct.len() > max_distinct
    });
    let mut parts = BTreeMap::new();
    for (mut remaining, run) in runs() {
        while remaining > 0 {
            let factor = if has_too_many {
                1 << remaining.ilog2()
            } else {
                remaining
            };
            let part = parts.entry(factor).or_insert_with(&new_part);
            run.iter().for_each(|(item, _)| insert(part, *item));
            remaining -= factor;
        }
    }
    parts
}

/// Splits the rows to be counted into sets, each with the factor by which to scale its result. No set is empty. If there
/// are more than `max_distinct` weights, a row [may be in several sets](split_by_factor).
pub(super) fn split_by_weight(
    query: &LeafQuery,
    source: &mut dyn RowSource,
    mut rows: RowSet,
    max_distinct: usize,
) -> Result<Vec<(u32, RowSet)>, StorageError> {
    if rows.is_empty() {
        return Ok(Vec::new());
    }
    flag_unapplied_sampling(query, source, &rows)?;
    let weighted = weighted_rows(query, source, &rows)?;
    let weights = weighted.iter().map(|(_, weight)| *weight);
    weights
        .fold(RowWeight::ONE, RowWeight::max_by_cause)
        .flag(&query.context);
    flag_positions(query, source, &rows, &weighted)?;
    let row_count = rows.row_count();
    let mut parts = split_by_factor(&weighted, max_distinct, || RowSet::empty(row_count), RowSet::insert);
    parts.values().for_each(|part| rows.subtract(part));
    if let Some(odd_weights) = parts.remove(&1) {
        rows.union(&odd_weights);
    }
    let counted_once = (!rows.is_empty()).then_some((1, rows));
    Ok(counted_once.into_iter().chain(parts).collect())
}

fn flag_unapplied_sampling(query: &LeafQuery, source: &mut dyn RowSource, rows: &RowSet) -> Result<(), StorageError> {
    let Some(rules) = query.context.unapplied_sampling_rules() else {
        return Ok(());
    };
    let sampled = sampling::sampled_rows(rules, source, query.tenant(), rows)?;
    if sampled.iter().any(|(_, sampling)| sampling.weight > 1) {
        query
            .context
            .caveats()
            .add_sampling_signs(SamplingSigns::NOT_EXTRAPOLATED);
    }
    Ok(())
}

/// Records the [signs for the positions](SamplingSigns::with_position) of `rows`, of which `weighted` have a weight.
/// Their other signs must be recorded already. Also records the weights that come from trace states.
fn flag_positions(
    query: &LeafQuery,
    source: &mut dyn RowSource,
    rows: &RowSet,
    weighted: &[(u32, RowWeight)],
) -> Result<(), StorageError> {
    let caveats = query.context.caveats();
    let sampled = || weighted.iter().filter(|(_, weight)| weight.sampling > 1);
    // Without weights from trace states, the first source usually settles the warning, and no other roots are read.
    let known = caveats.sampling_signs();
    let is_settled = !known.has_weights_only_on_roots()
        && !sampled().any(|(_, weight)| weight.signs.has_trace_state_weight())
        && (known.contains(SamplingSigns::UNWEIGHTED_CHILD) || sampled().count() == rows.count() as usize);
    if is_settled || !query.context.extrapolates() {
        return Ok(());
    }
    let roots = source.root_rows(rows)?;
    let mut unweighted_children = rows.count().saturating_sub(roots.count());
    // By position. Most rows have the weight of the previous one.
    let mut previous = [SamplingWeight::ONE; 2];
    for (row, weight) in sampled() {
        let is_root = roots.contains(*row);
        let weight = weight.sampling_weight().with_position(is_root);
        if std::mem::replace(&mut previous[usize::from(is_root)], weight) != weight {
            caveats.add_sampling_signs(weight.signs);
            caveats.record_weight(weight);
        }
        unweighted_children = unweighted_children.saturating_sub(u32::from(!is_root));
    }
    if unweighted_children > 0 {
        caveats.add_sampling_signs(SamplingSigns::UNWEIGHTED_CHILD);
    }
    Ok(())
}

/// Like `split_by_weight`, for grouping. Groups [within one trace](common_plan::query::AggregateQuery::groups_by_trace)
/// count each row once.
pub(super) fn split_for_grouping(
    query: &LeafQuery,
    source: &mut dyn RowSource,
    rows: RowSet,
) -> Result<Vec<(u32, RowSet)>, StorageError> {
    if is_by_trace(&query.plan.shape) && !rows.is_empty() {
        Ok(vec![(1, rows)])
    } else {
        split_by_weight(query, source, rows, MAX_DISTINCT_WEIGHTS)
    }
}

fn is_by_trace(shape: &QueryShape) -> bool {
    match shape {
        QueryShape::Aggregate(groups) => groups.groups_by_trace(),
        QueryShape::SpanGroups(groups) => groups.groups_by_trace(),
        _ => false,
    }
}

/// Flags the result as an estimate if the query counts spans in a downsampled partition. The numbers may be inexact
/// even if no weighted span matches: the sample may have missed all matching spans, or the retention rules may keep no
/// sample.
pub(super) fn flag_downsampled_range(query: &LeafQuery) {
    let counts_spans = match &query.plan.shape {
        QueryShape::Usage(_) => false,
        shape if is_by_trace(shape) || matches!(shape, QueryShape::Rows(_)) => query.context.counts_rows(),
        shape => may_be_counted(shape),
    };
    let is_estimate = counts_spans && query.view.has_downsampled_days(query.plan.range);
    query
        .context
        .caveats()
        .add_estimate_if(Estimate::Downsampled, is_estimate);
}

/// False if the query counts each of its tenant's rows in `source` once. The caller may then count them without reading
/// them, so their signs are recorded here.
pub(super) fn may_have_weights(query: &LeafQuery, source: &mut dyn RowSource) -> Result<bool, StorageError> {
    if source.has_weights() {
        return Ok(true);
    }
    let context = &query.context;
    let Some(rules) = context.sampling_rules().or(context.unapplied_sampling_rules()) else {
        return Ok(false);
    };
    let rows = RowSet::from_range(source.row_count(), source.tenant_rows(query.tenant()));
    if !sampling::recorded_rates(rules, source, &rows)?.is_empty() {
        return Ok(true);
    }
    flag_positions(query, source, &rows, &[])?;
    Ok(false)
}

/// Returns those of `selected` whose weight is not [`RowWeight::ONE`], in ascending order, each with its weight. The
/// rows must belong to the query's tenant. Sampling weights are 1 unless the query extrapolates.
pub(super) fn weighted_rows(
    query: &LeafQuery,
    source: &mut dyn RowSource,
    selected: &RowSet,
) -> Result<Vec<(u32, RowWeight)>, StorageError> {
    let mut weighted = Vec::new();
    for (row, downsampling) in downsampled_rows(source, selected)? {
        weighted.push((
            row,
            RowWeight {
                downsampling,
                ..RowWeight::ONE
            },
        ));
    }
    let Some(rules) = query.context.sampling_rules() else {
        return Ok(weighted);
    };
    for (row, sampling) in sampling::sampled_rows(rules, source, query.tenant(), selected)? {
        weighted.push((
            row,
            RowWeight {
                sampling: sampling.weight,
                signs: sampling.signs,
                ..RowWeight::ONE
            },
        ));
    }
    weighted.sort_by_key(|(row, _)| *row);
    weighted.dedup_by(|(row, weight), (kept_row, kept)| {
        if row == kept_row {
            *kept = kept.max_by_cause(*weight);
        }
        row == kept_row
    });
    Ok(weighted)
}

/// Returns those of `selected` to which downsampling gave a weight above 1, in ascending order, each with that weight.
fn downsampled_rows(source: &mut dyn RowSource, selected: &RowSet) -> Result<Vec<(u32, u32)>, StorageError> {
    if !source.has_weights() {
        return Ok(Vec::new());
    }
    let Some(LoadedColumn { rows, values }) = source.load(&Column::weight(), selected)? else {
        return Ok(Vec::new());
    };
    let weight = |index: usize| match &values {
        LoadedValues::Mixed(values) => weight::from_value(values.get(index)),
        values => values.int(index).map_or(1, weight::from_int),
    };
    let loaded_rows = rows.row_numbers(values.len()).enumerate();
    let weighted = loaded_rows
        .filter(|(_, row)| selected.contains(*row))
        .map(|(index, row)| (row, weight(index)));
    Ok(weighted.filter(|(_, weight)| *weight > 1).collect())
}

fn may_be_counted(shape: &QueryShape) -> bool {
    match shape {
        // During rebalancing, vtselect requests all traces and groups their spans itself.
        QueryShape::Ranking { limit, .. } | QueryShape::Search { limit, .. } => *limit == usize::MAX,
        QueryShape::Part(_) => false,
        shape => !shape.is_interactive(),
    }
}
