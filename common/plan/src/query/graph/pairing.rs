//! Derives calls from the spans of a trace.
//!
//! - A **callee** is a server or consumer span, or any span whose parent belongs to another service.
//! - Its **caller** is the nearest client or producer ancestor within the service of its parent, so an internal span
//!   around a request is not an endpoint of the call. If that service recorded no such span, the parent is the caller.
//! - Descendants of a callee in the same service are part of that call, not separate calls. So are its siblings: a
//!   server that shares its client's span id may export its child spans before the server span.
//! - A client or producer span that names a **database** is a call on its own.
//! - A root span that is a callee was called **from outside**. A client or producer span that names its peer and has no
//!   callee in the trace is a call **to outside**. Libraries wrap each other, and each records the address. So a span
//!   that names its peer only by address is not a call if its child is also a client or producer, or its parent calls a
//!   database.
//! - Each message **link** is reported unresolved. A root consumer span is not called from outside if its service has
//!   such links in the trace: it may be a poll, with a child span for each message.

use super::ConnectionType;
use common_model::span::SpanKind;
use common_model::span::parents::ParentRef;
use hashbrown::{HashMap, HashSet};
use std::ops::ControlFlow::{self, Break, Continue};

/// A search for a caller caches its outcome for the ancestors beyond this many, so that deep traces take linear time.
const UNCACHED_ANCESTORS: usize = 64;

/// The properties of a span that are needed to derive calls.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct GraphSpan {
    pub parent: ParentRef,
    pub kind: SpanKind,
    /// Interned id of the service name.
    pub service: u32,
    /// Interned id of the name of the callee or, for a called root span, of the caller (see the `peer` module). 0 if
    /// the span names none.
    pub peer: u32,
    /// True for a client or producer span that names a database.
    pub is_database: bool,
    /// True if the peer is known only by its address.
    pub peer_is_address: bool,
    /// Number of message links ([`super::message_links`]).
    pub links: u16,
}

/// A call, given by the indexes of its spans in the trace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PairedCall {
    pub client: Option<u32>,
    pub server: Option<u32>,
    /// True if the client span covers exactly the call, so that its duration is the call's.
    pub has_client_timing: bool,
    pub connection: ConnectionType,
}

impl PairedCall {
    /// Returns the index of the span that represents the call.
    pub fn span_index(&self) -> u32 {
        self.server.or(self.client).unwrap_or_default()
    }

    /// True if a call that was found in a `part` of a trace is also a call of the whole trace. The others follow from
    /// the absence of some span, which the rest of the trace may have.
    pub fn is_certain(&self, part: &[GraphSpan]) -> bool {
        let is_incoming = |index: Option<u32>| {
            let span = index.and_then(|index| part.get(index as usize));
            span.is_some_and(GraphSpan::is_incoming)
        };
        match self.connection {
            ConnectionType::Database | ConnectionType::Linked => true,
            ConnectionType::FromOutside | ConnectionType::ToOutside => false,
            ConnectionType::Direct | ConnectionType::Messaging => {
                is_incoming(self.server) && (self.has_client_timing || is_incoming(self.client))
            }
        }
    }
}

impl GraphSpan {
    /// True for a client or producer span.
    pub fn is_outgoing(&self) -> bool {
        matches!(self.kind, SpanKind::CLIENT | SpanKind::PRODUCER)
    }

    /// True for a server or consumer span.
    pub fn is_incoming(&self) -> bool {
        matches!(self.kind, SpanKind::SERVER | SpanKind::CONSUMER)
    }
}

/// Finds the calls in traces, one trace at a time.
#[derive(Debug, Default)]
pub struct CallMatcher {
    /// For each span index, true if the span's call is already accounted for by another span.
    paired: Vec<bool>,
    /// The outcomes of searches, by the index of an ancestor and whether the call crosses services.
    searched: HashMap<(u32, bool), AncestorSearch>,
}

impl CallMatcher {
    /// Calls `emit` for each call in the trace.
    pub fn for_each_call(&mut self, trace: &[GraphSpan], mut emit: impl FnMut(PairedCall)) {
        self.searched = HashMap::new();
        self.paired.clear();
        self.paired.resize(trace.len(), false);
        let mut has_named_peers = false;
        let mut implied = Vec::new();
        let linking_services = trace.iter().filter(|node| node.links > 0);
        let linking_services: HashSet<u32> = linking_services.map(|node| node.service).collect();
        for (index, node) in (0..).zip(trace) {
            if node.is_outgoing() && node.is_database {
                emit(one_sided_call(ConnectionType::Database, index));
            }
            has_named_peers |= node.is_outgoing() && node.peer != 0 && !node.is_database;
            (0..node.links).for_each(|_| emit(one_sided_call(ConnectionType::Linked, index)));
            match node.parent {
                ParentRef::None if node.kind == SpanKind::CONSUMER && linking_services.contains(&node.service) => {}
                ParentRef::None if node.is_incoming() => emit(one_sided_call(ConnectionType::FromOutside, index)),
                ParentRef::At(_) if node.is_incoming() => {
                    if let Some(call) = self.pair_with_caller(trace, index, node) {
                        emit(call);
                    }
                }
                ParentRef::At(parent) if parent_is_in_other_service(trace, parent, node) => implied.push((index, node)),
                _ => {}
            }
        }
        if !implied.is_empty() {
            self.emit_implied_calls(trace, implied, &mut emit);
        }
        if !has_named_peers {
            return;
        }
        self.exclude_wrapper_spans(trace);
        for ((index, node), paired) in (0..).zip(trace).zip(&self.paired) {
            if node.is_outgoing() && node.peer != 0 && !node.is_database && !paired {
                emit(one_sided_call(ConnectionType::ToOutside, index));
            }
        }
    }

    /// Marks spans whose peer is only an address as paired if another span represents their call.
    fn exclude_wrapper_spans(&mut self, trace: &[GraphSpan]) {
        for (index, node) in trace.iter().enumerate().filter(|(_, node)| node.is_outgoing()) {
            let ParentRef::At(parent_index) = node.parent else {
                continue;
            };
            let excluded = match trace.get(parent_index as usize) {
                Some(parent) if parent.is_database && node.peer_is_address => index,
                Some(parent) if parent.peer_is_address => parent_index as usize,
                _ => continue,
            };
            if let Some(paired) = self.paired.get_mut(excluded) {
                *paired = true;
            }
        }
    }

    /// Emits the calls that are implied by a parent in another service, although the callee is not a server or consumer
    /// span. If that parent also has a server or consumer child in the callee's service, that child represents the call
    /// instead.
    fn emit_implied_calls(
        &mut self,
        trace: &[GraphSpan],
        mut implied: Vec<(u32, &GraphSpan)>,
        emit: &mut impl FnMut(PairedCall),
    ) {
        let declared = trace.iter().filter(|node| node.is_incoming());
        let declared: HashSet<(ParentRef, u32)> = declared.map(|node| (node.parent, node.service)).collect();
        implied.retain(|(_, node)| !declared.contains(&(node.parent, node.service)));
        for (index, node) in implied {
            if let Some(call) = self.pair_with_caller(trace, index, node) {
                emit(call);
            }
        }
    }

    /// Returns the index of the caller, and whether the caller's span covers exactly the call.
    fn find_caller(&mut self, trace: &[GraphSpan], callee: &GraphSpan) -> Option<(u32, bool)> {
        let ParentRef::At(parent) = callee.parent else {
            return None;
        };
        let crosses_services = parent_is_in_other_service(trace, parent, callee);
        match self.search_ancestors(trace, parent, crosses_services) {
            AncestorSearch::Found(caller) => Some((caller, true)),
            AncestorSearch::NotFound => crosses_services.then_some((parent, false)),
            AncestorSearch::NoCall => None,
        }
    }

    fn search_ancestors(&mut self, trace: &[GraphSpan], mut index: u32, crosses_services: bool) -> AncestorSearch {
        let mut cached = Vec::new();
        let mut depth = 0;
        let outcome = loop {
            match inspect_ancestor(trace, index, crosses_services) {
                Break(outcome) => break outcome,
                Continue(parent) => index = parent,
            }
            depth += 1;
            if depth >= UNCACHED_ANCESTORS {
                let key = (index, crosses_services);
                if let Some(outcome) = self.searched.get(&key) {
                    break *outcome;
                }
                // This ends the search if the parents form a cycle.
                self.searched.insert(key, AncestorSearch::NotFound);
                cached.push(key);
            }
        };
        for key in cached {
            self.searched.insert(key, outcome);
        }
        outcome
    }

    fn pair_with_caller(&mut self, trace: &[GraphSpan], index: u32, callee: &GraphSpan) -> Option<PairedCall> {
        let (caller, has_client_timing) = self.find_caller(trace, callee)?;
        let client = trace.get(caller as usize)?;
        if has_client_timing && let Some(paired) = self.paired.get_mut(caller as usize) {
            *paired = true;
        }
        let is_message = callee.kind == SpanKind::CONSUMER || client.kind == SpanKind::PRODUCER;
        Some(PairedCall {
            client: Some(caller),
            server: Some(index),
            has_client_timing,
            connection: if is_message {
                ConnectionType::Messaging
            } else {
                ConnectionType::Direct
            },
        })
    }
}

fn one_sided_call(connection: ConnectionType, index: u32) -> PairedCall {
    let is_server = matches!(connection, ConnectionType::FromOutside | ConnectionType::Linked);
    PairedCall {
        client: (!is_server).then_some(index),
        server: is_server.then_some(index),
        has_client_timing: !is_server,
        connection,
    }
}

fn parent_is_in_other_service(trace: &[GraphSpan], parent: u32, node: &GraphSpan) -> bool {
    let parent = trace.get(parent as usize);
    parent.is_some_and(|parent| parent.service != node.service)
}

/// True if the span is a callee, regardless of who its caller is.
fn is_callee(trace: &[GraphSpan], node: &GraphSpan) -> bool {
    node.is_incoming()
        || matches!(node.parent, ParentRef::At(parent) if parent_is_in_other_service(trace, parent, node))
}

/// The outcome of a search for a caller among the ancestors in one service.
#[derive(Clone, Copy, Debug)]
enum AncestorSearch {
    /// The index of a client or producer span.
    Found(u32),
    NotFound,
    /// The callee is part of another call.
    NoCall,
}

/// Inspects one ancestor of a callee. Continues with its parent if it does not decide the search.
fn inspect_ancestor(trace: &[GraphSpan], index: u32, crosses_services: bool) -> ControlFlow<AncestorSearch, u32> {
    let Some(node) = trace.get(index as usize) else {
        return Break(AncestorSearch::NoCall);
    };
    match node.parent {
        // This span received the messages that its descendants process.
        _ if node.links > 0 && !crosses_services => Break(AncestorSearch::NoCall),
        // A database call is reported separately.
        _ if node.is_outgoing() && node.is_database => Break(AncestorSearch::NoCall),
        _ if node.is_outgoing() => Break(AncestorSearch::Found(index)),
        ParentRef::At(parent) if !is_callee(trace, node) => Continue(parent),
        _ => Break(AncestorSearch::NotFound),
    }
}
