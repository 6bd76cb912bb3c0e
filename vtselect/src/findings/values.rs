//! The values that explain a finding: a few of one field that nearly all affected spans have, and the others have not.

use super::change::Share;
use super::finding::may_be_cause;
use super::frequent_fields::count_values;
use super::judge::Suspect;
use super::reader::{Reader, one_of};
use super::steps::MINUTE;
use super::{Operation, Telling};
use crate::query::differences::owned;
use common::contract::QueryError;
use common::query::scalar::{Bucket, BucketSize};
use common::query::{Column, CountedOf, DifferencesQuery, Filter, Groups, KeyValue, SpanField};
use common::time::{TimeRange, UnixNanos};
use std::collections::BTreeMap;

const FIELDS: usize = 4;
const VALUES: usize = 3;
/// Of the spans that the change has added, this part has the values.
const COVERED: f64 = 0.8;
/// They are so many times more frequent among the affected than among the others.
const MORE_FREQUENT: f64 = 1.4;
/// Evidence, beyond that for the choice among the values of the field.
const NEEDED: f64 = 2.0;
/// Values are new if less than this part of the spans had them in so much time before.
const NEW: f64 = 0.2;
const JUST_BEFORE: u64 = 10 * MINUTE;

/// Spans with a value, or all.
#[derive(Clone, Copy, Default)]
struct Counts {
    affected: f64,
    others: f64,
    before: f64,
}

type Field<'g> = BTreeMap<Vec<u8>, (KeyValue<'g>, Counts)>;

/// `examples` is the number of them that a suspect has at most.
pub(super) fn telling(reader: &Reader<'_>, suspect: &Suspect, examples: usize) -> Result<Vec<Telling>, QueryError> {
    let (mut since, end) = (suspect.during.start, suspect.during.end);
    let mut start = UnixNanos(since.0.saturating_sub(JUST_BEFORE));
    let selection = suspect.affected().unwrap_or_else(|| {
        // Only the examples are known to be affected. If there are more, the time of the examples has to do.
        if let Some(oldest) = suspect.examples.get(examples - 1) {
            (start, since) = (oldest.start, oldest.start);
        }
        one_of(SpanField::SpanId, suspect.examples.iter().map(|example| example.span))
    });
    // Two buckets, which meet where it begins.
    let size = (end.0.saturating_sub(start.0) / MINUTE + 1) * MINUTE;
    let time = Some(Bucket {
        size: BucketSize::Number(size as f64),
        offset: (since.0 % size) as f64,
    });
    let among = suspect.among.clone();
    let among = among.and(suspect.caller.as_ref().map_or(Filter::All, Operation::filter));
    let range = TimeRange::new(start, end);
    let weights = reader.mean_weights(range, &among, &selection)?;
    let groups = count_values(reader, range, among, DifferencesQuery { selection, time })?;
    let (all, fields) = read(&groups, since.0.saturating_sub(size / 2));
    let added = suspect.change.added() / suspect.change.during.part();
    let found = fields.into_iter();
    let mut found: Vec<(f64, Telling)> = found
        .filter_map(|(of, field)| tell(of, field, all, added, weights))
        .collect();
    found.sort_by(|a, b| b.0.total_cmp(&a.0));
    // Whatever one or two spans have, they have in common.
    let fields = FIELDS.min(all.affected as usize);
    Ok(found.into_iter().take(fields).map(|(_, telling)| telling).collect())
}

/// Buckets that begin before `middle` are of the time before.
fn read(groups: &Groups, middle: u64) -> (Counts, BTreeMap<Column, Field<'_>>) {
    let (mut all, mut fields) = (Counts::default(), BTreeMap::<Column, Field<'_>>::new());
    for counted in DifferencesQuery::counted(groups) {
        let counts = match counted.of {
            CountedOf::All => &mut all,
            CountedOf::Value(column, value) if may_be_cause(&column) => {
                let mut bytes = Vec::new();
                value.write(&mut bytes);
                let field = fields.entry(column).or_default();
                &mut field.entry(bytes).or_insert((value, Counts::default())).1
            }
            _ => continue,
        };
        let is_before = counted.time.is_some_and(|time| time < middle.cast_signed());
        *match (is_before, counted.is_selected) {
            (true, _) => &mut counts.before,
            (false, true) => &mut counts.affected,
            (false, false) => &mut counts.others,
        } += counted.spans as f64;
    }
    (all, fields)
}

/// The field's values with their evidence, if they tell something. `added` is the part of the affected that usually are not.
/// `weights` are those of the affected and of the others.
fn tell(column: Column, field: Field<'_>, all: Counts, added: f64, weights: [f64; 2]) -> Option<(f64, Telling)> {
    let choice = (field.len() as f64).ln();
    let mut values: Vec<(KeyValue<'_>, Counts)> = field.into_values().collect();
    values.sort_by(|a, b| b.1.affected.total_cmp(&a.1.affected));
    let share = |hits, all| Share { hits, all };
    let (mut some, mut best) = (Counts::default(), None::<(f64, usize, Share, Share)>);
    for (taken, (_, counts)) in (1..=VALUES).zip(&values) {
        some.affected += counts.affected;
        some.others += counts.others;
        some.before += counts.before;
        let affected = share(some.affected, all.affected);
        let before = share(some.before, all.before);
        // Several new values are what any deployment brings: the names of its pods.
        let is_new = taken == 1 && all.before > 0.0 && before.part() < NEW;
        let others = if is_new { before } else { share(some.others, all.others) };
        let evidence = affected.kept(weights[0]).above(others.kept(weights[1])) - choice * (taken as f64).sqrt();
        let tells = affected.part() >= COVERED * added && affected.part() >= MORE_FREQUENT * others.part();
        if tells && evidence >= best.map_or(NEEDED, |(most, ..)| most) {
            best = Some((evidence, taken, affected, others));
        }
    }
    let (evidence, taken, affected, others) = best?;
    let telling = Telling {
        column,
        values: values.into_iter().take(taken).map(|(value, _)| owned(value)).collect(),
        affected,
        others,
    };
    Some((evidence, telling))
}
