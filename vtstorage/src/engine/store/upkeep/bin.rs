//! The bin: days that are out of sight and not deleted yet ([`common::cluster::Bin`]). A store that is alone looks after its own, and
//! every store says what it has in it. `retention` deletes what has left it.

use crate::engine::error::StorageError;
use crate::engine::store::control::own_bin::{BinRecord, OwnBin};
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::view::PartitionView;
use common::cluster::{BinFigures, BinTime, Lot};
use common::time::UnixNanos;
use rocksdb::WriteBatch;
use std::collections::BTreeMap;
use std::ops::Range;

impl StoreInner {
    /// Goes on with the bin that was written down. To be called once the retention is known, and before any query.
    pub(crate) fn recall_bin(&self) -> Result<(), StorageError> {
        let written = self.rocks.db().get_cf(&self.rocks.family(families::META)?, keys::BIN)?;
        let mut own = self.own_bin.lock();
        *own = OwnBin::recalled(written.as_deref(), (self.environment.uptime)());
        // Nothing is written yet: the store may turn out to be a cluster's.
        self.settle_bin(&mut own);
        Ok(())
    }

    /// Changes the bin of a store that is alone, and has it follow the retention and the time.
    pub(crate) fn keep_bin(&self, change: impl FnOnce(&mut BinRecord)) -> Result<(), StorageError> {
        if self.retention_floor.is_agreed() {
            return Ok(());
        }
        let mut own = self.own_bin.lock();
        change(&mut own.record);
        self.settle_bin(&mut own);
        let uptime = (self.environment.uptime)();
        if own.is_to_be_written(uptime) {
            let record = serde_json::json!(own.record).to_string();
            let mut batch = WriteBatch::default();
            batch.put_cf(&self.rocks.family(families::META)?, keys::BIN, record);
            match self.rocks.write(batch) {
                Ok(()) => own.note_written(uptime),
                // To empty the bin makes room. The next round writes it down.
                Err(StorageError::Full(_)) => {}
                Err(why) => return Err(why),
            }
        }
        Ok(())
    }

    fn settle_bin(&self, own: &mut OwnBin) {
        let by_age = self.window_of(self.retention.period()).first_day;
        own.follow(by_age, self.heads.view().oldest_day());
        let period = self.config.retention_bin_period.as_duration();
        own.age((self.environment.uptime)(), period, (self.environment.now)());
        self.retention_floor
            .decide(own.record.first_day, own.record.bin.clone());
    }

    /// How many spans there are of each of these days that has any, whether it is shown or not.
    pub(crate) fn spans_by_day(&self, days: &Range<u32>) -> BTreeMap<u32, u64> {
        let view = self.heads.view();
        let count = |partition: &PartitionView| {
            let blocks = partition.blocks.iter();
            let current =
                blocks.map(|block| u64::from(block.summary.rows).saturating_sub(block.superseded.len() as u64));
            (partition.day, current.sum())
        };
        let within = view.partitions().filter(|partition| days.contains(&partition.day));
        let mut spans: BTreeMap<u32, u64> = within.map(|partition| count(partition)).collect();
        for head in view.batches().filter(|head| UnixNanos(head.min_start).day() < days.end) {
            let current = view.current_rows_of_head(head);
            for (number, row) in (0..).zip(&head.batch.rows) {
                let day = UnixNanos(row.start).day();
                if days.contains(&day) && current.as_ref().is_none_or(|current| current.contains(number)) {
                    *spans.entry(day).or_default() += 1;
                }
            }
        }
        spans.retain(|_, spans| *spans > 0);
        spans
    }

    /// What the files of these days take.
    pub(super) fn bytes_of(&self, days: &Range<u32>) -> u64 {
        let partitions = self.heads.partitions();
        let within = partitions.values().filter(|view| days.contains(&view.day));
        let families = within.flat_map(|view| [&view.partition.chunks, &view.partition.index]);
        families.map(|name| self.rocks.family_size(name)).sum()
    }

    /// When days leave the bin, in seconds since 1970.
    pub(crate) fn end_of_stay(&self, lot: &Lot) -> u64 {
        let period = self.config.retention_bin_period.as_duration();
        let BinTime { period, clock, .. } = BinTime::new(0, period, (self.environment.now)());
        // No time passes for the bin of a cluster without a leader.
        lot.stay
            .map_or(clock.saturating_add(period), |stay| stay.until.max(clock))
    }

    /// What is here of days in the bin; `None` where that is no span.
    pub(crate) fn figures_of(&self, lot: &Lot) -> Option<BinFigures> {
        let spans = self.spans_by_day(&lot.days);
        Some(BinFigures {
            first_day: *spans.first_key_value()?.0,
            last_day: *spans.last_key_value()?.0,
            spans: spans.values().sum(),
            bytes: self.bytes_of(&lot.days),
            until: self.end_of_stay(lot),
        })
    }

    /// The same of the whole bin.
    pub(crate) fn bin_figures(&self) -> Option<BinFigures> {
        let bin = self.retention_floor.bin();
        let figures = bin.lots().iter().filter_map(|lot| self.figures_of(lot));
        figures.reduce(BinFigures::and)
    }
}
