//! Questions that no pipe asks: what becomes of the spans that a query's filter holds for is said by a plan's shape.

use common::query::{Answer, Plan, Shape};

use super::super::ast::Query;
use super::super::exec::filters::with_values;
use super::super::exec::{Account, ExecError, Flow, subquery_values};
use super::super::plan::{SplitFilter, at_time_offset, split};
use super::Engine;
use super::engine::Explain;

impl Engine {
    /// The whole answer of this shape for the spans that the filter of `query` holds for, and the account of its memory. Pipes do
    /// not count. Blocks.
    ///
    /// # Errors
    /// Also for the few conditions that only rows can be judged by.
    pub fn answer(&self, query: &Query, shape: Shape) -> Result<(Answer, Account), ExecError> {
        self.whole(self.plan(query, shape)?)
    }

    /// The whole answer to a plan, and the account of its memory. Blocks.
    ///
    /// # Errors
    /// Those of the plan, and of storage.
    pub fn whole(&self, plan: Plan) -> Result<(Answer, Account), ExecError> {
        let mut account = Account::beside_pipes(self.limits(), "the storage response");
        let mut whole = Answer::empty_for(&plan);
        self.each_part(plan.clone(), Explain::default(), &mut |part| {
            account.grow(memory_bytes(&part))?;
            whole.merge(part);
            Ok(Flow::More)
        })?;
        whole.finish(&plan);
        Ok((whole, account))
    }

    /// The plan of this shape for the spans that the filter of `query` holds for.
    ///
    /// # Errors
    /// As [`Self::answer`].
    pub fn plan(&self, query: &Query, shape: Shape) -> Result<Plan, ExecError> {
        let earlier = at_time_offset(query);
        let query = earlier.as_ref().unwrap_or(query);
        let context = self.context(query);
        let filter = with_values(&query.filter, &mut |subquery| subquery_values(subquery, &context))?;
        let SplitFilter {
            range,
            pushed,
            residual,
        } = split(&self.with_labels(filter)?);
        match residual {
            Some(residual) => Err(ExecError::Unsupported(format!("the condition [{residual}] here"))),
            None => Ok(Plan {
                tenant: self.tenant(),
                range,
                filter: pushed,
                shape,
            }),
        }
    }
}

/// About how much memory a part takes that grows with the number of spans or traces.
fn memory_bytes(part: &Answer) -> usize {
    match part {
        Answer::Summaries { found, .. } => found.iter().map(|found| found.memory_bytes()).sum(),
        Answer::Groups { groups, .. } => groups.memory_bytes(),
        _ => 0,
    }
}
