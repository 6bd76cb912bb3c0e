//! Evaluates difference queries, which compare the field values of selected spans with those of the
//! other spans.

use crate::contract::QueryError;
use crate::query::eval::matches;
use crate::query::states::StateMut;
use crate::query::{
    AggregateGroups, Column, DifferencesQuery, GroupKey, GroupKeyValue, TrackedFieldValues, present_columns,
    span_event_and_link_attributes,
};
use common_model::span::Span;

pub(super) fn groups(
    query: &DifferencesQuery,
    only: Option<&[TrackedFieldValues]>,
    spans: &[&Span],
) -> Result<AggregateGroups, QueryError> {
    let selection = query.selection.compile()?;
    let mut groups = query.empty_groups();
    let initial_states = [DifferencesQuery::initial_state()];
    for span in spans {
        let mut key_suffix = Vec::new();
        match query.time_key() {
            Some(time) => time.write_for_span(span, &mut key_suffix),
            None => GroupKeyValue::Missing.write(&mut key_suffix),
        }
        GroupKeyValue::Bool(matches(&selection, span)).write(&mut key_suffix);
        let mut count = |mut key: Vec<u8>| {
            key.extend(&key_suffix);
            let index = groups.get_or_insert(&key, &initial_states);
            if let Some(StateMut::Count(spans)) = groups.states_mut(0).and_then(|states| states.get_mut(index)) {
                spans.add(1);
            }
        };
        let mut all_spans = Vec::new();
        DifferencesQuery::write_field(None, &mut all_spans);
        GroupKeyValue::Missing.write(&mut all_spans);
        count(all_spans);
        let mut columns = span_event_and_link_attributes(span);
        columns.extend(DifferencesQuery::fields());
        present_columns(span, &mut |column| _ = columns.insert(column));
        let keys = columns
            .into_iter()
            .filter_map(|column| field_key_prefix(column, only, span));
        keys.for_each(count);
    }
    Ok(groups)
}

pub(super) fn over_time(
    query: &DifferencesQuery,
    max_values: usize,
    spans: &[&Span],
) -> Result<AggregateGroups, QueryError> {
    let mut all = groups(&DifferencesQuery::new(query.selection.clone()), None, spans)?;
    let frequent = DifferencesQuery::most_frequent(&all, max_values);
    all.merge(groups(query, Some(&frequent), spans)?)?;
    Ok(all)
}

/// Returns the prefix of the group key: the field and the span's value for it. Returns `None` if the field is not
/// counted or the span has no value.
fn field_key_prefix(column: Column, only: Option<&[TrackedFieldValues]>, span: &Span) -> Option<Vec<u8>> {
    let mut key = Vec::new();
    if !DifferencesQuery::write_field(Some(&column), &mut key) {
        return None;
    }
    let tracked_values = TrackedFieldValues::tracked_values(only, &column)?;
    let field_len = key.len();
    GroupKey { column, bucket: None }.write_for_span(span, &mut key);
    let value = key.get(field_len..).unwrap_or_default();
    GroupKeyValue::decode_key(value).find(|value| *value != GroupKeyValue::Missing)?;
    if tracked_values.is_some_and(|known| known.iter().all(|known| known != value)) {
        key.truncate(field_len);
        DifferencesQuery::write_other(&mut key);
    }
    Some(key)
}
