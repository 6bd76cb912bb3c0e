//! The first look, one pass over the spans: the durations and failures of all operations, step by step.

use super::Operation;
use super::course::{Cell, Course, power};
use super::reader::{Reader, count, failed, function, number};
use super::steps::Steps;
use common::contract::QueryError;
use common::query::scalar::{Bucket, BucketSize};
use common::query::{Column, Filter, FunctionKind, GroupKey, Groups, KeyValue, SpanField};
use common::schedule::give_way;
use hashbrown::HashMap;

/// The courses of the operations with spans that `filter` holds for, in their order.
pub(super) fn survey(reader: &Reader<'_>, steps: Steps, filter: &Filter) -> Result<Vec<Course>, QueryError> {
    let groups = match ask(reader, steps, filter, Operation::keys()) {
        // Names with ids in them.
        Err(QueryError::OverBudget { .. }) => {
            let mut without_name = Operation::keys();
            without_name.pop();
            ask(reader, steps, filter, without_name)
        }
        groups => groups,
    }?;
    // By the bytes of their keys, so that names are copied once.
    let mut courses: HashMap<Vec<u8>, Course> = HashMap::new();
    let mut bytes = Vec::new();
    for group in 0..groups.len() {
        if group % 1024 == 0 {
            give_way()?;
        }
        bytes.clear();
        groups.key(group).skip(2).for_each(|part| part.write(&mut bytes));
        let new = || Course::new(Operation::of_key(&mut groups.key(group).skip(2)), steps, Vec::new());
        let course = courses.entry_ref(bytes.as_slice()).or_insert_with(new);
        course.cells.push(cell(&groups, group, steps));
    }
    let mut courses: Vec<Course> = courses.into_values().collect();
    courses.sort_by(|a, b| a.operation.cmp(&b.operation));
    Ok(courses)
}

fn ask(reader: &Reader<'_>, steps: Steps, filter: &Filter, operation: Vec<GroupKey>) -> Result<Groups, QueryError> {
    let durations = GroupKey {
        column: Column::Field(SpanField::Duration),
        bucket: Some(Bucket {
            size: BucketSize::Doubling,
            offset: 0.0,
        }),
    };
    let by = [steps.key(), durations].into_iter().chain(operation).collect();
    let sum = function(FunctionKind::Sum, SpanField::Duration);
    let functions = vec![count(None), sum, count(Some(failed()))];
    reader.aggregate(steps.all(), filter.clone(), by, functions)
}

fn cell(groups: &Groups, group: usize, steps: Steps) -> Cell {
    let mut key = groups.key(group);
    let step = steps.of_key(key.next());
    let power = match key.next() {
        Some(KeyValue::Int(most)) => power(most as f64),
        _ => 0,
    };
    let [count, sum, failed] = [0, 1, 2].map(|function| number(groups, function, group));
    Cell {
        step,
        power,
        count,
        sum,
        failed,
    }
}
