//! What sets spans apart from others, by definition: the fields of one span after the other.

use crate::contract::QueryError;
use crate::query::eval::matches;
use crate::query::states::StateMut;
use crate::query::{
    Column, DifferencesQuery, FieldValues, GroupKey, Groups, KeyValue, own_attributes, present_columns,
};
use crate::span::Span;

pub(super) fn groups(
    query: &DifferencesQuery,
    only: Option<&[FieldValues]>,
    spans: &[&Span],
) -> Result<Groups, QueryError> {
    let selection = query.selection.compile()?;
    let (mut groups, fresh) = (query.empty_groups(), [DifferencesQuery::fresh()]);
    for span in spans {
        let mut end = Vec::new();
        match query.time_key() {
            Some(time) => time.write_of(span, &mut end),
            None => KeyValue::Nothing.write(&mut end),
        }
        KeyValue::Bool(matches(&selection, span)).write(&mut end);
        let mut count = |mut key: Vec<u8>| {
            key.extend(&end);
            let place = groups.place(&key, &fresh);
            if let Some(StateMut::Count(spans)) = groups.states_mut(0).and_then(|states| states.get_mut(place)) {
                spans.add(1);
            }
        };
        let mut all_spans = Vec::new();
        DifferencesQuery::write_field(None, &mut all_spans);
        KeyValue::Nothing.write(&mut all_spans);
        count(all_spans);
        let mut columns = own_attributes(span);
        columns.extend(DifferencesQuery::fields());
        present_columns(span, &mut |column| _ = columns.insert(column));
        let keys = columns
            .into_iter()
            .filter_map(|column| key_of_field(column, only, span));
        keys.for_each(count);
    }
    Ok(groups)
}

pub(super) fn over_time(query: &DifferencesQuery, most: usize, spans: &[&Span]) -> Result<Groups, QueryError> {
    let mut all = groups(&DifferencesQuery::new(query.selection.clone()), None, spans)?;
    let frequent = DifferencesQuery::most_frequent(&all, most);
    all.merge(groups(query, Some(&frequent), spans)?)?;
    Ok(all)
}

/// The field and the span's value there, as keys begin; `None` for fields that are not counted, and where it has no value.
fn key_of_field(column: Column, only: Option<&[FieldValues]>, span: &Span) -> Option<Vec<u8>> {
    let mut key = Vec::new();
    if !DifferencesQuery::write_field(Some(&column), &mut key) {
        return None;
    }
    let told_apart = FieldValues::told_apart(only, &column)?;
    let field = key.len();
    GroupKey { column, bucket: None }.write_of(span, &mut key);
    let value = key.get(field..).unwrap_or_default();
    KeyValue::of_key(value).find(|value| *value != KeyValue::Nothing)?;
    if told_apart.is_some_and(|known| known.iter().all(|known| known != value)) {
        key.truncate(field);
        DifferencesQuery::write_other(&mut key);
    }
    Some(key)
}
