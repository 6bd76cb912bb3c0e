//! The slots of a request that a node stores, and their encoding. A standalone node stores all slots, a cluster node a
//! subset.

use common_cluster::{Slot, SlotSet};

/// Slots of one request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum RequestSlots {
    /// All slots that the request contains.
    All,
    Some(SlotSet),
}

const TAG_ALL: u8 = 1;
const TAG_BITMAP: u8 = 2;
const TAG_LIST: u8 = 3;

impl RequestSlots {
    pub(crate) fn is_empty(&self) -> bool {
        match self {
            Self::All => false,
            Self::Some(slots) => slots.is_empty(),
        }
    }

    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Some(a), Self::Some(b)) => !a.intersection(b).is_empty(),
            (Self::All, _) | (_, Self::All) => true,
        }
    }

    /// Returns the slots that are not in `other`. Subtracting a subset from `All` is not representable, and yields
    /// `All`.
    pub(crate) fn without(self, other: &Self) -> Self {
        match (self, other) {
            (_, Self::All) => Self::Some(SlotSet::new()),
            (Self::All, Self::Some(_)) => Self::All,
            (Self::Some(a), Self::Some(b)) => Self::Some(a.without(b)),
        }
    }

    /// Removes the slots that are in `other` and for which `matches` is true. `All` stays `All`, unless `other` is
    /// `All` too.
    pub(crate) fn without_matching(self, other: &Self, matches: impl Fn(Slot) -> bool) -> Self {
        match (self, other) {
            (Self::Some(slots), Self::All) => Self::Some(slots.iter().filter(|slot| !matches(*slot)).collect()),
            (Self::Some(slots), Self::Some(known)) => {
                let known = known.iter().filter(|slot| matches(*slot)).collect();
                Self::Some(slots.without(&known))
            }
            (slots, other) => slots.without(other),
        }
    }

    /// Returns the union of both sets.
    pub(crate) fn union(self, other: &Self) -> Self {
        match (self, other) {
            (Self::Some(mut a), Self::Some(b)) => {
                a.extend(b);
                Self::Some(a)
            }
            _ => Self::All,
        }
    }

    /// Returns the lowest slot, or `None` for `All`.
    pub(crate) fn first(&self) -> Option<Slot> {
        match self {
            Self::All => None,
            Self::Some(slots) => slots.iter().next(),
        }
    }

    /// Encodes a tag, followed by a bitmap or a list of 16-bit numbers, whichever is shorter.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let Self::Some(slots) = self else {
            return vec![TAG_ALL];
        };
        let bitmap = slots.to_bytes();
        let mut out = Vec::with_capacity(1 + bitmap.len().min(2 * slots.len()));
        if 2 * slots.len() < bitmap.len() {
            out.push(TAG_LIST);
            out.extend(slots.iter().flat_map(|slot| slot.0.to_le_bytes()));
        } else {
            out.push(TAG_BITMAP);
            out.extend(bitmap);
        }
        out
    }

    /// Decodes the output of [`Self::to_bytes`].
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        match bytes {
            [TAG_ALL] => Some(Self::All),
            [TAG_BITMAP, bitmap @ ..] => SlotSet::from_bytes(bitmap).map(Self::Some),
            [TAG_LIST, list @ ..] => {
                let (slots, rest) = list.as_chunks::<2>();
                let slots = slots.iter().map(|slot| Slot(u16::from_le_bytes(*slot)));
                rest.is_empty().then(|| Self::Some(slots.collect()))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn some(slots: impl IntoIterator<Item = u16>) -> RequestSlots {
        RequestSlots::Some(slots.into_iter().map(Slot).collect())
    }

    #[test]
    fn slots_round_trip() {
        let all = [
            (RequestSlots::All, 1),
            (some([]), 1),
            (some([3]), 3),
            (some([3, 900, 1_023]), 7),
            (some(0..1_024), 129),
            (some(0..9), 9),
        ];
        for (index, (slots, size)) in all.into_iter().enumerate() {
            let bytes = slots.to_bytes();
            common_testing::golden::assert_bytes_match("records.txt", &format!("slots {index}"), &bytes);
            assert_eq!((RequestSlots::from_bytes(&bytes), bytes.len()), (Some(slots), size));
        }
        for bad in [&[][..], &[0], &[TAG_ALL, 0], &[TAG_LIST, 1], &[TAG_BITMAP, 1, 2]] {
            assert_eq!(RequestSlots::from_bytes(bad), None);
        }
    }

    #[test]
    fn all_is_a_superset_of_any_slots() {
        assert!(RequestSlots::All.overlaps(&some([1])) && some([1]).overlaps(&RequestSlots::All));
        assert!(!some([1]).overlaps(&some([2, 3])));
        assert_eq!(RequestSlots::All.without(&some([1])), RequestSlots::All);
        assert!(some([1]).without(&RequestSlots::All).is_empty());
        assert_eq!(some([1]).union(&some([2])), some([1, 2]));
        assert_eq!(some([1]).union(&RequestSlots::All), RequestSlots::All);
        assert_eq!((some([5, 9]).first(), RequestSlots::All.first()), (Some(Slot(5)), None));
    }
}
