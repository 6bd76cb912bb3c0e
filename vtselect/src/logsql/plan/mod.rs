//! From a query to what storage is asked for and what is left to be done with its answer. Pure: nothing is run here,
//! and storage's formats are not known.

mod filter;
mod first_groups;
mod groups;
mod layout;
mod needed;
mod order;
#[cfg(test)]
mod tests;
mod time_offset;

pub use filter::{SplitFilter, split};
pub use groups::{Grouping, start};
pub use layout::Layout;
pub use needed::{Needed, needed};
pub use order::order;
pub use time_offset::at_time_offset;

use crate::genai;
use common::ids::TenantId;
use common::query::{Plan, Projection, RowsQuery, Shape};

use super::ast::pipes::{Facets, NamedResult};
use super::ast::{Filter, Pipe, Query};
use super::exec::ExecError;
use super::fields::Field;

/// Storage groups by typed values and LogsQL by strings: `5`, `5.0` and `"5"` are three groups, and one value.
const MAX_GROUPS_PER_VALUE: usize = 8;

/// A query whose filter has no subqueries, ready to be run.
pub struct Planned<'q> {
    pub plan: Plan,
    /// What rows must pass before the pipes
    pub residual: Option<Filter>,
    pub source: Source,
    /// The pipes that the source does not stand for
    pub pipes: &'q [Pipe],
}

impl Planned<'_> {
    /// Whether a pipe that is left counts rows, or makes anything else of all of them.
    pub fn counts_rows(&self) -> bool {
        self.pipes.iter().any(|pipe| {
            matches!(
                pipe,
                Pipe::Stats(_)
                    | Pipe::RunningStats(_)
                    | Pipe::TotalStats(_)
                    | Pipe::Top(_)
                    | Pipe::Uniq(_)
                    | Pipe::FieldValues(_)
                    | Pipe::FieldNames(_)
                    | Pipe::Facets(_)
            )
        })
    }

    /// After how many groups storage may stop, if the query ends with a `field_values` that has a limit. Beyond its limit, that pipe
    /// returns any values, and no hits.
    pub fn enough_groups(&self) -> Option<usize> {
        let Source::Counts(_, Pipe::FieldValues(values)) = &self.source else {
            return None;
        };
        let is_column = matches!(Field::of(&values.field), Field::Column(_));
        let limit = usize::try_from(values.limit).ok()?;
        (is_column && limit > 0 && self.pipes.is_empty()).then(|| limit.saturating_mul(MAX_GROUPS_PER_VALUE))
    }

    /// Has rows come with their weights.
    pub fn add_weights(&mut self) {
        match (&mut self.source, &mut self.plan.shape) {
            (Source::Rows(layout), Shape::Rows(rows)) => {
                layout.add_weights();
                rows.projection = layout.projection();
            }
            (Source::Stats(grouping), Shape::Aggregate(query)) => {
                grouping.add_weights();
                query.clone_from(&grouping.query);
            }
            _ => {}
        }
    }

    /// Whether the rows that come out are all those of storage, with all of their fields.
    pub fn is_of_whole_spans(&self) -> bool {
        let whole = matches!(&self.source, Source::Rows(layout) if layout.projection() == Projection::Spans);
        whole && self.residual.is_none() && self.pipes.is_empty()
    }

    /// Whether what is left to be done may read a field of GenAI spans. The text tells, as many pipes do not say which fields they read.
    pub fn reads_genai_fields(&self) -> bool {
        let pipes = self.pipes.iter().map(Pipe::to_string);
        let mut texts = pipes.chain(self.residual.as_ref().map(Filter::to_string));
        texts.any(|text| text.contains(genai::PREFIX))
    }
}

/// What the answer is, and what becomes of it.
pub enum Source {
    /// Rows for the pipes.
    Rows(Layout),
    /// Groups, which are the rows that `stats` makes.
    Stats(Grouping),
    /// Groups with their numbers of spans, from which this pipe (`uniq`, `top` or `field_values`) makes rows.
    Counts(Grouping, Pipe),
    /// The names of all fields, to be counted one by one. The plan's shape is of no use then.
    FieldNames(NamedResult),
    /// The values of all fields, to be counted field by field. The plan's shape is of no use then.
    Facets(Facets),
}

/// Plans a query. Its filter's subqueries must have been replaced by their values.
pub fn plan<'q>(query: &'q Query, filter: &Filter, tenant: TenantId) -> Result<Planned<'q>, ExecError> {
    let SplitFilter {
        range,
        pushed,
        residual,
    } = split(filter);
    let plan = |shape| Plan {
        tenant,
        range,
        filter: pushed.clone(),
        shape,
    };
    if residual.is_none()
        && let Some((first, rest)) = query.pipes.split_first()
        && let Some((source, shape)) = aggregate(first)
    {
        return Ok(Planned {
            plan: plan(shape),
            residual: None,
            source,
            pipes: rest,
        });
    }
    let mut needed = needed(&query.pipes);
    if let Some(residual) = &residual {
        needed.add_filter(residual);
    }
    let layout = Layout::new(&needed)?;
    let (order, limit) = match residual {
        None => order(&query.pipes),
        Some(_) => order(&[]),
    };
    let rows = RowsQuery {
        projection: layout.projection(),
        order,
        limit,
    };
    Ok(Planned {
        plan: plan(Shape::Rows(rows)),
        residual,
        source: Source::Rows(layout),
        pipes: &query.pipes,
    })
}

/// The source that stands for a pipe, if storage can do what it does.
fn aggregate(pipe: &Pipe) -> Option<(Source, Shape)> {
    let counts = |fields: &[String]| {
        let grouping = Grouping::of_counts(fields)?;
        let shape = Shape::Aggregate(grouping.query.clone());
        Some((Source::Counts(grouping, pipe.clone()), shape))
    };
    match pipe {
        Pipe::Stats(stats) => {
            let grouping = Grouping::of_stats(stats)?;
            let shape = Shape::Aggregate(grouping.query.clone());
            Some((Source::Stats(grouping), shape))
        }
        Pipe::Uniq(uniq) => counts(&uniq.by),
        Pipe::Top(top) => counts(&top.by),
        Pipe::FieldValues(values) => counts(std::slice::from_ref(&values.field)),
        Pipe::FieldNames(names) => Some((Source::FieldNames(names.clone()), no_rows())),
        Pipe::Facets(facets) => Some((Source::Facets(*facets), no_rows())),
        _ => None,
    }
}

/// The shape of a plan of which only the tenant, the time range and the filter are used.
fn no_rows() -> Shape {
    Shape::Rows(RowsQuery {
        projection: Projection::Columns(Vec::new()),
        order: common::query::RowOrder::Any,
        limit: Some(0),
    })
}
