//! Handles calls whose client and server spans share one span id. Zipkin clients pass their span id to the server,
//! whose span then has the same parent or none. A Collector forwards both spans unchanged.

use super::{GraphSpan, ParentRef};
use common_model::ids::SpanId;
use common_model::span::SpanKind;
use hashbrown::HashMap;

/// Makes each server span that shares its id with a client span a child of that client span. Children of the shared id
/// become children of the server span. `ids` holds the span ids, in the order of `trace`.
pub fn separate_shared_ids(trace: &mut [GraphSpan], ids: &[SpanId]) {
    let spans = || (0..).zip(trace.iter()).zip(ids);
    let mut clients: HashMap<SpanId, (u32, ParentRef)> = HashMap::new();
    for ((index, node), id) in spans().filter(|((_, node), _)| node.kind == SpanKind::CLIENT) {
        clients.entry(*id).or_insert((index, node.parent));
    }
    let mut servers = HashMap::new();
    let mut callers = Vec::new();
    for ((index, node), id) in spans().filter(|((_, node), _)| node.kind == SpanKind::SERVER) {
        if let Some((client, parent)) = clients.get(id)
            && [*parent, ParentRef::None].contains(&node.parent)
        {
            servers.entry(*id).or_insert(index);
            callers.push((index, *client));
        }
    }
    if callers.is_empty() {
        return;
    }
    for node in trace.iter_mut() {
        if let ParentRef::At(parent) = node.parent
            && let Some(server) = ids.get(parent as usize).and_then(|id| servers.get(id))
        {
            node.parent = ParentRef::At(*server);
        }
    }
    for (server, client) in callers {
        if let Some(node) = trace.get_mut(server as usize) {
            node.parent = ParentRef::At(client);
        }
    }
}

/// Detects from parent references alone which traces may have shared span ids, so that the ids of other traces need not
/// be read.
#[derive(Debug, Default)]
pub struct SharedIdDetector {
    /// For each span index, true if the span is the parent of a client span.
    has_client_child: Vec<bool>,
}

impl SharedIdDetector {
    pub fn may_have_shared_ids(&mut self, trace: &[GraphSpan]) -> bool {
        self.has_client_child.clear();
        self.has_client_child.resize(trace.len(), false);
        let mut top_level_spans = 0;
        for node in trace {
            match node.parent {
                ParentRef::None | ParentRef::Missing => top_level_spans += 1,
                ParentRef::At(parent) if node.kind == SpanKind::CLIENT => {
                    if let Some(has_client) = self.has_client_child.get_mut(parent as usize) {
                        *has_client = true;
                    }
                }
                ParentRef::At(_) => {}
            }
        }
        let mut servers = trace.iter().filter(|node| node.kind == SpanKind::SERVER);
        servers.any(|node| match node.parent {
            ParentRef::None | ParentRef::Missing => top_level_spans > 1,
            ParentRef::At(parent) => self
                .has_client_child
                .get(parent as usize)
                .is_some_and(|has_client| *has_client),
        })
    }
}
