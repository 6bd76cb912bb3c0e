//! Runs several programs together. Selections of the same spans with the same labels get one plan, so that the buckets,
//! the sum and the count of a histogram agree even while spans arrive.

use super::{FetchedGroups, PromqlSession, SelectionPlans};
use crate::prometheus::error::PromApiError;
use crate::prometheus::eval::PromqlValue;
use crate::prometheus::long_spans::LongSpanCounting;
use crate::prometheus::lower::EvalSteps;
use crate::prometheus::program::PromqlProgram;
use crate::prometheus::selection::{MetricSelection, PlannedSelection};
use crate::prometheus::series::PromqlSeries;
use common_plan::query::{QueryPlan, QueryShape};

/// A plan with the functions of several selections.
struct JointPlan {
    plan: QueryPlan,
    long_spans: Option<LongSpanCounting>,
    /// The selections with their positions. Their function indexes refer to `plan`.
    members: Vec<(usize, SelectionPlans)>,
}

impl JointPlan {
    /// Adds the functions of a selection and returns their indexes, or `None` if it needs other groups.
    fn include(&mut self, prepared: &PlannedSelection) -> Option<Vec<usize>> {
        if self.plan.range != prepared.plan.range || self.plan.filter != prepared.plan.filter {
            return None;
        }
        let used = &prepared.function_indexes;
        match (&mut self.plan.shape, &prepared.plan.shape) {
            (QueryShape::Aggregate(joint), QueryShape::Aggregate(own)) if joint.by == own.by => {
                Some(add_functions(&mut joint.functions, &own.functions, used))
            }
            (QueryShape::ServiceGraph(joint), QueryShape::ServiceGraph(own)) if joint.by == own.by => {
                Some(add_functions(&mut joint.functions, &own.functions, used))
            }
            _ => None,
        }
    }
}

/// Adds the `used` functions of `own` to `joint` unless it has them, and returns their indexes there.
fn add_functions<F: Clone + PartialEq>(joint: &mut Vec<F>, own: &[F], used: &[usize]) -> Vec<usize> {
    let mut indexes = Vec::new();
    for function in used.iter().filter_map(|index| own.get(*index)) {
        let existing = joint.iter().position(|other| other == function);
        indexes.push(existing.unwrap_or_else(|| {
            joint.push(function.clone());
            joint.len() - 1
        }));
    }
    indexes
}

impl PromqlSession {
    /// Returns the value of each program. No span names are folded.
    pub(in crate::prometheus) async fn run_jointly(
        &mut self,
        programs: Vec<PromqlProgram>,
        steps: EvalSteps,
    ) -> Result<Vec<PromqlValue>, PromApiError> {
        let selections = programs.iter().flat_map(|program| program.selections.clone()).collect();
        let mut selected = self.select_jointly(selections).await?;
        let mut values = Vec::new();
        for program in programs {
            let own = selected.drain(..program.selections.len()).collect();
            values.push(self.evaluate_program(program, own, steps).await?);
        }
        Ok(values)
    }

    /// Returns the series of each selection.
    async fn select_jointly(
        &mut self,
        selections: Vec<MetricSelection>,
    ) -> Result<Vec<Vec<PromqlSeries>>, PromApiError> {
        let mut selected = vec![Vec::new(); selections.len()];
        for joint in self.plan_jointly(selections).await? {
            let result = self.run_shared_plan(&joint.plan, joint.long_spans).await?;
            for (position, SelectionPlans { prepared, earlier }) in joint.members {
                let earlier = self.fetch_earlier(earlier).await?;
                let fetched = FetchedGroups {
                    prepared,
                    result: result.clone(),
                    earlier,
                };
                selected[position] = self.series(fetched, None).await?;
            }
        }
        Ok(selected)
    }

    async fn plan_jointly(&mut self, selections: Vec<MetricSelection>) -> Result<Vec<JointPlan>, PromApiError> {
        let mut joint_plans: Vec<JointPlan> = Vec::new();
        for (position, selection) in selections.into_iter().enumerate() {
            let long_spans = self.long_span_counting(&selection);
            let mut plans = self.plan(selection).await?;
            let included = joint_plans.iter_mut().find_map(|joint| {
                let indexes = joint.include(&plans.prepared)?;
                Some((joint, indexes))
            });
            match included {
                Some((joint, indexes)) => {
                    plans.prepared.function_indexes = indexes;
                    joint.members.push((position, plans));
                }
                None => joint_plans.push(JointPlan {
                    plan: plans.prepared.plan.clone(),
                    long_spans,
                    members: vec![(position, plans)],
                }),
            }
        }
        Ok(joint_plans)
    }
}
