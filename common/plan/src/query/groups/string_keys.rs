//! Grouping by string form, for query languages that have only strings: a number and its string form belong to one
//! group.

use super::{AggregateGroups, GroupKeyValue, keys::KeyTable};

/// Returns a bit for the type of a value. Values of different types may have the same string form, but distinct values
/// of one type never do.
fn type_bit(value: GroupKeyValue<'_>) -> u8 {
    match value {
        GroupKeyValue::Missing => 0,
        GroupKeyValue::Text("") => 1,
        GroupKeyValue::Text(_) => 2,
        GroupKeyValue::Int(_) => 4,
        GroupKeyValue::Double(_) => 8,
        GroupKeyValue::Bool(_) => 16,
        GroupKeyValue::TraceId(_) | GroupKeyValue::SpanId(_) => 32,
        GroupKeyValue::Formatted(_) => 64,
    }
}

impl AggregateGroups {
    /// Merges the groups whose keys have the same string form.
    pub fn merge_by_string_form(mut self) -> Self {
        let mut type_bits = vec![0u8; self.key_width];
        for group in 0..self.len() {
            type_bits
                .iter_mut()
                .zip(self.key(group))
                .for_each(|(type_bits, value)| *type_bits |= type_bit(value));
        }
        let is_mixed: Vec<bool> = type_bits.iter().map(|type_bits| type_bits.count_ones() > 1).collect();
        if !is_mixed.contains(&true) {
            return self;
        }
        let mut key = Vec::new();
        let mut text = String::new();
        let mut keys = KeyTable::default();
        let mut target_indexes = Vec::with_capacity(self.len());
        for group in 0..self.len() {
            key.clear();
            for (value, is_mixed) in self.key(group).zip(&is_mixed) {
                text.clear();
                if *is_mixed {
                    value.write_text(&mut text);
                    from_string_form(&text).write(&mut key);
                } else {
                    value.write(&mut key)
                }
            }
            target_indexes.push(keys.get_or_insert(&key));
        }
        let states = self
            .take_states()
            .into_iter()
            .map(|states| states.joined(&target_indexes));
        Self {
            key_width: self.key_width,
            keys: keys.into(),
            states: states.collect(),
        }
    }
}

/// Returns the key value for a string form.
fn from_string_form(text: &str) -> GroupKeyValue<'_> {
    match text {
        "" => GroupKeyValue::Missing,
        text => GroupKeyValue::Text(text),
    }
}
