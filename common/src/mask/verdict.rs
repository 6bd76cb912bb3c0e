//! What the rules make of a value, and the memory by which a repeated one is judged once.

use super::rules::Reach;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_128_with_seed;

/// What becomes of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict<T> {
    Same,
    Changed(T),
    /// With the attribute that holds it
    Dropped,
}

impl<T> Verdict<T> {
    pub(super) fn map<U>(self, change: impl FnOnce(T) -> U) -> Verdict<U> {
        match self {
            Self::Same => Verdict::Same,
            Self::Changed(value) => Verdict::Changed(change(value)),
            Self::Dropped => Verdict::Dropped,
        }
    }
}

impl<T> From<Option<T>> for Verdict<T> {
    fn from(changed: Option<T>) -> Self {
        changed.map_or(Self::Same, Self::Changed)
    }
}

/// How often each rule has found something.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally(Vec<(usize, u64)>);

impl Tally {
    /// The rules that have found something, by their places in [`super::Rules::list`].
    pub fn iter(&self) -> impl Iterator<Item = (usize, u64)> + '_ {
        self.0.iter().copied()
    }

    pub(super) fn add(&mut self, rule: usize, times: u64) {
        match self.0.iter_mut().find(|(of, _)| *of == rule) {
            Some((_, count)) => *count += times,
            None => self.0.push((rule, times)),
        }
    }

    pub(super) fn add_all(&mut self, other: &Self) {
        other.iter().for_each(|(rule, times)| self.add(rule, times));
    }
}

/// A verdict, and the rules that it is due to.
pub(super) type Judged = (Verdict<Vec<u8>>, Tally);

/// The hash of a text with the rules that held for it, or of a resource.
type Subject = (u128, Option<Reach>);

/// Verdicts of late. They are found by a hash, so that nothing unmasked stays in memory.
pub(super) struct Verdicts {
    known: Cache<Subject, Arc<Judged>, BySize>,
    seed: u64,
}

/// Bytes that are remembered at most.
const ROOM: u64 = 8 << 20;
/// What an entry takes besides its text.
const ENTRY: u64 = 192;

#[derive(Clone)]
struct BySize;

impl Weighter<Subject, Arc<Judged>> for BySize {
    fn weight(&self, _: &Subject, judged: &Arc<Judged>) -> u64 {
        match &judged.0 {
            Verdict::Changed(bytes) => ENTRY + bytes.len() as u64,
            Verdict::Same | Verdict::Dropped => ENTRY,
        }
    }
}

impl Default for Verdicts {
    fn default() -> Self {
        Self {
            known: Cache::with_weighter(4_096, ROOM, BySize),
            seed: RandomState::new().hash_one(0_u8),
        }
    }
}

impl Verdicts {
    /// What `judge` says of `bytes`, or has said before.
    pub(super) fn of(&self, bytes: &[u8], reach: Option<Reach>, judge: impl FnOnce() -> Judged) -> Judged {
        let subject = (xxh3_128_with_seed(bytes, self.seed), reach);
        if let Some(known) = self.known.get(&subject) {
            return Judged::clone(&known);
        }
        let judged = judge();
        self.known.insert(subject, Arc::new(judged.clone()));
        judged
    }
}
