//! Calls by group, and what they add to the states of their groups.

use super::spans::{Fact, Spans};
use super::values::{NOTHING, UNKNOWN, Values};
use crate::leaf::aggregate::accumulator::Accumulator;
use crate::leaf::aggregate::grouping::Grouping;
use common::query::KeyList;
use common::query::graph::{Call, CallFunction, Connection, GraphQuery, Measured, Side, waited};
use common::query::states::StateMut;
use hashbrown::HashMap;

/// The calls between some spans.
pub(super) struct Calls<'s> {
    what: &'s GraphQuery,
    /// The values that the codes of the spans refer to
    values: &'s Values,
    /// By the numbers of the parts of their keys
    groups: HashMap<Box<[u32]>, u32>,
    keys: KeyList,
    calls: Vec<CountedCall>,
    /// Those that stand for others, with their weights
    weighted: Vec<(CountedCall, u32)>,
    /// For reuse
    key: Vec<u32>,
}

struct CountedCall {
    group: u32,
    measured: Measured,
}

impl<'s> Calls<'s> {
    pub(super) fn new(what: &'s GraphQuery, values: &'s Values) -> Self {
        Self {
            what,
            values,
            groups: HashMap::new(),
            keys: KeyList::default(),
            calls: Vec::new(),
            weighted: Vec::new(),
            key: Vec::new(),
        }
    }

    /// Adds a call, if it counts. `locate` gives the list and the number of the span at a place of the trace.
    pub(super) fn add<'l>(&mut self, call: &Call, locate: impl Fn(u32) -> Option<(&'l Spans, usize)>) {
        let client = call.client.and_then(&locate);
        let server = call.server.and_then(&locate);
        let fact = |span: Option<(&Spans, usize)>| span.and_then(|(spans, span)| spans.facts.get(span).copied());
        let (of_client, of_server) = (fact(client), fact(server));
        let Some(of_call) = of_server.or(of_client).filter(|fact| fact.counts) else {
            return;
        };
        let node = |span: Option<(&'l Spans, usize)>| span.and_then(|(spans, span)| spans.nodes.get(span));
        let names = match (node(client), node(server)) {
            (Some(client), Some(server)) => [client.service, server.service],
            (Some(client), None) => [client.service, client.peer],
            (None, Some(server)) if server.peer == NOTHING => [UNKNOWN, server.service],
            (None, Some(server)) => [server.peer, server.service],
            (None, None) => return,
        };
        self.key.clear();
        self.key.extend(names);
        self.key.push(call.connection as u32);
        for (number, by) in self.what.by.iter().enumerate() {
            let span = match by.of {
                Side::Client => client,
                Side::Server => server,
                Side::Call => server.or(client),
            };
            self.key
                .push(span.map_or(NOTHING, |(spans, span)| spans.key(number, span)));
        }
        let group = self.group(call);
        let server_time = of_call.duration;
        let timed = of_client.filter(|_| call.is_timed);
        let failed = |fact: Option<Fact>| fact.is_some_and(|fact| fact.failed);
        let message = of_client
            .zip(of_server)
            .filter(|_| call.connection == Connection::Messaging);
        let counted = CountedCall {
            group,
            measured: Measured {
                failed: failed(timed) || failed(of_server),
                client_time: timed.map_or(server_time, |client| client.duration),
                server_time,
                wait: message.map(|(sender, consumer)| waited(sender.start, sender.duration, consumer.start)),
                is_answered: of_server.is_some(),
            },
        };
        match of_call.weight {
            None => self.calls.push(counted),
            Some(weight) => self.weighted.push((counted, weight.get())),
        }
    }

    /// The number of the group with the key that was made last.
    fn group(&mut self, call: &Call) -> u32 {
        if let Some(group) = self.groups.get(self.key.as_slice()) {
            return *group;
        }
        let group = self.keys.len() as u32;
        self.groups.insert(self.key.as_slice().into(), group);
        let values = self.values;
        self.keys.push_with(|bytes| {
            for (place, code) in self.key.iter().enumerate() {
                match place {
                    CONNECTION => call.connection.key().write(bytes),
                    _ => bytes.extend_from_slice(values.bytes(*code)),
                }
            }
        });
        group
    }

    /// Adds what the calls say to the states of their groups, and tells whether any had a weight.
    pub(super) fn add_to(self, all: &mut Accumulator) -> bool {
        let has_weights = !self.weighted.is_empty();
        for (call, weight) in &self.weighted {
            let place = all.place(self.keys.get(call.group as usize));
            self.what
                .add_call(all.groups_mut(), place, call.measured, u64::from(*weight));
        }
        all.added(self.weighted.len());
        self.add_single_calls(all);
        has_weights
    }

    fn add_single_calls(self, all: &mut Accumulator) {
        let mut counts = vec![0; self.keys.len()];
        for call in &self.calls {
            if let Some(count) = counts.get_mut(call.group as usize) {
                *count += 1;
            }
        }
        let grouping = Grouping {
            by_place: None,
            counts,
            keys: self.keys,
        };
        let places = all.places(&grouping);
        for (number, function) in self.what.functions.iter().enumerate() {
            let mut states = all.states(number, &places);
            let times = match function {
                CallFunction::Times(side) => Some(list(&self.calls, places.len(), |call| Some(call.time(*side)))),
                CallFunction::Waits => Some(list(&self.calls, places.len(), |call| call.wait)),
                _ => None,
            };
            if let Some(times) = times {
                for (group, times) in times.iter().enumerate() {
                    if let Some(StateMut::Quantile(state)) = states.get(group) {
                        state.update_i64s(times);
                    }
                }
                continue;
            }
            let totals = totals(&self.calls, *function, &grouping.counts).into_iter().enumerate();
            for ((group, total), calls) in totals.zip(&grouping.counts) {
                match states.get(group) {
                    Some(StateMut::Count(count)) => count.add(total as u64),
                    Some(StateMut::Sum(sum)) => sum.update_total(total, *calls),
                    _ => {}
                }
            }
        }
        all.added(self.calls.len());
    }
}

/// What all calls add to a number or a sum, by group. There are many calls for each function: what it is is looked at once.
fn totals(calls: &[CountedCall], function: CallFunction, counts: &[u64]) -> Vec<i128> {
    let groups = counts.len();
    match function {
        CallFunction::Calls => counts.iter().map(|count| i128::from(*count)).collect(),
        CallFunction::Failed => sum(calls, groups, |call| call.failed.into()),
        CallFunction::Within { side, nanos } => {
            sum(calls, groups, |call| (call.time(side).cast_unsigned() <= nanos).into())
        }
        CallFunction::Unanswered => sum(calls, groups, |call| (!call.is_answered).into()),
        CallFunction::Time(side) => sum(calls, groups, |call| call.time(side).into()),
        CallFunction::Times(_) | CallFunction::Waits => Vec::new(),
    }
}

/// The times of those calls that have one, by group.
fn list(calls: &[CountedCall], groups: usize, time: impl Fn(&Measured) -> Option<i64>) -> Vec<Vec<i64>> {
    let mut times = vec![Vec::new(); groups];
    for call in calls {
        if let Some(times) = times.get_mut(call.group as usize) {
            times.extend(time(&call.measured));
        }
    }
    times
}

fn sum(calls: &[CountedCall], groups: usize, number: impl Fn(&Measured) -> i128) -> Vec<i128> {
    let mut totals = vec![0; groups];
    for call in calls {
        if let Some(total) = totals.get_mut(call.group as usize) {
            *total += number(&call.measured);
        }
    }
    totals
}

/// The place of the connection in a key.
const CONNECTION: usize = 2;
