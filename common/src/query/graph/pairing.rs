//! What is a call, by the spans of a trace.
//!
//! - **Called** is a span of a kind that says so (server, consumer), and any span whose parent is of another service.
//! - Its **caller** is the nearest span above it that makes calls (client, producer), as far up as the service of its parent goes:
//!   an internal span around a request is no end of the call. If that service recorded no such span, the parent is the caller.
//! - What is below a called span in the same service is a part of that call, and none by itself. So is what is beside it: a server
//!   that has the id of its client's span may send what it did before it tells that.
//! - A span that makes calls and names a **database** is a call by itself.
//! - A root that is called was called **from outside**. A span that makes calls, names whom it calls, and has called no span of the
//!   trace calls something **outside**. Libraries wrap each other, and each names the address: so a span that has no other name for whom
//!   it calls is no call where the next one below it makes calls, too, or the one above it calls a database.
//! - Each **link** that names a message is told as it is. A consumer at the root of a trace in which its service has such links was not
//!   called from outside: it may be the poll, with a span for each message below it.

use super::Connection;
use crate::span::SpanKind;
use hashbrown::HashSet;

/// The caller of a span is looked for among at most so many spans above it.
const MOST_ABOVE: usize = 64;

/// Where the parent of a span is.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum Parent {
    /// It is a root
    #[default]
    None,
    /// Not among the spans of the trace
    Missing,
    /// In this place
    At(u32),
}

/// A span as far as it says who calls whom.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Node {
    pub parent: Parent,
    pub kind: SpanKind,
    /// Stands for the name of its service
    pub service: u32,
    /// Stands for the name of what it calls or, of a called root, what calls it ([`super::peer`]); 0 where it names nothing
    pub peer: u32,
    /// It makes calls, and names a database
    pub is_database: bool,
    /// Its peer is no more than an address
    pub is_by_address: bool,
    /// How many of its links name messages ([`super::links_of_messages`])
    pub links: u16,
}

/// A call by the places of its spans.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Call {
    pub client: Option<u32>,
    pub server: Option<u32>,
    /// Whether the client's span lasts as long as the call
    pub is_timed: bool,
    pub connection: Connection,
}

impl Call {
    /// The span that stands for the call.
    pub fn place(&self) -> u32 {
        self.server.or(self.client).unwrap_or_default()
    }
}

impl Node {
    /// Whether its kind says that it called others.
    pub fn makes_calls(&self) -> bool {
        matches!(self.kind, SpanKind::CLIENT | SpanKind::PRODUCER)
    }

    /// Whether its kind says that it was called.
    pub fn takes_calls(&self) -> bool {
        matches!(self.kind, SpanKind::SERVER | SpanKind::CONSUMER)
    }
}

/// Finds the calls of traces, one after the other.
#[derive(Debug, Default)]
pub struct Pairing {
    /// By place, whether the span has called another one
    answered: Vec<bool>,
}

impl Pairing {
    /// Gives all calls of a trace to `found`.
    pub fn each_call(&mut self, trace: &[Node], mut found: impl FnMut(Call)) {
        self.answered.clear();
        self.answered.resize(trace.len(), false);
        let (mut names_callees, mut implied) = (false, Vec::new());
        let linking = trace.iter().filter(|node| node.links > 0);
        let linking: HashSet<u32> = linking.map(|node| node.service).collect();
        for (place, node) in (0..).zip(trace) {
            if node.makes_calls() && node.is_database {
                found(alone(Connection::Database, place));
            }
            names_callees |= node.makes_calls() && node.peer != 0 && !node.is_database;
            (0..node.links).for_each(|_| found(alone(Connection::Linked, place)));
            match node.parent {
                Parent::None if node.kind == SpanKind::CONSUMER && linking.contains(&node.service) => {}
                Parent::None if node.takes_calls() => found(alone(Connection::FromOutside, place)),
                Parent::At(_) if node.takes_calls() => {
                    if let Some(call) = self.call_of(trace, place, node) {
                        found(call);
                    }
                }
                Parent::At(parent) if is_of_another(trace, parent, node) => implied.push((place, node)),
                _ => {}
            }
        }
        if !implied.is_empty() {
            self.implied_calls(trace, implied, &mut found);
        }
        if !names_callees {
            return;
        }
        self.leave_out_wrappers(trace);
        for ((place, node), answered) in (0..).zip(trace).zip(&self.answered) {
            if node.makes_calls() && node.peer != 0 && !node.is_database && !answered {
                found(alone(Connection::ToOutside, place));
            }
        }
    }

    /// Takes spans that are named by an address for answered where another span stands for their call.
    fn leave_out_wrappers(&mut self, trace: &[Node]) {
        for (place, node) in trace.iter().enumerate().filter(|(_, node)| node.makes_calls()) {
            let Parent::At(above) = node.parent else { continue };
            let left_out = match trace.get(above as usize) {
                Some(parent) if parent.is_database && node.is_by_address => place,
                Some(parent) if parent.is_by_address => above as usize,
                _ => continue,
            };
            if let Some(answered) = self.answered.get_mut(left_out) {
                *answered = true;
            }
        }
    }

    /// The calls that are implied by a parent of another service: the kind of the called span does not say that it was called. Where
    /// the same parent has a span of that service whose kind does, that one is the call.
    fn implied_calls(&mut self, trace: &[Node], mut implied: Vec<(u32, &Node)>, found: &mut impl FnMut(Call)) {
        let declared = trace.iter().filter(|node| node.takes_calls());
        let declared: HashSet<(Parent, u32)> = declared.map(|node| (node.parent, node.service)).collect();
        implied.retain(|(_, node)| !declared.contains(&(node.parent, node.service)));
        for (place, node) in implied {
            if let Some(call) = self.call_of(trace, place, node) {
                found(call);
            }
        }
    }

    fn call_of(&mut self, trace: &[Node], place: u32, called: &Node) -> Option<Call> {
        let (caller, is_timed) = caller_of(trace, called)?;
        let client = trace.get(caller as usize)?;
        if is_timed && let Some(answered) = self.answered.get_mut(caller as usize) {
            *answered = true;
        }
        let is_message = called.kind == SpanKind::CONSUMER || client.kind == SpanKind::PRODUCER;
        Some(Call {
            client: Some(caller),
            server: Some(place),
            is_timed,
            connection: match is_message {
                true => Connection::Messaging,
                false => Connection::Direct,
            },
        })
    }
}

fn alone(connection: Connection, place: u32) -> Call {
    let is_server = matches!(connection, Connection::FromOutside | Connection::Linked);
    Call {
        client: (!is_server).then_some(place),
        server: is_server.then_some(place),
        is_timed: !is_server,
        connection,
    }
}

fn is_of_another(trace: &[Node], parent: u32, node: &Node) -> bool {
    let parent = trace.get(parent as usize);
    parent.is_some_and(|parent| parent.service != node.service)
}

/// Whether a span was called, by whatever it is below.
fn is_called(trace: &[Node], node: &Node) -> bool {
    node.takes_calls() || matches!(node.parent, Parent::At(parent) if is_of_another(trace, parent, node))
}

/// The place of the caller, and whether its span lasts as long as the call.
fn caller_of(trace: &[Node], called: &Node) -> Option<(u32, bool)> {
    let Parent::At(first) = called.parent else { return None };
    let parent = trace.get(first as usize)?;
    let is_of_another = parent.service != called.service;
    let mut at = first;
    for _ in 0..MOST_ABOVE {
        let node = trace.get(at as usize)?;
        if node.service != parent.service {
            break;
        }
        if node.links > 0 && !is_of_another {
            // It has received the messages that are processed below it.
            return None;
        }
        if node.makes_calls() {
            // Else the call is known as one of a database.
            return (!node.is_database).then_some((at, true));
        }
        if is_of_another && node.takes_calls() {
            break;
        }
        if !is_of_another && is_called(trace, node) {
            return None;
        }
        let Parent::At(above) = node.parent else { break };
        at = above;
    }
    is_of_another.then_some((first, false))
}
