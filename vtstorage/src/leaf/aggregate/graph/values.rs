//! Parts of keys by small numbers, the same for all sources that are looked at together.

use common::query::graph::USER;
use common::query::{KeyList, KeyValue};
use hashbrown::HashMap;

/// The number of nothing.
pub(super) const NOTHING: u32 = 0;
/// That of the empty text, which names nobody.
const EMPTY: u32 = 1;
/// That of a caller whom nobody names.
pub(super) const UNKNOWN: u32 = 2;

/// Whether a value names somebody.
pub(super) fn is_name(code: u32) -> bool {
    code != NOTHING && code != EMPTY
}

pub(super) struct Values {
    codes: HashMap<Box<[u8]>, u32>,
    list: KeyList,
}

impl Values {
    pub(super) fn new() -> Self {
        let mut values = Self {
            codes: HashMap::new(),
            list: KeyList::default(),
        };
        for known in [KeyValue::Nothing, KeyValue::Text(""), KeyValue::Text(USER)] {
            values.add(known);
        }
        values
    }

    /// The number of a value.
    pub(super) fn add(&mut self, value: KeyValue<'_>) -> u32 {
        let mut bytes = Vec::new();
        value.write(&mut bytes);
        self.code(&bytes)
    }

    /// The number of a value by its bytes.
    pub(super) fn code(&mut self, bytes: &[u8]) -> u32 {
        if let Some(code) = self.codes.get(bytes) {
            return *code;
        }
        let code = self.list.len() as u32;
        self.list.push(bytes);
        self.codes.insert(bytes.into(), code);
        code
    }

    /// Adds all values of `other`. Returns their numbers here, indexed by their numbers there.
    pub(super) fn merge(&mut self, other: &Self) -> Vec<u32> {
        other.list.iter().map(|bytes| self.code(bytes)).collect()
    }

    pub(super) fn bytes(&self, code: u32) -> &[u8] {
        self.list.get(code as usize)
    }

    pub(super) fn text(&self, code: u32) -> String {
        let value = KeyValue::read(self.bytes(code));
        value.map_or_else(String::new, |(value, _)| value.text().into_owned())
    }
}
