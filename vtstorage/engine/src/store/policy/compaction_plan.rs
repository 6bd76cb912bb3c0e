//! Selects the chunk files of a partition that are compacted together.
//!
//! Chunks are written in the order of their keys, so a file overlaps only the files with tombstones for its blocks.
//! Overlapping files form a *group*. A group can be compacted without touching any other file, and that needs only as
//! much free space as its remaining blocks take.

use super::rewrite_space::MAX_STEP_BYTES;

/// New files are combined when a partition has this many. A full block takes about 2 MB.
pub(crate) const COMBINED_CHUNK_FILES: usize = 32;
/// Files are combined up to the size of a step, but at least up to this size.
const MIN_COMBINED_BYTES: u64 = 1 << 20;

/// Routine compactions copy at most this many bytes for each byte that they free.
const COPIED_BYTES_PER_FREED_BYTE: u64 = 8;
pub(crate) const MIN_GARBAGE_BYTES: u64 = 64 << 10;

/// Earlier releases wrote tombstones into the files of new blocks, which can join a whole partition into one group. A
/// group above this size is always compacted, which splits it. RocksDB does that in pieces of this size.
pub(crate) const MAX_GROUP_BYTES: u64 = 4 * MAX_STEP_BYTES;
/// The exception is the first piece, which can include all of level 0 and of the next level.
const MAX_COMPACTION_OUTPUT_BYTES: u64 = 2 << 30;

/// Which garbage a compaction removes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum GarbageSelection {
    Worthwhile,
    All,
}

/// All files of a key range.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct FileGroup {
    pub(crate) first_key: Vec<u8>,
    pub(crate) last_key: Vec<u8>,
    pub(crate) file_names: Vec<String>,
    /// Number of files that have never been compacted, which are those in level 0.
    pub(crate) new_files: usize,
    pub(crate) bytes: u64,
    /// The part of `bytes` that a compaction would keep.
    pub(crate) live_bytes: u64,
}

impl FileGroup {
    /// A single file has no garbage, because a flush omits the chunks that its own tombstones delete. Erasure relies
    /// on this, so the store must take no RocksDB snapshots, which would keep those chunks. Checkpoints do not.
    pub(crate) fn may_have_garbage(&self) -> bool {
        self.file_names.len() > 1
    }

    pub(crate) fn is_oversized(&self) -> bool {
        self.live_bytes > MAX_GROUP_BYTES
    }

    /// The free space that the compaction of this group needs.
    pub(crate) fn needed_bytes(&self) -> u64 {
        self.live_bytes.min(MAX_COMPACTION_OUTPUT_BYTES)
    }

    fn has_selected_garbage(&self, selection: GarbageSelection) -> bool {
        let garbage = self.bytes.saturating_sub(self.live_bytes);
        let is_worthwhile = garbage >= (self.live_bytes / COPIED_BYTES_PER_FREED_BYTE).max(MIN_GARBAGE_BYTES);
        self.may_have_garbage() && (selection == GarbageSelection::All || is_worthwhile || self.is_oversized())
    }

    /// Adds a group that does not start before this one.
    fn append(&mut self, other: Self) {
        if other.last_key > self.last_key {
            self.last_key = other.last_key;
        }
        self.file_names.extend(other.file_names);
        self.new_files += other.new_files;
        self.bytes += other.bytes;
        self.live_bytes += other.live_bytes;
    }
}

/// Joins overlapping files. The result is sorted by key.
pub(crate) fn group_overlapping(mut files: Vec<FileGroup>) -> Vec<FileGroup> {
    files.sort_by(|a, b| a.first_key.cmp(&b.first_key));
    let mut groups: Vec<FileGroup> = Vec::new();
    for file in files {
        match groups.last_mut() {
            Some(group) if file.first_key <= group.last_key => group.append(file),
            _ => groups.push(file),
        }
    }
    groups
}

/// Returns the groups to compact for their garbage. Those that need the least space come first, and free space for the
/// others.
pub(crate) fn groups_with_garbage(groups: &[FileGroup], selection: GarbageSelection) -> Vec<&FileGroup> {
    let mut selected: Vec<&FileGroup> = groups
        .iter()
        .filter(|group| group.has_selected_garbage(selection))
        .collect();
    selected.sort_by_key(|group| group.live_bytes);
    selected
}

/// Returns runs of adjacent groups, each to be combined into one file of at most a step.
pub(crate) fn runs_to_combine(groups: Vec<FileGroup>, step_bytes: u64) -> Vec<FileGroup> {
    if groups.iter().map(|group| group.new_files).sum::<usize>() < COMBINED_CHUNK_FILES {
        return Vec::new();
    }
    let max_bytes = step_bytes.max(MIN_COMBINED_BYTES);
    let mut runs = Vec::new();
    let mut open_run: Option<FileGroup> = None;
    for group in groups {
        runs.extend(open_run.take_if(|run| run.live_bytes + group.live_bytes > max_bytes));
        if let Some(run) = &mut open_run {
            run.append(group);
        } else if group.new_files > 0 {
            open_run = Some(group);
        }
    }
    // The last run can still grow.
    runs.extend(open_run.filter(|run| run.new_files >= COMBINED_CHUNK_FILES));
    runs
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(first: u8, last: u8, mib: u64) -> FileGroup {
        FileGroup {
            first_key: vec![first],
            last_key: vec![last],
            file_names: vec![format!("{first}-{last}")],
            new_files: 1,
            bytes: mib << 20,
            live_bytes: mib << 20,
        }
    }

    fn ranges(groups: &[FileGroup]) -> Vec<(u8, u8)> {
        let range = |group: &FileGroup| (group.first_key[0], group.last_key[0]);
        groups.iter().map(range).collect()
    }

    #[test]
    fn a_tombstone_joins_only_the_files_that_it_overlaps() {
        let files = vec![
            file(0, 3, 8),
            file(4, 7, 8),
            file(8, 9, 4),
            file(1, 1, 0),
            file(7, 8, 0),
        ];
        assert_eq!(ranges(&group_overlapping(files)), [(0, 3), (4, 9)]);
    }

    #[test]
    fn routine_compactions_need_a_large_share_of_garbage_or_an_oversized_group() {
        let is_selected = |live_mib: u64, garbage_mib: u64, selection| {
            let mut groups = group_overlapping(vec![file(0, 9, live_mib + garbage_mib), file(1, 1, 0)]);
            groups[0].live_bytes = live_mib << 20;
            !groups_with_garbage(&groups, selection).is_empty()
        };
        assert!(is_selected(56, 7, GarbageSelection::Worthwhile));
        assert!(!is_selected(56, 6, GarbageSelection::Worthwhile));
        assert!(is_selected(56, 0, GarbageSelection::All));
        assert!(is_selected(600_000, 2, GarbageSelection::Worthwhile));
    }

    #[test]
    fn new_files_are_combined_up_to_a_step() {
        let files = |count: u8| (0..count).map(|key| file(key, key, 2)).collect::<Vec<_>>();
        assert!(runs_to_combine(files(31), 24 << 20).is_empty());
        assert_eq!(ranges(&runs_to_combine(files(32), 24 << 20)), [(0, 11), (12, 23)]);
        assert_eq!(ranges(&runs_to_combine(files(32), 64 << 20)), [(0, 31)]);
    }
}
