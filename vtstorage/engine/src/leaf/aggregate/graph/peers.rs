//! Derives peers from span attributes: the callee of an outgoing span, and the caller of a root span. See
//! [`common_plan::query::graph`]. Attributes are applied in ascending priority, so later ones overwrite earlier ones.

use super::spans::{GraphSpanList, unbucketed_key};
use super::values::{MISSING_CODE, is_name};
use crate::leaf::aggregate::matched_rows::MatchedRows;
use common_model::invariant::DebugUnwrap;
use common_model::span::SpanKind;
use common_model::span::parents::ParentRef;
use common_plan::query::derived::DerivedField;
use common_plan::query::graph::{
    DATABASE_KEYS, DATABASE_SYSTEM_KEYS, DB_NAMESPACE_KEY, GraphSpan, OLD_HOST_KEYS, PEER_ADDRESS_KEY, PEER_PORT_KEY,
    PEER_SERVICE_KEYS, PORT_KEYS, SERVER_ADDRESS_KEY, stored_database_name,
};
use common_plan::query::{Column, GroupKeyValue};
use hashbrown::HashMap;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{RowSet, RowSource};

/// Sets the peers of the spans from index `first` on.
pub(super) fn set_peers(
    spans: &mut GraphSpanList,
    first: usize,
    source: &mut dyn RowSource,
    matched: &MatchedRows<'_>,
) -> Result<(), StorageError> {
    let mut system_columns = Vec::new();
    for key in DATABASE_KEYS.iter().rev() {
        for column in [Column::span(*key), Column::resource(*key)] {
            let codes = spans.load_codes(source, matched, &unbucketed_key(column))?;
            for_each_named(spans, first, codes.as_deref(), |node, name| {
                if node.is_outgoing() {
                    node.is_database = true;
                    node.peer = name;
                } else if is_called_root(node) && *key != DB_NAMESPACE_KEY {
                    node.peer = name;
                }
            });
            system_columns.extend(codes.filter(|_| DATABASE_SYSTEM_KEYS.contains(key)));
        }
    }
    set_database_names(spans, first, source, matched, &system_columns)?;
    if spans.names_by_address {
        let peers = spans.key_codes_or_load(first, source, matched, &unbucketed_key(DerivedField::Peer.column()))?;
        for_each_named(spans, first, peers.as_deref(), |node, name| {
            if node.kind == SpanKind::CLIENT && !node.is_database {
                node.peer_is_address = true;
                node.peer = name;
            }
        });
    }
    for key in PEER_SERVICE_KEYS.iter().rev() {
        let peers = spans.load_codes(source, matched, &unbucketed_key(Column::span(*key)))?;
        for_each_named(spans, first, peers.as_deref(), |node, name| {
            if node.is_outgoing() || is_called_root(node) {
                node.peer_is_address = false;
                node.peer = name;
            }
        });
    }
    Ok(())
}

/// Replaces the own name of each database with its [`stored_database_name`]. `system_columns` have one code per span,
/// and are in ascending priority.
fn set_database_names(
    spans: &mut GraphSpanList,
    first: usize,
    source: &mut dyn RowSource,
    matched: &MatchedRows<'_>,
    system_columns: &[Vec<u32>],
) -> Result<(), StorageError> {
    let mut database_rows = RowSet::empty(matched.rows.row_count());
    let mut indexes = Vec::new();
    for (row, (index, node)) in matched.rows.iter().zip(spans.nodes.iter().enumerate().skip(first)) {
        if node.is_database {
            database_rows.insert(row);
            indexes.push(index);
        }
    }
    if indexes.is_empty() {
        return Ok(());
    }
    let matched = &MatchedRows::new(&database_rows);
    // One code per database call. The first name stays.
    let fill = |names: &mut [u32], codes: Option<Vec<u32>>| {
        for (name, code) in names.iter_mut().zip(codes.unwrap_or_default()) {
            if *name == MISSING_CODE && is_name(code) {
                *name = code;
            }
        }
    };
    let [mut hosts, mut ports] = std::array::from_fn(|_| vec![MISSING_CODE; indexes.len()]);
    let servers = spans.load_codes(source, matched, &unbucketed_key(Column::span(SERVER_ADDRESS_KEY)))?;
    fill(&mut hosts, servers);
    if hosts.contains(&MISSING_CODE) {
        fill(&mut hosts, address_codes(spans, source, matched)?);
        for column in OLD_HOST_KEYS.map(Column::span) {
            fill(&mut hosts, spans.load_codes(source, matched, &unbucketed_key(column))?);
        }
    }
    for column in PORT_KEYS.map(Column::span) {
        // A port is part of a name only with a host.
        if (hosts.iter().zip(&ports)).any(|(host, port)| *host != MISSING_CODE && *port == MISSING_CODE) {
            fill(&mut ports, spans.load_codes(source, matched, &unbucketed_key(column))?);
        }
    }
    let mut names: HashMap<[u32; 4], u32> = HashMap::new();
    for (call, index) in indexes.into_iter().enumerate() {
        let node = &mut spans.nodes[index];
        let mut systems = system_columns
            .iter()
            .filter_map(|codes| codes.get(index - first).copied());
        let system = systems.rfind(|code| is_name(*code)).unwrap_or(MISSING_CODE);
        let parts = [node.peer, system, hosts[call], ports[call]];
        node.peer = *names.entry(parts).or_insert_with(|| {
            let [name, system, host, port] = parts.map(|code| spans.values.text(code));
            let name = stored_database_name(&name, &system, &host, &port);
            spans.values.intern(GroupKeyValue::Text(&name))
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
    codes: Option<&[u32]>,
    mut set: impl FnMut(&mut GraphSpan, u32),
) {
    let nodes = spans.nodes.get_mut(first..).debug_unwrap_or_default().iter_mut();
    let named = nodes
        .zip(codes.unwrap_or_default().iter().copied())
        .filter(|(_, code)| is_name(*code));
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
