//! The service graph: which service calls which, how often, for how long, and what fails.
//!
//! [`Pairing`] says what a call is, after [`separate_sides`] for spans that share an id. Time range and filter of a plan are on the
//! span that stands for the call: the called one or, where nobody recorded that, the caller. A trace may lie outside the range with
//! its other spans.
//!
//! A message whose consumer only links to its producer has its spans in two traces, which may lie on two nodes. A store tells of such
//! links as [`Connection::Linked`], and who asks it finds the producers.
//!
//! The answer is [`Groups`]: their keys begin with the names of both services and the [`Connection`].

mod edge;
mod links;
mod pairing;
mod peer;
mod service_edge;
mod shared_ids;
#[cfg(test)]
mod tests;

use super::rows::check_column;
use super::states::{Count, Quantile, State, StateMut, Sum};
use super::{Column, GroupKey, Groups, KeyValue};
use crate::contract::QueryError;
use crate::time::UnixNanos;
use serde::{Deserialize, Serialize};

pub use edge::Edge;
pub use links::{OPERATIONS, RECEIVE, links_of_messages, may_have_links_of_messages};
pub use pairing::{Call, Node, Pairing, Parent};
pub use peer::{ADDRESS, DATABASE, NAMESPACE, PEERS, PORT, SERVER, SERVER_PORT};
pub use service_edge::{OTHER_ADDRESSES, ServiceEdge};
pub use shared_ids::{SharedIds, separate_sides};

/// Groups calls by their services, and computes states for each group.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct GraphQuery {
    /// Parts of the keys beyond services and connection
    pub by: Vec<CallKey>,
    pub functions: Vec<CallFunction>,
}

/// Something that calls are grouped by.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct CallKey {
    pub of: Side,
    /// Nothing where the span is not there
    pub key: GroupKey,
}

/// One of the spans of a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Side {
    Client,
    Server,
    /// The one that stands for the call
    Call,
}

/// What is computed of the calls in a group. Times are durations of spans in nanoseconds; where one side did not record the call,
/// it has the other's.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CallFunction {
    /// Their number. `Count`
    Calls,
    /// The number of those with an error on either side. A caller's span counts only if it is that of the call: one that does more
    /// fails for other reasons, too. `Count`
    Failed,
    /// All times together. `Sum`
    Time(Side),
    /// The times, for quantiles. `Quantile`
    Times(Side),
    /// The number of those that took no longer. `Count`
    Within { side: Side, nanos: u64 },
    /// How long messages [`waited`], for quantiles. Other calls have no such time. `Quantile`
    Waits,
    /// The number of those that only the caller recorded. Calls that nothing but an address names are in the graph only where this is
    /// asked for: a service may call any number of addresses, and each would be a series of metrics. `Count`
    Unanswered,
}

/// What kind of call it is; a group's key has the number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Connection {
    /// From service to service
    Direct = 1,
    /// By a queue
    Messaging = 2,
    /// To a database
    Database = 3,
    /// By somebody who records no spans
    FromOutside = 4,
    /// To a service that records no spans
    ToOutside = 5,
    /// No call yet, but a link by which the called span names who sent it a message
    Linked = 6,
}

/// What is measured of a call. Times are in nanoseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Measured {
    pub failed: bool,
    pub client_time: i64,
    pub server_time: i64,
    /// Of a message
    pub wait: Option<i64>,
    /// What was called recorded a span
    pub is_answered: bool,
}

/// The nanoseconds from the end of the span that sent a message to the start of the one that took it. It is 0 if that began earlier, as
/// it does where the sender waits for the broker's receipt, or where clocks differ.
pub fn waited(sender_start: UnixNanos, sender_duration: i64, consumer_start: UnixNanos) -> i64 {
    let sent = sender_start.0.saturating_add(sender_duration.cast_unsigned());
    i64::try_from(consumer_start.0.saturating_sub(sent)).unwrap_or(i64::MAX)
}

impl Measured {
    pub fn time(&self, side: Side) -> i64 {
        match side {
            Side::Client => self.client_time,
            Side::Server | Side::Call => self.server_time,
        }
    }
}

impl Connection {
    const ALL: [Self; 6] = [
        Self::Direct,
        Self::Messaging,
        Self::Database,
        Self::FromOutside,
        Self::ToOutside,
        Self::Linked,
    ];

    /// Its part of a group's key.
    pub fn key(self) -> KeyValue<'static> {
        KeyValue::Int(self as i64)
    }

    fn of_key(key: KeyValue<'_>) -> Option<Self> {
        Self::ALL.into_iter().find(|connection| connection.key() == key)
    }
}

/// The caller where nobody recorded the call and nothing names who made it.
pub const USER: &str = "user";

/// Values that each key begins with: client, server, connection.
const NAMES: usize = 3;

impl GraphQuery {
    /// What [`ServiceEdge`] tells, without waits and addresses.
    pub fn summary() -> Self {
        Self {
            by: Vec::new(),
            functions: vec![
                CallFunction::Calls,
                CallFunction::Failed,
                CallFunction::Times(Side::Server),
            ],
        }
    }

    /// All that [`ServiceEdge`] tells.
    pub fn details() -> Self {
        let of_client = |key| CallKey {
            of: Side::Client,
            key: GroupKey {
                column: Column::span(key),
                bucket: None,
            },
        };
        let mut functions = Self::summary().functions;
        functions.extend([CallFunction::Waits, CallFunction::Unanswered]);
        Self {
            by: [SERVER, SERVER_PORT].map(of_client).into(),
            functions,
        }
    }

    /// Whether an address is enough to name whom a client calls.
    pub fn names_by_address(&self) -> bool {
        self.functions.contains(&CallFunction::Unanswered)
    }

    /// Whether it takes the starts of spans to answer.
    pub fn has_waits(&self) -> bool {
        self.functions.contains(&CallFunction::Waits)
    }

    /// The groups of no calls.
    pub fn empty_groups(&self) -> Groups {
        Groups::new(NAMES + self.by.len(), &self.new_states())
    }

    /// The states of a group without calls.
    pub fn new_states(&self) -> Vec<State> {
        self.functions.iter().map(|function| function.new_state()).collect()
    }

    /// Adds a call to a group, so many times.
    pub fn add_call(&self, groups: &mut Groups, group: usize, call: Measured, times: u64) {
        for (number, function) in self.functions.iter().enumerate() {
            let state = groups.states_mut(number).and_then(|states| states.get_mut(group));
            match (*function, state) {
                (CallFunction::Calls, Some(StateMut::Count(count))) => count.add(times),
                (CallFunction::Failed, Some(StateMut::Count(count))) if call.failed => count.add(times),
                (CallFunction::Within { side, nanos }, Some(StateMut::Count(count))) => {
                    count.add(u64::from(call.time(side).cast_unsigned() <= nanos) * times);
                }
                (CallFunction::Time(side), Some(StateMut::Sum(sum))) => {
                    sum.update_total(i128::from(call.time(side)) * i128::from(times), times);
                }
                (CallFunction::Times(side), Some(StateMut::Quantile(all))) => {
                    all.update_times(times, |once| once.update_i64(call.time(side)));
                }
                (CallFunction::Waits, Some(StateMut::Quantile(all))) => {
                    if let Some(wait) = call.wait {
                        all.update_times(times, |once| once.update_i64(wait));
                    }
                }
                (CallFunction::Unanswered, Some(StateMut::Count(count))) if !call.is_answered => count.add(times),
                _ => {}
            }
        }
    }

    /// An error if a column has several values in a row.
    pub(super) fn check(&self) -> Result<(), QueryError> {
        self.by.iter().try_for_each(|by| check_column(&by.key.column))
    }
}

impl CallFunction {
    fn new_state(self) -> State {
        match self {
            Self::Calls | Self::Failed | Self::Within { .. } | Self::Unanswered => Count::default().into(),
            Self::Time(_) => Sum::default().into(),
            Self::Times(_) | Self::Waits => Quantile::default().into(),
        }
    }
}
