//! The merge queue, and the shared state of the merge thread. The merge policy itself is in `policy::merge_plan`.

use super::signal::WorkerSignal;
use crate::store::disk::blocks::{NewBlock, TraceIndexEntries};
use crate::store::memory::heads::HeadManager;
use crate::store::memory::view::{PartitionMap, PartitionView};
use crate::store::policy::merge_plan::{self, BLOCK_ROWS, BlockCapacity, MergeCandidate, MergeMode};
use crate::store::rollups::RollupStore;
use common_model::date::Date;
use common_model::ids::Epoch;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use tokio::sync::oneshot;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::BlockId;

/// Two blocks are merged if they share at least this percentage of the smaller one's traces, to bring these traces
/// together.
const MIN_SHARED_TRACES_PERCENT: usize = 5;
/// Number of recent blocks that are checked for shared traces. Late spans of a trace arrive soon after the others.
const MAX_RECENT_BLOCKS: usize = 4;

/// Blocks of one partition to be merged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MergeTask {
    pub(crate) day: Date,
    pub(crate) blocks: Vec<BlockId>,
}

/// Sends the result to a caller that requested a forced merge.
pub(crate) type ForcedMergeWaiter = oneshot::Sender<Result<(), StorageError>>;

/// A block of a recent flush.
#[derive(Debug)]
struct RecentBlock {
    day: Date,
    epoch: Epoch,
    id: BlockId,
    traces: TraceIndexEntries,
}

#[derive(Debug, Default)]
struct MergeQueue {
    tasks: BTreeMap<Date, Vec<MergeTask>>,
    active: Option<MergeTask>,
    recent: VecDeque<RecentBlock>,
    /// Pairs of blocks that share traces.
    split_trace_tasks: Vec<MergeTask>,
    /// Blocks whose merge failed. They are not retried until a forced merge, or until damage has ended.
    failed: BTreeSet<BlockId>,
    forced: Vec<ForcedMergeWaiter>,
    /// True once the merge thread has exited.
    ended: bool,
    /// The rollups that background merges preserve.
    rollups: Option<Arc<RollupStore>>,
    capacity: BlockCapacity,
}

impl MergeQueue {
    fn pending(&self) -> usize {
        self.tasks.values().map(Vec::len).sum::<usize>() + self.forced.len()
    }

    fn set_active(&mut self, task: Option<MergeTask>) {
        self.active = task;
        self.publish_metrics();
    }

    fn publish_metrics(&self) {
        metrics::gauge!("vt_active_merges").set(f64::from(u8::from(self.active.is_some())));
        metrics::gauge!("vt_pending_merges").set(self.pending() as f64);
    }
}

/// The merge queue, and the signal that wakes the merge thread.
#[derive(Debug, Default)]
pub(crate) struct MergeControl {
    pub(crate) signal: WorkerSignal,
    state: Mutex<MergeQueue>,
}

impl MergeControl {
    pub(crate) fn new(rollups: Arc<RollupStore>, capacity: BlockCapacity) -> Self {
        let queue = MergeQueue {
            rollups: Some(rollups),
            capacity,
            ..MergeQueue::default()
        };
        Self {
            signal: WorkerSignal::default(),
            state: Mutex::new(queue),
        }
    }

    /// Returns the number of active and pending merges.
    pub(crate) fn counts(&self) -> (usize, usize) {
        let state = self.state.lock();
        (usize::from(state.active.is_some()), state.pending())
    }

    /// Replans the merges of the partitions that received `new` blocks from a flush.
    pub(crate) fn plan_after_flush(&self, new: &[NewBlock], heads: &HeadManager) {
        let mut state = self.state.lock();
        for block in new {
            state.record_block(block);
        }
        let days = new.iter().map(|block| block.day).collect::<BTreeSet<_>>();
        state.plan_days(&heads.partitions(), &days);
        drop(state);
        self.signal.raise();
    }

    /// Plans the merges of all partitions. Called at startup, and when the disk has free space again.
    pub(crate) fn plan_all(&self, heads: &HeadManager) {
        let mut state = self.state.lock();
        let partitions = heads.partitions();
        let days = partitions.keys().copied().collect();
        state.plan_days(&partitions, &days);
        drop(state);
        self.signal.raise();
    }

    /// Like [`Self::plan_all`], but includes the blocks whose merge has failed.
    pub(crate) fn retry_failed(&self, heads: &HeadManager) {
        self.state.lock().failed.clear();
        self.plan_all(heads);
    }

    /// Takes the next merge, newest partition first. It counts as active until [`Self::end_task`].
    pub(crate) fn next_task(&self) -> Option<MergeTask> {
        let mut state = self.state.lock();
        let (day, tasks) = state.tasks.iter_mut().next_back()?;
        let day = *day;
        let task = tasks.pop();
        if tasks.is_empty() {
            state.tasks.remove(&day);
        }
        state.set_active(task.clone());
        task
    }

    /// Marks a task as active, as if [`Self::next_task`] had returned it.
    pub(crate) fn begin_task(&self, task: &MergeTask) {
        self.state.lock().set_active(Some(task.clone()));
    }

    /// Replans the partition of a merge that was attempted. If it `has_failed`, its blocks are skipped until a forced
    /// merge. Returns true if other merges are pending.
    pub(crate) fn plan_after_merge(&self, task: &MergeTask, has_failed: bool, heads: &HeadManager) -> bool {
        let mut state = self.state.lock();
        if has_failed {
            state.failed.extend(&task.blocks);
        }
        state.plan_days(&heads.partitions(), &[task.day].into());
        !state.tasks.is_empty()
    }

    /// Marks the active merge as finished.
    pub(crate) fn end_task(&self) {
        self.state.lock().set_active(None);
    }

    /// Requests a forced merge of everything that can be merged.
    pub(crate) fn force(&self) -> oneshot::Receiver<Result<(), StorageError>> {
        let (sender, receiver) = oneshot::channel();
        let mut state = self.state.lock();
        if state.ended {
            return receiver;
        }
        state.failed.clear();
        state.forced.push(sender);
        state.publish_metrics();
        drop(state);
        self.signal.raise();
        receiver
    }

    /// Takes the callers that are waiting for a forced merge.
    pub(crate) fn take_forced(&self) -> Vec<ForcedMergeWaiter> {
        let mut state = self.state.lock();
        let forced = std::mem::take(&mut state.forced);
        state.publish_metrics();
        forced
    }

    /// Notifies current and future callers that there will be no more merges.
    pub(crate) fn end(&self) {
        let mut state = self.state.lock();
        state.ended = true;
        state.forced.clear();
    }

    /// Returns all possible merges, whether or not they are worth their cost.
    pub(crate) fn forced_tasks(&self, partitions: &PartitionMap) -> Vec<MergeTask> {
        let capacity = self.state.lock().capacity;
        let partition_tasks = |(day, view): (&Date, &Arc<PartitionView>)| {
            let blocks = candidates(view, capacity, &BTreeSet::new(), &HashMap::new());
            let groups = merge_plan::plan(&blocks, BLOCK_ROWS, MergeMode::Forced);
            groups
                .into_iter()
                .map(|blocks| MergeTask { day: *day, blocks })
                .collect::<Vec<_>>()
        };
        partitions.iter().flat_map(partition_tasks).collect()
    }
}

fn candidates(
    view: &PartitionView,
    capacity: BlockCapacity,
    excluded: &BTreeSet<BlockId>,
    rollup_groups: &HashMap<BlockId, u64>,
) -> Vec<MergeCandidate> {
    let blocks = view.blocks.iter().filter(|block| !excluded.contains(&block.id));
    let with_bytes = blocks.map(|block| (block, view.chunk_bytes.get(&block.id).copied().unwrap_or_default()));
    with_bytes
        .map(|(block, bytes)| MergeCandidate {
            id: block.id,
            epoch: block.epoch(),
            rollup_group: rollup_groups.get(&block.id).copied().unwrap_or_default(),
            weight: capacity.weight(block.summary.rows, bytes, block.summary.pooled_bytes),
            repeats_text: merge_plan::repeats_text(bytes, block.summary.pooled_bytes),
            superseded_percent: (block.superseded.len() as u32 * 100).div_ceil(block.summary.rows.max(1)),
        })
        .collect()
}

impl MergeQueue {
    /// Records a new block, and queues a merge if it shares enough traces with a recent one.
    fn record_block(&mut self, block: &NewBlock) {
        let may_be_joined = |recent: &&RecentBlock| (recent.day, recent.epoch) == (block.day, block.header.epoch);
        for earlier in self.recent.iter().filter(may_be_joined) {
            let min_traces = earlier.traces.len().min(block.traces.len());
            let shared = merge_plan::count_shared(&earlier.traces, &block.traces);
            if shared * 100 >= min_traces * MIN_SHARED_TRACES_PERCENT {
                self.split_trace_tasks.push(MergeTask {
                    day: block.day,
                    blocks: vec![earlier.id, block.id],
                });
            }
        }
        self.recent.push_back(RecentBlock {
            day: block.day,
            epoch: block.header.epoch,
            id: block.id,
            traces: block.traces.clone(),
        });
        if self.recent.len() > MAX_RECENT_BLOCKS {
            self.recent.pop_front();
        }
    }

    /// Replans the merges of the given partitions.
    fn plan_days(&mut self, partitions: &PartitionMap, days: &BTreeSet<Date>) {
        for day in days {
            let tasks = partitions.get(day).map(|view| self.plan(view)).unwrap_or_default();
            self.tasks.remove(day);
            if !tasks.is_empty() {
                self.tasks.insert(*day, tasks);
            }
        }
        self.publish_metrics();
    }

    /// Plans the merges of a partition, excluding blocks that are being merged.
    fn plan(&mut self, view: &PartitionView) -> Vec<MergeTask> {
        let mut excluded = self.failed.clone();
        excluded.extend(self.active.iter().flat_map(|task| &task.blocks));
        // If a block no longer exists, the merge that replaced it has already joined its split traces.
        self.split_trace_tasks
            .retain(|task| task.day != view.day || task.blocks.iter().all(|id| view.block(*id).is_some()));
        let split = self
            .split_trace_tasks
            .iter()
            .filter(|task| task.day == view.day)
            .map(|task| task.blocks.clone());
        let split = merge_plan::disjoint(split.collect(), excluded.clone());
        excluded.extend(split.iter().flatten());
        let rollup_groups = self.rollups.as_ref().map(|rollups| rollups.merge_groups(view.day));
        let blocks = candidates(view, self.capacity, &excluded, &rollup_groups.unwrap_or_default());
        let small = merge_plan::plan(&blocks, BLOCK_ROWS, MergeMode::Background);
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

    /// A metrics recorder that captures the gauge of active merges.
    struct ActiveMergesRecorder(Arc<AtomicU64>);

    impl Recorder for ActiveMergesRecorder {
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
    fn forced_merges_count_as_active_while_they_run() {
        let gauge = Arc::new(AtomicU64::default());
        let active_merges = || f64::from_bits(gauge.load(Ordering::Relaxed)) as u64;
        metrics::with_local_recorder(&ActiveMergesRecorder(gauge.clone()), || {
            let merges = MergeControl::default();
            let task = MergeTask {
                day: Date(1),
                blocks: vec![BlockId(1), BlockId(2)],
            };
            merges.begin_task(&task);
            assert_eq!(active_merges(), 1);
            merges.end_task();
            assert_eq!(active_merges(), 0);
        });
    }
}
