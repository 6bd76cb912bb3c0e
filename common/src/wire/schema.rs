//! Which forms plans and answers have between nodes. During an upgrade nodes of two releases ask each other: so a release that
//! changes them adds a schema beside the last one, and each node is asked in the newest one that it knows, too.

use crate::query::scalar::{Bucket, BucketSize};
use crate::query::{Column, Filter, Function, FunctionKind, Plan, Shape};

/// A form of plans and answers. Their bytes hold neither names nor numbers of fields: whoever changes a type that is in them
/// makes another schema. Variants that are added behind the others of an enum leave the bytes of what was there as they were.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Schema {
    /// Of the first release
    V1 = 1,
    /// With expressions, typed comparisons, conditions on whole traces and summaries of traces, differences of spans; groups have
    /// typed keys and lie in one piece
    V2 = 2,
    /// With waits of messages, calls that only an address names, differences over time, and computed columns. Who asks in it knows
    /// the weights of spans
    V3 = 3,
}

impl Schema {
    /// Those that this program reads and writes, oldest first.
    const ALL: [Self; 3] = [Self::V1, Self::V2, Self::V3];

    pub fn number(self) -> u32 {
        self as u32
    }

    /// The schema of this number, if this program knows it.
    pub fn of(number: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|schema| schema.number() == number)
    }

    /// The numbers that a node offers when it is greeted.
    pub fn offered() -> Vec<u32> {
        Self::ALL.map(Self::number).to_vec()
    }

    /// The newest schema that a node offers, too. `None` where it lacks something that the plan asks for.
    pub fn for_plan(plan: &Plan, offered: &[u32]) -> Option<Self> {
        let mut newest_first = Self::ALL.into_iter().rev();
        let agreed = newest_first.find(|schema| offered.contains(&schema.number()))?;
        // The walk over all columns takes a copy of the plan: it is made only during an upgrade.
        let knows_columns = agreed >= Self::V3 || !has_computed_columns(plan.clone());
        (knows_columns && agreed >= Self::first_with(plan)).then_some(agreed)
    }

    /// The first schema that has all of a plan but its columns. A node of an earlier release cannot be asked for it.
    fn first_with(plan: &Plan) -> Self {
        let of_filter = |filter: &Filter| {
            if filter.is_of_first_release() {
                Self::V1
            } else {
                Self::V2
            }
        };
        let of_shape = match &plan.shape {
            Shape::TracesById(_)
            | Shape::Search { .. }
            | Shape::Catalogue(_)
            | Shape::Calls
            | Shape::Rows(_)
            | Shape::Columns
            | Shape::Ranking { .. } => Self::V1,
            Shape::ServiceGraph(query) if query.has_waits() || query.names_by_address() => Self::V3,
            Shape::ServiceGraph(_) => Self::V2,
            Shape::DifferencesOverTime(..) | Shape::Usage(_) => Self::V3,
            Shape::Aggregate(query) => {
                let conditions = query
                    .functions
                    .iter()
                    .filter_map(|function| function.condition.as_ref());
                let of_conditions = conditions.map(of_filter).max().unwrap_or(Self::V1);
                let picks = |function: &Function| matches!(function.kind, FunctionKind::PickSpan(_));
                let is_new = |bucket: Bucket| matches!(bucket.size, BucketSize::Doubling | BucketSize::Sampling);
                let has_new_keys = query.by.iter().any(|key| key.bucket.is_some_and(is_new));
                match has_new_keys || query.functions.iter().any(picks) {
                    true => Self::V2,
                    false => of_conditions,
                }
            }
            Shape::Summaries(_) | Shape::Differences(_) | Shape::DifferencesOf(..) | Shape::SpanGroups(_) => Self::V2,
        };
        of_shape.max(of_filter(&plan.filter))
    }
}

fn has_computed_columns(mut plan: Plan) -> bool {
    let mut found = false;
    plan.each_column_mut(&mut |column| found |= matches!(column, Column::Computed(_)));
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::TenantId;
    use crate::query::traces::SummariesQuery;
    use crate::query::{AggregateQuery, Comparison, ComputedColumn, GroupKey, Order};

    #[test]
    fn nodes_agree_on_what_both_know() {
        let plan = Plan::traces_by_id(TenantId(0), Vec::new());
        let agreed = |offered: &[u32]| Schema::for_plan(&plan, offered);
        assert_eq!(agreed(&[1]), Some(Schema::V1));
        // A later release still knows the last schema of this one.
        assert_eq!(agreed(&[1, 2, 3, 4]), Some(Schema::V3));
        assert_eq!((agreed(&[]), agreed(&[7, 8])), (None, None));
        assert_eq!(agreed(&Schema::offered()), Schema::ALL.last().copied());
        assert_eq!((Schema::of(1), Schema::of(0)), (Some(Schema::V1), None));
    }

    #[test]
    fn computed_columns_need_the_third_schema() {
        let computed = Column::Computed(ComputedColumn::new("c", Column::span("a").into()));
        let plan = Plan {
            shape: Shape::Summaries(SummariesQuery::new(1, Order::Newest, 1, vec![computed.into()])),
            ..Plan::traces_by_id(TenantId(0), Vec::new())
        };
        assert_eq!(Schema::for_plan(&plan, &[1, 2]), None);
        assert_eq!(Schema::for_plan(&plan, &[1, 2, 3]), Some(Schema::V3));
    }

    #[test]
    fn nodes_of_the_first_release_are_not_asked_for_what_they_do_not_know() {
        let plan = |filter, shape| Plan {
            filter,
            shape,
            ..Plan::traces_by_id(TenantId(0), Vec::new())
        };
        let compared = || Filter::compare(Column::span("a"), Comparison::Less, Column::span("b"));
        let rows = || Shape::Columns;
        let old = plan(!Filter::text_equals(Column::span("a"), "x"), rows());
        assert_eq!(Schema::for_plan(&old, &[1]), Some(Schema::V1));
        let summaries = Shape::Summaries(SummariesQuery::new(1, Order::Newest, 1, Vec::new()));
        let size = BucketSize::Doubling;
        let by = vec![GroupKey {
            column: Column::span("a"),
            bucket: Some(Bucket { size, offset: 0.0 }),
        }];
        let functions = Vec::new();
        let grouped = Shape::Aggregate(AggregateQuery { by, functions });
        for new in [
            plan(!compared(), rows()),
            plan(Filter::All, summaries),
            plan(Filter::All, grouped),
        ] {
            assert_eq!(Schema::for_plan(&new, &[1]), None);
            assert_eq!(Schema::for_plan(&new, &[1, 2]), Some(Schema::V2));
        }
    }
}
