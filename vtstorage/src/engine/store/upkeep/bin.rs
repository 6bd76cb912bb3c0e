//! The bin: days that are out of sight and not deleted yet ([`common::cluster::Bin`]). A store that is alone looks after its own, and
//! every store says what it has in it. `retention` deletes what has left it.

use crate::engine::error::StorageError;
use crate::engine::store::control::own_bin::OwnBin;
use crate::engine::store::control::own_tenants;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use crate::engine::store::policy::editions::Sight;
use common::cluster::{BinFigures, BinTime, GeneralDays, ListedTenants, Lot};
use common::ids::TenantId;
use common::time::UnixNanos;
use rocksdb::WriteBatch;
use std::collections::BTreeMap;
use std::ops::Range;

impl StoreInner {
    /// Goes on with the bin that was written down. To be called once the retention is known, and before any query.
    pub(crate) fn recall_bin(&self) -> Result<(), StorageError> {
        let meta = self.rocks.family(families::META)?;
        let written = self.rocks.db().get_cf(&meta, keys::BIN)?;
        let tenants = self.rocks.db().get_cf(&meta, keys::TENANTS)?;
        let tenants = tenants.as_deref().map(own_tenants::from_bytes).transpose()?;
        let mut own = self.own_bin.lock();
        *own = OwnBin::recalled(
            written.as_deref(),
            tenants.unwrap_or_default(),
            (self.environment.uptime)(),
        );
        // Nothing is written yet: the store may turn out to be a cluster's.
        self.settle_bin(&mut own);
        Ok(())
    }

    /// Changes the bin of a store that is alone, and has it follow the retention and the time.
    pub(crate) fn keep_bin(&self, change: impl FnOnce(&mut OwnBin)) -> Result<(), StorageError> {
        if self.retention_floor.is_agreed() {
            return Ok(());
        }
        let mut own = self.own_bin.lock();
        change(&mut own);
        self.settle_bin(&mut own);
        let uptime = (self.environment.uptime)();
        if own.is_to_be_written(uptime) {
            let record = serde_json::json!(own.record).to_string();
            let mut batch = WriteBatch::default();
            batch.put_cf(&self.rocks.family(families::META)?, keys::BIN, record);
            self.put_tenants(&mut batch, &own.tenants)?;
            match self.rocks.write(batch) {
                Ok(()) => own.note_written(uptime),
                // To empty the bin makes room. The next round writes it down.
                Err(StorageError::Full(_)) => {}
                Err(why) => return Err(why),
            }
        }
        Ok(())
    }

    /// Changes the retentions or quotas of tenants in a store that is alone.
    pub(crate) fn change_own_tenants(
        &self,
        change: impl FnOnce(&mut ListedTenants, &GeneralDays) -> Result<(), String>,
    ) -> Result<(), StorageError> {
        let mut own = self.own_bin.lock();
        let (mut tenants, mut batch) = (own.tenants.clone(), WriteBatch::default());
        change(&mut tenants, &own.general(self.day.today())).map_err(StorageError::Config)?;
        // First: what is deleted now must not be expected after a crash, nor must a longer retention be forgotten.
        self.put_tenants(&mut batch, &tenants)?;
        self.rocks.write(batch)?;
        own.tenants = tenants;
        self.settle_bin(&mut own);
        Ok(())
    }

    fn put_tenants(&self, batch: &mut WriteBatch, tenants: &ListedTenants) -> Result<(), StorageError> {
        let meta = self.rocks.family(families::META)?;
        match tenants.is_empty() {
            true => batch.delete_cf(&meta, keys::TENANTS),
            false => batch.put_cf(&meta, keys::TENANTS, own_tenants::to_text(tenants)),
        }
        Ok(())
    }

    fn settle_bin(&self, own: &mut OwnBin) {
        let by_age = self.window_of(self.retention.period()).first_day;
        own.follow(by_age, self.oldest_day_anywhere(), self.day.today());
        let period = self.config.retention_bin_period.as_duration();
        own.age((self.environment.uptime)(), period, (self.environment.now)());
        self.retention_floor
            .decide(own.record.first_day, own.record.bin.clone(), own.tenants.clone().into());
    }

    /// How many spans there are of each of these days that has any, whether it is shown or not: of tenants with the general retention.
    /// Of days that lie in the bucket alone, those of all tenants and nodes count.
    pub(crate) fn spans_by_day(&self, days: &Range<u32>) -> BTreeMap<u32, u64> {
        let (listed, mut by_day) = (self.retention_floor.tenants(), BTreeMap::new());
        for ((_, day), spans) in self.spans_by_tenant_and_day(days, |tenant| listed.retention_of(tenant).is_none()) {
            *by_day.entry(day).or_default() += spans;
        }
        let bucket = self.moved.days();
        let only_there = bucket.days.range(..bucket.on_disks_from);
        for (day, moved) in only_there.filter(|(day, _)| days.contains(day)) {
            by_day.insert(*day, moved.spans());
        }
        by_day
    }

    /// The same of each tenant that counts. Superseded rows of a block are shared out among its tenants.
    pub(crate) fn spans_by_tenant_and_day(
        &self,
        days: &Range<u32>,
        counts: impl Fn(TenantId) -> bool,
    ) -> BTreeMap<(TenantId, u32), u64> {
        let (view, mut spans) = (self.view_for(Sight::Fullest), BTreeMap::new());
        let within = view.partitions().filter(|partition| days.contains(&partition.day));
        for block in within.flat_map(|partition| &partition.blocks) {
            let (summary, superseded) = (&block.summary, block.superseded.len() as u64);
            let tenants = summary.tenants.iter().zip(&summary.tenant_rows);
            for (tenant, rows) in tenants.filter(|(tenant, _)| counts(**tenant)) {
                let rows = u64::from(*rows);
                let current = rows.saturating_sub(superseded * rows / u64::from(summary.rows));
                *spans.entry((*tenant, block.day)).or_default() += current;
            }
        }
        let heads = view.batches().filter(|head| counts(head.batch.tenant));
        for head in heads.filter(|head| UnixNanos(head.min_start).day() < days.end) {
            let current = view.current_rows_of_head(head);
            for (number, row) in (0..).zip(&head.batch.rows) {
                let day = UnixNanos(row.start).day();
                if days.contains(&day) && current.as_ref().is_none_or(|current| current.contains(number)) {
                    *spans.entry((head.batch.tenant, day)).or_default() += 1;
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

    /// What these spans of some days take: all that the files do, unless tenants with a retention of their own have a share in them.
    fn bytes_for(&self, days: &Range<u32>, spans: u64) -> u64 {
        let all: u64 = self.spans_by_tenant_and_day(days, |_| true).values().sum();
        let share = u128::from(self.bytes_of(days)) * u128::from(spans) / u128::from(all.max(spans).max(1));
        u64::try_from(share).unwrap_or(u64::MAX)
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
            bytes: self.bytes_for(&lot.days, spans.values().sum()),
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
