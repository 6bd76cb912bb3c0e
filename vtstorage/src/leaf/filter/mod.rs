//! Filters over columns: which rows of a block or head batch a plan's filter holds for. What a filter means is
//! [`common::query::eval`]; here it is compiled once for a query and then asks each source for as little as it can:
//! statistics first, then the cheapest column, then the next one for the rows that are left.

mod column_reuse;
mod computed;
mod cost;
mod eval;
mod field;
mod picker;
mod select;
mod test;
#[cfg(test)]
mod tests;
mod text;
mod trace_set;
mod typed;
mod value;

use crate::engine::error::StorageError;
use crate::engine::rows::{RowSet, RowSource};
pub use column_reuse::ColumnReuse;
use common::contract::QueryError;
use common::ids::{TenantId, TraceId};
use common::query::{Filter, Predicate, SpanField};
use common::value::AttrValue;
use computed::Computed;
use cost::Cost;
use eval::Eval;
use test::Test;
use value::ValueTest;

/// A filter made ready for one query.
#[derive(Clone, Debug)]
pub struct RowFilter {
    /// All of them must hold; the cheapest first
    conjuncts: Vec<(Cost, Node)>,
}

/// Inclusive bounds on a number that every span has: what a query knows besides its filter, and may tighten on its way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bound {
    /// `Start`, `End` or `Duration`
    pub field: SpanField,
    pub min: u64,
    pub max: u64,
}

#[derive(Clone, Debug)]
enum Node {
    All,
    None,
    And(Vec<Node>),
    Or(Vec<Node>),
    Not(Box<Node>),
    Test(Box<Test>),
    Computed(Box<Computed>),
}

impl RowFilter {
    /// Fails on a bad regular expression.
    pub fn compile(filter: &Filter) -> Result<Self, QueryError> {
        let mut conjuncts: Vec<(Cost, Node)> = match Node::compile(filter)? {
            Node::And(nodes) => nodes.into_iter().map(|node| (node.cost(), node)).collect(),
            Node::All => Vec::new(),
            node => vec![(node.cost(), node)],
        };
        conjuncts.sort_by_key(|(cost, _)| *cost);
        Ok(Self { conjuncts })
    }

    /// The only traces that can have a matching span, where the filter names them.
    pub fn traces(&self) -> Option<Vec<TraceId>> {
        self.conjuncts.iter().find_map(|(_, node)| match node {
            Node::Test(test) => test.traces.as_ref().map(|traces| traces.list().to_vec()),
            _ => None,
        })
    }

    /// The rows of `tenant`, of those that the source is restricted to, that the filter and all bounds hold for; `None` where
    /// statistics tell that there are none, so that no column was loaded.
    pub fn select(
        &self,
        source: &mut dyn RowSource,
        tenant: TenantId,
        bounds: &[Bound],
    ) -> Result<Option<RowSet>, StorageError> {
        self.select_keeping(source, tenant, bounds, &mut ColumnReuse::new(&[]))
    }

    /// As [`Self::select`], and keeps columns that it loads and that are of use later.
    pub fn select_keeping(
        &self,
        source: &mut dyn RowSource,
        tenant: TenantId,
        bounds: &[Bound],
        kept: &mut ColumnReuse<'_>,
    ) -> Result<Option<RowSet>, StorageError> {
        let mut left = RowSet::of_range(source.rows(), source.tenant_rows(tenant));
        source.keep_within(&mut left);
        let bounds: Vec<Test> = bounds.iter().map(Test::of_bound).collect();
        if left.is_empty() || !self.is_possible(source, &bounds)? {
            return Ok(None);
        }
        let before_bounds = self.conjuncts.partition_point(|(cost, _)| *cost < cost::NUMBER);
        let (first, last) = self.conjuncts.split_at(before_bounds);
        let mut eval = Eval { source, tenant, kept };
        for (_, node) in first {
            left = eval.rows(node, left)?;
        }
        for bound in &bounds {
            left = eval.test(bound, left)?;
        }
        for (_, node) in last {
            left = eval.rows(node, left)?;
        }
        Ok(Some(left))
    }

    /// Those of `candidates`, rows of `tenant`, that the filter holds for.
    pub fn narrow(
        &self,
        source: &mut dyn RowSource,
        tenant: TenantId,
        candidates: RowSet,
    ) -> Result<RowSet, StorageError> {
        if !self.is_possible(source, &[])? {
            return Ok(RowSet::empty(candidates.rows()));
        }
        let kept = &mut ColumnReuse::new(&[]);
        let mut eval = Eval { source, tenant, kept };
        self.conjuncts
            .iter()
            .try_fold(candidates, |left, (_, node)| eval.rows(node, left))
    }

    fn is_possible(&self, source: &mut dyn RowSource, bounds: &[Test]) -> Result<bool, StorageError> {
        for bound in bounds {
            if !bound.is_possible(source)? {
                return Ok(false);
            }
        }
        for (_, node) in &self.conjuncts {
            if !node.is_possible(source)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl Node {
    fn compile(filter: &Filter) -> Result<Self, QueryError> {
        let all = |filters: &[Filter]| filters.iter().map(Self::compile).collect::<Result<Vec<_>, _>>();
        Ok(match filter {
            Filter::All => Self::All,
            Filter::None => Self::None,
            Filter::And(filters) => {
                let mut flat = Vec::with_capacity(filters.len());
                for node in all(filters)? {
                    match node {
                        Self::And(inner) => flat.extend(inner),
                        node => flat.push(node),
                    }
                }
                flat.sort_by_key(Self::cost);
                Self::And(flat)
            }
            Filter::Or(filters) => {
                let mut nodes = all(filters)?;
                nodes.sort_by_key(Self::cost);
                Self::Or(nodes)
            }
            Filter::Not(inner) => Self::Not(Box::new(Self::compile(inner)?)),
            // Each value is compared with all items.
            Filter::Test(_, Predicate::Compare(_, AttrValue::Array(_))) => {
                Self::Computed(Computed::new(filter)?.into())
            }
            Filter::Test(column, predicate) => match Test::new(column, predicate)? {
                Test {
                    value: ValueTest::Field(field),
                    ..
                } if field.is_always() => Self::All,
                test => Self::Test(test.into()),
            },
            Filter::Value(_) | Filter::Compare(_) => Self::Computed(Computed::new(filter)?.into()),
        })
    }

    fn cost(&self) -> Cost {
        match self {
            Self::All | Self::None => 0,
            Self::And(nodes) => nodes.first().map_or(0, Self::cost),
            Self::Or(nodes) => cost::of_any(nodes.iter().map(Self::cost)),
            Self::Not(inner) => cost::of_not(inner.cost()),
            Self::Test(test) => cost::of_test(&test.column, &test.value),
            Self::Computed(computed) => cost::of_computed(computed.columns()),
        }
    }

    /// False only if it holds for no row, which is known without loading a column.
    fn is_possible(&self, source: &mut dyn RowSource) -> Result<bool, StorageError> {
        match self {
            Self::All | Self::Not(_) | Self::Computed(_) => Ok(true),
            Self::None => Ok(false),
            Self::And(nodes) => {
                for node in nodes {
                    if !node.is_possible(source)? {
                        return Ok(false);
                    }
                }
                Ok(true)
            }
            Self::Or(nodes) => {
                for node in nodes {
                    if node.is_possible(source)? {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
            Self::Test(test) => test.is_possible(source),
        }
    }
}
