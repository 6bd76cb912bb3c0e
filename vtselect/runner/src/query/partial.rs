//! Decides whether a result may be inexact, because data cannot be read or a limit is reached. By default, that depends
//! on whether its client displays the warning.

use super::ParamError;
use crate::http::UrlParams;
use clap::ValueEnum;
use common_macros::boxed_async;
use common_plan::contract::{CaveatReason, QueryCaveats, QueryContext, QueryError, QueryResultStream, SpanSource};
use common_plan::query::{QueryPlan, QueryShape};
use futures::{StreamExt as _, stream};
use std::future::ready;
use std::sync::Arc;

/// The request parameter that overrides the flag.
const ALLOW_PARTIAL_PARAM: &str = "allow_partial_response";

/// The kind of result that a query returns, which determines whether it may be partial by default.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ResultKind {
    /// Traces for a user to inspect, and the names to search them by, where some are better than none. The client
    /// displays their caveats.
    Traces,
    /// Rows, counts, rates and graphs, which users expect to be complete. The client displays that they are estimated.
    Numbers,
    /// Like `Traces`, in a format whose clients display no caveats. It is exact, or the request fails.
    PlainList,
    /// Like `Numbers`, in such a format.
    PlainNumbers,
}

impl ResultKind {
    /// Returns the kind for Jaeger, Tempo and Zipkin. Their clients display a warning only within an opened trace.
    pub fn for_plan(plan: &QueryPlan) -> Self {
        match plan.shape {
            QueryShape::TracesById(_) => Self::Traces,
            _ => Self::PlainList,
        }
    }

    /// Returns the kind for a client that displays the caveats in the headers.
    pub(super) fn with_caveats(self) -> Self {
        match self {
            Self::Traces | Self::PlainList => Self::Traces,
            Self::Numbers | Self::PlainNumbers => Self::Numbers,
        }
    }

    pub(super) fn is_plain(self) -> bool {
        matches!(self, Self::PlainList | Self::PlainNumbers)
    }
}

/// Which queries may return partial results (`--search.allowPartialResponse`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum)]
pub enum AllowPartial {
    #[value(alias = "false")]
    None,
    #[default]
    Traces,
    #[value(alias = "true")]
    All,
}

impl AllowPartial {
    /// True if a query may return a partial result. `requested` is the request's override, if any.
    pub fn allows(self, kind: ResultKind, requested: Option<bool>) -> bool {
        requested.unwrap_or(match self {
            Self::None => false,
            Self::Traces => kind == ResultKind::Traces,
            Self::All => true,
        })
    }
}

/// Fails the plans that omit data, evaluate a huge trace inexactly, or may count spans twice. Sources only add a caveat
/// for these.
pub(super) struct ExactSource {
    pub source: Arc<dyn SpanSource>,
    pub kind: ResultKind,
}

#[boxed_async]
impl SpanSource for ExactSource {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        // A catalog covers all days, so a doubt about any of them would disable every search form.
        if matches!(plan.shape, QueryShape::Catalog(_)) {
            return self.source.query(plan, context).await;
        }
        // Other plans return a truncated trace with its own warning.
        let needs_whole_traces = plan.shape.needs_whole_traces();
        // Duplicates change no list of values or edges, but a search may have a condition on the number of spans.
        let has_trace_conditions = needs_whole_traces && !matches!(plan.shape, QueryShape::ServiceGraph(_));
        let counts_spans = has_trace_conditions || self.kind == ResultKind::PlainNumbers;
        let caveats = context.caveats().clone();
        let parts = self.source.query(plan, context).await?;
        // A reader may stop after any part, and there may be none.
        let parts_and_end = parts.map(Some).chain(stream::iter([None]));
        let checked = parts_and_end.filter_map(move |part| {
            let truncation = caveats.first_truncation_cause().filter(|_| needs_whole_traces);
            let duplicates = double_counting_cause(&caveats).filter(|_| counts_spans);
            let cause = caveats.missing_data_cause().or(truncation).or(duplicates);
            let failure = cause.map(|cause| Err(inexact_error(&cause)));
            ready(failure.or(part))
        });
        Ok(checked.boxed())
    }
}

fn double_counting_cause(caveats: &QueryCaveats) -> Option<String> {
    let mut added = caveats.added().into_iter();
    let caveat = added.find(|caveat| caveat.reason == CaveatReason::DoubleCounting)?;
    Some(caveat.message)
}

pub(super) fn inexact_error(cause: &str) -> QueryError {
    QueryError::Unavailable(format!(
        "{cause}. Set allow_partial_response=1 to accept an incomplete result."
    ))
}

/// Parses `allow_partial_response=1|0`.
///
/// # Errors
/// Fails if the value is invalid.
pub(super) fn parse_allow_partial(params: &UrlParams) -> Result<Option<bool>, ParamError> {
    match params.get(ALLOW_PARTIAL_PARAM) {
        None => Ok(None),
        Some("1" | "t" | "T" | "true" | "True" | "TRUE") => Ok(Some(true)),
        Some("0" | "f" | "F" | "false" | "False" | "FALSE") => Ok(Some(false)),
        Some(other) => Err(ParamError::unexpected(ALLOW_PARTIAL_PARAM, "1 or 0", other)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_parameter_overrides_the_flag() {
        use ResultKind::{Numbers, Traces};
        for (flag, traces, numbers) in [
            (AllowPartial::None, false, false),
            (AllowPartial::Traces, true, false),
            (AllowPartial::All, true, true),
        ] {
            assert_eq!(
                (flag.allows(Traces, None), flag.allows(Numbers, None)),
                (traces, numbers)
            );
            assert!(flag.allows(Numbers, Some(true)) && !flag.allows(Traces, Some(false)));
        }
        let parse = |query| parse_allow_partial(&UrlParams::parse(Some(query)));
        assert_eq!(parse("x=1"), Ok(None));
        assert_eq!(parse("allow_partial_response=1"), Ok(Some(true)));
        assert_eq!(parse("allow_partial_response=0"), Ok(Some(false)));
        assert_eq!(parse("allow_partial_response=True"), Ok(Some(true)));
        assert!(parse("allow_partial_response=maybe").is_err());
        assert_eq!(AllowPartial::from_str("true", false), Ok(AllowPartial::All));
        assert_eq!(AllowPartial::from_str("false", false), Ok(AllowPartial::None));
    }
}
