//! Which days give way where the data or the disk is larger than it may be. A day that is gone does not come back, so it goes
//! only where its space becomes free. It decides and touches nothing.

use crate::engine::store::setup::disk_space::DiskSpace;
use common::config::ByteSize;
use common::date::Date;

/// How much may be used; 0 means no bound.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Bounds {
    /// By all days together
    pub(crate) max_bytes: u64,
    /// Of the file system, in percent
    pub(crate) max_percent: u8,
}

impl Bounds {
    /// The flag that says it.
    pub(crate) fn flag(self) -> &'static str {
        match self.max_bytes {
            0 => "--retention.maxDiskUsagePercent",
            _ => "--retention.maxDiskSpaceUsageBytes",
        }
    }

    /// As it is given.
    pub(crate) fn as_flag(self) -> String {
        match self.max_bytes {
            0 => format!("{}={}", self.flag(), self.max_percent),
            max => format!("{}={}", self.flag(), ByteSize::new(max)),
        }
    }
}

/// A day and its files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct DaySize {
    pub(crate) day: u32,
    pub(crate) bytes: u64,
    /// In files that have other links, as a snapshot's: they stay when the day is dropped
    pub(crate) held: u64,
}

impl DaySize {
    /// What becomes free when the day is dropped.
    fn frees(&self) -> u64 {
        self.bytes.saturating_sub(self.held)
    }
}

/// What takes space now.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage<'a> {
    /// In ascending order
    pub(crate) days: &'a [DaySize],
    /// Earlier days are in the bin
    pub(crate) first_shown: u32,
    pub(crate) disk: DiskSpace,
    /// Bytes of hints. They are delivered or given up soon, and no day has to make room for them
    pub(crate) hints: u64,
    pub(crate) today: u32,
    /// Of the files of others only so many thousandths of the disk count, as the nodes of a cluster all have them; `None`: all
    /// of them. No day goes on all nodes because somebody fills the disk of one.
    pub(crate) foreign_permille: Option<u32>,
}

/// Why no day is dropped though too much is used: it would free nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Useless {
    #[error(
        "the files of partition {0} are also in a snapshot or hard-linked elsewhere: delete the snapshots or links \
         that you do not need"
    )]
    Held(Date),
    #[error("other files alone use more of the disk than --retention.maxDiskUsagePercent allows")]
    Others,
    #[error("dropping the previous partitions freed no space: something else holds it, such as a file system snapshot")]
    NotFreed,
}

/// From this part of a limit on it is said that days will have to make room, and below the other one no more.
const SOON: f64 = 0.95;
const SOON_NO_MORE: f64 = 0.9;

/// The newest days up to today are not dropped for space.
const ALWAYS_KEPT: usize = 2;

/// Remembers what was to become free.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SpaceKeeper {
    /// It was said that days will have to make room soon
    is_announced: bool,
    /// What all nodes of a cluster have of files of others: see [`Usage`]
    pub(crate) foreign_permille: u32,
    chosen: Option<Chosen>,
    useless: Option<Useless>,
}

/// Days that were to be dropped.
#[derive(Clone, Copy, Debug)]
struct Chosen {
    last: u32,
    /// What was to become free
    bytes: u64,
    /// What everything but the days took on the disk
    others: u64,
}

impl SpaceKeeper {
    /// The days to drop, the oldest ones. While there are any in the bin, it is only these: whether a day that is shown has to go is
    /// known when their space is free.
    ///
    /// # Errors
    /// Where days should go, and it would be of no use.
    pub(crate) fn surplus(&mut self, bounds: Bounds, usage: Usage<'_>) -> Result<Vec<u32>, Useless> {
        if self.are_gone(usage) && !self.has_freed_nothing(usage) {
            // That is settled: what others take from now on is theirs.
            self.chosen = None;
        }
        let mut excess = usage.excess(bounds)?;
        if excess == 0 {
            return Ok(Vec::new());
        }
        if self.has_freed_nothing(usage) {
            return Err(Useless::NotFreed);
        }
        if !usage.bin().is_empty() {
            return Ok(self.choose_of_bin(usage, excess));
        }
        let (mut freed, mut surplus, mut passed) = (0, Vec::new(), Vec::new());
        for size in usage.droppable() {
            if excess == 0 {
                break;
            }
            if size.held > size.bytes / 2 {
                match surplus.is_empty() {
                    true => return Err(Useless::Held(Date(size.day))),
                    false => break,
                }
            }
            // A day without files goes along with a later one that has some.
            passed.push(size.day);
            let free = size.frees();
            if free > 0 {
                surplus.append(&mut passed);
                (freed, excess) = (freed + free, excess.saturating_sub(free));
            }
        }
        self.chosen = surplus.last().map(|last| Chosen {
            last: *last,
            bytes: freed,
            others: usage.others(),
        });
        Ok(surplus)
    }

    /// Also days that free nothing, as a snapshot has them: they would stand in the way of later ones that do.
    fn choose_of_bin(&mut self, usage: Usage<'_>, excess: u64) -> Vec<u32> {
        let days = usage.of_bin(excess);
        let bytes = days.iter().map(DaySize::frees).sum();
        self.chosen = days.last().filter(|_| bytes > 0).map(|last| Chosen {
            last: last.day,
            bytes,
            others: usage.others(),
        });
        days.iter().map(|size| size.day).collect()
    }

    /// Notes whether dropping days is of no use. Whether that is news.
    pub(crate) fn note(&mut self, useless: Option<Useless>) -> bool {
        std::mem::replace(&mut self.useless, useless) != useless
    }

    /// Notes how much of what may be used is. Whether it is to be said that days will have to make room soon.
    pub(crate) fn announces(&mut self, part: f64) -> bool {
        let was_announced = self.is_announced;
        self.is_announced = part >= SOON || was_announced && part >= SOON_NO_MORE;
        self.is_announced && !was_announced
    }

    /// Whether the days chosen last are gone.
    fn are_gone(&self, usage: Usage<'_>) -> bool {
        let first = usage.days.first();
        self.chosen
            .is_some_and(|chosen| first.is_none_or(|first| first.day > chosen.last))
    }

    /// Whether the days chosen last are gone, and others have taken on their space: it was never free.
    fn has_freed_nothing(&self, usage: Usage<'_>) -> bool {
        let have_taken = |chosen: Chosen| usage.others() >= chosen.others.saturating_add(chosen.bytes / 2);
        self.are_gone(usage) && self.chosen.is_some_and(have_taken)
    }
}

impl<'a> Usage<'a> {
    /// Whether no day has to make room.
    pub(crate) fn is_within(&self, bounds: Bounds) -> bool {
        matches!(self.excess(bounds), Ok(0))
    }

    /// As if the bin were empty.
    pub(crate) fn without_bin(self) -> Self {
        let bin = self.bin();
        Self {
            days: self.days.get(bin.len()..).unwrap_or_default(),
            disk: self.disk.freed(bin.iter().map(DaySize::frees).sum()),
            ..self
        }
    }

    /// Up to which day the bin is to be emptied for so many bytes, as far as that frees any.
    pub(crate) fn last_of_bin_to_free(&self, bytes: u64) -> Option<u32> {
        let last = self.of_bin(bytes).iter().rfind(|size| size.frees() > 0);
        last.map(|size| size.day)
    }

    fn bin(&self) -> &'a [DaySize] {
        let binned = self.days.partition_point(|size| size.day < self.first_shown);
        self.days.get(..binned).unwrap_or_default()
    }

    /// The oldest days of the bin that free so many bytes, or all.
    fn of_bin(&self, bytes: u64) -> &'a [DaySize] {
        let (bin, mut freed) = (self.bin(), 0_u64);
        let needed = bin.iter().take_while(|size| {
            let is_needed = freed < bytes;
            freed = freed.saturating_add(size.frees());
            is_needed
        });
        bin.get(..needed.count()).unwrap_or_default()
    }

    fn own(&self) -> u64 {
        self.days.iter().map(|size| size.bytes).sum()
    }

    /// What is in use for good.
    fn in_use(&self) -> u64 {
        self.disk
            .total
            .saturating_sub(self.disk.free)
            .saturating_sub(self.hints)
    }

    fn others(&self) -> u64 {
        self.in_use().saturating_sub(self.own())
    }

    /// What others take and days have to make room for.
    fn counted_others(&self) -> u64 {
        let most = |permille: u32| u128::from(self.disk.total) * u128::from(permille) / 1_000;
        let most = self
            .foreign_permille
            .map_or(u64::MAX, |permille| u64::try_from(most(permille)).unwrap_or(u64::MAX));
        self.others().min(most)
    }

    /// Bytes above the bounds.
    fn excess(&self, bounds: Bounds) -> Result<u64, Useless> {
        let over_bytes = match bounds.max_bytes {
            0 => 0,
            max => self.own().saturating_sub(max),
        };
        let over_percent = match bounds.max_percent {
            0 => 0,
            percent => {
                let allowed = (self.disk.total as f64 * f64::from(percent) / 100.0) as u64;
                let over = self.own().saturating_add(self.counted_others()).saturating_sub(allowed);
                if over > 0 && self.counted_others() >= allowed {
                    return Err(Useless::Others);
                }
                over
            }
        };
        Ok(over_bytes.max(over_percent))
    }

    /// How much of what may be used is: above 1 days have to make room.
    pub(crate) fn part_of(&self, bounds: Bounds) -> f64 {
        let of_bytes = match bounds.max_bytes {
            0 => 0.0,
            max => self.own() as f64 / max as f64,
        };
        let of_percent = match bounds.max_percent {
            0 => 0.0,
            percent => {
                let used = self.own().saturating_add(self.counted_others());
                used as f64 * 100.0 / (self.disk.total.max(1) as f64 * f64::from(percent))
            }
        };
        of_bytes.max(of_percent)
    }

    /// The days that may be dropped at all. Spans of tomorrow, whose senders' clocks are ahead, take no place of today's.
    fn droppable(&self) -> &'a [DaySize] {
        let begun = self.days.partition_point(|size| size.day <= self.today);
        self.days.get(..begun.saturating_sub(ALWAYS_KEPT)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERCENT: Bounds = Bounds {
        max_bytes: 0,
        max_percent: 80,
    };

    fn days(range: std::ops::Range<u32>) -> Vec<DaySize> {
        let day = |day| DaySize {
            day,
            bytes: 100,
            held: 0,
        };
        range.map(day).collect()
    }

    /// Of a disk of 1,000 bytes, on day 109.
    fn usage(days: &[DaySize], free: u64) -> Usage<'_> {
        Usage {
            days,
            first_shown: 0,
            disk: DiskSpace { free, total: 1_000 },
            hints: 0,
            today: 109,
            foreign_permille: None,
        }
    }

    #[test]
    fn the_oldest_days_give_way_until_there_is_room() {
        let days = days(104..110);
        let surplus = |bounds, free| SpaceKeeper::default().surplus(bounds, usage(&days, free));
        assert_eq!(surplus(PERCENT, 200), Ok(vec![]));
        assert_eq!(surplus(PERCENT, 199), Ok(vec![104]));
        assert_eq!(surplus(PERCENT, 50), Ok(vec![104, 105]));
        let bytes = |max_bytes| Bounds {
            max_bytes,
            max_percent: 0,
        };
        assert_eq!(surplus(bytes(450), 0), Ok(vec![104, 105]));
        assert_eq!(surplus(bytes(1), 0), Ok(vec![104, 105, 106, 107]), "two stay");
    }

    #[test]
    fn it_is_said_before_days_have_to_make_room() {
        let days = days(104..110);
        let mut keeper = SpaceKeeper::default();
        let mut announces = |free| keeper.announces(usage(&days, free).part_of(PERCENT));
        assert_eq!(
            [300, 240, 210, 250, 240].map(&mut announces),
            [false, true, false, false, false]
        );
        assert_eq!(
            [300, 240].map(&mut announces),
            [false, true],
            "again after a day was dropped"
        );
    }

    #[test]
    fn spans_from_tomorrow_do_not_drive_out_todays() {
        let days = days(108..112);
        let all = Bounds {
            max_bytes: 1,
            max_percent: 0,
        };
        assert_eq!(SpaceKeeper::default().surplus(all, usage(&days, 0)), Ok(vec![]));
    }

    #[test]
    fn days_in_a_snapshot_are_not_dropped_in_vain() {
        let mut days = days(104..110);
        days[1].held = 90;
        let mut keeper = SpaceKeeper::default();
        assert_eq!(keeper.surplus(PERCENT, usage(&days, 0)), Ok(vec![104]));
        let held = keeper.surplus(PERCENT, usage(&days[1..], 100));
        assert_eq!(held, Err(Useless::Held(Date(105))));
    }

    #[test]
    fn files_of_others_do_not_drive_out_all_days() {
        let days = days(107..110);
        assert_eq!(
            SpaceKeeper::default().surplus(PERCENT, usage(&days, 0)),
            Ok(vec![107]),
            "700 of others, 300 of ours"
        );
        assert_eq!(
            SpaceKeeper::default().surplus(PERCENT, usage(&days[1..], 0)),
            Err(Useless::Others)
        );
    }

    #[test]
    fn in_a_cluster_what_one_host_has_more_of_than_others_drives_out_no_day() {
        let days = days(104..110);
        let surplus = |foreign_permille, free| {
            let usage = Usage {
                foreign_permille: Some(foreign_permille),
                ..usage(&days, free)
            };
            SpaceKeeper::default().surplus(PERCENT, usage)
        };
        // 600 of ours, 350 of others.
        assert_eq!(surplus(100, 50), Ok(vec![]));
        assert_eq!(surplus(250, 50), Ok(vec![104]), "all have 250");
        assert_eq!(surplus(900, 50), Ok(vec![104, 105]));
    }

    #[test]
    fn hints_do_not_drive_out_days() {
        let days = days(104..110);
        let with_hints = Usage {
            hints: 150,
            ..usage(&days, 50)
        };
        assert_eq!(SpaceKeeper::default().surplus(PERCENT, with_hints), Ok(vec![]));
    }

    #[test]
    fn when_a_dropped_day_frees_nothing_no_more_are_dropped() {
        let days = days(104..110);
        let mut keeper = SpaceKeeper::default();
        for _ in 0..2 {
            assert_eq!(
                keeper.surplus(PERCENT, usage(&days, 100)),
                Ok(vec![104]),
                "it is still there"
            );
        }
        for _ in 0..2 {
            assert_eq!(keeper.surplus(PERCENT, usage(&days[1..], 100)), Err(Useless::NotFreed));
        }
        // What held the space has let it go, and others write on.
        assert_eq!(keeper.surplus(PERCENT, usage(&days[1..], 160)), Ok(vec![105]));
    }

    #[test]
    fn what_others_take_later_is_not_taken_for_space_that_did_not_become_free() {
        let days = days(104..110);
        let mut keeper = SpaceKeeper::default();
        assert_eq!(keeper.surplus(PERCENT, usage(&days, 199)), Ok(vec![104]));
        assert_eq!(keeper.surplus(PERCENT, usage(&days[1..], 299)), Ok(vec![]));
        assert_eq!(keeper.surplus(PERCENT, usage(&days[1..], 139)), Ok(vec![105]));
    }
}
