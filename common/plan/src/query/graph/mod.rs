//! The service graph: which services call each other, with call counts, latencies and errors.
//!
//! [`CallMatcher`] defines what a call is, once the [parents](common_model::span::parents) are resolved. A plan's
//! time range and filter apply to the span that represents the call: the server span or, if none was recorded, the
//! client span. The other spans of the trace may be outside the range. The querying node applies conditions on the
//! environment, which is the caller's ([`CallEnvironments`]), and completes the [names of databases](name_databases).
//!
//! If a consumer only links to its producer, the spans of a message are in two traces, which may be on two nodes. A
//! store reports such links as [`ConnectionType::Linked`], and the querying node looks up the producers.
//!
//! The result is [`AggregateGroups`] whose keys start with the names of both services and the [`ConnectionType`].

mod databases;
mod edge;
mod environment;
mod links;
mod pairing;
mod peer;
mod service_edge;
mod shared_ids;
#[cfg(test)]
mod tests;
mod trace_calls;

use super::derived::{DerivedField, HTTP_STATUS_KEYS};
use super::rows::check_single_valued;
use super::states::{Count, Quantile, State, StateMut, Sum};
use super::{AggregateGroups, Column, GroupKey, GroupKeyValue, SpanField};
use crate::contract::QueryError;
use common_model::time::UnixNanos;
use serde::{Deserialize, Serialize};
use std::time::Duration;

pub use databases::{name_databases, stored_database_name, without_database_qualifiers};
pub use edge::CallGroup;
pub use environment::{
    CallEnvironments, ENVIRONMENT_KEYS, environment_keys, split_environment_conditions, tests_environment,
};
pub use links::{MESSAGING_OPERATION_KEYS, RECEIVE_OPERATION, message_link_filter, message_links};
pub use pairing::{CallMatcher, GraphSpan, PairedCall};
pub use peer::{
    DATABASE_KEYS, DATABASE_SYSTEM_KEYS, DB_NAMESPACE_KEY, OLD_HOST_KEYS, PEER_ADDRESS_KEY, PEER_PORT_KEY,
    PEER_SERVICE_KEYS, PORT_KEYS, SERVER_ADDRESS_KEY, SERVER_PORT_KEY,
};
pub use service_edge::{OTHER_ADDRESSES, ServiceEdge};
pub use shared_ids::SharedIdDetector;
pub use trace_calls::add_trace_calls;

/// Groups calls by their services, and computes states for each group.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct ServiceGraphQuery {
    /// Additional group-by keys, after the two services and the connection type.
    pub by: Vec<CallKey>,
    pub functions: Vec<CallFunction>,
}

/// A group-by key for calls.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct CallKey {
    #[serde(rename = "of")]
    pub side: CallSide,
    /// Has no value if that side of the call has no span.
    pub key: GroupKey,
}

impl CallKey {
    /// Returns a key without buckets.
    pub fn new(side: CallSide, column: Column) -> Self {
        let key = GroupKey { column, bucket: None };
        Self { side, key }
    }
}

/// One of the spans of a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CallSide {
    Client,
    Server,
    /// The span that represents the call: the server span if there is one, otherwise the client span.
    Call,
}

/// An aggregate function over the calls in a group. Times are span durations in nanoseconds. If one side did not record
/// the call, the other side's duration is used.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CallFunction {
    /// Number of calls. `Count`
    Calls,
    /// Number of calls with the status `ERROR` on either side. The caller's span counts only if it covers exactly the call,
    /// because a span that does more can fail for other reasons. `Count`
    Failed,
    /// Total duration. `Sum`
    Time(CallSide),
    /// Distribution of durations, for quantiles. `Quantile`
    Times(CallSide),
    /// Number of calls that took at most `nanos`. `Count`
    Within { side: CallSide, nanos: u64 },
    /// Distribution of the [`message_wait_nanos`] of messages, for quantiles. Other calls have no wait time. `Quantile`
    Waits,
    /// Number of calls that only the caller recorded. Calls whose target is known only by its address appear in the
    /// graph only if this function is requested: a service may call any number of addresses, and each would become a
    /// metric series. `Count`
    #[serde(rename = "Unanswered")]
    ClientOnly,
}

/// The kind of a call. Group keys contain its numeric value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum ConnectionType {
    /// From one service to another.
    Direct = 1,
    /// Through a message queue.
    Messaging = 2,
    /// To a database
    Database = 3,
    /// From a caller that records no spans.
    FromOutside = 4,
    /// To a service that records no spans.
    ToOutside = 5,
    /// Not yet a call: a link from a consumer span to the span that sent its message.
    Linked = 6,
}

/// The measurements of one call. Times are in nanoseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CallMeasurement {
    pub failed: bool,
    pub client_time: i64,
    pub server_time: i64,
    /// Time spent in the queue. Only set for messages.
    pub wait: Option<i64>,
    /// True if the callee recorded a span.
    pub has_server_span: bool,
}

/// Returns the nanoseconds from the end of the span that sent a message to the start of the span that consumed it.
/// Returns 0 if the consumer started earlier, which happens if the sender waits for the broker's acknowledgment or if
/// clocks are skewed.
pub fn message_wait_nanos(sender_start: UnixNanos, sender_duration: i64, consumer_start: UnixNanos) -> i64 {
    let sent = sender_start.0.saturating_add(sender_duration.cast_unsigned());
    i64::try_from(consumer_start.0.saturating_sub(sent)).unwrap_or(i64::MAX)
}

impl CallMeasurement {
    pub fn time(&self, side: CallSide) -> i64 {
        match side {
            CallSide::Client => self.client_time,
            CallSide::Server | CallSide::Call => self.server_time,
        }
    }
}

impl ConnectionType {
    const ALL: [Self; 6] = [
        Self::Direct,
        Self::Messaging,
        Self::Database,
        Self::FromOutside,
        Self::ToOutside,
        Self::Linked,
    ];

    /// Returns the group key component for this connection type.
    pub fn key(self) -> GroupKeyValue<'static> {
        GroupKeyValue::Int(self as i64)
    }

    /// True if the client of such calls is a service that records spans.
    fn has_client_span(self) -> bool {
        !matches!(self, Self::FromOutside | Self::Linked)
    }

    /// True if the server of such calls is a service that records spans.
    fn has_server_span(self) -> bool {
        !matches!(self, Self::Database | Self::ToOutside)
    }

    fn from_key(key: GroupKeyValue<'_>) -> Option<Self> {
        Self::ALL.into_iter().find(|connection| connection.key() == key)
    }
}

/// Spans that start up to this long before or after the time range are considered as children of spans in it. Parents
/// are found at any distance.
pub const CHILD_SEARCH_MARGIN: Duration = Duration::from_secs(600);

/// The client name for a call whose caller recorded no span and is not named by any attribute.
pub const UNKNOWN_CALLER: &str = "user";

/// Number of values that every group key starts with: client, server and connection type.
pub const KEY_PREFIX_LEN: usize = 3;

impl ServiceGraphQuery {
    /// Returns the query for [`ServiceEdge`]s without wait times, client times and addresses.
    pub fn summary() -> Self {
        Self {
            by: Vec::new(),
            functions: vec![
                CallFunction::Calls,
                CallFunction::Failed,
                CallFunction::Times(CallSide::Server),
            ],
        }
    }

    /// Returns the query for [`ServiceEdge`]s with all details.
    pub fn details() -> Self {
        let [http_status, old_http_status] = HTTP_STATUS_KEYS.map(Column::span);
        // `ServiceEdge` reads the keys in this order.
        let keys = [
            (CallSide::Client, DerivedField::Peer.column()),
            (CallSide::Client, Column::span(SERVER_PORT_KEY)),
            (CallSide::Client, http_status),
            (CallSide::Client, old_http_status),
            (CallSide::Server, Column::Field(SpanField::StatusCode)),
        ];
        let mut functions = Self::summary().functions;
        functions.extend([
            CallFunction::Waits,
            CallFunction::ClientOnly,
            CallFunction::Times(CallSide::Client),
        ]);
        Self {
            by: keys.map(|(side, column)| CallKey::new(side, column)).into(),
            functions,
        }
    }

    /// Returns [`Self::details`] with a key by which the edges count every [failure](super::derived::Outcome). Metrics
    /// do without it, because they keep the sender's status.
    pub fn details_with_outcomes() -> Self {
        let mut query = Self::details();
        query
            .by
            .push(CallKey::new(CallSide::Call, DerivedField::Outcome.column()));
        query
    }

    /// Returns [`Self::details_with_outcomes`] with keys by which the edges know whether they cross environments.
    pub fn details_with_environments() -> Self {
        let mut query = Self::details_with_outcomes();
        query.by.extend(
            [CallSide::Client, CallSide::Server]
                .into_iter()
                .flat_map(environment_keys),
        );
        query
    }

    /// True if an address alone is enough to identify the target of a client's call.
    pub fn includes_address_peers(&self) -> bool {
        self.functions.contains(&CallFunction::ClientOnly)
    }

    /// True if the query computes wait times, which requires span start times.
    pub fn has_waits(&self) -> bool {
        self.functions.contains(&CallFunction::Waits)
    }

    /// Returns the result for an input without calls.
    pub fn empty_groups(&self) -> AggregateGroups {
        AggregateGroups::new(KEY_PREFIX_LEN + self.by.len(), &self.new_states())
    }

    /// Returns the initial states of a group.
    pub fn new_states(&self) -> Vec<State> {
        self.functions.iter().map(|function| function.new_state()).collect()
    }

    /// Adds a call to a group `times` times.
    pub fn add_call(&self, groups: &mut AggregateGroups, group: usize, call: CallMeasurement, times: u64) {
        for (function_index, function) in self.functions.iter().enumerate() {
            let state = groups
                .states_mut(function_index)
                .and_then(|states| states.get_mut(group));
            match (*function, state) {
                (CallFunction::Calls, Some(StateMut::Count(count))) => count.add(times),
                (CallFunction::Failed, Some(StateMut::Count(count))) if call.failed => count.add(times),
                (CallFunction::Within { side, nanos }, Some(StateMut::Count(count))) => {
                    count.add(u64::from(call.time(side).cast_unsigned() <= nanos) * times);
                }
                (CallFunction::Time(side), Some(StateMut::Sum(sum))) => {
                    sum.update_total(i128::from(call.time(side)) * i128::from(times), times);
                }
                (CallFunction::Times(side), Some(StateMut::Quantile(quantile))) => {
                    quantile.update_times(times, |once| once.update_i64(call.time(side)));
                }
                (CallFunction::Waits, Some(StateMut::Quantile(quantile))) => {
                    if let Some(wait) = call.wait {
                        quantile.update_times(times, |once| once.update_i64(wait));
                    }
                }
                (CallFunction::ClientOnly, Some(StateMut::Count(count))) if !call.has_server_span => count.add(times),
                _ => {}
            }
        }
    }

    /// Fails if the query uses a multi-valued column.
    pub(super) fn check(&self) -> Result<(), QueryError> {
        self.by.iter().try_for_each(|by| check_single_valued(&by.key.column))
    }
}

impl CallFunction {
    fn new_state(self) -> State {
        match self {
            Self::Calls | Self::Failed | Self::Within { .. } | Self::ClientOnly => Count::default().into(),
            Self::Time(_) => Sum::default().into(),
            Self::Times(_) | Self::Waits => Quantile::default().into(),
        }
    }
}
