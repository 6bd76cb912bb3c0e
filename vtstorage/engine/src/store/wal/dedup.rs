//! Deduplicates client retries for one hour. Remembers for each request which slots this node stored, and under which
//! epoch: if a slot's owners have changed since, a retry is stored again. The state is in memory, and is persisted by
//! the same `WriteBatch` as the WAL record. Requests are grouped in buckets of a few minutes, which expire as a whole.

use super::slots::RequestSlots;
use common_cluster::{Placement, RequestPart};
use common_model::ids::{Epoch, RequestId};
use common_model::time::UnixNanos;
use parking_lot::Mutex;
use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// How long a request is remembered.
const DEDUP_WINDOW: Duration = Duration::from_secs(3_600);
/// How long a bucket accepts new requests.
const BUCKET_WIDTH: Duration = Duration::from_secs(600);
/// Number of buckets in the deduplication window, including the one being filled.
const BUCKETS_PER_WINDOW: usize = 7;
/// For the memory limit, this many bytes of slots count as one additional request.
const SLOT_BYTES_PER_REQUEST: usize = 64;

#[derive(Debug)]
struct RequestBucket {
    /// When the bucket was opened, in nanoseconds. Ascends from bucket to bucket.
    start: u64,
    /// The stored slots of each request and epoch, in encoded form because most requests have few.
    requests: HashMap<(RequestId, Epoch), Box<[u8]>>,
    /// The epochs that occur in `requests`.
    epochs: BTreeSet<Epoch>,
    weight: usize,
}

#[derive(Debug, Default)]
struct RequestDedupState {
    /// Oldest first
    buckets: VecDeque<RequestBucket>,
    /// Total weight of all buckets.
    weight: usize,
    /// Requests being stored
    pending: HashMap<RequestId, Vec<InFlightRequest>>,
    /// Number of tickets issued.
    tickets: u64,
}

/// Slots of a request that are being stored.
#[derive(Debug)]
struct InFlightRequest {
    ticket: u64,
    slots: RequestSlots,
    /// Closed when the write has finished, which wakes the waiters.
    finished: watch::Receiver<()>,
}

/// The requests that were accepted and those being stored.
#[derive(Debug)]
pub(crate) struct RequestDedup {
    state: Mutex<RequestDedupState>,
    max_requests: usize,
}

/// The result of claiming the requests of one message.
#[derive(Debug)]
pub(crate) enum RequestClaim {
    /// All of them are already stored.
    Duplicate,
    /// One of them is being stored: wait until that has finished, then claim again.
    InFlight(watch::Receiver<()>),
    /// The caller must store them.
    Granted(DedupTicket),
}

/// The exclusive right to store some requests. Other writers with one of these requests wait until the ticket is
/// accepted or dropped.
#[derive(Debug)]
pub(crate) struct DedupTicket {
    dedup: Arc<RequestDedup>,
    number: u64,
    epoch: Epoch,
    /// The slots to store for each request of the message; may be empty.
    grants: Vec<(RequestId, RequestSlots)>,
    _finished: watch::Sender<()>,
}

impl RequestDedup {
    /// Creates a deduplicator that remembers up to about `max_requests` requests.
    pub(crate) fn new(max_requests: usize) -> Self {
        Self {
            state: Mutex::default(),
            max_requests,
        }
    }

    /// Claims a whole request.
    pub(crate) fn claim(self: &Arc<Self>, id: RequestId) -> RequestClaim {
        self.claim_all(vec![(id, RequestSlots::All)], Epoch::default(), &Placement::default())
    }

    /// Claims the parts of a message that is written under `epoch`. The placement shows which slots previously had
    /// other owners.
    pub(crate) fn claim_parts(
        self: &Arc<Self>,
        parts: &[RequestPart],
        epoch: Epoch,
        placement: &Placement,
    ) -> RequestClaim {
        let requested = parts
            .iter()
            .map(|part| (part.id, RequestSlots::Some(part.slots.clone())));
        self.claim_all(requested.collect(), epoch, placement)
    }

    fn claim_all(
        self: &Arc<Self>,
        requested: Vec<(RequestId, RequestSlots)>,
        epoch: Epoch,
        placement: &Placement,
    ) -> RequestClaim {
        let mut state = self.state.lock();
        if let Some(finished) = requested
            .iter()
            .find_map(|(id, slots)| state.find_in_flight(*id, slots))
        {
            return RequestClaim::InFlight(finished);
        }
        let (sender, receiver) = watch::channel(());
        let number = state.tickets;
        state.tickets += 1;
        let mut grants = Vec::with_capacity(requested.len());
        for (id, slots) in requested {
            let new_slots = state.unclaimed_slots(id, slots, epoch, placement);
            if !new_slots.is_empty() {
                state.pending.entry(id).or_default().push(InFlightRequest {
                    ticket: number,
                    slots: new_slots.clone(),
                    finished: receiver.clone(),
                });
            }
            grants.push((id, new_slots));
        }
        drop(state);
        if grants.iter().all(|(_, slots)| slots.is_empty()) {
            return RequestClaim::Duplicate;
        }
        RequestClaim::Granted(DedupTicket {
            dedup: self.clone(),
            number,
            epoch,
            grants,
            _finished: sender,
        })
    }

    /// Returns the bucket for a request that is accepted now, opening a new one if necessary.
    pub(crate) fn bucket(&self, now: UnixNanos) -> u64 {
        let mut state = self.state.lock();
        let last = state.buckets.back().map(|bucket| (bucket.start, bucket.weight));
        match last {
            Some((start, weight))
                if now < UnixNanos(start).saturating_add(BUCKET_WIDTH)
                    && weight < self.max_requests.div_ceil(BUCKETS_PER_WINDOW) =>
            {
                start
            }
            _ => {
                let start = now.0.max(last.map_or(0, |(start, _)| start + 1));
                state.open_bucket(start);
                start
            }
        }
    }

    /// Restores a request that was stored before a restart.
    pub(crate) fn restore(&self, bucket: u64, id: RequestId, epoch: Epoch, slots: &RequestSlots) {
        let mut state = self.state.lock();
        if state.buckets.back().is_none_or(|last| last.start < bucket) {
            state.open_bucket(bucket);
        }
        state.insert(bucket, id, epoch, slots);
    }

    /// Expires buckets that are too old or exceed the limit. Returns the oldest remaining bucket.
    pub(crate) fn expire(&self, now: UnixNanos) -> Option<u64> {
        let mut state = self.state.lock();
        let oldest = now.saturating_sub(DEDUP_WINDOW).0;
        // The requests of a bucket can be as recent as the start of the next one.
        while state
            .buckets
            .get(1)
            .is_some_and(|next| next.start < oldest || state.weight > self.max_requests)
        {
            let expired_weight = state.buckets.pop_front().map_or(0, |bucket| bucket.weight);
            state.weight -= expired_weight;
        }
        state.buckets.front().map(|bucket| bucket.start)
    }

    /// Forgets all accepted requests.
    pub(crate) fn clear(&self) {
        let mut state = self.state.lock();
        state.buckets.clear();
        state.weight = 0;
    }

    /// The number of remembered requests.
    pub(crate) fn len(&self) -> usize {
        let state = self.state.lock();
        state.buckets.iter().map(|bucket| bucket.requests.len()).sum()
    }
}

impl RequestDedupState {
    fn open_bucket(&mut self, start: u64) {
        self.buckets.push_back(RequestBucket {
            start,
            requests: HashMap::new(),
            epochs: BTreeSet::new(),
            weight: 0,
        });
    }

    /// Returns the completion signal of a write that is storing any of these slots.
    fn find_in_flight(&self, id: RequestId, slots: &RequestSlots) -> Option<watch::Receiver<()>> {
        let pending = self.pending.get(&id)?;
        let other = pending.iter().find(|pending| pending.slots.overlaps(slots))?;
        Some(other.finished.clone())
    }

    /// Returns the slots that are neither stored nor being stored.
    fn unclaimed_slots(&self, id: RequestId, slots: RequestSlots, epoch: Epoch, placement: &Placement) -> RequestSlots {
        let mut unclaimed = slots;
        for bucket in &self.buckets {
            for stored_epoch in &bucket.epochs {
                let known = bucket.requests.get(&(id, *stored_epoch));
                let known = known.and_then(|bytes| RequestSlots::from_bytes(bytes));
                let same_owners =
                    |slot| placement.entry_start(slot, *stored_epoch) == placement.entry_start(slot, epoch);
                unclaimed = match known {
                    Some(known) if *stored_epoch == epoch => unclaimed.without(&known),
                    Some(known) => unclaimed.without_matching(&known, same_owners),
                    None => unclaimed,
                };
            }
        }
        let pending = self.pending.get(&id).into_iter().flatten();
        pending.fold(unclaimed, |unclaimed, pending| unclaimed.without(&pending.slots))
    }

    fn insert(&mut self, bucket: u64, id: RequestId, epoch: Epoch, slots: &RequestSlots) {
        let Some(bucket) = self.buckets.iter_mut().rev().find(|known| known.start == bucket) else {
            return;
        };
        let weight = |bytes: &[u8]| 1 + bytes.len() / SLOT_BYTES_PER_REQUEST;
        bucket.epochs.insert(epoch);
        let (before, after) = match bucket.requests.entry((id, epoch)) {
            Entry::Vacant(entry) => (0, weight(entry.insert(slots.to_bytes().into()))),
            Entry::Occupied(mut entry) => {
                let before = weight(entry.get());
                let known = RequestSlots::from_bytes(entry.get());
                let all = known.map_or_else(|| slots.clone(), |known| known.union(slots));
                entry.insert(all.to_bytes().into());
                (before, weight(entry.get()))
            }
        };
        bucket.weight = bucket.weight + after - before;
        self.weight = self.weight + after - before;
    }
}

impl DedupTicket {
    /// Returns the slots to store for each request of the message, in order; they may be empty.
    pub(crate) fn grants(&self) -> &[(RequestId, RequestSlots)] {
        &self.grants
    }

    /// Returns the epoch under which the requests are stored.
    pub(crate) fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Records the requests in `bucket`, once they are durable.
    pub(crate) fn accept(self, bucket: u64) {
        let mut state = self.dedup.state.lock();
        for (id, slots) in self.grants.iter().filter(|(_, slots)| !slots.is_empty()) {
            state.insert(bucket, *id, self.epoch, slots);
        }
    }
}

impl Drop for DedupTicket {
    fn drop(&mut self) {
        let mut state = self.dedup.state.lock();
        for (id, _) in &self.grants {
            if let Entry::Occupied(mut entry) = state.pending.entry(*id) {
                entry.get_mut().retain(|pending| pending.ticket != self.number);
                if entry.get().is_empty() {
                    entry.remove();
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accept(dedup: &Arc<RequestDedup>, id: u128, now: UnixNanos) -> bool {
        match dedup.claim(RequestId(id)) {
            RequestClaim::Duplicate => false,
            RequestClaim::InFlight(_) => panic!("no request is in flight"),
            RequestClaim::Granted(ticket) => {
                let bucket = dedup.bucket(now);
                ticket.accept(bucket);
                true
            }
        }
    }

    fn minute(minutes: u64) -> UnixNanos {
        UnixNanos::from_secs(1_000_000 + 60 * minutes)
    }

    #[test]
    fn a_request_id_is_remembered_for_an_hour() {
        let dedup = Arc::new(RequestDedup::new(1_000));
        assert!(accept(&dedup, 1, minute(0)));
        for minutes in (0..=60).step_by(10) {
            assert!(accept(&dedup, 100 + u128::from(minutes), minute(minutes)));
            dedup.expire(minute(minutes));
            assert!(!accept(&dedup, 1, minute(minutes)), "{minutes}");
        }
        assert_eq!(dedup.expire(minute(71)), Some(minute(10).0));
        assert!(accept(&dedup, 1, minute(71)));
    }

    #[test]
    fn oldest_requests_expire_first_above_the_limit() {
        let dedup = Arc::new(RequestDedup::new(70));
        for id in 0..1_000 {
            assert!(accept(&dedup, id, minute(0)));
            dedup.expire(minute(0));
            assert!(dedup.len() <= 70);
        }
        assert!(!accept(&dedup, 999, minute(0)) && !accept(&dedup, 950, minute(0)));
        assert!(accept(&dedup, 0, minute(0)));
    }

    #[test]
    fn restored_ids_are_known() {
        let dedup = Arc::new(RequestDedup::new(70));
        for (bucket, id) in [(5, 1), (5, 2), (9, 3)] {
            dedup.restore(bucket, RequestId(id), Epoch::default(), &RequestSlots::All);
        }
        assert_eq!(dedup.len(), 3);
        assert!(!accept(&dedup, 2, minute(0)) && !accept(&dedup, 3, minute(0)));
    }

    #[tokio::test]
    async fn a_second_request_waits_for_the_first() {
        let dedup = Arc::new(RequestDedup::new(70));
        let RequestClaim::Granted(first) = dedup.claim(RequestId(1)) else {
            panic!("new")
        };
        let RequestClaim::InFlight(mut finished) = dedup.claim(RequestId(1)) else {
            panic!("being stored")
        };
        assert!(finished.has_changed().is_ok(), "the first request is still in flight");
        drop(first);
        finished.changed().await.unwrap_err();
        let RequestClaim::Granted(again) = dedup.claim(RequestId(1)) else {
            panic!("the first failed")
        };
        let RequestClaim::InFlight(mut finished) = dedup.claim(RequestId(1)) else {
            panic!("being stored")
        };
        let bucket = dedup.bucket(minute(0));
        again.accept(bucket);
        finished.changed().await.unwrap_err();
        assert!(matches!(dedup.claim(RequestId(1)), RequestClaim::Duplicate));
    }

    fn part(id: u128, slots: &[u16]) -> RequestPart {
        RequestPart {
            id: RequestId(id),
            slots: slots.iter().copied().map(common_cluster::Slot).collect(),
            bytes: 0,
        }
    }

    fn claim_parts(dedup: &Arc<RequestDedup>, parts: &[RequestPart]) -> RequestClaim {
        dedup.claim_parts(parts, Epoch(1), &Placement::default())
    }

    fn granted(claim: RequestClaim) -> (DedupTicket, Vec<RequestSlots>) {
        let RequestClaim::Granted(ticket) = claim else {
            panic!("{claim:?}")
        };
        let slots = ticket.grants().iter().map(|(_, slots)| slots.clone()).collect();
        (ticket, slots)
    }

    fn some(slots: &[u16]) -> RequestSlots {
        RequestSlots::Some(part(0, slots).slots)
    }

    #[test]
    fn a_slot_of_a_request_is_granted_once() {
        let dedup = Arc::new(RequestDedup::new(70));
        let (first, slots) = granted(claim_parts(&dedup, &[part(1, &[1, 2]), part(2, &[1])]));
        assert_eq!(slots, [some(&[1, 2]), some(&[1])]);
        // Other slots of the same request can be stored concurrently.
        let (second, slots) = granted(claim_parts(&dedup, &[part(1, &[3])]));
        assert_eq!(slots, [some(&[3])]);
        assert!(matches!(
            claim_parts(&dedup, &[part(5, &[9]), part(2, &[1, 4])]),
            RequestClaim::InFlight(_)
        ));
        assert!(matches!(dedup.claim(RequestId(1)), RequestClaim::InFlight(_)));
        let bucket = dedup.bucket(minute(0));
        first.accept(bucket);
        drop(second);
        // This part goes into another bucket.
        let (third, slots) = granted(claim_parts(&dedup, &[part(1, &[2, 3]), part(2, &[1])]));
        assert_eq!(slots, [some(&[3]), some(&[])]);
        let bucket = dedup.bucket(minute(20));
        third.accept(bucket);
        assert!(matches!(
            claim_parts(&dedup, &[part(1, &[1, 2, 3]), part(2, &[1])]),
            RequestClaim::Duplicate
        ));
        assert_eq!(dedup.len(), 3, "one request is in two buckets");
    }

    #[test]
    fn a_message_may_contain_a_request_twice() {
        let dedup = Arc::new(RequestDedup::new(70));
        let (ticket, slots) = granted(claim_parts(&dedup, &[part(1, &[1, 2]), part(1, &[2, 3])]));
        assert_eq!(slots, [some(&[1, 2]), some(&[3])]);
        let bucket = dedup.bucket(minute(0));
        ticket.accept(bucket);
        assert!(matches!(
            claim_parts(&dedup, &[part(1, &[1, 2, 3])]),
            RequestClaim::Duplicate
        ));
    }

    #[test]
    fn a_whole_request_covers_all_its_slots() {
        let dedup = Arc::new(RequestDedup::new(70));
        assert!(accept(&dedup, 1, minute(0)));
        assert!(matches!(
            claim_parts(&dedup, &[part(1, &[1, 1_000])]),
            RequestClaim::Duplicate
        ));
    }
}
