//! The versions of the encoding of plans and results. During an upgrade, nodes of two releases query each other. A
//! release that changes the encoding therefore adds a new schema next to the previous one, and each node is queried in
//! the newest schema that both sides support.

use crate::query::scalar::{BucketSize, BucketSpec};
use crate::query::{AggregateFunction, Column, FunctionKind, QueryPlan, QueryShape, SpanFilter};

/// A version of the encoding of plans and results. The encoding has neither field names nor field numbers, so changing
/// any encoded type requires a new schema. Appending variants to an enum leaves the encoding of the existing ones
/// unchanged.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum WireSchema {
    /// The schema of the first release.
    V1 = 1,
    /// Adds expressions, typed comparisons, conditions on whole traces, trace summaries and span differences. Groups
    /// have typed keys and are stored contiguously.
    V2 = 2,
    /// Adds message wait times, calls identified only by an address, differences over time, and computed columns. A
    /// caller that uses it understands span weights.
    V3 = 3,
    /// Adds the search for traces that are stored on several nodes, and groupings without them.
    V4 = 4,
    /// Adds the columns of derived fields, and a compact encoding of groups.
    V5 = 5,
}

impl WireSchema {
    /// The schemas that this binary supports, oldest first.
    const ALL: [Self; 5] = [Self::V1, Self::V2, Self::V3, Self::V4, Self::V5];

    pub fn number(self) -> u32 {
        self as u32
    }

    /// Returns the schema with this number, if this binary supports it.
    pub fn from_number(number: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|schema| schema.number() == number)
    }

    /// The schema numbers that a node offers in the handshake.
    pub fn offered() -> Vec<u32> {
        Self::ALL.map(Self::number).to_vec()
    }

    /// Returns the newest schema that both this binary and the offering node support. Returns `None` if it lacks a
    /// feature that the plan needs.
    pub fn for_plan(plan: &QueryPlan, offered: &[u32]) -> Option<Self> {
        let mut newest_first = Self::ALL.into_iter().rev();
        let negotiated = newest_first.find(|schema| offered.contains(&schema.number()))?;
        // Visiting all columns requires a copy of the plan, so it is done only during an upgrade.
        let supports_columns = negotiated >= Self::V5 || negotiated >= Self::min_required_for_columns(plan.clone());
        (supports_columns && negotiated >= Self::min_required(plan)).then_some(negotiated)
    }

    /// Returns the oldest schema that can express the plan, ignoring its columns. Nodes of earlier releases cannot run
    /// it.
    fn min_required(plan: &QueryPlan) -> Self {
        let filter_schema = |filter: &SpanFilter| {
            if filter.is_supported_by_first_release() {
                Self::V1
            } else {
                Self::V2
            }
        };
        let shape_schema = match &plan.shape {
            QueryShape::TracesById(_)
            | QueryShape::Search { .. }
            | QueryShape::Catalog(_)
            | QueryShape::Calls
            | QueryShape::Rows(_)
            | QueryShape::Columns
            | QueryShape::Ranking { .. } => Self::V1,
            QueryShape::ServiceGraph(query) if query.has_waits() || query.includes_address_peers() => Self::V3,
            QueryShape::ServiceGraph(_) => Self::V2,
            QueryShape::DifferencesOverTime(..) | QueryShape::Usage(_) => Self::V3,
            QueryShape::Part(_) | QueryShape::Restricted(_) => Self::V4,
            QueryShape::Aggregate(query) => {
                let conditions = query
                    .functions
                    .iter()
                    .filter_map(|function| function.condition.as_ref());
                let conditions_schema = conditions.map(filter_schema).max().unwrap_or(Self::V1);
                let picks = |function: &AggregateFunction| matches!(function.kind, FunctionKind::PickSpan(_));
                let is_new = |bucket: BucketSpec| matches!(bucket.size, BucketSize::Doubling | BucketSize::Sampling);
                let has_new_keys = query.by.iter().any(|key| key.bucket.is_some_and(is_new));
                if has_new_keys || query.functions.iter().any(picks) {
                    Self::V2
                } else {
                    conditions_schema
                }
            }
            QueryShape::Summaries(_)
            | QueryShape::Differences(_)
            | QueryShape::DifferencesOf(..)
            | QueryShape::SpanGroups(_) => Self::V2,
        };
        shape_schema.max(filter_schema(&plan.filter))
    }

    fn min_required_for_columns(mut plan: QueryPlan) -> Self {
        let mut required = Self::V1;
        plan.for_each_column_mut(&mut |column| {
            if matches!(column, Column::Computed(column) if column.needs_derived_fields()) {
                required = Self::V5;
            } else if matches!(column, Column::Computed(_)) {
                required = required.max(Self::V3);
            }
        });
        required
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::derived::DerivedField;
    use crate::query::trace_sample;
    use crate::query::traces::SummariesQuery;
    use crate::query::{AggregateQuery, CompareOp, ComputedColumn, GroupKey, TraceOrder};
    use common_model::ids::TenantId;

    #[test]
    fn nodes_negotiate_the_newest_common_schema() {
        let plan = QueryPlan::traces_by_id(TenantId(0), Vec::new());
        let negotiate = |offered: &[u32]| WireSchema::for_plan(&plan, offered);
        assert_eq!(negotiate(&[1]), Some(WireSchema::V1));
        // A later release still supports the newest schema of this one.
        assert_eq!(negotiate(&[1, 2, 3, 4, 5, 6]), Some(WireSchema::V5));
        assert_eq!((negotiate(&[]), negotiate(&[7, 8])), (None, None));
        assert_eq!(negotiate(&WireSchema::offered()), WireSchema::ALL.last().copied());
        assert_eq!(
            (WireSchema::from_number(1), WireSchema::from_number(0)),
            (Some(WireSchema::V1), None)
        );
    }

    #[test]
    fn computed_columns_need_the_third_schema() {
        let computed = Column::Computed(ComputedColumn::new("c", Column::span("a").into()));
        let plan = QueryPlan {
            shape: QueryShape::Summaries(SummariesQuery::new(1, TraceOrder::Newest, 1, vec![computed.into()])),
            ..QueryPlan::traces_by_id(TenantId(0), Vec::new())
        };
        assert_eq!(WireSchema::for_plan(&plan, &[1, 2]), None);
        assert_eq!(WireSchema::for_plan(&plan, &[1, 2, 3]), Some(WireSchema::V3));
    }

    #[test]
    fn derived_fields_and_trace_samples_need_the_fifth_schema() {
        let by_peer = SpanFilter::text_equals(DerivedField::Peer.column(), "pay");
        for filter in [by_peer, trace_sample::filter(8)] {
            let plan = QueryPlan {
                filter,
                ..QueryPlan::traces_by_id(TenantId(0), Vec::new())
            };
            assert_eq!(WireSchema::for_plan(&plan, &[1, 2, 3, 4]), None);
            assert_eq!(WireSchema::for_plan(&plan, &[1, 2, 3, 4, 5]), Some(WireSchema::V5));
        }
    }

    #[test]
    fn first_release_nodes_are_not_sent_unsupported_plans() {
        let plan = |filter, shape| QueryPlan {
            filter,
            shape,
            ..QueryPlan::traces_by_id(TenantId(0), Vec::new())
        };
        let compared = || SpanFilter::compare(Column::span("a"), CompareOp::Less, Column::span("b"));
        let rows = || QueryShape::Columns;
        let old = plan(!SpanFilter::text_equals(Column::span("a"), "x"), rows());
        assert_eq!(WireSchema::for_plan(&old, &[1]), Some(WireSchema::V1));
        let summaries = QueryShape::Summaries(SummariesQuery::new(1, TraceOrder::Newest, 1, Vec::new()));
        let size = BucketSize::Doubling;
        let by = vec![GroupKey {
            column: Column::span("a"),
            bucket: Some(BucketSpec { size, offset: 0.0 }),
        }];
        let functions = Vec::new();
        let grouped = QueryShape::Aggregate(AggregateQuery { by, functions });
        for new in [
            plan(!compared(), rows()),
            plan(SpanFilter::All, summaries),
            plan(SpanFilter::All, grouped),
        ] {
            assert_eq!(WireSchema::for_plan(&new, &[1]), None);
            assert_eq!(WireSchema::for_plan(&new, &[1, 2]), Some(WireSchema::V2));
        }
    }
}
