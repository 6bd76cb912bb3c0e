//! The bin of a store that is alone, as it is written down beside the data. The nodes of a cluster agree on theirs instead.

use common::cluster::{Bin, BinTime, GeneralDays, ListedTenants};
use common::time::UnixNanos;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const FORMAT: u32 = 1;
/// So much of the time that has passed for the bin is forgotten with the process at most.
const WRITE_AGAIN: Duration = Duration::from_secs(60);

/// What is written down. Days count from 1970-01-01, UTC.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct BinRecord {
    format: u32,
    /// The first day that is shown: the bin ends before it
    pub(crate) first_day: u32,
    /// Days before this one are in the bin for a limit of the disk, however young they are; 0 where none is
    pub(crate) first_with_room: u32,
    pub(crate) bin: Bin,
}

impl Default for BinRecord {
    /// Of a store that has written none: all that is too old goes into the bin, so that an upgrade deletes nothing at once.
    fn default() -> Self {
        Self {
            format: FORMAT,
            first_day: 0,
            first_with_room: 0,
            bin: Bin::default(),
        }
    }
}

/// The record, and what is known of it in this process.
#[derive(Debug, Default)]
pub(crate) struct OwnBin {
    pub(crate) record: BinRecord,
    /// Those with days of their own. They have a record beside it: see `own_tenants`
    pub(crate) tenants: ListedTenants,
    /// Up to which uptime the bin is aged
    aged: Duration,
    /// What is on the disk, and since which uptime
    written: (BinRecord, ListedTenants, Duration),
}

impl OwnBin {
    /// Goes on with what was written down. What a later release has written counts as nothing: then days stay longer.
    pub(crate) fn recalled(bytes: Option<&[u8]>, tenants: ListedTenants, uptime: Duration) -> Self {
        let record = bytes.and_then(|bytes| serde_json::from_slice::<BinRecord>(bytes).ok());
        let record = record.filter(|record| record.format == FORMAT).unwrap_or_default();
        Self {
            written: (record.clone(), tenants.clone(), uptime),
            record,
            tenants,
            aged: uptime,
        }
    }

    /// Has days go into the bin, or out of it. `by_age` is the first one that is young enough, `oldest` the first that there are
    /// spans of.
    pub(crate) fn follow(&mut self, by_age: u32, oldest: Option<u32>, today: Option<u32>) {
        let (record, oldest) = (&mut self.record, oldest.unwrap_or(u32::MAX));
        if oldest >= record.first_with_room {
            // They are deleted: late spans of those days are taken again, as far as there is room.
            record.first_with_room = 0;
        }
        let first_day = by_age.max(record.first_with_room);
        let was = std::mem::replace(&mut record.first_day, first_day);
        record.bin.follow(was, first_day, first_day == record.first_with_room);
        record.bin.empty_before(oldest);
        let general = self.general(today);
        self.tenants.follow(&general);
    }

    /// The days of tenants that are not listed.
    pub(crate) fn general(&self, today: Option<u32>) -> GeneralDays {
        GeneralDays {
            today,
            first_day: self.record.first_day,
            first_with_room: self.record.first_with_room,
            bin: self.record.bin.clone(),
        }
    }

    /// Ages or empties all bins.
    pub(crate) fn change_bins(&mut self, change: impl Fn(&mut Bin)) {
        change(&mut self.record.bin);
        self.tenants.change_bins(change);
    }

    /// Lets the time pass that the process has run since the last call.
    pub(crate) fn age(&mut self, uptime: Duration, period: Duration, clock: UnixNanos) {
        let passed = uptime.saturating_sub(self.aged).as_secs();
        self.aged += Duration::from_secs(passed);
        self.change_bins(|bin| bin.age(BinTime::new(passed, period, clock)));
    }

    /// Whether the next start would miss something. That the first day has become a later one it finds out by itself.
    pub(crate) fn is_to_be_written(&self, uptime: Duration) -> bool {
        let ((written, tenants, since), record) = (&self.written, &self.record);
        let stored = |tenants: &ListedTenants| {
            let of = tenants.iter();
            of.map(|(tenant, days)| (tenant, days.gone_before()))
                .collect::<Vec<_>>()
        };
        let has_aged = record.bin != written.bin || self.tenants != *tenants;
        let days = |record: &BinRecord| record.bin.lots().iter().map(|lot| lot.days.clone()).collect::<Vec<_>>();
        days(record) != days(written)
            || record.first_day < written.first_day
            || record.first_with_room != written.first_with_room
            || stored(&self.tenants) != stored(tenants)
            || (has_aged && uptime.saturating_sub(*since) >= WRITE_AGAIN)
    }

    pub(crate) fn note_written(&mut self, uptime: Duration) {
        self.written = (self.record.clone(), self.tenants.clone(), uptime);
    }
}
