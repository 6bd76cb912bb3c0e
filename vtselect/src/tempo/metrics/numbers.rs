//! TraceQL metrics for those who want the numbers, and not Tempo's answer.

use super::super::error::ApiError;
use super::super::links;
use super::super::session::TempoSession;
use super::super::traceql::ast::{Body, Field, Query};
use super::Intervals;
use super::answer::{Answered, computed};
use super::request::{Request, attributes_by_hints, is_hinted};
use super::series::{LabelValue, NAME, Series};
use super::spans::Spans;
use crate::query::{Failure, PlainText, QuerySession};
use common::ids::TenantId;
use common::query::Filter;
use common::tenancy::OtherTenants;
use common::value::AttrValue;
use std::sync::Arc;

/// The answer to a query.
pub(crate) struct Numbers {
    pub(crate) series: Vec<LabelledNumbers>,
    /// Series with smaller numbers were left out
    pub(crate) is_cut: bool,
}

pub(crate) struct LabelledNumbers {
    /// Those that tell it from others
    pub(crate) labels: Vec<(Arc<str>, AttrValue)>,
    /// By interval; NaN where there is none
    pub(crate) values: Vec<f64>,
}

/// Answers with `most` series at most.
pub(crate) async fn numbers(
    session: Arc<QuerySession>,
    tenant: TenantId,
    query: Query,
    intervals: Intervals,
    most: usize,
) -> Result<Numbers, Failure<PlainText>> {
    let asking = TempoSession::new(session, OtherTenants::default());
    let answered = async {
        let query = links::resolved(&asking, tenant, intervals.range(), query).await?;
        let Body::Metrics(metrics) = query.body else {
            return Err(ApiError::bad_request("expected a metrics function, such as rate()"));
        };
        let request = Request {
            metrics,
            intervals,
            max_series: most,
            max_exemplars: 0,
            max_attributes: attributes_by_hints(&query.hints)?,
            extrapolates: is_hinted(&query.hints, "extrapolate")?,
        };
        let make = |answered: Answered| {
            Ok(Numbers {
                is_cut: answered.is_cut,
                series: answered.series.into_iter().map(labelled).collect(),
            })
        };
        computed(&asking, tenant, request, make).await
    };
    answered.await.map_err(ApiError::in_form)
}

fn labelled(series: Series) -> LabelledNumbers {
    let value = |value| match value {
        LabelValue::Text(text) => AttrValue::Str(text),
        LabelValue::Int(number) => number.into(),
        LabelValue::Double(number) => number.into(),
        LabelValue::Bool(value) => value.into(),
    };
    let labels = series.labels.into_iter().filter(|(name, _)| &**name != NAME);
    LabelledNumbers {
        labels: labels.map(|(name, of)| (name, value(of))).collect(),
        values: series.values,
    }
}

/// The spans that a condition holds for, as metrics count them. The filter may ask for the trace.
pub(crate) fn filter_of_field(field: &Field) -> Result<Filter, Failure<PlainText>> {
    Spans::condition(field).map_err(|error| ApiError::from(error).in_form())
}
