//! Derives peers from span attributes: the callee of an outgoing span, and the caller of a root span. See
//! [`common_plan::query::graph`]. Attributes are applied in ascending priority, so later ones overwrite earlier ones.

use super::spans::{GraphSpanList, unbucketed_key};
use super::values::is_name;
use crate::leaf::aggregate::matched_rows::MatchedRows;
use common_model::invariant::DebugUnwrap;
use common_model::span::SpanKind;
use common_model::span::parents::ParentRef;
use common_plan::query::derived::DerivedField;
use common_plan::query::graph::{
    DATABASE_KEYS, DB_NAMESPACE_KEY, GraphSpan, PEER_ADDRESS_KEY, PEER_PORT_KEY, PEER_SERVICE_KEYS, SERVER_ADDRESS_KEY,
};
use common_plan::query::{Column, GroupKeyValue};
use hashbrown::HashMap;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::RowSource;

/// Sets the peers of the spans from index `first` on.
pub(super) fn set_peers(
    spans: &mut GraphSpanList,
    first: usize,
    source: &mut dyn RowSource,
    matched: &MatchedRows<'_>,
) -> Result<(), StorageError> {
    for key in DATABASE_KEYS.iter().rev() {
        for column in [Column::span(*key), Column::resource(*key)] {
            let codes = spans.load_codes(source, matched, &unbucketed_key(column))?;
            for_each_named(spans, first, codes, |node, name| {
                if node.is_outgoing() {
                    node.is_database = true;
                    node.peer = name;
                } else if is_called_root(node) && *key != DB_NAMESPACE_KEY {
                    node.peer = name;
                }
            });
        }
    }
    let addresses = address_codes(spans, source, matched)?;
    let servers = spans.load_codes(source, matched, &unbucketed_key(Column::span(SERVER_ADDRESS_KEY)))?;
    if spans.names_by_address {
        let peers = spans.key_codes_or_load(first, source, matched, &unbucketed_key(DerivedField::Peer.column()))?;
        for_each_named(spans, first, peers, |node, name| {
            if node.kind == SpanKind::CLIENT && !node.is_database {
                node.peer_is_address = true;
                node.peer = name;
            }
        });
    }
    for codes in [addresses, servers] {
        for_each_named(spans, first, codes, |node, name| {
            if node.is_database {
                node.peer = name;
            }
        });
    }
    for key in PEER_SERVICE_KEYS.iter().rev() {
        let peers = spans.load_codes(source, matched, &unbucketed_key(Column::span(*key)))?;
        for_each_named(spans, first, peers, |node, name| {
            if node.is_outgoing() || is_called_root(node) {
                node.peer_is_address = false;
                node.peer = name;
            }
        });
    }
    Ok(())
}

fn is_called_root(node: &GraphSpan) -> bool {
    node.is_incoming() && node.parent == ParentRef::None
}

/// Calls `set` for each span whose code is a non-empty name.
fn for_each_named(
    spans: &mut GraphSpanList,
    first: usize,
    codes: Option<Vec<u32>>,
    mut set: impl FnMut(&mut GraphSpan, u32),
) {
    let nodes = spans.nodes.get_mut(first..).debug_unwrap_or_default().iter_mut();
    let named = nodes.zip(codes.unwrap_or_default()).filter(|(_, code)| is_name(*code));
    named.for_each(|(node, name)| set(node, name));
}

/// Returns the code of each span's address, with the port appended if there is one.
fn address_codes(
    spans: &mut GraphSpanList,
    source: &mut dyn RowSource,
    matched: &MatchedRows<'_>,
) -> Result<Option<Vec<u32>>, StorageError> {
    let Some(mut addresses) = spans.load_codes(source, matched, &unbucketed_key(Column::span(PEER_ADDRESS_KEY)))?
    else {
        return Ok(None);
    };
    let Some(ports) = spans.load_codes(source, matched, &unbucketed_key(Column::span(PEER_PORT_KEY)))? else {
        return Ok(Some(addresses));
    };
    let mut combined_codes: HashMap<(u32, u32), u32> = HashMap::new();
    for (address, port) in addresses.iter_mut().zip(ports) {
        if is_name(*address) && is_name(port) {
            *address = *combined_codes.entry((*address, port)).or_insert_with(|| {
                let text = format!("{}:{}", spans.values.text(*address), spans.values.text(port));
                spans.values.intern(GroupKeyValue::Text(&text))
            });
        }
    }
    Ok(Some(addresses))
}
