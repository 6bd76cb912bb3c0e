//! Detects from parent references alone which traces may have a client and a server span that
//! [share an id](common_model::span::parents), so that the ids of other traces need not be read.

use super::GraphSpan;
use common_model::span::SpanKind;
use common_model::span::parents::ParentRef;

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
        let mut servers = (0..).zip(trace).filter(|(_, node)| node.kind == SpanKind::SERVER);
        servers.any(|(index, node)| match node.parent {
            ParentRef::At(parent) if parent == index => true,
            ParentRef::None | ParentRef::Missing => top_level_spans > 1,
            ParentRef::At(parent) => self
                .has_client_child
                .get(parent as usize)
                .is_some_and(|has_client| *has_client),
        })
    }
}
