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
mod shared_ids;
#[cfg(test)]
mod tests;

use super::rows::check_column;
use super::states::{Count, Quantile, State, StateMut, Sum};
use super::{GroupKey, Groups, KeyValue};
use crate::contract::QueryError;
use serde::{Deserialize, Serialize};

pub use edge::{Edge, ServiceEdge};
pub use links::{OPERATIONS, RECEIVE, links_of_messages, may_have_links_of_messages};
pub use pairing::{Call, Node, Pairing, Parent};
pub use peer::{ADDRESS, DATABASE, NAMESPACE, PEERS, PORT, SERVER};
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
    /// The number of those with an error on either side. `Count`
    Failed,
    /// All times together. `Sum`
    Time(Side),
    /// The times, for quantiles. `Quantile`
    Times(Side),
    /// The number of those that took no longer. `Count`
    Within { side: Side, nanos: u64 },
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
    /// What [`ServiceEdge`] tells.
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
                    (0..times).for_each(|_| all.update_i64(call.time(side)));
                }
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
            Self::Calls | Self::Failed | Self::Within { .. } => Count::default().into(),
            Self::Time(_) => Sum::default().into(),
            Self::Times(_) => Quantile::default().into(),
        }
    }
}
