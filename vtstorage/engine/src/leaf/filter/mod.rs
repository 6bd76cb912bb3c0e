//! Columnar filter evaluation: finds the rows of a block or head batch that match a plan's filter.
//! [`common_plan::query::eval`] defines the semantics. Here the filter is compiled once per query and reads as little
//! as possible from each source: statistics first, then the cheapest column, then each further column for the remaining
//! rows only.

mod column_reuse;
mod computed;
mod cost;
mod eval;
mod field;
mod field_search;
mod number_word;
mod overlap;
mod picker;
mod predicate;
mod select;
mod string;
mod summary;
#[cfg(test)]
mod tests;
mod tokens;
mod trace_set;
mod typed;
mod value;

pub use column_reuse::ColumnReuse;
use common_model::ids::{TenantId, TraceId};
use common_model::value::AttrValue;
use common_plan::contract::QueryError;
use common_plan::query::derived::Outcome;
use common_plan::query::text_filter::TextFilter;
use common_plan::query::{Column, Predicate, SpanField, SpanFilter, trace_sample};
use computed::ComputedCondition;
use cost::FilterCost;
use eval::RowFilterEvaluator;
use field_search::FieldSearchCondition;
use predicate::ColumnPredicate;
pub(super) use string::format_hex;
pub use tokens::TokenCondition;
use value::ValuePredicate;
pub(super) use value::matching_int_range;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{RowSet, RowSource};

/// A filter compiled for one query.
#[derive(Clone, Debug)]
pub struct RowFilter {
    /// All must match. Sorted by ascending cost.
    conjuncts: Vec<(FilterCost, RowFilterNode)>,
}

/// Inclusive bounds on a numeric field that every span has. A query applies them in addition to its filter, and may
/// tighten them as it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FieldBound {
    /// `Start`, `End` or `Duration`
    pub field: SpanField,
    pub min: u64,
    pub max: u64,
}

#[derive(Clone, Debug)]
enum RowFilterNode {
    All,
    None,
    And(Vec<RowFilterNode>),
    Or(Vec<RowFilterNode>),
    Not(Box<RowFilterNode>),
    Predicate(Box<ColumnPredicate>),
    Computed(Box<ComputedCondition>),
    AnyField(Box<FieldSearchCondition>),
    /// The traces in this many [hash ranges](trace_sample).
    TraceSample(u32),
}

impl RowFilter {
    /// Fails on an invalid regular expression.
    pub fn compile(filter: &SpanFilter) -> Result<Self, QueryError> {
        let mut conjuncts: Vec<(FilterCost, RowFilterNode)> = match RowFilterNode::compile(filter)? {
            RowFilterNode::And(nodes) => nodes.into_iter().map(|node| (node.cost(), node)).collect(),
            RowFilterNode::All => Vec::new(),
            node => vec![(node.cost(), node)],
        };
        conjuncts.sort_by_key(|(cost, _)| *cost);
        Ok(Self { conjuncts })
    }

    /// Returns the only traces that can have a matching span, if the filter lists trace ids.
    pub fn required_traces(&self) -> Option<Vec<TraceId>> {
        self.conjuncts.iter().find_map(|(_, node)| match node {
            RowFilterNode::Predicate(predicate) => predicate.traces.as_ref().map(|traces| traces.list().to_vec()),
            _ => None,
        })
    }

    /// Returns the number of [hash ranges](trace_sample) that can have a matching span.
    pub fn sampled_hash_ranges(&self) -> u32 {
        let samples = self.conjuncts.iter().filter_map(|(_, node)| match node {
            RowFilterNode::TraceSample(ranges) => Some(*ranges),
            _ => None,
        });
        samples.fold(trace_sample::HASH_RANGES, u32::min)
    }

    /// Returns the rows of `tenant` that match the filter and all bounds, among the rows that the source is restricted
    /// to. Returns `None` if statistics rule out the source, in which case no column was loaded.
    pub fn select(
        &self,
        source: &mut dyn RowSource,
        tenant: TenantId,
        bounds: &[FieldBound],
    ) -> Result<Option<RowSet>, StorageError> {
        self.select_with_reuse(source, tenant, bounds, &mut ColumnReuse::new(&[]))
    }

    /// Like [`Self::select`], and saves loaded columns in `reuse` for later use.
    pub fn select_with_reuse(
        &self,
        source: &mut dyn RowSource,
        tenant: TenantId,
        bounds: &[FieldBound],
        reuse: &mut ColumnReuse<'_>,
    ) -> Result<Option<RowSet>, StorageError> {
        let mut remaining = RowSet::from_range(source.row_count(), source.tenant_rows(tenant));
        source.retain_visible(&mut remaining);
        let bounds: Vec<ColumnPredicate> = bounds.iter().map(ColumnPredicate::from_bound).collect();
        if remaining.is_empty() || !self.may_match(source, &bounds)? {
            return Ok(None);
        }
        let before_bounds = self
            .conjuncts
            .partition_point(|(cost, _)| *cost < cost::TIME_COLUMN_COST);
        let (first, last) = self.conjuncts.split_at(before_bounds);
        let mut eval = RowFilterEvaluator { source, tenant, reuse };
        for (_, node) in first {
            remaining = eval.eval_node(node, remaining)?;
        }
        for bound in &bounds {
            remaining = eval.eval_predicate(bound, remaining)?;
        }
        for (_, node) in last {
            remaining = eval.eval_node(node, remaining)?;
        }
        Ok(Some(remaining))
    }

    /// Returns the `candidates` that match the filter. They must be rows of `tenant`.
    pub fn filter_candidates(
        &self,
        source: &mut dyn RowSource,
        tenant: TenantId,
        candidates: RowSet,
    ) -> Result<RowSet, StorageError> {
        self.filter_candidates_with_reuse(source, tenant, candidates, &mut ColumnReuse::new(&[]))
    }

    /// Like [`Self::filter_candidates`], with the columns in `reuse`. It saves those that it loads there.
    pub fn filter_candidates_with_reuse(
        &self,
        source: &mut dyn RowSource,
        tenant: TenantId,
        candidates: RowSet,
        reuse: &mut ColumnReuse<'_>,
    ) -> Result<RowSet, StorageError> {
        if !self.may_match(source, &[])? {
            return Ok(RowSet::empty(candidates.row_count()));
        }
        let mut eval = RowFilterEvaluator { source, tenant, reuse };
        self.conjuncts
            .iter()
            .try_fold(candidates, |remaining, (_, node)| eval.eval_node(node, remaining))
    }

    fn may_match(&self, source: &mut dyn RowSource, bounds: &[ColumnPredicate]) -> Result<bool, StorageError> {
        for bound in bounds {
            if !bound.may_match(source)? {
                return Ok(false);
            }
        }
        for (_, node) in &self.conjuncts {
            if !node.may_match(source)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl RowFilterNode {
    fn compile(filter: &SpanFilter) -> Result<Self, QueryError> {
        let compile_all = |filters: &[SpanFilter]| filters.iter().map(Self::compile).collect::<Result<Vec<_>, _>>();
        Ok(match filter {
            SpanFilter::All => Self::All,
            SpanFilter::None => Self::None,
            SpanFilter::And(filters) => {
                let mut flat = Vec::with_capacity(filters.len());
                for node in compile_all(filters)? {
                    match node {
                        Self::And(inner) => flat.extend(inner),
                        node => flat.push(node),
                    }
                }
                flat.sort_by_key(Self::cost);
                Self::And(flat)
            }
            SpanFilter::Or(filters) => {
                let mut nodes = compile_all(filters)?;
                nodes.sort_by_key(Self::cost);
                Self::Or(nodes)
            }
            SpanFilter::Not(inner) => Self::Not(Box::new(Self::compile(inner)?)),
            // Each value is compared with every item of the array.
            SpanFilter::Test(_, Predicate::Compare(_, AttrValue::Array(_))) => {
                Self::Computed(ComputedCondition::new(filter)?.into())
            }
            // Blocks know their roots, while loading the parent ids is slow.
            SpanFilter::Test(column @ Column::Field(SpanField::ParentSpanId), Predicate::Field(text)) if matches!(text, TextFilter::Prefix(text) | TextFilter::Exact(text) if text.is_empty()) =>
            {
                let has_parent = SpanFilter::Test(column.clone(), Predicate::Exists);
                let is_for_roots = matches!(text, TextFilter::Exact(_));
                Self::compile(&if is_for_roots { !has_parent } else { has_parent })?
            }
            SpanFilter::Test(column, predicate)
                if let Some(ranges) = trace_sample::selected_ranges(column, predicate) =>
            {
                Self::TraceSample(ranges)
            }
            SpanFilter::Test(column, predicate) if let Some(outcomes) = Outcome::selected_by(column, predicate) => {
                Self::compile(&Outcome::scan_filter(&outcomes))?
            }
            SpanFilter::Test(column, predicate) => match ColumnPredicate::new(column, predicate)? {
                ColumnPredicate {
                    value: ValuePredicate::Field(field),
                    ..
                } if field.is_always_true() => Self::All,
                compiled => Self::Predicate(compiled.into()),
            },
            SpanFilter::Value(_) | SpanFilter::Compare(_) => Self::Computed(ComputedCondition::new(filter)?.into()),
            SpanFilter::AnyField(search) => Self::AnyField(FieldSearchCondition::new(search).into()),
        })
    }

    fn cost(&self) -> FilterCost {
        match self {
            Self::All | Self::None | Self::TraceSample(_) => 0,
            Self::And(nodes) => nodes.first().map_or(0, Self::cost),
            Self::Or(nodes) => cost::or_cost(nodes.iter().map(Self::cost)),
            Self::Not(inner) => cost::not_cost(inner.cost()),
            Self::Predicate(test) => cost::predicate_cost(&test.column, &test.value),
            Self::Computed(computed) => cost::computed_cost(computed.columns()),
            Self::AnyField(_) => cost::FIELD_SEARCH_COST,
        }
    }

    /// Returns false only if no row can match. Loads no column.
    fn may_match(&self, source: &mut dyn RowSource) -> Result<bool, StorageError> {
        match self {
            Self::All | Self::Not(_) | Self::Computed(_) | Self::AnyField(_) | Self::TraceSample(_) => Ok(true),
            Self::None => Ok(false),
            Self::And(nodes) => {
                for node in nodes {
                    if !node.may_match(source)? {
                        return Ok(false);
                    }
                }
                Ok(true)
            }
            Self::Or(nodes) => {
                for node in nodes {
                    if node.may_match(source)? {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
            Self::Predicate(predicate) => predicate.may_match(source),
        }
    }
}
