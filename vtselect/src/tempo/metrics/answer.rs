//! From the answers of storage to Tempo's messages. Series may be many and long: all of it is done on the threads of queries.

use super::super::TempoApi;
use super::super::error::ApiError;
use super::super::links;
use super::super::message::any_value::Value;
use super::super::message::{
    AnyValue, Exemplar, InstantSeries, KeyValue, PartialStatus, QueryInstantResponse, QueryRangeResponse, Sample,
    TimeSeries,
};
use super::super::request::Call;
use super::super::response::Progress;
use super::super::session::TempoSession;
use super::super::traceql::ast::{Body, Function, Metrics, Query};
use super::Intervals;
use super::combine::{by_labels, combined};
use super::function_answer::FunctionAnswer;
use super::request::{QueryKind, Request};
use super::series::{self, Label, LabelValue, Series, keep_largest, total};
use crate::http::ESTIMATED;
use common::contract::{QueryContext, QueryError};
use common::ids::TenantId;
use common::query::ScanStats;
use common::schedule::give_way;

/// An answered query.
pub(super) struct Answered {
    pub(super) series: Vec<Series>,
    pub(super) intervals: Intervals,
    pub(super) stats: ScanStats,
    /// Series were left out
    pub(super) is_cut: bool,
    /// Something could not be reached
    pub(super) partial: bool,
    query: QueryContext,
}

const NANOS_PER_MILLI: u64 = 1_000_000;

/// What memory is held for.
const COMPUTING: &str = "computing series";

/// Has the query of a call answered, and `make` the answer. The call then holds memory for it.
pub(super) async fn answered<T: Send + 'static>(
    api: &TempoApi,
    call: &Call,
    kind: QueryKind,
    make: impl FnOnce(Answered) -> Result<T, QueryError> + Send + 'static,
) -> Result<(T, TempoSession), ApiError> {
    let (request, asking) = begin(api, call, kind).await?;
    let made = computed(&asking, call.tenant, request, make).await?;
    Ok((made, asking))
}

/// Waits for a call's turn, and looks up what its query says of links.
pub(super) async fn begin(api: &TempoApi, call: &Call, kind: QueryKind) -> Result<(Request, TempoSession), ApiError> {
    let request = Request::new(call, kind)?;
    let asking = call.begin_counting(api).await?;
    let query = Query {
        body: Body::Metrics(request.metrics.clone()),
        hints: Vec::new(),
    };
    let resolved = links::resolved(&asking, call.tenant, request.intervals.range(), query).await?;
    let Body::Metrics(metrics) = resolved.body else {
        return Err(ApiError::unexpected());
    };
    Ok((Request { metrics, ..request }, asking))
}

/// Has a request answered, and `make` the answer.
pub(super) async fn computed<T: Send + 'static>(
    asking: &TempoSession,
    tenant: TenantId,
    request: Request,
    make: impl FnOnce(Answered) -> Result<T, QueryError> + Send + 'static,
) -> Result<T, ApiError> {
    let (answers, stats) = FunctionAnswer::ask_all(asking, tenant, &request.metrics, &request).await?;
    let (partial, query) = (asking.is_partial(), asking.context().clone());
    let compute = move || {
        let (series, is_cut) = series_of(&request.metrics, answers, request.max_series, &query)?;
        make(Answered {
            series,
            intervals: request.intervals,
            stats,
            is_cut,
            partial,
            query,
        })
    };
    Ok(asking.work(compute).await?)
}

/// The series of a query, and whether some were left out.
fn series_of(
    metrics: &Metrics,
    answers: Vec<FunctionAnswer>,
    wanted: usize,
    query: &QueryContext,
) -> Result<(Vec<Series>, bool), QueryError> {
    let (most, wanted) = match metrics {
        // Its series are few of each attribute, and belong together.
        Metrics::Of {
            function: Function::Compare(..),
            ..
        } => (usize::MAX, usize::MAX),
        Metrics::Of { .. } => (wanted, wanted),
        // What something is computed of cannot be left out.
        _ => (usize::MAX, wanted),
    };
    let hold = |bytes| query.reserve(bytes, COMPUTING);
    let (mut functions, mut is_cut) = (Vec::with_capacity(answers.len()), false);
    for answer in answers {
        let (series, some_are_missing) = answer.series(most, &hold)?;
        functions.push(series);
        is_cut |= some_are_missing;
    }
    give_way()?;
    let mut series = combined(metrics, functions.into_iter())?;
    give_way()?;
    if series.len() > wanted {
        is_cut = true;
        keep_largest(&mut series, wanted, |series| total(series.values.iter().copied()));
    }
    series.sort_by(by_labels);
    Ok((series, is_cut))
}

impl Answered {
    /// The limits of the query.
    pub(super) fn query(&self) -> &QueryContext {
        &self.query
    }

    fn status(&self) -> (PartialStatus, String) {
        let warning = self.query.partial().warning().filter(|_| self.partial);
        let cut = self
            .is_cut
            .then_some("the result is truncated: raise maxSeries to get more series");
        let missing = warning.as_deref().or(cut);
        // An estimate is complete: `PARTIAL` would tell clients that something is missing.
        let status = missing.map_or(PartialStatus::Complete, |_| PartialStatus::Partial);
        let estimated = self.query.thinned().is_set().then_some(ESTIMATED);
        (status, Vec::from_iter(missing.into_iter().chain(estimated)).join("; "))
    }

    /// Numbers by interval.
    pub(super) fn into_range(self) -> Result<QueryRangeResponse, QueryError> {
        let (status, message) = self.status();
        let mut series = Vec::with_capacity(self.series.len());
        for of in self.series {
            give_way()?;
            self.query.reserve(of.values.len() * size_of::<Sample>(), COMPUTING)?;
            series.push(time_series(of, &self.intervals));
        }
        Ok(QueryRangeResponse {
            series,
            metrics: Some(Progress::whole(self.stats, self.partial).into()),
            status: status.into(),
            message,
        })
    }

    /// One number for all of the time.
    pub(super) fn into_instant(self) -> Result<QueryInstantResponse, QueryError> {
        let (status, message) = self.status();
        let mut series = Vec::with_capacity(self.series.len());
        for of in self.series {
            give_way()?;
            if let Some(value) = of.value(0) {
                let labels = key_values(of.labels);
                series.push(InstantSeries { value, labels });
            }
        }
        Ok(QueryInstantResponse {
            series,
            metrics: Some(Progress::whole(self.stats, self.partial).into()),
            status: status.into(),
            message,
        })
    }
}

fn time_series(series: Series, intervals: &Intervals) -> TimeSeries {
    let sample = |(timestamp_ms, value)| Sample { value, timestamp_ms };
    let exemplar = |exemplar: &series::Exemplar| {
        let value = series.value(exemplar.interval)?;
        Some(Exemplar {
            value: exemplar.value.unwrap_or(value),
            labels: key_values(exemplar.labels.clone()),
            timestamp_ms: (exemplar.start / NANOS_PER_MILLI).cast_signed(),
        })
    };
    TimeSeries {
        samples: series.samples(intervals).map(sample).collect(),
        exemplars: series.exemplars.iter().filter_map(exemplar).collect(),
        labels: key_values(series.labels),
    }
}

fn key_values(labels: Vec<Label>) -> Vec<KeyValue> {
    let key_value = |(name, value): Label| {
        let value = match value {
            LabelValue::Text(text) => Value::StringValue(text.to_string()),
            LabelValue::Int(number) => Value::IntValue(number),
            LabelValue::Double(number) => Value::DoubleValue(number),
            LabelValue::Bool(value) => Value::BoolValue(value),
        };
        KeyValue {
            key: name.to_string(),
            value: Some(AnyValue { value: Some(value) }),
        }
    };
    labels.into_iter().map(key_value).collect()
}
