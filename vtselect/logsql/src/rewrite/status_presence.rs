//! Finds tests of whether a row has `status_code`. Every row has it, so they match all spans or none, whereas their
//! author means spans with or without a status. A search shows that mistake, but a deletion must not act on it.

use crate::ast::{FieldTest, LogsqlFilter, LogsqlQuery, PipeChild};
use crate::exec::filters::text_filter;
use crate::fields::{STATUS_CODE, matches_unset_status, stored_values_by_name};

/// A filter tests whether spans have `status_code`.
#[derive(Debug, thiserror::Error)]
#[error("every span has status_code, which is 0 if it is unset: write status_code:=unset or status_code:!=unset")]
pub struct StatusPresenceTest;

impl LogsqlQuery {
    /// Fails if this query or a subquery has such a test. [`Self::adapt_to_spans`] must precede it.
    pub fn reject_status_presence_tests(&mut self) -> Result<(), StatusPresenceTest> {
        let mut is_found = false;
        self.for_each_query(&mut |query| {
            is_found |= has_presence_test(&query.filter);
            for pipe in &mut query.pipes {
                pipe.for_each_part(&mut |part| {
                    if let PipeChild::Filter(filter) = part {
                        is_found |= has_presence_test(filter);
                    }
                });
            }
        });
        if is_found { Err(StatusPresenceTest) } else { Ok(()) }
    }
}

fn has_presence_test(filter: &LogsqlFilter) -> bool {
    match filter {
        LogsqlFilter::And(filters) | LogsqlFilter::Or(filters) => filters.iter().any(has_presence_test),
        LogsqlFilter::Not(filter) => has_presence_test(filter),
        LogsqlFilter::Field(field, test) => field == STATUS_CODE && is_presence_test(test),
        _ => false,
    }
}

fn is_presence_test(test: &FieldTest) -> bool {
    let Some(filter) = text_filter(test) else {
        return false;
    };
    if filter.matches("") {
        return !matches_unset_status(&filter);
    }
    // A list of all statuses says what it means.
    let statuses = stored_values_by_name(STATUS_CODE, |_| true);
    !matches!(test, FieldTest::In(_)) && statuses.iter().all(|status| filter.matches(status))
}

#[cfg(test)]
mod tests {
    use crate::{ParseContext, parse_query};

    #[test]
    fn only_tests_of_presence_are_rejected() {
        for (text, is_rejected) in [
            ("status_code:*", true),
            (r#"status_code:"""#, true),
            (r#"name:=x or status_code:!="""#, true),
            (r#"status_code:in("", error)"#, true),
            (r#"status_code:~".+""#, true),
            ("status_code:>=0", true),
            (
                "trace_id:in(* | limit 5 | filter status_code:* | fields trace_id)",
                true,
            ),
            ("status_code:=unset", false),
            ("status_code:!=0", false),
            ("status_code:<2", false),
            ("status_code:in(unset, ok, error)", false),
            (r#"kind:* status_message:"""#, false),
        ] {
            let mut query = parse_query(text, &ParseContext::at(0)).expect(text);
            query.adapt_to_spans().expect(text);
            assert_eq!(query.reject_status_presence_tests().is_err(), is_rejected, "{text}");
        }
    }
}
