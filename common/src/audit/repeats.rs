//! Keeps strangers, and senders with a stale token, from filling the disk: of like lines the first few in a period are written, and
//! the rest are counted.

use super::entry::{Action, Entry, Outcome};
use crate::time::UnixNanos;
use serde_json::Map;
use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

pub(super) const PERIOD: Duration = Duration::from_secs(60);
/// Lines in a period: of one kind, and of all.
const OF_A_KIND: u32 = 20;
const OF_ALL: u32 = 2_000;
/// Kinds that are told apart in a period.
const KINDS: usize = 1_000;

/// What like lines have in common.
#[derive(PartialEq, Eq, Hash)]
struct Likeness {
    action: Action,
    outcome: Outcome,
    user: Option<String>,
    address: Option<IpAddr>,
    reason: Option<String>,
}

#[derive(Default)]
struct Tally {
    written: u32,
    left_out: u64,
    last: Option<Entry>,
}

/// The lines of one period.
#[derive(Default)]
pub(super) struct Repeats {
    kinds: HashMap<Likeness, Tally>,
    written: u32,
    of_further_kinds: u64,
}

impl Repeats {
    /// The entry, if it is to be written now. No flood hides an order, or what a user has done.
    pub(super) fn admit(&mut self, entry: Entry) -> Option<Entry> {
        if matches!(entry.action, Action::Order(_)) || (entry.outcome == Outcome::Success && entry.user.is_some()) {
            return Some(entry);
        }
        let likeness = Likeness {
            action: entry.action.clone(),
            outcome: entry.outcome,
            user: entry.user.clone(),
            address: entry.request.as_ref().and_then(|head| head.client.or(head.peer)),
            reason: entry.reason.clone(),
        };
        if self.kinds.len() >= KINDS && !self.kinds.contains_key(&likeness) {
            self.of_further_kinds += 1;
            return None;
        }
        let tally = self.kinds.entry(likeness).or_default();
        if tally.written < OF_A_KIND && self.written < OF_ALL {
            tally.written += 1;
            self.written += 1;
            return Some(entry);
        }
        tally.left_out += 1;
        tally.last = Some(entry);
        None
    }

    /// Ends the period: for each kind the last line that was left out, with the number of those that it stands for.
    pub(super) fn into_counts(self) -> Vec<Entry> {
        let further = (self.of_further_kinds > 0).then(|| Entry {
            at: UnixNanos::now(),
            action: Action::LeftOut,
            outcome: Outcome::Unknown,
            reason: Some("rejected requests from too many different clients to list individually".to_owned()),
            user: None,
            request: None,
            status: None,
            details: Map::new(),
        });
        let kinds = self.kinds.into_values().map(|tally| (tally.last, tally.left_out));
        let counted = |(entry, count): (Option<Entry>, u64)| {
            let mut entry = entry?;
            entry.details.insert("count".to_owned(), count.into());
            Some(entry)
        };
        kinds
            .chain([(further, self.of_further_kinds)])
            .filter_map(counted)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(action: Action, outcome: Outcome, user: usize) -> Entry {
        Entry {
            at: UnixNanos(0),
            action,
            outcome,
            reason: None,
            user: Some(user.to_string()),
            request: None,
            status: None,
            details: Map::new(),
        }
    }

    #[test]
    fn a_flood_is_counted_to_the_last_one_and_hides_no_order_and_no_sign_in() {
        let (mut repeats, senders, each) = (Repeats::default(), KINDS + 50, 30);
        let flood = (0..senders * each).map(|number| entry(Action::Refused, Outcome::Failure, number / each));
        let written = flood.filter_map(|entry| repeats.admit(entry)).count();
        assert_eq!(written, OF_ALL as usize);
        let order = entry(Action::Order("erase".into()), Outcome::Failure, 0);
        assert!(repeats.admit(order).is_some());
        assert!(repeats.admit(entry(Action::SignIn, Outcome::Success, 0)).is_some());

        let counts = repeats.into_counts();
        let counted: u64 = counts.iter().filter_map(|entry| entry.details["count"].as_u64()).sum();
        assert_eq!(counts.len(), KINDS + 1);
        assert_eq!(written as u64 + counted, (senders * each) as u64);
    }
}
