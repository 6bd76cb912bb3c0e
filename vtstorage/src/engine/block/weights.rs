//! Whose the bytes of a block are. A block never changes, so that this is found out once and written down beside its header. It is
//! numbers only: names are looked up in the block, and so nothing of an erased span is in it.

use super::items::Purpose;
use common::query::KeyTable;
use serde::{Deserialize, Serialize};

/// The first byte of a record. One of another version is left aside, and made anew.
const VERSION: u8 = 1;

/// What some spans take.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Weight {
    pub spans: u64,
    /// In the block
    pub bytes: f64,
    /// Each span counts as its part of its trace: the index has an entry for each trace
    pub traces: f64,
}

impl Weight {
    pub fn add(&mut self, more: Self) {
        self.spans += more.spans;
        self.bytes += more.bytes;
        self.traces += more.traces;
    }
}

/// The spans of one tenant and one resource that start in one hour.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub struct ResourceHour {
    /// Its place among the header's tenants
    pub tenant: u32,
    /// Of the day
    pub hour: u8,
    pub resource: u32,
    pub(super) spans: u32,
    pub(super) bytes: f32,
    pub(super) traces: f32,
}

impl ResourceHour {
    pub fn weight(&self) -> Weight {
        Weight {
            spans: self.spans.into(),
            bytes: self.bytes.into(),
            traces: self.traces.into(),
        }
    }
}

/// What a service of a tenant spends on something. Both are places in the header.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub struct Spending {
    pub tenant: u32,
    pub service: u32,
    pub purpose: Purpose,
    pub bytes: f32,
}

/// What is known of a block without reading it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct BlockWeights {
    /// Of each of its items
    pub(super) item_bytes: Vec<u32>,
    pub hours: Vec<ResourceHour>,
    /// Ascending by tenant and service
    pub(super) spendings: Vec<Spending>,
}

impl BlockWeights {
    /// What a service of a tenant spends its bytes on.
    pub fn spendings_of(&self, tenant: u32, service: u32) -> &[Spending] {
        let (all, wanted) = (&self.spendings, (tenant, service));
        let first = all.partition_point(|of| (of.tenant, of.service) < wanted);
        let end = all.partition_point(|of| (of.tenant, of.service) <= wanted);
        all.get(first..end).unwrap_or_default()
    }

    pub fn to_bytes(&self) -> Option<Vec<u8>> {
        postcard::to_extend(self, vec![VERSION]).ok()
    }

    /// `None` where it is no record of this version.
    pub(super) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes.strip_prefix(&[VERSION])?).ok()
    }

    /// Bytes of memory held.
    pub(super) fn size(&self) -> usize {
        size_of_val(&*self.item_bytes) + size_of_val(&*self.hours) + size_of_val(&*self.spendings)
    }
}

/// Weights by the keys of groups.
#[derive(Debug, Default)]
pub struct GroupWeights {
    keys: KeyTable,
    weights: Vec<Weight>,
}

impl GroupWeights {
    pub fn add(&mut self, key: &[u8], weight: Weight) {
        let place = self.keys.place(key);
        match self.weights.get_mut(place) {
            Some(known) => known.add(weight),
            None => self.weights.push(weight),
        }
    }

    /// In the order in which their keys came first.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], Weight)> {
        self.keys.list().iter().zip(self.weights.iter().copied())
    }

    /// Bytes of memory held.
    pub fn size(&self) -> usize {
        self.keys.memory_bytes() + size_of_val(&*self.weights)
    }
}

#[cfg(test)]
mod tests {
    use super::super::items::Table;
    use super::*;

    #[test]
    fn a_record_reads_as_it_is_written_and_one_of_another_version_not_at_all() {
        let spending = |purpose| Spending {
            tenant: 1,
            service: 2,
            purpose,
            bytes: 0.5,
        };
        let weights = BlockWeights {
            item_bytes: vec![7, 300],
            hours: vec![ResourceHour {
                tenant: 1,
                hour: 23,
                resource: 4,
                spans: 5,
                bytes: 6.0,
                traces: 1.5,
            }],
            spendings: [Purpose::Attribute(Table::Links, 3), Purpose::Other]
                .map(spending)
                .into(),
        };
        let mut record = weights.to_bytes().unwrap();
        crate::golden::same("records.txt", "weights of a block", &record);
        assert_eq!(BlockWeights::from_bytes(&record), Some(weights));
        record[0] += 1;
        assert_eq!(BlockWeights::from_bytes(&record), None);
    }
}
