//! Rollups of the calls between services: their series, and which service graph queries they can answer. `graph` finds
//! the calls.

use super::durations::BucketRange;
use super::plan::{CellFunction, KeyPart, MatchedSeries, RollupPlan};
use super::representative::Representative;
use super::spans::{SpanSeries, common_dimensions, depends_only_on, distinct_series, encode};
use crate::leaf::aggregate::matched_rows::MatchedRows;
use crate::leaf::query::LeafQuery;
use crate::leaf::weights::RowWeight;
use common_model::span::SpanKind;
use common_plan::contract::QueryContext;
use common_plan::query::eval::{self, CompiledFilter};
use common_plan::query::graph::{
    CallFunction, CallKey, CallMeasurement, CallSide, ServiceGraphQuery, environment_keys,
};
use common_plan::query::parts::TimeRanges;
use common_plan::query::{Column, GroupKeyValue, Predicate, SpanField, SpanFilter, trace_sample};
use hashbrown::HashMap;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rollup::{OwnedSeriesKey, Projection, RollupBuilder, RollupKind, SeriesKey};
use vtstorage_format::rows::RowSource;

/// The durations of a call, as indexes into those of a cell.
const SERVER_TIME: usize = 0;
const CLIENT_TIME: usize = 1;
const WAIT_TIME: usize = 2;

pub(in crate::leaf::aggregate) type CallRollupBuilder = RollupBuilder<3>;

/// Number of values that every group key starts with: client, server and connection type.
const EDGE_KEY_COUNT: usize = 3;

/// Returns the durations that a rollup records of a call.
pub(in crate::leaf::aggregate) fn call_durations(call: &CallMeasurement) -> [u64; 3] {
    [call.server_time, call.client_time, call.wait.unwrap_or_default()].map(i64::cast_unsigned)
}

/// Returns the distinct [dimensions](CallKeyParts::dimensions) of the matched rows, and the index of each row's among
/// them.
pub(in crate::leaf::aggregate) fn call_dimensions(
    source: &mut dyn RowSource,
    matched: &MatchedRows<'_>,
) -> Result<(Vec<Vec<u8>>, Vec<u32>), StorageError> {
    let (series, indexes) = distinct_series(source, matched, &common_dimensions(), &[], &HashMap::new())?;
    Ok((series.iter().map(encode).collect::<Result<_, _>>()?, indexes))
}

/// The properties that all calls of a series share, in addition to the rest of [`CallKeyParts`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(in crate::leaf::aggregate) struct CallSeries {
    failed: bool,
    has_server_span: bool,
    has_wait: bool,
    /// Such calls exist only for queries that [include](ServiceGraphQuery::includes_address_peers) them.
    is_to_address: bool,
    weight: RowWeight,
}

/// What the details of a series are. A consumer's call is counted in one series of each kind, so that names with ids
/// in them cannot take the details of the service graph.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum CallDetails {
    /// The group keys of [`ServiceGraphQuery::details`].
    Graph,
    ConsumerName,
}

/// The [common part](SeriesKey::common) of the key of a series. Changing it changes the format of rollups.
#[derive(Serialize, Deserialize)]
struct CallKeyParts<'k> {
    series: CallSeries,
    details: CallDetails,
    /// The first values of a group key.
    edge: &'k [u8],
    /// The encoded [`SpanSeries`] of the span that represents the call, without details.
    dimensions: &'k [u8],
    /// The values of the client's [`environment_keys`].
    client_environment: &'k [u8],
}

impl CallSeries {
    pub(in crate::leaf::aggregate) fn new(call: &CallMeasurement, is_to_address: bool, weight: RowWeight) -> Self {
        Self {
            failed: call.failed,
            has_server_span: call.has_server_span,
            has_wait: call.wait.is_some(),
            is_to_address,
            weight,
        }
    }

    /// Returns the keys of the series that count a call. `group_key` is its key in [`ServiceGraphQuery::details`], and
    /// `consumer_name` a component of a group key.
    pub(in crate::leaf::aggregate) fn keys(
        self,
        group_key: &[u8],
        dimensions: &[u8],
        client_environment: &[u8],
        consumer_name: Option<&[u8]>,
    ) -> Result<Vec<OwnedSeriesKey>, StorageError> {
        let values: Vec<Vec<u8>> = GroupKeyValue::decode_key(group_key)
            .map(GroupKeyValue::to_bytes)
            .collect();
        let (edge, graph_details) = values.split_at(EDGE_KEY_COUNT.min(values.len()));
        // The service that is folded is the one whose spans have the details.
        let key = |details: CallDetails, service: usize, detail_values: Vec<u8>| {
            let parts = CallKeyParts {
                series: self,
                details,
                edge: &edge.concat(),
                dimensions,
                client_environment,
            };
            Ok(OwnedSeriesKey {
                service: encode(&(details, edge.get(service)))?,
                common: encode(&parts)?,
                details: detail_values,
            })
        };
        let by_name = consumer_name.map(|name| key(CallDetails::ConsumerName, 1, name.to_vec()));
        let for_graph = key(CallDetails::Graph, 0, graph_details.concat());
        std::iter::once(for_graph).chain(by_name).collect()
    }

    fn is_included_in(self, function: &CallFunction) -> bool {
        match function {
            CallFunction::Failed => self.failed,
            CallFunction::ClientOnly => !self.has_server_span,
            CallFunction::Waits => self.has_wait,
            CallFunction::Calls | CallFunction::Time(_) | CallFunction::Times(_) | CallFunction::Within { .. } => true,
        }
    }
}

/// Where a series has the value of one of a plan's group keys.
enum CallKeySource {
    /// An index into the values of the edge, followed by the client's environment and the details.
    Stored(usize),
    /// A dimension of the span that represents the call.
    Dimension(CallKey),
}

/// Interprets series for one plan.
struct CallSeriesMatcher {
    graph_query: ServiceGraphQuery,
    filter: CompiledFilter,
    dimensions: Vec<Column>,
    details: CallDetails,
    key_sources: Vec<CallKeySource>,
    context: QueryContext,
}

impl CallSeriesMatcher {
    /// If the plan counts the calls of a series, returns its key and a span that stands for those that represent them.
    fn select<'k>(&self, key: SeriesKey<'k>) -> Option<(CallKeyParts<'k>, Representative)> {
        let parts: CallKeyParts<'k> = postcard::from_bytes(key.common).ok()?;
        if parts.details != self.details || (parts.series.is_to_address && !self.graph_query.includes_address_peers()) {
            return None;
        }
        let span = postcard::from_bytes::<SpanSeries>(parts.dimensions).ok()?;
        let span = span.representative(&self.dimensions);
        eval::matches(&self.filter, &span).then_some((parts, span))
    }

    fn match_series(&self, key: SeriesKey<'_>) -> Option<MatchedSeries> {
        let (parts, span) = self.select(key)?;
        let series = parts.series;
        let stored = [parts.edge, parts.client_environment, key.details].concat();
        let stored: Vec<GroupKeyValue<'_>> = GroupKeyValue::decode_key(&stored).collect();
        let key_value = |source: &CallKeySource| {
            let mut bytes = Vec::new();
            match source {
                CallKeySource::Stored(index) => stored.get(*index)?.write(&mut bytes),
                CallKeySource::Dimension(by) if by.side == CallSide::Server && !series.has_server_span => {
                    GroupKeyValue::Missing.write(&mut bytes);
                }
                CallKeySource::Dimension(by) => span.write_key(&by.key, &mut bytes),
            }
            Some(bytes)
        };
        let functions = self.graph_query.functions.iter();
        Some(MatchedSeries {
            key_values: self.key_sources.iter().map(key_value).collect::<Option<_>>()?,
            is_included: functions.map(|function| series.is_included_in(function)).collect(),
            weight: series.weight.for_query(&self.context),
        })
    }
}

/// Returns the plan for a service graph query, or `None` if rollups cannot answer it.
pub(in crate::leaf::aggregate) fn plan_for_calls(
    query: &LeafQuery,
    graph_query: &ServiceGraphQuery,
    hidden_starts: TimeRanges,
) -> Option<RollupPlan> {
    let filter = &trace_sample::for_rollups(&query.plan.filter);
    let dimensions = common_dimensions();
    if !depends_only_on(filter, &dimensions) {
        return None;
    }
    let name = CallKey::new(CallSide::Call, Column::Field(SpanField::Name));
    let (details, detail_keys) = if graph_query.by.contains(&name) && selects_only_consumers(filter) {
        (CallDetails::ConsumerName, vec![name])
    } else {
        (CallDetails::Graph, ServiceGraphQuery::details().by)
    };
    let common_keys = environment_keys(CallSide::Client);
    let mut key_sources: Vec<CallKeySource> = (0..EDGE_KEY_COUNT).map(CallKeySource::Stored).collect();
    let mut keys: Vec<KeyPart> = key_sources.iter().map(|_| KeyPart::Series).collect();
    let mut projection = Projection::Services;
    for by in &graph_query.by {
        if by.side != CallSide::Client && dimensions.contains(&by.key.column) {
            key_sources.push(CallKeySource::Dimension(by.clone()));
        } else if let Some(index) = common_keys.iter().chain(&detail_keys).position(|stored| stored == by) {
            key_sources.push(CallKeySource::Stored(EDGE_KEY_COUNT + index));
            if index >= common_keys.len() {
                projection = Projection::Operations;
            }
        } else {
            keys.push(KeyPart::time_bucket(&by.key).filter(|_| by.side == CallSide::Call)?);
            continue;
        }
        keys.push(KeyPart::Series);
    }
    let matcher = Arc::new(CallSeriesMatcher {
        graph_query: graph_query.clone(),
        filter: filter.compile().ok()?,
        dimensions,
        details,
        key_sources,
        context: query.context.clone(),
    });
    let for_folded = matcher.clone();
    Some(RollupPlan {
        kind: RollupKind::Calls,
        projection,
        keys,
        functions: graph_query.functions.iter().map(cell_function).collect::<Option<_>>()?,
        durations: BucketRange::ALL,
        hidden_starts,
        match_series: Box::new(move |key: SeriesKey<'_>| matcher.match_series(key)),
        may_match_folded: Box::new(move |key: SeriesKey<'_>| for_folded.select(key).is_some()),
    })
}

fn selects_only_consumers(filter: &SpanFilter) -> bool {
    match filter {
        SpanFilter::And(parts) => parts.iter().any(selects_only_consumers),
        SpanFilter::Test(Column::Field(SpanField::Kind), Predicate::Int { min, max }) => {
            [*min, *max] == [SpanKind::CONSUMER.0.into(); 2]
        }
        _ => false,
    }
}

fn cell_function(function: &CallFunction) -> Option<CellFunction> {
    let measure = |side: CallSide| match side {
        CallSide::Client => CLIENT_TIME,
        CallSide::Server | CallSide::Call => SERVER_TIME,
    };
    Some(match *function {
        CallFunction::Calls | CallFunction::Failed | CallFunction::ClientOnly => {
            CellFunction::Count(SERVER_TIME, BucketRange::ALL)
        }
        CallFunction::Within { side, nanos } => {
            CellFunction::Count(measure(side), BucketRange::exactly(0..=nanos.into())?)
        }
        CallFunction::Time(side) => CellFunction::Sum(measure(side)),
        CallFunction::Times(side) => CellFunction::Quantile(measure(side)),
        CallFunction::Waits => CellFunction::Quantile(WAIT_TIME),
    })
}
