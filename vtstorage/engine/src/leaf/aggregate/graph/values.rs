//! Interns group key values as small integer codes, which are shared by all sources that are processed together.

use common_plan::query::graph::UNKNOWN_CALLER;
use common_plan::query::{GroupKeyValue, KeyList};
use hashbrown::HashMap;

/// The code of a missing value.
pub(super) const MISSING_CODE: u32 = 0;
/// The code of the empty string, which is not a valid name.
const EMPTY_STRING_CODE: u32 = 1;
/// The code of the placeholder name for an unidentified caller.
pub(super) const UNKNOWN_CALLER_CODE: u32 = 2;

/// True if the value is neither missing nor empty.
pub(super) fn is_name(code: u32) -> bool {
    code != MISSING_CODE && code != EMPTY_STRING_CODE
}

/// Maps group key values to codes and back.
pub(super) struct ValueInterner {
    codes: HashMap<Box<[u8]>, u32>,
    list: KeyList,
}

impl ValueInterner {
    pub(super) fn new() -> Self {
        let mut values = Self {
            codes: HashMap::new(),
            list: KeyList::default(),
        };
        for predefined in [
            GroupKeyValue::Missing,
            GroupKeyValue::Text(""),
            GroupKeyValue::Text(UNKNOWN_CALLER),
        ] {
            values.intern(predefined);
        }
        values
    }

    /// Returns the code of a value, and assigns one if the value is new.
    pub(super) fn intern(&mut self, value: GroupKeyValue<'_>) -> u32 {
        let mut bytes = Vec::new();
        value.write(&mut bytes);
        self.intern_bytes(&bytes)
    }

    /// Like `intern`, for an encoded value.
    pub(super) fn intern_bytes(&mut self, bytes: &[u8]) -> u32 {
        if let Some(code) = self.codes.get(bytes) {
            return *code;
        }
        let code = self.list.len() as u32;
        self.list.push(bytes);
        self.codes.insert(bytes.into(), code);
        code
    }

    /// Adds all values of `other`. Returns their new codes, indexed by their codes in `other`.
    pub(super) fn merge(&mut self, other: &Self) -> Vec<u32> {
        other.list.iter().map(|bytes| self.intern_bytes(bytes)).collect()
    }

    pub(super) fn bytes(&self, code: u32) -> &[u8] {
        self.list.get(code as usize)
    }

    pub(super) fn text(&self, code: u32) -> String {
        let value = GroupKeyValue::read(self.bytes(code));
        value.map_or_else(String::new, |(value, _)| value.text().into_owned())
    }
}
