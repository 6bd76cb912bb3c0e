//! Which blocks are to be merged, and how others talk to the merge thread. The decisions themselves are in
//! `policy::merge_plan`.

use super::signal::Signal;
use crate::engine::block::BlockId;
use crate::engine::error::StorageError;
use crate::engine::store::disk::blocks::{NewBlock, Traces};
use crate::engine::store::memory::heads::Heads;
use crate::engine::store::memory::view::{PartitionView, Partitions};
use crate::engine::store::policy::merge_plan::{self, BLOCK_ROWS, Candidate, Eagerness};
use common::ids::Epoch;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use tokio::sync::oneshot;

/// Two blocks that share at least this part of the smaller one's traces are merged, to bring these traces together.
const REJOIN_PERCENT: usize = 5;
/// Late spans of a trace come soon: so many of the last blocks are looked at.
const RECENT: usize = 4;

/// Blocks of one day to be merged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MergeTask {
    pub(crate) day: u32,
    pub(crate) blocks: Vec<BlockId>,
}

/// Somebody who has asked for all merges, and waits for the outcome.
pub(crate) type Waiting = oneshot::Sender<Result<(), StorageError>>;

/// A block of a recent flush.
#[derive(Debug)]
struct Recent {
    day: u32,
    epoch: Epoch,
    id: BlockId,
    traces: Traces,
}

#[derive(Debug, Default)]
struct MergeQueue {
    tasks: BTreeMap<u32, Vec<MergeTask>>,
    active: Option<MergeTask>,
    recent: VecDeque<Recent>,
    /// Pairs that share traces
    split: Vec<MergeTask>,
    /// Blocks that could not be merged: not tried again until a forced merge
    failed: BTreeSet<BlockId>,
    forced: Vec<Waiting>,
    /// By partition: how much its chunk files exceeded its blocks after the last compaction
    file_overhead: BTreeMap<u32, u64>,
    /// There will be no more merges
    ended: bool,
}

impl MergeQueue {
    fn pending(&self) -> usize {
        self.tasks.values().map(Vec::len).sum::<usize>() + self.forced.len()
    }

    fn set_active(&mut self, task: Option<MergeTask>) {
        self.active = task;
        self.publish();
    }

    fn publish(&self) {
        metrics::gauge!("vt_active_merges").set(f64::from(u8::from(self.active.is_some())));
        metrics::gauge!("vt_pending_merges").set(self.pending() as f64);
    }
}

/// What is to be merged, and the signal of the merge thread.
#[derive(Debug, Default)]
pub(crate) struct MergeControl {
    pub(crate) signal: Signal,
    state: Mutex<MergeQueue>,
}

impl MergeControl {
    /// Merges that run and that wait.
    pub(crate) fn counts(&self) -> (usize, usize) {
        let state = self.state.lock();
        (usize::from(state.active.is_some()), state.pending())
    }

    /// Decides anew what is to be merged in the days of `new` blocks of a flush.
    pub(crate) fn plan_days_of(&self, new: &[NewBlock], heads: &Heads) {
        let mut state = self.state.lock();
        for block in new {
            state.note(block);
        }
        let days = new.iter().map(|block| block.day).collect::<BTreeSet<_>>();
        state.plan_days(&heads.partitions(), &days);
        drop(state);
        self.signal.raise();
    }

    /// Decides for all days: at the start, and when there is room again.
    pub(crate) fn plan_all(&self, heads: &Heads) {
        let mut state = self.state.lock();
        let partitions = heads.partitions();
        let days = partitions.keys().copied().collect();
        state.plan_days(&partitions, &days);
        drop(state);
        self.signal.raise();
    }

    /// Takes the next merge, of the newest day; it counts as running until [`Self::end_task`].
    pub(crate) fn next_task(&self) -> Option<MergeTask> {
        let mut state = self.state.lock();
        let (day, tasks) = state.tasks.iter_mut().next_back()?;
        let (day, task) = (*day, tasks.pop());
        if tasks.is_empty() {
            state.tasks.remove(&day);
        }
        state.set_active(task.clone());
        task
    }

    /// As if [`Self::next_task`] had given this one.
    pub(crate) fn begin_task(&self, task: &MergeTask) {
        self.state.lock().set_active(Some(task.clone()));
    }

    /// Decides anew for the day of a merge that was tried. Blocks whose merge `has_failed` are left alone until a forced
    /// merge. Whether other merges wait.
    pub(crate) fn plan_day_after(&self, task: &MergeTask, has_failed: bool, heads: &Heads) -> bool {
        let mut state = self.state.lock();
        if has_failed {
            state.failed.extend(&task.blocks);
        }
        state.plan_days(&heads.partitions(), &[task.day].into());
        !state.tasks.is_empty()
    }

    /// The bytes in the chunk files of a partition that its last compaction could not reclaim.
    pub(crate) fn file_overhead(&self, day: u32) -> u64 {
        self.state.lock().file_overhead.get(&day).copied().unwrap_or(0)
    }

    pub(crate) fn set_file_overhead(&self, day: u32, bytes: u64) {
        self.state.lock().file_overhead.insert(day, bytes);
    }

    /// No merge runs any more.
    pub(crate) fn end_task(&self) {
        self.state.lock().set_active(None);
    }

    /// Asks for a merge of all that can be merged.
    pub(crate) fn force(&self) -> oneshot::Receiver<Result<(), StorageError>> {
        let (sender, receiver) = oneshot::channel();
        let mut state = self.state.lock();
        if state.ended {
            return receiver;
        }
        state.failed.clear();
        state.forced.push(sender);
        state.publish();
        drop(state);
        self.signal.raise();
        receiver
    }

    /// Takes on those who asked for all merges.
    pub(crate) fn take_forced(&self) -> Vec<Waiting> {
        let mut state = self.state.lock();
        let forced = std::mem::take(&mut state.forced);
        state.publish();
        forced
    }

    /// Tells those who ask for merges, now and later, that there will be none.
    pub(crate) fn end(&self) {
        let mut state = self.state.lock();
        state.ended = true;
        state.forced.clear();
    }
}

/// All merges that are possible, whether they pay or not.
pub(crate) fn forced_tasks(partitions: &Partitions) -> Vec<MergeTask> {
    let of_day = |(day, view): (&u32, &Arc<PartitionView>)| {
        let groups = merge_plan::plan(&candidates(view, &BTreeSet::new()), BLOCK_ROWS, Eagerness::Forced);
        groups
            .into_iter()
            .map(|blocks| MergeTask { day: *day, blocks })
            .collect::<Vec<_>>()
    };
    partitions.iter().flat_map(of_day).collect()
}

fn candidates(view: &PartitionView, without: &BTreeSet<BlockId>) -> Vec<Candidate> {
    let blocks = view.blocks.iter().filter(|block| !without.contains(&block.id));
    let with_bytes = blocks.map(|block| (block, view.chunk_bytes.get(&block.id).copied().unwrap_or_default()));
    with_bytes
        .map(|(block, bytes)| Candidate {
            id: block.id,
            epoch: block.epoch(),
            weight: merge_plan::weight(block.summary.rows, bytes, block.summary.pooled_bytes),
            repeats_text: merge_plan::repeats_text(bytes, block.summary.pooled_bytes),
            superseded_percent: (block.superseded.len() as u32 * 100).div_ceil(block.summary.rows.max(1)),
        })
        .collect()
}

impl MergeQueue {
    /// Remembers a new block, and whether it shares traces with one of the last.
    fn note(&mut self, block: &NewBlock) {
        let may_be_joined = |recent: &&Recent| (recent.day, recent.epoch) == (block.day, block.header.epoch);
        for before in self.recent.iter().filter(may_be_joined) {
            let fewer = before.traces.len().min(block.traces.len());
            let shared = merge_plan::shared(&before.traces, &block.traces);
            if shared * 100 >= fewer * REJOIN_PERCENT {
                self.split.push(MergeTask {
                    day: block.day,
                    blocks: vec![before.id, block.id],
                });
            }
        }
        self.recent.push_back(Recent {
            day: block.day,
            epoch: block.header.epoch,
            id: block.id,
            traces: block.traces.clone(),
        });
        if self.recent.len() > RECENT {
            self.recent.pop_front();
        }
    }

    /// Decides anew what is to be merged in some days.
    fn plan_days(&mut self, partitions: &Partitions, days: &BTreeSet<u32>) {
        for day in days {
            let tasks = partitions.get(day).map(|view| self.plan(view)).unwrap_or_default();
            self.tasks.remove(day);
            if !tasks.is_empty() {
                self.tasks.insert(*day, tasks);
            }
        }
        self.publish();
    }

    /// What is to be merged in a partition, without what is being merged.
    fn plan(&mut self, view: &PartitionView) -> Vec<MergeTask> {
        let mut taken = self.failed.clone();
        taken.extend(self.active.iter().flat_map(|task| &task.blocks));
        // Split traces of blocks that are no more were brought together by the merge that took them.
        self.split
            .retain(|task| task.day != view.day || task.blocks.iter().all(|id| view.block(*id).is_some()));
        let split = self
            .split
            .iter()
            .filter(|task| task.day == view.day)
            .map(|task| task.blocks.clone());
        let split = merge_plan::disjoint(split.collect(), taken.clone());
        taken.extend(split.iter().flatten());
        let small = merge_plan::plan(&candidates(view, &taken), BLOCK_ROWS, Eagerness::Background);
        split
            .into_iter()
            .chain(small)
            .map(|blocks| MergeTask { day: view.day, blocks })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
    use std::sync::atomic::{AtomicU64, Ordering};

    /// Holds the gauge of merges that run.
    struct ActiveMerges(Arc<AtomicU64>);

    impl Recorder for ActiveMerges {
        fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
        fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
        fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

        fn register_counter(&self, _: &Key, _: &Metadata<'_>) -> Counter {
            Counter::noop()
        }

        fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
            match key.name() {
                "vt_active_merges" => Gauge::from_arc(self.0.clone()),
                _ => Gauge::noop(),
            }
        }

        fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
            Histogram::noop()
        }
    }

    #[test]
    fn merges_that_somebody_asked_for_are_shown_while_they_run() {
        let gauge = Arc::new(AtomicU64::default());
        let shown = || f64::from_bits(gauge.load(Ordering::Relaxed)) as u64;
        metrics::with_local_recorder(&ActiveMerges(gauge.clone()), || {
            let merges = MergeControl::default();
            let task = MergeTask {
                day: 1,
                blocks: vec![BlockId(1), BlockId(2)],
            };
            merges.begin_task(&task);
            assert_eq!(shown(), 1);
            merges.end_task();
            assert_eq!(shown(), 0);
        });
    }
}
