//! The compact encoding of groups. Every node returns nearly every series of a chart, so their size
//! is multiplied by the number of nodes. Repetition that remains, such as runs of zeros, is left to the compression of
//! the transport. Groups that this form does not suit keep their serde form.

use super::WireError;
use super::codec::{decode, encode};
use super::key_columns::KeyColumns;
use crate::query::states::{Quantile, StateList};
use crate::query::{AggregateGroups, QueryResult, ScanStats};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// The first byte of this form. No variant of [`QueryResult`] has this index.
pub(super) const GROUP_COLUMNS_TAG: u8 = 127;

/// For fewer groups, dictionaries save nothing.
const MIN_GROUPS: usize = 16;
/// Decoded keys take at most this many times the length of the message. Without a limit, a short message could repeat
/// a long dictionary value until memory runs out.
const MAX_KEY_EXPANSION: usize = 64;

/// The states of one function, in the order of the encoded keys.
#[derive(Serialize, Deserialize)]
enum StateColumn<'s> {
    Plain(StateList),
    Quantiles(QuantileColumn<'s>),
}

/// Most quantiles of a chart hold a few exact integers, whose order has no meaning.
#[derive(Default, Serialize, Deserialize)]
struct QuantileColumn<'s> {
    /// For each state, the number of its integers, or zero if it is the next one of `others`.
    lengths: Vec<usize>,
    /// The wrapping differences between the ascending integers of each state, starting from zero.
    gaps: Vec<u64>,
    others: Vec<Cow<'s, Quantile>>,
}

/// Returns `None` if the groups should keep their serde form.
pub(super) fn encode_groups(groups: &AggregateGroups, stats: &ScanStats) -> Result<Option<Vec<u8>>, WireError> {
    if groups.len() < MIN_GROUPS {
        return Ok(None);
    }
    let (key_width, keys, states) = groups.columns();
    let Some((key_columns, order)) = KeyColumns::encode(keys, key_width) else {
        return Ok(None);
    };
    let states: Vec<StateColumn<'_>> = states.iter().map(|list| StateColumn::new(list, &order)).collect();
    let bytes = encode(&(GROUP_COLUMNS_TAG, key_columns, states, stats))?;
    let key_bytes: usize = keys.iter().map(<[u8]>::len).sum();
    // The decoder measures the message without its tag.
    Ok((key_bytes <= max_key_bytes(bytes.len() - 1)).then_some(bytes))
}

/// Decodes the bytes that follow the tag.
pub(super) fn decode_groups(bytes: &[u8]) -> Result<QueryResult, WireError> {
    let (key_columns, states, stats): (KeyColumns, Vec<StateColumn<'static>>, ScanStats) = decode(bytes)?;
    let keys = key_columns.decode(max_key_bytes(bytes.len()))?;
    let states: Option<Vec<StateList>> = states.into_iter().map(StateColumn::into_list).collect();
    let groups = states
        .and_then(|states| AggregateGroups::from_columns(key_columns.width(), keys, states))
        .ok_or_else(|| WireError::Decode("the aggregation states do not match the groups".to_owned()))?;
    Ok(QueryResult::Groups { groups, stats })
}

fn max_key_bytes(message_bytes: usize) -> usize {
    message_bytes.saturating_mul(MAX_KEY_EXPANSION)
}

impl<'s> StateColumn<'s> {
    fn new(list: &'s StateList, order: &[usize]) -> Self {
        match list {
            StateList::Quantile(states) => Self::Quantiles(QuantileColumn::new(states, order)),
            list => Self::Plain(list.pick(order)),
        }
    }

    fn into_list(self) -> Option<StateList> {
        match self {
            Self::Plain(list) => Some(list),
            Self::Quantiles(column) => column.into_states().map(StateList::Quantile),
        }
    }
}

impl<'s> QuantileColumn<'s> {
    fn new(states: &'s [Quantile], order: &[usize]) -> Self {
        let mut column = Self::default();
        let mut sorted: Vec<i64> = Vec::new();
        for state in order.iter().filter_map(|group| states.get(*group)) {
            sorted.clear();
            sorted.extend_from_slice(state.only_ints().unwrap_or_default());
            sorted.sort_unstable();
            column.lengths.push(sorted.len());
            if sorted.is_empty() {
                column.others.push(Cow::Borrowed(state));
            }
            let mut previous = 0;
            for &int in &sorted {
                column.gaps.push(int.wrapping_sub(previous).cast_unsigned());
                previous = int;
            }
        }
        column
    }

    /// Returns `None` if the lengths do not match the other lists.
    fn into_states(self) -> Option<Vec<Quantile>> {
        let mut gaps = self.gaps.as_slice();
        let mut others = self.others.into_iter();
        let mut states = Vec::with_capacity(self.lengths.len());
        for length in self.lengths {
            if length == 0 {
                states.push(others.next()?.into_owned());
                continue;
            }
            let (own, rest) = gaps.split_at_checked(length)?;
            gaps = rest;
            let mut int = 0i64;
            let ints = own.iter().map(|gap| {
                int = int.wrapping_add_unsigned(*gap);
                int
            });
            states.push(Quantile::from_ints(ints.collect()));
        }
        (gaps.is_empty() && others.next().is_none()).then_some(states)
    }
}
