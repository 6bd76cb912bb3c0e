//! Whom spans call, and who calls roots, as far as their attributes name them: see [`common::query::graph`]. What counts more is
//! looked at later, and takes the place of what was there.

use super::spans::{Spans, plain};
use super::values::is_name;
use crate::engine::error::StorageError;
use crate::engine::rows::RowSource;
use crate::leaf::aggregate::members::Members;
use common::query::graph::{ADDRESS, DATABASE, NAMESPACE, Node, PEERS, PORT, Parent, SERVER};
use common::query::{Column, KeyValue};
use common::span::SpanKind;
use hashbrown::HashMap;

/// Sets the peers of all spans from number `first` on.
pub(super) fn set(
    spans: &mut Spans,
    first: usize,
    source: &mut dyn RowSource,
    members: &Members<'_>,
) -> Result<(), StorageError> {
    for key in DATABASE.iter().rev() {
        for column in [Column::span(*key), Column::resource(*key)] {
            let codes = spans.codes(source, members, &plain(column))?;
            each_named(spans, first, codes, |node, name| {
                if node.makes_calls() {
                    node.is_database = true;
                    node.peer = name;
                } else if is_called_root(node) && *key != NAMESPACE {
                    node.peer = name;
                }
            });
        }
    }
    let addresses = addresses(spans, source, members)?;
    let servers = spans.codes(source, members, &plain(Column::span(SERVER)))?;
    if spans.names_by_address {
        each_named(spans, first, servers.clone(), |node, name| {
            if node.kind == SpanKind::CLIENT && !node.is_database {
                node.is_by_address = true;
                node.peer = name;
            }
        });
    }
    for codes in [addresses, servers] {
        each_named(spans, first, codes, |node, name| {
            if node.is_database {
                node.peer = name;
            }
        });
    }
    for key in PEERS.iter().rev() {
        let peers = spans.codes(source, members, &plain(Column::span(*key)))?;
        each_named(spans, first, peers, |node, name| {
            if node.makes_calls() || is_called_root(node) {
                node.is_by_address = false;
                node.peer = name;
            }
        });
    }
    Ok(())
}

fn is_called_root(node: &Node) -> bool {
    node.takes_calls() && node.parent == Parent::None
}

/// Calls `set` with each span that has a name.
fn each_named(spans: &mut Spans, first: usize, codes: Option<Vec<u32>>, mut set: impl FnMut(&mut Node, u32)) {
    let nodes = spans.nodes.get_mut(first..).unwrap_or_default().iter_mut();
    let named = nodes.zip(codes.unwrap_or_default()).filter(|(_, code)| is_name(*code));
    named.for_each(|(node, name)| set(node, name));
}

/// Addresses with their ports, where there are any.
fn addresses(
    spans: &mut Spans,
    source: &mut dyn RowSource,
    members: &Members<'_>,
) -> Result<Option<Vec<u32>>, StorageError> {
    let Some(mut addresses) = spans.codes(source, members, &plain(Column::span(ADDRESS)))? else {
        return Ok(None);
    };
    let Some(ports) = spans.codes(source, members, &plain(Column::span(PORT)))? else {
        return Ok(Some(addresses));
    };
    let mut known: HashMap<(u32, u32), u32> = HashMap::new();
    for (address, port) in addresses.iter_mut().zip(ports) {
        if is_name(*address) && is_name(port) {
            *address = *known.entry((*address, port)).or_insert_with(|| {
                let text = format!("{}:{}", spans.values.text(*address), spans.values.text(port));
                spans.values.add(KeyValue::Text(&text))
            });
        }
    }
    Ok(Some(addresses))
}
