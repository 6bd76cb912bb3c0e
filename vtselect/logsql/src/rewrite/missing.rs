//! Makes the stats functions that select a single value ignore rows without a computed field.

use crate::ast::pipes::StatsCall;
use crate::ast::{FieldTest, LogsqlFilter, LogsqlQuery, Pipe, StatsFunc};
use crate::fields::has_computed_prefix;

impl LogsqlQuery {
    /// Makes `min`, `max`, `median` and `quantile` of one `genai:` or `derived:` field skip the rows without it, which
    /// are most spans. For all other fields, LogsQL defines a missing value as the smallest.
    pub(super) fn skip_missing_values(&mut self) {
        self.for_each_query(&mut |query| {
            for pipe in &mut query.pipes {
                if let Pipe::Stats(stats) = pipe {
                    stats.calls.iter_mut().for_each(add_has_value_condition);
                }
            }
        });
    }
}

fn add_has_value_condition(call: &mut StatsCall) {
    let fields = match &call.func {
        StatsFunc::Min(f) | StatsFunc::Max(f) | StatsFunc::Median(f) => &f.fields,
        StatsFunc::Quantile(f) => &f.fields,
        _ => return,
    };
    let [field] = fields.as_slice() else { return };
    if field.prefix().is_some() || !has_computed_prefix(field.as_str()) {
        return;
    }
    let has_value = LogsqlFilter::Field(field.as_str().to_owned(), FieldTest::Prefix(String::new()));
    call.condition = Some(match call.condition.take() {
        Some(condition) => LogsqlFilter::and(vec![condition, has_value]),
        None => has_value,
    });
}

#[cfg(test)]
mod tests {
    use crate::{ParseContext, parse_query};

    #[test]
    fn only_functions_of_one_computed_field_get_a_condition() {
        let parse = |text: &str| parse_query(text, &ParseContext::at(0)).expect(text);
        let others = "max(kind) a, min(\"span_attr:x\") b, min(genai:cost, duration) c, sum(genai:cost) d";
        let mut query = parse(&format!(
            "* | stats min(genai:cost) x, median(genai:cost) if (c) y, {others}"
        ));
        query.skip_missing_values();
        let expected = format!(
            "* | stats min(genai:cost) if (genai:cost:*) x, median(genai:cost) if (c genai:cost:*) y, {others}"
        );
        assert_eq!(query.to_string(), parse(&expected).to_string());
    }
}
