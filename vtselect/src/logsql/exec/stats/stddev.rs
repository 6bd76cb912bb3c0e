//! `stddev`: of the values that are numbers, durations or sizes.

use common::query::scalar::format_float;

use super::super::super::ast::FieldPattern;
use super::states::Stddev;
use super::{Columns, Function, Text};

/// The standard deviation of the values as the whole population.
pub(super) struct StddevOf(pub(super) Vec<FieldPattern>);

impl Function for StddevOf {
    type State = Stddev;

    fn fields(&self) -> Vec<FieldPattern> {
        self.0.clone()
    }

    fn new_state(&self) -> Stddev {
        Stddev::default()
    }

    fn update(&self, state: &mut Stddev, columns: &Columns<'_>, rows: &[usize]) {
        columns.for_each_number(rows, |number, times| state.update_f64_times(number, times));
    }

    fn finish(&self, state: Stddev, _: f64) -> Text {
        format_float(state.stddev()).into()
    }
}
