//! Traversal of the subqueries of a query.

use super::{FieldTest, FilterValues, LogsqlFilter, LogsqlQuery, StreamIdFilter};

/// A filter or query nested in a pipe.
pub enum PipeChild<'a> {
    /// The filter of a condition such as `if (...)`.
    Filter(&'a mut LogsqlFilter),
    /// A subquery.
    Query(&'a mut LogsqlQuery),
}

impl LogsqlQuery {
    /// Calls `visit` for every subquery (in filter values, conditions and pipes) and then for this query. Because of
    /// this post-order, subqueries that `visit` adds are not visited.
    pub fn for_each_query(&mut self, visit: &mut dyn FnMut(&mut LogsqlQuery)) {
        if let Some(filter) = &mut self.options.global_filter {
            filter.for_each_query(visit);
        }
        self.filter.for_each_query(visit);
        for pipe in &mut self.pipes {
            pipe.for_each_part(&mut |part| match part {
                PipeChild::Filter(filter) => filter.for_each_query(visit),
                PipeChild::Query(query) => query.for_each_query(visit),
            });
        }
        visit(self);
    }
}

impl LogsqlFilter {
    /// Calls `visit` for every subquery in this filter, recursively.
    pub fn for_each_query(&mut self, visit: &mut dyn FnMut(&mut LogsqlQuery)) {
        match self {
            Self::And(filters) | Self::Or(filters) => {
                filters.iter_mut().for_each(|filter| filter.for_each_query(visit))
            }
            Self::Not(filter) => filter.for_each_query(visit),
            Self::Field(_, FieldTest::In(values) | FieldTest::ContainsAll(values) | FieldTest::ContainsAny(values)) => {
                if let FilterValues::Query(subquery) = values {
                    subquery.query.for_each_query(visit);
                }
            }
            Self::StreamId(StreamIdFilter::Query(subquery)) => subquery.query.for_each_query(visit),
            _ => {}
        }
    }
}
