//! Whose the CPU time of a query is: its tenant's, and that of the values which its filter names, such as one service.

use crate::engine::store::{Meter, NamedValues};
use crate::leaf::query::Query;
use common::query::text_filter::TextFilter;
use common::query::usage::{SpanUsage, Used};
use common::query::{Column, Comparison, Filter, Groups, KeyValue, Predicate, TextMatch};
use hashbrown::HashMap;
use std::borrow::Cow;

/// The values of attributes that all spans have which match a filter.
pub(in crate::leaf) fn named_by(filter: &Filter) -> NamedValues {
    match filter {
        Filter::Test(column, predicate) => {
            let value = only_value(predicate);
            value.and_then(|value| hash_of(column, &value)).into_iter().collect()
        }
        Filter::And(all) => all.iter().flat_map(|filter| named_by(filter).hashes()).collect(),
        Filter::Or(any) => {
            let in_both = |one: NamedValues, other: NamedValues| one.hashes().filter(|hash| other.has(*hash)).collect();
            any.iter().map(named_by).reduce(in_both).unwrap_or_default()
        }
        _ => NamedValues::default(),
    }
}

/// The text of the value that a predicate holds for, if there is only one.
fn only_value(predicate: &Predicate) -> Option<Cow<'_, str>> {
    match predicate {
        Predicate::Is(value) | Predicate::Compare(Comparison::Equal, value) => Some(value.to_text().into()),
        Predicate::Text(TextMatch::Equals(text)) | Predicate::Like(TextMatch::Equals(text)) => {
            Some(Cow::Borrowed(text))
        }
        Predicate::Field(TextFilter::Exact(text)) => Some(Cow::Borrowed(text)),
        Predicate::Field(TextFilter::In(texts)) if texts.len() == 1 => texts.first().map(Cow::from),
        _ => None,
    }
}

/// Whatever its level: many queries leave that open.
fn hash_of(column: &Column, value: &str) -> Option<u64> {
    match column {
        Column::Attr { key, .. } => Some(NamedValues::hash(key, value)),
        _ => None,
    }
}

/// Adds the time of the tenant's queries to the groups of the values that they have named. Those that named none of them are of the
/// group without a value. Where the plan's own filter names values, only queries count that named them too.
pub(super) fn add(query: &Query, what: &SpanUsage, meter: &Meter, groups: &mut Groups) {
    let (wanted, mut accounts) = (named_by(&query.plan.filter), meter.query_cpu(query.plan.range));
    accounts.retain(|(of, _)| of.tenant == query.tenant() && wanted.hashes().all(|hash| of.named.has(hash)));
    // By the place of a column and a hash: the value as a key has it, if some group has it.
    let mut values: HashMap<(usize, u64), Option<Vec<u8>>> = HashMap::new();
    for hash in accounts.iter().flat_map(|(of, _)| of.named.hashes()) {
        values.extend((0..what.by.len()).map(|place| ((place, hash), None)));
    }
    for group in (0..groups.len()).take_while(|_| !accounts.is_empty()) {
        for (place, (column, value)) in what.by.iter().zip(groups.key(group)).enumerate() {
            if let Some(known) = hash_of(column, &value.text()).and_then(|hash| values.get_mut(&(place, hash))) {
                known.get_or_insert_with(|| value.to_bytes());
            }
        }
    }
    for (account, cpu) in accounts {
        let mut key = Vec::new();
        for place in 0..what.by.len() {
            match account
                .named
                .hashes()
                .find_map(|hash| values.get(&(place, hash))?.as_ref())
            {
                Some(value) => key.extend_from_slice(value),
                None => KeyValue::Nothing.write(&mut key),
            }
        }
        what.time_key(what.passed(account.time.0)).write(&mut key);
        Used { cpu, ..Used::default() }.add_to(groups, &key);
    }
}
