//! What is asked of the store about its bin: days that no query sees any more, and that are not deleted yet.

use super::Engine;
use crate::engine::error::StorageError;
use crate::engine::store::control::background::blocking;
use crate::engine::store::control::own_bin::OwnBin;
use crate::engine::store::memory::view::View;
use crate::engine::store::policy::editions::Sight;
use common::cluster::{Bin, BinFigures, Lot};
use common::config::Period;
use std::ops::Range;

impl Engine {
    /// As [`Self::view`], with the days in the bin: for whoever copies, compares or drops what is stored. They have to be where they
    /// belong when they are brought back.
    pub fn stored_view(&self) -> View {
        self.stored_view_for(Sight::Copies)
    }

    pub(super) fn stored_view_for(&self, sight: Sight) -> View {
        let mut view = self.inner.view_for(sight);
        view.keep_from_each(self.inner.retention_floor.stored());
        view
    }

    /// The days that are in the bin now.
    pub fn bin(&self) -> Bin {
        self.inner.retention_floor.bin()
    }

    /// This node's flag for the trash period. In a cluster, the longest value among the members applies.
    pub fn bin_period(&self) -> Period {
        self.inner.config.retention_bin_period
    }

    /// What is here of days in the bin; `None` where that is no span.
    pub fn figures_of(&self, lot: &Lot) -> Option<BinFigures> {
        self.inner.figures_of(lot)
    }

    /// When days leave the bin, in seconds since 1970.
    pub fn end_of_stay(&self, lot: &Lot) -> u64 {
        self.inner.end_of_stay(lot)
    }

    /// How many spans there are of these days, whether they are shown or not: of tenants with the general retention.
    pub fn spans_of(&self, days: &Range<u32>) -> u64 {
        self.inner.spans_by_day(days).values().sum()
    }

    /// The first day that is young enough to be shown by a store that is alone.
    pub fn first_day_by_age(&self) -> u32 {
        self.inner.window_of(self.inner.retention.period()).first_day
    }

    /// This node of a cluster needs the space of the days in the bin before this one; 0 where it needs none.
    pub fn bin_needed_before(&self) -> u32 {
        self.inner.retention_floor.bin_needed_before()
    }

    /// An operator has a store that is alone delete the days in its bin before this one.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn empty_bin(&self, before: u32) -> Result<(), StorageError> {
        self.change_bin(move |own| own.change_bins(|bin| bin.empty_before(before)))
            .await
    }

    /// An operator has a store that is alone show the days from this one on again, which a limit of its disk has put into the bin.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn keep_again_from(&self, day: u32) -> Result<(), StorageError> {
        self.change_bin(move |own| own.record.first_with_room = own.record.first_with_room.min(day))
            .await
    }

    async fn change_bin(&self, change: impl FnOnce(&mut OwnBin) + Send + 'static) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        blocking(move || inner.keep_bin(change)).await?;
        self.maintain().await
    }
}
